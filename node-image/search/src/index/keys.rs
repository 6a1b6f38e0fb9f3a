//! The ids of an index's keys, in the order of [`crate::rows::compare_keys`]: shorter keys first.
//!
//! ```text
//!   length ──> key ──> id
//! ```
//!
//! One map would need a key type with that order, which a slice cannot be borrowed as.
//!
//! Invariant: no length has an empty map.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use holdfast_store::heap;

use super::Id;

type OfLength = BTreeMap<Arc<[u8]>, Id>;

#[derive(Debug, Default)]
pub(crate) struct Keys {
    by_length: BTreeMap<usize, OfLength>,
    len: usize,
    heap_bytes: usize,
}

impl Keys {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<Id> {
        self.by_length.get(&key.len())?.get(key).copied()
    }

    pub(crate) fn last(&self) -> Option<&Arc<[u8]>> {
        self.by_length.values().next_back()?.keys().next_back()
    }

    /// The keys that follow this one, or all of them.
    pub(crate) fn after<'a>(
        &'a self,
        key: Option<&'a [u8]>,
    ) -> impl Iterator<Item = (&'a Arc<[u8]>, Id)> {
        let lengths = self.by_length.range(key.map_or(0, <[u8]>::len)..);
        let keys = lengths.flat_map(move |(length, keys)| {
            let start = key.filter(|key| key.len() == *length).map(Bound::Excluded);
            keys.range::<[u8], _>((start.unwrap_or(Bound::Unbounded), Bound::Unbounded))
        });
        keys.map(|(key, id)| (key, *id))
    }

    /// Without the keys themselves, which their documents count.
    pub(super) fn heap_bytes(&self) -> usize {
        self.heap_bytes + heap::tree::<usize, OfLength>(self.by_length.len())
    }

    pub(super) fn insert(&mut self, key: Arc<[u8]>, id: Id) {
        self.edit(key.len(), |keys| keys.insert(key, id));
    }

    pub(super) fn remove(&mut self, key: &[u8]) {
        self.edit(key.len(), |keys| keys.remove(key));
    }

    fn edit(&mut self, length: usize, edit: impl FnOnce(&mut OfLength) -> Option<Id>) {
        let (keys, bytes) =
            (self.by_length.entry(length).or_default(), heap::tree::<Arc<[u8]>, Id>);
        let before = keys.len();
        edit(keys);
        self.len = self.len + keys.len() - before;
        self.heap_bytes = self.heap_bytes + bytes(keys.len()) - bytes(before);
        if keys.is_empty() {
            self.by_length.remove(&length);
        }
    }
}
