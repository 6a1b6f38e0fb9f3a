//! The agent's one account of memory, which is sized from the limit of its container.
//!
//! ```text
//!   0 ......................... 3/4 ................ usable ....... limit
//!   read ahead, and keep copies  |  only what is needed  |  wait, then fail
//! ```
//!
//! The balance is the process's anonymous memory, because the size of a decoded value is unknown
//! until it exists. Work reserves what it is about to allocate, and holds the reservation only
//! until it has. A thread must not reserve while it holds a reservation: it would wait for itself.

pub(crate) mod stream_buffer;

use std::sync::Mutex;
use std::time::{Duration, Instant};

use holdfast_node::engine::keyspace::memory::kernel_bytes;
use holdfast_node::engine::keyspace::memory::resident::{container_limit, purged_resident_bytes};

use crate::error::{Reason, Result, lock};

/// The process is measured again after reservations of this much. Smaller ones are not held.
pub(crate) const STEP_BYTES: usize = 1 << 20;
/// Left for small allocations, stacks and socket buffers, beside a 32nd of the limit.
const MARGIN_BYTES: usize = 8 << 20;
/// A pod can be resized in place.
const LIMIT_INTERVAL: Duration = Duration::from_secs(1);
/// How long work waits while no other has a reservation, and while some has.
const WAIT_MIN: Duration = Duration::from_secs(1);
const WAIT_MAX: Duration = Duration::from_secs(30);

static ACCOUNT: Mutex<Account> =
    Mutex::new(Account { limit: None, limit_read: None, resident: 0, unmeasured: 0, held: 0 });

/// Bytes that no other work can reserve.
#[must_use]
pub(crate) struct Reservation(usize);

impl Drop for Reservation {
    fn drop(&mut self) {
        if self.0 > 0 {
            lock(&ACCOUNT).held -= self.0;
        }
    }
}

/// Waits until these bytes fit. `purpose` follows "for" in the error.
pub(crate) fn reserve(bytes: usize, purpose: impl FnOnce() -> String) -> Result<Reservation> {
    let mut account = lock(&ACCOUNT);
    if !account.is_due_after(bytes) {
        return Ok(Reservation(0));
    }
    let started = Instant::now();
    loop {
        account.measure(bytes);
        let Some(limit) = account.limit else { return Ok(Reservation(0)) };
        if bytes <= usable(limit).saturating_sub(account.resident + account.held) {
            account.held += bytes;
            return Ok(Reservation(bytes));
        }
        if started.elapsed() > if account.held == 0 { WAIT_MIN } else { WAIT_MAX } {
            return Reason::AgentTooSmall.fail(format!(
                "the agent's memory limit of {} MiB is too small for {}; raise \
                 pod.resources.limits.memory in spec.backup, spec.bootstrap or spec.standby",
                limit >> 20,
                purpose()
            ));
        }
        drop(account);
        std::thread::sleep(Duration::from_millis(20));
        account = lock(&ACCOUNT);
    }
}

/// The same for work that allocates piece by piece, or calls other work that reserves.
pub(crate) fn check(bytes: usize, purpose: impl FnOnce() -> String) -> Result {
    reserve(bytes, purpose).map(drop)
}

/// Whether there is room for these bytes, which the caller can do without.
pub(crate) fn has_spare(bytes: usize) -> bool {
    let mut account = lock(&ACCOUNT);
    if account.is_due_after(bytes) {
        account.measure(bytes);
    }
    account.has_spare(bytes)
}

/// The size of a buffer that keeps what may be needed again.
pub(crate) fn kept_bytes(usual: usize) -> usize {
    if has_spare(0) { usual } else { usual / 16 }
}

/// How many objects may be in transit at once for one job. Each can take 24 MiB.
pub(crate) fn transfers_max() -> usize {
    (limit_bytes() >> 26).clamp(1, 4)
}

fn limit_bytes() -> usize {
    let mut account = lock(&ACCOUNT);
    account.read_limit();
    account.limit.unwrap_or(usize::MAX)
}

fn usable(limit: usize) -> usize {
    limit.saturating_sub(limit / 32 + MARGIN_BYTES)
}

struct Account {
    limit: Option<usize>,
    limit_read: Option<Instant>,
    /// Anonymous memory at the last measurement, and the bytes that were asked for since.
    resident: usize,
    unmeasured: usize,
    /// The sum of the reservations.
    held: usize,
}

impl Account {
    fn is_due_after(&mut self, bytes: usize) -> bool {
        self.unmeasured = self.unmeasured.saturating_add(bytes);
        self.unmeasured >= STEP_BYTES
    }

    fn read_limit(&mut self) {
        if self.limit_read.is_none_or(|at| at.elapsed() >= LIMIT_INTERVAL) {
            (self.limit, self.limit_read) = (container_limit(), Some(Instant::now()));
        }
    }

    fn has_spare(&self, bytes: usize) -> bool {
        let wanted = bytes.saturating_add(self.resident + self.held);
        self.limit.is_none_or(|limit| wanted <= usable(limit) / 4 * 3)
    }

    /// Free pages are returned first if they could decide about these bytes.
    fn measure(&mut self, bytes: usize) {
        self.read_limit();
        self.unmeasured = 0;
        if self.limit.is_some() {
            self.resident = kernel_bytes("/proc/self/status", "RssAnon:") as usize;
        }
        if !self.has_spare(bytes) {
            self.resident = purged_resident_bytes();
        }
    }
}
