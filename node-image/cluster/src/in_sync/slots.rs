//! Keeps slot ownership consistent with the records.
//!
//! A migration is a two-phase commit between two shards, so it survives a failover on either side:
//!
//! ```text
//!   source's record   X ──── X, handoff ─────────────────────────── without X
//!   target's record                      keys committed ── with X
//! ```
//!
//! A new primary takes its slots and open handoffs from the record. It gives up a slot only to a
//! newer record of another shard. It answers any other claim with a higher config epoch.

use std::collections::BTreeMap;

use holdfast_wire::bus::in_sync::{Handoff, Record};
use holdfast_wire::bus::outcome::{Outcome, Step};
use holdfast_wire::id::{NodeId, ShardId};
use holdfast_wire::slot::SlotSet;

use crate::command::Reply;
use crate::event::{LinkId, Token};
use crate::mutant::Mutant;
use crate::node::Node;
use crate::refusal::Refusal;
use crate::transit::Leaving;

/// Limit on the outcome queries that wait for a confirmation. Their senders ask again.
const QUERIES_MAX: usize = 64;

/// The reply to a command that changed slots, which waits until the record has the change.
#[derive(Debug, Clone)]
struct Deferred {
    confirmation: u64,
    token: Token,
    reply: Reply,
    /// It fails unless the shard then has these slots.
    slots: SlotSet,
}

/// Work that waits for a confirmation, each with its number.
#[derive(Debug, Clone, Default)]
pub(super) struct SlotState {
    replies: Vec<Deferred>,
    queries: Vec<(u64, LinkId, Outcome)>,
    /// Another node claims slots of this shard with a higher epoch.
    contested: Option<u64>,
    pub(super) inherited: BTreeMap<NodeId, Leaving>,
}

impl Node {
    /// The records of other shards that list any of these slots.
    pub(super) fn other_records_with(
        &self,
        slots: &SlotSet,
    ) -> impl Iterator<Item = (ShardId, &Record)> {
        self.records().filter(|(shard, record)| {
            *shard != self.shard()
                && record.slots.intersects(slots)
                && self.knows_shard(*shard, record)
        })
    }

    /// The slots of this shard's record that another shard has gained since.
    fn superseded_slots(&self, ours: &Record) -> SlotSet {
        self.other_records_with(&ours.slots)
            .filter(|(shard, record)| {
                (record.slots_epoch, *shard) > (ours.slots_epoch, self.shard())
            })
            .fold(SlotSet::new(), |all, (_, record)| all.union(&record.firm_slots()))
            .intersection(&ours.slots)
    }

    /// True if this node is a member of a shard that still has slots.
    pub(crate) fn holds_recorded_slots(&self) -> bool {
        let has_slots = |record: &Record| record.slots != self.superseded_slots(record);
        self.is_member() && self.record().is_some_and(has_slots)
    }

    /// True if both nodes belong to one shard in durable mode, so that one replaces the other.
    pub(crate) fn share_record(&self, one: NodeId, other: NodeId) -> bool {
        let shard = self.shard_of(one).filter(|shard| self.active_record(*shard).is_some());
        shard.is_some() && shard == self.shard_of(other)
    }

    /// The part of a claim that this primary ignores, because no record supports it.
    pub(crate) fn defend_slots(
        &mut self,
        claimer: NodeId,
        epoch: u64,
        claimed: &SlotSet,
    ) -> SlotSet {
        let applies = self.is_primary()
            && !self.share_record(claimer, self.id())
            && !self.config().is(Mutant::YieldsToAnyClaim);
        let Some(record) = self.record().filter(|_| applies) else { return SlotSet::new() };
        let ours = self.slots.of(self.id()).intersection(claimed);
        let defended = ours.difference(&self.superseded_slots(record));
        if epoch >= self.config_epoch()
            && defended.intersects(&record.firm_slots())
            && self.in_sync.slots.contested.is_none()
        {
            self.in_sync.slots.contested = Some(self.request_confirmation());
        }
        defended
    }

    /// Makes the record's slots and handoffs this primary's own.
    pub(crate) fn adopt_recorded_slots(&mut self, has_new_epoch: bool) {
        let Some(record) = self.record().cloned() else { return };
        let own = self.slots.of(self.id());
        let slots = record.slots.difference(&self.superseded_slots(&record));
        let others = own.union(&record.slots).difference(&slots);
        if own != slots && !self.config().is(Mutant::IgnoresRecordedSlots) {
            if !has_new_epoch {
                self.take_highest_epoch();
            }
            self.slots.clear(self.id());
            self.slots.assign(&slots, self.id());
        }
        self.transit.settle(&others);
        self.transit.strays = self.transit.strays.union(&others).difference(&slots);
        let open = slots.difference(&self.transit.leaving_slots());
        for handoff in record.handoffs {
            let slots = handoff.slots.intersection(&open);
            if slots.is_empty() || self.config().is(Mutant::ForgetsHandoffs) {
                continue;
            }
            for all in [&mut self.transit.leaving, &mut self.in_sync.slots.inherited] {
                let leaving = all.entry(handoff.target).or_default();
                leaving.slots = leaving.slots.union(&slots);
            }
        }
        // Another member may have reported meanwhile that this shard will not claim its imports.
        if record.members.len() > 1 {
            self.outcomes.renounce(&SlotSet::full());
        }
        self.changed();
    }

    pub(crate) fn take_highest_epoch(&mut self) {
        self.close_gate();
        self.epochs.claim(self.highest_epoch() + 1);
    }

    /// The record, with this primary's present slots and handoffs.
    pub(super) fn with_own_slots(&self, record: &Record) -> Record {
        let slots = self.slots.of(self.id());
        let has_gained = !slots.is_subset(&record.slots);
        let slots_epoch = if has_gained { self.highest_epoch() } else { record.slots_epoch };
        let handoffs = self.transit.leaving.iter().map(|(target, leaving)| Handoff {
            target: *target,
            shard: self.target_shard(*target).unwrap_or_default(),
            slots: leaving.slots.clone(),
        });
        Record { slots, slots_epoch, handoffs: handoffs.collect(), ..record.clone() }
    }

    pub(super) fn are_slots_settled(&self, record: &Record) -> bool {
        self.transit.leaving.is_empty()
            && self.in_sync.slots.replies.is_empty()
            && self.slots.are_of(&record.slots, self.id())
    }

    pub(super) fn target_shard(&self, target: NodeId) -> Option<ShardId> {
        let mut handoffs = self.record().into_iter().flat_map(|record| &record.handoffs);
        let recorded = handoffs.find(|handoff| handoff.target == target);
        recorded.map(|handoff| handoff.shard).or_else(|| self.shard_of(target))
    }

    /// The node that can report the outcome of a migration to `target`.
    pub(crate) fn outcome_source(&self, target: NodeId) -> Option<NodeId> {
        let Some(shard) = self.target_shard(target) else { return Some(target) };
        let Some(record) = self.active_record(shard) else { return Some(target) };
        Some(record.primary).filter(|id| self.shard_of(*id) == Some(shard))
    }

    /// Answers an outcome query once this node is known to be the primary still.
    pub(crate) fn defer_outcome(&mut self, link: LinkId, query: Outcome) {
        let may_be_void = self.in_sync.is_confirmed && !self.may_have_claimed(&query.slots);
        if may_be_void && self.in_sync.slots.queries.len() < QUERIES_MAX {
            let confirmation = self.request_confirmation();
            self.in_sync.slots.queries.push((confirmation, link, query));
        } else {
            self.send_outcome(link, &Outcome { sender: self.id(), step: Step::Open, ..query });
        }
    }

    fn may_have_claimed(&self, slots: &SlotSet) -> bool {
        self.slots.of(self.id()).intersects(slots)
            || self.record().is_some_and(|record| record.slots.intersects(slots))
    }

    pub(super) fn defer_reply(&mut self, token: Token, reply: Reply, slots: SlotSet) {
        let confirmation = self.request_confirmation();
        self.in_sync.slots.replies.push(Deferred { confirmation, token, reply, slots });
    }

    /// True while this node must not announce or serve its newest slots.
    pub(crate) fn has_unrecorded_slots(&self) -> bool {
        !self.in_sync.slots.replies.is_empty()
            && !self.config().is(Mutant::ServesUnrecordedSlots)
            && self
                .record()
                .is_some_and(|record| !self.slots.of(self.id()).is_subset(&record.slots))
    }

    pub(super) fn step_recorded_slots(&mut self) {
        let mut state = std::mem::take(&mut self.in_sync.slots);
        let is_over = !self.is_primary() || self.record().is_none();
        let is_settled = self.in_sync.is_confirmed && self.in_sync.agreement.is_idle(self.shard());
        let is_due = |number: u64| is_over || is_settled && self.has_confirmation(number);
        let replies: Vec<_> =
            state.replies.extract_if(.., |one| is_due(one.confirmation)).collect();
        let queries: Vec<_> = state.queries.extract_if(.., |one| is_due(one.0)).collect();
        let is_contested = state.contested.take_if(|number| is_due(*number)).is_some();
        state.inherited.retain(|_, _| !is_over);
        self.in_sync.slots = state;
        for Deferred { token, reply, slots, .. } in replies {
            let holds = self.is_primary() && slots.is_subset(&self.slots.of(self.id()));
            // The routing with the change is published when this save completes.
            let after = self.durably().filter(|_| holds);
            self.answer_after(
                token,
                if holds { Ok(reply) } else { Err(Refusal::NotRecorded) },
                after,
            );
        }
        for (_, link, query) in queries {
            let is_void = !is_over && !self.may_have_claimed(&query.slots);
            if is_void {
                self.outcomes.renounce(&query.slots);
            }
            let step = if is_void { Step::Void } else { Step::Open };
            self.send_outcome(link, &Outcome { sender: self.id(), step, ..query });
        }
        if is_contested && !is_over && self.manual.ends.is_none() {
            self.take_highest_epoch();
        }
    }
}
