//! Who is in a shard's in-sync set.
//!
//! ```text
//!   join    keeps up ── the primary waits for it ── has all earlier writes ── in the record
//!   leave   lags, fails or resigns ── out of the record ── the primary stops waiting for it
//! ```
//!
//! A member is a node together with the ID of its copy (`copy.rs`).

use std::collections::BTreeSet;

use holdfast_wire::bus::in_sync::{Member, Packet, Record};
use holdfast_wire::id::NodeId;

use crate::commit::Progress;
use crate::event::Millis;
use crate::mutant::Mutant;
use crate::node::Node;
use crate::peer::Peer;

/// Every node stores each shard's record, so a large cluster uses only this many witnesses.
const WITNESSES_MAX: usize = 31;

/// What a node knows about the members beyond the record.
#[derive(Debug, Clone, Default)]
pub(super) struct Membership {
    /// Replicas that the next record may include. They are awaited until that record is known.
    joiners: BTreeSet<Member>,
    /// Members that have stored a record with themselves in it, and so would run for election.
    aware: BTreeSet<Member>,
    resigned: BTreeSet<Member>,
    /// Until when this node stays out of the set, to be moved to another shard.
    pub(super) leaves_until: Millis,
}

impl Membership {
    pub(super) fn on_record(&mut self, record: &Record) {
        self.joiners.clear();
        self.aware.retain(|member| record.members.contains(member));
        self.resigned.retain(|member| record.members.contains(member));
    }

    pub(super) fn on_packet(&mut self, packet: &Packet) {
        let Some(member) = packet.register.record.member(packet.sender) else { return };
        self.aware.insert(member);
        if packet.resigns {
            self.resigned.insert(member);
        } else {
            self.resigned.remove(&member);
        }
    }
}

impl Node {
    /// True if the newest record that this node knows lists its present copy.
    pub(crate) fn is_member(&self) -> bool {
        let listed = self.record().and_then(|record| record.member(self.id()));
        let is_ours = |member: Member| self.copy_id() == Some(member.copy);
        self.in_sync.is_loaded && listed.is_some_and(is_ours) && !self.is_rolled_back()
    }

    pub(super) fn wants_to_leave(&self) -> bool {
        self.facts().commit.needs_full_sync || self.now() < self.in_sync.membership.leaves_until
    }

    pub(super) fn resigns(&self) -> bool {
        let Some(record) = self.record().filter(|_| self.in_sync.is_loaded) else { return false };
        let is_asked = self.wants_to_leave() && self.primary() == Some(record.primary);
        let yields = self.is_primary() && self.has_shorter_log();
        record.member(self.id()).is_some() && (is_asked || yields || !self.is_member())
    }

    /// True if durable mode is on and that node cannot serve as this shard's primary.
    pub(crate) fn is_outside_set(&self, id: NodeId) -> bool {
        let has_resigned = |member| self.in_sync.membership.resigned.contains(&member);
        self.record().is_some_and(|record| record.member(id).is_none_or(has_resigned))
    }

    /// Why durable mode keeps this replica from being elected. Without a record, it may have missed
    /// the first one, unless its primary takes part in the switchover.
    pub(crate) fn reason_not_to_promote(&self, is_switchover: bool) -> Option<&'static str> {
        let may = match self.record() {
            Some(_) => self.is_member() && self.can_hold_writes() || self.is_best_remaining(),
            None => !self.config().durability.is_durable() || is_switchover,
        };
        (!may).then_some("this replica is not in the in-sync set and may lack acknowledged writes")
    }

    fn progress(&self, member: Member) -> Progress {
        let is_alive = self.peers.get(&member.node).is_some_and(|one| one.well() && !one.refused);
        let reported = self.facts().commit.replicas.iter().find(|(one, _)| *one == member);
        if is_alive { reported.map_or(Progress::Unknown, |one| one.1) } else { Progress::Lagging }
    }

    pub(super) fn choose_joiners(&mut self) {
        let Some(record) = self.record().filter(|_| self.in_sync.is_confirmed) else { return };
        let may_join = |member: &Member| {
            !record.members.contains(member)
                && self.progress(*member) >= Progress::Close
                && self.peers.get(&member.node).is_some_and(|peer| peer.primary == Some(self.id()))
        };
        let replicas = self.facts().commit.replicas.iter().map(|(member, _)| *member);
        let joiners: Vec<_> = replicas.filter(may_join).collect();
        self.in_sync.membership.joiners.extend(joiners);
    }

    pub(crate) fn has_lagging_member(&self, record: &Record) -> bool {
        let lags = |one: &Member| one.node != self.id() && self.progress(*one) == Progress::Lagging;
        record.members.iter().any(lags)
    }

    pub(super) fn has_lagging_joiner(&self) -> bool {
        self.in_sync.membership.joiners.iter().any(|one| self.progress(*one) == Progress::Lagging)
    }

    /// The replicas whose acknowledgement a commit needs.
    pub(super) fn awaited(&self, record: &Record) -> Vec<Member> {
        let mut awaited = record.members.clone();
        if self.config().is(Mutant::DropsBeforeAgreement) {
            awaited = self.desired_members(record);
        }
        if !self.config().is(Mutant::JoinsWithoutWaiting) {
            awaited.extend(&self.in_sync.membership.joiners);
        }
        awaited.retain(|member| member.node != self.id());
        awaited.sort_unstable();
        awaited
    }

    pub(super) fn desired_members(&self, record: &Record) -> Vec<Member> {
        // A primary without a lease may be about to be replaced, and must leave a successor.
        if !self.leases.shown.allows(self.now()) && self.owns_as_reported() {
            return record.members.clone();
        }
        let Membership { joiners, resigned, .. } = &self.in_sync.membership;
        let is_current = self.facts().commit.serial == self.in_sync.rules.serial;
        let has_caught_up = |member: &&Member| {
            is_current && self.progress(**member) == Progress::Complete
                || self.config().is(Mutant::JoinsWithoutWaiting)
        };
        let remains = |one: &&Member| !resigned.contains(one) && self.known(one.node).is_ok();
        let keeps_up =
            |one: &&Member| one.node == self.id() || self.progress(**one) > Progress::Lagging;
        let (good, lagging): (Vec<_>, Vec<_>) =
            record.members.iter().filter(remains).partition(keeps_up);
        let good = joiners.iter().filter(has_caught_up).chain(good).map(|one| (one, usize::MAX));
        // Without enough copies nothing is committed, so a lagging member can stay eligible.
        let lagging = lagging.into_iter().map(|one| (one, self.min_copies()));
        let mut members: Vec<Member> = Vec::new();
        for (member, limit) in good.chain(lagging) {
            if members.len() < limit && members.iter().all(|one| one.node != member.node) {
                members.push(*member);
            }
        }
        members.sort_unstable();
        members
    }

    /// The current voters. Any set is safe, and this one is available whenever elections are.
    pub(super) fn desired_witnesses(&self, before: &[NodeId]) -> Vec<NodeId> {
        match self.voters().oldest().arbiters {
            _ if self.config().is(Mutant::KeepsOldWitnesses) && !before.is_empty() => {
                before.to_vec()
            }
            Some(arbiters) => arbiters.to_vec(),
            None if !self.slots.is_complete() && self.slots.size() < before.len() => {
                before.to_vec()
            }
            None => self.slots.owners().take(WITNESSES_MAX).collect(),
        }
    }

    pub(super) fn lacks_witnesses(&self, record: &Record) -> bool {
        let responds =
            |id: &&NodeId| **id == self.id() || self.peers.get(id).is_some_and(Peer::well);
        record.witnesses.iter().filter(responds).count() * 2 <= record.witnesses.len()
    }

    /// A replica that knows only the lost witnesses cannot take over, so it must answer again.
    pub(super) fn on_witnesses_replaced(&mut self) {
        self.in_sync.membership.aware.clear();
    }

    fn min_copies(&self) -> usize {
        if self.config().is(Mutant::IgnoresMinCopies) { 1 } else { self.config().min_copies }
    }

    fn aware_replicas(&self, record: &Record) -> impl Iterator<Item = Member> {
        record.members.iter().copied().filter(|one| self.in_sync.membership.aware.contains(one))
    }

    pub(super) fn has_enough_copies(&self, record: &Record) -> bool {
        1 + self.aware_replicas(record).count() >= self.min_copies()
    }

    /// On a primary that serves in durable mode: the members that keep up, including itself.
    pub fn in_sync_copies(&self) -> usize {
        let serves = self.in_sync.is_confirmed
            && self.in_sync.rules.is_confirmed
            && (self.leases.usable.allows(self.now()) || self.is_lease_on_demand());
        let Some(record) = self.record().filter(|_| serves) else { return 0 };
        if self.lacks_witnesses(record)
            && record.witnesses != self.desired_witnesses(&record.witnesses)
        {
            // No replica could take over until the lost witnesses are replaced.
            return 1;
        }
        let keeps_up = |member: &Member| self.progress(*member) == Progress::Complete;
        // A member that is being dropped may never be elected, even if it has caught up since.
        let next = self.in_sync.agreement.proposed(self.shard()).unwrap_or(record);
        let stays = |one: &Member| next.members.contains(one) && !self.is_outside_set(one.node);
        1 + self.aware_replicas(record).filter(keeps_up).filter(stays).count()
    }
}
