//! The command thread's part of `HOLDFAST MOVEKEYS`: it locks a batch of keys, and later deletes
//! it.
//!
//! The thread that sends the batches is in `cluster_bus/migration/drain.rs`.

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_store::ExpiryRule;
use holdfast_wire::id::NodeId;
use holdfast_wire::slot::{Slot, SlotSet, key_slot};

use super::keys;
use crate::engine::core::Core;
use crate::engine::databases;
use crate::messages::migration::{DrainBatch, DrainRequest};

/// A batch ends at this many keys or bytes. Writers of its keys wait for one round trip.
const BATCH_KEYS: usize = 500;

const BATCH_BYTES: usize = 1024 * 1024;

/// Handles a request from the thread that sends the batches.
pub(crate) fn on_request(core: &mut Core, request: DrainRequest) {
    // While writes are paused for a failover, nothing may be appended to the effect log.
    let is_paused = core.pauses.writes_paused(core.now_ms);
    match request {
        DrainRequest::Take { slots, target, reply } => {
            let is_loading = core.shared.stats.loading.get() != 0;
            let may_move = !is_paused && !is_loading && !core.replication.is_replica();
            let batch = may_move.then(|| take(core, &slots, target)).flatten();
            if let Err(unsent) = reply.send(batch)
                && let Some(batch) = unsent.0
            {
                keys::finish(core, batch.lock, &[]);
            }
        }
        DrainRequest::Finish { lock, count, is_safe } => {
            if !is_safe || is_paused {
                core.migrations.locks.keep(lock);
            }
            keys::finish(core, lock, &(0..count).collect::<Vec<_>>());
        }
    }
}

/// The next batch. All its keys are of one database.
pub(crate) fn take(core: &mut Core, slots: &SlotSet, target: NodeId) -> Option<DrainBatch> {
    let suspected = core.migrations.locks.suspects().map(|(db, _)| db);
    let used: BTreeSet<usize> = databases::filled(core).chain(suspected).collect();
    // A standby does not delete its expired keys, so they must move too.
    let rule = core.store.expiry_rule();
    if core.replication.standby.is_on() {
        core.store.set_expiry_rule(ExpiryRule::Ignore);
    }
    let batch = used.into_iter().find_map(|db| take_in(core, db, slots, target));
    core.store.set_expiry_rule(rule);
    batch
}

fn take_in(core: &mut Core, db: usize, slots: &SlotSet, target: NodeId) -> Option<DrainBatch> {
    let routing = Arc::clone(&core.routing);
    let is_open = |slot: &Slot| routing.migrating_to(*slot) == Some(target);
    let (mut packed, mut taken, mut bytes) = (Vec::new(), BTreeSet::new(), 0);
    'slots: for slot in slots.iter().filter(is_open) {
        for key in core.keys_in_slot(db, slot, BATCH_KEYS) {
            if packed.len() >= BATCH_KEYS || bytes >= BATCH_BYTES {
                break 'slots;
            }
            for key in keys::linked(core, db, &key).into_iter().chain([key]) {
                if !core.migrations.locks.holds(db, &key)
                    && let Some(one) = keys::pack(core, db, &key)
                    && taken.insert(key)
                {
                    bytes += one.bytes();
                    packed.push(one);
                }
            }
        }
    }
    let (locks, store, now_ms) = (&core.migrations.locks, &mut core.store, core.now_ms);
    let deleted = locks.suspects().filter(|(of, _)| *of == db).map(|(_, key)| key).filter(|key| {
        let slot = key_slot(key);
        slots.contains(slot)
            && is_open(&slot)
            && !locks.holds(db, key)
            && !store.contains(db, key, now_ms)
    });
    let deleted: Vec<_> = deleted.take(BATCH_KEYS).map(<[u8]>::to_vec).collect();
    if packed.is_empty() && deleted.is_empty() {
        return None;
    }
    let names = packed.iter().map(|one| &one.key).chain(&deleted).cloned();
    let lock = core.migrations.locks.lock(db, names);
    Some(DrainBatch { lock, db, keys: packed, deleted })
}
