//! A copy-on-write map from stream ids to small values.
//!
//! ```text
//!   first id of a chunk   1-0            7-3           9-0
//!   chunk (shared)        [1-0 2-0 5-1]  [7-3 8-0]     [9-0 9-1 9-2 ...]
//! ```
//!
//! A consumer group may have millions of pending entries. They are stored in sorted,
//! reference-counted chunks: a clone copies the pointers, and a later write copies one chunk. Ids
//! mostly arrive in order, so a full last chunk stays full and a new one is started. A full chunk
//! in the middle is split in half.
//!
//! Invariants: no chunk is empty; a chunk's key is at or below its first id and above all ids of
//! the previous chunk; `len` counts the ids; `bytes` is the sum over the chunks.

use std::{collections::BTreeMap, sync::Arc};

use super::id::StreamId;
use crate::heap::{self, Tally};
use crate::unshared;

/// The maximum ids per chunk, which keeps copy-on-write cheap.
const CHUNK_MAX: usize = 128;

type Ids<K, V> = Vec<(K, V)>;
type Chunk<K, V> = Arc<Ids<K, V>>;

fn chunk_bytes<K, V>(chunk: &Ids<K, V>) -> usize {
    heap::shared(size_of::<Ids<K, V>>()) + heap::array::<(K, V)>(chunk.capacity())
}

fn search<K: Copy + Ord, V>(chunk: &Ids<K, V>, id: K) -> Result<usize, usize> {
    chunk.binary_search_by_key(&id, |(id, _)| *id)
}

/// A chunk to be changed, which is copied first if a clone shares it.
fn unshare<K: Clone, V: Clone>(chunk: &mut Chunk<K, V>) -> &mut Ids<K, V> {
    if Arc::strong_count(chunk) > 1 {
        unshared::add(chunk_bytes(chunk));
        *chunk = Arc::new(heap::copy(chunk));
    }
    Arc::make_mut(chunk)
}

/// A sorted map with shared chunks. An index that has another order uses its own key as the id.
#[derive(Clone, Debug)]
pub struct IdMap<V, K = StreamId> {
    chunks: BTreeMap<K, Chunk<K, V>>,
    len: usize,
    bytes: Tally,
}

impl<V, K> Default for IdMap<V, K> {
    fn default() -> Self {
        Self { chunks: BTreeMap::new(), len: 0, bytes: Tally(0) }
    }
}

impl<V: Clone, K: Copy + Ord> IdMap<V, K> {
    /// How many ids it has.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether it has none.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The heap size in bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        self.bytes.0 + heap::tree::<K, Chunk<K, V>>(self.chunks.len())
    }

    /// The chunk in which an id is, or would be.
    fn chunk(&self, id: K) -> Option<(K, &Chunk<K, V>)> {
        let below = self.chunks.range(..=id).next_back();
        below.map(|(first, chunk)| (*first, chunk))
    }

    fn add_chunk(&mut self, first: K, ids: Ids<K, V>) {
        self.bytes.0 += chunk_bytes(&ids);
        self.chunks.insert(first, Arc::new(ids));
    }

    /// The value of an id.
    pub fn get(&self, id: K) -> Option<&V> {
        let (_, chunk) = self.chunk(id)?;
        chunk.get(search(chunk, id).ok()?).map(|(_, value)| value)
    }

    /// The value of an id, to be changed.
    pub fn get_mut(&mut self, id: K) -> Option<&mut V> {
        let (_, chunk) = self.chunks.range_mut(..=id).next_back()?;
        let at = search(chunk, id).ok()?;
        unshare(chunk).get_mut(at).map(|(_, value)| value)
    }

    /// Sets the value of an id and returns the old value.
    pub fn insert(&mut self, id: K, value: V) -> Option<V> {
        let last = self.chunks.last_key_value().and_then(|(_, chunk)| chunk.last());
        if last.is_none_or(|(last, _)| *last < id) {
            self.push(id, value);
            return None;
        }
        if self.chunks.first_key_value().is_some_and(|(first, _)| id < *first)
            && let Some((_, first)) = self.chunks.pop_first()
        {
            self.chunks.insert(id, first);
        }
        let chunk = unshare(self.chunks.range_mut(..=id).next_back()?.1);
        let before = chunk_bytes(chunk);
        match search(chunk, id) {
            Ok(at) => return chunk.get_mut(at).map(|(_, old)| std::mem::replace(old, value)),
            Err(at) => chunk.insert(at, (id, value)),
        }
        self.len += 1;
        let upper = (chunk.len() > CHUNK_MAX).then(|| chunk.split_off(CHUNK_MAX / 2));
        if upper.is_some() {
            heap::shrink(chunk);
        }
        self.bytes.resize(before, chunk_bytes(chunk));
        if let Some(upper) = upper
            && let Some((first, _)) = upper.first()
        {
            self.add_chunk(*first, upper);
        }
        None
    }

    /// Adds an id that is above all others.
    fn push(&mut self, id: K, value: V) {
        self.len += 1;
        let Some(last) = self.chunks.last_entry().filter(|last| last.get().len() < CHUNK_MAX)
        else {
            return self.add_chunk(id, vec![(id, value)]);
        };
        let chunk = unshare(last.into_mut());
        let before = chunk_bytes(chunk);
        chunk.push((id, value));
        self.bytes.resize(before, chunk_bytes(chunk));
    }

    /// Removes an id and returns its value.
    pub fn remove(&mut self, id: K) -> Option<V> {
        let (&key, chunk) = self.chunks.range_mut(..=id).next_back()?;
        let at = search(chunk, id).ok()?;
        let (chunk, bytes) = (unshare(chunk), &mut self.bytes);
        let (_, value) = chunk.remove(at);
        let before = chunk_bytes(chunk);
        if chunk.is_empty() {
            bytes.0 -= before;
            self.chunks.remove(&key);
        } else if chunk.len() <= chunk.capacity() / 8 {
            heap::shrink(chunk);
            bytes.resize(before, chunk_bytes(chunk));
        }
        self.len -= 1;
        if self.len == 0 {
            // An emptied `BTreeMap` keeps its root node allocated.
            *self = Self::default();
        }
        Some(value)
    }

    /// Every id from `start` on, with its value.
    pub fn iter_from(&self, start: K) -> impl Iterator<Item = (K, &V)> {
        let first = self.chunk(start).map_or(start, |(key, _)| key);
        self.chunks
            .range(first..)
            .flat_map(|(_, chunk)| chunk.iter())
            .skip_while(move |(id, _)| *id < start)
            .map(|(id, value)| (*id, value))
    }

    /// Every id up to `end`, inclusive.
    pub(super) fn ids_until(&self, end: K) -> impl DoubleEndedIterator<Item = K> {
        self.chunks.range(..=end).flat_map(move |(_, chunk)| {
            chunk.iter().take(chunk.partition_point(|(id, _)| *id <= end)).map(|(id, _)| *id)
        })
    }

    /// Every id with its value.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (K, &V)> {
        self.chunks.values().flat_map(|chunk| chunk.iter()).map(|(id, value)| (*id, value))
    }

    /// Frees whole chunks until at least `count` ids are freed. Returns the number freed.
    pub(crate) fn crumble(&mut self, count: usize) -> usize {
        let mut freed = 0;
        while freed < count
            && let Some((_, chunk)) = self.chunks.pop_last()
        {
            freed += chunk.len();
            self.bytes.0 -= chunk_bytes(&chunk);
        }
        self.len -= freed;
        freed
    }
}

/// Maps are equal when their ids and values are, regardless of chunk boundaries.
impl<V: Clone + PartialEq> PartialEq for IdMap<V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other.iter())
    }
}

impl<V: Clone + Eq> Eq for IdMap<V> {}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn is_sound(map: &IdMap<u32>) -> bool {
        let sorted = map.iter().map(|(id, _)| id).is_sorted_by(|a, b| a < b);
        let full = map.chunks.iter().all(|(key, chunk)| {
            chunk.first().is_some_and(|(first, _)| key <= first) && chunk.len() <= CHUNK_MAX
        });
        let bytes: usize = map.chunks.values().map(|chunk| chunk_bytes(chunk)).sum();
        sorted && full && bytes == map.bytes.0 && map.iter().count() == map.len()
    }

    #[test]
    fn a_clone_does_not_see_what_comes_later() {
        let mut map = IdMap::default();
        for ms in 0..1000 {
            map.insert(StreamId::new(ms, 0), ms as u32);
        }
        let before = map.clone();
        for ms in (0..1000).step_by(3) {
            map.remove(StreamId::new(ms, 0));
        }
        *map.get_mut(StreamId::new(1, 0)).unwrap() = 77;
        assert_eq!(before.len(), 1000);
        assert!(before.iter().all(|(id, value)| id.ms == u64::from(*value)));
        assert!(is_sound(&map) && is_sound(&before));
    }

    #[test]
    fn ids_in_order_fill_their_chunks() {
        let mut map = IdMap::default();
        for ms in 0..1280 {
            map.insert(StreamId::new(ms, 0), 0);
        }
        assert_eq!(map.chunks.len(), 10);
    }

    proptest! {
        #[test]
        fn it_is_the_map_that_a_plain_tree_is(
            steps in proptest::collection::vec((0u64..600, 0u8..3, any::<u32>()), 0..1500),
            start in 0u64..600,
        ) {
            let mut map = IdMap::default();
            let mut model = BTreeMap::new();
            for (ms, action, value) in steps {
                let id = StreamId::new(ms, ms % 2);
                if action == 0 {
                    prop_assert_eq!(map.remove(id), model.remove(&id));
                } else {
                    prop_assert_eq!(map.insert(id, value), model.insert(id, value));
                }
            }
            prop_assert!(is_sound(&map));
            let start = StreamId::new(start, 0);
            let rest: Vec<_> = map.iter_from(start).map(|(id, value)| (id, *value)).collect();
            let wanted: Vec<_> = model.range(start..).map(|(id, value)| (*id, *value)).collect();
            prop_assert_eq!(rest, wanted);
            prop_assert!(map.ids_until(start).eq(model.range(..=start).map(|(id, _)| *id)));
            let last = model.range(..=start).next_back().map(|(id, _)| *id);
            prop_assert_eq!(map.ids_until(start).next_back(), last);
        }
    }
}
