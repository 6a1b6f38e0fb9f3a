//! Wire formats (RESP and the cluster bus) and shared types: node ids, slots and slot sets.
//!
//! No I/O and no clock.

pub mod bus;
pub mod crc16;
pub mod id;
pub mod resp;
pub mod slot;
pub mod state;
pub mod trust;
