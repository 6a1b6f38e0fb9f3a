//! The Lua runtime and the libraries that scripts can use.

pub(crate) mod api;
mod bulk;
pub(crate) mod debugger;
pub(crate) mod host;
mod libraries;
pub mod registration;
pub(crate) mod reply;
pub mod runtime;
pub mod shebang;
