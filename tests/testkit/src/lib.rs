//! What the integration tests and benchmarks share: server processes on loopback, a blocking RESP
//! client, polling, and the search for Redis and Valkey.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test ends by it")]

mod connection;
pub mod content;
mod process;
pub mod programs;
pub mod search;
mod server;
pub mod types;
pub mod writes;

use std::net::TcpListener;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

pub use connection::{Connection, field, text};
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

/// A loopback port that nothing listens on.
///
/// It lies below the kernel's ephemeral range, and so does the default bus port 10,000 above it.
/// No outgoing connection can therefore take it before the server binds it.
pub fn free_port() -> u16 {
    const PORTS: u32 = 10_000;
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let numbers =
        (0..PORTS).map(|_| std::process::id() * 101 + NEXT.fetch_add(1, Ordering::Relaxed));
    let mut ports = numbers.map(|number| 12_000 + (number % PORTS) as u16);
    ports.find(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok()).expect("a port is free")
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
