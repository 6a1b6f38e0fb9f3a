//! Derives the status of a RedisBackup from what the agent reports.

use holdfast_wire::backup_agent::{Progress, State, Task};
use kube::ResourceExt;

use super::requests::{is_in_store, refusal};
use crate::api::{
    ANNOTATION_VERIFY, BackupPhase, RedisBackup, RedisBackupStatus, RequestResult,
    TransferProgress, second_of,
};
use crate::plan::Context;
use crate::resources::backup_directory;

/// What the agent has yet to do for a backup.
pub(super) fn task(backup: &RedisBackup) -> Option<Task> {
    let verified =
        backup.status.as_ref().and_then(|status| Some(&status.verification.as_ref()?.request));
    let request =
        backup.annotations().get(ANNOTATION_VERIFY).filter(|request| Some(*request) != verified);
    let verify = match backup.phase() {
        BackupPhase::Pending | BackupPhase::Running => None,
        BackupPhase::Completed => Some(request?.clone()),
        BackupPhase::Failed | BackupPhase::Expired => return None,
    };
    Some(Task { backup: backup.id(), verify })
}

fn message(progress: &Progress) -> String {
    progress.failure.as_ref().map_or(&progress.step, |failure| &failure.message).clone()
}

pub(super) fn of(context: &Context<'_>, backup: &RedisBackup) -> RedisBackupStatus {
    let mut status = progressed(context, backup);
    if status.phase == BackupPhase::Failed && backup.phase() != BackupPhase::Failed {
        status.failed_at = Some(second_of(context.observed.at_ms));
    }
    let state = context.observed.backups.state().filter(|_| is_in_store(context, &status));
    if let Some(stored) = state.and_then(|state| state.backups.as_ref()) {
        let stored = stored.get(&backup.id());
        status.kept = stored.is_some_and(|stored| stored.is_kept);
        // A backup can complete before the agent has listed the store.
        if let Some(stored) = stored.filter(|_| status.phase == BackupPhase::Completed) {
            status.completed_at.get_or_insert(second_of(stored.completed_ms));
            status.size_bytes.get_or_insert(stored.stored_bytes as i64);
        }
    }
    RedisBackupStatus { refusal: refusal(context, backup, &status), ..status }
}

fn progressed(context: &Context<'_>, backup: &RedisBackup) -> RedisBackupStatus {
    let (mut status, facts) =
        (backup.status.clone().unwrap_or_default(), &context.observed.backups);
    let is_unfinished = status.phase <= BackupPhase::Running;
    let pending = |message| RedisBackupStatus { message, ..RedisBackupStatus::default() };
    let (desired, state) = match (&context.cluster.backups.backup, facts.state()) {
        (Some(desired), Some(state)) => (desired, state),
        _ if !is_unfinished => return status,
        (None, _) => {
            return pending(format!("set spec.backup of RedisCluster {}", backup.spec.cluster));
        }
        (_, None) if context.cluster.hibernate => {
            return pending("the cluster is hibernated".to_owned());
        }
        (_, None) if context.cluster.standby.lacks_first_copy() => {
            return pending("waiting until the standby's first copy is complete".to_owned());
        }
        (_, None) => return pending(facts.silence()),
    };
    let directory = Some(backup_directory(context.cluster, &context.cluster_id.to_string()));
    let task = task(backup);
    let progress = task.as_ref().and_then(|task| state.tasks.get(&task.key()));
    if is_unfinished {
        let Some(progress) = progress else { return pending("waiting for its turn".to_owned()) };
        let destination = Some(desired.destination.clone());
        return RedisBackupStatus { destination, directory, ..taken(backup, progress, state) };
    }
    status.progress = progress.and_then(TransferProgress::of);
    if let Some((request, progress)) = task.and_then(|task| task.verify).zip(progress)
        && progress.is_finished
    {
        let failure = progress.failure.as_ref();
        status.verification = Some(RequestResult {
            request,
            succeeded: failure.is_none(),
            message: message(progress),
        });
        if let Some(damage) =
            failure.filter(|one| matches!(&*one.reason, "CorruptObject" | "MissingObject"))
        {
            (status.phase, status.reason) = (BackupPhase::Failed, Some(damage.reason.clone()));
            status.message.clone_from(&damage.message);
        }
    }
    if status.phase == BackupPhase::Completed
        && is_in_store(context, &status)
        && state.backups.as_ref().is_some_and(|stored| !stored.contains_key(&backup.id()))
    {
        (status.phase, status.message) =
            (BackupPhase::Expired, "it is no longer complete in the store".to_owned());
    }
    status
}

fn taken(backup: &RedisBackup, progress: &Progress, state: &State) -> RedisBackupStatus {
    let stored = state.backups.as_ref().and_then(|stored| stored.get(&backup.id()));
    RedisBackupStatus {
        phase: match (progress.is_finished, &progress.failure) {
            (false, _) => BackupPhase::Running,
            (true, None) => BackupPhase::Completed,
            (true, Some(_)) => BackupPhase::Failed,
        },
        reason: progress.failure.as_ref().map(|failure| failure.reason.clone()),
        message: message(progress),
        progress: TransferProgress::of(progress),
        started_at: Some(second_of(stored.map_or(progress.started_ms, |stored| stored.started_ms))),
        completed_at: stored.map(|stored| second_of(stored.completed_ms)),
        size_bytes: stored.map(|stored| stored.stored_bytes as i64),
        ..RedisBackupStatus::default()
    }
}
