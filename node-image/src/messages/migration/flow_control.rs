//! Flow control of a migration stream: the bytes in flight, and when writers must wait.
//!
//! The command thread adds bytes, and the job's thread subtracts those that the target has
//! acknowledged. Writers to the migrating slots wait while too many writes are in flight.
//!
//! Writes cannot overtake a large value, which may take seconds to send. So that writers do not
//! stall for that long, they *borrow* half of each acknowledged chunk of the value. They repay it
//! with half of the writes acknowledged afterwards. This slows them to the pace of the stream, and
//! further when much has accumulated.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering::Relaxed};

use crate::base::buffer_budget;

/// Writers to the slots wait while more bytes of changes than this are in flight. Once only changes
/// remain, the limit starts at their size and halves every `HALF_WITHIN_MS`, so that the stream
/// drains while writers are slowed but never stopped. The floor is well below what may be in flight
/// when the slots close, or they would never close.
const WRITE_BYTES_MAX: usize = 4 << 20;
const LAST_BYTES_MAX: usize = 32 << 10;
/// While more bytes of keys than this are queued, a write to an unsent key waits, because it would
/// add the key's old value, of any size, to the queue.
const OLD_BYTES_MAX: usize = 256 << 20;
/// Above this many borrowed bytes, writers get only 1/64 of the stream, so that none stalls.
const BORROWED_BYTES_MANY: usize = 64 << 20;
const HALF_WITHIN_MS: i64 = 400;
/// How long writers wait for a stalled target. The in-flight limit then grows by its original size,
/// and again after each such interval.
pub(crate) const WAIT_MS: i64 = 10;
/// A target that has acknowledged nothing for this long no longer blocks writers.
const TIMEOUT_MS: i64 = 100;

/// The bytes in flight, shared by the command thread and the job's thread.
#[derive(Debug, Default)]
pub struct Flow {
    /// The node's `maxmemory`, which scales the bounds on what waits; 0 for none.
    maxmemory: usize,
    bytes: AtomicUsize,
    /// The part of `bytes` that is changes.
    changes: AtomicUsize,
    /// Additional bytes of changes that may be in flight.
    borrowed: AtomicUsize,
    /// Bytes of the keys that are being sent just now.
    streaming: AtomicUsize,
    taken_ms: AtomicI64,
    /// Since when only changes remain (0 until then), and their size at that time.
    last_since_ms: AtomicI64,
    last_from: AtomicUsize,
    /// The target's last reply asked for throttling.
    pub(crate) is_throttled: AtomicBool,
    /// Writers of a large key wait until it has arrived.
    pub(crate) is_urgent: AtomicBool,
    /// The resident set that the job's thread must not exceed.
    pub(crate) resident_bytes_max: AtomicUsize,
    /// Why the rest of the stream is useless. Writers may be waiting for the values in it.
    pub(crate) spoilt: OnceLock<&'static str>,
    /// The command thread is waiting for room.
    is_missed: AtomicBool,
}

impl Flow {
    pub(crate) fn new(maxmemory: usize) -> Self {
        Self { maxmemory, ..Self::default() }
    }

    /// A bound of at most so many bytes that fits the headroom above `maxmemory`.
    fn bound(&self, bytes_max: usize) -> usize {
        2 * buffer_budget::allowance(self.maxmemory, bytes_max / 2)
    }

    pub(crate) fn add(&self, bytes: usize, changes: usize) {
        self.bytes.fetch_add(bytes + changes, Relaxed);
        self.changes.fetch_add(changes, Relaxed);
    }

    /// Records that the job's thread starts sending keys of this size.
    pub(crate) fn streams(&self, bytes: usize) {
        self.streaming.store(bytes, Relaxed);
    }

    /// Updates the borrowed bytes for an acknowledged request with `changes` bytes of changes.
    pub(crate) fn lend(&self, length: usize, changes: usize) {
        let before = self.borrowed.load(Relaxed);
        let now = match (changes, before) {
            (0, _) if before < self.bound(BORROWED_BYTES_MANY) => before + length / 2,
            (0, _) => before + length / 64,
            _ => before.saturating_sub(changes / 2),
        };
        self.borrowed.store(now.min(self.changes()), Relaxed);
    }

    /// Bytes of changes in flight, excluding borrowed ones.
    pub(crate) fn own_changes(&self) -> usize {
        self.changes().saturating_sub(self.borrowed.load(Relaxed))
    }

    /// Records that the target acknowledged these bytes of keys and changes. True if the command
    /// thread must be woken.
    pub(crate) fn taken(&self, bytes: usize, changes: usize, now_ms: i64) -> bool {
        self.bytes.fetch_sub(bytes + changes, Relaxed);
        self.changes.fetch_sub(changes, Relaxed);
        self.taken_ms.store(now_ms, Relaxed);
        self.is_missed.swap(false, Relaxed)
    }

    /// Bytes in flight.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    fn changes(&self) -> usize {
        self.changes.load(Relaxed)
    }

    /// Every key has been sent: only changes are left.
    pub(crate) fn only_changes(&self, now_ms: i64) {
        self.last_from.store(self.own_changes().min(WRITE_BYTES_MAX), Relaxed);
        self.last_since_ms.store(now_ms, Relaxed);
    }

    /// Bytes of keys in flight. Changes do not count, or clients that write as fast as the target
    /// acknowledges would stall the snapshot forever.
    pub(crate) fn key_bytes(&self) -> usize {
        self.bytes().saturating_sub(self.changes.load(Relaxed))
    }

    pub(crate) fn has_room(&self, on_way: impl Fn() -> usize, bytes_max: usize) -> bool {
        if on_way() < bytes_max {
            return true;
        }
        self.is_missed.store(true, Relaxed);
        // Check again: an acknowledgement just before the store would not cause a wake-up.
        on_way() < bytes_max
    }

    pub(crate) fn holds_writers(&self, now_ms: i64) -> bool {
        let silent_ms = (now_ms - self.taken_ms.load(Relaxed)).max(0);
        let bytes_max = self.changes_max(now_ms) * (1 + silent_ms / WAIT_MS) as usize;
        silent_ms < TIMEOUT_MS && !self.has_room(|| self.own_changes(), bytes_max)
    }

    /// True if the target asks for throttling and no writer is about to wait for the stream.
    pub(crate) fn may_dawdle(&self) -> bool {
        self.is_throttled.load(Relaxed)
            && !self.is_urgent.load(Relaxed)
            && self.changes() < WRITE_BYTES_MAX / 8
    }

    pub(crate) fn is_full(&self, now_ms: i64) -> bool {
        let queued = || self.key_bytes().saturating_sub(self.streaming.load(Relaxed));
        now_ms - self.taken_ms.load(Relaxed) < TIMEOUT_MS
            && !self.has_room(queued, self.bound(OLD_BYTES_MAX))
    }

    fn changes_max(&self, now_ms: i64) -> usize {
        let since_ms = self.last_since_ms.load(Relaxed);
        if since_ms == 0 {
            return WRITE_BYTES_MAX;
        }
        let passed_ms = (now_ms - since_ms).max(0);
        let (halves, rest_ms) = (passed_ms / HALF_WITHIN_MS, passed_ms % HALF_WITHIN_MS);
        let from = self.last_from.load(Relaxed) >> halves.min(63);
        // Interpolate linearly between halvings.
        (from - from * rest_ms as usize / (2 * HALF_WITHIN_MS as usize)).max(LAST_BYTES_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A brief stall of the target must not block writers to the migrating slots for the full 100
    /// ms.
    #[test]
    fn a_target_that_stands_still_for_a_moment_holds_writers_up_for_ten_milliseconds() {
        let flow = Flow::default();
        flow.taken(0, 0, 1000);
        flow.add(0, WRITE_BYTES_MAX);
        assert!(flow.holds_writers(1009));
        assert!(!flow.holds_writers(1010));
        flow.add(0, WRITE_BYTES_MAX);
        assert!(flow.holds_writers(1019), "and they do not run away from it");
        assert!(!flow.holds_writers(1020));
    }

    /// Writers to the migrating slots must not stall while a large value is sent.
    #[test]
    fn writers_go_on_at_half_the_pace_of_a_large_value_and_the_debt_is_paid_behind_it() {
        const CHUNK: usize = 32 << 10;
        let flow = Flow::default();
        flow.add(1 << 30, WRITE_BYTES_MAX);
        flow.streams(1 << 30);
        let step = |changes| {
            flow.lend(CHUNK, changes);
            flow.taken(0, changes, 1000);
            assert!(!flow.holds_writers(1000) && !flow.is_full(1000));
            flow.add(0, CHUNK / 2);
            assert!(flow.holds_writers(1000));
        };
        (0..1000).for_each(|_| step(0));
        assert_eq!(flow.changes(), WRITE_BYTES_MAX + 500 * CHUNK);
        (0..1000).for_each(|_| step(CHUNK));
        assert_eq!(flow.changes(), WRITE_BYTES_MAX);
        flow.add(0, 1 << 30);
        (0..(4 << 30) / CHUNK).for_each(|_| flow.lend(CHUNK, 0));
        assert!(flow.borrowed.load(Relaxed) <= 128 << 20, "behind a value of 4 GB");
    }

    #[test]
    fn writers_wait_for_changes_on_their_way_and_never_for_a_large_value_or_a_dead_target() {
        let flow = Flow::default();
        flow.taken(0, 0, 1000);
        flow.add(1 << 30, 1000);
        assert!(!flow.holds_writers(1000), "a large value");
        flow.add(0, WRITE_BYTES_MAX);
        assert!(flow.holds_writers(1000));
        assert!(!flow.holds_writers(1000 + TIMEOUT_MS), "the target takes nothing");
        assert!(flow.taken(1 << 30, WRITE_BYTES_MAX / 2, 1010), "the core has waited for it");
        assert!(!flow.holds_writers(1010));
        flow.only_changes(1010);
        assert!(flow.changes_max(1010) > WRITE_BYTES_MAX / 2);
        let later = 1010 + HALF_WITHIN_MS;
        flow.taken(0, 0, later);
        assert!(flow.holds_writers(later), "half of them must be gone by now");
        flow.taken(0, WRITE_BYTES_MAX / 4 + 2000, later);
        assert!(!flow.holds_writers(later));
        assert_eq!(flow.changes_max(1010 + 60_000), LAST_BYTES_MAX);
    }
}
