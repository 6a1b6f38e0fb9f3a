//! A share of the core's time for work that can wait: keys that are saved, sent or deleted.
//!
//! Turns of a busy core are short, tens of microseconds, and whoever took his least slice in each
//! of them would take most of the time. So the share is saved up until it makes a slice. Where no
//! client waits for a reply there is nothing to share.
//!
//! What a slice hands on costs other threads several times as much. Where the process has one or
//! two processors and its clients keep the core busy, that is taken from them as well: time is
//! *scarce*, the share smaller, and the moment between two requests is no idleness.
//! Not known here: the work.

use std::sync::LazyLock;
use std::time::Duration;

use crate::clients::ClientKind;
use crate::core::Core;

/// One part of so many goes to such work, as a rule and when time is scarce.
const SHARE: u32 = 5;
const SCARCE_SHARE: u32 = 10;
/// The least and the most of a busy turn.
const SLICE_MIN: Duration = Duration::from_micros(100);
const SLICE_MAX: Duration = Duration::from_millis(1);
/// Clients keep a core busy that has run their requests for this part of such a time; writing the
/// replies takes it as long again, or longer.
const BUSY_PART: u32 = 10;
const WINDOW_MS: i64 = 50;

/// By the machine, the affinity and the container's limit.
static HAS_FEW_PROCESSORS: LazyLock<bool> =
    LazyLock::new(|| std::thread::available_parallelism().is_ok_and(|count| count.get() <= 2));

/// Counts the processors; to be called before any thread is kept on one of them.
pub(crate) fn count_processors() {
    LazyLock::force(&HAS_FEW_PROCESSORS);
}

/// What one kind of work has saved up.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    saved: Duration,
    /// Since when the time for clients is added up, and the sum.
    served: (i64, Duration),
    is_scarce: bool,
}

impl Pace {
    /// How long the work may take in this turn, which has taken so long; zero for not at all.
    /// `idle` is for turns in which nobody waits.
    pub(crate) fn slice(&mut self, core: &Core, turn_took: Duration, idle: Duration) -> Duration {
        // A replica that is being sent a snapshot waits for nothing but this work.
        let waits = |id| core.clients.get(id).is_some_and(|one| one.kind != ClientKind::Replica);
        let is_busy = core.to_flush.iter().copied().any(waits);
        if *HAS_FEW_PROCESSORS {
            self.note(core.now_ms, if is_busy { turn_took } else { Duration::ZERO });
        }
        self.of(is_busy, turn_took, idle)
    }

    /// True while time is scarce: turns come by themselves, and none is made for the work.
    pub(crate) fn is_scarce(&self) -> bool {
        self.is_scarce
    }

    fn note(&mut self, now_ms: i64, served: Duration) {
        let (since_ms, sum) = self.served;
        self.served.1 += served;
        if !(0..WINDOW_MS).contains(&(now_ms - since_ms)) {
            self.is_scarce = sum * BUSY_PART > Duration::from_millis(now_ms.abs_diff(since_ms));
            self.served = (now_ms, served);
        }
    }

    fn of(&mut self, is_busy: bool, turn_took: Duration, idle: Duration) -> Duration {
        if !is_busy && !self.is_scarce {
            return idle;
        }
        let share = if self.is_scarce { SCARCE_SHARE } else { SHARE };
        self.saved = (self.saved + turn_took / share).min(SLICE_MAX);
        if self.saved < SLICE_MIN { Duration::ZERO } else { std::mem::take(&mut self.saved) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_that_can_wait_takes_its_share_and_no_more_however_short_the_turns_are() {
        let idle = Duration::from_micros(300);
        for turn_us in [5, 20, 60, 400, 3000] {
            let (mut pace, turn) = (Pace::default(), Duration::from_micros(turn_us));
            let slices: Vec<Duration> = (0..1000).map(|_| pace.of(true, turn, idle)).collect();
            let worked: Duration = slices.iter().sum();
            assert!(worked <= turn * 1000 / SHARE && worked > turn * 1000 / SHARE / 2, "{turn_us}");
            let is_slice = |one: &Duration| one.is_zero() || (SLICE_MIN..=SLICE_MAX).contains(one);
            assert!(slices.iter().all(is_slice));
        }
        assert_eq!(Pace::default().of(false, Duration::ZERO, idle), idle);
    }

    #[test]
    fn time_is_scarce_for_as_long_as_clients_keep_the_core_busy() {
        let (mut pace, idle) = (Pace::default(), Duration::from_micros(300));
        (0..200).for_each(|ms| pace.note(ms, Duration::from_micros(20)));
        assert_eq!(pace.of(false, Duration::ZERO, idle), idle);
        (200..400).for_each(|ms| pace.note(ms, Duration::from_micros(400)));
        assert_eq!(pace.of(false, Duration::ZERO, idle), Duration::ZERO);
        (5..7).for_each(|tick| pace.note(tick * 100, Duration::ZERO));
        assert!(!pace.is_scarce());
    }
}
