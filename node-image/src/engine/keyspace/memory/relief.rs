//! Compacts a fragmented heap near the memory limit, where evicting keys is no remedy.
//!
//! A primary evicts more keys when gaps fill its headroom. A replica must hold what its primary
//! holds, so it gets rid of the gaps:
//!
//! ```text
//!   above `soft`, and growing      it defragments, whatever `activedefrag` says
//!   half-way to `hard`             it applies no writes until that run has ended
//!   above `hard` after the run     it takes a full sync, which rebuilds the heap
//! ```
//!
//! A backfill on a full cache makes such gaps, since an index seldom fits where evicted keys were.
//! Its runs begin below `soft`, and it waits for each.

use super::Usage;
use super::resident::{Thresholds, resident_bytes};
use crate::config::allocator;
use crate::engine::core::Core;
use crate::engine::replication::receive::memory_limit;

#[derive(Debug, Default)]
pub(super) struct Relief {
    /// The smallest resident set since the work began or the last run ended. Only growth starts a
    /// run, so gaps that nothing removes do not cause one after another.
    floor: Option<usize>,
    /// Set while a run is in progress.
    run: Option<Thresholds>,
    holds_stream: bool,
}

fn is_streaming(core: &Core) -> bool {
    core.replication.is_replica() && !core.replication.is_stale()
}

/// Whether the node would be well within its limit without the gaps.
fn is_fragmented(core: &Core, marks: Thresholds) -> bool {
    Usage::of(core).total() + (marks.hard - marks.soft) < marks.soft
}

pub(super) fn on_sample(core: &mut Core, marks: Thresholds, resident: usize, step: usize) {
    let is_backfill = core.search.has_backfill();
    if !is_streaming(core) && !is_backfill {
        core.memory.relief = Relief::default();
        return;
    }
    let floor = core.memory.relief.floor.map_or(resident, |floor| floor.min(resident));
    let mark = marks.soft - if is_backfill { (marks.hard - marks.soft) / 4 } else { 0 };
    let has_grown = resident > mark.max(floor + step);
    if has_grown && core.memory.relief.run.is_none() && is_fragmented(core, marks) {
        core.memory.defrag.force();
        core.memory.relief.run = Some(marks);
    }
    let state = &mut core.memory.relief;
    state.floor = Some(floor);
    state.holds_stream = state.run.is_some() && resident > marks.soft.midpoint(marks.hard);
}

pub(super) fn on_turn(core: &mut Core) {
    let has_ended = !core.memory.defrag.is_forced();
    let Some(marks) = core.memory.relief.run.filter(|_| has_ended) else { return };
    allocator::give_back_now();
    let resident = resident_bytes();
    core.memory.relief = Relief { floor: Some(resident), ..Relief::default() };
    if resident > marks.hard && is_streaming(core) && is_fragmented(core, marks) {
        memory_limit::rebuild(core);
    }
}

/// Whether the primary's stream must wait for a run.
pub(crate) fn holds_stream(core: &Core) -> bool {
    core.memory.relief.holds_stream
}

/// Whether backfills must wait for a run.
pub(crate) fn holds_backfills(core: &Core) -> bool {
    core.memory.relief.run.is_some()
}
