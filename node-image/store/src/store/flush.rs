//! Flushes and swaps whole slots and databases without blocking.
//!
//! A flush detaches whole tables in constant time and queues them for lazy freeing. The server
//! frees the queue in small steps when it has time. Large single values are freed the same way.

use std::sync::Arc;

use super::Store;
use super::terms::SlotTerms;
use crate::{
    entry::{Content, Entry},
    table::keys::KeyTable,
    value::Value,
};

/// Values with more elements than this are freed lazily.
const CHUNKS_AT_ONCE: usize = 64;

fn is_large(entry: &Entry) -> bool {
    matches!(entry.content(), Content::Value(value) if value.pieces() > CHUNKS_AT_ONCE)
}

/// A detached table with its entries.
#[derive(Debug)]
pub(crate) struct Flushed {
    pub(crate) table: KeyTable,
    /// The total heap size.
    pub(crate) bytes: usize,
}

/// A value that is freed incrementally.
#[derive(Debug)]
struct LazyValue {
    value: Value,
    /// The elements and bytes that remain to be freed.
    chunks: usize,
    bytes: usize,
}

/// Detached tables and values that remain to be freed.
#[derive(Debug, Default)]
pub(crate) struct LazyFreeQueue {
    /// Tables with their remaining bytes. A running snapshot may still read one; the last holder
    /// queues it for freeing.
    tables: Vec<(Arc<Flushed>, usize)>,
    values: Vec<LazyValue>,
    terms: Vec<SlotTerms>,
    bytes: usize,
    /// Keys of tables, and values, that have been freed.
    freed: u64,
}

impl LazyFreeQueue {
    /// Frees a small value now, or queues a large one.
    pub(super) fn queue_value(&mut self, value: Value) {
        let chunks = value.pieces();
        if chunks > CHUNKS_AT_ONCE {
            let bytes = value.heap_bytes();
            self.bytes += bytes;
            self.values.push(LazyValue { value, chunks, bytes });
        }
    }

    /// Like `queue_value`, for an entry with its value.
    pub(super) fn queue_entry(&mut self, entry: Entry) {
        if is_large(&entry) {
            self.queue_value(entry.into_value());
        }
    }

    /// Queues a table to be freed.
    pub(crate) fn queue_table(&mut self, table: Arc<Flushed>) {
        self.bytes += table.bytes;
        let bytes = table.bytes;
        self.tables.push((table, bytes));
    }

    /// Takes over the contents of another queue.
    fn append(&mut self, mut other: Self) {
        self.tables.append(&mut other.tables);
        self.values.append(&mut other.values);
        self.terms.append(&mut other.terms);
        self.bytes += other.bytes;
    }

    /// Frees about `chunks` elements of the last value. Returns how many, or `None` if no values.
    fn free_value(&mut self, chunks: usize) -> Option<usize> {
        let value = self.values.last_mut()?;
        let freed = value.value.crumble(chunks);
        let left = value.chunks.saturating_sub(freed);
        let gone = match freed {
            0 => value.bytes,
            _ => value.bytes - value.bytes / value.chunks.max(1) * left.min(value.chunks),
        };
        self.bytes -= gone;
        value.bytes -= gone;
        value.chunks = left;
        if freed == 0 {
            self.values.pop();
            self.freed += 1;
        }
        Some(freed.max(1))
    }

    /// Like `free_value`, for the terms of a flushed slot.
    fn free_terms(&mut self, count: usize) -> Option<usize> {
        let terms = self.terms.last_mut()?;
        let (before, freed) = (terms.bytes(), terms.free(count));
        self.bytes -= before - terms.bytes();
        self.terms.pop_if(|_| freed < count);
        Some(freed.max(1))
    }

    /// Frees one segment of the last table. Returns the number of entries, or `None` if no table is
    /// queued. Large values among them are queued separately.
    fn free_segment(&mut self) -> Option<usize> {
        let (mut table, mut left) = self.tables.pop()?;
        let mut large = Vec::new();
        let taken = Arc::get_mut(&mut table).and_then(|flushed| {
            flushed.table.crumble_into(|entry| {
                let bytes = if is_large(&entry) { entry.own_bytes() } else { entry.bytes() };
                self.bytes -= bytes.min(left);
                left -= bytes.min(left);
                if is_large(&entry) {
                    let whole = (entry.bytes() - bytes).min(left);
                    left -= whole;
                    large.push((whole, entry.into_value()));
                }
            })
        });
        let alone = large.len();
        for (bytes, value) in large {
            self.values.push(LazyValue { chunks: value.pieces(), value, bytes });
        }
        match taken {
            Some(count) => {
                self.freed += (count - alone) as u64;
                self.tables.push((table, left));
                Some(count.max(1))
            }
            // The table is empty, or a snapshot still reads it and will queue it again.
            None => {
                self.bytes -= left;
                Some(1)
            }
        }
    }
}

impl Store {
    /// Removes all keys of a database and returns how many.
    pub fn flush_db(&mut self, db: usize) -> usize {
        let (mut removed, mut from) = (0, 0);
        while let Some(slot) = self.dbs.get(db).and_then(|db| db.next_slot(from, false)) {
            removed += self.flush_table(db, slot);
            from = slot + 1;
        }
        removed
    }

    /// Removes all keys and returns how many.
    pub fn flush_all(&mut self) -> usize {
        (0..self.dbs.len()).map(|db| self.flush_db(db)).sum()
    }

    /// Removes the keys of these slots in all databases and returns how many. Cluster mode only.
    #[cfg(test)]
    pub(crate) fn flush_slots(&mut self, slots: &holdfast_wire::slot::SlotSet) -> usize {
        let dbs = if self.config.cluster { 0..self.dbs.len() } else { 0..0 };
        let tables = slots.iter().flat_map(|slot| dbs.clone().map(move |db| (db, slot)));
        tables.map(|(db, slot)| self.flush_table(db, usize::from(slot.0))).sum()
    }

    fn flush_table(&mut self, db: usize, slot: usize) -> usize {
        let Some(target) = self.dbs.get_mut(db) else { return 0 };
        let Some(taken) = target.take(slot) else { return 0 };
        if let Some(terms) = target.terms.take(slot) {
            target.table_bytes -= terms.bytes();
            self.lazy_free.bytes += terms.bytes();
            self.lazy_free.terms.push(terms);
        }
        self.entry_bytes -= taken.bytes;
        let removed = taken.table.len();
        let bytes = taken.bytes + taken.own_bytes();
        let table = Arc::new(Flushed { table: taken.table, bytes });
        self.feed.table(target.id, slot);
        self.snapshots.before_flush(target.id, slot, &table);
        self.lazy_free.queue_table(table);
        removed
    }

    /// Swaps the keys of two databases; false when one of them does not exist. Running snapshots
    /// still emit both as they were.
    pub fn swap_dbs(&mut self, left: usize, right: usize) -> bool {
        if left.max(right) >= self.dbs.len() {
            return false;
        }
        if left == right {
            return true;
        }
        self.dbs.swap(left, right);
        self.feed.swap(left, right);
        true
    }

    /// Replaces all keys with those of another store with the same settings, at the end of a full
    /// sync. Running snapshots still emit the old keys.
    pub fn adopt(&mut self, other: Self) {
        self.feed.all();
        self.flush_all();
        self.snapshots.end_walks();
        self.dbs = other.dbs;
        // Either store may have grown during the sync.
        self.grow(other.config.databases);
        self.entry_bytes = other.entry_bytes;
        // The entries carry the other store's snapshot numbers.
        self.snapshots.count_on(&other.snapshots);
    }

    /// Queues another store's keys for lazy freeing.
    pub fn bury(&mut self, mut other: Self) {
        other.flush_all();
        self.lazy_free.append(std::mem::take(&mut other.lazy_free));
    }

    /// Frees about `budget` elements from the lazy-free queue. Returns true if more remain.
    pub fn reclaim(&mut self, budget: usize) -> bool {
        let mut left = budget;
        while left > 0 {
            let lazy_free = &mut self.lazy_free;
            let freed = lazy_free.free_value(left).or_else(|| lazy_free.free_terms(left));
            let Some(freed) = freed.or_else(|| lazy_free.free_segment()) else { return false };
            left = left.saturating_sub(freed);
        }
        self.has_buried()
    }

    /// Whether the lazy-free queue has anything left to free.
    pub fn has_buried(&self) -> bool {
        let LazyFreeQueue { tables, values, terms, .. } = &self.lazy_free;
        !(values.is_empty() && tables.is_empty() && terms.is_empty())
    }

    /// The bytes that await lazy freeing.
    pub fn buried_bytes(&self) -> usize {
        self.lazy_free.bytes
    }

    /// Values, and keys of flushed tables, that are still to be freed.
    pub fn buried_objects(&self) -> usize {
        let in_tables = |(flushed, _): &(Arc<Flushed>, usize)| flushed.table.len();
        self.lazy_free.values.len() + self.lazy_free.tables.iter().map(in_tables).sum::<usize>()
    }

    /// The number of values, and keys of flushed tables, freed lazily since the start or the last
    /// [`Store::reset_counts`].
    pub fn freed_later(&self) -> u64 {
        self.lazy_free.freed
    }

    /// Resets the count of lazily freed objects.
    pub fn reset_counts(&mut self) {
        self.lazy_free.freed = 0;
    }
}
