//! Reads keys from the source again, for writes that the stream does not describe exactly.
//!
//! ```text
//!   exact ──(inexact write)──> due ──(read at offset N)──> ahead ──(stream passes N)──> exact
//!                               ^───(any write before N)─────┘
//! ```
//!
//! What is read may already include writes that the stream has yet to bring, and applying those
//! would repeat them. So until the stream has passed that offset, a write that uses the key makes
//! everything that it writes due. Once the writers stop, one more read makes every key exact.
//!
//! The keys of a compaction rule are read together. So none is ahead while another is exact, and a
//! destination gets the buckets of the writes that were skipped for its source.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use holdfast_store::number::IntText;
use holdfast_wire::slot::{SlotSet, key_slot};

use crate::error::Result;
use crate::import::source::Primary;
use crate::target::{Target, links_of};

const BATCH_KEYS: usize = 100;
/// So many due keys are read without waiting for a goal.
const DUE_KEYS_MAX: usize = 2000;
/// Reading whole keys blocks the source, so a pause of this many times its duration follows.
const PAUSE_TIMES: u32 = 9;
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// What is wrong with the target's copy of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    /// Only the time of its expiry. Writes are still applied.
    Expiry,
    Whole,
}

type ByKey<T> = BTreeMap<usize, BTreeMap<Vec<u8>, T>>;

/// The offset before a request, and the database that is selected there.
pub(crate) type At = (u64, usize);

#[derive(Default)]
pub(crate) struct Recopies {
    /// The request that is being applied, or is next.
    at: At,
    /// That request has made a key due.
    pub(super) has_added: bool,
    /// With the first request that has made it so since it was last read.
    due: ByKey<(Part, At)>,
    /// The same, with the source's offset after the read.
    ahead: ByKey<(Part, At, u64)>,
    /// Series whose open buckets were computed from their samples. Those can differ from the
    /// source's, and so then can a destination. They are read once more for a cutover.
    pub(super) estimated: BTreeSet<(usize, Vec<u8>)>,
    /// Keys that can change without a request in the stream. They are read for every cutover.
    pub(super) silent: BTreeSet<(usize, Vec<u8>)>,
    /// Whether the keys that are due must be read once the stream has reached its goal.
    is_wanted: bool,
    /// A cutover is about to compare keys, so none may stay due.
    is_final: bool,
    paused_until: Option<Instant>,
}

impl Recopies {
    pub(super) fn start(&mut self, at: At) {
        (self.at, self.has_added) = (at, false);
    }

    /// All slots have reached this point.
    pub(crate) fn advance(&mut self, at: At) {
        self.start(at);
        self.ahead.values_mut().for_each(|keys| keys.retain(|_, (_, _, until)| at.0 < *until));
    }

    /// Forgets the keys of other slots.
    pub(crate) fn retain(&mut self, slots: &SlotSet) {
        let is_own = |key: &Vec<u8>| slots.contains(key_slot(key));
        self.due.values_mut().for_each(|keys| keys.retain(|key, _| is_own(key)));
        self.ahead.values_mut().for_each(|keys| keys.retain(|key, _| is_own(key)));
        self.due.retain(|_, keys| !keys.is_empty());
    }

    /// A point after which the stream writes each key that is not exact.
    pub(crate) fn since(&self) -> Option<At> {
        let due = self.due.values().flat_map(BTreeMap::values).map(|(_, since)| *since);
        due.chain(self.ahead.values().flat_map(BTreeMap::values).map(|(_, since, _)| *since)).min()
    }

    /// `None` if the target has the key as of the current offset.
    pub(super) fn part(&self, db: usize, key: &[u8]) -> Option<Part> {
        let due = self.due.get(&db).and_then(|keys| keys.get(key)).map(|(part, _)| *part);
        let ahead = self.ahead.get(&db).and_then(|keys| keys.get(key));
        due.max(ahead.filter(|(_, _, until)| self.at.0 < *until).map(|(part, ..)| *part))
    }

    pub(super) fn add(&mut self, db: usize, key: &[u8], part: Part) {
        let part = self.part(db, key).map_or(part, |known| known.max(part));
        let known = self.due.entry(db).or_default().entry(key.to_vec()).or_insert((part, self.at));
        (*known, self.has_added) = ((part, known.1.min(self.at)), true);
    }

    /// A cutover may have begun while the stream was still behind.
    pub(super) fn add_silent(&mut self, db: usize, key: &[u8]) {
        if self.silent.insert((db, key.to_vec())) && self.is_final {
            self.add(db, key, Part::Whole);
        }
    }

    /// A write has moved or deleted all keys of `from`. Those that are not exact are due in `to`.
    pub(super) fn add_all(&mut self, from: usize, to: &[usize]) {
        let silent = self.silent.iter().filter(|(db, _)| *db == from);
        let moved = silent.flat_map(|(_, key)| to.iter().map(|db| (*db, key.clone())));
        moved.collect::<Vec<_>>().iter().for_each(|(db, key)| self.add_silent(*db, key));
        let due = self.due.get(&from).into_iter().flat_map(BTreeMap::keys);
        let ahead = self.ahead.get(&from).into_iter().flat_map(BTreeMap::keys);
        let parts = due.chain(ahead).filter_map(|key| Some((key.clone(), self.part(from, key)?)));
        for (key, part) in parts.collect::<Vec<_>>() {
            to.iter().for_each(|db| self.add(*db, &key, part));
        }
    }

    pub(super) fn set_goal(&mut self, is_final: bool) {
        self.paused_until.take_if(|until| is_final || *until <= Instant::now());
        (self.is_wanted, self.is_final) = (self.paused_until.is_none(), is_final);
        if is_final {
            for (db, key) in
                std::mem::take(&mut self.estimated).into_iter().chain(self.silent.clone())
            {
                self.add(db, &key, Part::Whole);
            }
        }
    }

    pub(super) fn is_behind(&self) -> bool {
        self.is_wanted && !self.due.is_empty()
    }

    /// Copies the keys of these slots that are due. All of them must be at one point.
    pub(crate) fn copy(
        &mut self,
        is_at_goal: bool,
        primary: &mut Primary,
        target: &mut Target,
    ) -> Result {
        let is_wanted = is_at_goal && std::mem::replace(&mut self.is_wanted, self.is_final);
        let count: usize = self.due.values().map(BTreeMap::len).sum();
        if count == 0 || !is_wanted && count < DUE_KEYS_MAX {
            return Ok(());
        }
        let (mut whole, expiring) = (self.batches(Part::Whole), self.batches(Part::Expiry));
        if !is_wanted && whole.len() < expiring.len() {
            whole.clear();
        }
        let started = Instant::now();
        for (db, keys) in &mut whole {
            *keys = self.copy_whole(*db, keys, primary, target)?;
            self.paused_until =
                Some(Instant::now() + PAUSE_MAX.min(started.elapsed() * PAUSE_TIMES));
        }
        for (db, keys) in &expiring {
            // If the key or its TTL is gone by now, the stream will bring that.
            for (key, at_ms) in keys.iter().zip(primary.expiries(*db, keys)?) {
                if at_ms >= 0 {
                    target.write(*db, key, &[b"PEXPIREAT", key, &IntText::new(at_ms), b"XX"])?;
                }
            }
        }
        let until = primary.info()?.number("master_repl_offset");
        for (db, keys) in whole.into_iter().chain(expiring) {
            let (due, ahead) = (self.due.entry(db).or_default(), self.ahead.entry(db).or_default());
            let read = keys.iter().filter_map(|key| due.remove_entry(key));
            ahead.extend(read.map(|(key, (part, since))| (key, (part, since, until))));
        }
        self.due.retain(|_, keys| !keys.is_empty());
        Ok(())
    }

    /// Returns the keys, with those that are linked to them. All are then due.
    fn copy_whole(
        &mut self,
        db: usize,
        keys: &[Vec<u8>],
        primary: &mut Primary,
        target: &mut Target,
    ) -> Result<Vec<Vec<u8>>> {
        let (mut all, is_exact) = (keys.iter().cloned().collect(), primary.is_holdfast);
        let result = primary.copy_with_linked(db, &mut all, target, |key, value| {
            if !is_exact && links_of(value).is_some_and(|links| !links.rules.is_empty()) {
                self.estimated.insert((db, key.to_vec()));
            }
        });
        all.iter().for_each(|key| self.add(db, key, Part::Whole));
        result.map(|()| all.into_iter().collect())
    }

    /// The keys of which this part is due, with their database.
    fn batches(&self, part: Part) -> Vec<(usize, Vec<Vec<u8>>)> {
        let mut batches = Vec::new();
        for (db, due) in &self.due {
            let keys = due.iter().filter(|(_, own)| own.0 == part).map(|(key, _)| key.clone());
            let keys: Vec<_> = keys.collect();
            batches.extend(keys.chunks(BATCH_KEYS).map(|keys| (*db, keys.to_vec())));
        }
        batches
    }
}
