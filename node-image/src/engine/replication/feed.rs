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

use super::field_expiry;
use super::from_file::{self, FromFile};
use super::resume::stream_end;
use super::sync::{Group, begin_waiting, catch_up, forget_groups, gather, give_up_slow};
use crate::config::Name;
use crate::engine::clients::{ClientId, ClientKind};
use crate::engine::core::Core;
use crate::engine::persistence::snapshot::Parts;

/// Bytes that a replica may leave unread before the rest waits in the append-only file.
const UNREAD_BYTES_MAX: usize = 8 << 20;
/// Bytes that wait in memory for a replica that keeps up, or whose stream waits on disk.
const USUAL_BYTES_MAX: usize = 16 << 20;
/// Who waits for a snapshot to begin hears so often that it is not forgotten.
const NUDGE_MS: i64 = 1000;

/// How far a replica is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// It has said something by REPLCONF, and not asked yet.
    Greeting,
    /// It gets from the append-only file what memory keeps no more.
    FromFile,
    /// It waits for a snapshot to begin.
    Waiting,
    /// It gets the snapshot of this run.
    Snapshot(u64),
    /// It has the snapshot of this run and loads it.
    Loading(u64),
    /// It has loaded it, and gets what was written meanwhile.
    Loaded(u64),
    /// It gets the stream.
    Online,
}

/// One replica.
#[derive(Debug)]
pub struct Replica {
    /// Its connection.
    pub client: ClientId,
    /// How far it is.
    pub stage: Stage,
    /// Port on which it serves, by its own word.
    pub port: u16,
    /// Address on which it serves, by its own word; empty when it gave none.
    pub ip: String,
    /// Its id in the cluster, when it is one of our kind.
    pub node_id: Option<NodeId>,
    /// It understands a snapshot that ends with a mark.
    pub knows_mark: bool,
    /// It asked by SYNC: it gets no answer before the snapshot and acknowledges nothing.
    pub is_silent: bool,
    /// It goes when it has the snapshot (`redis-cli --rdb`), whose end it knows by the mark: what
    /// was written since would stand behind the mark and hide it.
    pub snapshot_only: bool,
    /// What it wants of a snapshot; a part only for tools.
    pub parts: Parts,
    /// It understands `+CONTINUE <id>`.
    pub knows_new_id: bool,
    /// It holds hashes with fields that expire: Valkey from 9 on, and our node.
    pub holds_fields: bool,
    /// Offset up to which it was given the stream.
    pub given: u64,
    /// Offset that it has acknowledged.
    pub acked: u64,
    /// When it last did.
    pub acked_ms: i64,
    /// Offset up to which its append-only file is durable, by its own word.
    pub synced: u64,
    /// Bytes written to it when that last changed, and when; since when it waits.
    pub(super) progress: (u64, i64),
    /// When it was last told to go on waiting.
    nudged_ms: i64,
    /// Bytes written to it when it had last read something substantial of a snapshot, and when.
    pub(super) pace: (u64, i64),
}

/// All replicas.
#[derive(Debug, Default)]
pub struct Feed {
    pub(super) replicas: Vec<Replica>,
    pub(super) groups: Vec<Group>,
    pub(super) from_file: Vec<FromFile>,
    pub(super) file_runs: u64,
    /// The node ends, and its log has ended here.
    pub(super) closed_at: Option<u64>,
    pub(super) fields: field_expiry::FieldExpiry,
}

impl Feed {
    /// The stream speaks of fields that expire.
    pub(crate) fn note_fields(&mut self) {
        self.fields.note();
    }

    /// Connections that have asked for the stream.
    pub fn len(&self) -> usize {
        self.asked().count()
    }

    /// True when nobody has.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Replicas that have asked for the stream, in the order in which they came.
    pub fn asked(&self) -> impl Iterator<Item = &Replica> {
        self.replicas.iter().filter(|replica| replica.stage != Stage::Greeting)
    }

    /// The replica on that connection, made when it is new.
    pub fn of(&mut self, client: ClientId, now_ms: i64) -> &mut Replica {
        let place = self.replicas.iter().position(|replica| replica.client == client);
        let place = place.unwrap_or_else(|| {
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
                given: 0,
                acked: 0,
                acked_ms: now_ms,
                synced: 0,
                progress: (0, now_ms),
                nudged_ms: now_ms,
                pace: (0, now_ms),
            });
            self.replicas.len() - 1
        });
        &mut self.replicas[place]
    }

    pub(super) fn get_mut(&mut self, client: ClientId) -> Option<&mut Replica> {
        self.replicas.iter_mut().find(|replica| replica.client == client)
    }

    /// Replicas that get the stream.
    pub fn online(&self) -> impl Iterator<Item = &Replica> {
        self.replicas.iter().filter(|replica| replica.stage == Stage::Online)
    }

    /// Those, and replicas that have a copy and catch up with the stream.
    pub fn with_copy(&self) -> impl Iterator<Item = &Replica> {
        let has_copy = |stage| matches!(stage, Stage::Online | Stage::Loaded(_) | Stage::FromFile);
        self.replicas.iter().filter(move |replica| has_copy(replica.stage))
    }

    /// Number of replicas that get the stream.
    pub fn count_online(&self) -> usize {
        self.online().count()
    }

    /// Replicas that have acknowledged lately.
    pub fn count_good(&self, now_ms: i64, lag_ms_max: i64) -> usize {
        self.online().filter(|replica| now_ms - replica.acked_ms <= lag_ms_max).count()
    }

    /// Replicas that have acknowledged this offset.
    pub fn count_acked(&self, offset: u64) -> usize {
        self.online().filter(|replica| replica.acked >= offset).count()
    }

    /// Replicas of our kind that are in sync, with what they have acknowledged.
    pub fn synced(&self) -> Vec<(NodeId, u64)> {
        self.online().filter_map(|replica| Some((replica.node_id?, replica.acked))).collect()
    }
}

/// A replica asks for the stream behind `offset` of the stream `id`; without them for everything.
/// What is to be sent at once is given back.
pub fn on_psync(core: &mut Core, client: ClientId, asked: Option<(&[u8], u64)>) -> Vec<u8> {
    let now_ms = core.now_ms;
    if let Some(connection) = core.clients.get_mut(client) {
        connection.kind = ClientKind::Replica;
    }
    // A part of a snapshot is no state that the stream could go on from.
    let takes_all = core.replication.feed.of(client, now_ms).parts == Parts::ALL;
    let asked =
        asked.filter(|(_, offset)| takes_all && field_expiry::understands(core, client, *offset));
    let Some((id, offset)) = asked.filter(|(id, offset)| can_continue(core, id, *offset)) else {
        let older = |(id, offset): &(&[u8], u64)| {
            core.replication.history.continues(id, *offset) && *offset < core.log.start()
        };
        let older = asked.filter(older);
        if !older.is_some_and(|(_, offset)| from_file::begin(core, client, offset, false)) {
            if asked.is_some() {
                core.shared.stats.sync_partial_err.add(1);
            }
            take_anew(core, client);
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

/// Tells a replica that the stream goes on from where it is.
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

/// A replica waits for a snapshot.
pub(super) fn take_anew(core: &mut Core, client: ClientId) {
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
pub fn on_ack(core: &mut Core, client: ClientId, offset: u64, synced: Option<u64>) {
    let now_ms = core.now_ms;
    let feed = &mut core.replication.feed;
    let Some(replica) = feed.get_mut(client) else { return };
    replica.acked = replica.acked.max(offset);
    replica.acked_ms = now_ms;
    replica.synced = replica.synced.max(synced.unwrap_or(0));
    if let Stage::Loading(run) = replica.stage {
        // Its output is in use while its request runs: the rest follows at the end of the turn.
        replica.stage = Stage::Loaded(run);
    }
    super::wait::on_progress(core);
}

/// The address that a replica is known by.
pub fn name(core: &Core, client: ClientId) -> String {
    let replica = core.replication.feed.replicas.iter().find(|r| r.client == client);
    let port = replica.map_or(0, |replica| replica.port);
    format!("{}:{port}", ip(core, client))
}

/// The address of a replica without port.
pub fn ip(core: &Core, client: ClientId) -> String {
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
pub fn close_all(core: &mut Core) {
    let all: Vec<ClientId> = core.replication.feed.asked().map(|r| r.client).collect();
    for client in all {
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
    let costliest = feed.asked().filter_map(cost).max();
    let Some((bytes, client)) = costliest.filter(|(bytes, _)| *bytes > usual) else { return false };
    tracing::warn!(
        "Disconnecting replica {}: {bytes} bytes are pending for it, and the memory limit is near.",
        name(core, client)
    );
    core.shared.stats.output_buffer_disconnections.add(1);
    core.cut(client);
    true
}

/// A connection is gone.
pub fn on_client_closed(core: &mut Core, client: ClientId) {
    let feed = &mut core.replication.feed;
    let before = feed.replicas.len();
    feed.replicas.retain(|replica| replica.client != client);
    feed.from_file.retain(|fed| !fed.is_for(client));
    if feed.replicas.len() != before {
        core.replication.backlog_used_ms = Some(core.now_ms);
        forget_groups(core);
    }
}

/// The end of a turn.
pub fn on_turn(core: &mut Core) {
    field_expiry::on_turn(core);
    if core.replication.feed.replicas.is_empty() {
        return;
    }
    gather(core);
    catch_up(core);
    from_file::on_turn(core);
    stream(core);
    if core.replication.feed.closed_at.is_none() {
        begin_waiting(core);
    }
}

/// What the turn wrote goes to those who are online.
fn stream(core: &mut Core) {
    let end = stream_end(core);
    let mut last: Option<(u64, Vec<u8>)> = None;
    // What a slow replica does not read stays in the file.
    let has_room = |replica: &&Replica| {
        let unread = core.clients.get(replica.client).map_or(0, |client| client.output.len());
        unread < core.memory.allowance(UNREAD_BYTES_MAX) || !core.persistence.keeps_log()
    };
    let behind: Vec<(ClientId, u64)> = core
        .replication
        .feed
        .online()
        .filter(|replica| replica.given < end)
        .filter(has_room)
        .map(|replica| (replica.client, replica.given))
        .collect();
    for (client, given) in behind {
        let bytes = match last.take().filter(|(from, _)| *from == given) {
            Some((_, bytes)) => bytes,
            None => {
                let mut bytes = Vec::new();
                if !core.log.copy(given..end, &mut bytes) {
                    if !from_file::begin(core, client, given, true) {
                        // Its place is no longer kept: it comes back and asks.
                        core.close(client);
                    }
                    continue;
                }
                bytes
            }
        };
        if let Some(connection) = core.clients.get_mut(client) {
            connection.output.push(&bytes, 0);
            core.want_flush(client);
        }
        if let Some(replica) = core.replication.feed.get_mut(client) {
            replica.given = end;
        }
        last = Some((given, bytes));
    }
}

/// Keeps those awake who wait, and cuts those who are silent.
pub fn cron(core: &mut Core) {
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
    // A line without words means: still here.
    waiting.into_iter().for_each(|client| push(core, client, b"\n".to_vec()));
    for client in silent {
        tracing::warn!("Disconnecting timedout replica: {}", name(core, client));
        core.close(client);
    }
}
