//! Slots on their way to another node: `CLUSTER MIGRATESLOTS`, and `MIGRATE`.
//!
//! **MIGRATESLOTS** moves slots as a whole, under any load, and no client sees more of it than a
//! pause of a few milliseconds and a MOVED. `docs/adr/0008` tells why it is done in this way.
//!
//! ```text
//!   source core                   source's thread                 target core
//!   cut + effects  (export.rs) ─> requests (transfer.rs) ──FEED─> run, logged, hidden (import.rs)
//!   little is left: it is made durable that the target may claim
//!   the slots are closed        ─> the rest ─────────────TAKE──> claim with a new epoch, durable
//!   MOVED, as soon as the bus says so <────────── heartbeat ──── serves them
//!   deletes its keys in slices (lost.rs)
//! ```
//!
//! What becomes of the slots when somebody dies:
//!
//! ```text
//!   stage                    source dies               target dies              both
//!   keys and changes flow    target drops what came    source serves on         source's
//!   closed, TAKE not said    the same                  the same                 source's
//!   TAKE said, no claim      the same; the source's    source asks until the    as the source's
//!                            next life asks first      target answers, or keeps next life finds
//!                                                      them when it is gone     out
//!   claimed, not heard yet   target's                  target's: its next life the same
//!                                                      or its replica has them
//!   claimed and heard        target's; the keys left   target's                 target's
//!                            behind are *strays*
//! ```
//!
//! A source that does not come back is replaced, and its replica is bound by what it said: it asks
//! before it stands for election (`announcements.rs`, `cluster_bus/migration/successor.rs`).
//!
//! At each instant at most one of the two serves a slot (M1, S3): `handover` is that rule as a
//! value, and its test walks through every order of messages and deaths.
//!
//! **MIGRATE** moves single keys in the classic way (SETSLOT, ASK), which `redis-cli --cluster
//! reshard` and stock nodes know. A key is never on its way and changing at the same time: the core
//! *locks* it, and a command that would write it waits for the round trip. What changes a
//! locked key without having said so, as a script may, makes it *dirty*: it stays.
//!
//! Threads: [`crate::cluster_bus::migration::jobs`] on the bus thread keeps the list; each job has
//! a thread of its own (`job`) that may wait; the core's part never does. Not known here: how a
//! slot changes its owner.

pub(crate) mod announcements;
pub(crate) mod export;
pub(crate) mod import;
pub(crate) mod key_mover;
pub(crate) mod keys;
pub(crate) mod lost_slots;
pub(crate) mod open_slots;
mod rate_limit;

use std::sync::{Arc, mpsc};

use holdfast_cluster::{ClusterCommand, CommandFacts, TransitChange};
use holdfast_store::rdb::dump_payload;
use holdfast_store::{Limits, Value};
use holdfast_wire::id::NodeId;
use holdfast_wire::slot::{Slot, SlotSet};

use crate::cluster_bus::migration::drain;
use crate::cluster_bus::{Asker, ToBus};
use crate::commands::{AnswerToken, CommandError};
use crate::config::Name;
use crate::engine::clients::ClientId;
use crate::engine::core::Core;
use crate::engine::dispatch::spec::Command;
use crate::engine::stats::latency::Stopwatch;
use crate::messages::flow_control;
use crate::messages::shared::Shared;
use crate::net::peer;
use crate::net::tls::Contexts;

pub(crate) use key_mover::{Freight, Movers};
pub use keys::Locks;
pub(crate) use keys::take_named;

/// Certificates for talking to other nodes; none where nodes speak in the clear.
pub(crate) fn contexts(shared: &Shared) -> Option<Arc<Contexts>> {
    shared.config.load().yes(Name::TlsCluster).then(|| shared.tls.contexts()).flatten()
}

/// What somebody wants of the list of jobs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Order {
    /// `CLUSTER MIGRATESLOTS`: one job for each pair.
    Start(Vec<(SlotSet, NodeId)>),
    /// `CLUSTER GETSLOTMIGRATIONS`.
    List,
    /// `CLUSTER CANCELSLOTMIGRATIONS`.
    Cancel,
}

impl Order {
    /// Reads what follows `CLUSTER`; none when it is about something else.
    pub fn parse(words: &[&[u8]]) -> Option<Result<Self, String>> {
        let (name, rest) = words.split_first()?;
        let alone = |order: Self, name: &str| match rest {
            [] => Ok(order),
            _ => Err(format!("ERR wrong number of arguments for 'cluster|{name}' command")),
        };
        match name.to_ascii_lowercase().as_slice() {
            b"migrateslots" => Some(parse_start(rest)),
            b"getslotmigrations" => Some(alone(Self::List, "getslotmigrations")),
            b"cancelslotmigrations" => Some(alone(Self::Cancel, "cancelslotmigrations")),
            _ => None,
        }
    }
}

/// `SLOTSRANGE start end [start end ...] NODE id`, once or more.
fn parse_start(words: &[&[u8]]) -> Result<Order, String> {
    const SYNTAX: &str = "ERR syntax error";
    if words.is_empty() {
        return Err("ERR wrong number of arguments for 'cluster|migrateslots' command".to_owned());
    }
    let mut parts: Vec<(SlotSet, NodeId)> = Vec::new();
    let mut rest = words;
    while let Some((word, behind)) = rest.split_first() {
        if !word.eq_ignore_ascii_case(b"slotsrange") {
            return Err(SYNTAX.to_owned());
        }
        let end = behind.iter().position(|word| word.eq_ignore_ascii_case(b"node"));
        let (ranges, tail) = behind.split_at(end.ok_or(SYNTAX)?);
        if ranges.is_empty() || ranges.len() % 2 == 1 {
            return Err(SYNTAX.to_owned());
        }
        let slots = holdfast_cluster::command::parse::slot_ranges(ranges)
            .map_err(|error| error.to_string())?;
        let id = tail.get(1).ok_or(SYNTAX)?;
        let node = NodeId::from_ascii(id)
            .map_err(|_| format!("ERR unknown node {}", String::from_utf8_lossy(id)))?;
        if parts.iter().any(|(other, _)| other.intersects(&slots)) {
            return Err("ERR a slot is named more than once".to_owned());
        }
        parts.push((slots, node));
        rest = tail.get(2..).unwrap_or_default();
    }
    Ok(Order::Start(parts))
}

/// A key, ready to travel. The value is a clone that shares what is large; turning it into bytes
/// may take long, so that the thread that sends it does it.
#[derive(Debug, Clone)]
pub struct Packed {
    /// The key.
    pub key: Vec<u8>,
    /// Milliseconds that it has to live; 0 for ever.
    pub ttl_ms: u64,
    /// Its value.
    pub value: Value,
    /// How it is written.
    pub limits: Limits,
}

impl Packed {
    /// About how many bytes it has.
    pub fn bytes(&self) -> usize {
        self.key.len() + self.value.heap_bytes()
    }

    /// The value as DUMP gives it.
    pub fn payload(&self) -> Vec<u8> {
        dump_payload(&self.value, &self.limits)
    }
}

/// Keys that are locked until [`KeyOrder::Delivered`] names their lock.
#[derive(Debug, Default)]
pub struct Batch {
    /// Number of the lock.
    pub lock: u64,
    /// The keys.
    pub keys: Vec<Packed>,
}

/// What a migration's thread wants of the core, and what the bus thread tells it.
pub enum KeyOrder {
    /// Send all keys of these slots, and all that changes.
    Export {
        /// Number of the job.
        job: u64,
        /// The slots.
        slots: SlotSet,
        /// Gets the stream.
        feed: mpsc::Sender<export::Piece>,
        /// How much of it is on its way.
        flow: Arc<flow_control::Flow>,
        /// Gets the number of keys and how values are written, or why there are none.
        reply: mpsc::Sender<Result<(u64, Limits), String>>,
    },
    /// There is room for more of the stream.
    Look,
    /// Serve the job's slots no longer.
    Close {
        /// Number of the job.
        job: u64,
    },
    /// Serve them again; the stream goes on.
    Open {
        /// Number of the job.
        job: u64,
        /// Slots that a former life of this node has closed.
        slots: SlotSet,
    },
    /// The job needs nothing more.
    End {
        /// Number of the job.
        job: u64,
    },
    /// A former life has said that another node may take these slots: they are not served before
    /// [`KeyOrder::Open`].
    Hold(SlotSet),
    /// Whether the replicas know that another node may claim these slots.
    WhoHeard {
        /// The slots.
        slots: SlotSet,
        /// Gets the answer.
        reply: mpsc::Sender<announcements::Heard>,
    },
    /// How many keys must go until these slots are empty; 0 on a replica, whose primary knows.
    Count {
        /// The slots.
        slots: SlotSet,
        /// Gets the number.
        reply: mpsc::Sender<u64>,
    },
    /// The cluster's answer to a claim on slots that came on that connection.
    Claimed {
        /// The connection.
        client: ClientId,
        /// Whether the claim stands.
        result: Result<(), String>,
    },
    /// A step of `HOLDFAST MOVEKEYS`.
    Drain(drain::Request),
    /// A MIGRATE came to its end.
    Delivered {
        /// The lock.
        lock: u64,
        /// Places of the keys to delete.
        arrived: Vec<usize>,
        /// The client's reply.
        token: AnswerToken,
        /// An error, or OK.
        result: Result<(), String>,
        /// The connection, when it can be used again.
        connection: Option<Kept>,
    },
}

/// A connection of MIGRATE that can be used again.
pub struct Kept(pub(crate) key_mover::Target, pub(crate) Box<peer::Peer>);

/// The core's part of all migrations.
#[derive(Default)]
pub struct Migrations {
    /// Keys that are on their way.
    pub locks: Locks,
    /// Connections of MIGRATE.
    pub(crate) movers: Movers,
    /// Slots on their way out.
    pub exports: export::Exports,
    /// Slots on their way in.
    pub imports: import::Imports,
    /// Keys that are still to be deleted.
    pub(crate) lost: lost_slots::Lost,
    /// What replicas know of keys that do not belong here.
    pub(crate) told: announcements::Told,
    /// What this node knew of such keys when it was promoted, until the cluster has marked them.
    pub(crate) inherited: SlotSet,
    last_report: open_slots::LastReport,
}

/// Carries out what others want of the keyspace.
pub(crate) fn on_order(core: &mut Core, order: KeyOrder) {
    match order {
        KeyOrder::Export { job, slots, feed, flow, reply } => {
            let begun = export::begin(core, job, slots, feed, flow);
            if reply.send(begun).is_err() {
                export::end(core, job);
            }
        }
        KeyOrder::Look => {}
        KeyOrder::Drain(request) => drain::on_request(core, request),
        KeyOrder::Close { job } => export::close(core, job),
        KeyOrder::Open { job, slots } => {
            export::open(core, job);
            core.migrations.exports.release(&slots);
        }
        KeyOrder::End { job } => export::end(core, job),
        KeyOrder::Hold(slots) => core.migrations.exports.hold(&slots),
        KeyOrder::WhoHeard { slots, reply } => {
            let _ = reply.send(announcements::heard(core, &slots));
        }
        KeyOrder::Count { slots, reply } => {
            let is_replica = core.replication.is_replica();
            // What is on its way in is nothing that was left behind.
            let slots = slots.difference(&core.migrations.imports.slots());
            let _ =
                reply.send(if is_replica { 0 } else { lost_slots::keys_until_gone(core, &slots) });
        }
        KeyOrder::Claimed { client, result } => import::on_claimed(core, client, result),
        KeyOrder::Delivered { lock, arrived, token, result, connection } => {
            keys::on_delivered(core, lock, &arrived, token, result, connection);
        }
    }
}

/// When clients that may be waiting for the target of a migration try again, though it is silent;
/// or when rate and pace allow more.
pub(crate) fn look_again_ms(core: &Core) -> i64 {
    if core.migrations.exports.waits_for_time() || core.migrations.lost.waits_for_time() {
        return core.now_ms + rate_limit::LOOK_MS;
    }
    let may_wait = core.migrations.exports.is_any() && !core.paused.is_empty();
    if may_wait { core.now_ms + flow_control::WAIT_MS } else { i64::MAX }
}

/// True when there is work for another turn at once.
pub fn wants_turn(core: &Core) -> bool {
    lost_slots::wants_turn(core) || export::wants_turn(core)
}

/// A turn's share of what is to be done; its effects belong to this turn.
pub(crate) fn on_turn(core: &mut Core, watch: &Stopwatch) {
    if lost_slots::may_go_on(core) {
        lost_slots::on_turn(core, watch.elapsed());
    }
    import::on_turn(core);
    if !core.routing.transit.leaving.is_empty() {
        // A replica that comes while slots may be claimed must know it at once.
        announcements::tell(core);
    }
}

/// The end of a turn: slots on their way out take along what it has changed.
pub(crate) fn on_effects(core: &mut Core, watch: &Stopwatch) {
    if core.migrations.exports.is_any() {
        export::on_effects(core, watch.elapsed());
    }
}

/// Closes connections that nobody used for a while, and looks after what does not belong here.
pub fn cron(core: &mut Core) {
    core.migrations.movers.cron();
    import::cron(core);
    clear_strays(core);
    open_slots::cron(core);
    hide(core);
    announcements::tell(core);
}

/// Who serves which slot has changed.
pub(crate) fn on_routing(core: &mut Core) {
    import::on_routing(core);
    let settled = core.routing.transit.strays.union(&core.routing.slots_of(core.routing.my_id));
    core.migrations.inherited = core.migrations.inherited.difference(&settled);
    core.migrations.exports.keep_held(&core.routing.slots_of(core.routing.my_id));
    hide(core);
    announcements::tell(core);
}

/// This node follows another now: its primary says what is to be deleted and what is not.
pub(crate) fn forget_all(core: &mut Core) {
    core.migrations.locks.forget_suspects();
    core.migrations.imports.forget_all();
    export::forget_all(core);
    lost_slots::forget(core);
    core.migrations.told = announcements::Told::default();
    core.migrations.inherited = SlotSet::new();
}

/// A connection has ended.
pub(crate) fn on_client_closed(core: &mut Core, id: ClientId) {
    import::on_client_closed(core, id);
}

/// The stage at which migrations rest (DEBUG MIGRATION-HOLD).
pub(crate) fn held_at(shared: &Shared) -> u8 {
    shared.migration_held_at.load(std::sync::atomic::Ordering::Relaxed)
}

/// Slots of others of which this primary has keys, or is about to have some.
fn strays(core: &Core) -> SlotSet {
    let (known, lost) = (&core.routing.transit.strays, core.migrations.lost.slots());
    let all = core.migrations.imports.slots().union(known).union(lost);
    all.union(&core.migrations.inherited)
}

/// Hides the keys of slots that are coming or going, and shows those that belong here.
fn hide(core: &mut Core) {
    let is_replica = core.replication.is_replica();
    let mut hidden = if is_replica { core.migrations.told.slots().clone() } else { strays(core) };
    if !hidden.is_empty() {
        let primary = core.routing.my_primary.unwrap_or(core.routing.my_id);
        hidden = hidden.difference(&core.routing.slots_of(primary));
    }
    if hidden != *core.store.hidden_slots() {
        core.store.hide_slots(hidden);
    }
}

/// Deletes what is left of slots that this node gave away or did not get, also in a former life;
/// when nothing is left, nodes.conf may forget them.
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
    // What SETSLOT and MIGRATE bring belongs here; what was here before went when that began.
    let comes = |slot: &Slot| core.routing.importing_from(*slot).is_some();
    let is_left = |slot: &Slot| has_keys(slot) && !comes(slot);
    let left: SlotSet = idle.difference(&mine).iter().filter(is_left).collect();
    let clean = idle.difference(&left);
    // While the owner is dead, nobody knows whether it had them all.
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

/// Before a command runs: true when it would change a key that is on its way, or belongs to slots
/// that are just changing hands, and must wait.
pub fn must_wait(core: &Core, id: ClientId, command: &'static Command, args: &[&[u8]]) -> bool {
    (is_handing_over(core) && runs_any(core, id, command, changes_all))
        || (core.migrations.exports.closes_any() && runs_any(core, id, command, changes_libraries))
        || (!core.migrations.locks.is_empty() && keys::writes_locked(core, id, command, args))
        || export::must_wait(core, id, command, args)
}

/// True for FLUSHALL and its kin, which name no key and change them all.
fn changes_all(command: &Command) -> bool {
    matches!(command.name, "flushall" | "flushdb" | "swapdb")
}

/// True for FUNCTION LOAD and its kin: once the slots are closed, the target would miss the change.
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

/// True while slots are just changing hands: what one side has flushed the other would bring back.
fn is_handing_over(core: &Core) -> bool {
    core.migrations.exports.closes_any() || core.migrations.imports.is_claiming()
}

/// All keys are about to be flushed or exchanged. Slots on their way begin anew; while they change
/// hands clients wait (see [`must_wait`]), and a script, which cannot, hears an error.
pub(crate) fn before_flush(core: &mut Core) -> Result<(), CommandError> {
    if is_handing_over(core) {
        return Err(CommandError::new("TRYAGAIN slots are just being handed over"));
    }
    import::before_flush(core);
    Ok(())
}

/// A command begins: keys on their way that it writes, although nobody could know, become dirty.
pub fn before_run(core: &mut Core, db: usize, command: &Command, args: &[&[u8]]) {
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

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Option<Result<Order, String>> {
        Order::parse(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>())
    }

    #[test]
    fn several_ranges_and_several_targets_fit_in_one_order() {
        let (a, b) = ("aa".repeat(20), "bb".repeat(20));
        let line = format!("MIGRATESLOTS SLOTSRANGE 0 5 8 9 NODE {a} slotsrange 6 6 node {b}");
        let Some(Ok(Order::Start(parts))) = read(&line) else { panic!("{:?}", read(&line)) };
        assert_eq!(parts[0].0.ranges(), [(0, 5), (8, 9)]);
        assert_eq!(parts[1].0.ranges(), [(6, 6)]);
        assert_eq!(parts[1].1.to_string(), b);
    }

    #[test]
    fn what_makes_no_sense_is_refused() {
        let a = "aa".repeat(20);
        for line in [
            "migrateslots".to_owned(),
            "migrateslots SLOTSRANGE 0 5".to_owned(),
            format!("migrateslots SLOTSRANGE NODE {a}"),
            format!("migrateslots SLOTSRANGE 0 NODE {a}"),
            format!("migrateslots SLOTSRANGE 5 0 NODE {a}"),
            format!("migrateslots SLOTSRANGE 0 16384 NODE {a}"),
            format!("migrateslots SLOTSRANGE 0 5 NODE {a} SLOTSRANGE 5 6 NODE {a}"),
            format!("migrateslots SLOTSRANGE 0 5 NODE {a} more"),
            "migrateslots SLOTSRANGE 0 5 NODE xyz".to_owned(),
            "getslotmigrations now".to_owned(),
        ] {
            assert!(matches!(read(&line), Some(Err(_))), "{line}");
        }
        assert_eq!(read("cancelslotmigrations"), Some(Ok(Order::Cancel)));
        assert_eq!(read("nodes"), None);
    }
}
