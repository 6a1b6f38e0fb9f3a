//! The agent of `spec.backup`. Backups, verifications and retention run one after the other.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use holdfast_wire::backup_agent::{BackupJob, Instructions, StoredBackup, Task};

use super::{Agent, archiver};
use crate::archive::Archive;
use crate::error::{Reason, Result, lock};
use crate::format::Manifest;
use crate::meter::{Meter, now_ms};
use crate::restore::Selection;
use crate::store::Store;
use crate::{backup, restore, retention};

const RETENTION_INTERVAL: Duration = Duration::from_secs(3600);
const RETRY: Duration = Duration::from_secs(10);

fn entry(manifest: &Manifest) -> (String, StoredBackup) {
    let Manifest { started_ms, completed_ms, .. } = *manifest;
    (
        manifest.id.clone(),
        StoredBackup {
            started_ms,
            completed_ms,
            stored_bytes: manifest.stored_bytes(),
            is_kept: false,
        },
    )
}

pub(super) fn run(agent: &Agent, job: &BackupJob, store: &dyn Store) {
    // Backups work even if the archive's catalog cannot be read.
    let archive = OnceLock::new();
    std::thread::scope(|scope| {
        if job.continuous {
            scope.spawn(|| archiver::run(agent, store, archive.wait()));
        }
        let mut due = Instant::now();
        loop {
            if Instant::now() >= due {
                let is_fine = agent.note("store", maintain(agent, job, store, &archive)).is_some();
                due = Instant::now() + if is_fine { RETENTION_INTERVAL } else { RETRY };
            }
            let is_new = |task: &&Task| !lock(&agent.tasks).contains_key(&task.key());
            let next =
                |instructions: &Instructions| instructions.tasks.iter().find(is_new).cloned();
            if let Some(task) = agent.wait(Duration::from_secs(1), next) {
                let meter = lock(&agent.tasks).entry(task.key()).or_default().clone();
                meter.finish(perform(agent, &task, store, archive.get(), &meter));
                due = Instant::now();
            }
        }
    });
}

fn maintain(agent: &Agent, job: &BackupJob, store: &dyn Store, slot: &OnceLock<Archive>) -> Result {
    let archive = match slot.get() {
        Some(archive) => archive,
        None => {
            // Only a listing tells a missing bucket from a missing object.
            store.backup_ids()?;
            Archive::open(store).map(|archive| slot.get_or_init(|| archive))?
        }
    };
    let backups = retention::apply(store, archive, job.retention_ms, now_ms())?;
    let windows = archive.publish(store)?.windows();
    let mut state = lock(&agent.state);
    (state.backups, state.windows) = (Some(backups.iter().map(entry).collect()), windows);
    Ok(())
}

fn perform(
    agent: &Agent,
    task: &Task,
    store: &dyn Store,
    archive: Option<&Archive>,
    meter: &Meter,
) -> Result<String> {
    if task.verify.is_some() {
        let selection = restore::select(store, Some(&task.backup), None)?;
        let result = restore::verify(store, &selection, meter);
        if let (Selection::Backup(manifest), Some(archive), Err(error)) =
            (selection, archive, &result)
            && error.reason == Reason::CorruptObject
        {
            let ids = manifest.shards.into_iter().map(|shard| shard.snapshot.id);
            archive.with_catalog(|catalog| catalog.corrupt.extend(ids));
        }
        return result;
    }
    let manifest = backup::take(&agent.nodes, store, &task.backup, meter)?;
    if let Some(archive) = archive {
        archive.with_catalog(|catalog| {
            manifest.shards.iter().for_each(|one| catalog.add_base(&one.snapshot));
        });
    }
    lock(&agent.state).backups.iter_mut().for_each(|backups| backups.extend([entry(&manifest)]));
    Ok(format!("backup {} is complete", manifest.id))
}
