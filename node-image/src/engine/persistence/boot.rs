//! Loads the AOF or the RDB file at startup, in steps.
//!
//! The event loop runs between steps of a few milliseconds, so the node answers probes and replies
//! `-LOADING`. When loading ends, the AOF is opened for appending, the bus thread is told what was
//! found, and the node becomes ready. An unreadable file is fatal, because a primary that served
//! without its data would wipe its replicas.

mod info;

use std::collections::VecDeque;
use std::path::Path;
use std::sync::mpsc::RecvTimeoutError;
use std::time::{Duration, Instant};

use holdfast_store::aof::Manifest;
use holdfast_store::aof::batch::BatchLine;
use holdfast_store::store::LOOK_AHEAD_MAX;

use super::{data_marker, held_output, names, save};
use crate::base::error_reply::ReplyKind;
use crate::config::Name;
use crate::disk::aof_files::{self, AofError, AofSet};
use crate::disk::load::read_ahead::{Part, ReadAhead};
use crate::disk::load::{LoadError, LoadOptions, Loaded, Loader, LogEnd};
use crate::disk::{ToDisk, mark_path, snapshot_path};
use crate::engine::core::Core;
use crate::engine::databases;
use crate::engine::dispatch::context::Origin;
use crate::engine::keyspace::memory::{relief, resident};
use crate::engine::scripting::functions::Existing;
use crate::engine::search::{self, definitions};
use crate::engine::standby::ledger;
use crate::engine::{durability, replication};
use crate::messages::bus::ToBus;
use crate::messages::reply::CommandError;

pub(super) use info::append_info;

/// Time for loading between two turns of the event loop.
const TURN_BUDGET: Duration = Duration::from_millis(10);

/// The running or finished load.
#[derive(Debug, Default)]
pub(crate) struct Boot {
    is_loading: bool,
    /// Bytes read and total bytes.
    progress: (u64, u64),
    began_ms: i64,
    keys: u64,
    /// Number of keys skipped because they had expired.
    expired: u64,
    /// The skipped keys (database, name), while their DELs fit the backlog, and the DELs' size.
    left_out: (Vec<(usize, Vec<u8>)>, usize),
}

/// The existing data that a load is applied to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LoadTarget {
    /// An empty store.
    Nothing,
    /// Existing data is kept, and a duplicate name is an error.
    Kept,
    /// The loaded data replaces existing data with the same name.
    Merge,
}

/// Data files exist but cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BootError {
    /// The AOF set is incomplete.
    #[error(transparent)]
    Set(#[from] AofError),
    /// A file cannot be read.
    #[error(transparent)]
    File(#[from] LoadError),
    /// The content is not valid for this node.
    #[error("{0}")]
    Content(String),
}

/// Why an item of a data file cannot be applied.
#[derive(Debug, thiserror::Error)]
enum ItemError {
    #[error(
        "the data contains database {0}, which this node does not have; check `databases` and \
         `cluster-enabled`"
    )]
    Database(usize),
    #[error("duplicate key '{0}'")]
    DuplicateKey(String),
    #[error("Unknown command '{0}' reading the append only file")]
    UnknownCommand(String),
    #[error("a '{name}' command in the append only file failed: {}", .error.as_str())]
    Command { name: String, error: CommandError },
    #[error("failed to load a function library: {}", .0.as_str())]
    Library(CommandError),
    #[error("failed to load the search definitions: {0}")]
    Search(std::borrow::Cow<'static, str>),
}

/// From now until the files are loaded, nothing writes them or schedules that.
pub(crate) fn begin(core: &mut Core) {
    core.persistence.boot.is_loading = true;
}

/// Waits while the bus thread reports that the volume belongs to another cluster.
pub(crate) fn await_adoption(core: &mut Core, turn: &mut dyn FnMut(&mut Core)) {
    begin(core);
    while core.shared.bus.state().stays_out && core.exit_code.is_none() {
        turn(core);
    }
}

/// Loads the data files. `turn` runs one event loop iteration. After an error the node must not
/// serve.
pub(crate) fn load(core: &mut Core, turn: &mut dyn FnMut(&mut Core)) -> Result<(), BootError> {
    core.persistence.boot.began_ms = core.now_ms;
    core.persistence.save.begin(core.now_ms);
    save::remove_abandoned(&core.config);
    durability::check_files(core).map_err(|error| {
        BootError::Content(format!("failed to mark the data as outdated: {error}"))
    })?;
    let (manifest, loader) = source(core)?;
    let found = loader.is_some();
    let loader = loader.unwrap_or_else(|| Loader::of(VecDeque::new(), options(core)));
    core.persistence.boot.is_loading = true;
    let mut end = read(core, loader, LoadTarget::Nothing, turn)?;
    if core.exit_code.is_some() {
        return Ok(());
    }
    core.persistence.boot.is_loading = false;
    search::publish(core);
    if let Some(end) = &mut end
        && manifest.is_some()
        && !core.config.yes(Name::Appendonly)
    {
        // The set will not record that the log continues, and it might be loaded again.
        end.is_orderly = false;
    }
    let stream_db = core.clients.get(core.loader_client).map_or(0, |loader| loader.db);
    replication::resume::resume(core, end, stream_db);
    log_left_out(core);
    durability::on_loaded(core, end.is_some());
    finish(core, manifest, found, end.is_some_and(|end| end.is_orderly))
}

/// Chooses the files to load, and returns the manifest if they are an AOF set. In cluster mode a
/// set is used even if the AOF is now disabled. The first change that a set misses invalidates it,
/// and a newer snapshot removes it, so a remaining set is the newest data. A snapshot next to an
/// invalidated set is older still.
fn source(core: &Core) -> Result<(Option<Manifest>, Option<Loader>), BootError> {
    let names = names(&core.config);
    let counts = core.config.yes(Name::Appendonly)
        || core.is_cluster() && aof_files::outdates_snapshot(&names);
    if !counts {
        let snapshot = snapshot_path(&core.config);
        let limits = core.store.limits();
        return Ok((None, snapshot.is_file().then(|| Loader::of_snapshot(snapshot, limits))));
    }
    let manifest = aof_files::find(&names)?;
    if manifest.is_none() && aof_files::outdates_snapshot(&names) {
        let path = names.path("");
        tracing::warn!("Not loading {}: it is outdated and lacks later writes", path.display());
    }
    let loader = manifest.as_ref().map(|found| Loader::of_set(&names, found, options(core)));
    Ok((manifest, loader))
}

fn options(core: &Core) -> LoadOptions {
    let cut_torn_tail = core.config.yes(Name::AofLoadTruncated);
    LoadOptions { cut_torn_tail, limits: core.store.limits() }
}

/// Loads the RDB file on top of the store's contents without yielding (DEBUG RELOAD).
pub(crate) fn reload_snapshot(core: &mut Core, over: LoadTarget) -> Result<(), BootError> {
    let path = snapshot_path(&core.config);
    let loader = Loader::of_snapshot(path, core.store.limits());
    read(core, loader, over, &mut |_| {}).map(drop)
}

/// Loads the AOF set into an empty store without yielding (DEBUG LOADAOF).
pub(super) fn reload_set(core: &mut Core) -> Result<(), BootError> {
    let names = names(&core.config);
    let Some(manifest) = aof_files::find(&names)? else { return Ok(()) };
    if let Some(client) = core.clients.get_mut(core.loader_client) {
        // The AOF starts in database 0 and contains its own SELECT commands.
        client.db = 0;
    }
    let options = LoadOptions { cut_torn_tail: false, limits: core.store.limits() };
    let loader = Loader::of_set(&names, &manifest, options);
    read(core, loader, LoadTarget::Nothing, &mut |_| {}).map(drop)
}

/// True until startup has loaded the data.
pub(crate) fn is_loading(core: &Core) -> bool {
    core.persistence.boot.is_loading
}

/// Applies all loaded data, unless the node exits meanwhile, and returns where the log ends.
fn read(
    core: &mut Core,
    loader: Loader,
    over: LoadTarget,
    turn: &mut dyn FnMut(&mut Core),
) -> Result<Option<LogEnd>, BootError> {
    let failed = |why: String| BootError::Content(format!("failed to read the data files: {why}"));
    let ahead = ReadAhead::start(loader).map_err(|error| failed(error.to_string()))?;
    let mut turned = Instant::now();
    loop {
        let part = match ahead.parts.recv_timeout(TURN_BUDGET) {
            Ok(part) => part,
            Err(RecvTimeoutError::Timeout) => Part::default(),
            Err(error) => return Err(failed(error.to_string())),
        };
        core.persistence.boot.progress = core.persistence.boot.progress.max(part.progress);
        let (read, total) = core.persistence.boot.progress;
        core.shared.stats.loaded_percent.set((read * 100 / total.max(1)) as i64);
        let mut left = part.loaded.into_iter();
        loop {
            // Prefetch in database 0, where most data is. A wrong guess only costs a little time.
            core.store.look_ahead(0, left.as_slice().iter().filter_map(|(one, _)| key_of(one)));
            for (loaded, end) in left.by_ref().take(LOOK_AHEAD_MAX) {
                let end = end.filter(|_| matches!(loaded, Loaded::Command(_)));
                take(core, loaded, over).map_err(|why| {
                    let advice = advice(&why, ahead.last_file().zip(end));
                    BootError::Content(format!("{why}{advice}"))
                })?;
                while relief::holds_stream(core) && is_loading(core) && core.exit_code.is_none() {
                    turn(core);
                }
            }
            if turned.elapsed() >= TURN_BUDGET {
                turn(core);
                turned = Instant::now();
            }
            if core.exit_code.is_some() {
                return Ok(None);
            }
            if left.len() == 0 {
                break;
            }
        }
        if let Some(end) = part.end {
            return Ok(end?);
        }
    }
}

/// Returns the key that the item most likely accesses.
fn key_of(loaded: &Loaded) -> Option<&[u8]> {
    match loaded {
        Loaded::Entry { key, .. } => Some(key),
        Loaded::Command(args) => args.get(1).map(Vec::as_slice),
        _ => None,
    }
}

/// Explains how to start without a failing command. Only for the last file, because truncating an
/// earlier one would leave a gap.
fn advice(why: &ItemError, location: Option<(&Path, u64)>) -> String {
    if let ItemError::Command { error, .. } = why
        && error.kind() == ReplyKind::UnknownDatabase
    {
        return "; check `databases` and `cluster-enabled`".to_owned();
    }
    let Some((path, end)) = location else { return String::new() };
    format!(
        ". A replica or a backup may have newer data; `holdfast-node check-aof --fix --before={} \
         {}` discards this command and all later ones, and keeps a backup",
        end.saturating_sub(1),
        path.display()
    )
}

fn take(core: &mut Core, loaded: Loaded, over: LoadTarget) -> Result<(), ItemError> {
    let delay_us = core.config.int(Name::KeyLoadDelay).max(0) as u64;
    if delay_us > 0 {
        std::thread::sleep(Duration::from_micros(delay_us));
    }
    match loaded {
        Loaded::Entry { db, key, value, expires_at_ms, usage } => {
            let db = db as usize;
            if db != 0 && !core.open_database(core.loader_client, db) {
                return Err(ItemError::Database(db));
            }
            if over == LoadTarget::Kept && core.store.contains(db, &key, core.now_ms) {
                return Err(ItemError::DuplicateKey(key.escape_ascii().to_string()));
            }
            if expires_at_ms.is_some_and(|at_ms| at_ms < core.now_ms as u64) && is_primary(core) {
                leave_out(core, db, key);
                return Ok(());
            }
            let expiry_ms = expires_at_ms.map(|at_ms| i64::try_from(at_ms).unwrap_or(i64::MAX));
            core.store.insert(db, &key, value, expiry_ms, core.now_ms);
            if let Some(usage) = usage {
                core.store.set_usage(db, &key, usage, core.now_ms);
            }
            core.persistence.boot.keys += 1;
        }
        Loaded::Command(args) => {
            let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
            core.apply_loaded(&args).map_err(|error| {
                let name = args.first().copied().unwrap_or_default().escape_ascii().to_string();
                let translated = core.config.renamed.translated(&args).unwrap_or_default();
                let original = translated.as_ref().unwrap_or(&args).first();
                match original.and_then(|name| core.commands.find(name)) {
                    Some(_) => ItemError::Command { name, error },
                    None => ItemError::UnknownCommand(name),
                }
            })?;
        }
        Loaded::Libraries(sources) => {
            let existing =
                if over == LoadTarget::Merge { Existing::Replace } else { Existing::Keep };
            let loaded =
                core.functions.put(&core.config, &sources, existing, Origin::Load, usize::MAX);
            loaded.map_err(ItemError::Library)?;
        }
        // A later reload (DEBUG LOADAOF) adds nothing to the log.
        Loaded::Log { begin, bytes } if is_loading(core) => {
            let skipped = bytes.len().saturating_sub(core.log.backlog_bytes_max());
            core.log.restore(begin + skipped as u64, bytes.split_at(skipped).1);
            resident::note_written(core, bytes.len());
        }
        Loaded::Log { .. } => {}
        Loaded::Aux(key, value) if key == b"repl-stream-db" && is_loading(core) => {
            let db = std::str::from_utf8(&value).ok().and_then(|text| text.parse().ok());
            if let Some(loader) = core.clients.get_mut(core.loader_client) {
                loader.db = db.unwrap_or(0);
            }
        }
        Loaded::Aux(key, value) => {
            if let Some(loaded) = ledger::from_aux(&key, &value) {
                ledger::replace(core, loaded);
            }
            definitions::load_aux(&mut core.search, &key, &value)
                .map_err(|error| ItemError::Search(error.0))?;
        }
    }
    Ok(())
}

fn leave_out(core: &mut Core, db: usize, key: Vec<u8>) {
    const DEL_BYTES: usize = b"*2\r\n$3\r\nDEL\r\n$1\r\n\r\n".len();
    let boot = &mut core.persistence.boot;
    boot.expired += 1;
    if !boot.is_loading {
        // When merging, an existing key is kept.
        if !core.store.contains(db, &key, core.now_ms) {
            core.unit.push_loose(db, None, &[&b"DEL"[..], &key]);
        }
        return;
    }
    let (keys, bytes) = &mut boot.left_out;
    *bytes += DEL_BYTES + key.len();
    if *bytes <= core.log.backlog_bytes_max() {
        keys.push((db, key));
    }
}

/// Replicas that resume from the snapshot's offset still have the skipped keys and never expire
/// keys themselves. Logs a DEL for each, or forces a full sync if there are too many.
fn log_left_out(core: &mut Core) {
    let (keys, bytes) = std::mem::take(&mut core.persistence.boot.left_out);
    if bytes > core.log.backlog_bytes_max() {
        return core.log.pass(bytes);
    }
    for (db, key) in keys {
        core.unit.push_loose(db, None, &[&b"DEL"[..], &key]);
        core.end_unit();
    }
}

/// True for a standalone primary without an AOF, which may drop expired keys while loading. A
/// replica waits for its primary's DEL, and earlier commands may still need the key. So may the
/// commands that follow an AOF base.
fn is_primary(core: &Core) -> bool {
    let follows = core.is_cluster() || !core.config.text(Name::Replicaof).is_empty();
    !follows && !core.replication.is_replica() && !core.config.yes(Name::Appendonly)
}

fn finish(
    core: &mut Core,
    manifest: Option<Manifest>,
    found: bool,
    was_orderly: bool,
) -> Result<(), BootError> {
    if let Some(why) = databases::unserved(core, &core.config).filter(|_| core.is_sharded()) {
        return Err(BootError::Content(format!(
            "cluster mode cannot serve the data: {why}; raise `cluster-databases` \
             (spec.databases), set `holdfast-mode standalone` (spec.mode: Standalone) or \
             `cluster-enabled no`, or delete the data if it is an outdated replica's"
        )));
    }
    if core.is_sharded()
        && let Some(why) = crate::engine::standalone::rule_across_slots(core)
    {
        tracing::warn!("A rule will stop when its slots move apart: {why}.");
    }
    let (bytes, _) = core.persistence.boot.progress;
    let seconds = (core.now_ms - core.persistence.boot.began_ms) as f64 / 1000.0;
    if found {
        let source = if manifest.is_some() { "append only file" } else { "disk" };
        tracing::info!("DB loaded from {source}: {seconds:.3} seconds, {bytes} bytes");
    }
    if core.config.yes(Name::Appendonly) && is_bereft(core, found) {
        // The set is created once there is data (`rewrite::may_rewrite`). Until then it is owed.
        aof_files::tidy(&names(&core.config))?;
        core.persistence.aof.wanted = true;
        core.persistence.aof.is_promised = true;
    } else if core.config.yes(Name::Appendonly) {
        let mut set = AofSet::open(names(&core.config), manifest)?;
        let offset = core.log.end();
        if was_orderly {
            reopen_log(core, &mut set)?;
        }
        let (bytes, base_bytes) = set.sizes();
        core.to_disk.send(ToDisk::Fsync(core.persistence.policy()));
        core.to_disk.send(ToDisk::Open { set: Box::new(set), offset });
        core.persistence.set_loaded(offset);
        core.persistence.on_sizes(bytes, base_bytes);
    } else if core.is_cluster() {
        core.persistence.set_left();
        if manifest.is_some() {
            save::soon(core);
        } else if found {
            save::retire(&core.config);
        }
    }
    core.changes_since_save = 0;
    if found && !core.is_empty() {
        core.replication.held.loaded();
    }
    announce(core, found);
    Ok(())
}

/// A cleanly closed log continues under the same replication ID. Replicas can now get ahead of the
/// file, so it must no longer be marked as closed. Otherwise the node would accept their offsets as
/// its own history after a crash.
fn reopen_log(core: &mut Core, set: &mut AofSet) -> Result<(), AofError> {
    let names = Some(core.replication.history.names());
    let (bytes, end, sum) = (0, core.log.end(), crc32c::crc32c(b""));
    let mut line = Vec::new();
    BatchLine {
        bytes,
        end,
        sum,
        names,
        is_durable_before: true,
        durable_bytes: None,
        is_last: false,
    }
    .write(&mut line);
    match set.append_whole(&line).and_then(|()| set.sync()) {
        Err(error) if !error.is_final() => {
            // A full disk must not prevent serving the existing data.
            tracing::warn!("Starting with a new replication id: {error}");
            replication::resume::begin_anew(core);
            Ok(())
        }
        result => result,
    }
}

/// True if the node once had data but startup found no files. Files that load as an empty dataset
/// are not a loss.
fn is_bereft(core: &Core, found: bool) -> bool {
    !found && core.is_cluster() && mark_path(&core.config).exists()
}

fn announce(core: &mut Core, found: bool) {
    let keys = core.store.total_len() as u64;
    let is_bereft = is_bereft(core, found);
    if core.is_cluster() {
        let marked = mark_path(&core.config).exists();
        core.persistence.mark.begin(marked, found);
        if keys > 0 {
            data_marker::on_data(core);
        }
    }
    held_output::hold(core);
    crate::engine::replication::publish_key_counts(core);
    core.to_bus.send(ToBus::Booted { has_data_mark: is_bereft, keys });
}
