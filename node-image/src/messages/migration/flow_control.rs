//! Flow control of a migration stream: the bytes in flight, and when writers must wait.
//!
//! The command thread adds bytes, and the job's thread subtracts those that the target has
//! acknowledged. Writers to the migrating slots wait while too many writes are in flight.
//!
//! Writes cannot overtake a large value, which may take seconds to send. So that writers do not
//! stall for that long, they *borrow* half of each acknowledged chunk of the value. They repay it
//! with half of the writes acknowledged afterwards. This slows them to the pace of the stream, and
//! further when much has accumulated.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering::Relaxed};

use crate::base::buffer_budget;

/// Above so many bytes of changes, writers to the slots wait. Once only changes are left it becomes
/// half of what they were with each such time, since the last of them are waited for: writers are
/// slowed down and never stopped. In the end it is well below what may be on its way when the slots
/// are closed, or that moment would never come.
const WRITE_BYTES_MAX: usize = 4 << 20;
const LAST_BYTES_MAX: usize = 32 << 10;
/// Above so many bytes of keys that wait for their turn, whoever would write a key that was not
/// sent yet waits: its old value would join them, however large it is.
const OLD_BYTES_MAX: usize = 256 << 20;
/// Beyond so many borrowed bytes writers get a 64th of the stream: enough that none stands still.
const BORROWED_BYTES_MANY: usize = 64 << 20;
const HALF_WITHIN_MS: i64 = 400;
/// Writers wait so long for a target that takes nothing; then as much again may join what is on its
/// way, and so on.
pub(crate) const WAIT_MS: i64 = 10;
/// A target that has taken nothing for so long holds no writer up.
const PATIENCE_MS: i64 = 100;

/// How much is on its way, seen by the core and by the job's thread.
#[derive(Debug, Default)]
pub struct Flow {
    /// The node's `maxmemory`, which scales the bounds on what waits; 0 for none.
    maxmemory: usize,
    bytes: AtomicUsize,
    /// Those of them that are changes.
    changes: AtomicUsize,
    /// So many more bytes of changes may be on their way.
    borrowed: AtomicUsize,
    /// Bytes of the keys that are being sent just now.
    streaming: AtomicUsize,
    taken_ms: AtomicI64,
    /// Since when only changes are left, 0 before; and how many bytes of them there were.
    last_since_ms: AtomicI64,
    last_from: AtomicUsize,
    /// The target's last answer asked for a gentle pace.
    pub(crate) is_gentle: AtomicBool,
    /// The core waits for room.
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

    /// The job's thread begins with keys of so many bytes.
    pub(crate) fn streams(&self, bytes: usize) {
        self.streaming.store(bytes, Relaxed);
    }

    /// The target has taken a request of that length, with so many bytes of changes in it.
    pub(crate) fn lend(&self, length: usize, changes: usize) {
        let before = self.borrowed.load(Relaxed);
        let now = match (changes, before) {
            (0, _) if before < self.bound(BORROWED_BYTES_MANY) => before + length / 2,
            (0, _) => before + length / 64,
            _ => before.saturating_sub(changes / 2),
        };
        self.borrowed.store(now.min(self.changes()), Relaxed);
    }

    /// Bytes of changes on their way, but for those that are borrowed.
    pub(crate) fn own_changes(&self) -> usize {
        self.changes().saturating_sub(self.borrowed.load(Relaxed))
    }

    /// The target has taken so many bytes of keys and of changes. True when the core must hear of
    /// it.
    pub(crate) fn taken(&self, bytes: usize, changes: usize, now_ms: i64) -> bool {
        self.bytes.fetch_sub(bytes + changes, Relaxed);
        self.changes.fetch_sub(changes, Relaxed);
        self.taken_ms.store(now_ms, Relaxed);
        self.is_missed.swap(false, Relaxed)
    }

    /// Bytes on their way.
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

    /// Bytes of keys on their way. Changes do not count: clients that write as fast as the target
    /// takes would keep the cut at rest for ever.
    pub(crate) fn key_bytes(&self) -> usize {
        self.bytes().saturating_sub(self.changes.load(Relaxed))
    }

    pub(crate) fn has_room(&self, on_way: impl Fn() -> usize, bytes_max: usize) -> bool {
        if on_way() < bytes_max {
            return true;
        }
        self.is_missed.store(true, Relaxed);
        // It may have been taken in between, and nobody would say so again.
        on_way() < bytes_max
    }

    pub(crate) fn holds_writers(&self, now_ms: i64) -> bool {
        let silent_ms = (now_ms - self.taken_ms.load(Relaxed)).max(0);
        let bytes_max = self.changes_max(now_ms) * (1 + silent_ms / WAIT_MS) as usize;
        silent_ms < PATIENCE_MS && !self.has_room(|| self.own_changes(), bytes_max)
    }

    /// The target asks for gentleness, and no writer is about to wait for the stream.
    pub(crate) fn may_dawdle(&self) -> bool {
        self.is_gentle.load(Relaxed) && self.changes() < WRITE_BYTES_MAX / 8
    }

    pub(crate) fn is_full(&self, now_ms: i64) -> bool {
        let queued = || self.key_bytes().saturating_sub(self.streaming.load(Relaxed));
        now_ms - self.taken_ms.load(Relaxed) < PATIENCE_MS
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
        // A straight line between one half and the next.
        (from - from * rest_ms as usize / (2 * HALF_WITHIN_MS as usize)).max(LAST_BYTES_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The story: the target stood still for a moment, and with it all who wrote the moving slots,
    /// up to 100 ms.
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

    /// The story: all writers of the moving slots stood still until a large value had been sent.
    #[test]
    fn writers_go_on_at_half_the_pace_of_a_large_value_and_the_debt_is_paid_behind_it() {
        const PIECE: usize = 32 << 10;
        let flow = Flow::default();
        flow.add(1 << 30, WRITE_BYTES_MAX);
        flow.streams(1 << 30);
        let step = |changes| {
            flow.lend(PIECE, changes);
            flow.taken(0, changes, 1000);
            assert!(!flow.holds_writers(1000) && !flow.is_full(1000));
            flow.add(0, PIECE / 2);
            assert!(flow.holds_writers(1000));
        };
        (0..1000).for_each(|_| step(0));
        assert_eq!(flow.changes(), WRITE_BYTES_MAX + 500 * PIECE);
        (0..1000).for_each(|_| step(PIECE));
        assert_eq!(flow.changes(), WRITE_BYTES_MAX);
        flow.add(0, 1 << 30);
        (0..(4 << 30) / PIECE).for_each(|_| flow.lend(PIECE, 0));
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
        assert!(!flow.holds_writers(1000 + PATIENCE_MS), "the target takes nothing");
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
