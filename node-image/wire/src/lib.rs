//! Wire formats (RESP and the cluster bus) and shared types: node ids, slots and slot sets.
//!
//! No sockets, no files and no clock.
//!
//! Any module `internal`, and any `#[doc(hidden)]` member that 0.3.0 did not have, is for
//! Holdfast's own crates. It can change in any release.

#[deny(clippy::indexing_slicing)]
pub mod backup_agent;
pub mod bus;
mod compat;
pub mod crc16;
pub mod durability;
#[deny(clippy::indexing_slicing)]
pub mod gateway;
#[deny(clippy::indexing_slicing)]
pub mod id;
#[deny(clippy::indexing_slicing)]
#[doc(hidden)]
pub mod internal;
#[deny(clippy::indexing_slicing)]
pub mod ledger;
pub mod log_mark;
pub mod passwords;
#[deny(clippy::indexing_slicing)]
pub mod resp;
pub mod slot;
pub mod slot_sizes;
pub mod standby;
#[deny(clippy::indexing_slicing)]
pub mod state;
pub mod tls_stage;
pub mod traffic;
pub mod trust;
#[deny(clippy::indexing_slicing)]
pub mod voters;
