//! Persistence on the command thread: AOF appends, held replies, rewrites and their status.
//!
//! At the end of each event loop turn, the turn's effects go to the disk thread in one message. Its
//! replies are held until that thread has written the effects, or synced them under
//! `appendfsync always` (`held_output.rs`). The first writes also wait until the `has-data` marker
//! is durable (`data_marker.rs`).

pub(crate) mod boot;
pub(crate) mod data_marker;
pub(crate) mod disk_events;
pub(crate) mod faults;
pub(crate) mod held_output;
mod info;
mod reload;
pub(crate) mod rewrite;
pub(crate) mod save;
pub(crate) mod snapshot;

use std::path::PathBuf;

use holdfast_wire::durability::Mode;

use crate::config::{Config, Name};
use crate::disk::aof_files::AofNames;
use crate::disk::batch_writer::{self, BatchWriter};
use crate::disk::{Fsync, ToDisk};
use crate::engine::core::Core;
use crate::engine::shutdown;
use crate::messages::reply::AnswerToken;
use held_output::hold;
use rewrite::{Rewrite, may_rewrite, outgrown, start_rewrite};
use snapshot::{Purpose, Snapshots};

pub(crate) use boot::{await_adoption, load};
pub(crate) use faults::{on_file_written, refuse_write};
pub(crate) use held_output::{on_synced, on_written};
pub(crate) use info::append_info;
pub(crate) use reload::want_reload;
pub(crate) use rewrite::{
    durable_offset, lacks_first_base, on_base, on_rewrite_ended, owes_base, owes_file,
    want_rewrite, wants_turn,
};
pub(crate) use save::{owes_snapshot, soon as save_soon};

/// Limit on the AOF bytes queued for the disk thread. Above it, writes wait
/// (`engine/dispatch/backpressure.rs`).
const WAITING_BYTES_MAX: i64 = 64 << 20;
/// Delay before retrying a failed invalidation of the old AOF set.
const INVALIDATE_AGAIN_MS: i64 = 1000;

/// The command thread's persistence state.
pub struct Persistence {
    /// Running snapshots.
    pub snapshots: Snapshots,
    /// The snapshot file.
    pub save: save::SaveState,
    /// The `has-data` marker.
    pub mark: data_marker::DataMarker,
    pub(crate) boot: boot::Boot,
    aof: Aof,
    held: held_output::HeldOutput,
    size_sample: faults::SizeSample,
    /// Offset of the last MULTI of the primary's stream.
    pub(crate) transaction_start: u64,
}

/// The append-only file.
#[derive(Debug)]
struct Aof {
    /// The disk thread has a set open.
    open: bool,
    /// Clients waiting for DEBUG LOADAOF, see [`want_reload`].
    reload: Vec<AnswerToken>,
    scribe: BatchWriter,
    policy: Fsync,
    /// Log offset up to which everything has been sent to the disk thread.
    given: u64,
    written: u64,
    synced: u64,
    /// Sets that the disk thread has yet to begin. Until then, its offsets refer to an older log.
    begins: u32,
    rewrite: Option<Rewrite>,
    /// A rewrite is to begin at the end of this turn, or as soon as it can.
    wanted: bool,
    /// Why the last rewrite failed.
    rewrite_error: Option<String>,
    last_rewrite_s: i64,
    retry_at_ms: i64,
    rewrites: u64,
    attempts: u64,
    /// Consecutive failures to write a first base.
    failures: u32,
    /// The AOF has been complete at some point since it was enabled, so writers rely on it.
    is_promised: bool,
    /// A full sync replaced the data, but a restart might still load the old set. Until that set is
    /// invalidated, the node reports that it has no copy.
    is_invalidating: bool,
    /// In cluster mode: the set on disk is not being appended to. The first change that it misses
    /// invalidates it, or a later start with the AOF enabled would restore stale data.
    misses_changes: bool,
    /// When to retry a failed invalidation.
    invalidate_at_ms: Option<i64>,
    refused: Option<String>,
    failed: Option<String>,
    /// Why there is no complete AOF, although one is required.
    lost: Option<String>,
    bytes: u64,
    base_bytes: u64,
}

impl Persistence {
    /// Creates the initial state, with nothing open or loaded.
    pub(crate) fn new(config: &Config) -> Self {
        Persistence {
            snapshots: Snapshots::default(),
            save: save::SaveState::default(),
            mark: data_marker::DataMarker::default(),
            boot: boot::Boot::default(),
            held: held_output::HeldOutput::default(),
            size_sample: faults::SizeSample::default(),
            transaction_start: 0,
            aof: Aof {
                open: false,
                reload: Vec::new(),
                scribe: BatchWriter::default(),
                policy: Fsync::of(config),
                given: 0,
                written: 0,
                synced: 0,
                begins: 0,
                rewrite: None,
                wanted: false,
                rewrite_error: None,
                last_rewrite_s: -1,
                retry_at_ms: 0,
                rewrites: 0,
                attempts: 0,
                failures: 0,
                is_promised: false,
                is_invalidating: false,
                misses_changes: false,
                invalidate_at_ms: None,
                refused: None,
                failed: None,
                lost: None,
                bytes: 0,
                base_bytes: 0,
            },
        }
    }

    pub(crate) fn on_write_refused(&mut self, error: String) {
        self.aof.refused = Some(error);
    }

    pub(crate) fn on_write_resumed(&mut self) {
        self.aof.refused = None;
    }

    pub(crate) fn on_begun(&mut self) {
        self.aof.begins = self.aof.begins.saturating_sub(1);
    }

    pub(crate) fn on_sizes(&mut self, bytes: u64, base_bytes: u64) {
        (self.aof.bytes, self.aof.base_bytes) = (bytes, base_bytes);
    }

    /// Records that startup has loaded and opened the AOF set.
    pub(crate) fn set_loaded(&mut self, offset: u64) {
        self.set_open(offset);
        self.aof.is_promised = true;
    }

    /// Records that startup opened no AOF set, although one may exist on disk.
    pub(crate) fn set_left(&mut self) {
        self.aof.misses_changes = true;
    }

    fn set_open(&mut self, offset: u64) {
        self.aof.open = true;
        self.aof.given = offset;
        self.aof.written = offset;
        self.aof.synced = offset;
        self.aof.scribe.begin(offset);
    }

    pub(crate) fn policy(&self) -> Fsync {
        self.aof.policy
    }

    /// True while effects are written to the AOF or are about to be, or while the next effect must
    /// invalidate a stale set or update the marker.
    pub(crate) fn reads_log(&self) -> bool {
        let aof = &self.aof;
        let is_written = aof.open || aof.wanted || aof.rewrite.is_some();
        is_written || aof.misses_changes || !self.mark.is_settled()
    }

    /// True if the AOF contains the current log, at least since its last rewrite. While the first
    /// base is being written, the set on disk belongs to a different log.
    pub(crate) fn keeps_log(&self) -> bool {
        let is_begun = self.aof.rewrite.as_ref().is_some_and(|rewrite| rewrite.is_first);
        self.aof.open && !is_begun && self.aof.failed.is_none()
    }

    /// True after a failed fsync, when no write can be considered durable any more.
    pub(crate) fn has_failed(&self) -> bool {
        self.aof.failed.is_some()
    }

    /// True while a rewrite runs.
    pub(crate) fn is_rewriting(&self) -> bool {
        self.aof.rewrite.is_some()
    }
}

/// Returns the file names of the AOF set.
pub(crate) fn names(config: &Config) -> AofNames {
    AofNames {
        dir: PathBuf::from(config.text(Name::Dir)),
        directory: config.text(Name::Appenddirname).to_owned(),
        stem: config.text(Name::Appendfilename).to_owned(),
        snapshot: config.text(Name::Dbfilename).to_owned(),
        // Only an RDB base records its offset, by which a durable node notices a rollback.
        plain_base: !config.yes(Name::AofUseRdbPreamble) && config.durability() != Mode::Sync,
    }
}

/// At the end of a turn: sends its effects to the disk thread and starts any pending rewrite.
pub(crate) fn on_turn(core: &mut Core) {
    if boot::is_loading(core) {
        return;
    }
    let policy = Fsync::of(&core.config);
    if std::mem::replace(&mut core.persistence.aof.policy, policy) != policy {
        core.to_disk.send(ToDisk::Fsync(policy));
    }
    append(core);
    if core.persistence.aof.misses_changes && data_marker::has_effect(core) {
        put_aside(core);
    }
    let aof = &mut core.persistence.aof;
    // A set cannot be loaded until its first base is complete.
    let settled = !aof.wanted && aof.rewrite.is_none();
    let open = aof.open || !core.config.yes(Name::Appendonly);
    if !aof.reload.is_empty() && open && settled {
        let asked = std::mem::take(&mut aof.reload);
        reload::reload(core, asked);
    }
    data_marker::on_turn(core);
    if may_rewrite(core) {
        start_rewrite(core);
    }
    hold(core);
}

fn append(core: &mut Core) {
    let end = core.log.end();
    if !core.persistence.aof.open || core.persistence.aof.given == end {
        core.persistence.aof.given = end;
        return;
    }
    let (complete, turn) = (complete_end(core), core.log.turn());
    let (whole, unfinished) = turn.split_at(turn.partition_point(|at| at.range.end <= complete));
    let aof = &mut core.persistence.aof;
    // If not due, the batch writer holds only the start of a transaction that is still open.
    let is_due = std::mem::replace(&mut aof.given, end) < complete;
    whole.iter().for_each(|entry| aof.scribe.write(&core.log, entry));
    if is_due && core.config.yes(Name::AofTimestampEnabled) {
        aof.scribe.stamp(core.now_ms / 1000);
    }
    let batch = is_due.then(|| aof.scribe.take(core.replication.history.names()));
    unfinished.iter().for_each(|entry| aof.scribe.write(&core.log, entry));
    if let Some(batch) = batch {
        send(core, batch, complete);
    }
}

fn send(core: &mut Core, batch: Option<batch_writer::Batch>, end: u64) {
    let bytes = batch.as_ref().map_or(0, |batch| batch.bytes.len());
    let was_backlogged = is_backlogged(core);
    core.shared.stats.aof_waiting_bytes.add(bytes as i64);
    core.shared.stats.aof_delays.add(u64::from(!was_backlogged && is_backlogged(core)));
    core.to_disk.send(ToDisk::Append { batch, end });
}

/// Records a clean end of the log in the AOF: no replica has more of the log than the file.
pub(crate) fn close_log(core: &mut Core) {
    append(core);
    let (end, names) = (core.log.end(), core.replication.history.names());
    // An AOF without its first base is not valid yet.
    if core.persistence.aof.open
        && !lacks_first_base(core)
        && let Some(batch) = core.persistence.aof.scribe.finish(names, end)
    {
        send(core, Some(batch), end);
    }
}

/// Records the entries since the last batch that changed nothing, such as pings. A rewrite needs
/// that first: if it fails, the next batch must start where the old files end.
fn append_gap(core: &mut Core) {
    append(core);
    let (end, names) = (core.log.end(), core.replication.history.names());
    let gap = core.persistence.aof.scribe.finish(names, end).filter(|it| !it.bytes.is_empty());
    if let Some(batch) = gap {
        send(core, Some(batch_writer::Batch { is_last: false, ..batch }), end);
    }
}

/// True while the bytes queued for the disk thread exceed their limit.
pub(crate) fn is_backlogged(core: &Core) -> bool {
    let bytes_max = core.memory.allowance(WAITING_BYTES_MAX as usize);
    core.shared.stats.aof_waiting_bytes.get() > bytes_max as i64
}

/// True while writers must wait for the AOF.
pub(crate) fn holds_writers(core: &Core) -> bool {
    is_backlogged(core) || rewrite::holds_writers(core)
}

pub(crate) fn on_sync_failed(core: &mut Core, error: String) {
    tracing::error!("{error}; exiting, because writes can no longer be acknowledged safely");
    core.persistence.aof.failed = Some(error);
    core.log.hold_replies(true);
    shutdown::give_way(core);
}

/// Handles deletion of the open AOF or its directory. The data is still complete in memory, so it
/// is written to a new set. Writes are refused until that set is complete.
pub(crate) fn on_vanished(core: &mut Core) {
    const WHY: &str = "the append only file was deleted; writing a new one";
    tracing::error!("{WHY}");
    held_output::abandon(core);
    // Replies behind a full socket or a missing lease must not acknowledge a write either.
    let owed = core.clients.iter().filter(|client| client.speaks_of_writes);
    owed.map(|client| client.id)
        .collect::<Vec<_>>()
        .into_iter()
        .for_each(|id| core.close_as_lost(id));
    snapshot::cancel_where(core, |purpose| matches!(purpose, Purpose::Rewrite { .. }));
    let aof = &mut core.persistence.aof;
    aof.rewrite = None;
    aof.open = false;
    aof.lost = Some(WHY.to_owned());
    aof.wanted = core.config.yes(Name::Appendonly);
}

/// Handles a full sync that replaced the store, which makes the AOF stale. A new set begins. The
/// old one stays until the new base is complete, so a restart finds one or the other, never a mix.
/// In cluster mode the old set is invalidated instead: this node may be the primary by then, and
/// its replicas would copy the stale data. See [`rewrite`] for which writes can be acknowledged in
/// the meantime.
pub(crate) fn on_new_data(core: &mut Core) {
    core.memory.has_discarded = false;
    data_marker::on_data(core);
    snapshot::cancel_where(core, |purpose| matches!(purpose, Purpose::Rewrite { .. }));
    // A snapshot in progress contains the old data.
    save::give_up(core);
    save::soon(core);
    let aof = &mut core.persistence.aof;
    aof.rewrite = None;
    aof.wanted = aof.open || core.config.yes(Name::Appendonly);
    aof.open = false;
    aof.given = core.log.end();
    if core.is_cluster() {
        core.persistence.aof.is_invalidating = true;
        // Close first, so that nothing is appended to the old set even if invalidation fails.
        core.to_disk.send(ToDisk::Close);
        put_aside(core);
    }
}

/// Invalidates the AOF set: a restart finds none until a new one has its first base.
fn put_aside(core: &mut Core) {
    core.persistence.aof.misses_changes = false;
    core.to_disk.send(ToDisk::Condemn { names: names(&core.config) });
}

/// True if no AOF receives effects from now on, so a snapshot taken now is at least as new as any
/// AOF set.
fn keeps_no_file(core: &mut Core) -> bool {
    close_if_disabled(core);
    !core.persistence.aof.open && !core.config.yes(Name::Appendonly)
}

/// Called after a save. If the RDB file is newer than the AOF, the next start must load the RDB
/// file, even if the AOF has been enabled by then.
fn on_saved(core: &mut Core, outdates_file: bool) {
    if outdates_file && core.is_cluster() {
        core.to_disk.send(ToDisk::Retire { names: names(&core.config) });
    }
}

/// True while a restart might load stale data, or find no data and conclude that the node never had
/// any.
pub(crate) fn is_invalidating(core: &Core) -> bool {
    core.persistence.aof.is_invalidating || core.persistence.mark.is_pending()
}

/// Handles the disk thread's result of invalidating the old set.
pub(crate) fn on_invalidated(core: &mut Core, result: Result<(), String>) {
    let aof = &mut core.persistence.aof;
    match result {
        Ok(()) => aof.is_invalidating = false,
        Err(error) => {
            tracing::error!(
                "failed to retire the old append only file; this replica cannot be promoted until \
                 that succeeds: {error}"
            );
            aof.invalidate_at_ms = Some(core.now_ms + INVALIDATE_AGAIN_MS);
        }
    }
}

/// Periodic work, run several times a second.
pub(crate) fn cron(core: &mut Core) {
    if boot::is_loading(core) {
        return;
    }
    let desired = core.config.yes(Name::Appendonly);
    let aof = &mut core.persistence.aof;
    if !desired {
        // Disabling the AOF means that writes should proceed without it.
        aof.lost = None;
        aof.is_promised = false;
    }
    if !desired && aof.rewrite.as_ref().is_some_and(|rewrite| rewrite.is_kept) {
        // Include Redis' wording, which people search the logs for.
        tracing::info!(
            "Aborting the AOF rewrite and deleting its file (in Redis: Killing AOF child)"
        );
        rewrite::give_up(core);
    }
    close_if_disabled(core);
    let aof = &mut core.persistence.aof;
    if core.now_ms >= aof.retry_at_ms && aof.rewrite.is_none() {
        aof.wanted |= desired && (!aof.open || outgrown(aof, &core.config));
    }
    if core.persistence.aof.invalidate_at_ms.take_if(|at_ms| *at_ms <= core.now_ms).is_some() {
        core.to_disk.send(ToDisk::Condemn { names: names(&core.config) });
    }
    data_marker::cron(core);
    save::cron(core);
    held_output::cron(core);
    faults::publish(core);
}

/// Handles a configuration change. A newly enabled AOF starts in this turn, so that the next
/// request can see it.
pub(crate) fn on_config(core: &mut Core) {
    let begins = core.config.yes(Name::Appendonly) && !boot::is_loading(core);
    let aof = &mut core.persistence.aof;
    if begins && !aof.open && aof.rewrite.is_none() && !std::mem::replace(&mut aof.wanted, true) {
        tracing::info!("AOF background was scheduled: the file begins with a snapshot");
    }
}

fn close_if_disabled(core: &mut Core) {
    let aof = &core.persistence.aof;
    if !core.config.yes(Name::Appendonly) && !aof.wanted && aof.rewrite.is_none() {
        close(core);
    }
}

fn close(core: &mut Core) {
    if std::mem::take(&mut core.persistence.aof.open) {
        core.persistence.aof.misses_changes = core.is_cluster();
        // The next write invalidates the AOF, so a snapshot is needed.
        save::soon(core);
        core.to_disk.send(ToDisk::Close);
        hold(core);
    }
}

/// True while a transaction from the primary is only partly received. A snapshot point must not
/// fall between its MULTI and EXEC in the log.
pub(crate) fn is_inside_transaction(core: &Core) -> bool {
    core.clients.get(core.primary_client).is_some_and(|client| client.multi.is_some())
}

/// Returns the end of the log, excluding a partly received transaction.
fn complete_end(core: &Core) -> u64 {
    let end = core.log.end();
    if is_inside_transaction(core) { core.persistence.transaction_start.min(end) } else { end }
}
