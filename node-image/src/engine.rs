//! The state of the command thread, and everything that acts on it.

pub mod acl;
pub mod clients;
pub(crate) mod cluster;
pub(crate) mod config_reload;
pub mod core;
pub mod dispatch;
pub mod keyspace;
pub mod migration;
pub mod oom_score;
pub mod persistence;
pub mod reconfigure;
pub mod replication;
pub mod scripting;
pub mod shutdown;
pub mod stats;
pub(crate) mod time_budget;
