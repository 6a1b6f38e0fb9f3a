//! The keyspace: typed access for handlers, expiry, eviction, memory accounting and notifications.

pub(crate) mod access;
pub(crate) mod defrag;
pub(crate) mod eviction;
mod expiry;
pub mod memory;
pub(crate) mod notify;
