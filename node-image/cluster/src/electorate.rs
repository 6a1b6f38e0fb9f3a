//! Who votes, and how the voters change without ever forming two majorities (V1).
//!
//! By default the voters are the primaries that own slots. One or two of them cannot outvote a
//! failure, so small clusters use three *arbiters* instead: nodes without data that only vote,
//! report failures and grant leases. Elections and leases work the same with either.
//!
//! `HOLDFAST VOTERS` adds a set, and heartbeats spread it. Until the older sets are retired, every
//! election and lease needs a majority in each set, so adding one is always safe:
//!
//! ```text
//!   {old} ── HOLDFAST VOTERS ──> {old, new} ── the slot owners confirm ──> {new}
//! ```
//!
//! A voter gives nothing to a node that lacks one of its sets. An owner confirms when both hold:
//!
//! - **The older sets are fenced.** Every data node has stored the new set. Or, between sets of
//!   arbiters, a majority of each older set has stored it and still knows this owner once its
//!   earlier grants have expired. So a change survives the loss of all arbiters, or of a data node.
//! - **The new set has caught up.** A majority of it has this owner's claim on disk.
//!
//! An arbiter that lost its nodes.conf has a new ID, so it counts only after such a change. The
//! primaries become the voters only once *every* data node has confirmed: a replaced primary that
//! was away may count too few of them to need a lease. ADR 42 gives the reasons.

use holdfast_wire::bus::Header;
use holdfast_wire::id::NodeId;
use holdfast_wire::voters::{ARBITERS, Announcement, SETS_MAX, VoterSet, Voters};

use crate::command::Reply;
use crate::event::{Millis, Ticket};
use crate::lease::promise_ms;
use crate::mutant::Mutant;
use crate::node::Node;
use crate::peer::Peer;
use crate::ready::LogLevel;
use crate::refusal::Refusal;

/// A majority of a set of arbiters.
pub(crate) const ARBITER_MAJORITY: usize = ARBITERS / 2 + 1;

/// This node's voters, and its progress in changing them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Electorate {
    /// What heartbeats carry.
    own: Announcement,
    /// When the newest set arrived, and the save that contains it.
    since: Millis,
    saved_by: Ticket,
    /// `own` has changed since the last broadcast.
    is_news: bool,
}

impl Electorate {
    /// The state at startup.
    pub(crate) fn of(voters: Voters) -> Self {
        Self { own: Announcement { voters, ..Announcement::default() }, ..Self::default() }
    }

    pub(crate) fn announcement(&self) -> Announcement {
        self.own.clone()
    }
}

/// What a peer's current incarnation has announced about its voters.
#[derive(Debug, Clone, Default)]
pub(crate) struct PeerVoters {
    voters: Voters,
    /// The newest set that it has stored, and since when we know that.
    stored: Option<(VoterSet, Millis)>,
    /// The newest set that it has confirmed, and whether it did so as an owner of slots.
    confirmed: Option<(VoterSet, bool)>,
}

impl Node {
    /// The voter sets in this node's view.
    pub fn voters(&self) -> &Voters {
        &self.electorate.own.voters
    }

    /// The sets whose majorities an election or a lease needs.
    pub(crate) fn voter_sets(&self) -> &[VoterSet] {
        let sets = self.voters().sets();
        if self.config().is(Mutant::CountsOnlyNewVoters) {
            return &sets[sets.len() - 1..];
        }
        if self.config().is(Mutant::CountsOnlyOldVoters) { &sets[..1] } else { sets }
    }

    /// True if the node with this ID, which may be this one, is an arbiter.
    pub(crate) fn is_arbiter(&self, id: NodeId) -> bool {
        self.peers.get(&id).map_or(id == self.id() && self.config().arbiter, |peer| peer.is_arbiter)
    }

    /// A primary that owns slots, or an arbiter. Each acts as a voter, whether it counts or not, so
    /// that it is ready when its set is added.
    pub(crate) fn may_vote(&self, id: NodeId) -> bool {
        self.votes(id) || self.is_arbiter(id)
    }

    /// How many more than these voters are needed for a majority in every set.
    pub(crate) fn votes_missing(&self, voters: &(impl Iterator<Item = NodeId> + Clone)) -> usize {
        let is_data_node = |id: &NodeId| self.known(*id).is_ok() && !self.is_arbiter(*id);
        let missing = |set: &VoterSet| match set.arbiters {
            None => self.majority().saturating_sub(voters.clone().filter(is_data_node).count()),
            Some(all) => {
                ARBITER_MAJORITY.saturating_sub(voters.clone().filter(|v| all.contains(v)).count())
            }
        };
        self.voter_sets().iter().map(missing).max().unwrap_or(usize::MAX)
    }

    /// True if this peer needs a majority in each of our sets, so that it may get a vote or grant.
    pub(crate) fn shares_voters(&self, peer: &Peer) -> bool {
        !self.voters().has_arbiters()
            || peer.voting.voters.covers(self.voters())
            || self.config().is(Mutant::IgnoresOutdatedVoters)
    }

    /// `HOLDFAST VOTERS`.
    pub(crate) fn propose_voters(
        &mut self,
        arbiters: Option<[NodeId; ARBITERS]>,
    ) -> Result<Reply, Refusal> {
        if let Some(id) = arbiters.iter().flatten().find(|id| !self.is_arbiter(**id)) {
            return Err(Refusal::UnknownArbiter(*id));
        }
        if arbiters.is_some() && self.lease_ms() == 0 {
            return Err(Refusal::NoLeases);
        }
        let voters = self.voters().changing_to(arbiters);
        // The other half is for sets that were proposed elsewhere at the same time.
        if voters != *self.voters() && voters.sets().len() > SETS_MAX / 2 {
            return Err(Refusal::TooManyVoterChanges);
        }
        self.adopt_voters(voters);
        self.request_save();
        Ok(Reply::Ok)
    }

    /// Processes the announcement in a Holdfast member's heartbeat.
    pub(crate) fn learn_voters(&mut self, header: &Header, reported: &Announcement) {
        let now = self.now();
        let Some(peer) = self.peers.get_mut(&header.sender) else { return };
        let known = &mut peer.voting;
        let Announcement { voters, is_stored, is_confirmed } = reported;
        // Heartbeats on two links may overtake each other, so nothing here goes back.
        let newest = voters.newest();
        if *is_stored && known.stored.is_none_or(|(set, _)| set < newest) {
            known.stored = Some((newest, now));
        }
        let owns = header.replica_of.is_none() && !header.slots.is_empty();
        known.confirmed = known.confirmed.max(is_confirmed.then_some((newest, owns)));
        if known.voters != *voters {
            known.voters = known.voters.merged(voters).unwrap_or_else(|| voters.clone());
        }
        if voters != self.voters()
            && let Some(merged) = self.voters().merged(voters)
        {
            self.adopt_voters(merged);
        }
    }

    fn adopt_voters(&mut self, voters: Voters) {
        let before = std::mem::replace(&mut self.electorate.own.voters, voters);
        if before == *self.voters() {
            return;
        }
        if before.newest() != self.voters().newest() {
            let own = Announcement { voters: self.voters().clone(), ..Announcement::default() };
            let (since, saved_by) = (self.now(), self.next_ticket());
            self.electorate = Electorate { own, since, saved_by, is_news: true };
        }
        if before.oldest() != self.voters().oldest()
            && !self.config().is(Mutant::KeepsVotesOfRetiredEpoch)
        {
            // The retired voters may have elected another node in the same epoch.
            self.ask_again(u64::MAX);
        }
        self.electorate.is_news = true;
        self.changed();
        let text = match (self.voters().is_changing(), self.voters().newest().arbiters) {
            (true, _) => format!("The voters are changing: {}.", self.voters()),
            (false, Some([a, b, c])) => format!("The voters are the arbiters {a}, {b} and {c}."),
            (false, None) => "The voters are the primaries that own slots.".to_owned(),
        };
        self.log(LogLevel::Notice, text);
    }

    /// Advances a change of the voters, and announces the progress.
    pub(crate) fn step_voters(&mut self) {
        let is_stored = self.conf.is_durable(self.electorate.saved_by);
        let is_changing = self.voters().is_changing();
        let owns = self.votes(self.id()) || self.reported().is_some();
        let own = &self.electorate.own;
        let is_confirmed =
            is_changing && is_stored && (!owns || self.is_fenced() && self.has_caught_up());
        if (is_stored, is_confirmed) != (own.is_stored, own.is_confirmed) {
            let own = &mut self.electorate.own;
            (own.is_stored, own.is_confirmed) = (is_stored, is_confirmed);
            self.electorate.is_news |= is_changing;
        }
        if owns && is_confirmed && self.is_confirmed_by_others() {
            self.adopt_voters(self.voters().completed());
        }
        if std::mem::take(&mut self.electorate.is_news) {
            self.broadcast_pong();
        }
    }

    fn data_peers(&self) -> impl Iterator<Item = (NodeId, &PeerVoters)> {
        let data = self.peers.iter().filter(|(_, peer)| !peer.is_arbiter);
        data.map(|(id, peer)| (*id, &peer.voting))
    }

    /// When this node learned that a peer has stored the newest set.
    fn stored_since(&self, id: NodeId) -> Option<Millis> {
        let (set, since) = self.peers.get(&id)?.voting.stored?;
        (set == self.voters().newest()).then_some(since)
    }

    /// True if no node can win an election or hold a lease by the older sets alone.
    fn is_fenced(&self) -> bool {
        let vouches = |id: &&NodeId| {
            let expired = self.stored_since(**id).map(|at| at.plus(promise_ms(self.lease_ms())));
            expired.is_some_and(|at| self.is_known_to(**id, at))
        };
        let is_closed = |set: &VoterSet| {
            set.arbiters.is_some_and(|all| all.iter().filter(vouches).count() >= ARBITER_MAJORITY)
        };
        self.data_peers().all(|(id, _)| self.stored_since(id).is_some())
            || self.voters().sets().iter().rev().skip(1).all(is_closed)
            || self.config().is(Mutant::RetiresUnfencedVoters)
    }

    /// True if the newest set would give no lease to an earlier owner of this node's slots.
    fn has_caught_up(&self) -> bool {
        let knows = |id: &NodeId| self.is_known_to(*id, self.electorate.since);
        let has = match self.voters().newest().arbiters {
            Some(all) => all.into_iter().filter(knows).count() >= ARBITER_MAJORITY,
            None => self.slots.owners().all(|id| id == self.id() || knows(&id)),
        };
        has && self.reported().is_none() || self.config().is(Mutant::TrustsNewVoters)
    }

    fn is_confirmed_by_others(&self) -> bool {
        let newest = self.voters().newest();
        let may_be_absent = |id: NodeId| {
            let is_enough =
                newest.arbiters.is_some() || self.config().is(Mutant::ForgetsAbsentNodes);
            is_enough && self.slots.is_complete() && !self.slots.has_slots(id)
        };
        let agrees = |(id, peer): (NodeId, &PeerVoters)| {
            peer.confirmed >= Some((newest, self.slots.has_slots(id))) || may_be_absent(id)
        };
        self.data_peers().all(agrees) || self.config().is(Mutant::RetiresVotersAlone)
    }
}
