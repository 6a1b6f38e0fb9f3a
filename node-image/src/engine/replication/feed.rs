//! Serves replicas: their state, partial resynchronization, and the stream.
//!
//! ```text
//!   PSYNC ──(bytes still kept)──> Online
//!     ├──> FromFile, see from_file.rs ──> Online
//!     └──> Waiting ── full sync, see sync.rs ──> Online
//! ```
//!
//! At the end of each turn every online replica gets the turn's writes. Its output queue is
//! bounded; a replica that falls too far behind is disconnected and has to resynchronize.

use holdfast_wire::id::NodeId;
use holdfast_wire::slot::SlotSet;

use super::features;
use super::from_file::{self, FromFile};
use super::observers::{self, Observers};
use super::resume::stream_end;
use super::sync::{
    Group, begin_waiting, catch_up, forget_groups, gather, give_up_observers, give_up_slow,
};
use crate::config::Name;
use crate::engine::clients::{ClientId, ClientKind};
use crate::engine::core::Core;
use crate::engine::persistence::snapshot::Parts;

/// Unread bytes that a replica may have before the rest is left in the AOF.
const UNREAD_BYTES_MAX: usize = 8 << 20;
/// Normal memory use of a replica that keeps up, or whose stream is buffered on disk.
const USUAL_BYTES_MAX: usize = 16 << 20;
/// Interval between keepalives to a replica that is waiting for a snapshot to start.
const NUDGE_MS: i64 = 1000;

/// A replica's stage of synchronization.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Has sent REPLCONF, but no PSYNC or SYNC yet.
    Greeting,
    /// Receiving writes from the AOF that are no longer in the backlog.
    FromFile,
    /// Waiting for a snapshot to start.
    Waiting,
    /// Receiving the snapshot with this run number.
    Snapshot(u64),
    /// Loading the snapshot with this run number.
    Loading(u64),
    /// Has loaded the snapshot and is receiving the writes made since.
    Loaded(u64),
    /// Receiving the live stream.
    Online,
}

/// One replica.
#[derive(Debug)]
pub(crate) struct Replica {
    /// Its connection.
    pub client: ClientId,
    /// Its stage of synchronization.
    pub stage: Stage,
    /// The client port that it announced.
    pub port: u16,
    /// The address that it announced. Empty if it announced none.
    pub ip: String,
    /// Its cluster node ID, if it is a Holdfast node.
    pub node_id: Option<NodeId>,
    /// It supports snapshots that end with an EOF mark (`capa eof`).
    pub knows_mark: bool,
    /// It sent SYNC, so it gets no reply before the snapshot and sends no ACKs.
    pub is_silent: bool,
    /// It disconnects after the snapshot (`redis-cli --rdb`). It detects the end by the EOF mark,
    /// which later writes would hide if they were sent after it.
    pub snapshot_only: bool,
    /// The parts of the snapshot that it wants. Only tools request a subset.
    pub parts: Parts,
    /// It understands `+CONTINUE <id>`.
    pub knows_new_id: bool,
    /// It supports hash field expiry: Valkey 9 or later, or Holdfast.
    pub holds_fields: bool,
    /// It understands the commands and formats of Redis 8.8.
    pub(crate) knows_redis_8: bool,
    /// It has announced [`super::features::TYPES_CAPABILITY`].
    pub(crate) knows_types: bool,
    /// It is a backup agent. Nothing counts it as a replica, and no write waits for it.
    pub(crate) is_observer: bool,
    /// An observer's snapshot has only these slots.
    pub(crate) slots: Option<SlotSet>,
    /// For an observer whose stream has ended at `given`: when it is disconnected at the latest.
    pub(super) closes_at_ms: Option<i64>,
    /// The loaded scripts have been queued for it.
    pub(crate) gets_scripts: bool,
    /// Offset up to which the stream was queued for it.
    pub given: u64,
    /// Offset that it has acknowledged.
    pub acked: u64,
    /// Time of its last acknowledgement.
    pub acked_ms: i64,
    /// Offset up to which it reports its AOF as durable.
    pub synced: u64,
    /// In durable mode: the ID of its copy, and the offset up to which that copy holds the log.
    pub(crate) copy: Option<(u64, u64)>,
    /// Bytes written to it, and when that last changed. While `Waiting`, when the wait began.
    pub(super) progress: (u64, i64),
    /// When it was last sent a keepalive.
    nudged_ms: i64,
    /// Bytes written to it, and the time, when it last made substantial progress on a snapshot.
    pub(super) pace: (u64, i64),
}

/// All replicas.
#[derive(Debug, Default)]
pub(crate) struct Feed {
    pub(crate) replicas: Vec<Replica>,
    pub(super) groups: Vec<Group>,
    pub(super) from_file: Vec<FromFile>,
    pub(super) file_runs: u64,
    pub(super) observers: Observers,
    /// The log's final offset, once the node is shutting down.
    pub(super) closed_at: Option<u64>,
    /// For each [`features::Feature`].
    pub(super) uses: [features::Use; 5],
}

impl Feed {
    /// Returns the number of connections that have requested the stream.
    pub(crate) fn len(&self) -> usize {
        self.asked().count()
    }

    /// True if no connection has requested the stream.
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Replicas that have asked for the stream, in the order in which they came.
    pub(crate) fn asked(&self) -> impl Iterator<Item = &Replica> {
        self.with_observers().filter(|replica| !replica.is_observer)
    }

    pub(crate) fn with_observers(&self) -> impl Iterator<Item = &Replica> {
        self.replicas.iter().filter(|replica| replica.stage != Stage::Greeting)
    }

    /// Returns the replica on this connection, creating it if needed.
    pub(crate) fn of(&mut self, client: ClientId, now_ms: i64) -> &mut Replica {
        let index = self.replicas.iter().position(|replica| replica.client == client);
        let index = index.unwrap_or_else(|| {
            self.replicas.push(Replica {
                client,
                stage: Stage::Greeting,
                port: 0,
                ip: String::new(),
                node_id: None,
                knows_mark: false,
                snapshot_only: false,
                is_silent: false,
                parts: Parts::ALL,
                knows_new_id: false,
                holds_fields: false,
                knows_redis_8: false,
                knows_types: false,
                is_observer: false,
                slots: None,
                closes_at_ms: None,
                gets_scripts: false,
                given: 0,
                acked: 0,
                acked_ms: now_ms,
                synced: 0,
                copy: None,
                progress: (0, now_ms),
                nudged_ms: now_ms,
                pace: (0, now_ms),
            });
            self.replicas.len() - 1
        });
        &mut self.replicas[index]
    }

    pub(crate) fn get_mut(&mut self, client: ClientId) -> Option<&mut Replica> {
        self.replicas.iter_mut().find(|replica| replica.client == client)
    }

    /// Replicas that get the stream.
    pub(crate) fn online(&self) -> impl Iterator<Item = &Replica> {
        self.asked().filter(|replica| replica.stage == Stage::Online)
    }

    /// Online replicas, and those that have a copy and are catching up.
    pub(crate) fn with_copy(&self) -> impl Iterator<Item = &Replica> {
        let has_copy = |stage| matches!(stage, Stage::Online | Stage::Loaded(_) | Stage::FromFile);
        self.asked().filter(move |replica| has_copy(replica.stage))
    }

    /// Number of replicas that get the stream.
    pub(crate) fn count_online(&self) -> usize {
        self.online().count()
    }

    /// Number of online replicas that have acknowledged within `lag_ms_max`.
    pub(crate) fn count_good(&self, now_ms: i64, lag_ms_max: i64) -> usize {
        self.online().filter(|replica| now_ms - replica.acked_ms <= lag_ms_max).count()
    }

    /// Number of online replicas that have acknowledged this offset.
    pub(crate) fn count_acked(&self, offset: u64) -> usize {
        self.online().filter(|replica| replica.acked >= offset).count()
    }

    /// The Holdfast replicas that are in sync, with their acknowledged offsets.
    pub(crate) fn synced(&self) -> Vec<(NodeId, u64)> {
        self.online().filter_map(|replica| Some((replica.node_id?, replica.acked))).collect()
    }
}

/// Handles PSYNC. `asked` is the replication ID and offset to continue from, or `None` for a full
/// sync. Returns the bytes to send immediately.
pub(crate) fn on_psync(core: &mut Core, client: ClientId, asked: Option<(&[u8], u64)>) -> Vec<u8> {
    let now_ms = core.now_ms;
    let is_observer = core.replication.feed.of(client, now_ms).is_observer;
    if let Some(connection) = core.clients.get_mut(client) {
        (connection.kind, connection.is_observer) = (ClientKind::Replica, is_observer);
    }
    // The stream cannot continue from a partial snapshot.
    let takes_all = core.replication.feed.of(client, now_ms).parts == Parts::ALL;
    let asked =
        asked.filter(|(_, offset)| takes_all && features::understands(core, client, *offset));
    let Some((id, offset)) = asked.filter(|(id, offset)| can_continue(core, id, *offset)) else {
        let older = |(id, offset): &(&[u8], u64)| {
            core.replication.history.continues(id, *offset) && *offset < core.log.start()
        };
        let older = asked.filter(older);
        if !older.is_some_and(|(_, offset)| from_file::begin(core, client, offset, false)) {
            if asked.is_some() {
                core.shared.stats.sync_partial_err.add(1);
            }
            take_again(core, client);
        }
        return Vec::new();
    };
    tracing::info!(
        "Partial resynchronization request accepted for {}, from offset {offset}.",
        String::from_utf8_lossy(id)
    );
    let mut out = continues(core, client);
    let end = stream_end(core);
    let replica = core.replication.feed.of(client, now_ms);
    replica.stage = Stage::Online;
    replica.given = end;
    replica.acked = offset;
    replica.acked_ms = now_ms;
    core.log.copy(offset..end, &mut out);
    out
}

/// Accepts a partial resynchronization and returns the `+CONTINUE` reply.
pub(super) fn continues(core: &mut Core, client: ClientId) -> Vec<u8> {
    core.shared.stats.sync_partial_ok.add(1);
    core.replication.before_restart = None;
    let id = core.replication.history.id();
    if core.replication.feed.of(client, core.now_ms).knows_new_id {
        format!("+CONTINUE {id}\r\n").into_bytes()
    } else {
        b"+CONTINUE\r\n".to_vec()
    }
}

/// Queues a replica for a full sync.
pub(super) fn take_again(core: &mut Core, client: ClientId) {
    let replica = core.replication.feed.of(client, core.now_ms);
    if replica.is_observer && !replica.snapshot_only && replica.slots.is_none() {
        replica.stage = Stage::Greeting;
        core.push(client, b"-NOHISTORY The stream cannot be continued from that offset\r\n");
        return core.close_after_reply(client);
    }
    core.shared.stats.sync_full.add(1);
    let replica = core.replication.feed.of(client, core.now_ms);
    replica.stage = Stage::Waiting;
    replica.progress = (0, core.now_ms);
}

fn can_continue(core: &Core, id: &[u8], offset: u64) -> bool {
    core.replication.history.continues(id, offset)
        && (core.log.start()..=stream_end(core)).contains(&offset)
}

/// A replica has applied the stream up to `offset`, and made it durable up to `synced`.
pub(crate) fn on_ack(core: &mut Core, client: ClientId, offset: u64, synced: Option<u64>) {
    let now_ms = core.now_ms;
    let feed = &mut core.replication.feed;
    let Some(replica) = feed.replicas.iter_mut().find(|r| r.client == client) else { return };
    replica.acked = replica.acked.max(offset);
    replica.acked_ms = now_ms;
    replica.synced = replica.synced.max(synced.unwrap_or(0));
    if observers::reads_stream(replica) {
        feed.observers.on_ack(offset);
    } else if let Stage::Loading(run) = replica.stage
        && !(replica.is_observer && replica.snapshot_only)
    {
        // Its output buffer is in use during this request. The rest follows at the end of the turn.
        replica.stage = Stage::Loaded(run);
    }
    super::wait::on_progress(core);
}

/// The address that a replica is known by.
pub(crate) fn name(core: &Core, client: ClientId) -> String {
    let replica = core.replication.feed.replicas.iter().find(|r| r.client == client);
    let port = replica.map_or(0, |replica| replica.port);
    format!("{}:{port}", ip(core, client))
}

/// The address of a replica without port.
pub(crate) fn ip(core: &Core, client: ClientId) -> String {
    let replica = core.replication.feed.replicas.iter().find(|r| r.client == client);
    if let Some(replica) = replica.filter(|replica| !replica.ip.is_empty()) {
        return replica.ip.clone();
    }
    socket_ip(core, client)
}

/// The address from which a replica has connected, whatever it announces.
pub(super) fn socket_ip(core: &Core, client: ClientId) -> String {
    let address = core.clients.get(client).map_or("", |client| client.address.as_str());
    let ip = address.rsplit_once(':').map_or(address, |(ip, _)| ip);
    ip.trim_matches(['[', ']']).to_owned()
}

pub(super) fn push(core: &mut Core, client: ClientId, bytes: Vec<u8>) {
    if let Some(connection) = core.clients.get_mut(client) {
        if bytes.len() < 1024 {
            connection.output.push(&bytes, 0);
        } else {
            connection.output.push_owned(bytes, 0);
        }
        core.want_flush(client);
    }
}

/// Ends the connections of all replicas.
pub(crate) fn close_all(core: &mut Core) {
    let all = core.replication.feed.with_observers().filter(|r| r.closes_at_ms.is_none());
    for client in all.map(|r| r.client).collect::<Vec<_>>() {
        core.close(client);
    }
}

/// The process is near its memory limit: disconnects the replica for which the most bytes wait in
/// memory, if they are more than a replica that keeps up needs. True when one was disconnected.
pub(crate) fn close_costliest(core: &mut Core) -> bool {
    let feed = &core.replication.feed;
    let cost = |replica: &Replica| {
        let client = core.clients.get(replica.client).filter(|client| !client.close_now)?;
        let gathered = match replica.stage {
            Stage::Snapshot(_) | Stage::Loading(_) | Stage::Loaded(_) => feed.gathered_bytes(),
            _ => 0,
        };
        Some((client.output.len() + gathered, replica.client))
    };
    let usual = 2 * core.memory.allowance(USUAL_BYTES_MAX);
    let costliest = feed.with_observers().filter_map(cost).max();
    let Some((bytes, client)) = costliest.filter(|(bytes, _)| *bytes > usual) else { return false };
    tracing::warn!(
        "Disconnecting replica {}: {bytes} bytes are pending for it, and the memory limit is near.",
        name(core, client)
    );
    core.shared.stats.output_buffer_disconnections.add(1);
    core.cut(client);
    true
}

/// Called when a connection closes.
pub(crate) fn on_client_closed(core: &mut Core, client: ClientId) {
    let is_serving = super::marks::is_serving(core);
    let feed = &mut core.replication.feed;
    let before = feed.replicas.len();
    // A primary that is cut off may have been replaced, and must not extend the archive.
    if is_serving && feed.get_mut(client).is_some_and(|replica| observers::reads_stream(replica)) {
        feed.observers.expect(core.now_ms);
    }
    feed.replicas.retain(|replica| replica.client != client);
    feed.from_file.retain(|fed| !fed.is_for(client));
    if feed.replicas.len() != before {
        core.replication.backlog_used_ms = Some(core.now_ms);
        forget_groups(core);
    }
}

/// Serves all replicas at the end of a turn.
pub(crate) fn on_turn(core: &mut Core) {
    features::on_turn(core);
    if core.replication.feed.replicas.is_empty() {
        return;
    }
    give_up_observers(core);
    gather(core);
    catch_up(core);
    from_file::on_turn(core);
    stream(core);
    if core.replication.feed.closed_at.is_none() {
        begin_waiting(core);
    }
}

/// Sends the turn's writes to the online replicas.
fn stream(core: &mut Core) {
    let end = stream_end(core);
    // What a slow replica has no room for stays in the AOF.
    let has_room = |replica: &&Replica| {
        let unread = core.clients.get(replica.client).map_or(0, |client| client.output.len());
        unread < core.memory.allowance(UNREAD_BYTES_MAX)
            || !(core.persistence.keeps_log() || replica.is_observer)
    };
    let behind: Vec<(ClientId, u64, bool)> = core
        .replication
        .feed
        .with_observers()
        .filter(|replica| replica.stage == Stage::Online && replica.given < end)
        .filter(|replica| replica.closes_at_ms.is_none())
        .filter(has_room)
        .map(|replica| (replica.client, replica.given, replica.is_observer))
        .collect();
    for (client, given, is_observer) in behind {
        if !super::send::from_log(core, client, given..end, is_observer) {
            if !from_file::begin(core, client, given, true) {
                // Its offset is no longer available. It will reconnect and resync.
                core.close(client);
            }
            continue;
        }
        if let Some(replica) = core.replication.feed.get_mut(client) {
            replica.given = end;
        }
    }
}

/// Sends keepalives to waiting replicas and disconnects those that have timed out.
pub(crate) fn cron(core: &mut Core) {
    let timeout_ms = core.config.int(Name::ReplTimeout) * 1000;
    let now_ms = core.now_ms;
    let (mut silent, mut waiting) = (Vec::new(), Vec::new());
    for replica in &mut core.replication.feed.replicas {
        let Some(client) = core.clients.get(replica.client) else { continue };
        let is_idle = match replica.stage {
            Stage::Online => !replica.is_silent && now_ms - replica.acked_ms > timeout_ms,
            Stage::FromFile | Stage::Snapshot(_) | Stage::Loading(_) | Stage::Loaded(_) => {
                if client.written_bytes != replica.progress.0 || client.output.is_empty() {
                    replica.progress = (client.written_bytes, now_ms);
                }
                now_ms - replica.progress.1 > timeout_ms
            }
            Stage::Waiting => {
                if now_ms - replica.nudged_ms >= NUDGE_MS {
                    replica.nudged_ms = now_ms;
                    waiting.push(replica.client);
                }
                false
            }
            Stage::Greeting => false,
        };
        if is_idle {
            silent.push(replica.client);
        }
    }
    give_up_slow(core, timeout_ms);
    // An empty line is a keepalive.
    waiting.into_iter().for_each(|client| push(core, client, b"\n".to_vec()));
    for client in silent {
        tracing::warn!("Disconnecting timedout replica: {}", name(core, client));
        core.close(client);
    }
}
