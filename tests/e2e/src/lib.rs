//! Support for the end-to-end tests: a namespace per test, fault injection and a checked write
//! load.
//!
//! Everything goes through `kubectl`, `helm`, the `redis` crate and the tools of tests/rig.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test ends by it")]

pub mod api;
pub mod context;
mod leaks;
pub mod load;
pub mod prometheus;
pub mod redis_nodes;
pub mod rig;
pub mod s3;
pub mod secrets;
pub mod strike;
pub mod world;

use std::time::Duration;

pub use load::{Load, Outcome};
pub use world::{Pod, World};

/// The number of rounds: `few` by default, `all` when `HOLDFAST_CLAIMS` is set.
pub fn rounds(few: u32, all: u32) -> u32 {
    if std::env::var_os("HOLDFAST_CLAIMS").is_some() { all } else { few }
}

/// Formats the median and the maximum of `times`, followed by all values.
pub fn summary(times: &[Duration]) -> String {
    let mut sorted = times.to_vec();
    sorted.sort();
    let (median, longest) = (sorted[sorted.len() / 2], sorted[sorted.len() - 1]);
    format!("median {median:.1?}, longest {longest:.1?} of {times:.1?}")
}

/// `host:port`, with an IPv6 address in brackets.
pub fn address(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// A path below the root of the repository.
pub fn in_repository(path: &str) -> String {
    format!("{}/../../{path}", env!("CARGO_MANIFEST_DIR"))
}

/// A program that cargo has built beside this test.
pub fn program(name: &str) -> String {
    holdfast_testkit::programs::built(name).display().to_string()
}

/// The tag of a second pair of preloaded images: an earlier version, or the same one retagged.
pub fn other_tag() -> String {
    std::env::var("HOLDFAST_E2E_OTHER_TAG").unwrap_or_else(|_| "other".to_owned())
}
