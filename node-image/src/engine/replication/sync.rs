//! Full syncs on the primary: waiting replicas, their shared snapshot, and concurrent writes.
//!
//! ```text
//!   Waiting ──start──> Snapshot ──complete──> Loading ──ACK──> Loaded ──buffer sent──> Online
//! ```
//!
//! Replicas that are waiting when a snapshot starts share it (a [`Group`]). Later writes are
//! buffered until the replicas have loaded the snapshot, which their first ACK confirms. The stream
//! must not follow the snapshot directly, because Redis looks for the EOF mark at the end of a
//! read.
//!
//! The buffer is a spool, mostly on disk. Its memory is limited by the replicas' output limit, and
//! its total size by the size of the dataset.

use std::io;
use std::sync::Arc;

use holdfast_store::SnapshotFilter;
use holdfast_wire::slot::SlotSet;

use super::features;
use super::feed::{Feed, Replica, Stage, name, push};
use crate::config::Name;
use crate::disk::encoder::Target;
use crate::disk::path_in_dir;
use crate::disk::spool::{Next, Spool};
use crate::engine::clients::ClientId;
use crate::engine::core::Core;
use crate::engine::keyspace::memory::retained;
use crate::engine::persistence;
use crate::engine::persistence::snapshot::{self, Parts, Purpose};

/// The snapshot's keyspace scan pauses while a replica has more unread bytes than this.
const CONGESTED_BYTES: usize = 256 << 10;

/// A replica that reads less than this within `repl-timeout` may not make writers wait.
const SUBSTANTIAL_BYTES: u64 = 1 << 20;

/// Replicas can never catch up once their pending writes exceed this multiple of the dataset size.
const HOPELESS_TIMES: usize = 4;

/// Approximate chunk size of a shared buffer.
const CHUNK_BYTES: usize = 1 << 20;

/// A large buffer in chunks that several replicas share. It is never copied as a whole, and growing
/// it never moves hundreds of megabytes.
#[derive(Debug, Default)]
struct SharedBuffer {
    chunks: Vec<Arc<Vec<u8>>>,
    last: Vec<u8>,
    bytes: usize,
}

impl SharedBuffer {
    /// Lets `write` add bytes at the end.
    fn add(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        let before = self.last.len();
        write(&mut self.last);
        self.bytes += self.last.len() - before;
        if self.last.len() >= CHUNK_BYTES {
            self.chunks.push(Arc::new(std::mem::take(&mut self.last)));
        }
    }

    /// Returns all chunks, for sending to several replicas.
    fn share(&mut self) -> Vec<Arc<Vec<u8>>> {
        if !self.last.is_empty() {
            self.chunks.push(Arc::new(std::mem::take(&mut self.last)));
        }
        self.chunks.clone()
    }
}

fn push_shared(core: &mut Core, client: ClientId, bytes: Arc<Vec<u8>>) {
    if let Some(connection) = core.clients.get_mut(client) {
        connection.output.push_shared(bytes, 0);
        core.want_flush(client);
    }
}

/// What replicas need of a snapshot: an EOF mark, its parts, no stream after it, and its slots.
type Kind = (bool, Parts, bool, Option<SlotSet>);

/// Replicas that share a snapshot.
#[derive(Debug)]
pub(super) struct Group {
    run: u64,
    offset: u64,
    /// The writes since the snapshot point.
    since: Spool,
    /// Offset up to which `since` reaches.
    until: u64,
    mark: Option<[u8; 40]>,
    /// Observers get only the snapshot.
    is_for_observers: bool,
    /// The header was sent.
    begun: bool,
    /// The whole snapshot, for replicas that need its length first.
    whole: SharedBuffer,
}

impl Feed {
    /// Memory that full syncs hold for their replicas.
    pub(crate) fn gathered_bytes(&self) -> usize {
        self.groups.iter().map(|group| group.since.memory_bytes() + group.whole.bytes).sum()
    }
}

fn members(feed: &Feed, run: u64, stage: impl Fn(u64) -> Stage) -> Vec<ClientId> {
    let wanted = stage(run);
    feed.replicas.iter().filter(|r| r.stage == wanted).map(|r| r.client).collect()
}

/// Removes groups that have no replicas left and cancels their snapshots.
pub(super) fn forget_groups(core: &mut Core) {
    let feed = &mut core.replication.feed;
    let is_used = |run: u64| {
        let stages = [Stage::Snapshot(run), Stage::Loading(run), Stage::Loaded(run)];
        feed.replicas.iter().any(|replica| stages.contains(&replica.stage))
    };
    let unused: Vec<u64> =
        feed.groups.iter().map(|group| group.run).filter(|run| !is_used(*run)).collect();
    feed.groups.retain(|group| !unused.contains(&group.run));
    for run in unused {
        snapshot::cancel(core, run);
    }
}

/// Appends the turn's writes to each group's spool.
pub(super) fn gather(core: &mut Core) {
    let (hard, _, _) = core.config.output_limit("slave");
    let end = core.log.end();
    let bytes_max = hard.max(core.store.used_bytes().saturating_mul(HOPELESS_TIMES)) as u64;
    let mut overgrown = Vec::new();
    let Feed { groups, replicas, .. } = &mut core.replication.feed;
    for group in groups.iter_mut().filter(|group| !group.is_for_observers) {
        let given = replicas.iter().filter_map(|replica| match replica.stage {
            Stage::Snapshot(run) | Stage::Loading(run) if run == group.run => Some(0),
            Stage::Loaded(run) if run == group.run => Some(replica.given - group.offset),
            _ => None,
        });
        let given = given.min().unwrap_or(0);
        group.since.forget(given);
        let range = group.until..end;
        group.since.add(|bytes| {
            core.log.copy(range, bytes);
        });
        group.until = end;
        if hard > 0
            && (group.since.memory_bytes() > hard || group.since.bytes() - given > bytes_max)
        {
            overgrown.push(group.run);
        }
    }
    for run in overgrown {
        tracing::warn!("Full synchronization aborted: too much was written while it ran");
        close_members(core, run);
    }
}

/// Sends the writes since the snapshot point to replicas that have loaded their snapshot.
pub(super) fn catch_up(core: &mut Core) {
    let feed = &core.replication.feed;
    let loaded = |replica: &Replica| match replica.stage {
        Stage::Loaded(run) => Some((replica.client, run)),
        _ => None,
    };
    let ready: Vec<(ClientId, u64)> = feed.replicas.iter().filter_map(loaded).collect();
    if ready.is_empty() {
        return;
    }
    for (client, run) in ready {
        if let Err(error) = give_gathered(core, client, run) {
            tracing::warn!(
                "failed to read the pending writes of replica {}: {error}",
                name(core, client)
            );
            core.close(client);
        }
    }
    forget_groups(core);
}

/// Sends as much of the spool as the replica has room for. After the last part it is online.
fn give_gathered(core: &mut Core, client: ClientId, run: u64) -> io::Result<()> {
    while core.clients.get(client).is_some_and(|client| client.output.len() <= CONGESTED_BYTES) {
        let Feed { groups, replicas, .. } = &mut core.replication.feed;
        let group = groups.iter_mut().find(|group| group.run == run);
        let replica = replicas.iter_mut().find(|replica| replica.client == client);
        let Some((group, replica)) = group.zip(replica) else { break };
        match group.since.behind(replica.given - group.offset)? {
            Next::Soon => break,
            Next::Part(part) => {
                replica.given += part.len() as u64;
                push_shared(core, client, part);
            }
            Next::Rest(rest) => {
                (replica.stage, replica.given) = (Stage::Online, group.until);
                push(core, client, rest);
                tracing::info!("Synchronization with replica {} succeeded", name(core, client));
                break;
            }
        }
    }
    Ok(())
}

fn close_members(core: &mut Core, run: u64) {
    let mut clients = members(&core.replication.feed, run, Stage::Snapshot);
    clients.extend(members(&core.replication.feed, run, Stage::Loading));
    clients.extend(members(&core.replication.feed, run, Stage::Loaded));
    for client in clients {
        core.close(client);
    }
}

/// Cancels the snapshots in progress for replicas, which will request new ones. Returns false if
/// there is none.
pub(crate) fn cancel_snapshots(core: &mut Core) -> bool {
    let feed = &core.replication.feed;
    let runs = feed.groups.iter().map(|group| group.run);
    let runs: Vec<u64> =
        runs.filter(|run| !members(feed, *run, Stage::Snapshot).is_empty()).collect();
    for run in &runs {
        tracing::info!("Full synchronization aborted at a client's request");
        close_members(core, *run);
    }
    !runs.is_empty()
}

/// Starts snapshots for waiting replicas, unless a replicated transaction is only partly received,
/// or this node's data may turn out to be outdated.
pub(super) fn begin_waiting(core: &mut Core) {
    if persistence::is_inside_transaction(core) || !core.durability.commit.may_send_full_sync() {
        return;
    }
    features::refuse_waiting(core);
    // Replicas with the same requirements share a snapshot.
    let waits = |r: &&Replica| r.stage == Stage::Waiting;
    let mut kinds: Vec<Kind> = Vec::new();
    let kind_of =
        |r: &Replica| (r.knows_mark, r.parts, r.is_observer && r.snapshot_only, r.slots.clone());
    for replica in core.replication.feed.replicas.iter().filter(waits) {
        if !kinds.contains(&kind_of(replica)) {
            kinds.push(kind_of(replica));
        }
    }
    for kind in kinds {
        let alike = |r: &&Replica| waits(r) && kind_of(r) == kind;
        let feed = &core.replication.feed;
        let since_ms = feed.replicas.iter().filter(alike).map(|r| r.progress.1).min();
        let waiting: Vec<ClientId> = feed.replicas.iter().filter(alike).map(|r| r.client).collect();
        if !kind.2 && may_others_come(core, waiting.len(), since_ms.unwrap_or(0)) {
            continue;
        }
        if let Err(error) = begin_group(core, &waiting, kind.clone()) {
            tracing::error!("failed to start a full synchronization: {error}");
            for client in waiting {
                core.close(client);
            }
        }
    }
}

/// Whether the snapshot waits for more replicas to share it: `repl-diskless-sync-delay`.
fn may_others_come(core: &Core, waiting: usize, since_ms: i64) -> bool {
    let delay_ms = core.config.int(Name::ReplDisklessSyncDelay).saturating_mul(1000);
    let enough = core.config.size(Name::ReplDisklessSyncMaxReplicas);
    core.now_ms - since_ms < delay_ms && (enough == 0 || waiting < enough)
}

fn begin_group(
    core: &mut Core,
    waiting: &[ClientId],
    (knows_mark, parts, is_for_observers, slots): Kind,
) -> Result<(), String> {
    let mark = if knows_mark { Some(random_mark().map_err(|e| e.to_string())?) } else { None };
    let offset = core.log.end();
    let id = core.replication.history.id();
    core.log.forget_selected_db();
    let header = core.replication.marks.header().filter(|_| is_for_observers);
    let (filter, aux) =
        (slots.map_or(SnapshotFilter::All, SnapshotFilter::Slots), header.into_iter());
    let run = snapshot::begin(core, filter, Purpose::Sync, parts, Target::Core, aux.collect())?;
    core.replication.feed.groups.push(Group {
        run,
        offset,
        since: Spool::new(
            path_in_dir(&core.config, ""),
            core.shared.config.load_full(),
            core.to_core.clone(),
        ),
        until: offset,
        mark,
        is_for_observers,
        begun: false,
        whole: SharedBuffer::default(),
    });
    for client in waiting {
        tracing::info!("Full resync requested by replica {}", name(core, *client));
        let Some(replica) = core.replication.feed.get_mut(*client) else { continue };
        replica.stage = Stage::Snapshot(run);
        if !replica.is_silent {
            push(core, *client, format!("+FULLRESYNC {id} {offset}\r\n").into_bytes());
        }
    }
    Ok(())
}

fn random_mark() -> io::Result<[u8; 40]> {
    let mut bytes = [0; 20];
    getrandom::fill(&mut bytes).map_err(|error| io::Error::other(error.to_string()))?;
    let id = super::history::StreamId::from_random(bytes);
    id.as_bytes().try_into().map_err(io::Error::other)
}

/// Disconnects replicas that read their snapshot so slowly that writers wait. The old values that
/// the snapshot still needs must not block the primary's clients indefinitely.
pub(super) fn give_up_slow(core: &mut Core, timeout_ms: i64) {
    let now_ms = core.now_ms;
    let holds_writers = retained::holds_writers(core) || retained::delays_copy(core);
    let mut slow = Vec::new();
    for replica in &mut core.replication.feed.replicas {
        let Some(client) = core.clients.get(replica.client) else { continue };
        let read = client.written_bytes - replica.pace.0.min(client.written_bytes);
        // A replica that has read all its output is not the bottleneck.
        let is_slow = matches!(replica.stage, Stage::Snapshot(_))
            && !client.output.is_empty()
            && read < SUBSTANTIAL_BYTES;
        if !is_slow {
            replica.pace = (client.written_bytes, now_ms);
        } else if holds_writers && now_ms - replica.pace.1 > timeout_ms {
            slow.push((replica.client, read));
        }
    }
    for (client, read) in slow {
        tracing::warn!(
            "Full synchronization of replica {} aborted: it is delaying writes, and has read only \
             {read} bytes in {} seconds",
            name(core, client),
            timeout_ms / 1000
        );
        core.close(client);
    }
}

/// What the snapshots of observers retain of the large values that are being encoded.
pub(crate) fn lent_to_observers(core: &Core) -> usize {
    let groups = core.replication.feed.groups.iter().filter(|group| group.is_for_observers);
    groups.map(|group| core.persistence.snapshots.lent_bytes(group.run)).sum()
}

/// Disconnects observers as soon as writers would have to wait for them.
pub(super) fn give_up_observers(core: &mut Core) {
    let groups = core.replication.feed.groups.iter().filter(|group| group.is_for_observers);
    let delays = |run: &u64| {
        (snapshot::is_crowded(core) || retained::delays_copy(core)) && is_congested(core, *run)
    };
    for run in groups.map(|group| group.run).filter(delays).collect::<Vec<_>>() {
        tracing::warn!("A backup's snapshot was aborted: it is read too slowly for the write load");
        close_members(core, run);
    }
}

/// True while a replica of this run has not read enough of what it was given.
pub(crate) fn is_congested(core: &Core, run: u64) -> bool {
    members(&core.replication.feed, run, Stage::Snapshot)
        .iter()
        .filter_map(|client| core.clients.get(*client))
        .any(|client| client.output.len() > CONGESTED_BYTES)
}

/// Forwards a chunk of a snapshot to its replicas, or buffers it if they need the length first.
pub(crate) fn on_snapshot_piece(core: &mut Core, run: u64, bytes: Vec<u8>) {
    let clients = members(&core.replication.feed, run, Stage::Snapshot);
    let Some(group) = core.replication.feed.groups.iter_mut().find(|group| group.run == run) else {
        return;
    };
    let Some(mark) = group.mark else {
        group.whole.add(|whole| whole.extend_from_slice(&bytes));
        let bytes_max = core.config.output_limit("slave").0;
        if bytes_max > 0 && group.whole.bytes > bytes_max {
            group.whole = SharedBuffer::default();
            tracing::warn!(
                "Full synchronization aborted: the replicas do not support 'capa eof', and the \
                 snapshot buffered for them exceeds their output buffer limit ({bytes_max} bytes)"
            );
            close_members(core, run);
        }
        return;
    };
    let bytes = Arc::new(bytes);
    let header = (!std::mem::replace(&mut group.begun, true))
        .then(|| [b"$EOF:", &mark[..], b"\r\n"].concat());
    for client in clients {
        if let Some(header) = &header {
            push(core, client, header.clone());
        }
        push_shared(core, client, Arc::clone(&bytes));
    }
}

/// A snapshot is complete, or failed.
pub(crate) fn on_snapshot_ended(core: &mut Core, run: u64, result: Result<u64, String>) {
    if let Err(error) = result {
        tracing::error!("failed to create a snapshot for replicas: {error}");
        return close_members(core, run);
    }
    let clients = members(&core.replication.feed, run, Stage::Snapshot);
    let Some(group) = core.replication.feed.groups.iter_mut().find(|group| group.run == run) else {
        return;
    };
    let mut whole = std::mem::take(&mut group.whole);
    let offset = group.offset;
    let (head, rest) = match group.mark {
        Some(mark) => (mark.to_vec(), Vec::new()),
        None => (format!("${}\r\n", whole.bytes).into_bytes(), whole.share()),
    };
    for client in clients {
        push(core, client, head.clone());
        rest.iter().for_each(|chunk| push_shared(core, client, Arc::clone(chunk)));
        let now_ms = core.now_ms;
        let Some(replica) = core.replication.feed.get_mut(client) else { continue };
        replica.stage = Stage::Loading(run);
        replica.given = offset;
        replica.acked = offset;
        replica.acked_ms = now_ms;
        if replica.is_silent && !replica.snapshot_only {
            replica.stage = Stage::Loaded(run);
        }
    }
    forget_groups(core);
}
