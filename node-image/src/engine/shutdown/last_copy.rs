//! Delays the shutdown after SIGTERM while this node has the only live copy of its shard.
//!
//! The signal stays pending, so the node serves, syncs a new replica and can be elected as usual.
//! A switchover that fails, or that leaves the node with the last copy again, makes it pending
//! once more. That happens when both pods of a shard are deleted together.
//!
//! The node cannot see that no other copy will come, as when its cluster is deleted. So it waits
//! for `holdfast-last-copy-timeout` unless the operator sends `HOLDFAST RELEASE`: a missing
//! operator then costs time, and no data.

use holdfast_wire::state::BootState;

use super::{Phase, ShutdownOptions, owns_slots, wants_snapshot};
use crate::config::Name;
use crate::engine::core::Core;
use crate::engine::replication;

/// The pause between two checks, each of which walks the slot map.
const CHECK_MS: i64 = 20;

/// The pause after a failed switchover. The operator joins replicas only to a node that serves.
pub(super) const RETRY_MS: i64 = 1000;

/// Starts the time for which SIGTERM may wait. A node that saves a snapshot at its exit gets none:
/// the save keeps its keys, and may need the whole grace period.
pub(super) fn start(core: &mut Core, how: ShutdownOptions, is_interrupt: bool) {
    let waits = !is_interrupt && !how.now && !wants_snapshot(core, how);
    let timeout_ms = core.config.int(Name::HoldfastLastCopyTimeout).saturating_mul(1000);
    core.shutdown.waits_until_ms = if waits { core.now_ms.saturating_add(timeout_ms) } else { 0 };
}

/// Whether the pending signal must wait. If so, it is due again shortly.
pub(super) fn delays_signal(core: &mut Core) -> bool {
    let is_last = core.shared.boot() == BootState::Ready && is_last_copy(core);
    let waits = is_last && has_time(core);
    let was_waiting = core.shared.stats.awaits_successor.get() != 0;
    if waits && !was_waiting {
        tracing::warn!("No other node is known to have the shard's data; delaying the shutdown.");
    } else if is_last && !waits && was_waiting {
        tracing::warn!("Shutting down, although no other node is known to have the shard's data.");
    }
    core.shared.stats.awaits_successor.set(i64::from(waits));
    if waits {
        core.shutdown.signal_due_ms = core.now_ms + CHECK_MS;
    }
    waits
}

/// After a switchover or an attempt: serves for `pause_ms` and then handles the signal again, if
/// the shard still needs this node. Returns false if the shutdown goes on.
pub(super) fn resumes(core: &mut Core, pause_ms: i64) -> bool {
    let is_signal = core.shutdown.asked.is_empty() && !core.shutdown.how.now;
    let is_needed = is_signal && has_time(core) && (owns_slots(core) || is_last_copy(core));
    if !is_needed || core.shutdown.is_final {
        return false;
    }
    core.shutdown.phase = Phase::Serving;
    core.shutdown.signalled = Some(core.shutdown.how);
    core.shutdown.signal_due_ms = core.now_ms + pause_ms;
    if let Some(was) = core.shutdown.was.take() {
        core.shared.set_boot(was);
    }
    true
}

fn has_time(core: &Core) -> bool {
    let released_until_ms = core.shared.stats.released_until_ms.get();
    core.now_ms < core.shutdown.waits_until_ms
        && core.shared.clock.now_ms() as i64 >= released_until_ms
}

/// A primary without a replica in sync, or a replica with a copy that has lost its primary.
fn is_last_copy(core: &Core) -> bool {
    if !core.replication.is_replica() {
        return core.shared.stats.synced_replicas.get() == 0 && owns_slots(core);
    }
    let facts = replication::facts(core);
    !facts.link_up
        && facts.copy.is_some()
        && core.routing.my_primary.is_some_and(|id| !core.routing.slots_of(id).is_empty())
}
