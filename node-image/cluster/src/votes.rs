//! The voter's side of an election.
//!
//! A primary that owns slots casts one vote per epoch. `last_vote_epoch` is durable before the vote
//! is sent, so a crash cannot lead to a second vote. A repeated request gets the same vote again,
//! because the link may have broken.

use holdfast_wire::bus::{Body, Header};
use holdfast_wire::id::NodeId;

use crate::event::{LinkId, Ticket};
use crate::mutant::Mutant;
use crate::node::Node;
use crate::peer::Kind;
use crate::ready::LogLevel;

/// After a vote for a Holdfast replica, other replicas of the same primary are denied for this
/// long, so that the winner's claim can arrive.
pub(crate) const HOLD_OURS_MS: u64 = 500;

/// The epoch in which this node last voted, and for whom.
#[derive(Debug)]
pub(crate) struct Ballot {
    epoch: u64,
    last: Option<LastVote>,
}

#[derive(Debug, Clone, Copy)]
struct LastVote {
    epoch: u64,
    candidate: NodeId,
    ticket: Option<Ticket>,
}

impl Ballot {
    /// The state of a node that votes only in later epochs than this.
    pub(crate) fn after(epoch: u64) -> Self {
        Self { epoch, last: None }
    }

    /// Uses up the vote of this epoch without giving it to another node.
    pub(crate) fn spend(&mut self, epoch: u64) {
        self.epoch = epoch;
    }

    /// A vote for this candidate is not repeated.
    pub(crate) fn forget_candidate(&mut self, id: NodeId) {
        self.last.take_if(|vote| vote.candidate == id);
    }
}

impl Node {
    /// The epoch of the last vote, which may not be durable yet.
    pub(crate) fn last_vote_epoch(&self) -> u64 {
        self.ballot.epoch
    }

    pub(crate) fn vote_requested(&mut self, link: LinkId, header: &Header) {
        let candidate = header.sender;
        if !(self.config().arbiter || self.is_primary() && self.slots.has_slots(self.id())) {
            return;
        }
        if let Some(vote) = self.ballot.last
            && (vote.epoch, vote.candidate) == (header.current_epoch, candidate)
        {
            self.send_vote(link, vote);
            return;
        }
        if let Some(reason) = self.reason_to_deny(header) {
            self.log(LogLevel::Warning, format!("Failover auth denied to {candidate}: {reason}."));
            // A replica that missed its primary's last claim has no other way to learn of it.
            self.report_newer_claims(link, header);
            return;
        }
        self.ballot.epoch = header.current_epoch;
        let ticket = self.durably();
        let vote = LastVote { epoch: header.current_epoch, candidate, ticket };
        self.ballot.last = Some(vote);
        let now = self.now();
        let primary = self.peers.get(&candidate).and_then(|peer| peer.primary);
        if let Some(peer) = primary.and_then(|id| self.peers.get_mut(&id)) {
            peer.voted = Some((candidate, now));
        }
        self.counters.votes += 1;
        self.log(
            LogLevel::Notice,
            format!("Failover auth granted to {candidate} for epoch {}.", vote.epoch),
        );
        self.send_vote(link, vote);
    }

    fn send_vote(&mut self, link: LinkId, vote: LastVote) {
        let mut packet = self.packet_of(Body::Vote);
        packet.header.current_epoch = vote.epoch;
        let after = vote.ticket.filter(|ticket| !self.conf.is_durable(*ticket));
        self.reply(link, vote.candidate, &packet, after);
    }

    fn reason_to_deny(&self, header: &Header) -> Option<String> {
        if self.conf.is_failing() {
            return Some("this node cannot save nodes.conf".to_owned());
        }
        if self.leases.entering {
            return Some("this node has not received its first write lease yet".to_owned());
        }
        if self.peers.get(&header.sender).is_some_and(|peer| !self.shares_voters(peer)) {
            return Some("it has missed a change of the voters".to_owned());
        }
        // The header was already processed, so our epoch is at least the request's.
        if header.current_epoch < self.current_epoch() {
            return Some(format!(
                "its epoch {} is older than ours {}",
                header.current_epoch,
                self.current_epoch()
            ));
        }
        if self.ballot.epoch >= header.current_epoch && !self.config().is(Mutant::VotesTwice) {
            return Some(format!("already voted for epoch {}", self.ballot.epoch));
        }
        let Some(primary) = self.peers.get(&header.sender).and_then(|peer| peer.primary) else {
            return Some("it is not a replica".to_owned());
        };
        if let Some(reason) = self.deny_for_primary(header, primary) {
            return Some(reason);
        }
        let newer = self.slots.iter().find(|(owner, slots)| {
            // A win in an epoch that is no newer than the owner's would gain no slots.
            let epoch = self.config_epoch_of(*owner);
            let is_newer = epoch > header.config_epoch || epoch >= header.current_epoch;
            slots.intersects(&header.slots) && is_newer
        });
        newer.map(|(owner, _)| format!("its slots belong to {owner}, which has a newer epoch"))
    }

    fn deny_for_primary(&self, header: &Header, primary: NodeId) -> Option<String> {
        if primary == self.id() {
            return (!header.force_vote).then(|| "its primary, this node, is up".to_owned());
        }
        let Some(peer) = self.peers.get(&primary) else {
            return Some("its primary is unknown".to_owned());
        };
        if !peer.failed() && !header.force_vote {
            return Some("its primary is up".to_owned());
        }
        let ours = self.peers.get(&header.sender).is_some_and(|peer| peer.kind == Kind::Ours);
        let (voted_for, at) = peer.voted?;
        let held = if ours {
            voted_for != header.sender && self.now().since(at) < HOLD_OURS_MS
        } else {
            self.now().since(at) < self.config().node_timeout_ms * 2
        };
        held.then(|| {
            format!("already voted for a replica of its primary {} ms ago", self.now().since(at))
        })
    }
}
