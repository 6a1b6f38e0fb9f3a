//! Models manual resharding and its repair: slot marks, keys outside their owner, and differing
//! views.
//!
//! A slot's one key stands for any subset of its keys. A key in two places is the same key on both
//! sides, and a key on a non-owner was moved there by MIGRATE.

use std::collections::BTreeMap;

use holdfast::plan::SlotRepair;
use holdfast_wire::id::NodeId;
use holdfast_wire::slot::{Slot, SlotSet};
use holdfast_wire::state::{OpenSlots, SlotMark};

use super::World;

/// The state that CLUSTER SETSLOT and related commands leave on a node. It is not replicated.
#[derive(Clone, Debug, Default)]
pub(crate) struct Marks {
    migrating: BTreeMap<Slot, NodeId>,
    importing: BTreeMap<Slot, NodeId>,
    /// Slots that it attributes to another node than their claimant, or to none.
    beliefs: BTreeMap<Slot, Option<NodeId>>,
    pub(super) manual_at_ms: Option<i64>,
}

impl World {
    /// Runs a manual command, `POD VERB SLOT [POD]`. `migrate` moves the key, `copy` copies it.
    pub(crate) fn by_hand(&mut self, line: &str) -> Result<(), String> {
        let args: Vec<&str> = line.split(' ').collect();
        let id_in = |pod: &str| self.pods.get(pod).and_then(|pod| pod.node).ok_or("no such pod");
        let (id, slot) = (id_in(args[0])?, Slot(args[2].parse().unwrap()));
        let other = args.get(3).map_or(Ok(id), |pod| id_in(pod))?;
        if [id, other].iter().any(|id| !self.nodes[id].alive || self.nodes[id].primary.is_some()) {
            return Err("no primary".into());
        }
        self.nodes.get_mut(&id).unwrap().marks.manual_at_ms = Some(self.now_ms);
        self.command(id, args[1], slot, other)
    }

    fn command(&mut self, id: NodeId, verb: &str, slot: Slot, other: NodeId) -> Result<(), String> {
        let node = &self.nodes[&id];
        let (owns, has_key) = (node.slots.contains(slot), node.keyed.contains(slot));
        let imports = |id: NodeId| self.nodes[&id].marks.importing.contains_key(&slot);
        let (was_importing, is_awaited, owner) =
            (imports(id), imports(other), self.seen_by(id, slot));
        match verb {
            "importing" if !owns => {
                let marks = &mut self.nodes.get_mut(&id).unwrap().marks;
                marks.importing.insert(slot, other);
                // From now on it ignores claims on the slot.
                marks.beliefs.insert(slot, owner);
            }
            "migrating" if owns => {
                self.nodes.get_mut(&id).unwrap().marks.migrating.insert(slot, other);
            }
            "stable" => self.unmark(id, slot),
            "migrate" | "copy" if owns && has_key && is_awaited => {
                self.nodes.get_mut(&other).unwrap().keyed.insert(slot);
                if verb == "migrate" {
                    self.nodes.get_mut(&id).unwrap().keyed.remove(slot);
                }
            }
            "node" if other == id || !(owns && has_key) => {
                self.assign(id, slot, Some(other));
                if other == id && was_importing {
                    self.bump(id);
                }
            }
            "delslots" if owner.is_some() => self.assign(id, slot, None),
            "addslots" if owner.is_none() => self.assign(id, slot, Some(id)),
            "bumpepoch" => self.bump(id),
            _ => return Err(format!("{verb} is refused")),
        }
        Ok(())
    }

    fn unmark(&mut self, id: NodeId, slot: Slot) {
        let marks = &mut self.nodes.get_mut(&id).unwrap().marks;
        marks.migrating.remove(&slot);
        marks.importing.remove(&slot);
    }

    fn bump(&mut self, id: NodeId) {
        self.nodes.get_mut(&id).unwrap().config_epoch = self.highest_epoch() + 1;
    }

    fn claimant(&self, slot: Slot) -> Option<NodeId> {
        let claimants = self.nodes.iter().filter(|(_, node)| node.slots.contains(slot));
        claimants.max_by_key(|(_, node)| node.config_epoch).map(|(id, _)| *id)
    }

    fn seen_by(&self, id: NodeId, slot: Slot) -> Option<NodeId> {
        let node = &self.nodes[&id];
        if node.slots.contains(slot) {
            return Some(id);
        }
        node.marks.beliefs.get(&slot).copied().unwrap_or_else(|| self.claimant(slot))
    }

    /// Changes one node's view, and nobody else's.
    fn assign(&mut self, id: NodeId, slot: Slot, to: Option<NodeId>) {
        let views: Vec<_> = self.nodes.keys().map(|id| (*id, self.seen_by(*id, slot))).collect();
        for (viewer, owner) in views.into_iter().filter(|(viewer, owner)| *owner != Some(*viewer)) {
            self.nodes.get_mut(&viewer).unwrap().marks.beliefs.insert(slot, owner);
        }
        self.unmark(id, slot);
        let node = self.nodes.get_mut(&id).unwrap();
        if to == Some(id) {
            node.slots.insert(slot);
            node.marks.beliefs.remove(&slot);
        } else {
            node.slots.remove(slot);
            node.marks.beliefs.insert(slot, to);
        }
    }

    /// A claim corrects a view when its epoch is higher than that of the believed owner.
    pub(super) fn spread_claims(&mut self) {
        for id in self.alive_ids() {
            let node = &self.nodes[&id];
            let mut marks = node.marks.clone();
            marks.migrating.retain(|slot, _| node.slots.contains(*slot));
            marks.importing.retain(|slot, _| node.primary.is_none() && !node.slots.contains(*slot));
            marks.beliefs.retain(|slot, believed| {
                let Some(claimant) = self.claimant(*slot) else { return true };
                let is_stronger = |other: NodeId| {
                    let (other_node, epoch) =
                        (&self.nodes[&other], self.nodes[&claimant].config_epoch);
                    other != claimant
                        && other_node.primary.is_none()
                        && other_node.config_epoch >= epoch
                };
                claimant != id
                    && (marks.importing.contains_key(slot) || believed.is_some_and(is_stronger))
            });
            self.nodes.get_mut(&id).unwrap().marks = marks;
        }
    }

    /// The slots that `viewer` attributes to `peer`. `None` if the peer's own claim applies.
    pub(super) fn attributed(&self, viewer: NodeId, peer: NodeId) -> Option<Vec<(u16, u16)>> {
        let beliefs = &self.nodes[&viewer].marks.beliefs;
        if beliefs.is_empty() || self.nodes[&peer].primary.is_some() {
            return None;
        }
        let mut slots = self.nodes[&peer].slots.clone();
        for (slot, believed) in beliefs {
            if *believed == Some(peer) {
                slots.insert(*slot)
            } else {
                slots.remove(*slot)
            };
        }
        Some(slots.ranges())
    }

    pub(super) fn open_slots_of(&self, id: NodeId) -> OpenSlots {
        let node = &self.nodes[&id];
        if node.primary.is_some() {
            return OpenSlots::default();
        }
        let listed = |marks: &BTreeMap<Slot, NodeId>| {
            let mark = |(slot, peer): (&Slot, &NodeId)| SlotMark {
                peer_id: peer.to_string(),
                slots: vec![(slot.0, slot.0)],
            };
            marks.iter().map(mark).collect()
        };
        let drained = node.marks.migrating.keys().filter(|slot| !node.keyed.contains(**slot));
        OpenSlots {
            migrating: listed(&node.marks.migrating),
            importing: listed(&node.marks.importing),
            drained: drained.map(|slot| (slot.0, slot.0)).collect(),
            misplaced: node.keyed.difference(&node.slots).ranges(),
            manual_idle_ms: node.marks.manual_at_ms.map(|at_ms| (self.now_ms - at_ms) as u64),
            move_error: if node.marks.migrating.is_empty() { "" } else { self.move_error }.into(),
        }
    }

    /// The commands that `act` sends for a step of a repair.
    pub(super) fn repair(
        &mut self,
        id: NodeId,
        slots: &SlotSet,
        action: SlotRepair,
    ) -> Result<(), String> {
        if self.nodes[&id].primary.is_some() {
            return Err("it is no primary".into());
        }
        let commands: &[(bool, &str, NodeId)] = match action {
            SlotRepair::Claim { is_assigned } => {
                &[(is_assigned, "delslots", id), (true, "addslots", id), (true, "bumpepoch", id)]
            }
            SlotRepair::Announce => &[(true, "bumpepoch", id)],
            SlotRepair::Import { from, knows_owner } => {
                &[(!knows_owner, "node", from), (true, "importing", from)]
            }
            SlotRepair::Migrate { to } => &[(true, "migrating", to)],
            SlotRepair::MoveKeys { .. } if !self.move_error.is_empty() => &[],
            SlotRepair::MoveKeys { to } => &[(self.nodes[&to].alive, "migrate", to)],
            SlotRepair::Take => &[(true, "node", id)],
            SlotRepair::Close => &[(true, "stable", id)],
        };
        for (_, verb, other) in commands.iter().filter(|(is_sent, ..)| *is_sent) {
            slots.iter().try_for_each(|slot| self.command(id, verb, slot, *other))?;
        }
        // Keys are deleted at the source only when the target's replica has them.
        self.replicate();
        Ok(())
    }
}
