//! The objects that manifests and catalogs refer to. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::archive::Catalog;
use crate::format::{Manifest, Snapshot, parse_segment_name, snapshot_of};

#[derive(Default)]
pub(super) struct References {
    /// By ID.
    pub(super) snapshots: BTreeMap<String, Snapshot>,
    /// By stream, from the first offset that is used to the last.
    pub(super) streams: BTreeMap<String, Range<u64>>,
    /// The public keys for which these objects are encrypted.
    pub(super) keys: BTreeSet<String>,
}

impl References {
    pub(super) fn of(backups: &[&Manifest], catalogs: &[Catalog]) -> Self {
        let mut all = Self::default();
        let of_backups = backups.iter().flat_map(|backup| backup.snapshots());
        for snapshot in of_backups.chain(catalogs.iter().flat_map(Catalog::bases)) {
            all.keys.extend(snapshot.key.clone());
            all.snapshots.entry(snapshot.id.clone()).or_insert_with(|| snapshot.clone());
        }
        for chain in catalogs.iter().flat_map(|catalog| &catalog.chains) {
            all.keys.extend(chain.keys.keys().cloned());
            for (stream, range) in chain.ranges() {
                let used = all.streams.entry(stream.to_owned()).or_insert(range.clone());
                *used = used.start.min(range.start)..used.end.max(range.end);
            }
        }
        all
    }

    /// An object that is neither a part nor a segment is not ours to delete.
    pub(super) fn is_garbage(&self, name: &str) -> bool {
        if let Some((stream, segment)) = parse_segment_name(name) {
            let used = self.streams.get(stream);
            return used.is_none_or(|used| segment.end <= used.start || used.end <= segment.start);
        }
        snapshot_of(name).is_some_and(|id| !self.snapshots.contains_key(id))
    }
}
