//! The gateway as a value without I/O: it makes a cluster look like one server (ADR 54).
//!
//! ```text
//!   client bytes ─> parse and plan ─> queue ─> dispatch ─> stream on a link ─> node
//!   client bytes <─ deliver, merge <─ queue <─ replies, or the end of the stream <─┘
//! ```
//!
//! The caller owns the sockets and the clock. It passes bytes and the time to a [`Gateway`], and
//! writes what that has queued. `holdfast_wire::gateway` describes the links and their streams.
//!
//! Invariants:
//!
//! - G1: A client's replies keep their order, and so do its effects on one slot, across retries.
//! - G2: A request that may have run is sent again only if it changes nothing. The exception is a
//!   blocked pop whose link is cut off: see [`Gateway::remove_link`].
//! - G3: A client that has gone takes no more jobs.
//! - G4: A client's memory is bounded, and one that does not read delays no other.
//! - G5: A subscriber gets each message once, and those of a slot in sequence, or it is closed.
//!
//! This crate is for Holdfast's own programs, and can change in any release. Only the CRDs' types
//! in `holdfast::api` are meant for other programs.

#![warn(unreachable_pub)]
#![deny(clippy::indexing_slicing)]

mod budget;
mod buffer;
mod client;
mod command;
mod gateway;
mod links;
mod merge;
mod mutant;
mod reply;
mod routing;
mod scripts;
mod shared;
mod split;

pub use client::Closing;
pub use command::{Command, Describe, Effect};
pub use gateway::{Gateway, LinkError};
pub use mutant::Mutant;
pub use shared::{Settings, Stats};
