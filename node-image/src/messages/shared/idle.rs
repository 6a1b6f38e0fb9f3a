//! Whether the node is idle, as the threads tell each other. `engine/idle.rs` decides it.

use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// How often an idle node repeats its measurements.
pub(crate) const MEASURE_EVERY_MS: u64 = 10_000;

#[derive(Debug, Default)]
pub(crate) struct IdleState {
    is_idle: Mutex<bool>,
    changed: Condvar,
    /// Until when the bus thread goes without a lease on purpose.
    pub(crate) settled_until_ms: AtomicU64,
    /// Meanwhile, the latest time at which this primary had no successor, or 0.
    pub(crate) confirmed_at_ms: AtomicU64,
    /// The bus thread sends one round of probes a second.
    pub(crate) is_quiet: AtomicBool,
}

impl IdleState {
    pub(crate) fn get(&self) -> bool {
        *self.lock()
    }

    pub(crate) fn set(&self, is_idle: bool) {
        *self.lock() = is_idle;
        self.changed.notify_all();
    }

    /// Sleeps for `interval`. On an idle node, sleeps until it wakes or a measurement is due.
    pub(crate) fn sleep(&self, interval: Duration) {
        if self.get() {
            let longest = Duration::from_millis(MEASURE_EVERY_MS);
            drop(self.changed.wait_timeout_while(self.lock(), longest, |is_idle| *is_idle));
        } else {
            std::thread::sleep(interval);
        }
    }

    fn lock(&self) -> MutexGuard<'_, bool> {
        self.is_idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
