//! The objects that have lost their references, and their deletion in bounded batches.

use std::collections::{BTreeMap, BTreeSet};

use super::references::References;
use crate::error::Result;
use crate::format::{LOG, Snapshot};
use crate::store::{PAGE, Store};

/// The most objects that one proof covers.
const BATCH: usize = 5 * PAGE;
/// The most batches in one run. Backups that wait go before the next.
const BATCHES_MAX: usize = 4;

#[derive(Default)]
pub(super) struct Garbage {
    pub(super) names: BTreeSet<String>,
    /// The streams that were trimmed, each with the last name that was listed.
    streams: BTreeMap<String, String>,
}

impl Garbage {
    /// Adds what `before` refers to, and `after` does not.
    pub(super) fn add(&mut self, before: &References, after: &References) {
        let dropped =
            before.snapshots.values().filter(|one| !after.snapshots.contains_key(&one.id));
        self.names.extend(dropped.flat_map(Snapshot::part_names));
        let trimmed = before.streams.iter().filter(|(id, all)| after.streams.get(*id) != Some(all));
        self.streams.extend(trimmed.map(|(id, _)| (id.clone(), String::new())));
    }

    /// `prove` fails, or returns all references as they are now. True if nothing is left.
    pub(super) fn delete(
        &mut self,
        store: &dyn Store,
        used: &References,
        prove: impl Fn() -> Result<References>,
    ) -> Result<bool> {
        for _ in 0..BATCHES_MAX {
            self.list_segments(store, used)?;
            if self.names.is_empty() {
                return Ok(true);
            }
            let used = prove()?;
            self.names.retain(|name| used.is_garbage(name));
            let batch: Vec<String> = self.names.iter().take(BATCH).cloned().collect();
            store.delete(&batch)?;
            self.names = self.names.iter().skip(BATCH).cloned().collect();
        }
        Ok(self.names.is_empty() && self.streams.is_empty())
    }

    /// Lists each stream only up to the first segment that is used.
    fn list_segments(&mut self, store: &dyn Store, used: &References) -> Result {
        while self.names.len() < BATCH
            && let Some(mut stream) = self.streams.first_entry()
        {
            let limit = if store.lists_in_pages() { PAGE } else { BATCHES_MAX * BATCH };
            let listed = store.list(&format!("{LOG}/{}", stream.key()), stream.get(), limit)?;
            let names = listed.into_iter().map(|one| one.name);
            let old: Vec<String> = names.take_while(|name| used.is_garbage(name)).collect();
            match old.last().filter(|_| old.len() == limit) {
                Some(last) => last.clone_into(stream.get_mut()),
                None => drop(stream.remove()),
            }
            self.names.extend(old);
        }
        Ok(())
    }
}
