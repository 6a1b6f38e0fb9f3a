//! Creates the RedisBackups of `spec.backup.schedule`, retries them, and removes old ones.

use kube::ResourceExt;

use super::{BackupStep, uid};
use crate::api::{BackupPhase, LABEL_SCHEDULED, RedisBackup, ms_of, second_of};
use crate::plan::Context;
use crate::validate::{ValidatedCluster, fnv64};

/// How many failed RedisBackups of the schedule are kept.
const FAILED_KEPT: usize = 3;

/// The time from a failure to the first retry. It doubles up to the maximum.
const RETRY_MS: i64 = 30_000;
const RETRY_MS_MAX: i64 = 3_600_000;

/// The time and the name of the RedisBackup that is due, such as `cache-20260501-0300-1f6e`. A new
/// store and a recreated cluster give another name, so that they get a backup at once.
pub(crate) fn due(cluster: &ValidatedCluster, now_ms: i64) -> Option<(String, String)> {
    let time = second_of(cluster.backups.due_ms(now_ms)?);
    let location = cluster.backups.backup.as_ref()?.destination.store_id();
    let suffix = fnv64(format!("{}{location}", cluster.uid).as_bytes()) as u16;
    let name = format!(
        "{}-{:.13}-{suffix:04x}",
        cluster.name,
        time.replace(['-', ':'], "").replace('T', "-")
    );
    Some((time, name))
}

pub(super) fn plan(context: &Context<'_>, steps: &mut Vec<BackupStep>) {
    let all = &context.observed.backups.objects;
    let scheduled =
        || all.iter().rev().filter(|backup| backup.labels().contains_key(LABEL_SCHEDULED));
    // Backups that take longer than the interval must not pile up.
    if !context.cluster.hibernate && scheduled().all(|one| one.phase() > BackupPhase::Running) {
        steps.extend(next(context).map(BackupStep::Create));
    }
    let of = |phase| {
        scheduled().filter(move |backup| backup.phase() == phase && !backup.has_delete_request())
    };
    let old = of(BackupPhase::Expired).chain(of(BackupPhase::Failed).skip(FAILED_KEPT));
    steps.extend(old.map(|backup| BackupStep::Delete(backup.name_any(), uid(backup))));
}

/// The name of the RedisBackup to create now. A retry's name ends with `-retry` and its number.
fn next(context: &Context<'_>) -> Option<String> {
    let (now_ms, all) = (context.observed.at_ms, &context.observed.backups.objects);
    let (_, name) = due(context.cluster, now_ms)?;
    let number = |backup: &RedisBackup| match backup.name_any().strip_prefix(&name)? {
        "" => Some(0),
        suffix => suffix.strip_prefix("-retry")?.parse::<u16>().ok(),
    };
    let attempts = all.iter().filter_map(|backup| Some((number(backup)?, backup)));
    let Some((retries, last)) = attempts.max_by_key(|(number, _)| *number) else {
        return Some(name).filter(|name| context.cluster.backups.scheduled.as_ref() != Some(name));
    };
    let failed = last.status.as_ref().filter(|status| status.phase == BackupPhase::Failed)?;
    let failed_ms = failed.failed_at.as_deref().and_then(ms_of).unwrap_or(0);
    let delay_ms = (RETRY_MS << retries.min(10)).min(RETRY_MS_MAX);
    let retry = retries.checked_add(1)?;
    (now_ms >= failed_ms + delay_ms).then(|| format!("{name}-retry{retry}"))
}
