//! Scans a database in steps, for the indexes that lack its keys.
//!
//! Indexes that start together share one scan. One that covers much of the database would delay
//! the others and use up their memory, so it goes on with a scan of its own, after theirs.

use std::collections::BTreeSet;

use super::Indexes;
use crate::catalog::Key;
use crate::index::{Source, is_large};

/// The documents that one step indexes, and the buckets that it may visit for them.
const STEP_DOCUMENTS: usize = 8;
const STEP_BUCKETS: usize = 256;

/// An index leaves a shared scan once it has so many documents, and one for this many keys.
const LEAVING_DOCUMENTS: usize = 256;
const LEAVING_KEYS_PER_DOCUMENT: usize = 16;

#[derive(Default)]
pub(super) struct Backfill {
    pub(super) db: usize,
    pub(super) percent: u8,
    cursor: u64,
    visited: usize,
    /// What the scan has found for each index, with the size of a large value, or else 0. Large
    /// ones wait until the scan has ended, so that a document that was refused before a restart
    /// does not take the place of those that were not.
    found: BTreeSet<(usize, Box<[u8]>, Key)>,
    is_scanned: bool,
    is_split_off: bool,
}

impl Indexes {
    /// Returns its number.
    pub(super) fn start_backfill(&mut self, db: usize) -> u64 {
        self.add_backfill(Backfill { db, ..Backfill::default() })
    }

    pub(super) fn drop_unused_backfills(&mut self) {
        let used: BTreeSet<_> = self.built.iter().filter_map(|built| built.backfill).collect();
        self.backfills.retain(|number, _| used.contains(number));
    }

    pub(super) fn backfill_some(&mut self, number: u64, source: &Source<'_>) {
        let Some(mut backfill) = self.backfills.remove(&number) else { return };
        self.scan_some(number, &mut backfill, source);
        let mut is_split = false;
        for _ in 0..STEP_DOCUMENTS {
            let is_due = |bytes: usize| bytes == 0 || backfill.is_scanned;
            let Some((bytes, key, name)) = backfill.found.first().filter(|it| is_due(it.0)) else {
                break;
            };
            let position = self.position(name).filter(|at| self.is_waiting(*at, number));
            if let Some(at) = position
                && self.needs_own_scan(at, *bytes, &backfill)
            {
                self.split_off(at, &mut backfill);
                is_split = true;
                continue;
            }
            if let Some((at, built)) = position.and_then(|at| Some((at, self.built.get_mut(at)?))) {
                self.totals.edit(at, built, |index| index.refresh(source, key));
                built.inherited_backlog = built.index.backlog();
            }
            if backfill.found.pop_first().is_some_and(|(bytes, ..)| bytes > 0) {
                break;
            }
        }
        let done = backfill.visited.saturating_sub(backfill.found.len());
        backfill.percent = (done * 100 / source.store.len(source.db).max(1)).min(99) as u8;
        if !backfill.is_scanned || !backfill.found.is_empty() {
            self.backfills.insert(number, backfill);
        } else {
            self.generation += 1;
        }
        if is_split {
            self.drop_unused_backfills();
        }
    }

    fn scan_some(
        &self,
        number: u64,
        backfill: &mut Backfill,
        &Source { store, db, .. }: &Source<'_>,
    ) {
        let mut count = backfill.found.iter().take(STEP_DOCUMENTS).filter(|it| it.0 == 0).count();
        for _ in 0..STEP_BUCKETS {
            if backfill.is_scanned || count >= STEP_DOCUMENTS {
                break;
            }
            backfill.cursor = store.scan_stored(db, backfill.cursor, 1, |view| {
                backfill.visited += 1;
                for built in self.covering(db, view.key).filter(|it| it.backfill == Some(number)) {
                    if !built.has_skipped || built.index.id(view.key).is_some() {
                        let bytes = store.entry_bytes(db, view.key).filter(|it| is_large(*it));
                        backfill.found.insert((
                            bytes.unwrap_or(0),
                            view.key.into(),
                            built.name.clone(),
                        ));
                        count += 1;
                    }
                }
            });
            backfill.is_scanned = backfill.cursor == 0;
        }
    }

    fn add_backfill(&mut self, backfill: Backfill) -> u64 {
        self.backfill_count += 1;
        self.backfills.insert(self.backfill_count, backfill);
        self.backfill_count
    }

    fn is_waiting(&self, at: usize, number: u64) -> bool {
        self.built.get(at).is_some_and(|built| built.backfill == Some(number))
    }

    fn needs_own_scan(&self, at: usize, large_bytes: usize, shared: &Backfill) -> bool {
        let least = LEAVING_DOCUMENTS.max(shared.visited / LEAVING_KEYS_PER_DOCUMENT);
        let len = self.built.get(at).map_or(0, |built| built.index.len());
        !shared.is_split_off && (large_bytes > 0 || len >= least)
    }

    fn split_off(&mut self, at: usize, shared: &mut Backfill) {
        let name = self.built.get(at).map(|built| &built.name);
        let found = shared.found.extract_if(.., |it| Some(&it.2) == name).collect();
        let own = self.add_backfill(Backfill { found, is_split_off: true, ..*shared });
        self.built.get_mut(at).into_iter().for_each(|built| built.backfill = Some(own));
    }
}
