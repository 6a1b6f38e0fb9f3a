//! What `HOLDFAST STATE` reports of a key-by-key reshard: marks, and keys outside the owned slots.
//!
//! Marks and key counts are published together, so that both describe the same moment. ADR 32
//! describes how the operator repairs them.

use std::collections::BTreeMap;
use std::sync::{Arc, mpsc};

use holdfast_cluster::{ClusterCommand, CommandFacts, SlotMap, TransitChange};
use holdfast_wire::id::NodeId;
use holdfast_wire::slot::{Slot, SlotSet, key_slot};
use holdfast_wire::state::{OpenSlots, SlotMark};

use super::lost_slots;
use crate::engine::core::Core;
use crate::messages::bus::{Asker, ToBus};
use crate::messages::reply::CommandError;

/// Interval between two reports while a slot is open or the routing changes.
const BUSY_INTERVAL_MS: u64 = 100;
/// Interval between two reports otherwise.
const IDLE_INTERVAL_MS: u64 = 1000;

/// What the core remembers of its last report.
#[derive(Default)]
pub(crate) struct LastReport {
    at_ms: u64,
    /// The routing under which there was nothing to report.
    clean_under: Option<Arc<SlotMap>>,
    /// No stale keys from disk remain: they were discarded, or the node has synced with a primary.
    is_load_checked: bool,
}

/// Publishes a new report when one is due.
pub(super) fn cron(core: &mut Core) {
    let (last, now_ms) = (&core.migrations.last_report, core.shared.clock.now_ms());
    let is_idle = last.clean_under.as_ref().is_some_and(|map| Arc::ptr_eq(map, &core.routing));
    let interval_ms = if is_idle { IDLE_INTERVAL_MS } else { BUSY_INTERVAL_MS };
    let is_starting = core.shared.stats.loading.get() != 0 || core.routing.own_number().is_none();
    if is_starting || now_ms.saturating_sub(last.at_ms) < interval_ms {
        return;
    }
    let is_replica = core.replication.is_replica();
    let was_load_checked = last.is_load_checked;
    // Such keys may be the last copy. The operator decides.
    let is_orphaned = core.shared.bus.state().has_orphaned_data();
    if !is_replica && !is_orphaned && core.config.retains_unmoved_keys() {
        if !was_load_checked {
            discard_stale_keys(core);
        }
        record_misplaced(core);
    }
    let is_load_checked = was_load_checked || !core.replication.is_stale() && !is_orphaned;
    let report = if is_replica { OpenSlots::default() } else { report(core) };
    let clean_under = report.is_empty().then(|| Arc::clone(&core.routing));
    core.migrations.last_report = LastReport { at_ms: now_ms, clean_under, is_load_checked };
    core.shared.resharding.report.store(Some(Arc::new(report)));
}

/// A file that is older than a migration still has the keys that moved away, including those that
/// the new owner has deleted since. Only keys that nodes.conf accounts for may be merged.
fn discard_stale_keys(core: &mut Core) {
    let routing = &core.routing;
    let is_stale =
        |slot: &Slot| routing.owner(*slot).is_some() && routing.importing_from(*slot).is_none();
    let unrecorded = misplaced(core, &SlotSet::full()).difference(&routing.transit.misplaced);
    let stale: SlotSet = unrecorded.iter().filter(is_stale).collect();
    lost_slots::lose(core, &stale);
}

/// Keeps nodes.conf up to date for [`discard_stale_keys`].
fn record_misplaced(core: &Core) {
    let slots = misplaced(core, &SlotSet::full());
    if slots != core.routing.transit.misplaced {
        let command = ClusterCommand::Transit { slots, change: TransitChange::Misplaced };
        let asker = Asker::Thread(mpsc::channel().0);
        core.to_bus.send(ToBus::Command { asker, command, facts: CommandFacts::default() });
    }
}

pub(crate) fn report(core: &Core) -> OpenSlots {
    let routing = &core.routing;
    // The target may still have a copy of a suspect that was deleted here.
    let suspected: SlotSet =
        core.migrations.locks.suspects().map(|(_, key)| key_slot(key)).collect();
    let has_keys = |slot: &Slot| core.store.slot_len(*slot) != 0 || suspected.contains(*slot);
    let drained = routing.migrating().map(|(slot, _)| slot).filter(|slot| !has_keys(slot));
    OpenSlots {
        migrating: by_peer(routing.migrating()),
        importing: by_peer(routing.importing()),
        drained: drained.collect::<SlotSet>().ranges(),
        misplaced: misplaced(core, &SlotSet::full()).ranges(),
        ..OpenSlots::default()
    }
}

/// Those of these slots that have keys here but are not owned here. Strays do not count: they are
/// copies that CLUSTER MIGRATESLOTS is importing or has left behind.
fn misplaced(core: &Core, slots: &SlotSet) -> SlotSet {
    let (own, filled) = (core.routing.own_number(), core.store.filled_slots().intersection(slots));
    let is_foreign = |slot: &Slot| own.is_none() || core.routing.owner_number(*slot) != own;
    filled.difference(&super::strays(core)).iter().filter(is_foreign).collect()
}

/// A slot migration begins by emptying its slots on the target. It is refused if that would delete
/// misplaced keys that the operator will move back to their slot's owner.
pub(super) fn refuse_misplaced(core: &Core, slots: &SlotSet) -> Result<(), CommandError> {
    match misplaced(core, slots).iter().next().filter(|_| core.config.retains_unmoved_keys()) {
        Some(slot) => Err(CommandError::text(format!(
            "ERR slot {slot} has keys here from a manual reshard; retry once the operator has \
             repaired it, or move them to its owner with MIGRATE"
        ))),
        None => Ok(()),
    }
}

fn by_peer(marks: impl Iterator<Item = (Slot, NodeId)>) -> Vec<SlotMark> {
    let mut peers: BTreeMap<NodeId, SlotSet> = BTreeMap::new();
    for (slot, peer) in marks {
        peers.entry(peer).or_default().insert(slot);
    }
    let mark = |(peer, slots): (NodeId, SlotSet)| SlotMark {
        peer_id: peer.to_string(),
        slots: slots.ranges(),
    };
    peers.into_iter().map(mark).collect()
}
