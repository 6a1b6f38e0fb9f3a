//! Writes a new copy over an old one, so that the cluster has every key at all times.

use holdfast_wire::slot::{SLOTS, SlotSet, key_slot};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Target;
use crate::error::Result;

/// The slots that may have keys of the old copy, and the hashes of their keys in the new one.
pub(super) struct Stale {
    slots: SlotSet,
    renewed: Vec<u64>,
}

impl Stale {
    pub(super) fn of(slots: SlotSet) -> Self {
        Self { slots, renewed: Vec::new() }
    }

    pub(super) fn renew(&mut self, db: usize, key: &[u8]) {
        if self.slots.contains(key_slot(key)) {
            self.renewed.push(xxh3_64_with_seed(key, db as u64));
        }
    }
}

impl Target {
    /// Like [`Target::clear`], but deletes only the positions.
    pub(crate) fn keep(&mut self) -> Result {
        for primary in &mut self.primaries {
            primary.node.call(&["HOLDFAST", "LOAD-CONTINUE"])?;
        }
        (self.stale, self.linked.is_complete) = (Stale::of(SlotSet::full()), true);
        Ok(())
    }

    /// Whether a slot has a point in this source's stream.
    pub(crate) fn has_followed(&mut self, source: &str) -> Result<bool> {
        let mut is_found = false;
        for primary in &mut self.primaries {
            let positions = primary.node.lineage()?.ledger.positions;
            is_found |=
                positions.iter().any(|(_, one)| one.cluster == source && one.point.is_some());
        }
        Ok(is_found)
    }

    /// Precedes a copy of these slots in a target with positions.
    pub(crate) fn overwrite(&mut self, slots: &SlotSet) -> Result {
        let mut filled = SlotSet::new();
        self.flush()?;
        for primary in &mut self.primaries {
            filled.extend(primary.node.slot_sizes()?.into_iter().map(|(slot, _)| slot));
        }
        // One pass over all keys is cheaper than a request for each slot.
        let is_all = slots.len() == SLOTS && !filled.is_empty();
        self.stale = Stale::of(if is_all { slots.clone() } else { slots.intersection(&filled) });
        Ok(())
    }

    /// Deletes the keys of these slots that only the old copy has. The slots must be all that have
    /// been written since the last sweep.
    pub(crate) fn sweep(&mut self, slots: &SlotSet) -> Result {
        let slots = self.stale.slots.intersection(slots);
        let rest = Stale::of(self.stale.slots.difference(&slots));
        let mut renewed = std::mem::replace(&mut self.stale, rest).renewed;
        renewed.sort_unstable();
        let parts =
            if slots.len() == SLOTS { vec![None] } else { slots.iter().map(Some).collect() };
        for db in 0..self.databases() {
            if parts.is_empty() || !self.has_keys(db)? {
                continue;
            }
            for slot in &parts {
                self.scan(db, *slot, |target, mut keys| {
                    let hash = |key: &[u8]| xxh3_64_with_seed(key, db as u64);
                    keys.retain(|key| renewed.binary_search(&hash(key)).is_err());
                    keys.iter().try_for_each(|key| target.replace(db, key, None))
                })?;
            }
        }
        Ok(())
    }
}
