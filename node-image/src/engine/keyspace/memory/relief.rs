//! Compacts a fragmented heap near the memory limit.
//!
//! A primary also evicts more keys when gaps fill its headroom, but that frees few pages until
//! nearly all keys are gone. A replica, a standby and a node that loads its log *replay*: they must
//! hold what that primary held, so they go further.
//!
//! ```text
//!   above `soft`, and growing      any node defragments, whatever `activedefrag` says
//!   half-way to `hard`             a node that replays applies no writes until that run has ended
//!   still there after the run      a node that replays rebuilds its collections in a second run
//!   above `hard` after that        a replica takes a full sync, which rebuilds the heap
//! ```
//!
//! A rebuild is slow, and gains nothing with many small collections. After such a one, the next
//! waits for `hard`.
//!
//! A backfill on a full cache makes such gaps, since an index seldom fits where evicted keys were.
//! Its runs begin below `soft`, and it waits for each.

use std::time::Duration;

use holdfast_store::store::Defrag;

use super::Usage;
use super::resident::Thresholds;
use crate::config::allocator::{self, resident_bytes};
use crate::engine::core::Core;
use crate::engine::keyspace::defrag;
use crate::engine::persistence::boot;
use crate::engine::replication::receive::memory_limit;
use crate::engine::search;

/// Rebuilding a larger collection would stop the node for too long.
const REBUILT_BYTES_MAX: usize = 4 << 20;

/// What a run gets for each sample besides its usual slices, so that it keeps up with long turns.
const SAMPLE_SLICE: Duration = Duration::from_millis(10);

#[derive(Debug, Default)]
pub(super) struct Relief {
    /// The smallest resident set and gaps, since the start or since the last run ended.
    /// Only growth starts a run, so gaps that nothing removes do not cause one after another.
    floor: Option<(usize, usize)>,
    /// Set while a run is in progress.
    run: Option<Thresholds>,
    /// The resident set before the second run, while that is in progress.
    rebuilt_from: Option<usize>,
    /// The last rebuild has freed next to nothing, and memory has been tight ever since.
    is_rebuild_futile: bool,
    /// A sample of this turn has found the run in progress.
    is_behind: bool,
    holds_stream: bool,
}

impl Relief {
    /// A rebuild skips the values that a snapshot shares, so it says nothing about the next one.
    fn on_snapshot(&mut self) {
        self.is_rebuild_futile &= self.rebuilt_from.is_none();
    }

    /// A run has ended. Returns true if a rebuild follows it.
    fn on_run_end(&mut self, marks: Thresholds, resident: usize, may_rebuild: bool) -> bool {
        if let Some(before) = self.rebuilt_from.take() {
            self.is_rebuild_futile &= resident + (marks.hard - marks.soft) / 8 > before;
        } else if may_rebuild && (!self.is_rebuild_futile || resident > marks.hard) {
            (self.rebuilt_from, self.is_rebuild_futile) = (Some(resident), true);
            return true;
        }
        (self.run, self.holds_stream) = (None, false);
        false
    }
}

fn is_streaming(core: &Core) -> bool {
    core.replication.is_replica() && !core.replication.is_stale()
}

fn replays(core: &Core) -> bool {
    is_streaming(core) || boot::is_loading(core) || core.replication.standby.is_on()
}

/// Whether the node would be well within its limit without the gaps.
fn is_fragmented(core: &Core, marks: Thresholds) -> bool {
    Usage::of(core).total() + (marks.hard - marks.soft) < marks.soft
}

pub(super) fn on_sample(core: &mut Core, marks: Thresholds, resident: usize, step: usize) {
    let is_backfill = core.search.has_backfill();
    let replays = replays(core);
    if core.replication.is_replica() && !replays && !is_backfill {
        core.memory.relief = Relief::default();
        return;
    }
    let gaps = resident.saturating_sub(core.counted_bytes());
    let floor = core.memory.relief.floor.unwrap_or((resident, gaps));
    let mark = marks.soft - if is_backfill { (marks.hard - marks.soft) / 4 } else { 0 };
    let is_passing = !replays && !is_backfill && search::has_query_pages(core);
    let has_grown = resident > mark && (resident > floor.0 + step || gaps > floor.1 + 4 * step);
    if has_grown && !is_passing && core.memory.relief.run.is_none() && is_fragmented(core, marks) {
        core.memory.defrag.force(Defrag::default());
        core.memory.relief.run = Some(marks);
    }
    // Neither a primary's run nor a rebuild is worth its time once the excess has passed.
    let is_costly = !replays && !is_backfill || core.memory.relief.rebuilt_from.is_some();
    let has_passed = resident < marks.soft - (marks.hard - marks.soft) / 2;
    if is_costly && has_passed {
        core.memory.defrag.cancel();
    }
    let state = &mut core.memory.relief;
    state.is_behind = state.run.is_some() && resident > marks.soft;
    state.floor = Some((floor.0.min(resident), floor.1.min(gaps)));
    state.holds_stream =
        replays && state.run.is_some() && resident > marks.soft.midpoint(marks.hard);
    // Once a rebuild has let the stream go on, new writes hide what it frees.
    let has_helped = state.rebuilt_from.is_some() && !state.holds_stream;
    state.is_rebuild_futile &= !has_passed && !has_helped;
}

pub(super) fn on_turn(core: &mut Core) {
    if std::mem::take(&mut core.memory.relief.is_behind) {
        defrag::run_for(core, SAMPLE_SLICE);
    }
    if core.store.has_snapshots() {
        core.memory.relief.on_snapshot();
    }
    let has_ended = !core.memory.defrag.is_forced();
    let Some(marks) = core.memory.relief.run.filter(|_| has_ended) else { return };
    allocator::give_back_now();
    let resident = resident_bytes();
    let is_high = resident > marks.soft.midpoint(marks.hard) && is_fragmented(core, marks);
    let may_rebuild = is_high && replays(core);
    if core.memory.relief.on_run_end(marks, resident, may_rebuild) {
        // A value and its payload fit the margin above the hard mark.
        let margin = marks.hard - marks.soft;
        let used = resident.saturating_sub(marks.hard).min(margin / 2);
        let bytes_max = ((margin - used) / 2).min(REBUILT_BYTES_MAX);
        return core.memory.defrag.force(Defrag::rebuilding(bytes_max));
    }
    core.memory.relief.floor = Some((resident, resident.saturating_sub(core.counted_bytes())));
    if resident > marks.hard && is_high && is_streaming(core) {
        memory_limit::rebuild(core);
    }
}

/// Whether the primary's stream must wait for a run.
pub(crate) fn holds_stream(core: &Core) -> bool {
    core.memory.relief.holds_stream
}

/// Whether a run is in progress. Backfills wait for it.
pub(crate) fn is_compacting(core: &Core) -> bool {
    core.memory.relief.run.is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rebuild_that_frees_nothing_is_not_repeated_below_the_hard_mark() {
        let (marks, mut relief) = (Thresholds { soft: 560, hard: 600 }, Relief::default());
        let mut rebuilds = |resident| relief.on_run_end(marks, resident, true);
        assert_eq!([595, 585, 590, 589].map(&mut rebuilds), [true, false, true, false]);
        assert_eq!([593, 597, 601, 601].map(&mut rebuilds), [false, false, true, false]);
    }

    #[test]
    fn only_a_snapshot_during_a_rebuild_excuses_it() {
        let (marks, mut relief) = (Thresholds { soft: 560, hard: 600 }, Relief::default());
        assert!(relief.on_run_end(marks, 590, true));
        relief.on_snapshot();
        assert_eq!([590; 3].map(|it| relief.on_run_end(marks, it, true)), [false, true, false]);
        relief.on_snapshot();
        assert!(!relief.on_run_end(marks, 590, true));
    }
}
