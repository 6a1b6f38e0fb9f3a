//! A copy-on-write map from small ordered keys, such as stream ids, to small values.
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
//! An id that is removed from a shared chunk is only marked, so that acknowledgements under a
//! snapshot do not copy the whole map. The next other write to that chunk drops the marked ids.
//!
//! Invariants: every chunk has an unmarked id; a chunk's key is at or below its first id and above
//! all ids of the previous chunk; `len` counts the unmarked ids; `bytes` is the sum over the
//! chunks.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use crate::heap::{self, Tally};
use crate::unshared;

/// The maximum ids per chunk, which keeps copy-on-write cheap. Each has a bit in `Chunk::removed`.
const CHUNK_MAX: usize = u128::BITS as usize;

type Ids<K, V> = Vec<(K, V)>;

fn ids_bytes<K, V>(ids: &Ids<K, V>) -> usize {
    heap::shared(size_of::<Ids<K, V>>()) + heap::array::<(K, V)>(ids.capacity())
}

#[derive(Clone, Debug)]
struct Chunk<K, V> {
    ids: Arc<Ids<K, V>>,
    /// The positions of the ids that were removed while a clone shared them. Boxed, because a tree
    /// node has room for eleven chunks and most maps have one.
    removed: Option<Box<u128>>,
}

impl<K: Copy + Ord, V: Clone> Chunk<K, V> {
    fn bytes(&self) -> usize {
        ids_bytes(&self.ids) + self.removed.as_ref().map_or(0, |_| heap::boxed::<u128>())
    }

    fn len(&self) -> usize {
        self.ids.len() - self.removed.as_ref().map_or(0, |bits| bits.count_ones() as usize)
    }

    fn is_removed(&self, at: usize) -> bool {
        self.removed.as_ref().is_some_and(|bits| **bits >> at & 1 == 1)
    }

    /// The position and the value of an id.
    fn find(&self, id: K) -> Option<(usize, &V)> {
        let at = self.ids.binary_search_by_key(&id, |(id, _)| *id).ok()?;
        self.ids.get(at).filter(|_| !self.is_removed(at)).map(|(_, value)| (at, value))
    }

    /// The unmarked ids at these positions.
    fn iter_at(&self, positions: Range<usize>) -> impl DoubleEndedIterator<Item = (K, &V)> {
        let ids = positions.filter(|at| !self.is_removed(*at)).filter_map(|at| self.ids.get(at));
        ids.map(|(id, value)| (*id, value))
    }

    fn iter(&self) -> impl DoubleEndedIterator<Item = (K, &V)> {
        self.iter_at(0..self.ids.len())
    }

    /// The ids to be changed, without the marked ones. They are copied if a clone shares them.
    fn ids_mut(&mut self, bytes: &mut Tally) -> &mut Ids<K, V> {
        if Arc::strong_count(&self.ids) > 1 {
            unshared::add(ids_bytes(&self.ids));
            self.ids = Arc::new(heap::copy(&self.ids));
        }
        let ids = Arc::make_mut(&mut self.ids);
        if let Some(bits) = self.removed.take() {
            let mut positions = 0..CHUNK_MAX;
            ids.retain(|_| positions.next().is_some_and(|at| *bits >> at & 1 == 0));
            bytes.0 -= heap::boxed::<u128>();
        }
        ids
    }

    /// Removes an id and returns its value. Releases spare capacity once few ids are left.
    fn remove(&mut self, id: K, bytes: &mut Tally) -> Option<V> {
        let (at, value) = self.find(id)?;
        let is_sparse = self.len() - 1 <= self.ids.capacity() / 8;
        if Arc::strong_count(&self.ids) > 1 && !is_sparse {
            let (value, before) = (value.clone(), self.bytes());
            **self.removed.get_or_insert_default() |= 1 << at;
            bytes.resize(before, self.bytes());
            return Some(value);
        }
        let has_marks = self.removed.is_some();
        let ids = self.ids_mut(bytes);
        let at = if has_marks { ids.partition_point(|(before, _)| *before < id) } else { at };
        let ((_, value), before) = (ids.remove(at), ids_bytes(ids));
        if is_sparse {
            heap::shrink(ids);
            bytes.resize(before, ids_bytes(ids));
        }
        Some(value)
    }
}

/// A sorted map with shared chunks. Its keys are called ids.
#[derive(Clone, Debug)]
pub(super) struct ChunkMap<K, V> {
    chunks: BTreeMap<K, Chunk<K, V>>,
    len: usize,
    bytes: Tally,
}

impl<K, V> Default for ChunkMap<K, V> {
    fn default() -> Self {
        Self { chunks: BTreeMap::new(), len: 0, bytes: Tally(0) }
    }
}

impl<K: Copy + Ord, V: Clone> ChunkMap<K, V> {
    /// How many ids it has.
    pub(super) fn len(&self) -> usize {
        self.len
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
        self.bytes.0 += ids_bytes(&ids);
        self.chunks.insert(first, Chunk { ids: Arc::new(ids), removed: None });
    }

    /// The value of an id.
    pub(super) fn get(&self, id: K) -> Option<&V> {
        self.chunk(id)?.1.find(id).map(|(_, value)| value)
    }

    /// The value of an id, to be changed.
    pub(super) fn get_mut(&mut self, id: K) -> Option<&mut V> {
        let (_, chunk) = self.chunks.range_mut(..=id).next_back()?;
        chunk.find(id)?;
        let ids = chunk.ids_mut(&mut self.bytes);
        let at = ids.partition_point(|(before, _)| *before < id);
        ids.get_mut(at).map(|(_, value)| value)
    }

    /// Sets the value of an id and returns the old value.
    pub(super) fn insert(&mut self, id: K, value: V) -> Option<V> {
        let last = self.chunks.last_key_value().and_then(|(_, chunk)| chunk.ids.last());
        if last.is_none_or(|(last, _)| *last < id) {
            self.push(id, value);
            return None;
        }
        if self.chunks.first_key_value().is_some_and(|(first, _)| id < *first)
            && let Some((_, first)) = self.chunks.pop_first()
        {
            self.chunks.insert(id, first);
        }
        let ids = self.chunks.range_mut(..=id).next_back()?.1.ids_mut(&mut self.bytes);
        let before = ids_bytes(ids);
        match ids.binary_search_by_key(&id, |(id, _)| *id) {
            Ok(at) => return ids.get_mut(at).map(|(_, old)| std::mem::replace(old, value)),
            Err(at) => ids.insert(at, (id, value)),
        }
        self.len += 1;
        let upper = (ids.len() > CHUNK_MAX).then(|| ids.split_off(CHUNK_MAX / 2));
        if upper.is_some() {
            heap::shrink(ids);
        }
        self.bytes.resize(before, ids_bytes(ids));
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
        let ids = last.into_mut().ids_mut(&mut self.bytes);
        let before = ids_bytes(ids);
        ids.push((id, value));
        self.bytes.resize(before, ids_bytes(ids));
    }

    /// Removes an id and returns its value.
    pub(super) fn remove(&mut self, id: K) -> Option<V> {
        let (&key, chunk) = self.chunks.range_mut(..=id).next_back()?;
        let value = chunk.remove(id, &mut self.bytes)?;
        if chunk.len() == 0 {
            self.bytes.0 -= chunk.bytes();
            self.chunks.remove(&key);
        }
        self.len -= 1;
        if self.len == 0 {
            // An emptied `BTreeMap` keeps its root node allocated.
            *self = Self::default();
        }
        Some(value)
    }

    /// Every id from `start` on, with its value.
    pub(super) fn iter_from(&self, start: K) -> impl Iterator<Item = (K, &V)> {
        let first = self.chunk(start).map_or(start, |(key, _)| key);
        self.chunks.range(first..).flat_map(move |(_, chunk)| {
            chunk.iter_at(chunk.ids.partition_point(|(id, _)| *id < start)..chunk.ids.len())
        })
    }

    /// Every id up to `end`, inclusive.
    pub(super) fn ids_until(&self, end: K) -> impl DoubleEndedIterator<Item = K> {
        self.chunks.range(..=end).flat_map(move |(_, chunk)| {
            chunk.iter_at(0..chunk.ids.partition_point(|(id, _)| *id <= end)).map(|(id, _)| id)
        })
    }

    /// Every id with its value.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = (K, &V)> {
        self.chunks.values().flat_map(Chunk::iter)
    }

    /// Frees whole chunks until at least `count` ids are freed. Returns the number freed.
    pub(super) fn crumble(&mut self, count: usize) -> usize {
        let mut freed = 0;
        while freed < count
            && let Some((_, chunk)) = self.chunks.pop_last()
        {
            freed += chunk.len();
            self.bytes.0 -= chunk.bytes();
        }
        self.len -= freed;
        freed
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::stream::StreamId;

    fn is_sound(map: &ChunkMap<StreamId, u32>) -> bool {
        let sorted = map.iter().map(|(id, _)| id).is_sorted_by(|a, b| a < b);
        let full = map.chunks.iter().all(|(key, chunk)| {
            chunk.iter().next().is_some_and(|(first, _)| *key <= first)
                && chunk.ids.len() <= CHUNK_MAX
        });
        let bytes: usize = map.chunks.values().map(Chunk::bytes).sum();
        sorted && full && bytes == map.bytes.0 && map.iter().count() == map.len()
    }

    #[test]
    fn a_clone_does_not_see_what_comes_later() {
        let mut map = ChunkMap::default();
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
    fn scattered_removals_copy_nothing_and_memory_follows_the_ids_that_are_left() {
        let mut map = ChunkMap::default();
        (0..1280).for_each(|ms| _ = map.insert(StreamId::new(ms, 0), ms as u32));
        let (clone, before) = (map.clone(), unshared::total());
        for ms in (0..1280).step_by(3) {
            assert_eq!(map.remove(StreamId::new(ms, 0)), Some(ms as u32));
        }
        assert_eq!(unshared::total(), before);
        (0..1280).filter(|ms| ms % 64 != 1).for_each(|ms| _ = map.remove(StreamId::new(ms, 0)));
        assert!(is_sound(&map) && map.heap_bytes() < clone.heap_bytes() / 4);
    }

    #[test]
    fn ids_in_order_fill_their_chunks() {
        let mut map = ChunkMap::default();
        for ms in 0..1280 {
            map.insert(StreamId::new(ms, 0), 0);
        }
        assert_eq!(map.chunks.len(), 10);
    }

    proptest! {
        #[test]
        fn it_is_the_map_that_a_plain_tree_is(
            filled in 0u64..600,
            steps in proptest::collection::vec((0u64..600, 0u8..40, any::<u32>()), 0..1500),
            start in 0u64..600,
        ) {
            let mut map = ChunkMap::default();
            let mut model = BTreeMap::new();
            let mut clone = None;
            for (ms, action, value) in (0..filled).map(|ms| (ms, 39, 0)).chain(steps) {
                let id = StreamId::new(ms, ms % 2);
                match action {
                    0 => clone = (value % 2 == 0).then(|| (map.clone(), model.clone())),
                    1..=20 => prop_assert_eq!(map.remove(id), model.remove(&id)),
                    21..=24 => prop_assert_eq!(map.get(id), model.get(&id)),
                    25..=26 => prop_assert_eq!(map.get_mut(id), model.get_mut(&id)),
                    _ => prop_assert_eq!(map.insert(id, value), model.insert(id, value)),
                }
            }
            if let Some((map, model)) = clone {
                prop_assert!(map.iter().map(|(id, value)| (id, *value)).eq(model));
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
