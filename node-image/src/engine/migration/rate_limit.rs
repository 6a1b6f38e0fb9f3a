//! Enforces `holdfast-migration-rate`. Unused time earns no credit, so there are no bursts.

use crate::config::Name;
use crate::engine::core::Core;

/// The largest burst, as milliseconds' worth of the rate.
const SAVED_MS_MAX: i64 = 8;
/// The transfer overhead of a key beyond its name and value.
pub(super) const ENTRY_BYTES: usize = 64;

/// The send budget of one kind of work.
#[derive(Debug, Default)]
pub(super) struct Allowance {
    /// In thousandths of a byte. Negative after overspending.
    left: i64,
    at_ms: i64,
}

impl Allowance {
    /// Adds budget for the elapsed time. A rate of 0 means no limit.
    pub(super) fn refill(&mut self, bytes_a_second: i64, now_ms: i64) {
        let passed_ms = (now_ms - std::mem::replace(&mut self.at_ms, now_ms)).max(0);
        let within = |ms| bytes_a_second.saturating_mul(ms);
        self.left = match bytes_a_second {
            0 => i64::MAX,
            _ => self.left.saturating_add(within(passed_ms)).min(within(SAVED_MS_MAX)),
        };
    }

    pub(super) fn spend(&mut self, bytes: usize) {
        self.left = self.left.saturating_sub((bytes as i64).saturating_mul(1000));
    }

    pub(super) fn is_spent(&self) -> bool {
        self.left < 0
    }
}

/// The configured rate in bytes per second.
pub(super) fn configured(core: &Core) -> i64 {
    core.config.int(Name::HoldfastMigrationRate).max(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(allowance: &mut Allowance, now_ms: i64) -> usize {
        allowance.refill(1_000_000, now_ms);
        let send = || (!allowance.is_spent()).then(|| allowance.spend(100));
        std::iter::from_fn(send).count() * 100
    }

    /// After the target has stalled, the budget for that time must not be sent in one burst.
    #[test]
    fn the_rate_is_kept_and_a_standstill_is_not_made_up_for() {
        let mut allowance = Allowance::default();
        let polls = (1..=250).map(|poll| sent(&mut allowance, poll * 4));
        assert_eq!(polls.sum::<usize>(), 1_000_100);
        assert_eq!(sent(&mut allowance, 60_000), 8100);
    }

    #[test]
    fn a_large_value_is_paid_off_unless_the_limit_is_lifted() {
        let mut allowance = Allowance::default();
        allowance.spend(5_000_000);
        assert_eq!(sent(&mut allowance, 4000), 0);
        allowance.refill(0, 4000);
        assert!(!allowance.is_spent());
    }
}
