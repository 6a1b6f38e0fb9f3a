//! An ordered map on sorted vectors, for members and links: read on every packet, rarely changed.
//!
//! ```text
//!   keys    [ A | C | F ]        side by side: a small cluster's fit in two cache lines
//!   values  [ a | c | f ]
//! ```
//!
//! Every turn iterates over the members several times, and a slice is much cheaper to iterate over
//! than a tree. In exchange, an insertion shifts the later entries, which takes a few microseconds
//! with a thousand members.
//!
//! Invariants: keys ascend, and there are as many values as keys.

use std::iter::Zip;
use std::slice;

/// With up to this many keys, a linear search is faster.
const FEW: usize = 24;

/// The map; its methods are those of `BTreeMap`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SortedMap<K, V> {
    keys: Vec<K>,
    values: Vec<V>,
}

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        Self { keys: Vec::new(), values: Vec::new() }
    }
}

impl<K: Ord, V> SortedMap<K, V> {
    #[inline]
    fn index_of(&self, key: &K) -> Option<usize> {
        if self.keys.len() <= FEW {
            return self.keys.iter().position(|other| other == key);
        }
        self.keys.binary_search(key).ok()
    }

    pub(crate) fn len(&self) -> usize {
        self.keys.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    pub(crate) fn contains_key(&self, key: &K) -> bool {
        self.index_of(key).is_some()
    }

    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        self.values.get(self.index_of(key)?)
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let at = self.index_of(key)?;
        self.values.get_mut(at)
    }

    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        if let Some(old) = self.get_mut(&key) {
            return Some(std::mem::replace(old, value));
        }
        let at = self.keys.partition_point(|other| *other < key);
        self.keys.insert(at, key);
        self.values.insert(at, value);
        None
    }

    /// Inserts a value unless the key has a greater one.
    pub(crate) fn raise(&mut self, key: K, value: V)
    where
        V: Ord + Copy,
    {
        match self.get_mut(&key) {
            Some(old) => *old = value.max(*old),
            None => _ = self.insert(key, value),
        }
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        let at = self.index_of(key)?;
        self.keys.remove(at);
        Some(self.values.remove(at))
    }

    pub(crate) fn retain(&mut self, mut stays: impl FnMut(&K, &mut V) -> bool) {
        let mut at = 0;
        while let (Some(key), Some(value)) = (self.keys.get(at), self.values.get_mut(at)) {
            if stays(key, value) {
                at += 1;
            } else {
                self.keys.remove(at);
                self.values.remove(at);
            }
        }
    }

    pub(crate) fn clear(&mut self) {
        self.keys.clear();
        self.values.clear();
    }

    pub(crate) fn keys(&self) -> slice::Iter<'_, K> {
        self.keys.iter()
    }

    pub(crate) fn values(&self) -> slice::Iter<'_, V> {
        self.values.iter()
    }

    pub(crate) fn values_mut(&mut self) -> slice::IterMut<'_, V> {
        self.values.iter_mut()
    }

    pub(crate) fn iter(&self) -> Zip<slice::Iter<'_, K>, slice::Iter<'_, V>> {
        self.keys.iter().zip(&self.values)
    }

    pub(crate) fn iter_mut(&mut self) -> Zip<slice::Iter<'_, K>, slice::IterMut<'_, V>> {
        self.keys.iter().zip(&mut self.values)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::rng::Rng;

    impl<K: Ord, V> std::ops::Index<&K> for SortedMap<K, V> {
        type Output = V;

        fn index(&self, key: &K) -> &V {
            self.get(key).unwrap()
        }
    }

    #[test]
    fn it_does_what_a_tree_does_with_few_keys_and_with_many() {
        let mut rng = Rng::new([3; 32]);
        for keys in [5, 200] {
            let (mut roll, mut tree) = (SortedMap::default(), BTreeMap::new());
            for value in 0..2000 {
                let key = rng.below(keys);
                match rng.below(20) {
                    0 => {
                        roll.retain(|other, _| other % 50 != key);
                        tree.retain(|other, _| other % 50 != key);
                    }
                    1..8 => assert_eq!(roll.remove(&key), tree.remove(&key)),
                    _ => assert_eq!(roll.insert(key, value), tree.insert(key, value)),
                }
                assert!(roll.iter().eq(tree.iter()));
            }
        }
    }
}
