//! Iterates over keys: SCAN, KEYS, the keys of a slot, and a random key.
//!
//! A SCAN cursor consists of a slot and a position in its table:
//!
//! ```text
//!   bits 0..14  the slot (cluster mode only)      above  the table's cursor, see `table.rs`
//! ```
//!
//! The commands filter by pattern and type.

use std::{borrow::Cow, cmp::Ordering};

use holdfast_types::Object;
use holdfast_wire::slot::Slot;

use super::{ExpiryRule, Store, db::SlotTable};
use crate::{
    entry::{Content, Entry},
    value::{Value, ValueType},
};

const SLOT_BITS: u32 = 14;

/// A key as a scan yields it.
#[derive(Clone, Copy, Debug)]
pub struct KeyView<'a> {
    /// The key.
    pub key: &'a [u8],
    /// When it expires, in milliseconds of Unix time.
    pub expiry_ms: Option<i64>,
    entry: &'a Entry,
}

impl<'a> From<&'a Entry> for KeyView<'a> {
    fn from(entry: &'a Entry) -> Self {
        Self { key: entry.key(), expiry_ms: entry.expiry_ms(), entry }
    }
}

impl<'a> KeyView<'a> {
    /// Its value, which is copied only if it is a few hundred bytes at most.
    pub fn value(&self) -> Cow<'a, Value> {
        self.entry.value()
    }

    /// The type of its value.
    pub(crate) fn value_type(&self) -> ValueType {
        match self.entry.content() {
            Content::Value(value) => value.value_type(),
            Content::Inline(inline) => inline.value_type(),
            Content::Int(_) | Content::Text(..) => ValueType::String,
        }
    }

    /// The reply of TYPE.
    pub fn type_name(&self) -> &'static str {
        self.entry.boxed_value().map_or_else(|| self.value_type().name(), Value::type_name)
    }
}

impl KeyView<'_> {
    /// Whether the key has expired.
    pub fn is_expired(&self, now_ms: i64) -> bool {
        self.expiry_ms.is_some_and(|expiry_ms| now_ms > expiry_ms)
    }
}

impl Store {
    /// Visits the keys in up to `steps` buckets from a cursor, and returns the next cursor, or 0 at
    /// the end. Start with 0. Every key that exists throughout the scan is visited at least once.
    /// Expired keys are visited too.
    pub fn scan(&self, db: usize, cursor: u64, steps: usize, show: impl FnMut(KeyView<'_>)) -> u64 {
        self.scan_where(db, (cursor, steps), |slot| !self.is_hidden(slot), show)
    }

    /// Like [`Store::scan`], but it includes the hidden slots.
    pub fn scan_stored(
        &self,
        db: usize,
        cursor: u64,
        steps: usize,
        show: impl FnMut(KeyView<'_>),
    ) -> u64 {
        self.scan_where(db, (cursor, steps), |_| true, show)
    }

    fn scan_where(
        &self,
        db: usize,
        (cursor, steps): (u64, usize),
        includes: impl Fn(usize) -> bool,
        mut show: impl FnMut(KeyView<'_>),
    ) -> u64 {
        let Some(db) = self.dbs.get(db) else { return 0 };
        let slot_bits = if self.config.cluster { SLOT_BITS } else { 0 };
        let mut slot = (cursor & ((1 << slot_bits) - 1)) as usize;
        let mut position = (cursor >> slot_bits) as u32;
        let mut left = steps;
        while slot < db.slots.len() {
            if let Some(table) = db.table(slot).filter(|_| includes(slot)) {
                if left == 0 {
                    return u64::from(position) << slot_bits | slot as u64;
                }
                left -= 1;
                position = table.table.scan(position, |entry| show(entry.into()));
            } else {
                position = 0;
            }
            if position == 0 {
                slot = db.next_slot(slot + 1, false).unwrap_or(db.slots.len());
            }
        }
        0
    }

    /// Like [`Store::scan`] for one bucket of one slot, in cluster mode. Returns 0 at the end of
    /// that slot. It accepts any cursor of [`Store::scan`], and the other way round.
    pub fn scan_slot(
        &self,
        db: usize,
        slot: Slot,
        cursor: u64,
        mut show: impl FnMut(KeyView<'_>),
    ) -> u64 {
        let slot = usize::from(slot.0);
        let position = match ((cursor & ((1 << SLOT_BITS) - 1)) as usize).cmp(&slot) {
            Ordering::Less => 0,
            Ordering::Equal => (cursor >> SLOT_BITS) as u32,
            Ordering::Greater => return 0,
        };
        let table = self.dbs.get(db).and_then(|db| db.table(slot));
        let Some(table) = table.filter(|_| !self.is_hidden(slot)) else { return 0 };
        match table.table.scan(position, |entry| show(entry.into())) {
            0 => 0,
            next => u64::from(next) << SLOT_BITS | slot as u64,
        }
    }

    /// Every key of a database, expired ones included.
    pub fn keys(&self, db: usize) -> impl Iterator<Item = KeyView<'_>> {
        let tables = self.dbs.get(db).into_iter().flat_map(|db| db.slots.iter().flatten());
        tables.flat_map(|table| table.table.iter()).map(KeyView::from)
    }

    /// The keys that hold a [`Value::Object`]. Slots without any are not visited.
    pub fn objects(&self, db: usize) -> impl Iterator<Item = (&[u8], &dyn Object)> {
        let tables = self.dbs.get(db).into_iter().flat_map(|db| db.slots.iter().flatten());
        let entries = tables.filter(|it| it.census.objects > 0).flat_map(|it| it.table.iter());
        entries.filter_map(|entry| match entry.boxed_value()? {
            Value::Object(object) => Some((entry.key(), object.as_ref())),
            _ => None,
        })
    }

    /// Like `keys`, without the keys of hidden slots.
    pub fn visible_keys(&self, db: usize) -> impl Iterator<Item = KeyView<'_>> {
        let tables = self.visible_tables(db);
        tables.flat_map(|table| table.table.iter()).map(KeyView::from)
    }

    fn visible_tables(&self, db: usize) -> impl Iterator<Item = &SlotTable> {
        self.dbs.get(db).into_iter().flat_map(move |db| {
            let next = |slot: &usize| db.next_slot(slot + 1, false);
            let slots = std::iter::successors(db.next_slot(0, false), next);
            slots.filter(|slot| !self.is_hidden(*slot)).filter_map(|slot| db.table(slot))
        })
    }

    fn visible_table_of_nth(&self, db: usize, mut position: usize) -> Option<&SlotTable> {
        if self.hidden.is_empty() {
            return self.dbs.get(db)?.table_of_nth(position);
        }
        self.visible_tables(db).find(|table| {
            let is_here = position < table.table.len();
            position -= if is_here { 0 } else { table.table.len() };
            is_here
        })
    }

    /// Every key of a slot in one database, expired ones included. Nothing outside of cluster
    /// mode.
    pub fn keys_of_slot(&self, db: usize, slot: Slot) -> impl Iterator<Item = KeyView<'_>> {
        let db = if self.config.cluster { self.dbs.get(db) } else { None };
        let table = db.and_then(|db| db.table(usize::from(slot.0)));
        table.into_iter().flat_map(|table| table.table.iter()).map(KeyView::from)
    }

    /// The mean TTL of keys with an expiry in milliseconds, estimated from a sample; 0 if there are
    /// none. Keys are stored in hash order, so consecutive keys are a fair sample.
    pub fn mean_ttl_ms(&self, db: usize, now_ms: i64) -> u64 {
        const ATTEMPTS: usize = 1024;
        const SAMPLES: usize = 64;
        let Some(db) = self.dbs.get(db).filter(|db| db.expiring > 0) else { return 0 };
        let slots =
            std::iter::successors(db.next_slot(0, true), |slot| db.next_slot(slot + 1, true));
        let entries = slots.filter_map(|slot| db.table(slot)).flat_map(|slot| slot.table.iter());
        let ttls = entries.take(ATTEMPTS).filter_map(Entry::expiry_ms).map(|at_ms| at_ms - now_ms);
        let (count, sum) = ttls
            .filter(|ttl_ms| *ttl_ms > 0)
            .take(SAMPLES)
            .fold((0_u64, 0_u64), |all, ttl_ms| (all.0 + 1, all.1.saturating_add(ttl_ms as u64)));
        sum.checked_div(count).unwrap_or(0)
    }

    /// A uniformly random key of a database. Expired keys are skipped, up to a bounded number of
    /// attempts.
    pub fn random_key(&mut self, db: usize, now_ms: i64) -> Option<Box<[u8]>> {
        let mut drawn = None;
        for _ in 0..100 {
            let mut random = self.random.clone();
            let position = random.below(self.visible_len(db).max(1) as u64) as usize;
            let table = self.visible_table_of_nth(db, position)?;
            let entry = table.table.random(|| random.next_u64())?;
            let key: Box<[u8]> = entry.key().into();
            let expired = entry.is_expired(now_ms) && self.rule != ExpiryRule::Ignore;
            self.random = random;
            if !expired {
                return Some(key);
            }
            let location = self.locate(&key);
            if self.rule == ExpiryRule::Delete && !self.keeps_expired(location.slot) {
                self.expire(db, location, &key);
            }
            drawn = Some(key);
        }
        // On a replica full of expired keys, return an expired key rather than search forever.
        (self.rule == ExpiryRule::Hide).then_some(drawn).flatten()
    }
}
