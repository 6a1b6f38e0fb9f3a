//! The entry points of `holdfast-node`.
//!
//! [`start`] reads the arguments, starts the threads and runs the server. [`check`] is `check-aof`
//! and `check-rdb`. [`client`] is the command-line client that the image ships. `gateway` starts
//! a gateway.

pub(crate) mod check;
pub(crate) mod client;
mod gateway;
pub mod start;

use crate::commands::table;
use crate::config::{Config, file};

/// Reads the configuration from a command line: an optional file, then `--name value` pairs.
pub fn read_config(args: &[String]) -> Result<Config, file::ConfigError> {
    file::read(args, &|name| table::get().for_rename(name))
}
