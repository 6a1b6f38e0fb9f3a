//! Sockets, TLS and name resolution, for all threads.
//!
//! [`transport`] makes plain and TLS connections look the same. [`listen`] opens listening sockets.
//! `buffered` is the non-blocking connection of the bus thread, and `peer` is the blocking
//! connection of a migration thread.

pub(crate) mod buffered;
pub(crate) mod io_threads;
pub mod key_commands;
pub(crate) mod listen;
pub(crate) mod peer;
pub(crate) mod relay;
pub(crate) mod resolver;
pub(crate) mod restore;
pub mod tls;
pub(crate) mod tokens;
pub(crate) mod transport;
