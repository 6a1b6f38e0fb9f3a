//! The Holdfast node: a server that is compatible with Redis Cluster.
//!
//! This crate adds sockets, files and threads to three crates without I/O: the keyspace
//! (`holdfast-store`), the cluster protocol (`holdfast-cluster`) and the wire formats
//! (`holdfast-wire`).
//!
//! This crate is for Holdfast's own programs, and can change in any release. Only the CRDs' types
//! in `holdfast::api` are meant for other programs.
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

#![warn(unreachable_pub)]

pub mod admin;
pub mod base;
pub mod cli;
mod cluster_bus;
pub mod commands;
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

/// The version of Redis whose dialect is spoken; clients choose features by it.
pub(crate) const REDIS_VERSION: &str = "8.8.0";

/// The version of Valkey whose dialect is spoken where Redis has none.
pub const VALKEY_VERSION: &str = "9.1.0";

/// The version of this program.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");
