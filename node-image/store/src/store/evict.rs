//! Chooses the keys to evict when memory is short.
//!
//! ```text
//!   hand   db 0, slot 7, bucket 12 ──> next entries ──> ... round all tables, and again
//!   pool   the best candidates that the hand has passed, at most 16, best last
//! ```
//!
//! A clock hand cycles through all entries and samples a few for each eviction. Every key is a
//! candidate once per round, whatever the table sizes, and nothing is searched for. Empty slots are
//! skipped. Under a volatile policy, a segment without deadlines is skipped in one step. Keys are
//! in hash order, so consecutive keys are as good a sample as random ones.
//!
//! Good candidates stay in a pool. The pool stores keys, not positions, and a key is checked again
//! before eviction, because it may have been used, changed or removed since.
//!
//! Under a random policy, the hand skips a random number of entries and takes the next.

use holdfast_wire::slot::Slot;

use super::{KeyLocation, Store};
use crate::{
    entry::Entry,
    table::{NEVER, keys::KeyTable},
};

/// The size of the eviction pool.
const POOL: usize = 16;

/// The maximum entries, segments and tables examined in one search, before the caller gets to check
/// its time budget.
const STEPS_MAX: usize = 4096;

/// Bounds the number of entries that the hand skips under a random policy.
const LEAP_MAX: u64 = 32;

/// How eviction candidates are ranked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum EvictBy {
    /// Least recently used first (LRU).
    #[default]
    Rest,
    /// Least frequently used first (LFU).
    Frequency,
    /// Earliest expiry first (TTL).
    Deadline,
    /// At random.
    Chance,
}

/// An eviction policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Eviction {
    /// How candidates are ranked.
    pub by: EvictBy,
    /// Only keys with an expiry may be evicted.
    pub volatile: bool,
    /// The number of candidates sampled per eviction.
    pub samples: usize,
}

/// The result of a search for a key to evict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Victim {
    /// The database and key to evict.
    Key(usize, Box<[u8]>),
    /// The search used up its step budget. The next call resumes it.
    NotYet,
    /// No key can be evicted.
    Nobody,
}

/// The position at which the search resumes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ClockHand {
    db: usize,
    slot: usize,
    bucket: usize,
    index: usize,
    /// Whether an entry with a deadline has been seen in the current segment.
    segment_expires: bool,
}

#[derive(Debug)]
struct Candidate {
    rank: u64,
    db: usize,
    key: Vec<u8>,
}

/// See the module documentation.
#[derive(Debug, Default)]
pub(super) struct Pool {
    policy: Eviction,
    /// In ascending order of rank, best last.
    candidates: Vec<Candidate>,
    /// Key buffers of former candidates, kept for reuse.
    spare: Vec<Vec<u8>>,
}

impl Pool {
    fn offer(&mut self, rank: u64, db: usize, key: &[u8]) {
        let at = self.candidates.partition_point(|other| other.rank < rank);
        if self.candidates.len() >= POOL {
            if at == 0 {
                return;
            }
            let worst = self.candidates.remove(0);
            self.spare.push(worst.key);
            return self.insert(at - 1, rank, db, key);
        }
        self.insert(at, rank, db, key);
    }

    fn insert(&mut self, at: usize, rank: u64, db: usize, key: &[u8]) {
        let mut room = self.spare.pop().unwrap_or_default();
        room.clear();
        room.extend_from_slice(key);
        self.candidates.insert(at, Candidate { rank, db, key: room });
    }
}

impl Store {
    /// Finds the next key to evict.
    pub fn victim(&mut self, policy: Eviction, now_ms: i64) -> Victim {
        if self.pool.policy != policy {
            self.pool = Pool { policy, ..Pool::default() };
        }
        let mut steps = STEPS_MAX;
        while steps > 0 {
            if !self.has_candidates(policy.volatile) {
                self.pool.candidates.clear();
                return Victim::Nobody;
            }
            if policy.by == EvictBy::Chance {
                if let Some((db, key)) = self.leap(policy.volatile, &mut steps) {
                    return Victim::Key(db, key);
                }
                continue;
            }
            for _ in 0..policy.samples.max(1) {
                let Some(hand) = self.advance(policy.volatile, &mut steps) else { break };
                let Some(entry) = self.under(hand) else { continue };
                let rank = self.rank(entry, policy.by, now_ms);
                let (pool, key) = (&mut self.pool, entry_key(&self.dbs, hand));
                pool.offer(rank, hand.db, key.unwrap_or_default());
            }
            while let Some(best) = self.pool.candidates.pop() {
                if self.still_best(&best, policy, now_ms) {
                    return Victim::Key(best.db, best.key.into_boxed_slice());
                }
                self.pool.spare.push(best.key);
            }
        }
        Victim::NotYet
    }

    /// Evicts a key, whether or not it has expired; false if it does not exist. A large value is
    /// freed later by [`Store::reclaim`].
    pub fn evict(&mut self, db: usize, key: &[u8]) -> bool {
        let index = self.locate(key);
        let Some(entry) = self.remove_at(db, index, key) else { return false };
        self.lazy_free.queue_entry(entry);
        true
    }

    fn has_candidates(&self, volatile: bool) -> bool {
        let count = |db| if volatile { self.visible_expiring(db) } else { self.visible_len(db) };
        (0..self.dbs.len()).any(|db| count(db) > 0)
    }

    /// An entry's eviction rank. Higher ranks are evicted first.
    fn rank(&self, entry: &Entry, by: EvictBy, now_ms: i64) -> u64 {
        match by {
            EvictBy::Rest => self.tracking.idle_s(entry.access(), now_ms),
            EvictBy::Frequency => {
                u64::from(u8::MAX - self.tracking.frequency(entry.access(), now_ms))
            }
            EvictBy::Deadline => u64::MAX - entry.deadline_ms().max(0) as u64,
            EvictBy::Chance => 0,
        }
    }

    /// Whether a candidate is still eligible, and its rank has not dropped since it was sampled.
    fn still_best(&self, candidate: &Candidate, policy: Eviction, now_ms: i64) -> bool {
        let KeyLocation { slot, hash } = self.locate(&candidate.key);
        let db = self.dbs.get(candidate.db);
        let entry = db.and_then(|db| db.find(slot, hash, &candidate.key));
        entry.is_some_and(|entry| {
            !self.is_hidden(slot)
                && (!policy.volatile || entry.deadline_ms() != NEVER)
                && self.rank(entry, policy.by, now_ms) >= candidate.rank
        })
    }

    /// Skips a random number of entries and returns the next one's database and key.
    fn leap(&mut self, volatile: bool, steps: &mut usize) -> Option<(usize, Box<[u8]>)> {
        for _ in 0..self.random.below(LEAP_MAX) {
            self.advance(volatile, steps)?;
        }
        let hand = self.advance(volatile, steps)?;
        Some((hand.db, entry_key(&self.dbs, hand)?.into()))
    }

    fn under(&self, hand: ClockHand) -> Option<&Entry> {
        let table = self.dbs.get(hand.db)?.table(hand.slot)?;
        table.table.entry_in(hand.bucket, hand.index)
    }

    /// Advances the hand past the next eligible entry and returns that entry's position, or `None`
    /// when the steps run out. The caller must know that an eligible entry exists.
    fn advance(&mut self, volatile: bool, steps: &mut usize) -> Option<ClockHand> {
        while *steps > 0 {
            *steps -= 1;
            let hand = &mut self.hand;
            let Some(db) = self.dbs.get(hand.db) else {
                *hand = ClockHand::default();
                continue;
            };
            let has_some = if volatile { db.expiring > 0 } else { db.len > 0 };
            let Some(slot) = has_some.then(|| db.next_slot(hand.slot, volatile)).flatten() else {
                *hand = ClockHand { db: hand.db + 1, ..ClockHand::default() };
                continue;
            };
            if self.config.cluster && self.hidden.contains(Slot(slot as u16)) {
                *hand = ClockHand { db: hand.db, slot: slot + 1, ..ClockHand::default() };
                continue;
            }
            if slot != hand.slot {
                *hand = ClockHand { db: hand.db, slot, ..ClockHand::default() };
            }
            let Some(table) = db.table(slot).map(|slot| &slot.table) else { continue };
            let segment = KeyTable::segment_of(hand.bucket);
            if hand.bucket >= table.bucket_count() {
                *hand = ClockHand { db: hand.db, slot: slot + 1, ..ClockHand::default() };
            } else if volatile && table.segment_earliest_ms(segment) == NEVER {
                hand.bucket = KeyTable::segment_start(segment + 1);
                hand.index = 0;
            } else if hand.index >= table.bucket_len(hand.bucket) {
                self.next_bucket(volatile);
            } else {
                let here = *hand;
                hand.index += 1;
                let entry = table.entry_in(here.bucket, here.index);
                let expires = entry.is_some_and(|entry| entry.deadline_ms() != NEVER);
                hand.segment_expires |= expires;
                if !volatile || expires {
                    return Some(here);
                }
            }
        }
        None
    }

    /// Moves the hand to the next bucket. If the segment just left had no deadline, refreshes its
    /// bound so that the next round skips it.
    fn next_bucket(&mut self, volatile: bool) {
        let hand = &mut self.hand;
        let segment = KeyTable::segment_of(hand.bucket);
        hand.bucket += 1;
        hand.index = 0;
        if KeyTable::segment_of(hand.bucket) == segment {
            return;
        }
        let expires = std::mem::take(&mut hand.segment_expires);
        let (db, slot) = (hand.db, hand.slot);
        if volatile
            && !expires
            && let Some(table) = self.dbs.get_mut(db).and_then(|db| db.table_mut(slot))
        {
            table.table.refresh_segment_earliest(segment);
        }
    }
}

/// The key of the entry under the hand.
fn entry_key(dbs: &[super::Db], hand: ClockHand) -> Option<&[u8]> {
    let table = dbs.get(hand.db)?.table(hand.slot)?;
    table.table.entry_in(hand.bucket, hand.index).map(Entry::key)
}

#[cfg(test)]
mod tests;
