//! The Lua 5.1 runtime, its sandbox, and the libraries that scripts can use.
//!
//! This layer does not know the keyspace. A script reaches it through the `Host` trait, which
//! [`crate::engine::scripting`] implements.

pub(crate) mod api;
mod bulk;
pub(crate) mod debugger;
pub(crate) mod host;
mod libraries;
pub(crate) mod registration;
pub(crate) mod reply;
pub(crate) mod runtime;
pub(crate) mod shebang;
