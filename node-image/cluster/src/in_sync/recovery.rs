//! Lets a shard go on when every member has lost its copy, as when all of its processes crash.
//!
//! ```text
//!   every listed node reports that it is no member ── the shard's nodes compare their logs
//!     ── the longest proposes itself, with a new `loss_id` ── all listed nodes accept
//! ```
//!
//! Such a shard has nothing to wait for, because a copy ID never returns. The next record is agreed
//! like any other, so two nodes that both believe their log to be the longest do no harm. A listed
//! node that stays silent may still have every write. Only the operator can prove that it is gone.
//!
//! A node in `sync` mode takes no part, so such a shard waits until a user accepts the loss.

use std::collections::BTreeMap;

use holdfast_wire::bus::in_sync::{Member, Packet, Record};
use holdfast_wire::id::NodeId;

use crate::mutant::Mutant;
use crate::node::Node;
use crate::ready::LogLevel;

/// The ranks that the shard's other nodes have reported under the present record.
#[derive(Debug, Clone, Default)]
pub(super) struct Recovery {
    ranks: BTreeMap<NodeId, u64>,
}

impl Recovery {
    pub(super) fn on_packet(&mut self, packet: &Packet) {
        match packet.extent.recovery_rank {
            Some(rank) => self.ranks.insert(packet.sender, rank),
            None => self.ranks.remove(&packet.sender),
        };
    }
}

impl Node {
    /// See `LogExtent::recovery_rank`.
    pub(super) fn recovery_rank(&self) -> Option<u64> {
        let record = self.record().filter(|_| self.in_sync.is_loaded && self.counts_memory())?;
        let listed = record.member(self.id());
        if listed.is_some_and(|member| self.copy_id() == Some(member.copy)) {
            return None;
        }
        let has_data = match self.primary() {
            None => !self.lost_data(),
            Some(_) => self.copy().is_some() && !self.config().replica_no_failover,
        };
        // The log of any other node may end in the uncommitted writes of an earlier primary.
        let is_comparable = listed.is_some() || self.has_streamed();
        let length = if is_comparable { self.own_offset().saturating_add(2) } else { 1 };
        Some(if has_data && self.can_hold_writes() { length } else { 0 })
    }

    /// True if this node is no member, and knows that no other node is.
    fn has_lost_all_members(&self, record: &Record) -> bool {
        let has_lost = |member: &Member| {
            member.node == self.id()
                || self.in_sync.recovery.ranks.contains_key(&member.node)
                || self.config().is(Mutant::RecoversWithoutMembers)
        };
        record.members.iter().all(has_lost) && self.recovery_rank().is_some()
    }

    /// True while this node exchanges ranks with all nodes of its shard.
    pub(super) fn may_need_recovery(&self) -> bool {
        self.record().is_some_and(|record| {
            record.member(self.id()).is_some() && self.recovery_rank().is_some()
                || self.has_lost_all_members(record)
        })
    }

    /// True if no member is left, and this node has the best data that is. Of equal logs, that of
    /// the recorded primary is the best, because it needs no election.
    pub(super) fn is_best_remaining(&self) -> bool {
        let Some(record) = self.record().filter(|record| self.has_lost_all_members(record)) else {
            return false;
        };
        let Some(own) = self.recovery_rank().filter(|rank| *rank > 0) else { return false };
        let merit = |id: NodeId, rank: u64| (rank, id == record.primary, id);
        let mut others = self.peers.iter().filter(|(id, peer)| {
            record.member(**id).is_some() || peer.well() && peer.shard == Some(self.shard())
        });
        self.config().is(Mutant::RecoversWithoutMembers)
            || others.all(|(id, _)| {
                let rank = self.in_sync.recovery.ranks.get(id);
                rank.is_some_and(|rank| merit(*id, *rank) < merit(self.id(), own))
            })
    }

    /// The record with which this node would end the outage, if it may propose one.
    pub(super) fn recovered_record(&self, record: &Record) -> Option<Record> {
        let may = self.is_best_remaining() && (self.is_primary() || self.has_won());
        let copy = self.copy_id().filter(|_| may)?;
        // One copy can be the best more than once.
        let loss_id = copy.wrapping_add(record.version.1);
        Some(Record {
            primary: self.id(),
            members: vec![Member { node: self.id(), copy }],
            loss_id: if self.config().is(Mutant::HidesLoss) { record.loss_id } else { loss_id },
            ..record.clone()
        })
    }

    pub(super) fn on_record_during_recovery(&mut self, before: Option<&Record>, record: &Record) {
        self.in_sync.recovery.ranks.clear();
        if before.is_some_and(|before| before.loss_id != record.loss_id) && record.loss_id != 0 {
            let text = format!(
                "The shard goes on with the data of {}, which may lack acknowledged writes.",
                self.called(record.primary)
            );
            self.log(LogLevel::Warning, text);
        }
    }
}
