//! Keeps a replica unready until it has caught up with the writes that were made during its sync.
//!
//! After the full sync of a large shard, those can be gigabytes. A PodDisruptionBudget would
//! already let a drain evict the primary, which waits only `shutdown-timeout` for the replica.
//!
//! A later lag does not count. A burst of writes would take every replica out of its Services.

use super::Health;
use super::after_sync::AfterSync;

/// A replica applies this much in well under a second.
const LAG_BYTES_MAX: u64 = 16 << 20;
/// Writes can outpace a replica for ever. `update.maxLagBytes` then decides about a switchover.
const STALL_MS: u64 = 300_000;

/// How far a replica has come since its link came up.
#[derive(Debug, Default)]
pub(super) struct CatchUp(AfterSync<u64>);

impl CatchUp {
    /// Takes in the current state, and returns the lag if readiness must wait.
    pub(super) fn update(&mut self, health: &Health, lag_bytes: u64, now_ms: u64) -> Option<u64> {
        let left = Some(lag_bytes).filter(|bytes| *bytes > LAG_BYTES_MAX);
        self.0.waits(health, left, now_ms, STALL_MS).then_some(lag_bytes)
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::state::NodeRole;

    use super::*;

    const FAR: u64 = 1 << 30;

    /// Whether it waits after each step, which has the link's state, the lag and the time.
    fn waits<const N: usize>(steps: [(bool, u64, u64); N]) -> [bool; N] {
        let mut catch_up = CatchUp::default();
        steps.map(|(replica_in_sync, lag_bytes, now_ms)| {
            let health = Health { role: NodeRole::Replica, replica_in_sync, ..Health::default() };
            catch_up.update(&health, lag_bytes, now_ms).is_some()
        })
    }

    #[test]
    fn only_the_lag_after_a_sync_counts() {
        let steps = [(true, FAR, 0), (true, 9, 1), (true, FAR, 2), (false, FAR, 3), (true, FAR, 4)];
        assert_eq!(waits(steps), [true, false, false, false, true]);
    }

    #[test]
    fn the_wait_lasts_as_long_as_the_lag_falls() {
        let steps = [(true, FAR, 0), (true, FAR - 1, STALL_MS), (true, FAR, 2 * STALL_MS)];
        assert_eq!(waits(steps), [true, true, false]);
    }
}
