//! The slots that `CLUSTER SETSLOT` has marked as migrating or importing.

use std::collections::BTreeMap;

use holdfast_wire::id::NodeId;
use holdfast_wire::slot::{Slot, SlotSet};

/// Each marked slot, with the node at the other end of its migration.
#[derive(Debug)]
pub(crate) struct OpenSlots {
    migrating: BTreeMap<Slot, NodeId>,
    importing: BTreeMap<Slot, NodeId>,
}

impl OpenSlots {
    pub(crate) fn of(migrating: BTreeMap<Slot, NodeId>, importing: BTreeMap<Slot, NodeId>) -> Self {
        Self { migrating, importing }
    }

    pub(crate) fn migrating(&self) -> &BTreeMap<Slot, NodeId> {
        &self.migrating
    }

    pub(crate) fn begin_migrating(&mut self, slots: &SlotSet, to: NodeId) {
        self.migrating.extend(slots.iter().map(|slot| (slot, to)));
    }

    pub(crate) fn end_migrating(&mut self, slots: &SlotSet) {
        self.migrating.retain(|slot, _| !slots.contains(*slot));
    }

    pub(crate) fn importing(&self) -> &BTreeMap<Slot, NodeId> {
        &self.importing
    }

    pub(crate) fn begin_importing(&mut self, slots: &SlotSet, from: NodeId) {
        self.importing.extend(slots.iter().map(|slot| (slot, from)));
    }

    pub(crate) fn end_importing(&mut self, slots: &SlotSet) {
        self.importing.retain(|slot, _| !slots.contains(*slot));
    }

    /// Ends all migrations to or from a node.
    pub(crate) fn end_with(&mut self, node: NodeId) {
        self.migrating.retain(|_, to| *to != node);
        self.importing.retain(|_, from| *from != node);
    }

    pub(crate) fn clear(&mut self) {
        self.migrating.clear();
        self.importing.clear();
    }
}
