//! Point-in-time snapshots of the keyspace, read incrementally while writes continue.
//!
//! Every entry carries the number of the snapshot during which it was last written. (Method and
//! field names call a snapshot a *cut*.) A snapshot has a cursor that walks the keyspace once:
//!
//! ```text
//!   database 0, slot 0 ....... cursor ....... last slot, database 1 ...
//!             saved, never visited again | unsaved, unless written since the snapshot began
//! ```
//!
//! An entry is unsaved if it lies past the cursor and its number is not newer than the snapshot's.
//! Before an unsaved entry is changed, removed or flushed, its old state goes to the snapshot's
//! side buffer. The scanner drains that buffer before it advances. So every entry that existed at
//! the snapshot point is emitted exactly once, with its value at that point, and no later entry is.
//!
//! Numbers have 20 bits and wrap around: the newer of two is ahead by less than half the range. To
//! keep entries from falling that far behind, all old numbers are raised at once every quarter of a
//! million snapshots.
//!
//! Within a table the cursor is a position in reversed-hash order (see `table.rs`), so splits and
//! merges never move an entry across it. A flushed table is handed over whole, with the cursor's
//! position. Databases are walked by an id that stays with their tables, and are emitted under
//! their number at the snapshot point, so SWAPDB has no effect on a snapshot.
//!
//! A value is handed over as a clone, which shares all nodes of a large collection.
//! `snapshot/side_buffer.rs` accounts for its cost. The caller chooses the size of each step.

use std::sync::Arc;

use holdfast_wire::slot::{Slot, SlotSet, key_slot};

use crate::{
    entry::{CUT_BITS, Entry},
    store::{Store, StoreConfig, db::Db, flush::Flushed},
    table::is_before,
    value::Value,
};

mod side_buffer;

pub(crate) use side_buffer::RetainedClone;
use side_buffer::SideBuffer;

const NUMBER_MASK: u32 = (1 << CUT_BITS) - 1;

/// Whether an entry with this number was written after the cut with that one.
fn is_newer(entry: u32, cut: u32) -> bool {
    cut.wrapping_sub(entry) & NUMBER_MASK > NUMBER_MASK / 2
}

/// Names a running cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SnapshotId(u64);

/// Which entries a cut is about.
#[derive(Clone, Debug)]
pub enum SnapshotFilter {
    /// All of them.
    All,
    /// The keys of these slots.
    Slots(SlotSet),
}

/// One entry as it was at the cut.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotEntry<'a> {
    /// Its database.
    pub db: usize,
    /// Its key.
    pub key: &'a [u8],
    /// Its value. A clone is cheap for large collections, so a sink may keep one and encode it in
    /// slices of its own.
    pub value: &'a Value,
    /// When it expires, in milliseconds of Unix time.
    pub expiry_ms: Option<i64>,
    /// When or how often it was used, for [`crate::Tracking::usage`].
    pub access: u32,
}

/// How far a cut is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotProgress {
    /// There is more to scan.
    Running,
    /// Everything was given out, and the cut is gone.
    Done,
}

/// A table that was flushed before the cursor had passed it.
#[derive(Debug)]
struct FlushedTable {
    db: usize,
    slot: usize,
    table: Arc<Flushed>,
    cursor: u32,
}

#[derive(Debug)]
struct Snapshot {
    id: SnapshotId,
    number: u32,
    filter: SnapshotFilter,
    config: StoreConfig,
    /// The database by its id, the slot, and the place in its table.
    db: usize,
    slot: usize,
    cursor: u32,
    walked: bool,
    /// The number that each database had, by its id.
    labels: Vec<usize>,
    side: SideBuffer,
    orphans: Vec<FlushedTable>,
    /// Orphans that were given out whole, still to be freed in slices.
    spent: Vec<Arc<Flushed>>,
}

impl Snapshot {
    /// Whether the cursor is past the place of that hash.
    fn has_passed(&self, db: usize, slot: usize, hash: u32) -> bool {
        self.walked
            || (db, slot) < (self.db, self.slot)
            || ((db, slot) == (self.db, self.slot) && is_before(hash, self.cursor))
    }

    fn wants_slot(&self, slot: usize) -> bool {
        match &self.filter {
            SnapshotFilter::Slots(slots) if self.config.cluster => {
                slots.contains(Slot(slot as u16))
            }
            _ => true,
        }
    }

    fn wants(&self, slot: usize, entry: &Entry) -> bool {
        !is_newer(entry.cut(), self.number)
            && match &self.filter {
                SnapshotFilter::Slots(slots) if !self.config.cluster => {
                    slots.contains(key_slot(entry.key()))
                }
                _ => self.wants_slot(slot),
            }
    }

    fn label(&self, db: usize) -> usize {
        self.labels.get(db).copied().unwrap_or(db)
    }

    fn drain_side(&mut self, budget: &mut usize, sink: &mut dyn FnMut(SnapshotEntry<'_>)) {
        while *budget > 0
            && let Some((db, entry)) = self.side.pop()
        {
            *budget = budget.saturating_sub(1);
            show(db, &entry, sink);
        }
    }

    fn scan_orphans(&mut self, budget: &mut usize, sink: &mut dyn FnMut(SnapshotEntry<'_>)) {
        while *budget > 0
            && let Some(mut orphan) = self.orphans.pop()
        {
            let mut seen = 1;
            orphan.cursor = orphan.table.table.scan_on(orphan.cursor, &self.config.seed, |entry| {
                seen += 1;
                if self.wants(orphan.slot, entry) {
                    show(orphan.db, entry, sink);
                }
            });
            *budget = budget.saturating_sub(seen);
            if orphan.cursor == 0 {
                self.spent.push(orphan.table);
            } else {
                self.orphans.push(orphan);
            }
        }
    }

    fn walk(&mut self, dbs: &[Db], budget: &mut usize, sink: &mut dyn FnMut(SnapshotEntry<'_>)) {
        while *budget > 0 {
            let Some(db) = dbs.iter().find(|db| db.id == self.db) else {
                self.walked = true;
                return;
            };
            let mut seen = 1;
            let mut next = 0;
            if let Some(slot) = db.slots.get(self.slot) {
                if let Some(table) = slot.as_deref().filter(|_| self.wants_slot(self.slot)) {
                    next = table.table.scan_on(self.cursor, &self.config.seed, |entry| {
                        seen += 1;
                        if self.wants(self.slot, entry) {
                            show(self.label(self.db), entry, sink);
                        }
                    });
                }
                if next == 0 {
                    self.slot += 1;
                }
            } else {
                self.slot = 0;
                self.db += 1;
            }
            self.cursor = next;
            *budget = budget.saturating_sub(seen);
        }
    }
}

fn show(db: usize, entry: &Entry, sink: &mut dyn FnMut(SnapshotEntry<'_>)) {
    let value = entry.value();
    let (expiry_ms, access) = (entry.expiry_ms(), entry.access());
    sink(SnapshotEntry { db, key: entry.key(), value: &value, expiry_ms, access });
}

/// All running cuts, and the number that writes give to entries now.
#[derive(Debug, Default)]
pub(crate) struct Snapshots {
    running: Vec<Snapshot>,
    now: u32,
    begun: u64,
    /// No entry's number is further behind than this.
    oldest_age: u32,
}

impl Snapshots {
    /// The number for an entry that is written now.
    pub(crate) fn now(&self) -> u32 {
        self.now
    }

    /// Whether any cut is running.
    pub(crate) fn is_running(&self) -> bool {
        !self.running.is_empty()
    }

    /// Whether a change of the entry would be handed to a cut first.
    pub(crate) fn would_take(&self, db: usize, slot: usize, hash: u32, entry: &Entry) -> bool {
        let takes = |cut: &Snapshot| !cut.has_passed(db, slot, hash) && cut.wants(slot, entry);
        self.running.iter().any(takes)
    }

    /// Whether a change of the entry would be handed to this cut first.
    fn takes(&self, id: SnapshotId, db: usize, slot: usize, hash: u32, entry: &Entry) -> bool {
        let takes = |cut: &Snapshot| !cut.has_passed(db, slot, hash) && cut.wants(slot, entry);
        self.running.iter().find(|cut| cut.id == id).is_some_and(takes)
    }

    /// To be called before an entry changes in place. The database is named by its id.
    pub(crate) fn before_change(&mut self, db: usize, slot: usize, hash: u32, entry: &Entry) {
        for cut in &mut self.running {
            if !cut.has_passed(db, slot, hash) && cut.wants(slot, entry) {
                let label = cut.label(db);
                cut.side.keep_changing(db, label, entry.clone());
            }
        }
    }

    /// To be called before an entry goes, or its value does.
    pub(crate) fn before_end(&mut self, db: usize, slot: usize, hash: u32, entry: &Entry) {
        for cut in &mut self.running {
            if !cut.has_passed(db, slot, hash) && cut.wants(slot, entry) {
                let label = cut.label(db);
                cut.side.keep(label, entry.clone());
            } else if let Some(mut apart) = cut.side.apart(db, entry.key()) {
                apart.add(usize::MAX);
            }
        }
    }

    /// The clones that cuts keep of a value that changes now.
    pub(crate) fn apart(&mut self, db: usize, key: &[u8]) -> Vec<RetainedClone<'_>> {
        self.running.iter_mut().filter_map(|cut| cut.side.apart(db, key)).collect()
    }

    /// To be called when a whole table is flushed.
    pub(crate) fn before_flush(&mut self, db: usize, slot: usize, table: &Arc<Flushed>) {
        for cut in &mut self.running {
            if cut.walked || (db, slot) < (cut.db, cut.slot) || !cut.wants_slot(slot) {
                continue;
            }
            let cursor = if (db, slot) == (cut.db, cut.slot) { cut.cursor } else { 0 };
            let db = cut.label(db);
            cut.orphans.push(FlushedTable { db, slot, table: Arc::clone(table), cursor });
        }
    }

    /// To be called when all tables are replaced by others, after they were handed over.
    pub(crate) fn end_walks(&mut self) {
        self.running.iter_mut().for_each(|cut| cut.walked = true);
    }

    /// Goes on with the numbers of another store, whose entries are taken over.
    pub(crate) fn count_on(&mut self, other: &Self) {
        self.now = other.now;
        self.oldest_age = other.oldest_age;
    }
}

impl Store {
    /// Begins a cut: the state of this instant, to be read out by [`Store::scan_cut`].
    pub fn begin_cut(&mut self, filter: SnapshotFilter) -> SnapshotId {
        if self.cuts.oldest_age >= NUMBER_MASK / 4 {
            self.move_numbers_up();
        }
        let config = self.config();
        let mut labels = vec![0; self.dbs.len()];
        for (number, db) in self.dbs.iter().enumerate() {
            if let Some(label) = labels.get_mut(db.id) {
                *label = number;
            }
        }
        let cuts = &mut self.cuts;
        let id = SnapshotId(cuts.begun);
        cuts.begun += 1;
        cuts.running.push(Snapshot {
            id,
            number: cuts.now,
            filter,
            config,
            db: 0,
            slot: 0,
            cursor: 0,
            walked: false,
            labels,
            side: SideBuffer::default(),
            orphans: Vec::new(),
            spent: Vec::new(),
        });
        cuts.now = cuts.now.wrapping_add(1) & NUMBER_MASK;
        cuts.oldest_age += 1;
        id
    }

    /// Gives entries that were last written long ago a younger number, which is older than every
    /// running cut all the same.
    fn move_numbers_up(&mut self) {
        let now = self.cuts.now;
        let age_max = NUMBER_MASK / 8;
        let tables = self.dbs.iter().flat_map(|db| db.slots.iter().flatten());
        for entry in tables.flat_map(|slot| slot.table.iter()) {
            if now.wrapping_sub(entry.cut()) & NUMBER_MASK > age_max {
                entry.set_cut(now.wrapping_sub(age_max) & NUMBER_MASK);
            }
        }
        self.cuts.oldest_age = age_max;
    }

    /// Gives the next entries of a cut to the sink. `budget` is a number of steps: an entry, a
    /// bucket or an empty slot each. A cut that is done, or was cancelled, is `Done`.
    pub fn scan_cut(
        &mut self,
        id: SnapshotId,
        mut budget: usize,
        sink: &mut dyn FnMut(SnapshotEntry<'_>),
    ) -> SnapshotProgress {
        let Some(place) = self.cuts.running.iter().position(|cut| cut.id == id) else {
            return SnapshotProgress::Done;
        };
        let Some(cut) = self.cuts.running.get_mut(place) else { return SnapshotProgress::Done };
        cut.drain_side(&mut budget, sink);
        cut.scan_orphans(&mut budget, sink);
        cut.spent.drain(..).for_each(|table| self.graveyard.bury_table(table));
        if !cut.walked {
            cut.walk(&self.dbs, &mut budget, sink);
        }
        let is_done = cut.walked && cut.side.is_empty() && cut.orphans.is_empty();
        if is_done {
            self.cuts.running.swap_remove(place);
            return SnapshotProgress::Done;
        }
        SnapshotProgress::Running
    }

    /// Gives the old values of all keys that have changed since they were handed over last; false
    /// when whole tables were flushed, which come by [`Store::scan_cut`] alone. A reader that takes
    /// them before it looks at the changes themselves may follow both at once: each key's old value
    /// comes before what was done to it.
    pub fn take_changed(
        &mut self,
        id: SnapshotId,
        sink: &mut dyn FnMut(SnapshotEntry<'_>),
    ) -> bool {
        let Some(cut) = self.cuts.running.iter_mut().find(|cut| cut.id == id) else { return true };
        let mut budget = usize::MAX;
        cut.drain_side(&mut budget, sink);
        cut.orphans.is_empty()
    }

    /// True when this cut has not given out the key yet, nor its old value.
    pub fn is_unsaved_in(&self, id: SnapshotId, db: usize, key: &[u8]) -> bool {
        let place = self.place(key);
        let Some(target) = self.dbs.get(db) else { return false };
        let entry = target.find(place.slot, place.hash, key);
        entry.is_some_and(|entry| self.cuts.takes(id, target.id, place.slot, place.hash, entry))
    }

    /// Gives a cut up.
    pub fn cancel_cut(&mut self, id: SnapshotId) {
        let running = &mut self.cuts.running;
        let Some(place) = running.iter().position(|cut| cut.id == id) else { return };
        // What it kept alive is freed in slices.
        for orphan in running.swap_remove(place).orphans {
            self.graveyard.bury_table(orphan.table);
        }
    }

    /// Bytes that side buffers keep, without what values in the keyspace have, too. While they
    /// exceed what the shell allows, commands that would change an unsaved key
    /// ([`Store::is_unsaved`]) should wait.
    pub fn side_buffer_bytes(&self) -> usize {
        self.cuts.running.iter().map(|cut| cut.side.bytes()).sum()
    }

    /// How many cuts are running.
    pub fn running_cuts(&self) -> usize {
        self.cuts.running.len()
    }
}

#[cfg(test)]
mod tests;
