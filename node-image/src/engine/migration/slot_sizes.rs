//! Publishes the memory of this node's slots, by which the operator can balance the shards.
//!
//! The store already counts the bytes of each slot, so commands pay nothing for this.

use std::sync::Arc;

use holdfast_cluster::SlotMap;
use holdfast_wire::slot::SlotSet;
use holdfast_wire::slot_sizes::SlotSizes;

use crate::engine::core::Core;
use crate::messages::shared::resharding::MeasuredSlots;

/// Interval between two measurements while the routing stays the same.
const INTERVAL_MS: u64 = 1000;

/// What the core remembers of its last measurement.
#[derive(Default)]
pub(crate) struct LastMeasurement {
    at_ms: u64,
    routing: Option<Arc<SlotMap>>,
    slots: SlotSet,
    moved_at_ms: Option<u64>,
}

/// Measures the slots when that is due. A node without an operator never does.
pub(super) fn cron(core: &mut Core) {
    let (last, now_ms) = (&mut core.migrations.last_measurement, core.shared.clock.now_ms());
    let is_same = last.routing.as_ref().is_some_and(|map| Arc::ptr_eq(map, &core.routing));
    if is_same && now_ms.saturating_sub(last.at_ms) < INTERVAL_MS
        || core.shared.stats.loading.get() != 0
        || !core.config.is_managed()
    {
        return;
    }
    let slots = core.routing.slots_of(core.routing.my_id);
    if slots != last.slots && !slots.is_empty() && !last.slots.is_empty() {
        last.moved_at_ms = Some(now_ms);
    }
    let sizes = slots.iter().map(|slot| (slot, core.store.slot_bytes(slot) as u64));
    let ranges = SlotSizes::group(&sizes.collect::<Vec<_>>());
    let measured = MeasuredSlots { ranges, moved_at_ms: last.moved_at_ms };
    core.shared.resharding.sizes.store(Arc::new(measured));
    (last.at_ms, last.routing, last.slots) = (now_ms, Some(Arc::clone(&core.routing)), slots);
}
