//! Reports on backups and continuous archiving.

use holdfast_wire::backup_agent::{Failure, State};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt;

use super::ConditionType;
use super::conditions::{Facts, Judgement, no, yes};
use super::events::{EventNote, note};
use super::verdict::Verdict;
use crate::api::{BackupPhase, BackupStatus, BootstrapStage, RecoveryWindow, ms_of, second_of};
use crate::facts::Observed;
use crate::plan::backup::{due, has_agent};
use crate::plan::{BackupStep, Step};
use crate::resources::backup_directory;

const WINDOWS_MAX: usize = 16;
const LAG_MS_MAX: i64 = 30_000;
/// Final marks that precede the last pod's end by more than this are from an earlier shutdown.
const EXIT_MS_MAX: i64 = 300_000;
pub(super) const INCOMPLETE: &str = "ArchiveIncomplete";

/// The agent's failures that need the user.
pub(super) const LASTING: [&str; 13] = [
    "AccessDenied",
    "AgentTooSmall",
    "BackupNotFound",
    "BucketNotFound",
    "ContentMismatch",
    "CorruptObject",
    "InvalidSettings",
    "MissingObject",
    "OutsideWindow",
    "SourceLostData",
    "StoreFull",
    "TargetTooSmall",
    "UnsupportedData",
];

pub(super) fn failed(failure: &Failure) -> Judgement {
    let mut known =
        LASTING.into_iter().chain(["AwaitingArchive", "SourceUnavailable", "StoreUnavailable"]);
    (
        false,
        known.find(|one| *one == failure.reason).unwrap_or("ClusterUnavailable"),
        failure.message.clone(),
    )
}

/// The time before which every write can be restored.
fn archived_ms(state: &State) -> Option<i64> {
    state.windows.last().map(|(_, to_ms)| state.archived_ms.unwrap_or(*to_ms))
}

impl Facts<'_, '_> {
    /// Why the agent reports nothing, or the failure of the first of these activities that has one.
    fn agent_problem(&self, activities: &[&str]) -> Option<Judgement> {
        let facts = &self.observed.backups;
        match facts.state() {
            _ if self.is_stopping() => Some(no("Hibernated", "the cluster is hibernated")),
            _ if self.cluster.backups.stage != BootstrapStage::Completed => {
                Some(no("Starting", "backups begin when the restore or the import is complete"))
            }
            _ if self.cluster.standby.lacks_first_copy() => {
                Some(no("Starting", "backups begin when the standby's first copy is complete"))
            }
            None => Some((false, "AgentUnavailable", facts.silence())),
            Some(state) => activities.iter().find_map(|name| state.failures.get(*name)).map(failed),
        }
    }

    pub(super) fn backup_ready(&self) -> Judgement {
        let facts = &self.observed.backups;
        let last = facts.objects.iter().rfind(|backup| backup.phase() > BackupPhase::Running);
        let last = last.and_then(|backup| Some((backup.name_any(), backup.status.as_ref()?)));
        self.agent_problem(&["store", "upload", "keys"]).unwrap_or_else(|| match last {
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

    /// A hibernation waits for the agent only so long. What it left undone stays in the condition.
    pub(super) fn unless_archive_is_incomplete(
        &self,
        new: Verdict,
        standing: &[Condition],
    ) -> Verdict {
        let old = new.kind.find(standing);
        let is_gone = self.is_stopping() && !has_agent(self.cluster, self.observed);
        let is_silent = self.is_stopping() && self.observed.backups.state().is_none();
        match old.filter(|_| new.kind == ConditionType::ContinuousArchiving && is_silent) {
            None => new,
            Some(old) if ["Archiving", "Hibernated", "Starting"].contains(&&*old.reason) => new,
            Some(old) if old.reason == INCOMPLETE => {
                Verdict { reason: INCOMPLETE, message: old.message.clone(), ..new }
            }
            Some(old) if is_gone => {
                let message = format!(
                    "the archive may lack the last writes before the hibernation; keep the \
                     volumes until the cluster has woken and archives again. The cause: {}",
                    old.message
                );
                Verdict { reason: INCOMPLETE, message, ..new }
            }
            Some(old) => Verdict { reason: "ArchiveLagging", message: old.message.clone(), ..new },
        }
    }

    pub(super) fn continuous_archiving(&self) -> Judgement {
        if let Some(state) = self.observed.backups.state()
            && self.is_stopping()
            && self.observed.pods.is_empty()
        {
            let gone_ms = self.observed.at_ms - self.observed.without_pods_ms() as i64;
            let is_old = archived_ms(state).is_some_and(|to_ms| to_ms < gone_ms - EXIT_MS_MAX);
            return match state.failures.get("upload") {
                Some(failure) => failed(failure),
                None if state.is_behind => {
                    no("ArchiveLagging", "the last writes are not stored yet")
                }
                None if state.is_unfinished || is_old => {
                    no("ArchiveLagging", "the agent has not read the end of every shard's stream")
                }
                None => no("Hibernated", "the cluster is hibernated"),
            };
        }
        let last = self.observed.backups.state().and_then(archived_ms);
        if last.is_some_and(|to_ms| self.observed.at_ms.saturating_sub(to_ms) <= LAG_MS_MAX) {
            return yes("Archiving", "the archive is at most 30 s behind");
        }
        self.agent_problem(&["upload", "store", "nodes", "base", "stream", "keys"]).unwrap_or_else(
            || match last {
                Some(to_ms) => (
                    false,
                    "ArchiveLagging",
                    format!("no time after {} can be restored yet", second_of(to_ms)),
                ),
                None => no("Starting", "the first snapshots are being taken"),
            },
        )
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
            status.archived_until = archived_ms(state).map(second_of);
        }
        let last = status.archived_until.as_ref().or(status.windows.last().map(|last| &last.to));
        let last = last.filter(|_| is_continuous && !self.is_stopping());
        status.archive_lag_seconds = last.and_then(|to| Some((now_ms - ms_of(to)?).max(0) / 1000));
        Some(status)
    }
}

/// Warns of each period that cannot be restored, unless the last status showed it already.
/// Retention explains the loss of the times before `cutoff_ms`.
pub(super) fn gap_events(
    old: Option<&BackupStatus>,
    new: Option<&BackupStatus>,
    cutoff_ms: i64,
) -> Vec<EventNote> {
    fn gaps(windows: &[RecoveryWindow]) -> impl Iterator<Item = (&String, &String)> {
        windows.iter().zip(windows.iter().skip(1)).map(|(a, b)| (&a.to, &b.from))
    }
    let Some((old, new)) = new.map(|new| (old.map_or(&[][..], |old| &old.windows), &new.windows))
    else {
        return Vec::new();
    };
    // The store may have lost the oldest times, or all of them. The agent's clock may be ahead.
    let cutoff = second_of(cutoff_ms + LAG_MS_MAX);
    let retained = old.iter().find(|one| one.to > cutoff).filter(|_| new.len() < WINDOWS_MAX);
    let end = old.last().map(|last| &last.to);
    let from = retained.map(|first| (&first.from).max(&cutoff)).or(end);
    let before = from.zip(new.first().map(|first| &first.from).or(end));
    let all = before.into_iter().chain(gaps(new)).filter(|(from, to)| from < to);
    all.filter(|(from, to)| !gaps(old).any(|known| known.0 <= *from && *to <= known.1))
        .map(|(from, to)| {
            let text =
                format!("the archive has a gap: no time between {from} and {to} can be restored");
            note(true, "ArchiveGap", text)
        })
        .collect()
}

/// The event for a step that has ended a backup, refused a request, or removed the agent's pod.
pub(super) fn event(step: &Step, observed: &Observed) -> Option<EventNote> {
    let facts = &observed.backups;
    let Step::Backup(step) = step else { return None };
    let before = |name: &String| facts.objects.iter().find(|backup| backup.name_any() == *name);
    let (name, status) = match &**step {
        BackupStep::Status(name, _, status) => (name, status),
        BackupStep::ReplaceAgent(name, uid) if observed.placement.overdue_pods.contains(uid) => {
            let text = format!("force-deleted pod {name}: its kubelet does not respond");
            return Some(note(true, "PodForceDeleted", text));
        }
        BackupStep::Delete(name, _) if before(name)?.has_delete_request() => {
            let text = format!("RedisBackup {name}: deleted from the store at a user's request");
            return Some(note(false, "BackupDeleted", text));
        }
        _ => return None,
    };
    if before(name).is_some_and(|old| old.phase() == status.phase) {
        let text = format!("RedisBackup {name}: {}", status.refusal.as_ref()?);
        return Some(note(true, "BackupRequestRefused", text));
    }
    let text = format!("RedisBackup {name}: {}", status.message);
    match status.phase {
        BackupPhase::Failed => Some(note(true, "BackupFailed", text)),
        BackupPhase::Completed => Some(note(false, "BackupCompleted", text)),
        _ => None,
    }
}
