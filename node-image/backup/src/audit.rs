//! Finds what the store has lost, so that the status promises only what can be restored.
//!
//! It deletes nothing, and forgets nothing: the user may put the objects back.

use std::collections::{BTreeMap, BTreeSet};

use crate::archive::{Archive, Chain};
use crate::error::Result;
use crate::format::{LOG, Manifest, SNAPSHOTS, Snapshot, parse_segment_name};
use crate::store::Store;

/// Marks the bases that cannot be used. Returns the intact backups and the damaged ones.
pub(crate) fn audit(
    store: &dyn Store,
    archive: &Archive,
) -> Result<(Vec<Manifest>, Vec<Manifest>)> {
    let (backups, catalog) = (store.manifests(&store.backup_ids()?)?, archive.publish(store)?);
    let mut parts: BTreeMap<String, u32> = BTreeMap::new();
    store.list(SNAPSHOTS, &mut |name, _| {
        *parts.entry(name.split('/').nth(1).unwrap_or_default().to_owned()).or_default() += 1;
    })?;
    let is_intact = |one: &Snapshot| {
        parts.get(&one.id) >= Some(&one.parts) && !catalog.corrupt.contains(&one.id)
    };
    let mut unusable = BTreeSet::new();
    for chain in &catalog.chains {
        let from = complete_from(store, chain)?;
        for base in chain.bases.iter().filter(|base| base.offset < from || !is_intact(base)) {
            tracing::warn!("Snapshot {} or the stream after it is damaged in the store.", base.id);
            unusable.insert(&base.id);
        }
    }
    archive.with_catalog(|catalog| {
        for chain in &mut catalog.chains {
            let ids = chain.bases.iter().map(|base| &base.id);
            chain.unusable = ids.filter(|id| unusable.contains(id)).cloned().collect();
        }
    });
    Ok(backups
        .into_iter()
        .partition(|backup| backup.shards.iter().all(|one| is_intact(&one.snapshot))))
}

/// The offset from which no segment of a chain is missing.
fn complete_from(store: &dyn Store, chain: &Chain) -> Result<u64> {
    let mut from = 0;
    for (stream, range) in chain.ranges() {
        let (mut segments, mut reached) = (Vec::new(), range.end.min(chain.end));
        store.list(&format!("{LOG}/{stream}"), &mut |name, _| {
            segments.extend(parse_segment_name(name).map(|(_, segment)| segment));
        })?;
        segments.sort_unstable_by_key(|segment| segment.end);
        while let Some(segment) = segments.pop_if(|segment| segment.end >= reached) {
            reached = reached.min(segment.start);
        }
        if reached > range.start {
            from = reached;
        }
    }
    Ok(from)
}
