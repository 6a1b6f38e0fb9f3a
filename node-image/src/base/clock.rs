//! The only place that reads the wall clock.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::time::{ClockId, clock_gettime};

/// Unix time in milliseconds.
pub fn unix_ms() -> u64 {
    unix_us() / 1000
}

/// Unix time in microseconds.
pub(crate) fn unix_us() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_micros()).unwrap_or(u64::MAX)
}

/// Milliseconds since the host booted. Unlike [`std::time::Instant`], this includes time spent
/// suspended, during which a lease expires for other nodes.
fn up_ms() -> u64 {
    let up = clock_gettime(ClockId::Boottime);
    u64::try_from(up.tv_sec).unwrap_or(0) * 1000
        + u64::try_from(up.tv_nsec).unwrap_or(0) / 1_000_000
}

/// Monotonic milliseconds since the Unix epoch. The wall clock is read only once.
#[derive(Debug)]
pub struct SteadyClock {
    wall_ms: u64,
    since_ms: u64,
}

impl Default for SteadyClock {
    fn default() -> Self {
        SteadyClock { wall_ms: unix_ms(), since_ms: up_ms() }
    }
}

impl SteadyClock {
    /// Now.
    pub(crate) fn now_ms(&self) -> u64 {
        self.wall_ms + up_ms().saturating_sub(self.since_ms)
    }
}

/// The processor time of this thread so far.
pub(crate) fn thread_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}
