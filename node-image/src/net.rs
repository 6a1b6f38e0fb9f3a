//! Sockets, TLS and name resolution.

pub(crate) mod buffered;
pub(crate) mod peer;
pub mod resolver;
pub mod tls;
pub mod transport;
