//! The command thread's time for background work: saving, sending, importing or deleting keys.
//!
//! The work gets the time that clients do not need, and at least a fixed share (ADR 49):
//!
//! ```text
//!   share = max(1 / SHARE_MIN, 1 - RESERVE * fraction of time spent on requests)
//! ```
//!
//! The turns of a busy thread last tens of microseconds, so even a minimal step in each would take
//! most of the time. The share therefore accumulates until it pays for a step.

use std::time::{Duration, Instant};

use crate::engine::clients::{Client, ClientKind};
use crate::engine::core::Core;

/// Under any load, the work gets 1/N of the time.
const SHARE_MIN: u32 = 5;
/// Clients keep this multiple of the time for reading and running their requests. Replies take as
/// long again. Without the rest, work that slowed its clients would see idle time and speed up.
const RESERVE: u32 = 5;
/// How long a burst of requests is remembered.
const RESERVED_MAX: Duration = Duration::from_millis(20);
const SLICE_MIN: Duration = Duration::from_micros(100);
const SLICE_MAX: Duration = Duration::from_millis(1);
/// Unused time that is kept, which covers a wait of [`RETRY_MS`].
const SAVED_MAX: Duration = Duration::from_millis(2);
/// A longer overrun is a stall of the process.
const OWED_MAX: Duration = Duration::from_millis(5);
/// When work without time tries again, unless a client causes a turn.
pub(crate) const RETRY_MS: i64 = 1;

/// The time accumulated for one kind of background work.
#[derive(Debug, Default)]
pub(crate) struct TimeBudget {
    updated: Option<Instant>,
    /// Future time that is kept for clients.
    reserved: Duration,
    saved: Duration,
    /// Time that the work has used and not paid for.
    owed: Duration,
}

/// The time that clients or the primary have used in a turn that has taken `turn_took` so far.
pub(crate) fn served(core: &Core, turn_took: Duration) -> Duration {
    // A replica that gets a snapshot, or a migration's source, waits only for background work.
    let is_client = |one: &Client| one.kind != ClientKind::Replica && !one.is_migration;
    let is_busy = core.to_flush.iter().any(|id| core.clients.get(*id).is_some_and(is_client));
    let has_replicated = core.replication.is_replica() && core.log.end() != core.turn_began_at;
    if is_busy || has_replicated { turn_took } else { Duration::ZERO }
}

impl TimeBudget {
    /// How long the work may run in this turn. Zero means not at all.
    pub(crate) fn slice(&mut self, now: Instant, served: Duration) -> Duration {
        let passed = self.updated.replace(now).map_or(RESERVED_MAX, |before| now - before);
        self.reserved += served * RESERVE;
        let withheld = self.reserved.min(passed.saturating_sub(passed / SHARE_MIN));
        self.reserved = self.reserved.saturating_sub(withheld).min(RESERVED_MAX);
        let saved = self.saved + passed.saturating_sub(withheld);
        self.saved = saved.saturating_sub(self.owed).min(SAVED_MAX);
        self.owed = self.owed.saturating_sub(saved).min(OWED_MAX);
        let wanted = served.clamp(SLICE_MIN, SLICE_MAX);
        if self.is_spent() { Duration::ZERO } else { wanted.min(self.saved) }
    }

    /// Records how long the work has run.
    pub(crate) fn spend(&mut self, time: Duration) {
        self.owed += time;
    }

    /// True if the last slice was zero.
    pub(crate) fn is_spent(&self) -> bool {
        self.saved < SLICE_MIN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The work's percentage of one second, in which a request is due every `gap_us`.
    fn percent(budget: &mut TimeBudget, request_us: u64, gap_us: u64) -> u128 {
        let began = budget.updated.unwrap_or_else(Instant::now);
        let (mut now, mut due, mut worked) = (began, began, Duration::ZERO);
        while now - began < Duration::from_secs(1) {
            let mut served = Duration::ZERO;
            if now >= due {
                served = Duration::from_micros(request_us);
                due += Duration::from_micros(gap_us);
            }
            now += served;
            let slice = budget.slice(now, served);
            budget.spend(slice);
            worked += slice;
            now = if slice.is_zero() { due.clamp(now, now + SLICE_MAX) } else { now + slice };
        }
        (worked.as_millis() + 5) / 10
    }

    #[test]
    fn work_gets_the_idle_time_and_a_fixed_share_under_load() {
        let budget = &mut TimeBudget::default();
        assert_eq!(percent(budget, 0, 1000), 100);
        assert_eq!(percent(budget, 10, 1000), 95);
        assert_eq!(percent(budget, 100, 1000), 50);
        for request_us in [10, 300, 3000] {
            assert_eq!(percent(budget, request_us, 0), 100 / u128::from(SHARE_MIN));
        }
        assert_eq!(percent(budget, 0, 1000), 98, "the load is soon forgotten");
    }
}
