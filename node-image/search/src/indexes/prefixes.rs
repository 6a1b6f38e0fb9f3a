//! Finds the indexes that may cover a key, without looking at the others.
//!
//! In sorted order, every prefix of a key is also a prefix of the last entry that does not follow
//! the key. So each entry links to its longest prefix among the others.

use std::collections::BTreeMap;

/// Prefixes are shortened until an index has no more than these, which bounds the table.
const PREFIXES_MAX: usize = 16;
const PREFIX_BYTES_MAX: usize = 128;

#[derive(Default)]
pub(super) struct Prefixes {
    sorted: Vec<Entry>,
    /// The most indexes that may cover one key.
    pub(super) overlap: usize,
}

struct Entry {
    db: usize,
    prefix: Box<[u8]>,
    parent: Option<usize>,
    indexes: Vec<usize>,
}

/// A few prefixes that cover at least the same keys, and none of them twice.
pub(super) fn shortened(prefixes: &[Vec<u8>]) -> Vec<Vec<u8>> {
    let mut all: Vec<_> = prefixes.iter().map(Vec::as_slice).collect();
    all.sort_unstable();
    for len in (0..=PREFIX_BYTES_MAX).rev() {
        all.iter_mut().for_each(|prefix| *prefix = prefix.get(..len).unwrap_or(prefix));
        all.dedup_by(|later, earlier| later.starts_with(earlier));
        if all.len() <= PREFIXES_MAX {
            break;
        }
    }
    all.into_iter().map(<[u8]>::to_vec).collect()
}

impl Prefixes {
    /// From the database and the [`shortened`] prefixes of each index.
    pub(super) fn new<'a>(indexes: impl Iterator<Item = (usize, &'a [Vec<u8>])>) -> Self {
        let mut sorted: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        for (position, (db, prefixes)) in indexes.enumerate() {
            prefixes.iter().for_each(|it| sorted.entry((db, &**it)).or_default().push(position));
        }
        let mut all = Self { sorted: Vec::with_capacity(sorted.len()), overlap: 0 };
        for ((db, prefix), indexes) in sorted {
            let parent = all.entries(all.sorted.len(), db, prefix).next().map(|(at, _)| at);
            all.sorted.push(Entry { db, prefix: prefix.into(), parent, indexes });
            all.overlap = all.overlap.max(all.covering(db, prefix).count());
        }
        all
    }

    /// The position of each index that may cover a key, once.
    pub(super) fn covering(&self, db: usize, key: &[u8]) -> impl Iterator<Item = usize> {
        let end = self.sorted.partition_point(|entry| (entry.db, &*entry.prefix) <= (db, key));
        self.entries(end, db, key).flat_map(|(_, entry)| &entry.indexes).copied()
    }

    /// The prefixes of a key that would be sorted in at `end`, the longest first.
    fn entries(&self, end: usize, db: usize, key: &[u8]) -> impl Iterator<Item = (usize, &Entry)> {
        let entry = |at: Option<usize>| Some((at?, self.sorted.get(at?)?));
        std::iter::successors(entry(end.checked_sub(1)), move |(_, it)| entry(it.parent))
            .skip_while(move |(_, it)| it.db != db || !key.starts_with(&it.prefix))
    }
}

#[cfg(test)]
mod tests {
    use holdfast_types::random::Random;

    use super::*;

    #[test]
    fn many_prefixes_are_shortened() {
        let prefixes: Vec<_> = (100..300).map(|it| format!("t{it}:").into_bytes()).collect();
        assert_eq!(shortened(&prefixes), [b"t1", b"t2"]);
    }

    #[test]
    fn a_key_finds_each_index_that_has_one_of_its_prefixes_once() {
        let mut random = Random::new(1);
        let mut text = || (0..random.below(6)).map(|_| random.below(3) as u8).collect::<Vec<_>>();
        for count in 0..40 {
            let indexes: Vec<_> = (0..count).map(|at| (at % 2, [text(), text(), text()])).collect();
            let short: Vec<_> = indexes.iter().map(|(db, all)| (*db, shortened(all))).collect();
            let prefixes = Prefixes::new(short.iter().map(|(db, all)| (*db, &all[..])));
            for (db, key) in (0..90).map(|at| (at % 3, text())) {
                let mut found: Vec<_> = prefixes.covering(db, &key).collect();
                found.sort_unstable();
                assert!(found.len() <= prefixes.overlap);
                let covers = |at: &usize| {
                    indexes[*at].0 == db && indexes[*at].1.iter().any(|it| key.starts_with(it))
                };
                assert_eq!(found, (0..count).filter(covers).collect::<Vec<_>>());
            }
        }
    }
}
