//! A sorted map from stream ids, for pending entries. `chunk_map.rs` has its layout.

use super::{chunk_map::ChunkMap, id::StreamId};

/// A sorted map with shared chunks.
#[derive(Clone, Debug)]
pub struct IdMap<V>(ChunkMap<StreamId, V>);

impl<V> Default for IdMap<V> {
    fn default() -> Self {
        Self(ChunkMap::default())
    }
}

impl<V: Clone> IdMap<V> {
    /// How many ids it has.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether it has none.
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The value of an id.
    pub fn get(&self, id: StreamId) -> Option<&V> {
        self.0.get(id)
    }

    /// The value of an id, to be changed.
    pub(crate) fn get_mut(&mut self, id: StreamId) -> Option<&mut V> {
        self.0.get_mut(id)
    }

    /// Sets the value of an id and returns the old value.
    pub(crate) fn insert(&mut self, id: StreamId, value: V) -> Option<V> {
        self.0.insert(id, value)
    }

    /// Removes an id and returns its value.
    pub(crate) fn remove(&mut self, id: StreamId) -> Option<V> {
        self.0.remove(id)
    }

    /// Every id from `start` on, with its value.
    pub fn iter_from(&self, start: StreamId) -> impl Iterator<Item = (StreamId, &V)> {
        self.0.iter_from(start)
    }

    /// Every id with its value.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (StreamId, &V)> {
        self.0.iter()
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.0.heap_bytes()
    }

    pub(crate) fn crumble(&mut self, count: usize) -> usize {
        self.0.crumble(count)
    }
}

/// Maps are equal when their ids and values are, regardless of chunk boundaries.
impl<V: Clone + PartialEq> PartialEq for IdMap<V> {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().eq(other.iter())
    }
}

impl<V: Clone + Eq> Eq for IdMap<V> {}
