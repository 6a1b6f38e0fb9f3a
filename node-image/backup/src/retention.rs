//! Deletes expired backups, and then every object that nothing refers to.
//!
//! References go first, so a crash leaves garbage and never a backup that cannot be restored.

use std::collections::{BTreeMap, BTreeSet};

use crate::archive::Archive;
use crate::audit::audit;
use crate::error::Result;
use crate::format::{LOG, Manifest, SNAPSHOTS, parse_segment_name};
use crate::store::Store;

/// Younger garbage is kept. It may belong to an agent that Kubernetes has not stopped yet.
pub(crate) const GRACE_MS: i64 = 3_600_000;
/// The most segments that one run deletes, to bound its memory.
const SEGMENTS_MAX: usize = 200_000;

/// Returns the intact backups that are left. The newest one and the newest restorable time never
/// expire. No backup may be running.
pub(crate) fn apply(
    store: &dyn Store,
    archive: &Archive,
    retention_ms: Option<i64>,
    now_ms: i64,
) -> Result<Vec<Manifest>> {
    let (mut backups, mut damaged) = audit(store, archive)?;
    let cutoff_ms = retention_ms.map_or(0, |retention_ms| now_ms - retention_ms);
    let old = backups.iter().take_while(|backup| backup.completed_ms < cutoff_ms).count();
    let expired = backups.drain(..old.min(backups.len().saturating_sub(1)));
    let expired = expired.chain(damaged.extract_if(.., |backup| backup.completed_ms < cutoff_ms));
    store.delete(&expired.map(|backup| Manifest::name(&backup.id)).collect::<Vec<_>>())?;

    let archived_ms = archive.publish(store)?.windows().last().map(|(_, last_ms)| *last_ms);
    let newest_ms = archived_ms.max(backups.last().map(|backup| backup.started_ms));
    let idle_ms = now_ms - GRACE_MS;
    archive.with_catalog(|catalog| catalog.trim(cutoff_ms.min(newest_ms.unwrap_or(0)), idle_ms));
    let chains = archive.publish(store)?.chains;

    let of_backups = backups
        .iter()
        .chain(&damaged)
        .flat_map(|backup| &backup.shards)
        .map(|shard| &shard.snapshot);
    let bases = chains.iter().flat_map(|chain| &chain.bases);
    let used: BTreeSet<&str> = of_backups.chain(bases).map(|one| one.id.as_str()).collect();
    let mut unused: BTreeMap<String, (i64, Vec<String>)> = BTreeMap::new();
    store.list(SNAPSHOTS, &mut |name, modified_ms| {
        if let Some(id) = name.split('/').nth(1).filter(|id| !used.contains(id)) {
            let (newest_ms, names) = unused.entry(id.to_owned()).or_default();
            *newest_ms = modified_ms.max(*newest_ms);
            names.push(name.to_owned());
        }
    })?;
    for (_, names) in unused.values().filter(|(newest_ms, _)| *newest_ms < idle_ms) {
        store.delete(names)?;
    }

    let mut garbage = Vec::new();
    store.list(LOG, &mut |name, modified_ms| {
        let Some((stream, segment)) = parse_segment_name(name) else { return };
        let is_used = chains.iter().flat_map(|chain| chain.ranges()).any(|(own, range)| {
            own == stream && segment.start < range.end && range.start < segment.end
        });
        if !is_used && modified_ms < idle_ms && garbage.len() < SEGMENTS_MAX {
            garbage.push(name.to_owned());
        }
    })?;
    store.delete(&garbage)?;
    Ok(backups)
}
