//! The Holdfast node: a server that is compatible with Redis Cluster.
//!
//! This crate adds sockets, files and threads to three crates without I/O: the keyspace
//! (`holdfast-store`), the cluster protocol (`holdfast-cluster`) and the wire formats
//! (`holdfast-wire`).
//!
//! Any module `internal`, and any `#[doc(hidden)]` member that 0.3.0 did not have, is for
//! Holdfast's own crates. It can change in any release.
//!
//! Its modules are layers. A layer imports only from those below it, which `tests/tidy` enforces.
//!
//! | Layer | Job |
//! |---|---|
//! | [`cli`] | Entry points: the server, the file checker and the command-line client |
//! | `gateway` | The process that gives a cluster one address, around `holdfast-gateway` |
//! | [`server`] | The event loop of the command thread |
//! | [`commands`] | Command handlers and their table |
//! | [`engine`] | The state of the command thread: dispatch, clients, persistence, replication |
//! | [`admin`] | The HTTP thread: metrics and probes |
//! | [`sentinel`] | The Sentinel port of a standalone cluster |
//! | [`cluster_bus`] | The bus thread, the control port and slot migration jobs |
//! | [`disk`] | The disk threads: append-only file, snapshots, nodes.conf |
//! | [`lua`] | The Lua runtime and its libraries |
//! | [`messages`] | What threads send to each other and share |
//! | [`net`] | Sockets, TLS and name resolution |
//! | [`config`] | Directives, logging and process settings |
//! | [`base`] | Clocks, counters, the effect log and durable file operations |
//!
//! `docs/development/code-tour.md` follows a SET through them.

pub mod admin;
pub mod base;
pub mod cli;
pub mod cluster_bus;
pub mod commands;
mod compat;
pub mod config;
pub mod disk;
pub mod engine;
mod gateway;
pub mod lua;
pub mod messages;
pub mod net;
pub mod sentinel;
pub mod server;

pub use cli::start::main_with_args;
pub use config::allocator::Allocator;

#[doc(hidden)]
pub use crate::compat::root::*;

#[doc(hidden)]
pub mod internal {
    use crate::engine::keyspace::memory::resident;
    pub use crate::net::key_commands::build as key_commands;

    pub const LIMIT_FILE_VARIABLE: &str = resident::LIMIT_FILE_VARIABLE;

    pub fn container_limit() -> Option<usize> {
        resident::container_limit()
    }

    pub fn purged_resident_bytes() -> usize {
        resident::purged_resident_bytes()
    }
}

/// The version of Redis whose dialect is spoken; clients choose features by it.
pub const REDIS_VERSION: &str = "8.8.0";

/// The version of Valkey whose dialect is spoken where Redis has none.
pub const VALKEY_VERSION: &str = "9.1.0";

/// The version of this program.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
