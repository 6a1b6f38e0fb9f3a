//! The cluster protocol as a value: gossip, failure, election, epochs, who owns which slot.
//!
//! A [`Node`] takes an [`Event`] and the time and gives a [`Ready`]: what to persist, what to
//! send, when to wake it again. Time, randomness, disk and network are arguments, so that a whole
//! cluster runs in one thread, in virtual time, from a seed.
//!
//!   shell:  socket / timer / disk / core  --Event-->  Node::handle(now, event)  --Ready-->  shell
//!
//! The contract with the shell:
//! - **Links.** A link is one TCP connection on the bus. For outbound links the node draws the id
//!   and asks for it by [`Ready::connect`]; for inbound ones the shell does
//!   ([`LinkId::inbound`]). Ids are never used twice. Of each link there is at most one
//!   `Connected` or `ConnectFailed`, then packets, then `Closed` unless the node itself closed it.
//! - **Durability.** A message or an answer with a ticket waits until that ticket, or a later
//!   one, is `Persisted`. All others go at once. Order is kept among the messages of a link that
//!   do not wait; a message that waits may be overtaken.
//! - **Time.** `now` never goes back. It is milliseconds since the Unix epoch: read the wall
//!   clock once at the start and add the monotonic clock to it.
//!
//! Not known here: sockets, files, keys and values, how a command is parsed into RESP.

mod claims;
pub mod command;
mod compat;
pub mod config;
pub mod counters;
mod durability_gate;
mod election;
pub mod event;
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
mod inbox;
mod incarnations;
pub mod lease;
mod links;
mod manual_failover;
mod migration_outcome;
pub mod mutant;
pub mod node;
pub mod nodes_conf;
mod ownership;
mod peer;
mod pubsub;
pub mod ready;
pub mod replica_data;
mod replica_migration;
mod retention;
mod rng;
pub mod route;
pub mod slot_handoff;
mod sorted_map;
#[cfg(test)]
mod tests;
pub mod transit;
mod view;
mod votes;
mod witness;

pub use command::{ClusterCommand, FailoverKind, Reply, SlotChange};
#[doc(hidden)]
pub use compat::*;
pub use config::{ClientListener, Config, EndpointType, Ports, host_and_port};
pub use counters::{Counters, PacketCounters};
pub use event::{CommandFacts, Event, LinkId, Millis, ReplicationFacts, Ticket, Token};
pub use lease::Lease;
pub use node::Node;
pub use ready::{
    Answer, Connect, LogLevel, LogLine, Pause, Persist, Published, Ready, Resolve, RoleChange,
    Send, SwitchoverResult,
};
pub use replica_data::{DataCopy, SyncRecord};
pub use route::{Access, Down, Presence, Route, RoutedNode, SlotMap};
pub use transit::{Leaving, Transit, TransitChange};
