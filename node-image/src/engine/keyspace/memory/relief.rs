//! Keeps a replica whose heap is fragmented within its memory limit.
//!
//! A primary evicts more keys when gaps fill its headroom. A replica must hold what its primary
//! holds, so it gets rid of the gaps:
//!
//! ```text
//!   above `soft`, and growing      it defragments, whatever `activedefrag` says
//!   half-way to `hard`             it applies no writes until that run has ended
//!   above `hard` after the run     it takes a full sync, which rebuilds the heap
//! ```

use super::Usage;
use super::resident::{Thresholds, resident_bytes};
use crate::config::allocator;
use crate::engine::core::Core;
use crate::engine::replication::receive::memory_limit;

#[derive(Debug, Default)]
pub(super) struct Relief {
    /// The smallest resident set since the stream began or the last run ended. Only growth starts a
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
    if !is_streaming(core) {
        core.memory.replica = Relief::default();
        return;
    }
    let floor = core.memory.replica.floor.map_or(resident, |floor| floor.min(resident));
    let has_grown = resident > marks.soft.max(floor + step);
    if has_grown && core.memory.replica.run.is_none() && is_fragmented(core, marks) {
        core.memory.defrag.force();
        core.memory.replica.run = Some(marks);
    }
    let state = &mut core.memory.replica;
    state.floor = Some(floor);
    state.holds_stream = state.run.is_some() && resident > marks.soft.midpoint(marks.hard);
}

pub(super) fn on_turn(core: &mut Core) {
    let has_ended = !core.memory.defrag.is_forced();
    let Some(marks) = core.memory.replica.run.filter(|_| has_ended) else { return };
    allocator::give_back_now();
    let resident = resident_bytes();
    core.memory.replica = Relief { floor: Some(resident), ..Relief::default() };
    if resident > marks.hard && is_streaming(core) && is_fragmented(core, marks) {
        memory_limit::rebuild(core);
    }
}

/// Whether the primary's stream must wait for a run.
pub(crate) fn holds_stream(core: &Core) -> bool {
    core.memory.replica.holds_stream
}
