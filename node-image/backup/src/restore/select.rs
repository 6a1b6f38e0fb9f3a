//! Finds what a user has asked to restore.

use std::fmt;

use holdfast_wire::backup_agent::RecoveryJob;
use holdfast_wire::slot::{SLOTS, SlotSet};

use crate::archive::{Catalog, Piece};
use crate::error::{Reason, Result};
use crate::format::{CATALOG, Manifest, ShardBackup};
use crate::meter::date;
use crate::store::{Bucket, Store};

pub(crate) enum Selection {
    Backup(Manifest),
    Time(Catalog, i64),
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
    pub(super) fn pieces<'a>(&'a self) -> Result<Vec<Piece<'a>>> {
        match self {
            Self::Backup(Manifest { shards, .. }) => {
                let all = shards.iter().fold(SlotSet::new(), |all, shard| all.union(&shard.slots));
                let count: usize = shards.iter().map(|shard| usize::from(shard.slots.len())).sum();
                if all.len() != SLOTS || count != usize::from(SLOTS) {
                    return Reason::CorruptObject
                        .fail(format!("{self} does not have each slot once"));
                }
                let piece = |one: &'a ShardBackup| Piece {
                    slots: one.slots.clone(),
                    base: &one.snapshot,
                    replay: None,
                };
                Ok(shards.iter().map(piece).collect())
            }
            Self::Time(catalog, at_ms) => catalog.plan(*at_ms).ok_or_else(|| {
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

fn listed(items: impl IntoIterator<Item = String>) -> String {
    let items: Vec<String> = items.into_iter().take(8).collect();
    if items.is_empty() { "(none)".to_owned() } else { items.join(", ") }
}

/// The store within the one directory, `NAME.NAMESPACE.ID`, that the job means.
pub(crate) fn find_cluster(job: &RecoveryJob) -> Result<Bucket> {
    let bucket = Bucket::new(&job.location)?;
    let mut all = bucket.directories()?;
    all.retain(|directory| directory.split('.').count() == 3);
    let start = job.cluster.as_ref().map(|name| format!("{name}.")).unwrap_or_default();
    let found: Vec<String> =
        all.iter().filter(|one| format!("{one}.").starts_with(&start)).cloned().collect();
    let url = &job.location.url;
    match found.as_slice() {
        [directory] => Ok(bucket.within(directory)),
        [] => Reason::BackupNotFound.fail(format!(
            "{url} has no backups of that cluster; its clusters are: {}",
            listed(all)
        )),
        _ => Reason::BackupNotFound
            .fail(format!("{url} has several clusters; set cluster to one of: {}", listed(found))),
    }
}

/// Without a backup and a time, selects the newest state that the store has.
pub(crate) fn select(
    store: &dyn Store,
    backup: Option<&str>,
    target_ms: Option<i64>,
) -> Result<Selection> {
    let catalog = || store.document::<Catalog>(CATALOG).map(Option::unwrap_or_default);
    if let Some(at_ms) = target_ms {
        let (mut catalog, at_ms) = (catalog()?, at_ms - at_ms.rem_euclid(1000));
        if catalog.plan(at_ms).is_none() {
            // The time may be before the damage. If it is not, the error names the object.
            catalog.chains.iter_mut().for_each(|chain| chain.unusable.clear());
        }
        return Ok(Selection::Time(catalog, at_ms));
    }
    let all = store.backup_ids()?;
    let is_meant = |id: &&String| {
        backup.is_none_or(|name| {
            *id == name || id.rsplit_once('.').is_some_and(|(own, _)| own == name)
        })
    };
    let newest = store.manifests(&all.iter().filter(is_meant).cloned().collect::<Vec<_>>())?.pop();
    let catalog = if backup.is_none() { catalog()? } else { Catalog::default() };
    match (catalog.windows().pop(), newest) {
        (Some((_, at_ms)), newest) if newest.as_ref().is_none_or(|one| one.started_ms < at_ms) => {
            Ok(Selection::Time(catalog, at_ms))
        }
        (_, Some(manifest)) => Ok(Selection::Backup(manifest)),
        _ => Reason::BackupNotFound.fail(format!(
            "no such backup; the complete backups are: {}",
            listed(all.into_iter().rev())
        )),
    }
}
