//! Hides the keys of slots that this node holds but does not own, such as those of an import.
//!
//! The keys stay in their tables, so snapshots, replication and lookups by name find them. Counts
//! and scans skip the hidden slots.

use holdfast_wire::slot::{Slot, SlotSet};

use super::{Store, db::SlotTable};

impl Store {
    /// Sets the slots whose keys are hidden from counts, scans and random selection. Those keys are
    /// also exempt from active expiry and eviction.
    pub fn hide_slots(&mut self, slots: SlotSet) {
        self.feed.hidden(&self.hidden, &slots);
        self.hidden = slots;
    }

    /// Slots whose keys are hidden.
    pub fn hidden_slots(&self) -> &SlotSet {
        &self.hidden
    }

    pub(super) fn is_hidden(&self, slot: usize) -> bool {
        self.config.cluster && self.hidden.contains(Slot(slot as u16))
    }

    /// Sums up over the hidden tables of a database.
    fn hidden_sum(&self, db: usize, of: impl Fn(&SlotTable) -> usize) -> usize {
        if self.hidden.is_empty() || !self.config.cluster {
            return 0;
        }
        let Some(db) = self.dbs.get(db) else { return 0 };
        self.hidden.iter().filter_map(|slot| db.table(usize::from(slot.0))).map(of).sum()
    }

    /// How many keys of a database are not hidden.
    pub fn visible_len(&self, db: usize) -> usize {
        self.len(db) - self.hidden_sum(db, |slot| slot.table.len())
    }

    /// How many keys with an expiry are not hidden.
    pub fn visible_expiring(&self, db: usize) -> usize {
        self.expiring(db) - self.hidden_sum(db, |slot| slot.expiring)
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::slot::key_slot;

    use crate::limits::HashSeed;
    use crate::store::{EvictBy, Eviction, Store, StoreConfig, Victim};

    #[test]
    fn hidden_keys_are_found_by_name_and_by_nobody_who_looks_around() {
        let seed = HashSeed([5; 16]);
        let mut store = Store::new(StoreConfig { databases: 1, cluster: true, seed });
        store.insert_text(0, b"shown", b"1", None, 0);
        store.insert_text(0, b"hidden", b"2", Some(10), 0);
        store.hide_slots([key_slot(b"hidden")].into_iter().collect());
        assert_eq!((store.len(0), store.visible_len(0), store.visible_expiring(0)), (2, 1, 0));
        let mut seen = Vec::new();
        let (mut cursor, mut walked) = (0, false);
        while !walked {
            cursor = store.scan(0, cursor, 10, |view| seen.push(view.key.to_vec()));
            walked = cursor == 0;
        }
        assert_eq!(seen, [b"shown"]);
        assert_eq!(store.visible_keys(0).count(), 1);
        assert!((0..20).all(|_| store.random_key(0, 0).as_deref() == Some(&b"shown"[..])));
        assert_eq!(store.expire_cycle(100, 10_000).expired, 0, "the owner may prolong it yet");
        let volatile = Eviction { by: EvictBy::Chance, volatile: true, samples: 5 };
        assert_eq!(store.victim(volatile, 0), Victim::Nobody);
        for _ in 0..20 {
            let any = Eviction { by: EvictBy::Rest, volatile: false, samples: 5 };
            assert_eq!(store.victim(any, 0), Victim::Key(0, b"shown".as_slice().into()));
        }
        assert!(store.contains(0, b"hidden", 5));
        store.hide_slots(holdfast_wire::slot::SlotSet::new());
        assert_eq!(store.visible_len(0), 2);
    }
}
