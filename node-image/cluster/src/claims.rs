//! Slot claims: which claim wins, who is notified, and what losing slots means for this node.
//!
//! Every heartbeat claims slots with a config epoch. The higher epoch wins a slot. An unowned slot
//! goes to whoever claims it. A slot that this node is importing is left alone until SETSLOT ends
//! the migration.
//!
//! A node that claims with a stale epoch is sent an UPDATE. A node that lost slots sends an UPDATE
//! to every member before it deletes their keys. Two primaries with the same epoch resolve the
//! collision by node id. For how an epoch is won, see `election.rs`.

use holdfast_wire::bus::{Body, Header, Packet};
use holdfast_wire::id::NodeId;
use holdfast_wire::slot::SlotSet;

use crate::event::LinkId;
use crate::mutant::Mutant;
use crate::node::Node;
use crate::ready::LogLevel;
use crate::retention::Retained;
use crate::transit::Transit;

impl Node {
    /// Compares the slots of a heartbeat with our view.
    pub(crate) fn learn_slots(&mut self, link: LinkId, header: &Header) {
        let Some(peer) = self.peers.get(&header.sender) else { return };
        let claimer = if peer.is_replica { peer.primary } else { Some(header.sender) };
        let Some(claimer) = claimer else { return };
        if self.slots.are_of(&header.slots, claimer) {
            return;
        }
        if claimer == header.sender {
            self.apply_claim(claimer, header.config_epoch, &header.slots);
        }
        self.report_newer_claims(link, header);
    }

    /// Sends an UPDATE for each owner with a newer epoch of slots that the sender advertises. That
    /// owner may be the sender's own primary, whose last claim the sender may have missed.
    pub(crate) fn report_newer_claims(&mut self, link: LinkId, header: &Header) {
        let disputed = header.slots.difference(&self.slots.of(header.sender));
        let newer: Vec<_> = self
            .slots
            .overlapping(&disputed)
            .filter(|(owner, _)| self.config_epoch_of(*owner) > header.config_epoch)
            .map(|(owner, _)| owner)
            .collect();
        for owner in newer {
            let claim_pending = owner == self.id() && self.reported().is_some();
            if !claim_pending {
                self.reply(link, header.sender, &self.update_about(owner), None);
            }
        }
    }

    fn update_about(&self, owner: NodeId) -> Packet {
        self.packet_of(Body::Update {
            node: owner,
            config_epoch: self.config_epoch_of(owner),
            slots: self.slots.of(owner),
        })
    }

    /// Handles an UPDATE: an owner's claim, relayed by a third node.
    pub(crate) fn reported_update(&mut self, node: NodeId, config_epoch: u64, slots: &SlotSet) {
        let now = self.now();
        if node == self.id() {
            return;
        }
        self.defend_slots(node, config_epoch, slots);
        let ticket = self.next_ticket();
        let Some(peer) = self.peers.get_mut(&node) else { return };
        if peer.config_epoch >= config_epoch {
            return;
        }
        peer.config_epoch = config_epoch;
        peer.epoch_since = now;
        peer.owner_by = ticket;
        if peer.is_replica {
            peer.is_replica = false;
            peer.primary = None;
        }
        self.changed();
        self.drop_unclaimed(node, slots);
        self.apply_claim(node, config_epoch, slots);
        if self.primary() == Some(node) {
            self.ask_again(config_epoch);
        }
    }

    /// Releases slots that an owner no longer claims when its epoch rises. Otherwise they would get
    /// the new epoch, and their actual owner's older claim would be rejected forever.
    pub(crate) fn drop_unclaimed(&mut self, owner: NodeId, claimed: &SlotSet) {
        let unclaimed = self.slots.of(owner).difference(claimed);
        if !unclaimed.is_empty() {
            self.slots.release(&unclaimed);
        }
    }

    /// Assigns to `claimer` the slots that its epoch wins, and handles any loss to this shard.
    fn apply_claim(&mut self, claimer: NodeId, epoch: u64, claimed: &SlotSet) {
        if claimer == self.id() {
            return;
        }
        // Only a primary skips importing slots: a replica learns their new owner from this claim.
        let importing = self.open_slots.importing().keys().filter(|_| self.is_primary());
        let importing: SlotSet = importing.copied().collect();
        let wanted = claimed.difference(&self.slots.of(claimer)).difference(&importing);
        let wanted = wanted.difference(&self.defend_slots(claimer, epoch, &wanted));
        if wanted.is_empty() {
            return;
        }
        let shard_primary = self.primary().unwrap_or(self.id());
        let mut won = self.slots.free().intersection(&wanted);
        let mut lost = SlotSet::new();
        let newcomer = !self.slots.has_slots(claimer);
        let mut losers = Vec::new();
        for (owner, slots) in self.slots.overlapping(&wanted) {
            if !self.is_newer(epoch, owner) {
                continue;
            }
            let taken = slots.intersection(&wanted);
            if owner == shard_primary {
                lost = taken.clone();
            }
            won = won.union(&taken);
            losers.push(owner);
        }
        if won.is_empty() {
            return;
        }
        self.slots.assign(&won, claimer);
        let ticket = self.next_ticket();
        if let Some(peer) = self.peers.get_mut(&claimer).filter(|_| newcomer) {
            peer.owner_by = ticket;
        }
        for loser in losers {
            // Its successor claims the recorded slots, which may be fewer.
            if self.share_record(loser, claimer) {
                self.slots.clear(loser);
            }
            if newcomer && !self.slots.has_slots(loser) {
                self.lease_passes(loser, claimer);
                self.inherit_need_for_replicas(loser, claimer);
            }
        }
        let dropped = self.slots_to_drop(claimer, &lost);
        self.open_slots.end_migrating(&won);
        if claimer == shard_primary {
            self.open_slots.end_importing(&won);
        }
        self.transit.settle(&won);
        self.changed();
        if !lost.is_empty() {
            self.bear_loss(claimer, claimed, &lost, &dropped, shard_primary);
        }
    }

    fn is_newer(&self, epoch: u64, owner: NodeId) -> bool {
        // Our unannounced claim yields to an announced claim with the same epoch.
        let is_unreported = owner == self.id()
            && self.reported().is_some_and(|reported| reported.config_epoch < self.config_epoch());
        let ours = self.config_epoch_of(owner);
        self.config().is(Mutant::BelievesOldEpochs)
            || epoch > ours
            || (is_unreported && epoch == ours)
    }

    /// Handles a loss of this shard's slots. After the last one, this node may follow the winner.
    fn bear_loss(
        &mut self,
        claimer: NodeId,
        claimed: &SlotSet,
        lost: &SlotSet,
        dropped: &SlotSet,
        shard_primary: NodeId,
    ) {
        let all_gone = !self.slots.has_slots(shard_primary);
        // Another shard's primary may own exactly these slots too, at the end of its drain.
        let replaced = claimed.len() == lost.len() && self.is_in_our_shard(claimer, true)
            || self.share_record(claimer, self.id());
        if self.config().is(Mutant::KeepsItsSlots) && self.is_primary() {
            self.slots.assign(lost, self.id());
            return;
        }
        if self.is_primary() && !(all_gone && replaced) {
            // The claimer may die before any other node sees its claim. Its successor must know
            // about these slots, because their keys are about to be deleted here.
            let links = self.links_where(|id| id != claimer);
            let packet = self.update_about(claimer);
            self.send_to(&links, &packet, None);
        }
        let may_move = self.config().allow_replica_migration && !self.holds_recorded_slots();
        if all_gone && (may_move || replaced) {
            self.log(
                LogLevel::Notice,
                format!(
                    "Configuration change detected. Reconfiguring myself as a replica of \
                     {claimer}."
                ),
            );
            self.follow(claimer, replaced);
        } else if self.is_primary() && !dropped.is_empty() {
            let earlier = self.out.drop_slots.take().unwrap_or_default();
            self.out.drop_slots = Some(earlier.union(dropped));
            self.transit.strays = self.transit.strays.union(dropped);
        }
    }

    /// When two primaries have the same config epoch, the one with the smaller id takes a new one.
    pub(crate) fn resolve_epoch_collision(&mut self, header: &Header) {
        let both_primaries = self.is_primary() && header.replica_of.is_none();
        if !both_primaries
            || self.config().arbiter
            || self.is_arbiter(header.sender)
            || header.config_epoch != self.config_epoch()
            || header.sender <= self.id()
            || self.conf.is_failing()
            || self.may_take_epoch().is_err()
        {
            return;
        }
        self.close_gate();
        self.epochs.claim(self.current_epoch() + 1);
        self.log(
            LogLevel::Verbose,
            format!(
                "configEpoch collision with node {}. Updating ours to {}.",
                header.sender,
                self.config_epoch()
            ),
        );
    }

    /// Takes a config epoch above all others, without an election. Returns `None` if ours is
    /// already the highest. The caller must have closed the gate.
    pub(crate) fn bump_epoch(&mut self) -> Option<u64> {
        let highest = self.highest_epoch();
        if self.config_epoch() != 0 && self.config_epoch() == highest {
            return None;
        }
        self.epochs.claim(highest + 1);
        Some(self.config_epoch())
    }

    /// If our primary has become a replica, follows its new primary.
    pub(crate) fn follow_successor(&mut self) {
        let primary = self.primary().and_then(|id| self.peers.get(&id));
        let successor = primary.filter(|peer| peer.is_replica).and_then(|peer| peer.primary);
        let Some(successor) = successor.filter(|id| *id != self.id()) else { return };
        if self.peers.get(&successor).is_some_and(|peer| !peer.is_replica) {
            self.follow(successor, false);
        }
    }

    /// Becomes a replica of `primary`. `replaced` means that it took exactly the slots of this
    /// shard's previous primary.
    pub(crate) fn follow(&mut self, primary: NodeId, replaced: bool) {
        self.begin_term_of(primary, replaced);
        if self.primary().is_none() || !replaced {
            self.open_slots.clear();
        }
        if self.primary().is_none() {
            self.transit = Transit::default();
            self.retained = Retained::default();
            self.slots.clear(self.id());
        }
        self.role.follow(primary);
        self.forget_primary();
        self.role.end_data_loss();
        if let Some(peer) = self.peers.get_mut(&primary) {
            peer.migrate_to = true;
            if let Some(shard) = peer.shard {
                self.role.enter_shard(shard);
            }
        }
        self.end_manual_failover();
        self.election = crate::election::Election::default();
        // Discard any claim of ours that is still waiting for the disk: it must not be announced.
        self.conf.discard_claim();
        self.changed();
        self.broadcast_pong();
    }
}
