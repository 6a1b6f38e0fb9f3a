//! The cluster node: a Redis-Cluster-compatible server.
//!
//! This crate is the shell around three values that know no I/O: the store (`holdfast-store`), the
//! cluster protocol (`holdfast-cluster`) and the wire formats (`holdfast-wire`). In reading order:
//!
//! - [`start`]: from arguments to running threads; [`config`], [`shared`], [`messages`]
//! - [`event_loop`]: one turn of the core; [`core`]: what a core is; [`clients`], [`output`],
//!   [`client_memory`]; [`transport`] and [`tls`]: connections in the clear and secured
//! - [`execute`]: from a request to a reply; [`commands`]: the table and each command;
//!   [`keys`], [`blocked`], [`watch`], [`pause`]; [`pubsub`], [`notify`],
//!   [`tracking`], [`monitor`], [`oom_score`]
//! - [`scripts`]: Lua, and what its scripts may reach
//! - [`effect_log`]: what changed, for [`replication`], [`aof`] and [`migration`]
//! - the other threads: [`bus`], [`disk`], [`admin`]; the control port is served by the bus thread
//! - [`open_files`]: how many connections there may be; `processors`: where threads may run
//! - the end: [`shutdown`]
//! - programs of their own: [`check`] for files, [`cli`] for people

pub mod acl;
pub mod admin;
mod allocator;
pub mod aof;
pub mod blocked;
pub mod bus;
pub mod check;
pub mod cli;
pub mod client_memory;
pub mod clients;
pub mod clock;
pub mod command_log;
pub mod commands;
pub mod config;
pub mod control;
pub mod core;
pub mod defrag;
pub mod disk;
pub mod effect_log;
pub mod event_loop;
pub mod eviction;
pub mod execute;
mod expired;
mod follow;
pub mod functions;
pub mod keys;
pub mod latency;
pub mod leave;
pub mod logging;
pub mod memory;
pub mod messages;
pub mod migration;
pub mod monitor;
pub mod notify;
pub mod observed;
pub mod oom_score;
pub mod open_files;
pub mod output;
mod pace;
pub mod pause;
mod processors;
pub mod pubsub;
pub mod replication;
pub mod resolver;
pub mod scripts;
pub mod shared;
pub mod shutdown;
pub mod slot_stats;
pub mod start;
pub mod stats;
pub mod tls;
pub mod tracking;
pub mod transport;
pub mod waiting;
pub mod watch;

pub use allocator::Allocator;
pub use start::main_with_args;

/// The version of Redis whose dialect is spoken; clients choose features by it.
pub const REDIS_VERSION: &str = "7.2.4";

/// The version of Valkey whose dialect is spoken where Redis has none.
pub const VALKEY_VERSION: &str = "9.1.0";

/// The version of this program.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
