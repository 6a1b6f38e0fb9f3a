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
//! `snapshot/loans.rs` accounts for its cost. The caller chooses the size of each step.

use std::sync::Arc;

use holdfast_wire::slot::{Slot, SlotSet, key_slot};

use crate::{
    entry::{Entry, SNAPSHOT_BITS},
    store::{Store, StoreConfig, db::Db, flush::Flushed},
    table::is_before,
    value::Value,
};

mod loans;
mod side_buffer;

pub use loans::Loan;
use loans::{Loans, is_large};
use side_buffer::SideBuffer;

const NUMBER_MASK: u32 = (1 << SNAPSHOT_BITS) - 1;

/// Whether an entry with the number `entry` was written after `snapshot` began.
fn is_newer(entry: u32, snapshot: u32) -> bool {
    snapshot.wrapping_sub(entry) & NUMBER_MASK > NUMBER_MASK / 2
}

/// Identifies a running snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SnapshotId(u64);

/// Which entries a snapshot includes.
#[derive(Clone, Debug)]
pub enum SnapshotFilter {
    /// All of them.
    All,
    /// The keys of these slots.
    Slots(SlotSet),
}

/// An entry as it was at the snapshot point.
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
    /// Its LRU or LFU field, for [`crate::Tracking::usage`].
    pub access: u32,
}

/// The progress of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotProgress {
    /// There is more to scan.
    Running,
    /// All entries were emitted, and the snapshot has ended.
    Done,
}

/// A table that was flushed before the cursor had passed it.
#[derive(Debug)]
struct FlushedTable {
    db: usize,
    slot: usize,
    table: Arc<Flushed>,
    cursor: u32,
    loan: Loan,
}

/// Who receives the entries of a snapshot, and the loans for them.
struct Reader<'a> {
    sink: &'a mut dyn FnMut(SnapshotEntry<'_>),
    loans: &'a mut Vec<Loan>,
}

impl Reader<'_> {
    fn emit(&mut self, db: usize, entry: &Entry, loan: Option<Loan>) {
        let value = entry.value();
        let (expiry_ms, access) = (entry.expiry_ms(), entry.access());
        (self.sink)(SnapshotEntry { db, key: entry.key(), value: &value, expiry_ms, access });
        self.loans.extend(loan.map(Loan::emit));
    }
}

#[derive(Debug)]
struct Snapshot {
    id: SnapshotId,
    number: u32,
    filter: SnapshotFilter,
    config: StoreConfig,
    /// The cursor: the database id, the slot, and the position in its table.
    db: usize,
    slot: usize,
    cursor: u32,
    walked: bool,
    /// Each database's number at the snapshot point, indexed by its id.
    labels: Vec<usize>,
    side: SideBuffer,
    orphans: Vec<FlushedTable>,
    /// Flushed tables that were fully emitted and remain to be freed lazily.
    spent: Vec<Arc<Flushed>>,
}

impl Snapshot {
    /// Whether the cursor has passed the position of this hash.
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
        !is_newer(entry.snapshot_number(), self.number)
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

    fn drain_side(&mut self, budget: &mut usize, reader: &mut Reader<'_>) {
        while *budget > 0
            && let Some((db, entry, loan)) = self.side.pop()
        {
            *budget = budget.saturating_sub(1);
            reader.emit(db, &entry, loan);
        }
    }

    fn scan_orphans(&mut self, budget: &mut usize, reader: &mut Reader<'_>) {
        while *budget > 0
            && let Some(mut orphan) = self.orphans.pop()
        {
            let mut seen = 1;
            orphan.cursor = orphan.table.table.scan_on(orphan.cursor, &self.config.seed, |entry| {
                seen += 1;
                if self.wants(orphan.slot, entry) {
                    reader.emit(orphan.db, entry, None);
                }
            });
            *budget = budget.saturating_sub(seen);
            if orphan.cursor == 0 {
                self.spent.push(orphan.table);
                reader.loans.push(orphan.loan);
            } else {
                self.orphans.push(orphan);
            }
        }
    }

    fn walk(&mut self, dbs: &[Db], loans: &mut Loans, budget: &mut usize, reader: &mut Reader<'_>) {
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
                            let location =
                                || (self.db, self.slot, self.config.seed.hash(entry.key()));
                            let loan = is_large(entry).then(|| loans.of_live(location(), entry));
                            reader.emit(self.label(self.db), entry, loan);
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

/// All running snapshots, and the number that writes currently stamp on entries.
#[derive(Debug, Default)]
pub(crate) struct Snapshots {
    running: Vec<Snapshot>,
    loans: Loans,
    now: u32,
    begun: u64,
    /// An upper bound on how far any entry's number lags behind `now`.
    oldest_age: u32,
}

impl Snapshots {
    /// The number for an entry that is written now.
    pub(crate) fn now(&self) -> u32 {
        self.now
    }

    /// Whether any snapshot is running, or its reader still holds a large value.
    pub(crate) fn is_running(&self) -> bool {
        !self.running.is_empty() || !self.loans.is_empty()
    }

    /// Whether changing the entry would first copy it to a snapshot's side buffer.
    pub(crate) fn would_take(&self, db: usize, slot: usize, hash: u32, entry: &Entry) -> bool {
        let takes = |one: &Snapshot| !one.has_passed(db, slot, hash) && one.wants(slot, entry);
        self.running.iter().any(takes)
    }

    /// Like `would_take`, for one snapshot.
    fn takes(&self, id: SnapshotId, db: usize, slot: usize, hash: u32, entry: &Entry) -> bool {
        let takes = |one: &Snapshot| !one.has_passed(db, slot, hash) && one.wants(slot, entry);
        self.running.iter().find(|one| one.id == id).is_some_and(takes)
    }

    /// Call before an entry is modified in place. `db` is the database's id.
    pub(crate) fn before_change(&mut self, db: usize, slot: usize, hash: u32, entry: &Entry) {
        self.keep((db, slot, hash), entry, false);
    }

    fn keep(&mut self, (db, slot, hash): loans::Location, entry: &Entry, is_replaced: bool) {
        for snapshot in &mut self.running {
            if !snapshot.has_passed(db, slot, hash) && snapshot.wants(slot, entry) {
                let loan = is_large(entry).then(|| self.loans.of_live((db, slot, hash), entry));
                snapshot.side.keep(
                    snapshot.label(db),
                    side_buffer::clone_of(entry, is_replaced),
                    loan,
                );
            }
        }
    }

    /// Call before an entry is removed or its value is replaced.
    pub(crate) fn before_end(&mut self, db: usize, slot: usize, hash: u32, entry: &Entry) {
        if self.is_running() {
            self.keep((db, slot, hash), entry, true);
            self.loans_of(db, slot, hash).iter().for_each(Loan::charge_all);
        }
    }

    /// The loans to charge for a write to this key.
    pub(crate) fn loans_of(&self, db: usize, slot: usize, hash: u32) -> Vec<Loan> {
        self.loans.between((db, slot, hash), (db, slot, hash))
    }

    /// To be called when a whole table is flushed.
    pub(crate) fn before_flush(&mut self, db: usize, slot: usize, table: &Arc<Flushed>) {
        self.loans.between((db, slot, 0), (db, slot, u32::MAX)).iter().for_each(Loan::charge_all);
        for snapshot in &mut self.running {
            if snapshot.walked
                || (db, slot) < (snapshot.db, snapshot.slot)
                || !snapshot.wants_slot(slot)
            {
                continue;
            }
            let cursor =
                if (db, slot) == (snapshot.db, snapshot.slot) { snapshot.cursor } else { 0 };
            // It counts as emitted: to hold back the writers of other keys would not shrink it.
            let (db, loan) = (snapshot.label(db), self.loans.of_removed(table.bytes).emit());
            snapshot.orphans.push(FlushedTable {
                db,
                slot,
                table: Arc::clone(table),
                cursor,
                loan,
            });
        }
    }

    /// Call when all tables are replaced, after the old ones were handed to the snapshots.
    pub(crate) fn end_walks(&mut self) {
        self.running.iter_mut().for_each(|one| one.walked = true);
    }

    /// Continues the numbering of another store, whose entries are being adopted.
    pub(crate) fn count_on(&mut self, other: &Self) {
        self.now = other.now;
        self.oldest_age = other.oldest_age;
    }
}

impl Store {
    /// Begins a snapshot of the current state. Read it with [`Store::scan_cut`].
    pub fn begin_cut(&mut self, filter: SnapshotFilter) -> SnapshotId {
        if self.snapshots.oldest_age >= NUMBER_MASK / 4 {
            self.move_numbers_up();
        }
        let config = self.config();
        let mut labels = vec![0; self.dbs.len()];
        for (number, db) in self.dbs.iter().enumerate() {
            if let Some(label) = labels.get_mut(db.id) {
                *label = number;
            }
        }
        let snapshots = &mut self.snapshots;
        let id = SnapshotId(snapshots.begun);
        snapshots.begun += 1;
        snapshots.running.push(Snapshot {
            id,
            number: snapshots.now,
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
        snapshots.now = snapshots.now.wrapping_add(1) & NUMBER_MASK;
        snapshots.oldest_age += 1;
        id
    }

    /// Raises the numbers of entries last written long ago, to avoid wraparound. They remain older
    /// than every running snapshot.
    fn move_numbers_up(&mut self) {
        let now = self.snapshots.now;
        let age_max = NUMBER_MASK / 8;
        let tables = self.dbs.iter().flat_map(|db| db.slots.iter().flatten());
        for entry in tables.flat_map(|slot| slot.table.iter()) {
            if now.wrapping_sub(entry.snapshot_number()) & NUMBER_MASK > age_max {
                entry.set_snapshot_number(now.wrapping_sub(age_max) & NUMBER_MASK);
            }
        }
        self.snapshots.oldest_age = age_max;
    }

    /// Passes a snapshot's next entries to the sink. `budget` counts steps: one per entry, bucket
    /// or empty slot. Returns `Done` for a finished or cancelled snapshot.
    /// `loans` gets the loans of the sink's clones.
    pub fn scan_cut(
        &mut self,
        id: SnapshotId,
        mut budget: usize,
        loans: &mut Vec<Loan>,
        sink: &mut dyn FnMut(SnapshotEntry<'_>),
    ) -> SnapshotProgress {
        let reader = &mut Reader { sink, loans };
        let Some(index) = self.snapshots.running.iter().position(|one| one.id == id) else {
            return SnapshotProgress::Done;
        };
        let Some(snapshot) = self.snapshots.running.get_mut(index) else {
            return SnapshotProgress::Done;
        };
        snapshot.drain_side(&mut budget, reader);
        snapshot.scan_orphans(&mut budget, reader);
        snapshot.spent.drain(..).for_each(|table| self.lazy_free.queue_table(table));
        if !snapshot.walked {
            snapshot.walk(&self.dbs, &mut self.snapshots.loans, &mut budget, reader);
        }
        let is_done = snapshot.walked && snapshot.side.is_empty() && snapshot.orphans.is_empty();
        if is_done {
            self.snapshots.running.swap_remove(index);
            return SnapshotProgress::Done;
        }
        SnapshotProgress::Running
    }

    /// Emits the old values of all keys modified since the side buffer was last drained. Returns
    /// false if flushed tables are pending, which only [`Store::scan_cut`] emits. A reader that
    /// calls this before it reads the writes can follow the snapshot and the writes together: each
    /// key's old value precedes its changes. `loans` gets the loans of the sink's clones.
    pub fn take_changed(
        &mut self,
        id: SnapshotId,
        loans: &mut Vec<Loan>,
        sink: &mut dyn FnMut(SnapshotEntry<'_>),
    ) -> bool {
        let Some(snapshot) = self.snapshots.running.iter_mut().find(|one| one.id == id) else {
            return true;
        };
        let mut budget = usize::MAX;
        snapshot.drain_side(&mut budget, &mut Reader { sink, loans });
        snapshot.orphans.is_empty()
    }

    /// Whether this snapshot still needs the key: it has neither emitted nor buffered its value.
    pub fn is_unsaved_in(&self, id: SnapshotId, db: usize, key: &[u8]) -> bool {
        let location = self.locate(key);
        let Some(target) = self.dbs.get(db) else { return false };
        let entry = target.find(location.slot, location.hash, key);
        entry.is_some_and(|entry| {
            self.snapshots.takes(id, target.id, location.slot, location.hash, entry)
        })
    }

    /// Cancels a snapshot.
    pub fn cancel_cut(&mut self, id: SnapshotId) {
        let running = &mut self.snapshots.running;
        let Some(index) = running.iter().position(|one| one.id == id) else { return };
        // The flushed tables that it kept alive are freed lazily.
        for orphan in running.swap_remove(index).orphans {
            self.lazy_free.queue_table(orphan.table);
        }
    }

    /// The bytes that side buffers retain, excluding those shared with live values. While this
    /// exceeds the server's limit, commands that would change an unsaved key
    /// ([`Store::is_unsaved`]) should wait.
    pub fn side_buffer_bytes(&self) -> usize {
        let small: usize = self.snapshots.running.iter().map(|one| one.side.bytes()).sum();
        small + self.snapshots.loans.buffered_bytes()
    }

    /// All bytes that only snapshots keep allocated.
    pub fn retained_bytes(&self) -> usize {
        self.side_buffer_bytes() + self.lent_bytes()
    }

    /// The part of [`Store::retained_bytes`] in flushed tables and in values that readers hold.
    pub fn lent_bytes(&self) -> usize {
        self.snapshots.loans.emitted_bytes()
    }

    /// Whether a write to this key would make a snapshot retain more of its large value.
    pub fn is_lent(&self, db: usize, key: &[u8]) -> bool {
        let location = self.locate(key);
        let loans = |db: &Db| self.snapshots.loans_of(db.id, location.slot, location.hash);
        self.dbs.get(db).is_some_and(|db| !loans(db).is_empty())
    }

    /// The number of running snapshots.
    #[cfg(test)]
    pub(crate) fn running_cuts(&self) -> usize {
        self.snapshots.running.len()
    }
}

#[cfg(test)]
mod tests;
