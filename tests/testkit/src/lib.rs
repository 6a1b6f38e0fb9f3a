//! What the integration tests and benchmarks share: server processes on loopback, a cluster
//! builder, a RESP client, a background writer, a history checker, and polling.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test ends by it")]

pub mod cluster;
mod connection;
pub mod content;
pub mod history;
mod ports;
mod process;
pub mod programs;
pub mod search;
mod server;
pub mod types;
pub mod writer;
pub mod writes;

use std::time::{Duration, Instant};

pub use connection::{Connection, field, text};
pub use ports::{free_port, is_port_free, stop_listening};
pub use process::Process;
pub use server::Server;

/// How long a test waits for something that should happen soon. Nothing is measured by it.
pub const TIMEOUT: Duration = Duration::from_secs(40);

/// Calls `check` until it returns a value. `None` if `timeout` passes first.
pub fn poll<T>(timeout: Duration, mut check: impl FnMut() -> Option<T>) -> Option<T> {
    let start = Instant::now();
    loop {
        let found = check();
        if found.is_some() || start.elapsed() > timeout {
            return found;
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Calls `check` until it returns a value. Panics with `what` after [`TIMEOUT`].
#[track_caller]
pub fn until<T>(what: &str, check: impl FnMut() -> Option<T>) -> T {
    let Some(found) = poll(TIMEOUT, check) else { panic!("{what}: not within {TIMEOUT:?}") };
    found
}

/// [`until`] for a condition.
#[track_caller]
pub fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    until(what, || holds().then_some(()));
}

/// Numbers that look random and are the same in every run (xorshift64).
pub fn xorshift(seed: u64) -> impl FnMut() -> u64 {
    let mut state = seed | 1;
    move || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state
    }
}
