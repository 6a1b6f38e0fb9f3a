//! The command thread's part of a snapshot: walks the keyspace in steps and feeds an encoder.
//!
//! Snapshots get a share of a busy thread's time (`time_budget.rs`) and all of an idle one's, but
//! only while their encoders have room. An encoder acknowledges each batch, late if its receivers
//! are slow, and that wakes the command thread for the next step.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Write as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_store::rdb::WriterOptions;
use holdfast_store::snapshot::Loan;
use holdfast_store::{SnapshotFilter, SnapshotId, SnapshotProgress, Usage};

use super::disk_events;
use super::save::Save;
use crate::base::clock::thread_time;
use crate::base::latency_event::Event;
use crate::config::Name;
use crate::disk::encoder::{Encoder, Head, KeyDelay, Target};
use crate::disk::snapshot_format::Plain;
use crate::engine::core::Core;
use crate::engine::keyspace::memory::{resident, retained};
use crate::engine::stats::latency::Latency;
use crate::engine::stats::latency::Stopwatch;
use crate::engine::{persistence, replication, standby, time_budget};
use crate::messages::disk::SnapshotEntry;

/// Maximum batches in flight between the command thread and a snapshot's encoder.
const BATCHES_MAX: usize = 8;
/// Maximum keyspace scan steps per batch.
const STEPS: usize = 512;
/// Scan steps between checks of the batch size.
const STEPS_PER_CHECK: usize = 16;
/// A batch is closed at this size, because it keeps the values in flight allocated.
const BATCH_BYTES: usize = 256 << 10;
/// Time per turn for all snapshots, when writers would soon have to wait.
const URGENT_BUDGET: Duration = Duration::from_millis(1);

/// What a snapshot is for.
#[derive(Debug)]
pub(crate) enum Purpose {
    /// An RDB file.
    Save(Save),
    /// The base of the append-only file.
    Rewrite {
        /// Where it is written.
        temporary: PathBuf,
    },
    /// A full synchronisation.
    Sync,
}

/// What a snapshot holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Parts {
    /// The keys.
    pub data: bool,
    /// The function libraries.
    pub functions: bool,
}

impl Parts {
    /// Keys and functions.
    pub(crate) const ALL: Parts = Parts { data: true, functions: true };
}

#[derive(Debug)]
struct Running {
    run: u64,
    /// None when it holds no keys.
    snapshot: Option<SnapshotId>,
    encoder: Encoder,
    /// For each batch that the encoder has not finished, the loans of its large values.
    in_flight: VecDeque<Vec<Loan>>,
    /// The encoder has sent part of a large value and is waiting for room to continue.
    is_asking: bool,
    walked: bool,
    purpose: Purpose,
    /// Keys sent to the encoder, and the total at the snapshot point.
    keys: (u64, u64),
}

/// The running snapshots.
#[derive(Debug, Default)]
pub struct Snapshots {
    running: Vec<Running>,
    /// The loans of cancelled runs. Their encoders hold the values until they end.
    cancelled: BTreeMap<u64, VecDeque<Vec<Loan>>>,
    begun: u64,
    share: time_budget::TimeBudget,
    /// The last turn ran out of time with work remaining.
    has_more: bool,
    /// A snapshot has not had its first slice yet.
    has_new: bool,
    /// Peak size of the side buffer since a snapshot started with no other running.
    side_bytes_peak: usize,
    /// That peak at the end of the last RDB save and of the last AOF rewrite.
    side_bytes_last: (usize, usize),
}

impl Snapshots {
    /// True while a snapshot with such a purpose runs.
    pub(crate) fn any(&self, is: impl Fn(&Purpose) -> bool) -> bool {
        self.running.iter().any(|running| is(&running.purpose))
    }

    /// Returns the number of snapshots started since startup.
    pub(crate) fn begun(&self) -> u64 {
        self.begun
    }

    /// What one snapshot's encoder retains of large values.
    pub(crate) fn lent_bytes(&self, run: u64) -> usize {
        let running = self.running.iter().filter(|running| running.run == run);
        running.flat_map(|running| &running.in_flight).flatten().map(Loan::bytes).sum()
    }

    fn get_mut(&mut self, run: u64) -> Option<&mut Running> {
        self.running.iter_mut().find(|running| running.run == run)
    }
}

/// Builds the header of a snapshot.
pub(crate) fn head(core: &Core, aux: Vec<(&'static str, String)>) -> Head {
    let databases = core.store.config().databases;
    let sizes = |db| (core.store.len(db) as u64, core.store.expiring(db) as u64);
    let mut facts = vec![
        ("redis-ver", crate::REDIS_VERSION.to_owned()),
        ("redis-bits", "64".to_owned()),
        ("ctime", (core.now_ms / 1000).to_string()),
        ("used-mem", core.store.used_bytes().to_string()),
    ];
    facts.extend(position_in_log(core));
    facts.extend(core.search_catalog().to_aux());
    facts.extend(standby::ledger::to_aux(core));
    facts.extend(aux);
    Head {
        aux: facts,
        libraries: core.functions.sources(),
        sizes: (0..databases).map(sizes).collect(),
        options: writer_options(core),
        plain: None,
    }
}

/// Returns the current replication position, for resuming from the snapshot. Empty inside a
/// transaction, where the data is ahead of the log or behind it.
fn position_in_log(core: &Core) -> Vec<(&'static str, String)> {
    if !core.unit.is_empty() || persistence::is_inside_transaction(core) {
        return Vec::new();
    }
    // A chained replica's stream continues in the primary's database, without its own SELECT.
    let db = core.clients.get(core.primary_client).map_or(0, |client| client.db);
    let db = if core.replication.is_replica() { db } else { core.log.selected_db() };
    vec![
        ("repl-stream-db", db.to_string()),
        ("repl-id", core.replication.history.id().to_string()),
        ("repl-offset", core.log.end().to_string()),
    ]
}

/// Returns the RDB writer options of this node.
pub(crate) fn writer_options(core: &Core) -> WriterOptions {
    WriterOptions {
        compress: core.config.yes(Name::Rdbcompression),
        checksum: core.config.yes(Name::Rdbchecksum),
        timed_fields: core.store.has_expiring_fields(),
        extended_streams: core.store.has_extended_streams(),
        ..WriterOptions::with_limits(&core.store.limits())
    }
}

/// Returns a function that gives a key's LRU or LFU data for the snapshot, so that the loader does
/// not treat hot keys as cold.
pub(crate) fn usage_of(core: &Core) -> impl Fn(u32) -> Option<Usage> + use<> {
    let (tracking, now_ms) = (core.store.tracking(), core.now_ms);
    let is_wanted = core.memory.goes_by_use();
    move |access| is_wanted.then(|| tracking.usage(access, now_ms))
}

/// Starts a point-in-time snapshot and returns its run number.
pub(crate) fn begin(
    core: &mut Core,
    filter: SnapshotFilter,
    purpose: Purpose,
    parts: Parts,
    target: Target,
    aux: Vec<(&'static str, String)>,
) -> Result<u64, String> {
    let snapshots = &mut core.persistence.snapshots;
    snapshots.begun += 1;
    let run = snapshots.begun;
    let mut head = head(core, aux);
    if matches!(purpose, Purpose::Rewrite { .. }) && persistence::names(&core.config).plain_base {
        let has_times = core.config.yes(Name::AofTimestampEnabled);
        let time_s = has_times.then_some(core.now_ms / 1000);
        head.plain = Some(Plain { limits: core.store.limits(), time_s });
    }
    if !parts.functions {
        head.libraries.clear();
    }
    let pace = KeyDelay::new(Arc::clone(&core.shared));
    let processors = match purpose {
        Purpose::Rewrite { .. } => Name::AofRewriteCpulist,
        Purpose::Save(_) | Purpose::Sync => Name::BgsaveCpulist,
    };
    let keys = if parts.data { head.sizes.iter().map(|(keys, _)| keys).sum() } else { 0 };
    let encoder = Encoder::start(run, head, target, core.to_core.clone(), pace, processors)
        .map_err(|error| format!("failed to start a thread: {error}"))?;
    let snapshot = parts.data.then(|| core.store.begin_cut(filter));
    if snapshot.is_none() {
        encoder.finish();
    }
    let snapshots = &mut core.persistence.snapshots;
    if snapshots.running.is_empty() {
        snapshots.side_bytes_peak = 0;
    }
    (snapshots.has_new, snapshots.has_more) = (true, true);
    snapshots.running.push(Running {
        run,
        snapshot,
        encoder,
        in_flight: VecDeque::new(),
        is_asking: false,
        walked: snapshot.is_none(),
        purpose,
        keys: (0, keys),
    });
    Ok(run)
}

/// Cancels a snapshot.
pub(crate) fn cancel(core: &mut Core, run: u64) {
    let running = &mut core.persistence.snapshots.running;
    if let Some(index) = running.iter().position(|running| running.run == run) {
        let gone = running.swap_remove(index);
        core.persistence.snapshots.cancelled.insert(run, gone.in_flight);
        forget_snapshot(core, gone.snapshot);
    }
}

fn forget_snapshot(core: &mut Core, snapshot: Option<SnapshotId>) {
    if let Some(snapshot) = snapshot {
        core.store.cancel_cut(snapshot);
    }
}

/// Cancels every snapshot whose purpose matches.
pub(crate) fn cancel_where(core: &mut Core, is: impl Fn(&Purpose) -> bool) {
    let running = &core.persistence.snapshots.running;
    let runs: Vec<u64> = running.iter().filter(|r| is(&r.purpose)).map(|r| r.run).collect();
    for run in runs {
        cancel(core, run);
    }
}

/// Gives the snapshots their slices of this turn.
pub(crate) fn on_turn(core: &mut Core, watch: &Stopwatch) {
    if core.persistence.snapshots.running.is_empty() {
        return;
    }
    let began = Instant::now();
    let (side_bytes, snapshots) = (core.store.retained_bytes(), &mut core.persistence.snapshots);
    snapshots.side_bytes_peak = snapshots.side_bytes_peak.max(side_bytes);
    let mut share = std::mem::take(&mut snapshots.share);
    let usual = share.slice(began, time_budget::served(core, watch.elapsed()));
    let is_urgent = retained::is_urgent(core);
    // A large first slice finishes a small dataset at once, however busy the thread is.
    let is_new = std::mem::take(&mut core.persistence.snapshots.has_new);
    let budget = if is_urgent || is_new { URGENT_BUDGET } else { usual };
    let work_began = (core.latency.counts_turns && !budget.is_zero()).then(thread_time);
    let (mut moved, mut spent) = (true, Duration::ZERO);
    while moved && spent < budget {
        moved = false;
        for index in 0..core.persistence.snapshots.running.len() {
            moved |= slice(core, index);
        }
        spent = began.elapsed();
    }
    let snapshots = &mut core.persistence.snapshots;
    share.spend(spent);
    (snapshots.share, snapshots.has_more) = (share, moved && !budget.is_zero());
    core.latency.note(Event::SnapshotSlice, core.now_ms, spent);
    core.shared.stats.longest_slice_us.max(Latency::took(work_began, spent).as_micros() as i64);
}

/// True if the next turn should start immediately.
pub(crate) fn wants_turn(core: &Core) -> bool {
    core.persistence.snapshots.has_more && !core.persistence.snapshots.running.is_empty()
}

/// True if a snapshot has used up its time.
pub(crate) fn waits_for_time(core: &Core) -> bool {
    !core.persistence.snapshots.running.is_empty() && core.persistence.snapshots.share.is_spent()
}

/// True while the side buffer of old values exceeds its limit.
pub(crate) fn is_crowded(core: &Core) -> bool {
    retained::is_crowded(core)
}

/// One slice of one snapshot; false when it must wait.
fn slice(core: &mut Core, index: usize) -> bool {
    let Some(running) = core.persistence.snapshots.running.get(index) else { return false };
    if matches!(running.purpose, Purpose::Sync) && replication::is_congested(core, running.run) {
        return false;
    }
    let Some(running) = core.persistence.snapshots.running.get_mut(index) else { return false };
    if std::mem::take(&mut running.is_asking) {
        running.encoder.go_on();
    }
    // A full sync's batches come back encoded. Near the memory limit there is no room for several.
    let is_tight = matches!(running.purpose, Purpose::Sync) && core.memory.resident.reduction() > 0;
    let batches_max = if is_tight { 1 } else { BATCHES_MAX };
    let is_full = running.in_flight.len() >= batches_max;
    let Some(snapshot) = running.snapshot.filter(|_| !running.walked && !is_full) else {
        return false;
    };
    let usage_of = usage_of(core);
    let (mut entries, mut loans, mut bytes, mut steps) = (Vec::new(), Vec::new(), 0, 0);
    let mut progress = SnapshotProgress::Running;
    while progress == SnapshotProgress::Running && steps < STEPS && bytes < BATCH_BYTES {
        progress = core.store.scan_cut(snapshot, STEPS_PER_CHECK, &mut loans, &mut |entry| {
            bytes += entry.key.len() + entry.value.heap_bytes();
            entries.push(SnapshotEntry {
                db: entry.db as u32,
                key: entry.key.to_vec(),
                value: entry.value.clone(),
                expires_at_ms: entry.expiry_ms.map(|at_ms| at_ms.max(0) as u64),
                usage: usage_of(entry.access),
            });
        });
        steps += STEPS_PER_CHECK;
    }
    let Some(running) = core.persistence.snapshots.running.get_mut(index) else { return false };
    if !entries.is_empty() || !loans.is_empty() {
        running.keys.0 += entries.len() as u64;
        running.encoder.batch(entries, false);
        running.in_flight.push_back(loans);
    }
    if progress == SnapshotProgress::Done {
        running.walked = true;
        running.encoder.finish();
    }
    true
}

/// A batch was encoded, or a part of it.
pub(crate) fn on_piece(core: &mut Core, run: u64, bytes: Vec<u8>, is_part: bool) {
    // The pages of these buffers stay resident until a sample returns them.
    resident::note_written(core, bytes.len());
    let Some(running) = core.persistence.snapshots.get_mut(run) else { return };
    running.is_asking = is_part;
    if !is_part {
        running.in_flight.pop_front();
    }
    if matches!(running.purpose, Purpose::Sync) {
        replication::on_snapshot_piece(core, run, bytes);
    }
}

/// The encoder has ended.
pub(crate) fn on_ended(
    core: &mut Core,
    run: u64,
    result: Result<u64, String>,
    file: Option<PathBuf>,
) {
    let running = &mut core.persistence.snapshots.running;
    let Some(index) = running.iter().position(|running| running.run == run) else {
        core.persistence.snapshots.cancelled.remove(&run);
        // There is a file if the encoder had received all its input.
        let _ = file.map(std::fs::remove_file);
        return;
    };
    let ended = running.swap_remove(index);
    let peak = core.persistence.snapshots.side_bytes_peak;
    match ended.purpose {
        Purpose::Save(_) => core.persistence.snapshots.side_bytes_last.0 = peak,
        Purpose::Rewrite { .. } => core.persistence.snapshots.side_bytes_last.1 = peak,
        Purpose::Sync => {}
    }
    forget_snapshot(core, ended.snapshot);
    disk_events::dispatch_end(core, run, ended.purpose, result);
}

/// Appends the snapshot fields of INFO. The side buffer is reported as copy-on-write memory,
/// because it is the equivalent of what Redis copies while a forked child saves.
pub(crate) fn append_info(core: &Core, out: &mut String) {
    let snapshots = &core.persistence.snapshots;
    let side_bytes = core.store.retained_bytes();
    let oldest = snapshots.running.iter().min_by_key(|running| running.run);
    let (done, all) = oldest.map_or((0, 0), |running| running.keys);
    let _ = write!(
        out,
        "current_cow_peak:{}\r\ncurrent_cow_size:{side_bytes}\r\ncurrent_cow_size_age:0\r\n\
         current_fork_perc:{:.2}\r\ncurrent_save_keys_processed:{done}\r\n\
         current_save_keys_total:{all}\r\nrdb_last_cow_size:{}\r\naof_last_cow_size:{}\r\n",
        if oldest.is_some() { snapshots.side_bytes_peak.max(side_bytes) } else { 0 },
        done as f64 * 100.0 / all.max(1) as f64,
        snapshots.side_bytes_last.0,
        snapshots.side_bytes_last.1,
    );
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::core::tests::{connect, core, say};
    use crate::messages::disk::FromDisk;
    use crate::messages::{ToCore, mailbox};

    #[test]
    fn the_values_of_a_cancelled_snapshot_count_until_its_encoder_has_ended() {
        let (mut core, (outbox, inbox)) = (core(), mailbox(None));
        core.to_core = outbox;
        let (client, _socket) = connect(&mut core);
        say(&mut core, client, &["SETRANGE", "large", "4000000", "x"]);
        let run = begin(
            &mut core,
            SnapshotFilter::All,
            Purpose::Sync,
            Parts::ALL,
            Target::Core,
            Vec::new(),
        )
        .unwrap();
        while slice(&mut core, 0) {}
        say(&mut core, client, &["DEL", "large"]);
        cancel(&mut core, run);
        assert!(core.store.retained_bytes() > 4_000_000);
        loop {
            if let ToCore::Disk(FromDisk::SnapshotEnded { run, result, file }) =
                inbox.recv().unwrap()
            {
                on_ended(&mut core, run, result, file);
                break;
            }
        }
        assert_eq!(core.store.retained_bytes(), 0);
    }
}
