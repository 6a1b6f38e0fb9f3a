//! Replication: this node's replicas, its primary, and the stream between them.
//!
//! ```text
//!   primary                 link                       this node
//!   effect log ── stream ──────────> apply ──> own effect log (same bytes, same offsets)
//!        ^  └── snapshot ──────────> second store, swapped in when complete     │
//!        └──────── REPLCONF ACK <offset> ──── once a second, on GETACK          v
//!                                                                     replicas of this node
//! ```
//!
//! - As a primary: `feed` serves replicas, `sync` runs full syncs, `wait` counts acknowledgements,
//!   and `features` rejects replicas that would not understand the stream.
//! - As a replica: `link` follows the primary, `receive` loads a full sync, and `unapplied`
//!   finishes the stream before a promotion.
//! - Both: `history` tracks replication ids, and `resume` restores them after a restart.
//!
//! In cluster mode the bus thread sets the role ([`on_role`]). Otherwise REPLICAOF does, and
//! `failover` swaps the roles.

pub(crate) mod ack;
mod apply;
pub(crate) mod failover;
pub(crate) mod features;
pub(crate) mod feed;
pub(crate) mod from_file;
pub(crate) mod handshake;
pub(crate) mod history;
pub(crate) mod info;
pub(crate) mod link;
pub(crate) mod local_writes;
pub(crate) mod marks;
pub(crate) mod members;
pub(crate) mod observers;
pub(crate) mod receive;
pub(crate) mod refusal;
pub(crate) mod resume;
mod send;
pub(crate) mod sync;
pub(crate) mod unapplied;
pub(crate) mod wait;

use holdfast_cluster::{DataCopy, ReplicationFacts, RoleChange, SyncRecord};
use holdfast_wire::slot::Slot;
use mio::Token;

use crate::base::effect_log::EntryKind;
use crate::config::{Config, Name, TABLE};
use crate::engine::clients::{ClientId, watch};
use crate::engine::core::Core;
use crate::engine::idle;
use crate::engine::persistence::{self, boot};
use crate::engine::runtime_catalog;
use crate::engine::scripting::sharing;
use crate::engine::{durability, oom_score, standby};
use crate::messages::bus::ToBus;
use crate::messages::reply::CommandError;
use history::{History, StreamId};

pub(crate) use info::append_info;
pub(crate) use sync::{cancel_snapshots, is_congested, lent_to_observers, on_snapshot_piece};
pub(crate) use wait::{ask_for_acks, has_lagging, log_lagging};

/// Maximum interval between replication status reports to the bus thread.
const REPORT_MS: i64 = 100;

/// The address of a primary.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PrimaryAddress {
    /// A name or an address; empty while the cluster does not know it.
    pub host: String,
    /// Its client port.
    pub port: u16,
    /// Its announced hostname, used to verify its certificate. Empty if there is none.
    pub hostname: String,
}

/// State whose changes are reported to the bus thread immediately: whether the link is up, the term
/// of this node's copy, and the number of replicas in sync.
type Fingerprint = (bool, Option<u64>, usize);

/// The command thread's replication state.
pub struct Replication {
    pub(crate) history: History,
    pub(crate) following: Option<link::PrimaryLink>,
    pub(crate) feed: feed::Feed,
    pub(crate) marks: marks::Marks,
    pub(crate) standby: standby::Standby,
    pub(crate) waits: wait::Waits,
    pub(crate) own_keys: local_writes::LocalWrites,
    pub(crate) failover: Option<failover::Failover>,
    /// An error inside the request that is being replayed, which its reply may not show.
    pub(crate) nested_failure: Option<CommandError>,
    /// The last replayed command has replied as a JSON write does whose path matches nothing.
    pub(crate) has_missed: bool,
    /// Offset that the bus waits for.
    watched_offset: Option<u64>,
    reported_ms: i64,
    reported: Fingerprint,
    pinged_ms: i64,
    /// What the data is a copy of. This belongs to the data, not to the link, so it is kept when
    /// the primary changes its address or is replaced.
    pub(crate) held: SyncRecord,
    /// The replication IDs from before this process started its own stream after a restart.
    before_restart: Option<History>,
    /// Whether it is known yet if this node is a primary or a replica, and of which primary.
    is_role_known: bool,
    /// When there last was a peer that might return and request a partial resynchronization.
    pub(crate) backlog_used_ms: Option<i64>,
}

impl Replication {
    /// True while a full sync is being received and clients are served from the previous copy.
    pub(crate) fn serves_old_copy(&self) -> bool {
        let receives = |following: &link::PrimaryLink| following.receiving_bytes().is_some();
        self.held.copy().is_some() && self.following.as_ref().is_some_and(receives)
    }

    /// A primary without replicas, at the start of a stream of its own.
    pub(crate) fn new(_config: &Config) -> Self {
        Replication {
            history: History::new(fresh_id()),
            following: None,
            feed: feed::Feed::default(),
            marks: marks::Marks::default(),
            standby: standby::Standby::default(),
            waits: wait::Waits::default(),
            own_keys: local_writes::LocalWrites::default(),
            failover: None,
            nested_failure: None,
            has_missed: false,
            watched_offset: None,
            reported_ms: 0,
            reported: Fingerprint::default(),
            pinged_ms: 0,
            held: SyncRecord::default(),
            before_restart: None,
            is_role_known: false,
            backlog_used_ms: None,
        }
    }

    /// True if the backlog is in use or may be needed for a partial resynchronization: by a replica
    /// that was connected within the last `repl-backlog-ttl` seconds, or by one that had the same
    /// primary as this node.
    pub(crate) fn keeps_backlog(&self, now_ms: i64, config: &Config) -> bool {
        let ttl_ms = config.int(Name::ReplBacklogTtl).saturating_mul(1000);
        let lately = |at_ms: i64| ttl_ms == 0 || now_ms - at_ms <= ttl_ms;
        self.is_used() || self.backlog_used_ms.is_some_and(lately)
    }

    fn is_used(&self) -> bool {
        self.is_replica() || !self.feed.replicas.is_empty()
    }

    /// True if this node is a replica.
    pub(crate) fn is_replica(&self) -> bool {
        self.following.is_some()
    }

    /// True on a replica whose link to its primary is not up.
    pub(crate) fn is_stale(&self) -> bool {
        self.following.as_ref().is_some_and(|following| !following.is_streaming())
    }

    /// The replication id of this node's stream.
    pub(crate) fn stream_id(&self) -> StreamId {
        self.history.id()
    }
}

fn fresh_id() -> StreamId {
    let mut bytes = [0; 20];
    if let Err(error) = getrandom::fill(&mut bytes) {
        // Without a random ID, two different streams could be confused.
        tracing::error!("failed to get random bytes: {error}");
        std::process::abort();
    }
    StreamId::from_random(bytes)
}

/// Applies a role change from the cluster protocol.
pub(crate) fn on_role(core: &mut Core, role: RoleChange) {
    core.replication.is_role_known = true;
    if core.replication.held.take_role(&role, !core.is_empty()) {
        // Anything still arriving on the link is not the new primary's stream.
        link::drop_link(core);
    }
    match role {
        RoleChange::Primary { .. } => become_primary(core),
        RoleChange::ReplicaOf { ip, port, hostname, .. } => {
            let host = ip.map_or_else(String::new, |ip| ip.to_string());
            follow(core, PrimaryAddress { host, port, hostname });
        }
    }
}

/// Starts replicating from a primary (REPLICAOF, or a cluster role change). Does nothing if the
/// address is unchanged.
pub(crate) fn follow(core: &mut Core, address: PrimaryAddress) {
    match &mut core.replication.following {
        Some(following) if following.address == address => return,
        Some(_) => link::drop_link(core),
        None => {
            // This node's own writes belong to its own stream. The primary decides whether a
            // partial resynchronization is possible from there.
            core.log.forget_selected_db();
            resume::take_old_id(core);
            end_waits_for_keys(core);
            observers::on_demotion(core);
        }
    }
    tracing::info!("Connecting to MASTER {}:{}", address.host, address.port);
    core.replication.following = Some(link::PrimaryLink::new(address, core.now_ms));
    note_in_config(core);
    core.choose_expiry_rule();
    oom_score::follow_role(core);
    wait::fail_all(core);
    report(core);
}

/// Updates `replicaof`, so that CONFIG REWRITE preserves the current primary across a restart. In
/// cluster mode, nodes.conf records it instead.
fn note_in_config(core: &mut Core) {
    let address = core.replication.following.as_ref().map(|following| &following.address);
    let port = address.map(|address| address.port.to_string());
    let args: Vec<&str> = match (address, &port) {
        (Some(address), Some(port)) => vec![&address.host, port],
        _ => Vec::new(),
    };
    if core.is_cluster() || core.config.text(Name::Replicaof) == args.join(" ") {
        return;
    }
    let Some(directive) = TABLE.get(Name::Replicaof as usize) else { return };
    let mut config = Config::clone(&core.config);
    match config.set(directive, &args) {
        Ok(()) => core.set_config(config),
        Err(why) => tracing::warn!("failed to set `replicaof` to {}: {why}", args.join(" ")),
    }
}

/// Disconnects clients blocked on keys: serving them on a replica would make its data diverge. In
/// cluster mode they are redirected to the new owner when the slots move.
fn end_waits_for_keys(core: &mut Core) {
    if core.is_cluster() || core.blocked.is_empty() {
        return;
    }
    let blocked: Vec<ClientId> =
        core.clients.iter().filter(|client| client.blocked.is_some()).map(|c| c.id).collect();
    for id in blocked {
        crate::engine::dispatch::unblock(core, id, Some(&wait::ROLE_CHANGED));
        core.close_after_reply(id);
    }
}

/// Promotes this node to primary. Later writes belong to a new stream.
pub(crate) fn become_primary(core: &mut Core) {
    if core.replication.following.is_none() {
        // Clear `replicaof`, which may be configured but not yet in effect.
        note_in_config(core);
        return;
    }
    link::drop_link(core);
    core.replication.following = None;
    note_in_config(core);
    core.replication.backlog_used_ms = Some(core.now_ms);
    core.replication.history.fork(fresh_id(), core.log.end());
    if persistence::is_inside_transaction(core) {
        // The EXEC will never arrive, so readers of the log must not wait for it.
        core.log.append_raw(EntryKind::Effect, 0, None, b"*1\r\n$7\r\nDISCARD\r\n");
    }
    core.log.forget_selected_db();
    watch::discard(core, core.primary_client);
    // Replicas learn the new ID when they reconnect, and continue from their offsets.
    feed::close_all(core);
    core.replication.feed.observers.on_promotion(core.now_ms);
    core.choose_expiry_rule();
    oom_score::follow_role(core);
    core.replication.watched_offset = None;
    tracing::info!("MASTER MODE enabled, replication id {}", core.replication.history.id());
    report(core);
}

/// Why a client's write must be refused, if it must.
pub(crate) fn refuse_write(core: &Core) -> Option<CommandError> {
    if core.replication.standby.is_on() {
        return Some(CommandError::new(standby::READONLY));
    }
    refuse_any_write(core)
}

/// The same for a write that a standby accepts: one of its agent or of another of its nodes.
pub(crate) fn refuse_any_write(core: &Core) -> Option<CommandError> {
    if core.replication.is_replica() && core.config.yes(Name::ReplicaReadOnly) {
        let text = "READONLY You can't write against a read only replica.";
        return Some(CommandError::new(text));
    }
    let wanted = core.config.size(Name::MinReplicasToWrite);
    let lag_ms_max = core.config.int(Name::MinReplicasMaxLag) * 1000;
    let too_few = wanted > 0
        && lag_ms_max > 0
        && !core.replication.is_replica()
        && core.replication.feed.count_good(core.now_ms, lag_ms_max) < wanted;
    too_few.then_some(CommandError::new("NOREPLICAS Not enough good replicas to write."))
}

/// Called when the AOF's durable offset advances.
pub(crate) fn on_durable(core: &mut Core) {
    ack::on_durable(core);
    wait::on_progress(core);
}

/// A socket of the link is ready.
pub(crate) fn on_ready(core: &mut Core, token: Token, readable: bool, writable: bool) {
    link::on_ready(core, token, readable, writable);
}

/// Reads from the link, up to one turn's budget.
pub(crate) fn read_some(core: &mut Core) {
    link::read_some(core);
}

/// True if the link has input left over from the last turn.
pub(crate) fn wants_turn(core: &Core) -> bool {
    core.replication.following.as_ref().is_some_and(link::PrimaryLink::wants_turn)
        && !link::is_held_back(core)
}

/// The end of a turn: replicas get what the turn wrote.
pub(crate) fn on_turn(core: &mut Core) {
    ack::on_turn(core);
    sharing::on_turn(core);
    runtime_catalog::on_turn(core);
    // During a switchover the log must not grow: the successor was told its final offset.
    let may_ask = !core.pauses.is_handing_over();
    if may_ask && core.replication.waits.ask_for_acks() && !core.replication.is_replica() {
        let bytes = b"*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n";
        core.log.append_raw(EntryKind::Filler, 0, None, bytes);
    }
    feed::on_turn(core);
    failover::on_turn(core);
    let offset = core.log.end();
    if core.replication.watched_offset.is_some_and(|watched| offset >= watched) {
        core.replication.watched_offset = None;
        report(core);
    } else if fingerprint(core) != core.replication.reported {
        report(core);
    }
}

/// Periodic work, run several times a second.
pub(crate) fn cron(core: &mut Core) {
    if boot::is_loading(core) {
        // Connecting now would mix the primary's data with the data still being loaded.
        return;
    }
    if core.replication.is_used() {
        core.replication.backlog_used_ms = Some(core.now_ms);
    }
    begin_configured(core);
    ping(core);
    standby::cron(core);
    marks::on_idle(core);
    link::cron(core);
    feed::cron(core);
    observers::cron(core);
    durability::cron(core);
    wait::cron(core);
    local_writes::cron(core);
    if core.now_ms - core.replication.reported_ms >= REPORT_MS && idle::has_news(core) {
        report(core);
    }
}

/// `replicaof` of the configuration takes effect once the data is loaded.
fn begin_configured(core: &mut Core) {
    if core.replication.is_role_known || core.is_cluster() {
        return;
    }
    let args: Vec<&str> = core.config.text(Name::Replicaof).split_whitespace().collect();
    if let [host, port] = args[..]
        && let Ok(port) = port.parse()
    {
        let host = host.to_owned();
        follow(core, PrimaryAddress { host, port, hostname: String::new() });
    }
    core.replication.is_role_known = true;
}

/// True while this node may still turn out to be a replica. Until it knows, it must not change data
/// on its own, or its primary could no longer continue the stream from that data.
pub(crate) fn may_have_to_follow(core: &Core) -> bool {
    let may = core.is_cluster() || !core.config.text(Name::Replicaof).is_empty();
    may && !core.replication.is_role_known
}

fn ping(core: &mut Core) {
    let period_ms = core.config.int(Name::ReplPingReplicaPeriod) * 1000;
    let due = core.now_ms - core.replication.pinged_ms >= period_ms;
    let is_paused = core.pauses.writes_paused(core.now_ms) && !idle::is_settled(core);
    if core.replication.feed.is_empty() || core.replication.pinged_ms == 0 {
        // The first replica is pinged one period after it connects, also right after the start.
        core.replication.pinged_ms = core.now_ms;
    } else if due && !is_paused && !core.replication.is_replica() {
        core.replication.pinged_ms = core.now_ms;
        append_filler(core, b"*1\r\n$4\r\nPING\r\n");
    }
}

/// Appends a request that is not a write, so this turn's replies need no write lease for it.
pub(crate) fn append_filler(core: &mut Core, request: &[u8]) {
    let wrote_nothing = core.log.end() == core.turn_began_at;
    core.log.append_raw(EntryKind::Filler, 0, None, request);
    if wrote_nothing {
        core.turn_began_at = core.log.end();
    }
}

/// Called when a client disconnects.
pub(crate) fn on_client_closed(core: &mut Core, id: ClientId) {
    feed::on_client_closed(core, id);
    core.replication.waits.forget(id);
    standby::on_client_closed(&mut core.replication.standby, id);
}

/// Reports to the bus thread once the applied offset reaches `offset`.
pub(crate) fn watch_offset(core: &mut Core, offset: u64) {
    core.replication.watched_offset = Some(offset);
    core.replication.feed.observers.on_switchover(core.now_ms);
}

fn fingerprint(core: &Core) -> Fingerprint {
    let replication = &core.replication;
    let copy_of = replication.held.copy().filter(|_| !core.shutdown.has_closed()).map(|c| c.reign);
    (is_in_sync(core), copy_of, replication.feed.count_online())
}

/// True if the primary's stream is being applied and a restart would not restore stale data.
pub(crate) fn is_in_sync(core: &Core) -> bool {
    let following = core.replication.following.as_ref();
    following.is_some_and(link::PrimaryLink::is_streaming) && !persistence::is_invalidating(core)
}

/// The copy that this node has of its shard's data.
fn copy(core: &Core) -> Option<DataCopy> {
    // A node that is about to exit must not be elected: its primary's files may hold more.
    let is_void = persistence::is_invalidating(core) || core.shutdown.has_closed();
    let copy = core.replication.held.copy().filter(|_| !is_void)?;
    // Data loaded from disk may belong to another shard, if this node changed shards and exited
    // before saving anything from the new one.
    let is_from_here = copy.heard.is_some() || !core.is_cluster() || has_keys_of_primary(core);
    is_from_here.then_some(copy)
}

fn has_keys_of_primary(core: &Core) -> bool {
    let primary = core.routing.my_primary;
    let is_there = |slot| core.routing.owner(slot).is_some_and(|owner| Some(owner.id) == primary);
    Slot::all().any(|slot| core.store.slot_len(slot) > 0 && is_there(slot))
}

/// Returns the replication state that the cluster protocol needs.
pub(crate) fn facts(core: &Core) -> ReplicationFacts {
    let replication = &core.replication;
    ReplicationFacts {
        offset: core.log.end(),
        link_up: is_in_sync(core),
        copy: copy(core),
        synced_replicas: replication.feed.synced(),
        commit: core.durability.commit.report().clone(),
    }
}

/// Must precede the news that a load or a sync is complete. With the count of the last tick, the
/// operator would take this node for one that has lost its keys.
pub(crate) fn publish_key_counts(core: &Core) {
    core.shared.stats.keys.set(core.store.total_len() as i64);
    super::standalone::publish(core);
}

/// Reports the replication state to the bus thread and updates the metrics.
pub(crate) fn report(core: &mut Core) {
    let facts = facts(core);
    let following = core.replication.following.as_ref();
    let lag = following.map_or(0, |following| following.lag_bytes());
    let stats = &core.shared.stats;
    if facts.link_up && stats.link_up.get() == 0 {
        publish_key_counts(core);
    }
    stats.offset.set(facts.offset as i64);
    stats.lag_bytes.set(lag as i64);
    stats.owes_file.set(i64::from(persistence::owes_file(core)));
    stats.owes_snapshot.set(i64::from(persistence::owes_snapshot(core)));
    // After the two above, so that no reader sees a synced replica that seems to owe nothing.
    stats.link_up.set(i64::from(facts.link_up));
    stats.replicas.set(core.replication.feed.len() as i64);
    stats.synced_replicas.set(facts.synced_replicas.len() as i64);
    core.replication.reported_ms = core.now_ms;
    core.replication.reported = fingerprint(core);
    core.to_bus.send(ToBus::Replication(facts));
}
