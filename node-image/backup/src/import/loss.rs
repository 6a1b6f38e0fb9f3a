//! Decides whether the source has lost data that only the copy still has.
//!
//! The source's keys are counted by SCAN, because a proxy's INFO can be wrong. A source that has
//! kept its replication ID has deleted its keys itself, so it may shrink further than one that has
//! restarted or failed over. That one may also have been filled again, which a sample shows.
//!
//! A restart from a snapshot loses the writes since then, whatever the counts say. So every key of
//! the copy must still be at such a source.

use std::collections::BTreeSet;

use holdfast_wire::slot::{SLOTS, SlotSet, key_slot};
use xxhash_rust::xxh3::xxh3_64;

use super::compare::is_same;
use super::record::{Record, SourceShard};
use super::source::{Info, Primary};
use crate::error::{Error, Reason, Result};
use crate::meter::now_ms;
use crate::scratch::shown;
use crate::target::Target;

const SAMPLE_KEYS: usize = 1000;
/// The sampled values are fetched whole.
const BATCH_KEYS: usize = 8;
const COMPARED_KEYS: usize = 100;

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
        let held = target.keys_held()?;
        if held == 0 {
            return Ok(());
        }
        let (sample, mut presence) = (Vec::from_iter(&self.sample), Vec::new());
        for batch in sample.chunk_by(|a, b| a.1 == b.1).flat_map(|run| run.chunks(BATCH_KEYS)) {
            let keys: Vec<_> = batch.iter().map(|(_, _, key)| key).collect();
            target.fetch_each(batch[0].1, &keys, |key, entry| {
                presence.push((key_slot(key), entry.is_some()));
            })?;
        }
        let counts = |slots: &SlotSet, copied: u64| {
            let own = || presence.iter().filter(|(slot, _)| slots.contains(*slot));
            let (sampled, shared) =
                (own().count() as u64, own().filter(|one| one.1).count() as u64);
            Counts { copied: copied.min(held), found: self.keys(slots), sampled, shared }
        };
        let is_kept = |shard: &SourceShard| {
            !shard.history.is_empty() && now.iter().any(|one| one.history == shard.history)
        };
        let is_all_same = !old.shards.is_empty() && old.shards.iter().all(is_kept);
        let of_shard = |shard: &SourceShard| {
            let loss = counts(&shard.slots, shard.keys).loss(is_kept(shard))?;
            Some(format!("the source's shard with slot {} {loss}", shard.slots.iter().next()?.0))
        };
        let of_all = counts(&SlotSet::full(), held).loss(is_all_same);
        let loss = of_all.map(|loss| format!("the source {loss}"));
        let loss = loss.or_else(|| old.shards.iter().find_map(of_shard));
        loss.map_or(Ok(()), |loss| Err(lost(old, &loss)))
    }
}

/// Whether the server may have started from a snapshot since `old` was the primary. A failover
/// loses only the last moments. An append-only file proves nothing: it may come from a backup too.
fn may_be_rewound(old: &SourceShard, info: &Info) -> bool {
    // A snapshot has the old replication ID too. The uptime may be rounded up.
    let is_promoted = info.text("master_replid2") == old.history
        && info.number("uptime_in_seconds") > now_ms().abs_diff(old.seen_ms).div_ceil(1000);
    info.text("run_id") != old.process && !is_promoted
}

/// Fails if the primary has restarted, and differs in a key of a complete copy.
pub(super) fn check_restart(old: &Record, primary: &mut Primary, target: &mut Target) -> Result {
    let shard = old.shards.iter().find(|shard| old.can_open() && shard.slots == primary.slots);
    let info = primary.info()?;
    if !shard.is_some_and(|shard| may_be_rewound(shard, &info)) {
        return Ok(());
    }
    let address = primary.server.address.clone();
    let differs = |key: &[u8]| {
        let key = shown(&[key]);
        let why = format!("{address} has restarted or was replaced, and may have lost writes");
        lost(old, &format!("{why}: its key {key} is missing or differs from the copy"))
    };
    for db in 0..target.databases() {
        target.scan(db, None, |target, mut keys| {
            keys.retain(|key| primary.owns(key));
            keys.chunks(COMPARED_KEYS).try_for_each(|keys| {
                target.fetch_groups(db, keys, |_, keys, copies| {
                    primary.dump(db, keys, |key, original, _| {
                        let now_ms = now_ms();
                        match (copies.get(key), original) {
                            (None, _) => Ok(()),
                            (Some((_, Some(expiry_ms))), _) if *expiry_ms <= now_ms => Ok(()),
                            (Some(copy), Some(original)) if is_same(copy, &original, now_ms) => {
                                Ok(())
                            }
                            _ => Err(differs(key)),
                        }
                    })
                })
            })
        })?;
    }
    Ok(())
}

fn lost(old: &Record, loss: &str) -> Error {
    let (which, or_open) = if old.can_open() {
        ("copy", "open the cluster with it by kubectl holdfast cutover NAME --force, ")
    } else {
        ("incomplete copy", "")
    };
    Reason::SourceLostData.error(format!(
        "{loss}. The {which} is kept: {or_open}restore the source's data, or give the copy up with \
         kubectl holdfast reimport NAME"
    ))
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
