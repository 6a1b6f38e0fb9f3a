//! Reports on backups and continuous archiving.

use holdfast_wire::backup_agent::Failure;
use kube::ResourceExt;

use super::conditions::{Facts, Judgement, no, yes};
use super::events::{EventNote, note};
use crate::api::{BackupPhase, BackupStatus, BootstrapStage, RecoveryWindow, ms_of, second_of};
use crate::plan::backup::due;
use crate::plan::{BackupStep, Step};
use crate::resources::backup_directory;

const WINDOWS_MAX: usize = 16;
const LAG_MS_MAX: i64 = 30_000;

/// The agent's failures that need the user.
pub(super) const LASTING: [&str; 10] = [
    "AccessDenied",
    "BackupNotFound",
    "BucketNotFound",
    "ContentMismatch",
    "CorruptObject",
    "InvalidSettings",
    "MissingObject",
    "OutsideWindow",
    "TargetTooSmall",
    "UnsupportedData",
];

pub(super) fn failed(failure: &Failure) -> Judgement {
    let mut known = LASTING.into_iter().chain(["SourceUnavailable", "StoreUnavailable"]);
    (
        false,
        known.find(|one| *one == failure.reason).unwrap_or("ClusterUnavailable"),
        failure.message.clone(),
    )
}

impl Facts<'_, '_> {
    /// Why the agent reports nothing, or the failure of the first of these activities that has one.
    fn agent_problem(&self, activities: &[&str]) -> Option<Judgement> {
        let facts = &self.observed.backups;
        match facts.state() {
            _ if self.cluster.hibernate => Some(no("Hibernated", "the cluster is hibernated")),
            _ if self.cluster.backups.stage != BootstrapStage::Completed => {
                Some(no("Starting", "backups begin when the restore or the import is complete"))
            }
            None => Some((false, "AgentUnavailable", facts.silence())),
            Some(state) => activities.iter().find_map(|name| state.failures.get(*name)).map(failed),
        }
    }

    pub(super) fn backup_ready(&self) -> Judgement {
        let facts = &self.observed.backups;
        let last = facts.objects.iter().rfind(|backup| backup.phase() > BackupPhase::Running);
        let last = last.and_then(|backup| Some((backup.name_any(), backup.status.as_ref()?)));
        self.agent_problem(&["store", "upload"]).unwrap_or_else(|| match last {
            Some((name, status)) if status.phase == BackupPhase::Failed => {
                (false, "LastBackupFailed", format!("RedisBackup {name}: {}", status.message))
            }
            _ if facts.state().is_none_or(|state| state.backups.is_none()) => {
                no("Starting", "reading the store")
            }
            _ => {
                yes("StoreReachable", "the store is reachable, and the last backup has not failed")
            }
        })
    }

    pub(super) fn continuous_archiving(&self) -> Judgement {
        let last = self.observed.backups.state().and_then(|state| state.windows.last());
        if last.is_some_and(|(_, to_ms)| self.observed.at_ms.saturating_sub(*to_ms) <= LAG_MS_MAX) {
            return yes("Archiving", "the archive is at most 30 s behind");
        }
        self.agent_problem(&["upload", "store", "nodes", "base", "stream"]).unwrap_or_else(|| {
            match last {
                Some((_, to_ms)) => (
                    false,
                    "ArchiveLagging",
                    format!("no time after {} can be restored yet", second_of(*to_ms)),
                ),
                None => no("Starting", "the first snapshots are being taken"),
            }
        })
    }

    pub(super) fn backup_status(
        &self,
        standing: Option<&BackupStatus>,
        cluster_id: &str,
    ) -> Option<BackupStatus> {
        let (settings, facts, now_ms) =
            (&self.cluster.backups, &self.observed.backups, self.observed.at_ms);
        let is_continuous = settings.backup.as_ref()?.continuous;
        let mut status = standing.cloned().unwrap_or_default();
        status.directory = backup_directory(self.cluster, cluster_id);
        if let Some((time, name)) = due(self.cluster, now_ms)
            && facts.objects.iter().any(|backup| backup.name_any() == name)
        {
            (status.last_schedule_time, status.last_scheduled) = (Some(time), Some(name));
        }
        if let Some(stored) = facts.state().and_then(|state| state.backups.as_ref()) {
            status.last_backup_time =
                stored.values().map(|one| one.started_ms).max().map(second_of);
        }
        if let Some(state) =
            facts.state().filter(|one| one.backups.is_some() || !one.windows.is_empty())
        {
            let newest = state.windows.iter().rev().take(WINDOWS_MAX).rev();
            status.windows = newest
                .map(|(from, to)| RecoveryWindow { from: second_of(*from), to: second_of(*to) })
                .collect();
        }
        let last = status.windows.last().filter(|_| is_continuous && !self.cluster.hibernate);
        status.archive_lag_seconds =
            last.and_then(|last| Some((now_ms - ms_of(&last.to)?).max(0) / 1000));
        Some(status)
    }
}

/// The event for a step that has ended a backup.
pub(super) fn event(step: &Step) -> Option<EventNote> {
    let Step::Backup(step) = step else { return None };
    let BackupStep::Status(name, _, status) = &**step else { return None };
    let text = format!("RedisBackup {name}: {}", status.message);
    match status.phase {
        BackupPhase::Failed => Some(note(true, "BackupFailed", text)),
        BackupPhase::Completed if status.progress.is_none() && status.verification.is_none() => {
            Some(note(false, "BackupCompleted", text))
        }
        _ => None,
    }
}
