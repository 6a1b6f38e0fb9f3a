//! RDB snapshots: SAVE, BGSAVE and the `save` schedule.
//!
//! A snapshot is written to a temporary file, synced and renamed. SAVE blocks until it is done;
//! BGSAVE takes a point-in-time snapshot and continues to serve.

use std::fmt::Write;
use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_store::SnapshotFilter;

use super::snapshot::{self, Parts, Purpose};
use crate::base::clock::unix_ms;
use crate::base::durable;
use crate::config::{Config, Name};
use crate::disk::encoder::{KeyDelay, Target};
use crate::disk::{ToDisk, path_in_dir, snapshot_path};
use crate::engine::core::Core;
use crate::engine::replication;
use crate::engine::search::graph_cache;

/// Minimum delay before retrying a save point after a failure.
const RETRY_MS: i64 = 5_000;

/// SAVE syncs its file this often, so that no single sync takes long.
const UNSYNCED_BYTES_MAX: usize = 256 << 20;

/// The extension of an unfinished snapshot, followed by its number.
const BACKGROUND: &str = "background-";

/// A snapshot that is being written.
#[derive(Debug)]
pub(crate) struct Save {
    temporary: PathBuf,
    path: PathBuf,
    /// Changes that the snapshot holds.
    changes: u64,
    /// The snapshot is at least as new as the AOF.
    outdates_file: bool,
}

/// A finished snapshot that is waiting to be renamed.
#[derive(Debug)]
struct Publishing {
    run: u64,
    changes: u64,
    outdates_file: bool,
    temporary: PathBuf,
}

/// The command thread's view of the RDB file.
#[derive(Debug)]
pub struct SaveState {
    began_ms: Option<i64>,
    publishing: Option<Publishing>,
    last_ms: i64,
    /// Why the last snapshot failed.
    error: Option<String>,
    last_try_ms: i64,
    last_took_s: i64,
    saves: u64,
    /// No snapshot of this dataset exists, not even an old one, so one is due immediately.
    is_due: bool,
    /// That snapshot has not been completed.
    is_owed: bool,
}

impl Default for SaveState {
    fn default() -> Self {
        SaveState {
            began_ms: None,
            publishing: None,
            last_ms: 0,
            error: None,
            last_try_ms: 0,
            last_took_s: -1,
            saves: 0,
            is_due: false,
            is_owed: false,
        }
    }
}

impl SaveState {
    /// True while BGSAVE runs.
    pub(crate) fn is_running(&self) -> bool {
        self.began_ms.is_some()
    }

    /// Unix time in seconds of the last successful save, or of startup if there was none.
    pub(crate) fn last_s(&self) -> i64 {
        self.last_ms / 1000
    }

    pub(super) fn error(&self) -> Option<&String> {
        self.error.as_ref()
    }

    pub(super) fn begin(&mut self, now_ms: i64) {
        self.last_ms = now_ms;
    }
}

fn plan(core: &mut Core) -> Save {
    graph_cache::on_snapshot(core);
    let path = snapshot_path(&core.config);
    Save {
        temporary: durable::temporary_beside(&path),
        path,
        changes: core.changes_since_save,
        outdates_file: super::keeps_no_file(core),
    }
}

/// Returns the path of SAVE's temporary file.
fn temporary_of_save(config: &Config) -> PathBuf {
    path_in_dir(config, &format!("temp-{}.rdb", std::process::id()))
}

/// Removes what a SAVE has written so far, when the process ends in the middle of it.
pub(crate) fn remove_temporary(config: &Config) {
    // Usually the file does not exist.
    let _ = std::fs::remove_file(temporary_of_save(config));
}

/// Removes the temporary files of snapshots that a crash interrupted.
pub(super) fn remove_abandoned(config: &Config) {
    // In a container, the process that was killed in its last save had the same ID.
    remove_temporary(config);
    let path = snapshot_path(config);
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    let begin = format!("{stem}.{BACKGROUND}");
    let directory = path.parent().unwrap_or(Path::new("."));
    durable::clean(directory, |name| {
        durable::abandoned(name).is_some_and(|wanted| wanted.starts_with(&begin))
    });
}

/// The empty store of a replica that made room for a full sync must not replace its files.
pub(crate) fn check_has_data(core: &Core) -> Result<(), String> {
    const DISCARDED: &str = "this replica has discarded its data for a full synchronization; \
                             try again when that has completed";
    if core.memory.has_discarded { Err(DISCARDED.to_owned()) } else { Ok(()) }
}

/// Saves synchronously, for SAVE and at shutdown.
pub(crate) fn save_now(core: &mut Core) -> Result<(), String> {
    check_has_data(core)?;
    let save = Save { temporary: temporary_of_save(&core.config), ..plan(core) };
    let mut written = write_now(core, &save.temporary);
    if written.is_ok() {
        give_up(core);
        written = durable::publish(&save.temporary, &save.path);
    }
    if written.is_err() {
        remove_temporary(&core.config);
    }
    let result =
        written.map_err(|error| format!("failed to write {}: {error}", save.path.display()));
    match &result {
        Ok(()) => tracing::info!("DB saved on disk"),
        Err(error) => tracing::error!("{error}"),
    }
    // A failed SAVE does not stop writes, because the caller gets the error.
    if result.is_ok() {
        saved(core, save.changes, Ok(()));
        super::on_saved(core, save.outdates_file);
    }
    result
}

/// Writes a point-in-time snapshot in chunks.
fn write_now(core: &mut Core, path: &Path) -> io::Result<()> {
    let mut file = File::create(path)?;
    let head = snapshot::head(core, Vec::new());
    let pace = KeyDelay::new(Arc::clone(&core.shared));
    let mut writer = head.writer();
    let usage_of = snapshot::usage_of(core);
    let snapshot = core.store.begin_cut(SnapshotFilter::All);
    let (mut db, mut result, mut unsynced) = (None, Ok(()), 0);
    let mut write = |bytes: Vec<u8>| {
        // The liveness probe must not take a long save for a stuck thread.
        core.shared.stats.core_tick_ms.set(unix_ms() as i64);
        unsynced += bytes.len();
        if unsynced > UNSYNCED_BYTES_MAX {
            unsynced = 0;
            file.sync_data()?;
        }
        file.write_all(&bytes)
    };
    core.store.scan_cut(snapshot, usize::MAX, &mut Vec::new(), &mut |entry| {
        if result.is_err() {
            return;
        }
        if db != Some(entry.db) {
            let (keys, expires) = head.sizes.get(entry.db).copied().unwrap_or_default();
            writer.select_db(entry.db as u32, keys, expires);
            db = Some(entry.db);
        }
        let expires_at_ms = entry.expiry_ms.map(|at_ms| at_ms.max(0) as u64);
        writer.used(usage_of(entry.access));
        let mut rest = writer.begin(entry.key, expires_at_ms, entry.value);
        while result.is_ok() && writer.go_on(&mut rest) {
            result = write(writer.take());
        }
        pace.after_key();
    });
    core.store.cancel_cut(snapshot);
    result?;
    writer.finish();
    write(writer.take())?;
    file.sync_all()
}

/// Cancels the background save, so that it cannot finish last and replace a newer snapshot.
/// Deleting its temporary file makes a pending rename on the disk thread fail.
pub(super) fn give_up(core: &mut Core) {
    snapshot::cancel_where(core, |purpose| matches!(purpose, Purpose::Save(_)));
    core.persistence.save.began_ms = None;
    if let Some(publishing) = core.persistence.save.publishing.take() {
        // If it was already renamed, the newer snapshot overwrites it.
        let _ = std::fs::remove_file(publishing.temporary);
    }
}

/// BGSAVE CANCEL: cancels the background save, or else the snapshots for replicas. Returns false if
/// there is none. A cancellation does not count as a failure.
pub(crate) fn cancel(core: &mut Core) -> bool {
    if !core.persistence.save.is_running() {
        return replication::cancel_snapshots(core);
    }
    tracing::info!("Background saving cancelled at a client's request");
    give_up(core);
    true
}

/// FLUSHALL: cancels a running save. If save points are configured, saves again so that the last
/// snapshot cannot restore the flushed keys.
pub(crate) fn forget_all(core: &mut Core) {
    give_up(core);
    let is_partial = super::boot::is_loading(core) || core.memory.has_discarded;
    if core.config.save_points().is_empty() || is_partial {
        return;
    }
    // A failure is in the log and in INFO, and stops writes like that of any other snapshot.
    if let Err(error) = save_now(core) {
        core.persistence.save.last_try_ms = core.now_ms;
        saved(core, 0, Err(error));
    }
}

/// BGSAVE.
pub(crate) fn begin(core: &mut Core) -> Result<(), String> {
    check_has_data(core)?;
    let mut save = plan(core);
    // Use a unique name. A SAVE at shutdown may run concurrently, and the thread of a cancelled
    // save may still write to its file and delete it after the next save has started.
    let number = core.persistence.snapshots.begun();
    save.temporary.set_extension(format!("{BACKGROUND}{number}"));
    let target = Target::File(save.temporary.clone());
    core.persistence.save.last_try_ms = core.now_ms;
    snapshot::begin(
        core,
        SnapshotFilter::All,
        Purpose::Save(save),
        Parts::ALL,
        target,
        Vec::new(),
    )?;
    core.persistence.save.began_ms = Some(core.now_ms);
    tracing::info!("Background saving started");
    Ok(())
}

pub(crate) fn on_encoded(core: &mut Core, run: u64, save: Save, result: Result<u64, String>) {
    match result {
        Ok(_) => {
            let Save { temporary, path, changes, outdates_file } = save;
            core.persistence.save.publishing =
                Some(Publishing { run, changes, outdates_file, temporary: temporary.clone() });
            core.to_disk.send(ToDisk::Publish { run, temporary, path });
        }
        Err(error) => ended(core, 0, Err(error)),
    }
}

pub(crate) fn on_published(core: &mut Core, run: u64, result: Result<(), String>) {
    let publishing = &mut core.persistence.save.publishing;
    let Some(published) = publishing.take_if(|publishing| publishing.run == run) else { return };
    let is_there = result.is_ok();
    ended(core, published.changes, result);
    super::on_saved(core, is_there && published.outdates_file);
}

fn ended(core: &mut Core, changes: u64, result: Result<(), String>) {
    match &result {
        Ok(()) => tracing::info!("Background saving terminated with success"),
        Err(error) => tracing::error!("Background saving error: {error}"),
    }
    if let Some(began_ms) = core.persistence.save.began_ms.take() {
        core.persistence.save.last_took_s = (core.now_ms - began_ms) / 1000;
    }
    saved(core, changes, result);
}

fn saved(core: &mut Core, changes: u64, result: Result<(), String>) {
    core.persistence.save.error = result.err();
    if core.persistence.save.error.is_none() {
        core.changes_since_save = core.changes_since_save.saturating_sub(changes);
        core.persistence.save.last_ms = core.now_ms;
        core.persistence.save.saves += 1;
        // A snapshot that began before the latest request lacks the data that it was made for.
        core.persistence.save.is_owed = core.persistence.save.is_due;
    }
}

/// Schedules a snapshot because a restart would soon find no data, and the next save point may be
/// an hour away or, without writes, never come. Applies only with `follow-config-file`, which the
/// operator sets. Other nodes save when Redis would.
pub(crate) fn soon(core: &mut Core) {
    // A node that finds no file knows that it lost its data. One that finds an empty snapshot would
    // serve it and wipe its replicas, so write an empty one only to replace an older one.
    let is_worth_it = || !core.is_empty() || snapshot_path(&core.config).exists();
    core.persistence.save.is_due = core.config.yes(Name::FollowConfigFile) && is_worth_it();
    core.persistence.save.is_owed = core.persistence.save.is_due;
}

/// True until the snapshot that [`soon`] scheduled is on disk.
pub(crate) fn owes_snapshot(core: &Core) -> bool {
    core.persistence.save.is_owed && is_only_persistence(&core.config)
}

fn is_only_persistence(config: &Config) -> bool {
    !config.save_points().is_empty() && !config.yes(Name::Appendonly)
}

/// Renames a loaded snapshot that no later one will replace, as after persistence was turned off.
/// A primary that restarted from it weeks later would wipe its replicas. Applies only with
/// `follow-config-file`.
pub(super) fn retire(config: &Config) {
    if config.yes(Name::FollowConfigFile) && config.save_points().is_empty() {
        let path = snapshot_path(config);
        let kept = path.with_added_extension("loaded");
        match durable::publish(&path, &kept) {
            Ok(()) => tracing::info!("Persistence is off. The snapshot is now {}.", kept.display()),
            Err(error) => tracing::warn!("Failed to rename {}: {error}", path.display()),
        }
    }
}

/// Begins a snapshot when a save point is reached.
pub(super) fn cron(core: &mut Core) {
    let state = &core.persistence.save;
    let may_retry = state.error.is_none() || core.now_ms - state.last_try_ms > RETRY_MS;
    if state.is_running() || !may_retry || core.memory.has_discarded {
        return;
    }
    let age_s = u64::try_from((core.now_ms - state.last_ms) / 1000).unwrap_or(0);
    let points = core.config.save_points();
    let is_due = std::mem::take(&mut core.persistence.save.is_due);
    let is_due = is_due && is_only_persistence(&core.config);
    let changes = core.changes_since_save;
    let is_reached = |(seconds, least): &&(u64, u64)| age_s >= *seconds && changes >= *least;
    match points.iter().find(is_reached).filter(|_| changes > 0) {
        Some((seconds, _)) => tracing::info!("{changes} changes in {seconds} seconds. Saving..."),
        // Writes are refused, so no save point would ever be reached.
        None if refuses_write(core) => tracing::info!("The last snapshot failed. Saving..."),
        None if is_due => tracing::info!("The dataset has no snapshot yet. Saving..."),
        None => return,
    }
    if let Err(error) = begin(core) {
        ended(core, 0, Err(error));
    }
}

/// True when writes are refused because the last snapshot failed.
pub(super) fn refuses_write(core: &Core) -> bool {
    core.persistence.save.error.is_some()
        && core.config.yes(Name::StopWritesOnBgsaveError)
        && !core.config.save_points().is_empty()
}

pub(super) fn append_info(core: &Core, out: &mut String) {
    let state = &core.persistence.save;
    let _ = write!(
        out,
        "rdb_changes_since_last_save:{}\r\nrdb_bgsave_in_progress:{}\r\n\
         rdb_last_save_time:{}\r\nrdb_last_bgsave_status:{}\r\nrdb_last_bgsave_time_sec:{}\r\n\
         rdb_current_bgsave_time_sec:{}\r\nrdb_saves:{}\r\n",
        core.changes_since_save,
        // As in Redis, a snapshot for replicas counts.
        u8::from(
            state.is_running() || core.persistence.snapshots.any(|p| matches!(p, Purpose::Sync))
        ),
        state.last_s(),
        if state.error.is_none() { "ok" } else { "err" },
        state.last_took_s,
        state.began_ms.map_or(-1, |began_ms| (core.now_ms - began_ms) / 1000),
        state.saves,
    );
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::core::tests::{core, set, with_disk};
    use crate::messages::mailbox;

    /// Each leftover could take as much disk space as a full copy of the data.
    #[test]
    fn a_start_removes_snapshots_that_were_cut_short_and_nobody_elses_files() {
        let dir = tempfile::tempdir().unwrap();
        let mut core = core();
        set(&mut core, "dir", dir.path().to_str().unwrap());
        let own = std::process::id();
        let other = format!("temp-{own}-letter.txt");
        for name in [&format!("temp-{own}-dump.background-7"), &other, "dump.rdb"] {
            std::fs::write(dir.path().join(name), b"x").unwrap();
        }
        remove_abandoned(&core.config);
        let left = std::fs::read_dir(dir.path()).unwrap();
        let mut left: Vec<_> = left.map(|entry| entry.unwrap().file_name()).collect();
        left.sort();
        assert_eq!(left, ["dump.rdb", other.as_str()]);
    }

    /// If FLUSHALL silently left the old snapshot on a full disk, the next start would restore all
    /// keys.
    #[test]
    fn a_snapshot_that_flushall_cannot_write_is_known_to_have_failed_and_tried_again() {
        let dir = tempfile::tempdir().unwrap();
        let mut core = core();
        set(&mut core, "dir", dir.path().to_str().unwrap());
        set(&mut core, "save", "3600 1");
        // A directory of that name cannot be replaced by a file.
        std::fs::create_dir(dir.path().join("dump.rdb")).unwrap();
        forget_all(&mut core);
        assert!(refuses_write(&core));
        cron(&mut core);
        assert!(!core.persistence.save.is_running());
        core.now_ms += RETRY_MS + 1;
        cron(&mut core);
        assert!(core.persistence.save.is_running());
    }

    #[test]
    fn a_snapshot_is_owed_until_it_is_saved_and_retired_once_persistence_is_off() {
        let dir = tempfile::tempdir().unwrap();
        let mut core = core();
        set(&mut core, "dir", dir.path().to_str().unwrap());
        set(&mut core, "save", "3600 1");
        set(&mut core, "follow-config-file", "yes");
        save_now(&mut core).unwrap();
        soon(&mut core);
        saved(&mut core, 0, Ok(()));
        assert!(owes_snapshot(&core), "an earlier snapshot does not count");
        cron(&mut core);
        save_now(&mut core).unwrap();
        assert!(!owes_snapshot(&core));
        let files = || ["dump.rdb", "dump.rdb.loaded"].map(|name| dir.path().join(name).exists());
        retire(&core.config);
        assert_eq!(files(), [true, false]);
        set(&mut core, "save", "");
        retire(&core.config);
        assert_eq!(files(), [false, true]);
    }

    /// At shutdown the node saves while an earlier snapshot may still be waiting for its rename.
    #[test]
    fn an_older_snapshot_never_takes_the_place_of_a_newer_one() {
        let dir = tempfile::tempdir().unwrap();
        let (to_disk, disk) = mailbox(None);
        let mut core = with_disk(to_disk);
        set(&mut core, "dir", dir.path().to_str().unwrap());
        let older = plan(&mut core);
        std::fs::write(&older.temporary, b"older").unwrap();
        on_encoded(&mut core, 1, older, Ok(5));
        save_now(&mut core).unwrap();
        let Ok(ToDisk::Publish { temporary, path, .. }) = disk.try_recv() else { panic!() };
        assert!(durable::publish(&temporary, &path).is_err());
        assert!(std::fs::read(path).unwrap().starts_with(b"REDIS"));
    }
}
