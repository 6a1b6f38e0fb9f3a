//! Slot migration (`CLUSTER MIGRATESLOTS`) and key migration (`MIGRATE`) on the command thread.
//!
//! **MIGRATESLOTS** moves whole slots under any load. Clients see only a pause of a few
//! milliseconds and a MOVED. ADR 8 gives the reasons for the design.
//!
//! ```text
//!   source: commands                  source: job thread              target: commands
//!   snapshot + effects (export.rs) ─> requests (transfer.rs) ─FEED─> run, log, hide (import.rs)
//!   little is left: persist that the target may claim
//!   the slots are closed           ─> the rest ───────────────TAKE─> claim, persist a new epoch
//!   MOVED, once the bus shows it   <──────────── heartbeat ───────── serves the slots
//!   deletes its keys in steps (lost_slots.rs)
//! ```
//!
//! Who owns the slots after a crash:
//!
//! ```text
//!   stage                   source dies                target dies              both die
//!   keys and writes flow    target drops the import    source keeps serving     source
//!   closed, TAKE not sent   the same                   the same                 source
//!   TAKE sent, no claim     the same; the restarted    source asks until the    the restarted
//!                           source asks first          target answers, or keeps source finds out
//!                                                      them once it is gone
//!   claimed, unannounced    target                     target, after a restart  the same
//!                                                      or through its replica
//!   claimed and announced   target; the keys left      target                   target
//!                           behind are *strays*
//! ```
//!
//! If the source does not return, its replica is bound by its promise, and asks for the outcome
//! before it runs for election (`announcements.rs`, `cluster_bus/migration/successor.rs`). At most
//! one side serves a slot at any time (M1, S3). `holdfast_cluster::slot_handoff` implements that
//! rule, and its test explores every order of messages and crashes.
//!
//! **MIGRATE** moves single keys with SETSLOT and ASK, as `redis-cli --cluster reshard` and Redis
//! nodes do. A key in transfer is *locked*, and a command that would write it waits for the round
//! trip. An undeclared write, as from a script, makes the key *dirty*, and it stays on this node.
//!
//! The bus thread keeps the list of jobs (`cluster_bus/migration`). Each job has its own thread,
//! which may block. The command thread never does.

pub(crate) mod announcements;
pub(crate) mod bootstrap;
pub(crate) mod drain;
pub(crate) mod export;
pub(crate) mod import;
pub(crate) mod key_mover;
pub(crate) mod keys;
pub(crate) mod lost_slots;
pub(crate) mod open_slots;
mod rate_limit;
mod slot_sizes;

use std::sync::mpsc;

use holdfast_cluster::{ClusterCommand, CommandFacts, TransitChange};
use holdfast_wire::slot::{Slot, SlotSet};

use crate::engine::clients::ClientId;
use crate::engine::core::Core;
use crate::engine::dispatch::spec::Command;
use crate::engine::stats::latency::Stopwatch;
use crate::engine::time_budget;
use crate::messages::bus::{Asker, ToBus};
use crate::messages::migration::{KeyRequest, flow_control};
use crate::messages::reply::CommandError;
use crate::net::restore::PackedKey;
use key_mover::KeyMovers;

pub(crate) use keys::{Locks, take_named};

/// Keys that are locked until [`KeyRequest::Delivered`] names their lock.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    /// Number of the lock.
    pub lock: u64,
    /// The keys.
    pub keys: Vec<PackedKey>,
}

/// The command thread's state for all migrations.
#[derive(Default)]
pub struct Migrations {
    /// Keys that are being migrated.
    pub locks: Locks,
    /// Connections of MIGRATE.
    pub(crate) movers: KeyMovers,
    /// Slots being exported.
    pub exports: export::Exports,
    /// Slots being imported.
    pub imports: import::Imports,
    /// A restore or an import.
    pub(crate) bootstrap: Option<bootstrap::Load>,
    /// Keys that are still to be deleted.
    pub(crate) lost: lost_slots::LostSlots,
    /// The last announcement to replicas about stray keys and leaving slots.
    pub(crate) reported: announcements::Announcement,
    /// Stray slots that this node knew of when it was promoted, until the cluster has marked them.
    pub(crate) inherited: SlotSet,
    last_report: open_slots::LastReport,
    last_measurement: slot_sizes::LastMeasurement,
}

/// Handles a migration request from another thread.
pub(crate) fn on_request(core: &mut Core, message: KeyRequest) {
    match message {
        KeyRequest::Export { job, slots, feed, flow, reply } => {
            let begun = export::begin(core, job, slots, feed, flow);
            if reply.send(begun.map_err(|error| error.to_string())).is_err() {
                export::end(core, job);
            }
        }
        KeyRequest::Look => {}
        KeyRequest::Drain(request) => drain::on_request(core, request),
        KeyRequest::Close { job } => export::close(core, job),
        KeyRequest::Open { job, slots } => {
            export::open(core, job);
            core.migrations.exports.release(&slots);
        }
        KeyRequest::End { job } => export::end(core, job),
        KeyRequest::Hold(slots) => core.migrations.exports.hold(&slots),
        KeyRequest::WhoHeard { slots, reply } => {
            let _ = reply.send(announcements::heard(core, &slots));
        }
        KeyRequest::Count { slots, reply } => {
            let is_replica = core.replication.is_replica();
            // Keys that are being imported do not count as left behind.
            let slots = slots.difference(&core.migrations.imports.slots());
            let _ =
                reply.send(if is_replica { 0 } else { lost_slots::keys_until_gone(core, &slots) });
        }
        KeyRequest::Claimed { client, result } => import::on_claimed(core, client, result),
        KeyRequest::Delivered { lock, arrived, token, result, connection } => {
            keys::on_delivered(core, lock, &arrived, token, result, connection);
        }
    }
    suspend_expiry(core);
}

/// The target may own a closed slot already. It would announce the expiry of a key a second time.
fn suspend_expiry(core: &mut Core) {
    core.store.suspend_expiry(core.migrations.exports.closed_slots());
}

/// When the event loop must next wake up: to retry clients that may be waiting for a silent target,
/// or because the rate limit and the time budget allow more work.
pub(crate) fn recheck_ms(core: &Core) -> i64 {
    if core.migrations.exports.waits_for_time() || core.migrations.lost.waits_for_time() {
        return core.now_ms + time_budget::RETRY_MS;
    }
    let may_wait = core.migrations.exports.is_any() && !core.paused.is_empty();
    if may_wait { core.now_ms + flow_control::WAIT_MS } else { i64::MAX }
}

/// True when there is work for another turn at once.
pub(crate) fn wants_turn(core: &Core) -> bool {
    lost_slots::wants_turn(core) || export::wants_turn(core)
}

/// Does one turn's share of migration work. Its effects belong to this turn.
pub(crate) fn on_turn(core: &mut Core, watch: &Stopwatch) {
    if lost_slots::may_go_on(core) {
        lost_slots::on_turn(core, watch.elapsed());
    }
    import::on_turn(core, watch);
    if !core.routing.transit.leaving.is_empty() {
        // A replica that connects while slots may be claimed must be told immediately.
        announcements::announce(core);
    }
}

/// At the end of a turn, forwards its effects to the slot exports.
pub(crate) fn on_effects(core: &mut Core, watch: &Stopwatch) {
    if core.migrations.exports.is_any() {
        export::on_effects(core, watch.elapsed());
    }
}

/// Periodic work: closes idle connections, and handles keys that do not belong to this node.
pub(crate) fn cron(core: &mut Core) {
    core.migrations.movers.cron();
    import::cron(core);
    clear_strays(core);
    open_slots::cron(core);
    slot_sizes::cron(core);
    hide(core);
    announcements::announce(core);
}

/// Called after the slot map has changed.
pub(crate) fn on_routing(core: &mut Core) {
    import::on_routing(core);
    let settled = core.routing.transit.strays.union(&core.routing.slots_of(core.routing.my_id));
    core.migrations.inherited = core.migrations.inherited.difference(&settled);
    core.migrations.exports.keep_held(&core.routing.slots_of(core.routing.my_id));
    suspend_expiry(core);
    hide(core);
    announcements::announce(core);
}

/// This node has become a replica. Its primary now decides which keys are deleted.
pub(crate) fn forget_all(core: &mut Core) {
    core.migrations.locks.forget_suspects();
    core.migrations.imports.forget_all();
    export::forget_all(core);
    suspend_expiry(core);
    lost_slots::forget(core);
    core.migrations.reported = announcements::Announcement::default();
    core.migrations.inherited = SlotSet::new();
}

/// A connection has ended.
pub(crate) fn on_client_closed(core: &mut Core, id: ClientId) {
    core.migrations.bootstrap.take_if(|load| load.client == id);
    import::on_client_closed(core, id);
}

/// Slots owned by other nodes for which this primary has keys, or is about to.
pub(crate) fn strays(core: &Core) -> SlotSet {
    let (known, lost) = (&core.routing.transit.strays, core.migrations.lost.slots());
    let all = core.migrations.imports.slots().union(known).union(lost);
    all.union(&core.migrations.inherited)
}

/// Hides the keys of slots being imported or deleted, and unhides those that this shard owns.
fn hide(core: &mut Core) {
    let is_replica = core.replication.is_replica();
    let mut hidden =
        if is_replica { core.migrations.reported.slots().clone() } else { strays(core) };
    if !hidden.is_empty() {
        let primary = core.routing.my_primary.unwrap_or(core.routing.my_id);
        hidden = hidden.difference(&core.routing.slots_of(primary));
    }
    if hidden != *core.store.hidden_slots() {
        core.store.hide_slots(hidden);
    }
}

/// Deletes leftover keys of slots that this node gave away or failed to import, even before a
/// restart. Once none are left, the slots can be removed from the strays in nodes.conf.
fn clear_strays(core: &mut Core) {
    let strays = &core.routing.transit.strays;
    let is_loading = core.shared.stats.loading.get() != 0;
    if strays.is_empty() || core.replication.is_replica() || is_loading {
        return;
    }
    let busy = core.migrations.imports.slots().union(core.migrations.lost.slots());
    let mine = core.routing.slots_of(core.routing.my_id);
    let idle = strays.difference(&busy);
    let has_keys = |slot: &Slot| core.store.slot_len(*slot) > 0;
    // Keys imported by SETSLOT and MIGRATE belong here. Older ones were deleted when that began.
    let comes = |slot: &Slot| core.routing.importing_from(*slot).is_some();
    let is_left = |slot: &Slot| has_keys(slot) && !comes(slot);
    let left: SlotSet = idle.difference(&mine).iter().filter(is_left).collect();
    let clean = idle.difference(&left);
    // Keep the keys while the owner is failed: it may not have received them all.
    let lives = |slot: &Slot| core.routing.owner(*slot).is_some_and(|owner| !owner.failed);
    let left: SlotSet = left.iter().filter(lives).collect();
    if !clean.is_empty() {
        let command = ClusterCommand::Transit { slots: clean, change: TransitChange::Clean };
        let asker = Asker::Thread(mpsc::channel().0);
        core.to_bus.send(ToBus::Command { asker, command, facts: CommandFacts::default() });
    }
    if !left.is_empty() {
        lost_slots::lose(core, &left);
    }
}

/// True if a command must wait, because it would change a key that is being migrated, or uses slots
/// whose ownership is being transferred.
pub(crate) fn must_wait(
    core: &Core,
    id: ClientId,
    command: &'static Command,
    args: &[&[u8]],
) -> bool {
    (is_transferring(core) && runs_any(core, id, command, changes_all))
        || (core.migrations.exports.closes_any() && runs_any(core, id, command, changes_libraries))
        || (!core.migrations.locks.is_empty() && keys::writes_locked(core, id, command, args))
        || export::must_wait(core, id, command, args)
}

/// True for FLUSHALL, FLUSHDB and SWAPDB, which name no key but change them all.
fn changes_all(command: &Command) -> bool {
    matches!(command.name, "flushall" | "flushdb" | "swapdb")
}

/// True for FUNCTION LOAD and similar: once the slots are closed, the target would miss the change.
fn changes_libraries(command: &Command) -> bool {
    command.container == "function" && command.is_write()
}

/// True when the command, or the transaction that it executes, is of that kind.
fn runs_any(core: &Core, id: ClientId, command: &Command, is_kind: fn(&Command) -> bool) -> bool {
    match core.clients.get(id).and_then(|client| client.multi.as_ref()) {
        Some(multi) => command.name == "exec" && multi.queued.iter().any(|(one, _)| is_kind(one)),
        None => is_kind(command),
    }
}

/// True while slot ownership is being transferred: one side would restore what the other flushed.
fn is_transferring(core: &Core) -> bool {
    core.migrations.exports.closes_any() || core.migrations.imports.is_claiming()
}

/// Called before all keys are flushed or swapped. Running migrations restart. During an ownership
/// transfer, clients wait (see [`must_wait`]); a script cannot, and gets an error.
pub(crate) fn before_flush(core: &mut Core) -> Result<(), CommandError> {
    if is_transferring(core) {
        return Err(CommandError::new("TRYAGAIN slot ownership is being transferred"));
    }
    import::before_flush(core);
    Ok(())
}

/// Called before a command runs. Locked keys that it writes without having waited become dirty.
pub(crate) fn before_run(core: &mut Core, db: usize, command: &Command, args: &[&[u8]]) {
    export::before_run(core, db, command, args);
    let locks = &mut core.migrations.locks;
    if locks.is_empty() || !command.is_write() {
        return;
    }
    crate::engine::dispatch::keys::visit(command, args, |at, _| {
        if let Some(key) = args.get(at) {
            locks.touched(db, key);
        }
    });
}
