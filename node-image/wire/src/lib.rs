//! Wire formats (RESP and the cluster bus) and shared types: node ids, slots and slot sets.
//!
//! No sockets, no files and no clock.
//!
//! This crate is for Holdfast's own programs, and can change in any release. Only the CRDs' types
//! in `holdfast::api` are meant for other programs.

#![warn(unreachable_pub)]

#[deny(clippy::indexing_slicing)]
pub mod backup_agent;
pub mod bus;
mod crc16;
pub mod durability;
#[deny(clippy::indexing_slicing)]
pub mod gateway;
#[deny(clippy::indexing_slicing)]
pub mod id;
#[deny(clippy::indexing_slicing)]
pub mod ledger;
pub mod log_mark;
pub mod passwords;
#[deny(clippy::indexing_slicing)]
pub mod resp;
pub mod roster;
pub mod shard_commands;
pub mod slot;
pub mod slot_sizes;
pub mod standby;
#[deny(clippy::indexing_slicing)]
pub mod state;
pub mod tls_stage;
#[deny(clippy::indexing_slicing)]
pub mod top;
pub mod traffic;
pub mod trust;
#[deny(clippy::indexing_slicing)]
pub mod voters;
