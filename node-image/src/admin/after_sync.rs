//! The wait of a replica's readiness for work that its sync has left behind.
//!
//! ```text
//!   not in sync ──> waiting ── finished, or no progress for a time ──> ready
//!        ^──────────────────────── the link is lost ───────────────────┘
//! ```

use holdfast_wire::state::NodeRole;

use super::Health;

/// `Work` is what remains, ordered so that less is better.
#[derive(Debug, Default)]
pub(super) enum AfterSync<Work> {
    #[default]
    NotBegun,
    /// The least work that was left so far, and since when.
    Running(Work, u64),
    Ended,
}

impl<Work: Copy + Ord> AfterSync<Work> {
    /// Takes in the current state, and returns whether readiness must wait.
    pub(super) fn waits(
        &mut self,
        health: &Health,
        left: Option<Work>,
        now_ms: u64,
        stall_ms: u64,
    ) -> bool {
        *self = match (&*self, left) {
            _ if health.role != NodeRole::Replica || !health.replica_in_sync => Self::NotBegun,
            (Self::Ended, _) | (_, None) => Self::Ended,
            (&Self::Running(low, since_ms), Some(left)) if low <= left => {
                let has_stalled = now_ms.saturating_sub(since_ms) >= stall_ms;
                if has_stalled { Self::Ended } else { Self::Running(low, since_ms) }
            }
            (_, Some(left)) => Self::Running(left, now_ms),
        };
        matches!(self, Self::Running(..))
    }
}
