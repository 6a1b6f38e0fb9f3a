//! The cluster node: a Redis-Cluster-compatible server.
//!
//! This crate is the shell around three values that know no I/O: the store (`holdfast-store`), the
//! cluster protocol (`holdfast-cluster`) and the wire formats (`holdfast-wire`). In reading order:
//!
//! - [`cli::start`]: from arguments to running threads; [`config`], [`messages::shared`],
//!   [`messages`]
//! - [`server`]: one turn of the core; [`engine::core`]: what a core is; [`engine::clients`],
//!   [`engine::clients::output`], [`engine::clients::memory`]; [`net::transport`] and [`net::tls`]:
//!   connections in the clear and secured
//! - [`engine::dispatch`]: from a request to a reply; [`commands`]: the table and each command;
//!   [`engine::dispatch::keys`], [`engine::clients::blocked`], [`engine::clients::watch`],
//!   [`engine::clients::pause`]; [`engine::clients::pubsub`], [`engine::keyspace::notify`],
//!   [`engine::clients::tracking`], [`engine::clients::monitor`], [`engine::oom_score`]
//! - [`engine::scripting`]: Lua, and what its scripts may reach
//! - [`base::effect_log`]: what changed, for [`engine::replication`], [`engine::persistence`] and
//!   [`engine::migration`]
//! - the other threads: [`cluster_bus`], [`disk`], [`admin`]; the control port is served by the bus
//!   thread
//! - [`config::open_files`]: how many connections there may be; `processors`: where threads may run
//! - the end: [`engine::shutdown`]
//! - programs of their own: [`cli::check`] for files, [`cli::client`] for people

pub mod admin;
pub mod base;
pub mod cli;
pub mod cluster_bus;
pub mod commands;
mod compat;
pub mod config;
pub mod disk;
pub mod engine;
pub mod lua;
pub mod messages;
pub mod net;
pub mod server;

pub use cli::start::main_with_args;
pub use config::allocator::Allocator;

#[doc(hidden)]
pub use crate::compat::root::*;

/// The version of Redis whose dialect is spoken; clients choose features by it.
pub const REDIS_VERSION: &str = "7.2.4";

/// The version of Valkey whose dialect is spoken where Redis has none.
pub const VALKEY_VERSION: &str = "9.1.0";

/// The version of this program.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
