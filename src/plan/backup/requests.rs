//! The requests to keep and to delete a backup, which are annotations of its RedisBackup.
//!
//! Only the agent that uses the backup's directory can serve them. A request counts as done only
//! when the agent reports its result.

use crate::api::{BackupPhase, RedisBackup, RedisBackupStatus, StoreLocation};
use crate::plan::Context;
use crate::resources::backup_directory;

/// Whether the backup is in the store and the directory that the cluster uses now.
pub(super) fn is_in_store(context: &Context<'_>, status: &RedisBackupStatus) -> bool {
    let current = context.cluster.backups.backup.as_ref().map(|one| one.destination.store_id());
    status.directory == Some(backup_directory(context.cluster, &context.cluster_id.to_string()))
        && status.destination.as_ref().map(StoreLocation::store_id) == current
}

pub(super) fn can_serve(context: &Context<'_>, backup: &RedisBackup) -> bool {
    context.observed.backups.state().is_some()
        && backup.status.as_ref().is_some_and(|status| is_in_store(context, status))
}

/// Whether the store must exempt the backup from retention. `None` leaves it as it is.
pub(super) fn keep(backup: &RedisBackup) -> Option<bool> {
    let is_stored = backup.phase() == BackupPhase::Completed
        || backup.status.as_ref().is_some_and(|status| status.completed_at.is_some());
    backup.keep_request().filter(|_| is_stored && backup.phase() != BackupPhase::Expired)
}

/// Whether the backup must be deleted from the store.
pub(super) fn delete(backup: &RedisBackup) -> bool {
    backup.has_delete_request()
        && backup.phase() > BackupPhase::Running
        && keep(backup) != Some(true)
        && backup.status.as_ref().is_some_and(|status| !status.kept)
}

pub(super) fn is_deleted(context: &Context<'_>, backup: &RedisBackup) -> bool {
    let state = context.observed.backups.state();
    delete(backup) && state.is_some_and(|state| state.deleted.contains(&backup.id()))
}

/// Why a request cannot be served, for a backup that is about to get this status.
pub(super) fn refusal(
    context: &Context<'_>,
    backup: &RedisBackup,
    status: &RedisBackupStatus,
) -> Option<String> {
    let keep = backup.keep_request().filter(|_| status.phase != BackupPhase::Expired);
    let deletes = backup.has_delete_request();
    if status.phase <= BackupPhase::Running || !deletes && keep.is_none_or(|one| one == status.kept)
    {
        return None;
    }
    let facts = &context.observed.backups;
    Some(if !is_in_store(context, status) {
        let why = "the cluster no longer uses this backup's directory";
        if deletes {
            format!("{why}; run {}", status.delete_command(&backup.id()))
        } else {
            format!("{why}, so no retention applies to it")
        }
    } else if deletes && keep.unwrap_or(status.kept) {
        "the backup is kept; first run kubectl holdfast keep-backup --clear".to_owned()
    } else if context.cluster.hibernate && facts.state().is_none() {
        "the cluster is hibernated; wake it first".to_owned()
    } else {
        return None;
    })
}
