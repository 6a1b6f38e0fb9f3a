//! The keyspace: typed access for handlers, expiry, eviction, memory accounting and notifications.

pub(crate) mod access;
pub mod defrag;
pub mod eviction;
mod expiry;
pub mod memory;
pub mod notify;
