//! Which event loop turn a client's replies wait for in durable mode.
//!
//! ```text
//!   a batch that writes                    the current turn
//!   a read of named keys                   the last turn that wrote to one of their slots
//!   a script, EXEC, SORT, SCAN, DBSIZE     the last turn that wrote anything
//!   PING, INFO, errors, redirects          nothing
//! ```
//!
//! Pushed messages and the replies of unblocked clients always wait for the current turn.

use holdfast_wire::slot::{SLOTS, Slot, key_slot};

use crate::base::effect_log::EntryKind;
use crate::engine::clients::ClientId;
use crate::engine::core::Core;
use crate::engine::dispatch::spec::Command;
use crate::engine::dispatch::{keys, write_lease};

/// The last writing turn of each slot, and what the running batch has used.
#[derive(Debug, Default)]
pub(super) struct Dependencies {
    by_slot: Vec<u64>,
    /// The last turn with a write whose slots are unknown.
    of_all: u64,
    /// The last turn with any write.
    of_any: u64,
    /// The log is reflected in these up to this offset.
    noted_until: u64,
    batch: Batch,
}

#[derive(Debug, Default, Clone, Copy)]
struct Batch {
    /// The end of the log when it began.
    began_at: u64,
    /// The turn that it waits for, if it has used the data.
    turn: Option<u64>,
    /// Part of it ran before CLIENT DURABILITY OFF.
    began_durable: bool,
}

/// This node has begun to serve. Any slot may have writes that are not committed.
pub(super) fn reset(core: &mut Core) {
    let (turn, by_slot) = (core.current_turn(), vec![0; usize::from(SLOTS)]);
    core.durability.dependencies =
        Dependencies { by_slot, of_all: turn, of_any: turn, ..Dependencies::default() };
}

/// Notes the log entries since the last call. True if this turn has written.
pub(super) fn note_writes(core: &mut Core) -> bool {
    let (turn, state) = (core.current_turn(), &mut core.durability.dependencies);
    let from = std::mem::replace(&mut state.noted_until, core.log.end());
    let entries = core.log.turn().iter().rev().take_while(|entry| entry.range.start >= from);
    for entry in entries.filter(|entry| entry.kind == EntryKind::Effect) {
        let of_slot = entry.slot.and_then(|slot| state.by_slot.get_mut(usize::from(slot.0)));
        *of_slot.unwrap_or(&mut state.of_all) = turn;
        state.of_any = turn;
    }
    state.of_any == turn
}

/// Returns the slot for an effect's log entry, and notes the effect's other slots.
#[inline]
pub(crate) fn note_effect<A: AsRef<[u8]>>(core: &mut Core, args: &[A]) -> Option<Slot> {
    // Only in standalone mode can the keys of one command be in several slots.
    core.current_slot.filter(|_| !core.standalone.is_on()).or_else(|| note_keys(core, args))
}

fn note_keys<A: AsRef<[u8]>>(core: &mut Core, args: &[A]) -> Option<Slot> {
    let args: Vec<&[u8]> = args.iter().map(AsRef::as_ref).collect();
    let (turn, state) = (core.current_turn(), &mut core.durability.dependencies);
    let mut last = None;
    let is_whole = core.commands.find_request(&args).is_some_and(|command| {
        keys::visit(command, &args, |at, _| {
            last = args.get(at).map(|key| key_slot(key));
            let of_slot = last.and_then(|slot| state.by_slot.get_mut(usize::from(slot.0)));
            *of_slot.unwrap_or(&mut state.of_all) = turn;
        })
    });
    if !is_whole || last.is_none() {
        state.of_all = turn;
    }
    state.of_any = turn;
    core.current_slot.or(last.filter(|_| core.standalone.is_on()))
}

/// Notes a changed key that its effect may not name, such as the destination of a compaction rule.
pub(crate) fn note_key(core: &mut Core, key: &[u8]) {
    if core.durability.applies() {
        let turn = core.current_turn();
        let slot = usize::from(key_slot(key).0);
        core.durability
            .dependencies
            .by_slot
            .get_mut(slot)
            .into_iter()
            .for_each(|last| *last = turn);
    }
}

/// Of the slots of a request's keys, the one that was written last.
pub(crate) fn newest_slot(core: &Core, command: &Command, args: &[&[u8]]) -> Option<Slot> {
    let positions = keys::positions(command, args)?;
    let slots = positions.into_iter().filter_map(|at| Some(key_slot(args.get(at)?)));
    slots.max_by_key(|slot| last_write(core, Some(*slot)))
}

/// The last turn that wrote to a slot, or with `None` to any.
#[inline]
pub(crate) fn last_write(core: &Core, slot: Option<Slot>) -> u64 {
    let state = &core.durability.dependencies;
    let of_slot = slot.and_then(|slot| state.by_slot.get(usize::from(slot.0)));
    of_slot.map_or(state.of_any, |turn| state.of_all.max(*turn))
}

/// A client's batch begins. `continues` means that its buffer has output of the current turn.
pub(crate) fn begin_batch(core: &mut Core, continues: bool) {
    note_writes(core);
    let turn = continues.then(|| core.current_turn());
    core.durability.dependencies.batch =
        Batch { began_at: core.log.end(), turn, began_durable: continues };
}

/// The batch uses the keys of a slot, or with `None` any key.
#[inline]
pub(crate) fn note_use(core: &mut Core, slot: Option<Slot>) {
    let (turn, batch) = (last_write(core, slot), &mut core.durability.dependencies.batch);
    batch.turn = batch.turn.max(Some(turn));
}

/// True while the running batch, and not one that interrupts a script, is tracked here.
pub(crate) fn tracks(core: &Core, id: ClientId) -> bool {
    core.durability.applies() && core.executing.id == Some(id) && core.scripts.running.is_none()
}

/// The turn that the replies of the batch so far must wait for.
pub(crate) fn end_batch(core: &mut Core, id: ClientId) -> u64 {
    let batch = core.durability.dependencies.batch;
    let has_written = core.log.end() != batch.began_at || !core.unit.is_empty();
    // The process may have stalled since the turn began, and read the request after its lease.
    if batch.turn.is_some() && !write_lease::has_lease(core) {
        write_lease::speaks_of_writes(core, id);
    }
    match core.clients.get(id) {
        Some(client) if client.skips_commit && !batch.began_durable => 0,
        _ if has_written => core.current_turn(),
        _ => batch.turn.unwrap_or(0),
    }
}

/// CLIENT DURABILITY. Earlier commands of the same batch keep their guarantee.
pub(crate) fn set_skips_commit(core: &mut Core, id: ClientId, skips: bool) {
    let batch = &mut core.durability.dependencies.batch;
    if let Some(client) = core.clients.get_mut(id) {
        batch.began_durable |= !client.skips_commit && batch.turn.is_some();
        client.skips_commit = skips;
    }
}
