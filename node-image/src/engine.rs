//! The state of the command thread, and everything that acts on it.
//!
//! [`core::Core`] holds all of that state as one value, without locks. Each module below owns some
//! of its fields. The modules of this layer call each other freely. They talk to other threads
//! through [`crate::messages`], and they reach handlers only through the command table that the
//! core holds.
//!
//! | Module | Job |
//! |---|---|
//! | [`dispatch`] | Parses, admits and runs requests |
//! | [`clients`] | Connections, their output, blocking, WATCH, Pub/Sub and tracking |
//! | [`keyspace`] | Typed key access, expiry, eviction and notifications |
//! | [`acl`] | Users and permissions |
//! | [`persistence`] | Decides what is written to disk, and holds replies until it is |
//! | [`replication`] | Serves replicas and follows a primary |
//! | [`migration`] | Exports and imports the keys of migrating slots |
//! | `runtime_catalog` | Gives every node the users, scripts and settings made by command |
//! | [`scripting`] | EVAL and functions |
//! | `search` | Search indexes, and queries across shards |
//! | `standalone` | Presents one shard as a plain server |
//! | `gateway` | Serves the clients of gateways |
//! | [`stats`] | Latency, slow log, and statistics per command and slot |

pub mod acl;
pub(crate) mod clients;
pub(crate) mod cluster;
pub(crate) mod config_reload;
pub mod core;
pub(crate) mod databases;
pub mod dispatch;
pub(crate) mod durability;
pub(crate) mod gateway;
pub(crate) mod idle;
pub mod keyspace;
pub(crate) mod migration;
pub(crate) mod oom_score;
pub(crate) mod persistence;
pub(crate) mod reconfigure;
pub(crate) mod replication;
pub(crate) mod runtime_catalog;
pub mod scripting;
pub(crate) mod search;
pub(crate) mod shutdown;
pub(crate) mod standalone;
pub(crate) mod standby;
pub(crate) mod stats;
pub(crate) mod time_budget;
