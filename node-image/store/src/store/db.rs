//! A database: one table per slot, or a single table outside cluster mode.
//!
//! An empty slot costs one pointer, and a database other than 0 has no slots before its first key.
//! Two slot sets record which slots have keys and which have expiring keys, so incremental scans
//! skip the empty ones. The counters are sums over the tables.
//!
//! Callers that change a table must have handled snapshots and the expiry rule first.

use holdfast_wire::slot::{SLOTS, Slot, SlotSet};

use super::census::Census;
use super::terms::Terms;
use crate::{
    entry::{Entry, NewValue, allocated},
    limits::HashSeed,
    table::{
        NEVER,
        keys::{At, KeyTable},
    },
    value::Value,
};

#[derive(Debug)]
#[repr(C, align(64))] // A lookup needs only the first cache line.
pub(crate) struct SlotTable {
    pub(crate) table: KeyTable,
    /// The heap size of the entries.
    pub(crate) bytes: usize,
    /// How many entries have a deadline.
    pub(crate) expiring: usize,
    pub(crate) census: Census,
    /// Never later than the earliest deadline of an entry or of a field.
    pub(crate) earliest_ms: i64,
}

impl Default for SlotTable {
    fn default() -> Self {
        let table = KeyTable::default();
        Self { table, bytes: 0, expiring: 0, census: Census::NONE, earliest_ms: NEVER }
    }
}

impl SlotTable {
    /// The table's heap size, excluding its entries.
    pub(crate) fn own_bytes(&self) -> usize {
        allocated(size_of::<Self>()) + self.table.bytes()
    }
}

#[derive(Debug)]
pub(crate) struct Db {
    /// Stays with the tables across SWAPDB, so that a snapshot can still find them.
    pub(crate) id: usize,
    pub(crate) slots: Vec<Option<Box<SlotTable>>>,
    pub(crate) len: usize,
    pub(crate) expiring: usize,
    pub(crate) census: Census,
    /// The heap size of the tables and the terms, excluding the entries.
    pub(crate) table_bytes: usize,
    pub(crate) terms: Terms,
    /// Which slots have keys, and which have keys that expire; none outside of cluster mode.
    index: Option<Box<SlotIndex>>,
}

impl super::Store {
    /// The slots that have keys in any database. Empty outside of cluster mode.
    pub fn filled_slots(&self) -> SlotSet {
        let indexes = self.dbs.iter().filter(|db| db.len > 0).filter_map(|db| db.index.as_ref());
        indexes.fold(SlotSet::new(), |all, index| all.union(&index.occupied))
    }
}

#[derive(Debug)]
struct SlotIndex {
    occupied: SlotSet,
    expiring: SlotSet,
    /// How many keys each block of slots has, to find the n-th key without visiting every slot.
    block_lens: [usize; SLOTS as usize / BLOCK_SLOTS],
}

const BLOCK_SLOTS: usize = 64;

impl SlotIndex {
    fn note(&mut self, slot: usize, table: Option<&SlotTable>) {
        let slot = Slot(slot as u16);
        let keep = |set: &mut SlotSet, is_in: bool| {
            if is_in {
                set.insert(slot)
            } else {
                set.remove(slot)
            };
        };
        keep(&mut self.occupied, table.is_some());
        keep(&mut self.expiring, table.is_some_and(|table| table.expiring > 0));
    }
}

impl Db {
    pub(crate) fn new(id: usize, slots: usize) -> Self {
        let (census, terms, index) = (Census::NONE, Terms::default(), None);
        let mut db = Self {
            id,
            slots: Vec::new(),
            len: 0,
            expiring: 0,
            census,
            table_bytes: 0,
            terms,
            index,
        };
        if slots == 1 {
            db.slots.push(None);
        } else if id == 0 {
            db.allocate_slots();
        }
        db
    }

    #[cold]
    fn allocate_slots(&mut self) {
        let index =
            SlotIndex { occupied: SlotSet::new(), expiring: SlotSet::new(), block_lens: [0; _] };
        self.index = Some(Box::new(index));
        self.slots = (0..SLOTS).map(|_| None).collect();
    }

    /// The heap size of the database when it has no keys.
    pub(crate) fn empty_bytes(&self) -> usize {
        let sets =
            self.index.as_ref().map_or(0, |_| 2 * size_of::<[u64; 256]>() + size_of::<SlotIndex>());
        self.slots.len() * size_of::<Option<Box<SlotTable>>>() + sets
    }

    /// The first slot, not before `from`, that has keys, or keys that expire.
    pub(crate) fn next_slot(&self, from: usize, expiring: bool) -> Option<usize> {
        if let Some(index) = &self.index {
            let set = if expiring { &index.expiring } else { &index.occupied };
            return set.next_from(Slot(from as u16)).map(|slot| usize::from(slot.0));
        }
        let has_some = |table: &SlotTable| !expiring || table.expiring > 0;
        (from..self.slots.len()).find(|slot| self.table(*slot).is_some_and(has_some))
    }

    /// The table that has the key at this position, counting through the slots in order.
    pub(crate) fn table_of_nth(&self, mut position: usize) -> Option<&SlotTable> {
        let mut reaches = |len: usize| {
            let is_here = position < len;
            position -= if is_here { 0 } else { len };
            is_here
        };
        let block = match &self.index {
            Some(index) => index.block_lens.iter().position(|len| reaches(*len))?,
            None => 0,
        };
        let mut tables = self.slots.iter().skip(block * BLOCK_SLOTS).filter_map(Option::as_deref);
        tables.find(|table| reaches(table.table.len()))
    }

    /// Updates the key counts after keys were added to or removed from a slot.
    fn count(&mut self, slot: usize, change: isize) {
        self.len = self.len.wrapping_add_signed(change);
        let index = self.index.as_mut();
        if let Some(len) = index.and_then(|index| index.block_lens.get_mut(slot / BLOCK_SLOTS)) {
            *len = len.wrapping_add_signed(change);
        }
    }

    /// Updates the index when a table is created or dropped, or starts or stops having deadlines.
    fn note_slot(&mut self, slot: usize) {
        if let Some(index) = &mut self.index {
            index.note(slot, self.slots.get(slot).and_then(Option::as_deref));
        }
    }

    pub(crate) fn table(&self, slot: usize) -> Option<&SlotTable> {
        self.slots.get(slot)?.as_deref()
    }

    pub(crate) fn table_mut(&mut self, slot: usize) -> Option<&mut SlotTable> {
        self.slots.get_mut(slot)?.as_deref_mut()
    }

    pub(crate) fn find(&self, slot: usize, hash: u32, key: &[u8]) -> Option<&Entry> {
        Some(self.locate_entry(slot, hash, key)?.1)
    }

    /// A key's position in its slot's table, valid until that table changes.
    pub(crate) fn locate(&self, slot: usize, hash: u32, key: &[u8]) -> Option<At> {
        self.table(slot)?.table.locate(hash, key)
    }

    /// Like `locate`, but also returns the entry.
    pub(crate) fn locate_entry(&self, slot: usize, hash: u32, key: &[u8]) -> Option<(At, &Entry)> {
        self.table(slot)?.table.locate_entry(hash, key)
    }

    pub(crate) fn at(&self, slot: usize, at: At) -> Option<&Entry> {
        self.table(slot)?.table.at(at)
    }

    /// Adds an entry that is not there yet.
    pub(crate) fn insert(&mut self, slot: usize, hash: u32, entry: Entry, seed: &HashSeed) {
        if self.slots.is_empty() {
            self.allocate_slots();
        }
        let Some(cell) = self.slots.get_mut(slot) else { return };
        let before = cell.as_deref().map_or(0, SlotTable::own_bytes);
        let mut is_news = cell.is_none();
        let table = cell.get_or_insert_default();
        let deadline_ms = entry.deadline_ms();
        table.bytes += entry.bytes();
        if deadline_ms != NEVER {
            is_news |= table.expiring == 0;
            table.expiring += 1;
            table.earliest_ms = table.earliest_ms.min(deadline_ms);
            self.expiring += 1;
        }
        let census = Census::of_entry(&entry);
        if census != Census::NONE {
            table.census.update(Census::NONE, census);
            table.earliest_ms = table.earliest_ms.min(entry.due_ms());
            self.census.update(Census::NONE, census);
            let grown = self.terms.update(slot, entry.key(), None, entry.boxed_value());
            self.table_bytes = self.table_bytes.wrapping_add_signed(grown);
        }
        table.table.insert(hash, entry, seed);
        self.table_bytes = self.table_bytes + table.own_bytes() - before;
        self.count(slot, 1);
        if is_news {
            self.note_slot(slot);
        }
    }

    /// Replaces an entry's content and deadline. Returns the old value, unless it was inline or
    /// overwritten in place, and the entry's size before and after.
    pub(crate) fn replace(
        &mut self,
        slot: usize,
        hash: u32,
        at: At,
        fresh: NewValue<'_>,
        deadline_ms: i64,
    ) -> Option<Replaced> {
        let table = self.slots.get_mut(slot)?.as_deref_mut()?;
        let entry = table.table.at_mut(at)?;
        let before = entry.bytes();
        let had_ms = entry.deadline_ms();
        let had = Census::of_entry(entry);
        let value = entry.replace(fresh);
        entry.set_deadline_ms(deadline_ms);
        let after = entry.bytes();
        let has = Census::of_entry(entry);
        let due_ms = if has.hashes > 0 { entry.due_ms() } else { NEVER };
        if had.objects + has.objects > 0 {
            let grown = self.terms.update(slot, entry.key(), value.as_ref(), entry.boxed_value());
            self.table_bytes = self.table_bytes.wrapping_add_signed(grown);
        }
        if after != before {
            table.bytes = table.bytes + after - before;
        }
        if had != has {
            table.census.update(had, has);
            self.census.update(had, has);
        }
        self.moved_deadline(slot, hash, had_ms, deadline_ms);
        self.note_field(slot, hash, due_ms);
        Some(Replaced { value, before, after })
    }

    /// Takes an entry out.
    pub(crate) fn remove(&mut self, slot: usize, hash: u32, key: &[u8]) -> Option<Entry> {
        let cell = self.slots.get_mut(slot)?;
        let table = cell.as_deref_mut()?;
        let before = table.own_bytes();
        let entry = table.table.remove(hash, key)?;
        table.bytes -= entry.bytes();
        let mut is_news = false;
        if entry.deadline_ms() != NEVER {
            table.expiring -= 1;
            self.expiring -= 1;
            is_news = table.expiring == 0;
        }
        let census = Census::of_entry(&entry);
        if census != Census::NONE {
            table.census.update(census, Census::NONE);
            self.census.update(census, Census::NONE);
            let grown = self.terms.update(slot, key, entry.boxed_value(), None);
            self.table_bytes = self.table_bytes.wrapping_add_signed(grown);
        }
        let mut after = table.own_bytes();
        if table.table.is_empty() {
            *cell = None;
            after = 0;
            is_news = true;
        }
        self.table_bytes = self.table_bytes + after - before;
        self.count(slot, -1);
        if is_news {
            self.note_slot(slot);
        }
        Some(entry)
    }

    /// Changes a deadline. Returns the entry's size before and after, or `None` without the key.
    pub(crate) fn set_deadline(
        &mut self,
        slot: usize,
        hash: u32,
        at: At,
        deadline_ms: i64,
    ) -> Option<(usize, usize)> {
        let table = self.slots.get_mut(slot)?.as_deref_mut()?;
        let entry = table.table.at_mut(at)?;
        let (before, had_ms) = (entry.bytes(), entry.deadline_ms());
        entry.set_deadline_ms(deadline_ms);
        let after = entry.bytes();
        table.bytes = table.bytes + after - before;
        self.moved_deadline(slot, hash, had_ms, deadline_ms);
        Some((before, after))
    }

    /// Lowers the deadline bounds for a field of the entry with this key hash.
    pub(crate) fn note_field(&mut self, slot: usize, hash: u32, deadline_ms: i64) {
        if deadline_ms == NEVER {
            return;
        }
        let Some(table) = self.table_mut(slot) else { return };
        table.table.note_deadline(hash, deadline_ms);
        table.earliest_ms = table.earliest_ms.min(deadline_ms);
    }

    fn moved_deadline(&mut self, slot: usize, hash: u32, from_ms: i64, to_ms: i64) {
        if from_ms == to_ms {
            return;
        }
        let Some(table) = self.slots.get_mut(slot).and_then(Option::as_deref_mut) else { return };
        let had = usize::from(from_ms != NEVER);
        let has = usize::from(to_ms != NEVER);
        table.table.note_deadline(hash, to_ms);
        table.earliest_ms = table.earliest_ms.min(to_ms);
        table.expiring = table.expiring + has - had;
        self.expiring = self.expiring + has - had;
        if has != had {
            self.note_slot(slot);
        }
    }

    /// Takes the table of a slot out, whole.
    pub(crate) fn take(&mut self, slot: usize) -> Option<Box<SlotTable>> {
        let table = self.slots.get_mut(slot)?.take()?;
        self.count(slot, -(table.table.len() as isize));
        self.expiring -= table.expiring;
        self.census.update(table.census, Census::NONE);
        self.table_bytes -= table.own_bytes();
        self.note_slot(slot);
        Some(table)
    }
}

/// What [`Db::replace`] did.
#[derive(Debug)]
pub(crate) struct Replaced {
    pub(crate) value: Option<Value>,
    pub(crate) before: usize,
    pub(crate) after: usize,
}
