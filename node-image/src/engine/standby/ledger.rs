//! Keeps the shard's [`Ledger`] in step with its keys: in the log, in snapshots and in migrations.
//!
//! Whatever changes a slot's keys without a batch removes the slot's position first.

use holdfast_wire::ledger::{Handoff, Ledger, NAME, Note};
use holdfast_wire::resp::request::encode;
use holdfast_wire::slot::{Slot, SlotSet};

use super::{lineage, refresh};
use crate::engine::core::Core;
use crate::engine::dispatch::context::Origin;
use crate::engine::search::definitions;

fn argument(note: &Note) -> String {
    format!("{NAME}{}", serde_json::json!(note))
}

fn apply(core: &mut Core, note: &Note) {
    let standby = &mut core.replication.standby;
    standby.revision += u64::from(!note.forgets.is_empty() || !note.adds.handoffs.is_empty());
    standby.ledger.apply(note);
    if !note.adds.slots().is_subset(&standby.recorded)
        || !note.forgets.union(&note.opens).is_empty()
    {
        standby.recorded = standby.ledger.slots();
    }
    refresh(core);
}

/// Makes a change, and ends the current unit of work with it.
pub(super) fn record(core: &mut Core, note: &Note) {
    core.enter_slot(None);
    core.record_effect(Origin::Client, 0, &["PING", &argument(note)]);
    core.end_unit();
    apply(core, note);
}

/// Takes a PING of the primary's stream or of the append-only file.
pub(crate) fn replay(core: &mut Core, origin: Origin, args: &[&[u8]]) {
    let Some(json) = Note::json_in(args).filter(|_| core.is_cluster()) else { return };
    core.record_effect(origin, 0, args);
    match serde_json::from_slice(json) {
        Ok(note) => apply(core, &note),
        Err(error) => {
            tracing::warn!("A note of the ledger is invalid, so the ledger is dropped: {error}.");
            replace(core, Ledger::default());
        }
    }
}

/// The field for the header of a snapshot.
pub(crate) fn to_aux(core: &Core) -> Option<(&'static str, String)> {
    let ledger = Some(&core.replication.standby.ledger).filter(|ledger| !ledger.is_empty())?;
    Some((NAME, serde_json::json!(ledger).to_string()))
}

/// Decodes that field. Without a ledger, a follower only has to copy again.
pub(crate) fn from_aux(key: &[u8], value: &[u8]) -> Option<Ledger> {
    (key == NAME.as_bytes()).then(|| serde_json::from_slice(value).ok())?
}

/// A snapshot has replaced the keys.
pub(crate) fn replace(core: &mut Core, ledger: Ledger) {
    if core.is_cluster() {
        let standby = &mut core.replication.standby;
        (standby.recorded, standby.revision) = (ledger.slots(), standby.revision + 1);
        standby.ledger = ledger;
        refresh(core);
    }
}

/// Called for every flush, also a replayed one, so this needs no note.
pub(crate) fn on_flush(core: &mut Core) {
    if !core.replication.standby.ledger.positions.is_empty() {
        apply(core, &Note { opens: SlotSet::full(), ..Note::default() });
    }
}

/// Removes the positions, because a load without them begins.
pub(crate) fn drop_positions(core: &mut Core) {
    if !core.replication.standby.ledger.positions.is_empty() {
        record(core, &Note { opens: SlotSet::full(), ..Note::default() });
    }
}

pub(super) fn forget(core: &mut Core, slots: &SlotSet) {
    if !slots.is_empty() {
        record(core, &Note { forgets: slots.clone(), ..Note::default() });
    }
}

/// A key of `slot`, one of `slots`, is about to be imported or deleted by a migration.
pub(crate) fn before_moving(core: &mut Core, slot: Slot, slots: impl FnOnce(&Core) -> SlotSet) {
    if core.replication.standby.recorded.contains(slot) {
        forget(core, &slots(core));
    }
}

/// The same for a slot that moves key by key.
pub(crate) fn before_moving_key(core: &mut Core, slot: Slot) {
    if core.replication.standby.is_on() {
        before_moving(core, slot, |_| [slot].into_iter().collect());
    }
}

/// The last request for the target of a migration, whose slots have just been closed.
pub(crate) fn for_target(core: &Core, slots: &SlotSet) -> Vec<u8> {
    let (from, time_ms) = (lineage::end_of_log(core), core.now_ms);
    let handoff = Handoff { slots: slots.clone(), from, time_ms, ..Handoff::default() };
    let adds = core.replication.standby.ledger.with_handoff(handoff);
    encode(&["PING", &argument(&Note { adds, ..Note::default() })])
}

/// Takes that request. It can say nothing about other slots than those being imported.
pub(crate) fn from_source(core: &mut Core, slots: &SlotSet, json: &[u8]) {
    let mut adds = serde_json::from_slice::<Note>(json).unwrap_or_default().adds.of(slots);
    if let Some(handoff) = adds.handoffs.last_mut() {
        handoff.to = lineage::end_of_log(core);
    }
    core.log.forget_selected_db();
    record(core, &Note { forgets: slots.clone(), adds, ..Note::default() });
    // A follower reads this stream for these slots only from here on.
    if slots.contains(Slot(0)) {
        definitions::log(core, Origin::Client, &core.search_catalog().clone());
        core.end_unit();
    }
    for code in core.functions.sources() {
        core.record_effect(Origin::Client, 0, &[&b"FUNCTION"[..], b"LOAD", b"REPLACE", &code]);
        core.end_unit();
    }
}
