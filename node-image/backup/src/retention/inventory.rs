//! The manifests in the store. Each is read once, so that a run does not cost by the backup.

use std::collections::{BTreeMap, BTreeSet};

use crate::error::Result;
use crate::format::{Manifest, to_document};
use crate::store::Store;

#[derive(Default)]
pub(super) struct Inventory {
    /// By ID, each manifest with the time at which it was written.
    known: BTreeMap<String, (Option<i64>, Manifest)>,
    is_loaded: bool,
    /// The backups that have appeared since their snapshots were last looked for. A replaced agent
    /// may complete a backup long after its snapshots were deleted.
    pub(super) unchecked: BTreeSet<String>,
}

impl Inventory {
    /// Oldest first.
    pub(super) fn backups(&self) -> Vec<&Manifest> {
        let mut all: Vec<&Manifest> = self.known.values().map(|(_, backup)| backup).collect();
        all.sort_by_key(|backup| backup.started_ms);
        all
    }

    pub(super) fn has(&self, id: &str) -> bool {
        self.known.contains_key(id)
    }

    /// Adds a backup that this agent has completed.
    pub(super) fn add(&mut self, backup: Manifest) {
        self.known.insert(backup.id.clone(), (None, backup));
    }

    /// Fails on any doubt: a snapshot whose manifest is overlooked would count as garbage.
    pub(super) fn refresh(&mut self, store: &dyn Store) -> Result {
        let listed: BTreeMap<String, i64> = store.backup_ids()?.into_iter().collect();
        let is_changed = |id: &&String| {
            self.known
                .get(*id)
                .is_none_or(|(at_ms, _)| at_ms.is_none() || at_ms.as_ref() != listed.get(*id))
        };
        let changed: BTreeSet<String> =
            listed.keys().chain(self.known.keys()).filter(is_changed).cloned().collect();
        let read = store.manifests(&changed)?;
        let is_new = |backup: &&Manifest| {
            self.is_loaded && self.known.get(&backup.id).is_none_or(|(_, known)| known != *backup)
        };
        self.unchecked.extend(read.iter().filter(is_new).map(|backup| backup.id.clone()));
        self.known.retain(|id, _| !changed.contains(id));
        let entry =
            |backup: Manifest| (backup.id.clone(), (listed.get(&backup.id).copied(), backup));
        self.known.extend(read.into_iter().map(entry));
        self.is_loaded = true;
        Ok(())
    }

    /// Exempts a backup from retention, or ends that.
    pub(super) fn keep(&mut self, store: &dyn Store, id: &str, is_kept: bool) -> Result {
        if let Some((_, known)) = self.known.get(id).filter(|(_, one)| one.is_kept != is_kept) {
            let (name, backup) = (Manifest::name(id), Manifest { is_kept, ..known.clone() });
            store.put(&name, to_document(&name, &backup)?)?;
            self.add(backup);
        }
        Ok(())
    }

    /// Deletes manifests. Only those that are then no longer listed count as gone.
    pub(super) fn delete(&mut self, store: &dyn Store, ids: &BTreeSet<String>) -> Result {
        store.delete(&ids.iter().map(|id| Manifest::name(id)).collect::<Vec<_>>())?;
        let listed: BTreeSet<String> = store.backup_ids()?.into_iter().map(|(id, _)| id).collect();
        self.known.retain(|id, _| !ids.contains(id) || listed.contains(id));
        Ok(())
    }
}
