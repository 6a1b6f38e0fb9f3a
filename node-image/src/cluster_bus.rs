//! The bus thread: sockets, timers and orders around the [`holdfast_cluster::Node`] value.
//!
//! It owns the cluster links, the control port and the one `Node`, and it never runs a command on
//! keys, so that a slow command is never a dead node. Each turn of its loop gathers what happened
//! (packets, connects, timers, messages), gives it to the value one event at a time, and carries
//! out what the value wants:
//!
//!   sockets ──┐                            ┌── keeper: nodes.conf, answered by Persisted
//!   mailbox ──┼─ Event ─> Node ─> Ready ───┼── links: frames, connects, closes
//!   timer ────┘                            ├── core: routing, role, pauses, answers
//!                                          └── resolver: announced host names
//!
//! It never blocks: names are resolved on other threads, files are written by the keeper and the
//! disk thread, and what needs keys is asked of the core and answered later. Not known here: the
//! rules of the cluster, the keyspace.

mod actions;
pub mod control;
mod control_commands;
mod event_loop;
mod links;
pub(crate) mod migration;
mod persist;
mod queries;
mod setup;
pub(crate) mod state;

pub(crate) use queries::NOT_DURABLE;
pub use setup::{Parts, StartError, open, start};
