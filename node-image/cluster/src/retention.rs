//! Decides which keys a primary retains when another node's claim takes some of its slots.
//!
//! Redis deletes them. That is right after a completed migration or a failover, but loses data when
//! a slot was reassigned by hand before all its keys had moved. A node managed by the operator
//! retains the keys in that case, and the operator moves them to the slot's owner (ADR 32). Keys
//! that may be stale are never retained, because merging them would bring deleted keys back.

use holdfast_wire::id::NodeId;
use holdfast_wire::slot::SlotSet;

use crate::node::Node;

/// Lost slots whose keys were not deleted.
#[derive(Debug, Default)]
pub(crate) struct Retained(SlotSet);

impl Node {
    /// The slots whose keys this primary deletes now that `claimer` has won `lost`. Called after
    /// the slots are reassigned, and before their MIGRATING marks and transit records are cleared.
    pub(crate) fn slots_to_drop(&mut self, claimer: NodeId, lost: &SlotSet) -> SlotSet {
        if !self.config().retains_unmoved_keys || !self.is_primary() || lost.is_empty() {
            return lost.clone();
        }
        let shard_of = |id: NodeId| self.peers.get(&id).and_then(|peer| peer.shard);
        let claimer_shard = shard_of(claimer);
        let own = self.slots.of(self.id());
        // CLUSTER MIGRATESLOTS has copied these to the claimer, or to the primary that it replaced.
        let mut copied = SlotSet::new();
        for (to, leaving) in &self.transit.leaving {
            if *to == claimer || claimer_shard.is_some() && shard_of(*to) == claimer_shard {
                copied = copied.union(&leaving.slots.intersection(lost));
            }
        }
        let marked = self.open_slots.migrating().iter().filter(|(_, to)| **to == claimer);
        let marked = marked.map(|(slot, _)| *slot).collect::<SlotSet>().intersection(lost);
        // A failover also takes the last slot, but its winner is not known to be in another shard.
        let may_be_successor = claimer_shard.is_none() || !self.health.ok;
        let is_replaced = claimer_shard == Some(self.shard())
            || may_be_successor && own.is_empty() && *lost != copied.union(&marked);
        if is_replaced {
            // The keys retained earlier are as stale as the rest.
            return std::mem::take(&mut self.retained.0).difference(&own).union(lost);
        }
        // A node that has just started or was cut off may have been replaced without knowing it.
        let current = if self.health.ok { lost } else { &marked };
        let retained = current.difference(&copied);
        self.retained.0 = self.retained.0.union(&retained);
        self.transit.misplaced = self.transit.misplaced.union(&retained);
        lost.difference(&retained)
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::slot::Slot;

    use super::*;
    use crate::harness::{Net, share};
    use crate::{ClusterCommand, FailoverKind, SlotChange, TransitChange};

    fn managed(replicas: usize) -> Net {
        let mut net = Net::new(3 * (1 + replicas));
        for host in &mut net.hosts {
            host.config.retains_unmoved_keys = true;
            host.config.allow_replica_migration = false;
        }
        net.form(3);
        net
    }

    fn first_ten() -> SlotSet {
        SlotSet::from_ranges(&[(0, 9)])
    }

    /// Node 1 takes slots of node 0 by hand, without asking it.
    fn take_by_hand(net: &mut Net) {
        for change in [SlotChange::Importing(net.id(0)), SlotChange::Node(net.id(1))] {
            net.ok(1, ClusterCommand::SetSlots { slots: first_ten(), change });
        }
        net.run_until("the loser knows", |net| net.node(0).owner(Slot(0)) == Some(net.id(1)));
    }

    #[test]
    fn keys_of_a_slot_that_was_taken_by_hand_are_retained() {
        let mut net = managed(0);
        take_by_hand(&mut net);
        assert!(net.hosts[0].dropped.is_empty());
        assert!(net.node(0).transit.strays.is_empty());
    }

    #[test]
    fn keys_are_retained_when_another_shard_takes_the_last_slot_by_hand() {
        let mut net = managed(0);
        take_by_hand(&mut net);
        let rest = share(0, 3).difference(&first_ten());
        for change in [SlotChange::Importing(net.id(0)), SlotChange::Node(net.id(1))] {
            net.ok(1, ClusterCommand::SetSlots { slots: rest.clone(), change });
        }
        net.run_until("it has no slots", |net| !net.node(0).slots.has_slots(net.id(0)));
        assert!(net.hosts[0].dropped.is_empty());
        assert_eq!(net.node(0).transit.misplaced, share(0, 3));
    }

    #[test]
    fn keys_that_a_slot_migration_has_copied_are_deleted() {
        let mut net = managed(0);
        let (from, change) = (net.id(0), TransitChange::Leave(net.id(1)));
        net.ok(0, ClusterCommand::Transit { slots: first_ten(), change });
        net.ok(1, ClusterCommand::ClaimSlots { slots: first_ten(), from, epoch_max: 1000 });
        net.run_until("they are dropped", |net| net.hosts[0].dropped == first_ten());
    }

    #[test]
    fn a_primary_that_is_replaced_deletes_what_it_had_retained() {
        let mut net = managed(1);
        take_by_hand(&mut net);
        let is_replica = |at: &usize| net.node(*at).primary() == Some(net.id(0));
        let replica = (3..6).find(is_replica).unwrap();
        net.run(500);
        // The successor will claim a slot more than its primary has, so that one does not follow.
        net.ok(0, ClusterCommand::DelSlots(SlotSet::from_ranges(&[(10, 10)])));
        net.ok(replica, ClusterCommand::Failover(FailoverKind::Takeover));
        net.run_until("it is replaced", |net| !net.node(0).slots.has_slots(net.id(0)));
        let all_but_one = share(0, 3).difference(&SlotSet::from_ranges(&[(10, 10)]));
        assert_eq!(net.hosts[0].dropped, all_but_one);
    }
}
