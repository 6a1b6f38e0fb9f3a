//! The cluster protocol as a state machine without I/O: gossip, failure detection, elections,
//! epochs and slot ownership.
//!
//! A [`Node`] takes an [`Event`] and the time, and returns a [`Ready`]: what to persist, what to
//! send and when to wake it. Time, randomness, disk and network are arguments, so a whole cluster
//! can run in one thread, in virtual time, from a seed.
//!
//! ```text
//!   socket / timer / disk / commands  --Event-->  Node::handle(now, event)  --Ready-->  caller
//! ```
//!
//! The contract with the caller (the server or the simulator, also called the shell):
//!
//! - **Links.** A link is one TCP connection on the bus. The node assigns the id of an outbound
//!   link and requests it through [`Ready::connect`]. The caller assigns the id of an inbound link
//!   ([`LinkId::inbound`]). Ids are never reused. A link has at most one `Connected` or
//!   `ConnectFailed`, then packets, then `Closed` unless the node itself closed it.
//! - **Durability.** A message or reply with a ticket waits until that ticket, or a later one, is
//!   `Persisted`. All others are sent at once, in order per link, and may overtake waiting ones.
//! - **Time.** `now` is milliseconds since the Unix epoch and never goes back. Read the wall clock
//!   once at startup and add the monotonic clock to it.
//!
//! This crate is for Holdfast's own programs, and can change in any release. Only the CRDs' types
//! in `holdfast::api` are meant for other programs.

#![warn(unreachable_pub)]

mod claims;
#[deny(clippy::indexing_slicing)]
mod client_ports;
#[deny(clippy::indexing_slicing)]
pub mod command;
pub mod commit;
mod config;
mod counters;
mod durability_gate;
mod election;
mod electorate;
mod epochs;
mod event;
mod execute;
mod failure;
mod failure_detector;
mod foreign_volume;
mod forget;
mod handshake;
#[cfg(test)]
mod harness;
mod health;
mod heartbeat;
mod in_sync;
mod inbox;
mod incarnations;
mod large;
mod lease;
mod links;
mod manual_failover;
mod migration_outcome;
pub mod mutant;
mod node;
#[deny(clippy::indexing_slicing)]
pub mod nodes_conf;
mod open_slots;
mod ownership;
mod peer;
mod pubsub;
mod quiet;
pub mod ready;
mod refusal;
mod replica_data;
mod replica_migration;
mod retention;
mod rng;
mod role;
mod route;
pub mod shard_view;
pub mod slot_handoff;
mod sorted_map;
#[cfg(test)]
mod tests;
mod transit;
mod view;
mod votes;
mod witness;

pub use command::{ClusterCommand, FailoverKind, Reply, SlotChange};
pub use config::{ClientListener, Config, EndpointType, Ports, host_and_port};
pub use counters::PacketCounters;
pub use event::{CommandFacts, Event, LinkId, Millis, ReplicationFacts, Ticket, Token};
pub use lease::Lease;
pub use node::Node;
pub use ready::{
    Answer, Connect, LogLevel, LogLine, Pause, Persist, Published, Ready, Resolve, RoleChange,
    Send, SwitchoverResult,
};
pub use replica_data::{DataCopy, SyncRecord};
pub use route::{Access, Down, Presence, Route, SlotMap};
pub use transit::{Leaving, Transit, TransitChange};
