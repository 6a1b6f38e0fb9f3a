//! Sockets, TLS and name resolution.

pub(crate) mod buffered;
pub mod listen;
pub(crate) mod peer;
pub mod resolver;
pub(crate) mod restore;
pub mod tls;
pub mod tokens;
pub mod transport;
