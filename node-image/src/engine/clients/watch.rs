//! WATCH: which client watches which key.
//!
//! A key leaves the table when it is touched: the transactions of all its watchers have failed
//! by then, so later writes have nobody to notify.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::{ClientId, Clients};
use crate::engine::core::Core;

/// The clients that watch one key. Most keys have one, which needs no allocation.
#[derive(Debug)]
struct Watchers {
    first: ClientId,
    others: BTreeSet<ClientId>,
}

/// Who watches what.
#[derive(Debug, Default)]
pub struct Watched {
    /// By database. No table is empty.
    keys: BTreeMap<usize, HashMap<Box<[u8]>, Watchers>>,
}

impl Watched {
    /// The number of watched keys.
    pub(crate) fn key_count(&self) -> usize {
        self.keys.values().map(HashMap::len).sum()
    }

    /// The client watches a key. Returns false if it did already.
    pub(crate) fn add(&mut self, id: ClientId, db: usize, key: &[u8]) -> bool {
        let keys = self.keys.entry(db).or_default();
        if let Some(watchers) = keys.get_mut(key) {
            return watchers.first != id && watchers.others.insert(id);
        }
        keys.insert(key.into(), Watchers { first: id, others: BTreeSet::new() });
        true
    }

    /// The client no longer watches these.
    pub(crate) fn remove(&mut self, id: ClientId, watching: &[(usize, Vec<u8>)]) {
        for (db, key) in watching {
            let watchers = self.keys.get_mut(db).and_then(|keys| keys.get_mut(key.as_slice()));
            let Some(watchers) = watchers else { continue };
            if watchers.first != id {
                watchers.others.remove(&id);
            } else if let Some(next) = watchers.others.pop_first() {
                watchers.first = next;
            } else {
                self.take(*db, key);
            }
        }
    }

    fn take(&mut self, db: usize, key: &[u8]) -> Option<Watchers> {
        let keys = self.keys.get_mut(&db)?;
        let watchers = keys.remove(key)?;
        if keys.is_empty() {
            self.keys.remove(&db);
        } else if keys.len() < keys.capacity() / 16 {
            keys.shrink_to(2 * keys.len());
        }
        Some(watchers)
    }

    /// The key was touched.
    pub(crate) fn touched(&mut self, db: usize, key: &[u8], clients: &mut Clients) {
        if self.keys.is_empty() {
            return;
        }
        let Some(Watchers { first, others }) = self.take(db, key) else { return };
        for id in others.into_iter().chain([first]) {
            if let Some(client) = clients.get_mut(id) {
                client.watch_failed = true;
            }
        }
    }

    /// The watched keys of a database (of all: `None`).
    pub(crate) fn keys(&self, db: Option<usize>) -> Vec<(usize, Vec<u8>)> {
        let tables = self.keys.iter().filter(|(of, _)| db.is_none_or(|db| db == **of));
        tables.flat_map(|(db, keys)| keys.keys().map(|key| (*db, key.to_vec()))).collect()
    }
}

/// Forgets the transaction and what it watches.
pub(crate) fn discard(core: &mut Core, id: ClientId) {
    if let Some(client) = core.clients.get_mut(id) {
        client.multi = None;
    }
    unwatch(core, id);
}

/// Forgets what a client watches.
pub(crate) fn unwatch(core: &mut Core, id: ClientId) {
    let Some(client) = core.clients.get_mut(id) else { return };
    client.watch_failed = false;
    let watching = std::mem::take(&mut client.watching);
    core.watched.remove(id, &watching);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::core::tests::{connect, core, say};

    #[test]
    fn a_key_is_watched_until_its_last_watcher_leaves() {
        let id = |serial| ClientId { place: serial as usize, serial };
        let mut watched = Watched::default();
        let added = [1, 2, 3, 1, 3].map(|serial| watched.add(id(serial), 0, b"k"));
        assert_eq!(added, [true, true, true, false, false]);
        let key = [(0, b"k".to_vec())];
        for serial in [1, 4, 3, 2] {
            assert_eq!(watched.keys(None), key);
            watched.remove(id(serial), &key);
        }
        assert!(watched.keys.is_empty());
    }

    #[test]
    fn only_the_first_write_of_a_key_visits_its_watchers() {
        let mut core = core();
        let [(a, _a), (b, _b), (late, _late)] = [(); 3].map(|()| connect(&mut core));
        say(&mut core, a, &["WATCH", "k"]);
        say(&mut core, b, &["WATCH", "k"]);
        say(&mut core, late, &["SET", "k", "1"]);
        assert_eq!(core.watched.keys(None), []);
        say(&mut core, late, &["WATCH", "k"]);
        say(&mut core, a, &["WATCH", "k"]);
        let failed =
            |core: &crate::engine::core::Core, id| core.clients.get(id).unwrap().watch_failed;
        assert_eq!([a, b, late].map(|id| failed(&core, id)), [true, true, false]);
        assert_eq!(core.clients.get(a).unwrap().watching.len(), 1);
        say(&mut core, a, &["UNWATCH"]);
        say(&mut core, a, &["SET", "k", "2"]);
        assert_eq!([a, late].map(|id| failed(&core, id)), [false, true]);
    }
}
