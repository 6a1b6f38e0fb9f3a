//! Removes expired keys and hash fields: in the active cycle, and when a command meets them.
//!
//! There is no separate table of deadlines. Each slot's table and each of its segments keeps a
//! lower bound of its earliest deadline. The cycle walks the tables in turn, skips what cannot be
//! due, and tightens the bounds where it has looked. It stops when its budget is spent, and resumes
//! there next time. A hash keeps such bounds for its fields, and reports the earliest.

use holdfast_wire::slot::{Slot, SlotSet};

use super::{ExpiryRule, KeyLocation, Store, db::Db};
use crate::{entry::Entry, hash::Hash, random::Random, value::Value};

/// Skipping this many tables costs one step of the budget.
const TABLES_PER_STEP: usize = 32;

/// A command that samples a hash removes up to this many expired fields, or this part of the hash.
const SAMPLED_FIELDS: usize = 1024;
const SAMPLED_PART: usize = 64;

/// If this many random fields have all expired, most of the hash probably has.
const PROBES: usize = 8;

/// The position at which the cycle resumes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cursor {
    db: usize,
    slot: usize,
    segment: usize,
}

/// A key or hash fields that were removed because they expired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expired {
    /// The database.
    pub db: usize,
    /// The key.
    pub key: Box<[u8]>,
    /// The expired hash fields, or `None` for the whole key. A hash is removed with its last field.
    pub fields: Option<Vec<Box<[u8]>>>,
}

/// What a cycle did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExpireProgress {
    /// How many keys and fields were removed.
    pub expired: usize,
    /// Whether the budget ran out before the pass over all tables was complete.
    pub more: bool,
}

impl Store {
    /// Removes an expired key and queues it to be reported.
    pub(super) fn expire(&mut self, db: usize, location: KeyLocation, key: &[u8]) {
        if let Some(entry) = self.remove_at(db, location, key) {
            self.expired.push(Expired { db, key: entry.key().into(), fields: None });
            self.lazy_free.queue_entry(entry);
            self.expired_total += 1;
        }
    }

    /// The keys and fields that expired since the last call, in order. For each, a DEL or HDEL must
    /// reach the effect log before anything that happened later.
    pub fn take_expired(&mut self) -> Vec<Expired> {
        std::mem::take(&mut self.expired)
    }

    /// Whether [`Store::take_expired`] has anything to return.
    pub fn has_expired(&self) -> bool {
        !self.expired.is_empty()
    }

    /// Removes expired keys for at most `budget` steps, one per entry examined. Does nothing unless
    /// the rule is `Delete`.
    pub fn expire_cycle(&mut self, now_ms: i64, budget: usize) -> ExpireProgress {
        let mut progress = ExpireProgress { expired: 0, more: false };
        if self.rule != ExpiryRule::Delete {
            return progress;
        }
        let mut left = budget * TABLES_PER_STEP;
        loop {
            left = left.saturating_sub(1);
            self.expire_table(now_ms, &mut left, &mut progress);
            if left == 0 {
                progress.more = true;
                return progress;
            }
            if self.next_table() {
                return progress;
            }
        }
    }

    /// No key or field expires before this time. It visits every slot.
    pub fn next_expiry_ms(&self) -> i64 {
        let dbs = self.dbs.iter().filter(|db| db.expiring > 0 || db.census.hashes > 0);
        let tables = dbs.flat_map(|db| (0..db.slots.len()).filter_map(|slot| db.table(slot)));
        tables.map(|table| table.earliest_ms).min().unwrap_or(i64::MAX)
    }

    /// How many hashes of a database have fields that expire.
    pub fn with_expiring_fields(&self, db: usize) -> usize {
        self.dbs.get(db).map_or(0, |db| db.census.hashes as usize)
    }

    /// Must be called when the expiry of a hash field is set or changed.
    pub fn note_field_expiry(&mut self, db: usize, key: &[u8], expiry_ms: i64) {
        let location = self.locate(key);
        if let Some(db) = self.dbs.get_mut(db) {
            db.note_field(location.slot, location.hash, expiry_ms);
        }
    }

    /// Removes those of the named fields that have expired, if the rule is `Delete`.
    pub fn expire_named_fields(&mut self, db: usize, key: &[u8], names: &[&[u8]], now_ms: i64) {
        let Some((location, hash)) = self.expirable_hash(db, key) else { return };
        let due: Vec<_> =
            names.iter().copied().filter(|name| hash.is_expired(name, now_ms)).collect();
        if !due.is_empty() {
            self.expire_fields(db, location, key, now_ms, |hash| {
                due.into_iter().filter(|name| hash.remove(name)).map(Box::from).collect()
            });
        }
    }

    /// Removes a batch of expired fields, if the rule is `Delete`. In a large hash it does so only
    /// if most seem to have expired: searching for a few would cost more than skipping them.
    pub fn expire_sampled_fields(&mut self, db: usize, key: &[u8], now_ms: i64) {
        let mut random = Random::new(self.random.next_u64());
        let Some((location, hash)) = self.expirable_hash(db, key) else { return };
        let mut probe = || hash.random(|| random.next_u64())?.2.filter(|at_ms| *at_ms < now_ms);
        let is_due = if hash.len() <= SAMPLED_FIELDS {
            hash.earliest_ms() < now_ms
        } else {
            (0..PROBES).all(|_| probe().is_some())
        };
        if is_due {
            let wanted = SAMPLED_FIELDS.max(hash.len() / SAMPLED_PART);
            self.expire_fields(db, location, key, now_ms, |hash| hash.take_due(now_ms, wanted));
        }
    }

    /// Sets the slots in which what has expired is only hidden, whatever the rule. Nothing may be
    /// written to them: a replica would still have the expired key.
    pub fn suspend_expiry(&mut self, slots: SlotSet) {
        self.unexpiring = slots;
    }

    pub(super) fn keeps_expired(&self, slot: usize) -> bool {
        self.unexpiring.contains(Slot(slot as u16))
    }

    fn is_exempt(&self, slot: usize) -> bool {
        self.is_hidden(slot) || self.keeps_expired(slot)
    }

    /// The hash of a key, if it has deadlines that this store may act on.
    fn expirable_hash(&self, db: usize, key: &[u8]) -> Option<(KeyLocation, &Hash)> {
        if self.rule != ExpiryRule::Delete || self.with_expiring_fields(db) == 0 {
            return None;
        }
        let location = self.locate(key);
        let hash = self.entry(db, location, key)?.hash()?;
        (hash.expiring() > 0 && !self.is_exempt(location.slot)).then_some((location, hash))
    }

    /// Queues the fields that `take` removes from a hash to be reported, and returns how many.
    fn expire_fields(
        &mut self,
        db: usize,
        location: KeyLocation,
        key: &[u8],
        now_ms: i64,
        take: impl FnOnce(&mut Hash) -> Vec<Box<[u8]>>,
    ) -> usize {
        let access = self.entry(db, location, key).map(Entry::access);
        let Some(mut value) = self.get_mut(db, key, now_ms) else { return 0 };
        let Value::Hash(hash) = &mut *value else { return 0 };
        let fields = take(hash);
        drop(value);
        // A field's expiry does not count as an access to the key.
        if let (Some(access), Some(entry)) = (access, self.entry(db, location, key)) {
            entry.set_access(access);
        }
        let count = fields.len();
        if count > 0 {
            if self.entry(db, location, key).is_some_and(Entry::is_empty_collection) {
                self.remove_at(db, location, key);
            }
            self.expired.push(Expired { db, key: key.into(), fields: Some(fields) });
        }
        count
    }

    /// Moves the cycle to the next table; true when a round is complete.
    fn next_table(&mut self) -> bool {
        let cursor = &mut self.expire_cursor;
        cursor.segment = 0;
        cursor.slot += 1;
        let db = self.dbs.get(cursor.db);
        let nothing = |db: &Db| db.expiring == 0 && db.census.hashes == 0;
        if db.is_none_or(|db| nothing(db) || cursor.slot >= db.slots.len()) {
            cursor.slot = 0;
            cursor.db += 1;
        }
        let complete = cursor.db >= self.dbs.len();
        if complete {
            *cursor = Cursor::default();
        }
        complete
    }

    fn expire_table(&mut self, now_ms: i64, left: &mut usize, progress: &mut ExpireProgress) {
        let Cursor { db, slot, .. } = self.expire_cursor;
        let is_exempt = self.is_exempt(slot);
        let mut due: Vec<(KeyLocation, Box<[u8]>)> = Vec::new();
        let mut due_fields: Vec<(KeyLocation, Box<[u8]>)> = Vec::new();
        while *left > 0 {
            let segment = self.expire_cursor.segment;
            let Some(table) = self.dbs.get_mut(db).and_then(|db| db.table_mut(slot)) else {
                return;
            };
            if table.earliest_ms >= now_ms || is_exempt {
                return;
            }
            if segment >= table.table.segment_count() {
                let segments = 0..table.table.segment_count();
                let bounds = segments.map(|segment| table.table.segment_earliest_ms(segment));
                table.earliest_ms = bounds.min().unwrap_or(i64::MAX);
                // Anything still due expired after the cursor passed it. The next pass finds it.
                return;
            }
            self.expire_cursor.segment += 1;
            *left = left.saturating_sub(1);
            if table.table.segment_earliest_ms(segment) >= now_ms {
                continue;
            }
            for entry in table.table.segment_entries(segment) {
                *left = left.saturating_sub(TABLES_PER_STEP);
                let list = match entry {
                    _ if entry.is_expired(now_ms) => &mut due,
                    _ if entry.due_ms() < now_ms => &mut due_fields,
                    _ => continue,
                };
                let hash = self.config.seed.hash(entry.key());
                list.push((KeyLocation { slot, hash }, entry.key().into()));
            }
            progress.expired += due.len();
            for (location, key) in due.drain(..) {
                self.expire(db, location, &key);
            }
            for (location, key) in due_fields.drain(..) {
                let wanted = (*left / TABLES_PER_STEP).max(1);
                let gone = self.expire_fields(db, location, &key, now_ms, |hash| {
                    hash.take_due(now_ms, wanted)
                });
                *left = left.saturating_sub(gone * TABLES_PER_STEP);
                progress.expired += gone;
            }
            if let Some(table) = self.dbs.get_mut(db).and_then(|db| db.table_mut(slot)) {
                table.table.refresh_segment_earliest(segment);
            }
        }
    }
}

#[cfg(test)]
mod tests;
