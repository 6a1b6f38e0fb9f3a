//! The table of slot owners.
//!
//! Owners are few and packets carry bitmaps, so the table keeps one bitmap per owner instead of one
//! owner per slot. A claim on thousands of slots takes a few hundred word operations.
//!
//! ```text
//!   A: 1111100000000000
//!   B: 0000011111000000      a claim {4,5,6} by C, when granted:  A loses 4, B loses 5 and 6
//! ```
//!
//! Invariants: the bitmaps do not overlap, none is empty, `all` is their union, and `assigned` is
//! its size, read on every event. `claims.rs` decides whether a claim wins.

use holdfast_wire::id::NodeId;
use holdfast_wire::slot::{SLOTS, Slot, SlotSet};

use crate::sorted_map::SortedMap;

/// The slots of each owner.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Ownership {
    owned: SortedMap<NodeId, SlotSet>,
    all: SlotSet,
    assigned: u16,
}

impl Ownership {
    /// The owner of a slot.
    pub(crate) fn owner(&self, slot: Slot) -> Option<NodeId> {
        self.owned.iter().find(|(_, slots)| slots.contains(slot)).map(|(owner, _)| *owner)
    }

    /// The slots of a node.
    pub(crate) fn of(&self, node: NodeId) -> SlotSet {
        self.owned.get(&node).cloned().unwrap_or_default()
    }

    /// True if the node owns exactly these slots.
    pub(crate) fn are_of(&self, slots: &SlotSet, node: NodeId) -> bool {
        self.owned.get(&node).map_or_else(|| slots.is_empty(), |owned| owned == slots)
    }

    /// How many slots a node owns.
    pub(crate) fn count(&self, node: NodeId) -> u16 {
        self.owned.get(&node).map_or(0, SlotSet::len)
    }

    /// True when a node owns a slot.
    pub(crate) fn has_slots(&self, node: NodeId) -> bool {
        self.owned.contains_key(&node)
    }

    /// Every owner with its slots.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (NodeId, &SlotSet)> {
        self.owned.iter().map(|(owner, slots)| (*owner, slots))
    }

    /// The owners of any of these slots, with all their slots.
    pub(crate) fn overlapping<'a>(
        &'a self,
        slots: &'a SlotSet,
    ) -> impl Iterator<Item = (NodeId, &'a SlotSet)> {
        let is_any = self.all.intersects(slots);
        self.iter().take_while(move |_| is_any).filter(|(_, owned)| owned.intersects(slots))
    }

    /// Every owner: the nodes that vote.
    pub(crate) fn owners(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.owned.keys().copied()
    }

    /// How many nodes own slots.
    pub(crate) fn size(&self) -> usize {
        self.owned.len()
    }

    /// Slots that have an owner.
    pub(crate) fn assigned(&self) -> u16 {
        self.assigned
    }

    /// True when each slot has an owner.
    pub(crate) fn is_complete(&self) -> bool {
        self.assigned() == SLOTS
    }

    /// Slots that nobody owns.
    pub(crate) fn free(&self) -> SlotSet {
        SlotSet::full().difference(&self.all)
    }

    /// Gives slots to a node, whoever owned them.
    pub(crate) fn assign(&mut self, slots: &SlotSet, to: NodeId) {
        if slots.is_empty() {
            return;
        }
        self.release(slots);
        self.owned.insert(to, self.of(to).union(slots));
        self.set_all(self.all.union(slots));
    }

    fn set_all(&mut self, all: SlotSet) {
        (self.assigned, self.all) = (all.len(), all);
    }

    /// Takes slots from whoever owns them.
    pub(crate) fn release(&mut self, slots: &SlotSet) {
        if !self.all.intersects(slots) {
            return;
        }
        self.owned.retain(|_, owned| {
            if owned.intersects(slots) {
                *owned = owned.difference(slots);
            }
            !owned.is_empty()
        });
        self.set_all(self.all.difference(slots));
    }

    /// Takes all slots from a node; true when it had some.
    pub(crate) fn clear(&mut self, node: NodeId) -> bool {
        let Some(slots) = self.owned.remove(&node) else { return false };
        self.set_all(self.all.difference(&slots));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_has_at_most_one_owner_whatever_is_assigned() {
        let [a, b] = [NodeId([1; 20]), NodeId([2; 20])];
        let mut table = Ownership::default();
        table.assign(&SlotSet::full(), a);
        assert!(table.is_complete());
        table.assign(&SlotSet::from_ranges(&[(10, 19)]), b);
        assert_eq!(table.of(a).ranges(), [(0, 9), (20, 16383)]);
        assert_eq!(table.owner(Slot(10)), Some(b));
        table.release(&SlotSet::from_ranges(&[(0, 15)]));
        assert_eq!(table.free().ranges(), [(0, 15)]);
        table.assign(&table.of(b), a);
        assert!(!table.has_slots(b), "an owner without slots is no owner");
        assert_eq!(table.size(), 1);
    }
}
