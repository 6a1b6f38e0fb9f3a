//! Decides whether the source has lost data that only the copy still has.
//!
//! The source's keys are counted by SCAN, because a proxy's INFO can be wrong. A source that has
//! kept its replication ID has deleted its keys itself, so it may shrink further than one that has
//! restarted or failed over. That one may also have been filled again, which a sample shows.

use std::collections::BTreeSet;

use holdfast_wire::slot::{SLOTS, SlotSet, key_slot};
use xxhash_rust::xxh3::xxh3_64;

use super::record::{Record, SourceShard};
use crate::error::{Reason, Result};
use crate::target::Target;

const SAMPLE_KEYS: usize = 1000;
/// The sampled values are fetched whole.
const BATCH_KEYS: usize = 8;

/// The keys of the source.
pub(super) struct Census {
    by_slot: Vec<u64>,
    /// The keys with the lowest hashes, and their databases.
    sample: BTreeSet<(u64, usize, Vec<u8>)>,
}

/// The figures for some slots.
#[derive(Clone, Copy)]
struct Counts {
    copied: u64,
    found: u64,
    sampled: u64,
    /// The sampled keys that the copy has.
    shared: u64,
}

impl Counts {
    /// The most keys that the source can plausibly share with the copy.
    fn shared_max(self) -> u64 {
        if self.sampled == self.found {
            return self.shared;
        }
        let shared = self.shared + 4 * self.shared.isqrt() + 8;
        (shared.saturating_mul(self.found) / self.sampled.max(1)).min(self.found)
    }

    fn loss(self, is_same_history: bool) -> Option<String> {
        let Self { copied, found, .. } = self;
        if found < copied.div_ceil(2) || !is_same_history && found < copied - copied / 10 {
            Some(format!("has {found} keys, and the copy {copied}"))
        } else if !is_same_history && self.shared_max() < copied.div_ceil(2) {
            Some(format!("has {found} keys, but lacks most of the {copied} in the copy"))
        } else {
            None
        }
    }
}

impl Census {
    pub(super) fn new() -> Self {
        Self { by_slot: vec![0; SLOTS.into()], sample: BTreeSet::new() }
    }

    pub(super) fn add(&mut self, db: usize, key: &[u8]) {
        self.by_slot[usize::from(key_slot(key).0)] += 1;
        let hash = xxh3_64(key);
        if self.sample.len() < SAMPLE_KEYS || self.sample.last().is_some_and(|last| hash < last.0) {
            self.sample.insert((hash, db, key.to_vec()));
        }
        if self.sample.len() > SAMPLE_KEYS {
            self.sample.pop_last();
        }
    }

    pub(super) fn keys(&self, slots: &SlotSet) -> u64 {
        slots.iter().map(|slot| self.by_slot[usize::from(slot.0)]).sum()
    }

    /// Fails if a new copy would give up data. `now` are the source's current primaries.
    pub(super) fn check(&self, old: &Record, now: &[SourceShard], target: &mut Target) -> Result {
        let held = target.keys_at_connect();
        if held == 0 {
            return Ok(());
        }
        let (sample, mut presence) = (Vec::from_iter(&self.sample), Vec::new());
        for batch in sample.chunk_by(|a, b| a.1 == b.1).flat_map(|run| run.chunks(BATCH_KEYS)) {
            let keys: Vec<_> = batch.iter().map(|(_, _, key)| key).collect();
            let entries = target.fetch(batch[0].1, &keys)?;
            presence
                .extend(keys.iter().zip(entries).map(|(key, one)| (key_slot(key), one.is_some())));
        }
        let counts = |slots: &SlotSet, copied: u64| {
            let own = || presence.iter().filter(|(slot, _)| slots.contains(*slot));
            let (sampled, shared) =
                (own().count() as u64, own().filter(|one| one.1).count() as u64);
            Counts { copied: copied.min(held), found: self.keys(slots), sampled, shared }
        };
        let is_same = |shard: &SourceShard| {
            !shard.history.is_empty() && now.iter().any(|one| one.history == shard.history)
        };
        let is_all_same = !old.shards.is_empty() && old.shards.iter().all(is_same);
        let of_shard = |shard: &SourceShard| {
            let loss = counts(&shard.slots, shard.keys).loss(is_same(shard))?;
            Some(format!("the source's shard with slot {} {loss}", shard.slots.iter().next()?.0))
        };
        let of_all = counts(&SlotSet::full(), held).loss(is_all_same);
        let loss = of_all.map(|loss| format!("the source {loss}"));
        let Some(loss) = loss.or_else(|| old.shards.iter().find_map(of_shard)) else {
            return Ok(());
        };
        let (which, or_open) = if old.is_whole {
            ("copy", "open the cluster with it by kubectl holdfast cutover NAME --force, ")
        } else {
            ("incomplete copy", "")
        };
        Reason::SourceLostData.fail(format!(
            "{loss}. The {which} is kept: {or_open}restore the source's data, or give the copy up \
             with kubectl holdfast reimport NAME"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::Counts;

    fn is_lost(copied: u64, found: u64, shared_percent: u64, is_same_history: bool) -> bool {
        let sampled = found.min(1000);
        let counts = Counts { copied, found, sampled, shared: sampled * shared_percent / 100 };
        counts.loss(is_same_history).is_some()
    }

    #[test]
    fn a_restarted_source_may_lack_a_tenth_and_a_running_one_half() {
        assert!(is_lost(1, 0, 0, true) && is_lost(5000, 2499, 100, true));
        assert!(!is_lost(5000, 2500, 0, true) && !is_lost(0, 0, 0, false));
        assert!(is_lost(5000, 4499, 100, false) && !is_lost(5000, 4500, 100, false));
    }

    #[test]
    fn new_keys_neither_hide_a_loss_nor_look_like_one() {
        assert!(is_lost(5000, 6000, 10, false) && is_lost(10, 20, 0, false));
        assert!(!is_lost(5000, 10_000_000, 0, false));
    }
}
