//! Finds what a user has asked to restore.

use std::fmt;

use holdfast_wire::backup_agent::{Location, RecoveryJob};
use holdfast_wire::slot::{SLOTS, SlotSet};

use crate::archive::{ChainRange, History, SILENCE};
use crate::error::{Reason, Result};
use crate::format::{Manifest, SNAPSHOTS, ShardBackup};
use crate::meter::date;
use crate::store::{Bucket, Store};

pub(crate) enum Selection {
    Backup(Manifest),
    Time(History, i64),
}

impl fmt::Display for Selection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Backup(manifest) => write!(f, "backup {}", manifest.id),
            Self::Time(_, at_ms) => write!(f, "the archive at {}", date(*at_ms)),
        }
    }
}

impl Selection {
    /// Fails if the time is not archived yet.
    pub(crate) fn check_archived(&self, now_ms: i64) -> Result {
        match self {
            Self::Time(history, at_ms) => check_archived(history.catalog.end_ms(), *at_ms, now_ms),
            Self::Backup(_) => Ok(()),
        }
    }

    pub(super) fn segments<'a>(&'a self) -> Result<Vec<ChainRange<'a>>> {
        match self {
            Self::Backup(Manifest { shards, .. }) => {
                let all = shards.iter().fold(SlotSet::new(), |all, shard| all.union(&shard.slots));
                let count: usize = shards.iter().map(|shard| usize::from(shard.slots.len())).sum();
                if all.len() != SLOTS || count != usize::from(SLOTS) {
                    return Reason::CorruptObject
                        .fail(format!("{self} does not have each slot once"));
                }
                let segment = |one: &'a ShardBackup| ChainRange {
                    slots: one.slots.clone(),
                    base: &one.snapshot,
                    replay: None,
                };
                Ok(shards.iter().map(segment).collect())
            }
            Self::Time(History { catalog, .. }, at_ms) => catalog.plan(*at_ms).ok_or_else(|| {
                let mut windows = catalog.windows();
                windows.sort_by_key(|(from, to)| from.abs_diff(*at_ms).min(to.abs_diff(*at_ms)));
                let windows =
                    windows.iter().map(|(from, to)| format!("{} to {}", date(*from), date(*to)));
                Reason::OutsideWindow.error(format!(
                    "targetTime {} cannot be restored; choose a time in one of these windows: {}",
                    date(*at_ms),
                    listed(windows)
                ))
            }),
        }
    }
}

/// Fails if an archive that ends at `end_ms` is still being written, and will reach `at_ms` soon.
fn check_archived(end_ms: Option<i64>, at_ms: i64, now_ms: i64) -> Result {
    let is_near = |ms: i64| ms.abs_diff(now_ms) <= SILENCE.as_millis() as u64;
    let is_open = |end_ms: &i64| is_near(*end_ms) && is_near(at_ms);
    let Some(end_ms) = end_ms.filter(is_open).filter(|end_ms| *end_ms < at_ms) else {
        return Ok(());
    };
    Reason::AwaitingArchive.fail(format!(
        "waiting for the archive to reach targetTime {}; it ends at {}, and an idle source uploads \
         every 6 minutes. If the source is gone, choose that time or an earlier one",
        date(at_ms),
        date(end_ms)
    ))
}

fn listed(items: impl IntoIterator<Item = String>) -> String {
    let items: Vec<String> = items.into_iter().take(8).collect();
    if items.is_empty() { "(none)".to_owned() } else { items.join(", ") }
}

/// The directories of clusters in a store, `NAME.NAMESPACE.ID`. It is an error if there is none.
pub(crate) fn clusters(location: &Location) -> Result<Vec<String>> {
    let (all, url) = (Bucket::new(location)?.directories()?, &location.url);
    let (clusters, others): (Vec<_>, _) =
        all.into_iter().partition(|directory| directory.split('.').count() == 3);
    if !clusters.is_empty() {
        return Ok(clusters);
    }
    let is_inside = others.iter().any(|directory| directory == SNAPSHOTS);
    Reason::BackupNotFound.fail(if is_inside {
        format!("{url} is the directory of one cluster; leave out the last part of the URL")
    } else {
        let others = listed(others);
        format!("{url} has no backups; use the URL of backup.destination. It contains: {others}")
    })
}

/// The store within the one directory that the job means.
pub(crate) fn find_cluster(job: &RecoveryJob, now_ms: i64) -> Result<Bucket> {
    let (all, url) = (clusters(&job.location)?, &job.location.url);
    let open = |directory: &str| Ok(Bucket::new(&job.location)?.within(directory));
    let start = job.cluster.as_ref().map_or_default(|name| format!("{name}."));
    let found: Vec<&String> =
        all.iter().filter(|one| format!("{one}.").starts_with(&start)).collect();
    let name = |directory: &'_ str| directory.rsplit_once('.').unwrap_or_default().0.to_owned();
    match found.as_slice() {
        [directory] => open(directory),
        [] => Reason::BackupNotFound.fail(format!(
            "{url} has no backups of that cluster; its clusters are: {}",
            listed(all)
        )),
        [first, rest @ ..] if rest.iter().all(|other| name(other) == name(first)) => {
            let stores: Vec<Bucket> = found.iter().map(|one| open(one)).collect::<Result<_>>()?;
            let histories = found.iter().zip(&stores).map(|(name, one)| (*name, one as &dyn Store));
            open(choose(histories.collect(), job, now_ms)?)
        }
        _ => Reason::BackupNotFound.fail(format!(
            "{url} has several clusters; set cluster to one of: {}",
            listed(found.into_iter().cloned())
        )),
    }
}

/// A cluster that was created again has several histories. Returns the only one that has the time
/// or the backup. The newest is never assumed, because it may be the empty one after an accident.
fn choose<'a>(
    histories: Vec<(&'a String, &dyn Store)>,
    job: &RecoveryJob,
    now_ms: i64,
) -> Result<&'a String> {
    let (mut fitting, mut summaries, mut end_ms) = (Vec::new(), Vec::new(), None);
    for (directory, store) in histories {
        let (catalog, ids) = (History::read(store)?.history.catalog, store.backup_ids()?);
        let windows = catalog.windows();
        let fits = match (job.target_ms, job.backup.as_deref()) {
            (Some(at_ms), _) => catalog.plan(whole_second(at_ms)).is_some(),
            (None, None) if !windows.is_empty() => true,
            (None, backup) => ids.iter().any(|(id, _)| is_meant(id, backup)),
        };
        end_ms = end_ms.max(catalog.end_ms());
        fitting.extend(fits.then_some(directory));
        let archive = windows.first().zip(windows.last()).map(|((from_ms, _), (_, to_ms))| {
            format!(", archive from {} to {}", date(*from_ms), date(*to_ms))
        });
        summaries.push(format!(
            "{directory} ({} backups{})",
            ids.len(),
            archive.unwrap_or_default()
        ));
    }
    let summaries = listed(summaries);
    match (fitting.as_slice(), job.target_ms) {
        ([directory], _) => Ok(directory),
        ([], Some(at_ms)) => {
            check_archived(end_ms, whole_second(at_ms), now_ms)?;
            Reason::OutsideWindow.fail(format!(
                "no history of that cluster has targetTime {}; there are: {summaries}",
                date(at_ms)
            ))
        }
        ([], None) => Reason::BackupNotFound
            .fail(format!("no history of that cluster has such a backup; there are: {summaries}")),
        _ => Reason::BackupNotFound.fail(format!(
            "several histories of that cluster fit; set cluster to one of: {summaries}"
        )),
    }
}

fn whole_second(at_ms: i64) -> i64 {
    at_ms - at_ms.rem_euclid(1000)
}

/// Whether a backup has this name or ID. Without one, each backup is meant.
pub(crate) fn is_meant(id: &str, backup: Option<&str>) -> bool {
    backup.is_none_or(|name| id == name || id.rsplit_once('.').is_some_and(|(own, _)| own == name))
}

/// Without a backup and a time, selects the newest state that the store has.
pub(crate) fn select(
    store: &dyn Store,
    backup: Option<&str>,
    target_ms: Option<i64>,
) -> Result<Selection> {
    if let Some(at_ms) = target_ms.map(whole_second) {
        let mut found = History::read(store)?;
        if found.history.catalog.plan(at_ms).is_none() {
            if found.history.catalog.end_ms() < Some(at_ms) {
                found.unreadable.map_or(Ok(()), Err)?;
            }
            // The time may be before the damage. If it is not, the error names the object.
            let mut whole = found.history.catalog.clone();
            whole.chains.iter_mut().for_each(|chain| chain.unusable.clear());
            if whole.plan(at_ms).is_some() {
                found.history.catalog = whole;
            }
        }
        return Ok(Selection::Time(found.history, at_ms));
    }
    let all: Vec<String> = store.backup_ids()?.into_iter().map(|(id, _)| id).collect();
    let newest = store.manifests(all.iter().filter(|id| is_meant(id, backup)))?.pop();
    let history = match backup {
        Some(_) => History::default(),
        None => {
            let found = History::read(store)?;
            found.unreadable.map_or(Ok(found.history), Err)?
        }
    };
    match (history.catalog.end_ms(), newest) {
        (Some(at_ms), newest) if newest.as_ref().is_none_or(|one| one.started_ms < at_ms) => {
            Ok(Selection::Time(history, at_ms))
        }
        (_, Some(manifest)) => Ok(Selection::Backup(manifest)),
        _ => Reason::BackupNotFound.fail(format!(
            "no such backup; the complete backups are: {}",
            listed(all.into_iter().rev())
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_waited_for_only_after_the_end_of_an_archive_that_goes_on() {
        let waits =
            |at_s: i64, now_s: i64| check_archived(Some(0), at_s * 1000, now_s * 1000).is_err();
        assert_eq!([waits(1, 400), waits(0, 400), waits(1, 500)], [true, false, false]);
        assert!(!waits(3600, 1), "a mistake in the time zone");
    }
}
