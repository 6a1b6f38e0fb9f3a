//! The change feed: what a structure that is derived from the keys, such as an index, must update.
//!
//! The store records changes where it makes them, so no command, load or sync can bypass the feed.
//! The feed names what has changed, and the subscriber reads the current state. Repeated changes of
//! a key are one entry, and without a subscriber nothing is recorded.

use std::collections::BTreeSet;

use holdfast_wire::slot::{Slot, SlotSet};

use super::{KeyView, Store};

/// A change of the keyspace. Apply the changes of one [`Store::take_changes`] in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// Anything may differ: the feed has begun, or a full sync has replaced the keys.
    All,
    /// These two databases have exchanged their keys.
    Swapped(usize, usize),
    /// The keys of this database were removed. In cluster mode, only those of one slot.
    Flushed(usize, Option<Slot>),
    /// The keys of these slots were hidden or revealed; see [`Store::hide_slots`].
    Visibility(SlotSet),
    /// In this database, the value or the expiry of this key may differ, or it may be gone.
    Key(usize, Box<[u8]>),
}

/// Databases are kept by id, which a swap does not change.
#[derive(Debug, Default)]
struct Pending {
    is_all: bool,
    swaps: Vec<(usize, usize)>,
    tables: BTreeSet<(usize, usize)>,
    slots: SlotSet,
    keys: BTreeSet<(usize, Box<[u8]>)>,
}

/// `None` without a subscriber.
#[derive(Debug, Default)]
pub(super) struct ChangeFeed(Option<Box<Pending>>);

impl ChangeFeed {
    #[inline]
    fn record(&mut self, change: impl FnOnce(&mut Pending)) {
        #[cold]
        fn apply(pending: &mut Pending, change: impl FnOnce(&mut Pending)) {
            if !pending.is_all {
                change(pending);
            }
        }
        if let Some(pending) = &mut self.0 {
            apply(pending, change);
        }
    }

    #[inline]
    pub(super) fn key(&mut self, id: usize, key: &[u8]) {
        self.record(move |pending| _ = pending.keys.insert((id, key.into())));
    }

    pub(super) fn table(&mut self, id: usize, slot: usize) {
        self.record(|pending| _ = pending.tables.insert((id, slot)));
    }

    pub(super) fn swap(&mut self, left: usize, right: usize) {
        self.record(|pending| pending.swaps.push((left, right)));
    }

    pub(super) fn hidden(&mut self, before: &SlotSet, after: &SlotSet) {
        self.record(|pending| {
            let changed = before.difference(after).union(&after.difference(before));
            pending.slots = pending.slots.union(&changed);
        });
    }

    pub(super) fn all(&mut self) {
        self.record(|pending| *pending = Pending { is_all: true, ..Pending::default() });
    }
}

impl Store {
    /// Starts or stops the change feed. It starts with [`Change::All`].
    pub fn set_change_feed(&mut self, is_on: bool) {
        self.feed = ChangeFeed(is_on.then(Box::default));
        self.feed.all();
    }

    /// The changes since the last call. Until then, the feed holds each changed key's name.
    pub fn take_changes(&mut self) -> Vec<Change> {
        let Some(pending) = self.feed.0.as_deref_mut().map(std::mem::take) else {
            return Vec::new();
        };
        if pending.is_all {
            return vec![Change::All];
        }
        let number = |id| self.dbs.iter().position(|db| db.id == id).unwrap_or(id);
        let slot = |slot| self.config.cluster.then_some(Slot(slot as u16));
        let swaps = pending.swaps.into_iter().map(|(left, right)| Change::Swapped(left, right));
        let tables =
            pending.tables.into_iter().map(|(id, at)| Change::Flushed(number(id), slot(at)));
        let slots = Some(pending.slots).filter(|slots| self.config.cluster && !slots.is_empty());
        let keys = pending.keys.into_iter().map(|(id, key)| Change::Key(number(id), key));
        swaps.chain(tables).chain(slots.map(Change::Visibility)).chain(keys).collect()
    }

    /// Whether [`Store::take_changes`] will name this key.
    pub fn has_pending_change(&self, db: usize, key: &[u8]) -> bool {
        let pending = self.feed.0.as_ref().zip(self.dbs.get(db));
        pending.is_some_and(|(pending, db)| pending.keys.contains(&(db.id, key.into())))
    }

    /// A key, even if it is hidden or has expired. This changes nothing, and is no access.
    pub fn stored_key(&self, db: usize, key: &[u8]) -> Option<KeyView<'_>> {
        self.entry(db, self.locate(key), key).map(KeyView::from)
    }

    /// A key that is not hidden, even if it has expired. This changes nothing, and is no access.
    pub fn visible_key(&self, db: usize, key: &[u8]) -> Option<KeyView<'_>> {
        let location = self.locate(key);
        self.entry(db, location, key).filter(|_| !self.is_hidden(location.slot)).map(KeyView::from)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use holdfast_wire::slot::key_slot;

    use super::*;
    use crate::{HashSeed, StoreConfig, Value, hash::Hash, random::Random};

    type Index = Vec<BTreeMap<Box<[u8]>, (Value, Option<i64>)>>;

    fn indexed(view: KeyView<'_>) -> (Box<[u8]>, (Value, Option<i64>)) {
        (view.key.into(), (view.value().into_owned(), view.expiry_ms))
    }

    fn scan(store: &Store) -> Index {
        (0..3).map(|db| store.visible_keys(db).map(indexed).collect()).collect()
    }

    fn follow(index: &mut Index, store: &Store, change: Change) {
        match change {
            Change::All => *index = scan(store),
            Change::Swapped(left, right) => index.swap(left, right),
            Change::Flushed(db, slot) => {
                index[db].retain(|key, _| slot.is_some_and(|slot| key_slot(key) != slot));
            }
            Change::Visibility(slots) => {
                for (db, keys) in index.iter_mut().enumerate() {
                    keys.retain(|key, _| !slots.contains(key_slot(key)));
                    for slot in slots.difference(store.hidden_slots()).iter() {
                        keys.extend(store.keys_of_slot(db, slot).map(indexed));
                    }
                }
            }
            Change::Key(db, key) => {
                index[db].remove(&key);
                index[db].extend(store.visible_key(db, &key).map(indexed));
            }
        }
    }

    /// Makes one random change. Returns true if it replaced all keys.
    fn change(store: &mut Store, random: &mut Random, now_ms: i64) -> bool {
        let (db, limits) = (random.below(3) as usize, store.limits());
        let key = &format!("{{{}}}{}", random.below(3), random.below(3)).into_bytes();
        let slots: SlotSet = [key_slot(key)].into_iter().collect();
        let soon = (random.below(2) == 0).then(|| now_ms + random.below(60) as i64);
        let text = now_ms.to_string().into_bytes();
        match random.below(100) {
            0..20 => store.insert_text(db, key, &text, soon, now_ms),
            20..35 => {
                let mut hash = Hash::new();
                hash.set(b"f", &text, &limits);
                hash.set_expiry(b"f", soon, &limits);
                store.insert(db, key, hash.into(), None, now_ms);
            }
            35..55 => match store.get_mut(db, key, now_ms).as_deref_mut() {
                Some(Value::Hash(hash)) => _ = hash.set(&text, b"v", &limits),
                Some(Value::String(string)) => string.bytes_mut().push(b'x'),
                _ => {}
            },
            55..65 => _ = store.change_number(db, key, now_ms, |old| Ok::<_, ()>(old + 1)),
            65..75 => _ = store.set_expiry(db, key, soon, now_ms),
            75..80 => _ = store.expire_cycle(now_ms, 100),
            80..84 => store.expire_named_fields(db, key, &[b"f"], now_ms),
            84..87 => _ = store.remove(db, key, now_ms),
            87..90 => _ = store.evict(db, key),
            90..94 => _ = store.swap_dbs(db, random.below(3) as usize),
            94..97 => store.hide_slots(slots.difference(store.hidden_slots())),
            97 => _ = store.flush_db(db),
            98 => _ = store.flush_slots(&slots),
            _ => {
                let mut other = Store::new(store.config());
                other.insert_text(db, key, &text, soon, now_ms);
                store.adopt(other);
                return true;
            }
        }
        false
    }

    #[test]
    fn an_index_that_follows_the_feed_equals_the_keyspace() {
        for seed in 0..20 {
            let (mut random, cluster) = (Random::new(seed), seed % 2 == 0);
            let mut store =
                Store::new(StoreConfig { databases: 3, cluster, seed: HashSeed([3; 16]) });
            store.insert_text(0, b"earlier", b"1", None, 0);
            assert_eq!(store.take_changes(), []);
            store.set_change_feed(true);
            let (mut index, mut is_replaced) = (Index::new(), true);
            for now_ms in 0..3000 {
                is_replaced |= change(&mut store, &mut random, now_ms);
                if random.below(8) == 0 {
                    let changes = store.take_changes();
                    assert_eq!(changes.contains(&Change::All), std::mem::take(&mut is_replaced));
                    changes.into_iter().for_each(|change| follow(&mut index, &store, change));
                    assert_eq!(index, scan(&store), "seed {seed}, step {now_ms}");
                }
            }
        }
    }
}
