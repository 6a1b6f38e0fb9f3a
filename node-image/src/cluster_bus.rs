//! The bus thread: it drives the cluster protocol ([`holdfast_cluster::Node`]) with sockets and
//! timers.
//!
//! It owns the cluster links, the operator's control port and the list of slot migration jobs. It
//! never runs a command on keys, so a slow command never makes the node look dead.
//!
//! Each turn passes the events to the protocol one at a time, and carries out the result:
//!
//! ```text
//!   sockets ──┐                            ┌── nodes.conf writer, which answers with Persisted
//!   mailbox ──┼─ Event ─> Node ─> Ready ───┼── links: frames, connects, closes
//!   timer ────┘                            ├── command thread: routing, role, pauses, replies
//!                                          └── resolver: announced hostnames
//! ```
//!
//! It never blocks. Other threads resolve names and write files. For anything that needs keys, it
//! sends a message to the command thread and receives the answer later.

mod actions;
pub(crate) mod control;
mod control_commands;
mod event_loop;
mod gateways;
mod links;
pub(crate) mod migration;
mod persist;
mod queries;
mod sentinel;
mod setup;
pub(crate) mod state;

pub(crate) use setup::{StartError, open, start};
