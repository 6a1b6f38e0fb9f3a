//! Deletes the keys of slots that this node lost, in steps, and propagates the deletions.
//!
//! ```text
//!   slots lost ──> pending set ── one step per turn, a DEL for some keys ──> replicas, AOF
//!                      └── a slot that returns: its remaining keys at once, before it is served
//! ```
//!
//! The keys are unreachable meanwhile, because commands are redirected to the new owner. Each new
//! routing table is checked before it takes effect, so that keys arriving with a slot never mix
//! with its old ones. The DELs load the replicas, so they obey the migration rate limit.

use std::time::{Duration, Instant};

use holdfast_cluster::SlotMap;
use holdfast_wire::slot::{Slot, SlotSet, key_slot};

use super::rate_limit::{self, Allowance, ENTRY_BYTES};
use crate::engine::core::Core;
use crate::engine::databases;
use crate::engine::keyspace::memory::retained;
use crate::engine::persistence::boot;
use crate::engine::standby::ledger;
use crate::engine::time_budget::{self, TimeBudget};

/// Time for deleting at shutdown.
const FINISH_BUDGET: Duration = Duration::from_secs(1);
/// Keys deleted between two checks of the clock.
const KEYS_PER_CHECK: usize = 64;
/// Keys deleted in one step of eviction.
const KEYS_FOR_ROOM: usize = 4;
/// While a snapshot has priority, as many are deleted this often.
const TRICKLE_MS: u64 = 1000;

/// Slots whose keys are still to be deleted.
#[derive(Debug, Default)]
pub(crate) struct LostSlots {
    slots: SlotSet,
    /// The lowest slot, cached because each turn and each eviction needs it.
    first: Option<Slot>,
    deleted: u64,
    pace: TimeBudget,
    allowance: Allowance,
    /// An import is waiting for some of the slots, so the rate limit does not apply.
    is_awaited: bool,
    /// When keys were last deleted although a snapshot had priority.
    trickled_ms: i64,
}

impl LostSlots {
    /// True when there is nothing to do.
    pub(crate) fn is_empty(&self) -> bool {
        self.first.is_none()
    }

    /// The slots.
    pub(super) fn slots(&self) -> &SlotSet {
        &self.slots
    }

    pub(super) fn waits_for_time(&self) -> bool {
        !self.is_empty() && (self.allowance.is_spent() || self.pace.is_spent())
    }

    /// Lifts the rate limit, because an import is waiting for the deletion to finish.
    pub(super) fn hurry(&mut self) {
        self.is_awaited = true;
    }

    fn add(&mut self, slots: &SlotSet) {
        self.slots = self.slots.union(slots);
        self.first = self.slots.iter().next();
    }

    fn remove(&mut self, slot: Slot) {
        self.slots.remove(slot);
        self.first = self.first.and_then(|first| self.slots.next_from(first));
    }
}

/// Schedules the keys of these slots for deletion. A replica waits for its primary's DELs.
pub(crate) fn lose(core: &mut Core, slots: &SlotSet) {
    // The shard's record may yet turn out to list the slots. They remain strays until then.
    let is_unconfirmed = core.durability.applies() && !core.durability.commit.is_confirmed();
    // So they do during a load, because the rest of the append-only file may need their keys.
    if core.replication.is_replica() || is_unconfirmed || boot::is_loading(core) {
        return;
    }
    // A client that watches one of the keys would miss changes on the new owner.
    for (db, key) in core.watched.keys(None) {
        if slots.contains(key_slot(&key)) {
            core.watched.touched(db, &key, &mut core.clients);
        }
    }
    let filled = slots.iter().filter(|slot| core.store.slot_len(*slot) > 0).collect();
    core.migrations.lost.add(&filled);
    super::hide(core);
}

/// True when keys of one of these slots are still to be deleted.
pub(super) fn any_of(core: &Core, slots: &SlotSet) -> bool {
    core.migrations.lost.slots.intersects(slots)
}

/// How many keys must be deleted to empty these slots: theirs, and those of earlier lost slots.
pub(super) fn keys_until_gone(core: &Core, slots: &SlotSet) -> u64 {
    let (mut so_far, mut until_gone) = (0, 0);
    for slot in core.migrations.lost.slots.union(slots).iter() {
        let keys = core.store.slot_len(slot) as u64;
        so_far += keys;
        if keys > 0 && slots.contains(slot) {
            until_gone = so_far;
        }
    }
    until_gone
}

/// True if keys should be deleted now. While writes are paused the log must not grow, because a
/// successor may be about to continue from its end.
pub(super) fn may_go_on(core: &Core) -> bool {
    !core.migrations.lost.is_empty() && !core.pauses.writes_paused(core.now_ms)
}

/// True if deletion needs another turn immediately.
pub(super) fn wants_turn(core: &Core) -> bool {
    may_go_on(core) && !core.migrations.lost.waits_for_time() && !yields_to_snapshot(core)
}

/// A snapshot retains the deleted keys that it has not saved yet, and too many of those would delay
/// clients' writes or abort a backup.
fn yields_to_snapshot(core: &Core) -> bool {
    retained::is_urgent(core) && !core.migrations.lost.is_awaited
}

/// This node has become a replica. Its primary now decides which keys are deleted.
pub(crate) fn forget(core: &mut Core) {
    core.migrations.lost = LostSlots::default();
}

/// Before a new slot map takes effect, empties the slots that may receive keys again.
pub(crate) fn before_routing(core: &mut Core, map: &SlotMap) {
    super::import::before_routing(core, map);
    let strays = &map.transit.strays;
    if (core.migrations.lost.is_empty() && strays.is_empty()) || core.replication.is_replica() {
        return;
    }
    // SETSLOT IMPORTING may arrive before the keys of a lost slot are scheduled for deletion.
    let comes = |slot: &Slot| map.importing_from(*slot).is_some();
    let is_news = |slot: &Slot| comes(slot) && core.routing.importing_from(*slot).is_none();
    let left_behind = strays.difference(&core.migrations.imports.slots());
    let returns =
        |slot: &Slot| comes(slot) || map.owner(*slot).is_some_and(|owner| owner.id == map.my_id);
    let lost = core.migrations.lost.slots.iter().filter(returns);
    let slots: SlotSet = lost.chain(left_behind.iter().filter(is_news)).collect();
    for slot in slots.iter() {
        while delete_some(core, slot, KEYS_PER_CHECK) > 0 {}
    }
}

/// Deletes keys for one time slice, in a turn that has taken `turn_took`.
pub(crate) fn on_turn(core: &mut Core, turn_took: Duration) {
    if yields_to_snapshot(core) {
        // A migration fails if its keys stay for a minute, and a snapshot can take longer.
        if core.now_ms.abs_diff(core.migrations.lost.trickled_ms) >= TRICKLE_MS {
            core.migrations.lost.trickled_ms = core.now_ms;
            make_room(core);
            crate::engine::search::follow(core);
        }
        return;
    }
    let (began, served) = (Instant::now(), time_budget::served(core, turn_took));
    let slice = core.migrations.lost.pace.slice(began, served);
    let rate = if core.migrations.lost.is_awaited { 0 } else { rate_limit::configured(core) };
    core.migrations.lost.allowance.refill(rate, core.now_ms);
    // Each slice deletes some keys, or a thread preempted here might never make progress.
    while !slice.is_zero()
        && !core.migrations.lost.allowance.is_spent()
        && let Some(slot) = core.migrations.lost.first
    {
        let bytes = delete_some(core, slot, KEYS_PER_CHECK);
        core.migrations.lost.allowance.spend(bytes);
        crate::engine::search::follow(core);
        if began.elapsed() >= slice {
            break;
        }
    }
    core.migrations.lost.pace.spend(began.elapsed());
}

/// When memory is short, deletes some lost keys before any served key. False if there are none.
pub(crate) fn make_room(core: &mut Core) -> bool {
    core.migrations.lost.first.map(|slot| delete_some(core, slot, KEYS_FOR_ROOM)).is_some()
}

/// At shutdown, deletes lost keys for a limited time, so that only owned keys remain on disk.
/// nodes.conf records the slots that are left.
pub(crate) fn finish(core: &mut Core) {
    let began = Instant::now();
    while let Some(slot) = core.migrations.lost.first
        && began.elapsed() < FINISH_BUDGET
    {
        delete_some(core, slot, KEYS_PER_CHECK);
    }
}

/// Deletes some keys of a slot. Returns their bytes for the rate limit, or 0 if none are left.
fn delete_some(core: &mut Core, slot: Slot, count: usize) -> usize {
    let db = databases::filled(core).find(|db| core.store.slot_len_in(*db, slot) > 0).unwrap_or(0);
    let keys = core.keys_in_slot(db, slot, count);
    ledger::before_moving(core, slot, |core| {
        core.migrations.lost.slots.union(&[slot].into_iter().collect())
    });
    let mut args: Vec<&[u8]> = vec![b"DEL"];
    for key in &keys {
        // `remove` would leave an expired key while those are only hidden, as on a standby.
        core.store.evict(db, key);
        core.touched(db, key);
        args.push(key);
    }
    if let Some(first) = keys.first() {
        core.record_own_effect(db, first, &args);
        core.end_unit();
        // Save points count keys, and the effect counted as only one.
        core.changes_since_save += keys.len() as u64 - 1;
    }
    let lost = &mut core.migrations.lost;
    lost.deleted += keys.len() as u64;
    if !keys.is_empty() {
        return keys.iter().map(|key| key.len() + ENTRY_BYTES).sum();
    }
    lost.remove(slot);
    if lost.is_empty() {
        lost.is_awaited = false;
        let deleted = std::mem::take(&mut lost.deleted);
        tracing::warn!("Deleted {deleted} keys of slots that belong to other nodes now.");
    }
    0
}

#[cfg(test)]
mod tests {
    use holdfast_store::store::Store;
    use holdfast_store::{HashSeed, StoreConfig};

    use super::*;
    use crate::engine::core::tests::{core, set};

    const KEYS: usize = 100;

    /// A core with keys in two slots, which has just lost the slot of `{lost}`.
    fn bereft() -> Core {
        let mut core = core();
        set(&mut core, "cluster-enabled", "yes");
        core.store =
            Store::new(StoreConfig { databases: 1, cluster: true, seed: HashSeed([0; 16]) });
        for number in 0..KEYS {
            for key in [format!("{{lost}}{number}"), format!("{{kept}}{number}")] {
                core.apply_loaded(&[b"SET", key.as_bytes(), &[b'v'; 1000]]).unwrap();
            }
        }
        lose(&mut core, &[key_slot(b"lost")].into_iter().collect());
        core
    }

    /// Throttling delays the first slice. Lost keys must be freeable before it, or writes would be
    /// refused, or served keys evicted instead.
    #[test]
    fn lost_keys_make_room_before_their_first_slice_and_before_any_other_key() {
        for policy in ["noeviction", "allkeys-random"] {
            let mut core = bereft();
            core.measure_memory();
            let limit = core.counted_bytes() - KEYS * 1000 / 4;
            set(&mut core, "maxmemory-policy", policy);
            set(&mut core, "maxmemory", &limit.to_string());
            assert!(!crate::engine::keyspace::eviction::is_short(&mut core), "{policy}");
            assert!(core.store.slot_len(key_slot(b"lost")) < KEYS, "{policy}");
            assert_eq!(core.store.slot_len(key_slot(b"kept")), KEYS, "{policy}");
        }
    }

    #[test]
    fn a_replay_keeps_the_keys_of_a_slot_that_is_lost_meanwhile() {
        let mut core = bereft();
        boot::begin(&mut core);
        lose(&mut core, &[key_slot(b"kept")].into_iter().collect());
        finish(&mut core);
        assert_eq!(core.store.slot_len(key_slot(b"kept")), KEYS);
    }

    #[test]
    fn each_key_that_goes_counts_towards_a_save_point() {
        let mut core = bereft();
        let before = core.changes_since_save;
        finish(&mut core);
        assert!(core.migrations.lost.is_empty());
        assert_eq!(core.changes_since_save - before, KEYS as u64);
    }
}
