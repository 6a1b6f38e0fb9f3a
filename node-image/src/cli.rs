//! The entry points of `holdfast-node`: the server, the file checker and the command-line client.

pub mod check;
pub mod client;
pub mod start;

#[doc(hidden)]
pub use crate::compat::cli::*;
