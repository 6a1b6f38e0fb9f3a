//! The keyspace: databases of entries, addressed by key.
//!
//! ```text
//!   Store -> database -> slot -> table -> entry (key, value, deadline, snapshot number, access)
//! ```
//!
//! In cluster mode each slot has its own table, so counting, listing, migrating, flushing or saving
//! a slot never touches another. Otherwise a database is a single table. Time is always an
//! argument.
//!
//! Expired keys found by a read or by the active cycle are removed according to the [`ExpiryRule`],
//! and queued for [`Store::take_expired`]. The server propagates their DEL before the effect of the
//! command that found them. Memory is accounted incrementally: [`ValueMut`] measures a value before
//! and after a change.
//!
//! Invariants: a database's counters are the sums over its tables; no empty list or hash remains in
//! a table after a command.

use holdfast_wire::slot::{SLOTS, Slot, SlotSet};

use crate::{
    access::Tracking,
    entry::{Entry, NewValue},
    limits::{HashSeed, Limits},
    random::Random,
    snapshot::Snapshots,
    table::{NEVER, keys::At},
    value::Value,
};

mod census;
mod change_feed;
pub(crate) mod db;
mod defrag;
mod evict;
mod expire;
pub(crate) mod flush;
mod hidden;
mod incremental_copy;
mod key_location;
mod read;
mod scan;
mod scratch;
mod terms;
mod usage;
mod value_mut;

pub use change_feed::Change;
use db::Db;
pub use defrag::Defrag;
pub use evict::{EvictBy, Eviction, Victim};
pub use expire::Expired;
use flush::LazyFreeQueue;
pub use key_location::LOOK_AHEAD_MAX;
use key_location::LocationCache;
#[cfg(test)]
pub(crate) use read::NoString;
pub use scan::KeyView;
use value_mut::Held;
pub(crate) use value_mut::ValueMut;

/// The shape of a store. Only the number of databases can grow later.
#[derive(Clone, Copy, Debug)]
pub struct StoreConfig {
    /// The number of databases.
    pub databases: usize,
    /// Whether each slot has a table of its own.
    pub cluster: bool,
    /// The hash key of all tables, and the seed for sampling.
    pub seed: HashSeed,
}

/// How expired keys are handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpiryRule {
    /// The key is removed and reported. Used on a primary.
    Delete,
    /// The key stays but appears absent. Used for a replica's clients and while writes are paused.
    Hide,
    /// The key stays and appears live. Used for the replication stream and while loading.
    Ignore,
}

/// A key's slot and hash.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct KeyLocation {
    pub(crate) slot: usize,
    pub(crate) hash: u32,
}

/// The keyspace. See the module documentation.
#[derive(Debug)]
pub struct Store {
    config: StoreConfig,
    limits: Limits,
    rule: ExpiryRule,
    tracking: Tracking,
    pub(crate) dbs: Vec<Db>,
    pub(crate) snapshots: Snapshots,
    /// The heap size of all entries, including their values.
    entry_bytes: usize,
    scratch: scratch::Scratch,
    random: Random,
    expired: Vec<Expired>,
    expired_total: u64,
    expire_cursor: expire::Cursor,
    pub(crate) lazy_free: LazyFreeQueue,
    hand: evict::ClockHand,
    pool: evict::Pool,
    known: LocationCache,
    /// Slots whose keys are hidden, because they are being imported or removed.
    hidden: SlotSet,
    /// Slots whose expired keys and fields are not removed.
    unexpiring: SlotSet,
    copies: incremental_copy::Copies,
    feed: change_feed::ChangeFeed,
}

impl Store {
    /// An empty store.
    pub fn new(config: StoreConfig) -> Self {
        let slots = if config.cluster { usize::from(SLOTS) } else { 1 };
        let [a, b, c, d, e, f, g, h, ..] = config.seed.0;
        Self {
            config,
            limits: Limits::new(config.seed),
            rule: ExpiryRule::Delete,
            tracking: Tracking::Recency,
            dbs: (0..config.databases).map(|id| Db::new(id, slots)).collect(),
            snapshots: Snapshots::default(),
            entry_bytes: 0,
            scratch: scratch::Scratch::default(),
            random: Random::new(u64::from_le_bytes([a, b, c, d, e, f, g, h])),
            expired: Vec::new(),
            expired_total: 0,
            expire_cursor: expire::Cursor::default(),
            lazy_free: LazyFreeQueue::default(),
            hand: evict::ClockHand::default(),
            pool: evict::Pool::default(),
            known: LocationCache::new(config),
            hidden: SlotSet::new(),
            unexpiring: SlotSet::new(),
            copies: incremental_copy::Copies::default(),
            feed: change_feed::ChangeFeed::default(),
        }
    }

    /// Adds empty databases until there are this many.
    pub fn grow(&mut self, databases: usize) {
        let slots = if self.config.cluster { usize::from(SLOTS) } else { 1 };
        self.config.databases = databases.max(self.config.databases);
        self.dbs.extend((self.dbs.len()..self.config.databases).map(|id| Db::new(id, slots)));
    }

    /// How many keys all databases have.
    pub fn total_len(&self) -> usize {
        self.dbs.iter().map(|db| db.len).sum()
    }

    /// The store's shape.
    pub fn config(&self) -> StoreConfig {
        self.config
    }

    /// The thresholds for writes.
    pub fn limits(&self) -> Limits {
        self.limits
    }

    /// Changes the thresholds. The seed stays that of the store.
    pub fn set_limits(&mut self, limits: Limits) {
        self.limits = Limits { seed: self.config.seed, ..limits };
    }

    /// What happens to expired keys from now on.
    pub fn set_expiry_rule(&mut self, rule: ExpiryRule) {
        self.rule = rule;
    }

    /// What happens to expired keys.
    pub fn expiry_rule(&self) -> ExpiryRule {
        self.rule
    }

    /// Selects LRU or LFU tracking. Existing keys keep an access field in the old format until
    /// their next use.
    pub fn set_tracking(&mut self, tracking: Tracking) {
        self.tracking = tracking;
    }

    /// Whether access fields hold LRU or LFU data.
    pub fn tracking(&self) -> Tracking {
        self.tracking
    }

    /// The store's random numbers, for commands that sample.
    pub fn random(&mut self) -> &mut Random {
        &mut self.random
    }

    /// The memory of all keys, values and tables, rounded to the allocator's size classes. For
    /// large values it is an estimate.
    pub fn used_bytes(&self) -> usize {
        self.entry_bytes + self.dbs.iter().map(|db| db.table_bytes).sum::<usize>()
    }

    /// The heap size of the store when it has no keys.
    pub fn empty_bytes(&self) -> usize {
        self.dbs.iter().map(Db::empty_bytes).sum()
    }

    /// The heap size of a database's tables, excluding their entries.
    pub fn table_bytes(&self, db: usize) -> usize {
        self.dbs.get(db).map_or(0, |db| db.table_bytes)
    }

    /// The number of keys in a database, including expired keys that are not yet removed.
    pub fn len(&self, db: usize) -> usize {
        self.dbs.get(db).map_or(0, |db| db.len)
    }

    /// Whether no database has a key.
    pub fn is_empty(&self) -> bool {
        self.dbs.iter().all(|db| db.len == 0)
    }

    /// How many keys of a database have an expiry.
    pub fn expiring(&self, db: usize) -> usize {
        self.dbs.get(db).map_or(0, |db| db.expiring)
    }

    fn entry(&self, db: usize, location: KeyLocation, key: &[u8]) -> Option<&Entry> {
        self.dbs.get(db)?.find(location.slot, location.hash, key)
    }

    /// The position of a key, if it is visible under the expiry rule. Removes an expired key if the
    /// rule says so.
    fn live(&mut self, db: usize, location: KeyLocation, key: &[u8], now_ms: i64) -> Option<At> {
        let target = self.dbs.get(db)?;
        let (at, entry) = target.locate_entry(location.slot, location.hash, key)?;
        if !entry.is_expired(now_ms) {
            return Some(at);
        }
        match self.rule {
            ExpiryRule::Ignore => Some(at),
            ExpiryRule::Hide => None,
            ExpiryRule::Delete if self.keeps_expired(location.slot) => None,
            ExpiryRule::Delete => {
                self.expire(db, location, key);
                None
            }
        }
    }

    /// Whether a key exists. Does not count as an access.
    pub fn contains(&mut self, db: usize, key: &[u8], now_ms: i64) -> bool {
        let location = self.locate(key);
        self.live(db, location, key, now_ms).is_some()
    }

    /// The value of a key. Counts as an access for LRU and LFU.
    pub fn get(&mut self, db: usize, key: &[u8], now_ms: i64) -> Option<&Value> {
        let location = self.locate(key);
        let at = self.live(db, location, key, now_ms)?;
        let entry = self.dbs.get(db)?.at(location.slot, at)?;
        entry.set_access(self.tracking.used(entry.access(), now_ms, &mut self.random));
        Some(self.scratch.value(entry))
    }

    /// The value of a key. Does not count as an access.
    pub fn get_quietly(&mut self, db: usize, key: &[u8], now_ms: i64) -> Option<&Value> {
        let location = self.locate(key);
        let at = self.live(db, location, key, now_ms)?;
        let entry = self.dbs.get(db)?.at(location.slot, at)?;
        Some(self.scratch.value(entry))
    }

    /// The value of a key, to be changed. The caller must remove the key when it leaves a list
    /// or a hash without elements.
    pub fn get_mut(&mut self, db: usize, key: &[u8], now_ms: i64) -> Option<ValueMut<'_>> {
        let location = self.locate(key);
        let at = self.live(db, location, key, now_ms)?;
        let target = self.dbs.get_mut(db)?;
        let id = target.id;
        let slot = target.slots.get_mut(location.slot)?.as_deref_mut()?;
        let entry = slot.table.at_mut(at)?;
        self.feed.key(id, key);
        self.snapshots.before_change(id, location.slot, location.hash, entry);
        entry.set_snapshot_number(self.snapshots.now());
        entry.set_access(self.tracking.used(entry.access(), now_ms, &mut self.random));
        let bytes_before = entry.bytes();
        let own_bytes = entry.own_bytes();
        let (held, bytes_before) = match entry.value_mut() {
            Ok(value) => (Held::InPlace(value), bytes_before - own_bytes),
            Err(entry) => (Held::Copied(entry.value().into_owned(), entry), bytes_before),
        };
        let census_before = match &held {
            Held::InPlace(value) => census::Census::of(value),
            Held::Copied(..) => census::Census::NONE,
        };
        let totals = [&mut slot.census, &mut target.census];
        let (slot_bytes, entry_bytes) = (&mut slot.bytes, &mut self.entry_bytes);
        Some(ValueMut {
            held,
            bytes_before,
            slot_bytes,
            entry_bytes,
            census_before,
            totals,
            loans: self.snapshots.loans_of(id, location.slot, location.hash),
            unshared_before: crate::unshared::total(),
        })
    }

    /// Sets a key, replacing any value. A large old value is freed lazily.
    pub fn insert(
        &mut self,
        db: usize,
        key: &[u8],
        mut value: Value,
        expiry_ms: Option<i64>,
        now_ms: i64,
    ) {
        self.write(db, key, NewValue::of(&mut value), expiry_ms, now_ms);
    }

    /// Like `insert`, for a string in its most compact form. A short one is copied straight inline.
    pub fn insert_text(
        &mut self,
        db: usize,
        key: &[u8],
        text: &[u8],
        expiry_ms: Option<i64>,
        now_ms: i64,
    ) {
        self.write(db, key, NewValue::text(text), expiry_ms, now_ms);
    }

    fn write(
        &mut self,
        db: usize,
        key: &[u8],
        fresh: NewValue<'_>,
        expiry_ms: Option<i64>,
        now_ms: i64,
    ) {
        let location = self.locate(key);
        let deadline_ms = deadline_of(expiry_ms);
        let Some(target) = self.dbs.get_mut(db) else { return };
        self.feed.key(target.id, key);
        let snapshot = self.snapshots.now();
        if let Some(at) = target.locate(location.slot, location.hash, key) {
            if let Some(entry) = target.at(location.slot, at) {
                self.snapshots.before_end(target.id, location.slot, location.hash, entry);
                entry.set_access(self.tracking.used(entry.access(), now_ms, &mut self.random));
                entry.set_snapshot_number(snapshot);
            }
            if let Some(replaced) =
                target.replace(location.slot, location.hash, at, fresh, deadline_ms)
            {
                self.entry_bytes = self.entry_bytes + replaced.after - replaced.before;
                if let Some(old) = replaced.value {
                    self.lazy_free.queue_value(old);
                }
            }
            return;
        }
        let entry = Entry::new(key, fresh, deadline_ms, location.hash);
        entry.set_snapshot_number(snapshot);
        entry.set_access(self.tracking.fresh(now_ms));
        self.entry_bytes += entry.bytes();
        target.insert(location.slot, location.hash, entry, &self.config.seed);
    }

    fn remove_at(&mut self, db: usize, location: KeyLocation, key: &[u8]) -> Option<Entry> {
        let target = self.dbs.get_mut(db)?;
        if self.snapshots.is_running()
            && let Some(entry) = target.find(location.slot, location.hash, key)
        {
            self.snapshots.before_end(target.id, location.slot, location.hash, entry);
        }
        let entry = target.remove(location.slot, location.hash, key)?;
        self.feed.key(target.id, key);
        self.entry_bytes -= entry.bytes();
        Some(entry)
    }

    /// Takes a key out, with its value and its expiry.
    pub fn take(&mut self, db: usize, key: &[u8], now_ms: i64) -> Option<(Value, Option<i64>)> {
        let location = self.locate(key);
        self.live(db, location, key, now_ms)?;
        let entry = self.remove_at(db, location, key)?;
        let expiry_ms = entry.expiry_ms();
        Some((entry.into_value(), expiry_ms))
    }

    /// Removes a key; false when there is none. Large values are freed by [`Store::reclaim`].
    pub fn remove(&mut self, db: usize, key: &[u8], now_ms: i64) -> bool {
        match self.take(db, key, now_ms) {
            Some((value, _)) => {
                self.lazy_free.queue_value(value);
                true
            }
            None => false,
        }
    }

    /// Removes a key when it holds a list or a hash without elements; true when it did.
    pub fn remove_if_empty(&mut self, db: usize, key: &[u8]) -> bool {
        let location = self.locate(key);
        let empty = self.entry(db, location, key).is_some_and(Entry::is_empty_collection);
        empty && self.remove_at(db, location, key).is_some()
    }

    /// When a key expires, in milliseconds of Unix time: `None` without the key, `Some(None)`
    /// without an expiry.
    #[allow(clippy::option_option)] // TTL distinguishes both kinds of `None`.
    pub fn expiry_ms(&mut self, db: usize, key: &[u8], now_ms: i64) -> Option<Option<i64>> {
        let location = self.locate(key);
        let at = self.live(db, location, key, now_ms)?;
        self.dbs.get(db)?.at(location.slot, at).map(Entry::expiry_ms)
    }

    /// Sets or clears the expiry of a key; false when there is no such key. A time in the past is
    /// allowed: the key expires on its next lookup.
    pub fn set_expiry(
        &mut self,
        db: usize,
        key: &[u8],
        expiry_ms: Option<i64>,
        now_ms: i64,
    ) -> bool {
        let location = self.locate(key);
        let Some(at) = self.live(db, location, key, now_ms) else { return false };
        let Some(target) = self.dbs.get_mut(db) else { return false };
        if let Some(entry) = target.at(location.slot, at) {
            self.feed.key(target.id, key);
            self.snapshots.before_change(target.id, location.slot, location.hash, entry);
            entry.set_snapshot_number(self.snapshots.now());
        }
        let deadline_ms = deadline_of(expiry_ms);
        match target.set_deadline(location.slot, location.hash, at, deadline_ms) {
            Some((before, after)) => {
                self.entry_bytes = self.entry_bytes + after - before;
                true
            }
            None => false,
        }
    }

    /// An estimate of the memory of one key with its value.
    pub fn entry_bytes(&self, db: usize, key: &[u8]) -> Option<usize> {
        self.entry(db, self.locate(key), key).map(Entry::bytes)
    }

    /// True when changing the key now would put its old value into a snapshot's side buffer.
    pub fn is_unsaved(&self, db: usize, key: &[u8]) -> bool {
        let location = self.locate(key);
        let Some(target) = self.dbs.get(db) else { return false };
        let entry = target.find(location.slot, location.hash, key);
        entry.is_some_and(|entry| {
            self.snapshots.would_take(target.id, location.slot, location.hash, entry)
        })
    }

    /// How many keys a slot has, in all databases. 0 outside of cluster mode.
    pub fn slot_len(&self, slot: Slot) -> usize {
        self.slot_sum(slot, |table| table.table.len())
    }

    /// How many keys a slot has in one database. 0 outside of cluster mode.
    pub fn slot_len_in(&self, db: usize, slot: Slot) -> usize {
        let db = self.dbs.get(db).filter(|_| self.config.cluster);
        db.and_then(|db| db.table(usize::from(slot.0))).map_or(0, |table| table.table.len())
    }

    /// An estimate of the memory of a slot.
    pub fn slot_bytes(&self, slot: Slot) -> usize {
        self.slot_sum(slot, |table| table.bytes + table.own_bytes())
    }

    fn slot_sum(&self, slot: Slot, count: impl Fn(&db::SlotTable) -> usize) -> usize {
        if !self.config.cluster {
            return 0;
        }
        let tables = self.dbs.iter().filter_map(|db| db.table(usize::from(slot.0)));
        tables.map(count).sum()
    }
}

/// `i64::MAX` means no expiry, so an expiry at that time is stored as one millisecond earlier.
fn deadline_of(expiry_ms: Option<i64>) -> i64 {
    expiry_ms.map_or(NEVER, |expiry_ms| expiry_ms.min(NEVER - 1))
}

#[cfg(test)]
mod tests;
