//! Finds the keys with the highest sums in fixed memory, which a counter for each key would exceed.
//!
//! ```text
//!   key ── hash ──> bucket of 4 counters ── the key's sum ──> ranking, which alone has names
//! ```
//!
//! Each bucket runs the Space-Saving algorithm: a key without a counter takes the lightest one, and
//! inherits its weight but not its sum. Two things follow:
//!
//! - A key with more than a quarter of its bucket's weight has a counter. Among many cold keys,
//!   that is about 1/8192 of the total.
//! - No sum is too high, and it is exact if the key has never lost its counter.

use holdfast_wire::top::RankedKey;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const BUCKETS: usize = 2048;
const NAME_BYTES_MAX: usize = 1024;

#[derive(Clone, Copy)]
pub(super) struct Key<'a> {
    database: usize,
    name: &'a [u8],
    hash: u64,
}

/// The keys with the highest amounts, each with its hash, in descending order.
pub(super) struct Ranking {
    keys: Vec<(u64, RankedKey)>,
    keys_max: usize,
}

pub(crate) struct Sketch {
    buckets: Vec<[Counter; 4]>,
    ranking: Ranking,
}

#[derive(Default, Clone, Copy)]
struct Counter {
    hash: u64,
    weight: u64,
    sum: u64,
}

impl<'a> Key<'a> {
    pub(super) fn new(database: usize, name: &'a [u8]) -> Self {
        Self { database, name, hash: xxh3_64_with_seed(name, database as u64) }
    }

    fn abbreviated(self) -> Vec<u8> {
        let (head, rest) = self.name.split_at(self.name.len().min(NAME_BYTES_MAX));
        if rest.is_empty() {
            return head.to_vec();
        }
        let tail = format!("... ({} more bytes, hash {:016x})", rest.len(), self.hash);
        [head, tail.as_bytes()].concat()
    }
}

impl Ranking {
    pub(super) fn new(keys_max: usize) -> Self {
        Self { keys: Vec::new(), keys_max }
    }

    /// A key that is offered again keeps its highest amount.
    pub(super) fn offer(&mut self, key: Key<'_>, amount: u64, type_name: &str) {
        let rank = self.keys.partition_point(|(_, other)| other.amount >= amount);
        if rank == self.keys_max {
            return;
        }
        match self.keys.iter().position(|(hash, _)| *hash == key.hash) {
            Some(former) if former < rank => {}
            Some(former) => {
                self.keys[former].1.amount = amount;
                self.keys[rank..=former].rotate_right(1);
            }
            None => {
                let (name, type_name) = (key.abbreviated(), type_name.to_owned());
                let ranked = RankedKey { database: key.database, name, amount, type_name };
                self.keys.insert(rank, (key.hash, ranked));
                self.keys.truncate(self.keys_max);
            }
        }
    }

    pub(super) fn keys(&self) -> Vec<RankedKey> {
        self.keys.iter().map(|(_, key)| key.clone()).collect()
    }
}

impl Sketch {
    pub(super) fn new(keys_max: usize) -> Self {
        Self { buckets: vec![Default::default(); BUCKETS], ranking: Ranking::new(keys_max) }
    }

    pub(super) fn add(&mut self, key: Key<'_>, amount: u64) {
        let bucket = self.buckets[key.hash as usize % BUCKETS].iter_mut();
        let Some(counter) = bucket.min_by_key(|it| (it.hash != key.hash, it.weight)) else {
            return;
        };
        let sum = amount + if counter.hash == key.hash { counter.sum } else { 0 };
        *counter = Counter { hash: key.hash, weight: counter.weight + amount, sum };
        self.ranking.offer(key, sum, "");
    }

    pub(crate) fn keys(&self) -> Vec<RankedKey> {
        self.ranking.keys()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hot_keys_are_found_among_a_million_cold_ones_even_if_they_come_late() {
        let mut sketch = Sketch::new(3);
        for number in 0..1_000_000_u32 {
            sketch.add(Key::new(0, &number.to_le_bytes()), 1);
            if number % 2000 == 0 {
                sketch.add(Key::new(0, b"steady"), 1);
            }
            if number >= 900_000 && number % 100 == 0 {
                sketch.add(Key::new(0, b"late"), 1);
            }
        }
        let keys = sketch.keys();
        let found: Vec<_> = keys.iter().map(|key| (&key.name[..], key.amount)).collect();
        assert!(matches!(found[..], [(b"late", 990..=1000), (b"steady", 490..=500), (_, 1)]));
    }

    #[test]
    fn long_names_are_abbreviated_and_stay_distinct() {
        let mut ranking = Ranking::new(3);
        for (last, amount) in [(1, 5), (2, 7), (1, 9), (2, 3)] {
            ranking.offer(Key::new(0, &[vec![0; 100_000], vec![last]].concat()), amount, "");
        }
        let [first, second] = &ranking.keys()[..] else { panic!("two keys") };
        assert_eq!((first.amount, second.amount), (9, 7));
        assert!(first.name != second.name && first.name.len() < 1100);
    }
}
