//! The source's side of a slot migration: a snapshot of the slots and all later writes, in one
//! stream.
//!
//! ```text
//!   a turn writes     k1 (not sent yet)      k2 (sent)        k3 (new)
//!   the stream gets   the old value of k1, then the turn's effects on k1, k2 and k3 as logged,
//!                     then some more unchanged keys of the snapshot
//! ```
//!
//! A key's snapshot value always precedes its effects, so the target can apply them at once.
//! Nothing accumulates for the end: after the last snapshot key, only the bytes in flight are
//! missing, however fast clients write. Keys that a write command only reads are also sent before
//! it.
//!
//! **Writers cannot outrun the stream.** With 1 MB in flight the snapshot pauses. With a few
//! megabytes of writes in flight, writers to the slots wait briefly. Once only writes remain, the
//! allowance shrinks, so the final batch is small. A target that accepts nothing does not block
//! writers: the attempt fails instead. Until it does, only writers of a large key in flight
//! may wait.

mod feed;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::Sender;
use std::time::{Duration, Instant};

use holdfast_store::snapshot::Loan;
use holdfast_store::{Limits, SnapshotFilter, SnapshotId};
use holdfast_wire::slot::{Slot, SlotSet, key_slot};

use super::rate_limit::{self, Allowance, ENTRY_BYTES};
use crate::engine::clients::ClientId;
use crate::engine::core::Core;
use crate::engine::dispatch::backpressure::runs_a_script;
use crate::engine::dispatch::keys;
use crate::engine::dispatch::spec::Command;
use crate::engine::keyspace::memory::{account, retained};
use crate::engine::standby::ledger;
use crate::engine::time_budget::{self, TimeBudget};
use crate::messages::disk::SnapshotEntry;
use crate::messages::migration::flow_control::Flow;
use crate::messages::migration::{ExportChunk, Libraries};
use feed::{follow, walk};

/// The snapshot scan pauses while more than this many bytes of keys are in flight.
const WALK_BYTES_MAX: usize = 1 << 20;

/// A value larger than this is remembered once sent, so that it is not sent ahead twice.
const LARGE_BYTES: usize = 16 << 10;

/// Why an export cannot begin.
#[derive(Debug, thiserror::Error)]
pub(super) enum ExportError {
    #[error("this node became a replica")]
    Demoted,
    #[error("this node no longer owns the slots")]
    NotOwner,
    #[error("{}", crate::config::SLOTS_ARE_FIXED)]
    Standalone,
    #[error("this node is still loading its data")]
    Loading,
}

/// One slot export.
#[derive(Debug)]
struct Export {
    slots: SlotSet,
    /// `None` once all keys of the snapshot have been sent.
    snapshot: Option<SnapshotId>,
    feed: Sender<ExportChunk>,
    flow: Arc<Flow>,
    /// Keys that commands of this turn read before the scan had sent them.
    read: Vec<SnapshotEntry>,
    /// Large keys already sent ahead of the scan in that way, with their database.
    gone_ahead: BTreeSet<(usize, Vec<u8>)>,
    /// The log offset up to which effects have been examined.
    seen: u64,
    /// The function libraries that the job's thread knows of.
    libraries: Libraries,
    is_closed: bool,
    allowance: Allowance,
    /// The bytes of all keys sent so far.
    key_bytes: usize,
    /// The loans of large values in flight, each with `key_bytes` at the end of its chunk.
    loans: VecDeque<(usize, Loan)>,
}

impl Export {
    /// Sends keys, if any, and ends the loans of those that have arrived.
    fn send_keys(&mut self, entries: Vec<SnapshotEntry>, loans: Vec<Loan>) {
        if !entries.is_empty() {
            let bytes = weight(&entries);
            self.key_bytes += bytes;
            self.flow.add(bytes, 0);
            let _ = self.feed.send(ExportChunk::Keys(entries, bytes));
        }
        self.loans.extend(loans.into_iter().map(|loan| (self.key_bytes, loan)));
        let arrived = self.key_bytes.saturating_sub(self.flow.key_bytes());
        self.loans.drain(..self.loans.partition_point(|(end, _)| *end <= arrived));
    }
}

/// All slot exports, by job number.
#[derive(Debug, Default)]
pub struct Exports {
    running: BTreeMap<u64, Export>,
    /// The loans of spoilt exports. Their jobs hold the values until they end.
    spoilt: BTreeMap<u64, VecDeque<(usize, Loan)>>,
    pace: TimeBudget,
    /// Slots closed by a promise that this node made before it restarted. Usually `None`, which is
    /// cheap to test: scanning an empty bit set would cost each command 5% of its time.
    held: Option<SlotSet>,
    /// Slots that a CLUSTER command may be giving up because it found them empty, by its query.
    pub(crate) counted: BTreeMap<u64, SlotSet>,
}

impl Exports {
    /// True if any export is running.
    pub(crate) fn is_any(&self) -> bool {
        !self.running.is_empty()
    }

    /// True when commands on that slot must wait.
    pub(crate) fn closes(&self, slot: Slot) -> bool {
        self.holds(slot)
            || self.is_counted(slot)
            || self.running.values().any(|export| export.is_closed && export.slots.contains(slot))
    }

    /// True when some slot is closed.
    pub(crate) fn closes_any(&self) -> bool {
        self.held.is_some() || self.running.values().any(|export| export.is_closed)
    }

    /// The slots that their target may be serving already.
    pub(crate) fn closed_slots(&self) -> SlotSet {
        let closed = self.running.values().filter(|export| export.is_closed);
        closed.fold(self.held.clone().unwrap_or_default(), |all, one| all.union(&one.slots))
    }

    /// True when a write to one of these slots must wait.
    pub(crate) fn stops_any(&self, slots: &SlotSet, now_ms: i64) -> bool {
        let is_slow = |one: &Export| one.slots.intersects(slots) && one.flow.holds_writers(now_ms);
        self.closed_slots().intersects(slots)
            || self.counted.values().any(|it| it.intersects(slots))
            || self.running.values().any(is_slow)
    }

    fn stops(&self, slot: Slot, writes: bool, now_ms: i64) -> bool {
        let stops = |export: &Export| {
            export.slots.contains(slot)
                && (export.is_closed || (writes && export.flow.holds_writers(now_ms)))
        };
        self.holds(slot) || writes && self.is_counted(slot) || self.running.values().any(stops)
    }

    /// True if a plain command with one key can run without regard to the exports.
    pub(crate) fn lets_pass(&self, now_ms: i64) -> bool {
        let free = |export: &Export| {
            !(export.is_closed
                || export.flow.holds_writers(now_ms)
                || (export.snapshot.is_some() && export.flow.is_full(now_ms)))
        };
        self.held.is_none() && self.counted.is_empty() && self.running.values().all(free)
    }

    /// True if writing this key would send its old value while the stream is full.
    fn lacks_room(&self, core: &Core, db: usize, key: &[u8]) -> bool {
        let now_ms = core.now_ms;
        let lacks = |export: &Export| {
            let is_unsaved = |snapshot| core.store.is_unsaved_in(snapshot, db, key);
            export.flow.is_full(now_ms) && export.snapshot.is_some_and(is_unsaved)
        };
        self.running.values().any(lacks)
    }

    pub(super) fn waits_for_time(&self) -> bool {
        let waits = |export: &Export| export.allowance.is_spent() || self.pace.is_spent();
        self.running.values().any(|export| export.snapshot.is_some() && waits(export))
    }

    /// The number of snapshots that exports are reading.
    pub(crate) fn snapshots(&self) -> usize {
        self.running.values().filter(|export| export.snapshot.is_some()).count()
    }

    /// Stops serving slots that this node promised to another before it restarted.
    pub(super) fn hold(&mut self, slots: &SlotSet) {
        self.change_held(|held| held.union(slots));
    }

    /// Stops holding slots that other nodes now own. Otherwise, commands on them would wait forever
    /// if they came back.
    pub(super) fn keep_held(&mut self, mine: &SlotSet) {
        self.change_held(|held| held.intersection(mine));
        for export in self.running.values_mut().filter(|export| export.is_closed) {
            export.slots = export.slots.intersection(mine);
        }
    }

    /// Serves these held slots again.
    pub(super) fn release(&mut self, slots: &SlotSet) {
        self.change_held(|held| held.difference(slots));
    }

    fn change_held(&mut self, change: impl FnOnce(SlotSet) -> SlotSet) {
        let held = change(self.held.take().unwrap_or_default());
        self.held = Some(held).filter(|held| !held.is_empty());
    }

    fn is_counted(&self, slot: Slot) -> bool {
        self.counted.values().any(|slots| slots.contains(slot))
    }

    fn holds(&self, slot: Slot) -> bool {
        self.held.as_ref().is_some_and(|held| held.contains(slot))
    }
}

/// True if the command must wait because of a slot export.
pub(super) fn must_wait(core: &Core, id: ClientId, command: &Command, args: &[&[u8]]) -> bool {
    let exports = &core.migrations.exports;
    if exports.running.is_empty() && exports.held.is_none() && exports.counted.is_empty() {
        return false;
    }
    let Some(client) = core.clients.get(id) else { return false };
    let stops = |command: &Command, args: &[&[u8]]| {
        let writes = command.is_write() || runs_a_script(command);
        let mut hit = false;
        keys::visit(command, args, |at, _| {
            let Some(key) = args.get(at) else { return };
            hit |= exports.stops(key_slot(key), writes, core.now_ms)
                || (writes && exports.lacks_room(core, client.db, key));
        });
        hit
    };
    match &client.multi {
        Some(multi) if command.name == "exec" => multi.queued.iter().any(|(command, args)| {
            stops(command, &args.iter().map(Vec::as_slice).collect::<Vec<_>>())
        }),
        Some(_) => false,
        None => stops(command, args),
    }
}

/// Before a multi-key write, sends its unsent keys: the target also needs those that it only reads.
/// That includes linked keys: TS.CREATERULE drops the rules whose destinations it does not find.
pub(super) fn before_run(core: &mut Core, db: usize, command: &Command, args: &[&[u8]]) {
    if core.migrations.exports.snapshots() == 0 || !command.is_write() || command.has_one_key() {
        return;
    }
    let mut named: Vec<&[u8]> = Vec::new();
    keys::visit(command, args, |at, _| named.extend(args.get(at).copied()));
    let objects = named.iter().filter_map(|key| core.store.peek_object(db, key, i64::MIN));
    let linked: Vec<Vec<u8>> = objects.flat_map(|one| one.linked_keys()).map(Vec::from).collect();
    for key in named.into_iter().chain(linked.iter().map(Vec::as_slice)) {
        let slot = key_slot(key);
        let jobs = core.migrations.exports.running.iter();
        let wants = jobs.filter_map(|(job, export)| {
            let snapshot = export.snapshot.filter(|_| export.slots.contains(slot))?;
            core.store.is_unsaved_in(snapshot, db, key).then_some(*job)
        });
        let wants: Vec<u64> = wants.collect();
        for job in wants {
            let Some(one) = super::keys::pack(core, db, key) else { continue };
            // A standby keeps expired keys, whose TTL would not give the time.
            let expires_at_ms = core.store.expiry_ms(db, key, core.now_ms).flatten();
            let expires_at_ms = expires_at_ms.map(|at_ms| at_ms.max(1) as u64);
            let (db_of_entry, usage) = (db as u32, None);
            let entry = SnapshotEntry {
                db: db_of_entry,
                key: one.key,
                value: one.value,
                expires_at_ms,
                usage,
            };
            if let Some(export) = core.migrations.exports.running.get_mut(&job)
                && (!is_large(&entry) || export.gone_ahead.insert((db, key.to_vec())))
            {
                export.read.push(entry);
            }
        }
    }
}

/// Starts an export: the target gets all existing keys and all later changes. Returns the number of
/// keys and the encoding limits for values.
pub(super) fn begin(
    core: &mut Core,
    job: u64,
    slots: SlotSet,
    feed: Sender<ExportChunk>,
    flow: Arc<Flow>,
) -> Result<(u64, Limits), ExportError> {
    if core.replication.is_replica() {
        return Err(ExportError::Demoted);
    }
    if core.standalone.is_on() {
        return Err(ExportError::Standalone);
    }
    // The control port answers meanwhile, and an order may have been meant for the last process.
    if core.shared.stats.loading.get() != 0 {
        return Err(ExportError::Loading);
    }
    let me = core.routing.my_id;
    if slots.iter().any(|slot| core.routing.owner(slot).is_none_or(|owner| owner.id != me)) {
        return Err(ExportError::NotOwner);
    }
    core.end_unit();
    let keys = slots.iter().map(|slot| core.store.slot_len(slot) as u64).sum();
    let snapshot = core.store.begin_cut(SnapshotFilter::Slots(slots.clone()));
    let seen = core.log.end();
    flow.taken(0, 0, core.now_ms);
    flow.resident_bytes_max.store(account::hard_bytes(core), Ordering::Relaxed);
    let export = Export {
        slots,
        snapshot: Some(snapshot),
        feed,
        flow,
        read: Vec::new(),
        gone_ahead: BTreeSet::new(),
        seen,
        libraries: Libraries::default(),
        is_closed: false,
        allowance: Allowance::default(),
        key_bytes: 0,
        loans: VecDeque::new(),
    };
    core.migrations.exports.running.insert(job, export);
    Ok((keys, core.store.limits()))
}

/// Stops serving the slots. All writes so far are in the stream when this returns.
pub(super) fn close(core: &mut Core, job: u64) {
    core.end_unit();
    follow(core, job);
    let export = core.migrations.exports.running.get(&job);
    let wanted = export.filter(|_| core.config.is_managed());
    let note = wanted.map(|export| ledger::for_target(core, &export.slots));
    if let Some(export) = core.migrations.exports.running.get_mut(&job) {
        if let Some(note) = note {
            export.flow.add(0, note.len());
            let _ = export.feed.send(ExportChunk::Effects(0, note));
        }
        export.is_closed = true;
        let _ = export.feed.send(ExportChunk::Last);
    }
}

/// Serves the slots again. Writes continue to be forwarded.
pub(super) fn open(core: &mut Core, job: u64) {
    if let Some(export) = core.migrations.exports.running.get_mut(&job) {
        export.is_closed = false;
    }
}

/// Forgets the job.
pub(super) fn end(core: &mut Core, job: u64) {
    core.migrations.exports.spoilt.remove(&job);
    if let Some(export) = core.migrations.exports.running.remove(&job)
        && let Some(snapshot) = export.snapshot
    {
        core.store.cancel_cut(snapshot);
    }
}

/// Aborts all exports, because this node has become a replica.
pub(super) fn forget_all(core: &mut Core) {
    core.migrations.exports.held = None;
    let jobs: Vec<u64> = core.migrations.exports.running.keys().copied().collect();
    for job in jobs {
        spoil(core, job, "this node became a replica");
    }
}

fn spoil(core: &mut Core, job: u64, reason: &'static str) {
    if let Some(export) = core.migrations.exports.running.get_mut(&job) {
        let _ = export.feed.send(ExportChunk::Spoilt(reason));
        // A job that closed the slots has told the target so, and reopens them itself.
        if !export.is_closed {
            export.flow.spoilt.get_or_init(|| reason);
            let loans = std::mem::take(&mut export.loans);
            end(core, job);
            core.migrations.exports.spoilt.insert(job, loans);
        }
    }
}

/// True if some snapshot scan can continue immediately.
pub(super) fn wants_turn(core: &Core) -> bool {
    let exports = core.migrations.exports.running.values();
    !core.migrations.exports.pace.is_spent()
        && exports.filter(|export| export.snapshot.is_some()).any(may_walk)
}

/// Whether the stream has room for more keys, and the rate limit allows them.
fn may_walk(export: &Export) -> bool {
    !export.allowance.is_spent() && export.flow.has_room(|| export.flow.key_bytes(), WALK_BYTES_MAX)
}

/// At the end of a turn that took `turn_took`, sends its changes and some more snapshot keys.
pub(super) fn on_effects(core: &mut Core, turn_took: Duration) {
    if core.migrations.exports.running.is_empty() {
        return;
    }
    let served = time_budget::served(core, turn_took);
    let slice = core.migrations.exports.pace.slice(Instant::now(), served);
    let slice = slice / core.migrations.exports.running.len() as u32;
    let rate = rate_limit::configured(core);
    let is_urgent = retained::holds_writers(core) || retained::delays_copy(core);
    for export in core.migrations.exports.running.values_mut() {
        export.flow.is_urgent.store(is_urgent, Ordering::Relaxed);
        export.allowance.refill(rate, core.now_ms);
    }
    let jobs: Vec<u64> = core.migrations.exports.running.keys().copied().collect();
    for job in jobs {
        follow(core, job);
        let began = Instant::now();
        while began.elapsed() < slice && walk(core, job) {}
        core.migrations.exports.pace.spend(began.elapsed());
    }
}

fn is_large(entry: &SnapshotEntry) -> bool {
    entry.value.heap_bytes() > LARGE_BYTES
}

fn weight(entries: &[SnapshotEntry]) -> usize {
    entries.iter().map(|one| one.key.len() + one.value.heap_bytes() + ENTRY_BYTES).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::core::tests::{connect, core, say};

    #[test]
    fn the_values_of_a_spoilt_export_count_until_its_job_has_ended() {
        let (mut core, (feed, _queued)) = (core(), std::sync::mpsc::channel());
        let (client, _socket) = connect(&mut core);
        say(&mut core, client, &["SETRANGE", "large", "4000000", "x"]);
        begin(&mut core, 1, SlotSet::default(), feed, Arc::default()).unwrap();
        let export = core.migrations.exports.running.get_mut(&1).unwrap();
        export.snapshot = Some(core.store.begin_cut(SnapshotFilter::All));
        let flow = Arc::clone(&export.flow);
        while walk(&mut core, 1) {}
        say(&mut core, client, &["DEL", "large"]);
        spoil(&mut core, 1, "the target cannot keep up with writes");
        assert!(core.store.retained_bytes() > 4_000_000);
        assert!(flow.spoilt.get().is_some(), "the job need not send what is queued");
        end(&mut core, 1);
        assert_eq!(core.store.retained_bytes(), 0);
    }

    #[test]
    fn a_slot_that_went_to_its_new_owner_is_held_no_more_when_it_comes_back() {
        let slots = SlotSet::from_ranges(&[(0, 9)]);
        let mut exports = Exports::default();
        exports.hold(&slots);
        exports.keep_held(&SlotSet::full());
        assert!(exports.closes(Slot(5)), "it is this node's still");
        exports.keep_held(&SlotSet::from_ranges(&[(8, 20)]));
        exports.keep_held(&SlotSet::full());
        assert!(!exports.closes(Slot(5)) && exports.closes(Slot(9)));
    }
}
