//! Write leases: a primary acknowledges writes only while a majority of voters allows it.
//!
//! A partitioned primary cannot know that it was replaced. So it requests a lease from the voters
//! several times a second, and acknowledges nothing without one:
//!
//! ```text
//!   primary --Ask(sent at t)--> voters      each notes: granted until it answered + lease
//!   primary <--Grant(t)-------- voters      a majority: may acknowledge until t + lease
//! ```
//!
//! The primary counts from its request and a voter from its reply, so the voter's promise outlives
//! the lease. Clocks are never compared. To allow for drift, a voter keeps its promise longer than
//! it said ([`promise_ms`]). A successor needs a lease too. These rules keep the two apart (S3):
//!
//! - A voter grants a successor nothing until its grant to the predecessor has expired, was
//!   returned (manual failover), or the predecessor is proven dead. Proof is the operator's report,
//!   or refused connections on the bus port and all client ports with no link left. Another process
//!   with the same id is no proof (`incarnations.rs`), and waits too.
//! - The first lease of an elected successor (`entering`, persisted with the claim) needs a full
//!   majority from the *other* voters, because the predecessor also counted the shard's own vote.
//!   After that its own vote counts. Enough voters then know the claim that the predecessor cannot
//!   find a majority, even if it never hears of it. A predecessor that already follows the
//!   successor has passed on its vote.
//! - A voter that was replaced without knowing it could grant a lease that its successor grants to
//!   another node. So a voter grants only while it has *standing*: a majority confirms that it owns
//!   its slots (Know). Confirming needs no standing, or no node could start.
//! - Until it has its first lease, a successor grants nothing and votes for no one. Otherwise two
//!   successors could vouch for each other while their predecessors still vote.
//! - A new or restarted voter waits two lease periods before it grants, because it does not know
//!   what it or its predecessor granted: one for that standing, one for the last grant.
//!
//! `CLUSTER FAILOVER TAKEOVER` needs no majority. Whoever issues it vouches that the old primary is
//! dead, and the new primary's own vote counts at once. Leases are off with fewer than three
//! voters, or if a voter does not support them.

use std::net::SocketAddr;

use holdfast_wire::bus::lease::{self, Step};
use holdfast_wire::id::NodeId;
use smallvec::SmallVec;

use crate::event::{LinkId, Millis};
use crate::mutant::Mutant;
use crate::node::Node;
use crate::peer::{Kind, LinkPeer, Peer};
use crate::ready::{LogLevel, Send};
use crate::sorted_map::SortedMap;
use crate::votes::HOLD_OURS_MS;

/// A primary asks so many times within the time of a lease.
const ASKS_A_LEASE: u64 = 4;
/// While its leave is missing, so many times; many voters, who are asked in turns, no more often.
const ASKS_WHILE_MISSING: u64 = 16;
/// Voters are asked in turns while a majority and this part of it more have granted of late.
const SPARE_PART: usize = 4;

/// How long a voter keeps its promise when it granted a lease of so long. Clocks that are being set
/// right run faster or slower, by up to a twelfth (chrony), and milliseconds are rounded.
pub(crate) fn promise_ms(lease_ms: u64) -> u64 {
    lease_ms + lease_ms / 4 + 1
}

/// Whether this node may acknowledge writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Lease {
    /// There is nothing to ask for: a replica, no slots, or a cluster without leases.
    #[default]
    Off,
    /// Only before this moment; it may have passed.
    Until(Millis),
}

impl Lease {
    /// True when writes may be acknowledged at this moment.
    pub fn allows(self, now: Millis) -> bool {
        match self {
            Lease::Off => true,
            Lease::Until(moment) => now < moment,
        }
    }
}

/// What a node remembers of leases.
#[derive(Debug, Clone, Default)]
pub(crate) struct Leases {
    /// As a primary: when the question was sent that this voter granted last.
    grants: SortedMap<NodeId, Millis>,
    /// The same for those who take this node for the owner of its slots, granted or not.
    known: SortedMap<NodeId, Millis>,
    pub(crate) next_ask: Millis,
    /// Until when a majority, this node among them, takes it for the owner of its slots: as of the
    /// last look, for answers only prolong it, and whatever may shorten it is followed by a look.
    standing: Millis,
    /// An answer came that may prolong leave.
    pub(crate) news: bool,
    /// Answers to questions from before count no more: those grants were given back.
    asked_from: Millis,
    /// As a primary: it was elected in the place of another one and has had no leave of the
    /// others yet.
    pub(crate) entering: bool,
    /// The primary that it replaced.
    predecessor: Option<NodeId>,
    /// As a primary that gave its leave back: until when it may still say what it has written.
    parting: Millis,
    /// As a voter: until when each primary may have my leave.
    given: SortedMap<NodeId, Millis>,
    /// How many voters there are, and when that was last seen. While slots have no owner (a
    /// replaced primary spoke before its successor did) it does not shrink, for a while.
    size: usize,
    size_at: Millis,
    /// Since when this node is a voter, in this life.
    voter_since: Option<Millis>,
    pub(crate) shown: Lease,
}

impl Leases {
    /// After a start; nodes.conf tells whether the first lease was still to come.
    pub(crate) fn of(entering: bool) -> Self {
        Self { entering, ..Self::default() }
    }
}

impl Node {
    /// How long a lease is, milliseconds; 0 for none. At most two thirds of the silence that
    /// makes a suspicion, so that it has run out before anybody stands for election.
    pub(crate) fn lease_ms(&self) -> u64 {
        let silence_ms = Some(self.config.silence_ms).filter(|ms| *ms > 0);
        let silence_ms = silence_ms.unwrap_or(u64::MAX).min(self.config.node_timeout_ms);
        self.config.lease_ms.min(silence_ms * 2 / 3)
    }

    /// The cluster has leases: enough voters, and each knows them or was not heard yet.
    fn has_leases(&self) -> bool {
        let knows = |peer: &Peer| match peer.kind {
            Kind::Foreign => false,
            Kind::Ours => peer.leases.unwrap_or(true),
            Kind::Unknown => true,
        };
        let all_know =
            self.peers.iter().all(|(id, peer)| knows(peer) || !self.slots.has_slots(*id));
        self.lease_ms() > 0 && self.leases.size >= 3 && all_know
    }

    /// This node is a primary with slots by all that it has said so far: a claim that is not
    /// durable yet changes neither its voice nor its leave.
    pub(crate) fn owns_as_told(&self) -> bool {
        match &self.told {
            None => self.is_primary() && self.slots.has_slots(self.id),
            Some(told) => told.primary.is_none() && !told.slots.is_empty(),
        }
    }

    pub(crate) fn other_voters(&self) -> Vec<NodeId> {
        self.slots.owners().filter(|id| *id != self.id).collect()
    }

    /// Asks when it is time, and says what this node may do.
    pub(crate) fn step_lease(&mut self) {
        let now = self.now;
        self.count_voters();
        let owns = self.owns_as_told();
        let votes = owns && !self.leases.entering;
        self.leases.voter_since = votes.then(|| self.leases.voter_since.unwrap_or(now));
        self.leases.given.retain(|_, until| *until > now);
        let claims = self.is_primary() && self.slots.has_slots(self.id);
        if !claims || !self.has_leases() {
            if self.told.is_none() {
                self.leases.entering = false;
            }
            self.forget_answers();
            self.show_lease(Lease::Off);
            return;
        }
        self.leases.standing = self.holds_until(&self.leases.known, self.lease_majority() - 1);
        // A lame primary serves nothing, but its voice counts: it needs standing.
        let asks = owns && self.manual.paused_offset.is_none();
        if asks && now >= self.leases.next_ask {
            self.ask_for_lease();
        }
        let paused = self.manual.paused_offset.is_some();
        let until = if paused { self.leases.parting } else { self.leave_until() };
        if self.leases.entering && until > now {
            self.begin_to_vote();
        }
        self.note_leave(until);
        self.show_lease(Lease::Until(until));
    }

    /// An answer may prolong leave that is of use now. Many voters answer so often that leave which
    /// holds for a while is only looked at when this node asks again.
    pub(crate) fn needs_leave(&self) -> bool {
        !self.asks_in_turns() || !self.leases.shown.allows(self.now.plus(self.lease_ms() / 2))
    }

    fn count_voters(&mut self) {
        let size = self.slots.size();
        let stale = self.now.since(self.leases.size_at) > 2 * self.config.node_timeout_ms;
        if self.slots.is_complete() || size >= self.leases.size || stale {
            self.leases.size = size;
            self.leases.size_at = self.now;
        }
    }

    fn lease_majority(&self) -> usize {
        self.leases.size / 2 + 1
    }

    fn show_lease(&mut self, lease: Lease) {
        if self.leases.shown != lease {
            self.leases.shown = lease;
            self.out.lease = Some(lease);
        }
    }

    fn leave_until(&self) -> Millis {
        let entering = self.leases.entering;
        let granted =
            self.holds_until(&self.leases.grants, self.lease_majority() - usize::from(!entering));
        if entering { granted } else { granted.min(self.leases.standing) }
    }

    /// Until when so many of the other voters' answers hold together.
    fn holds_until(&self, answers: &SortedMap<NodeId, Millis>, needed: usize) -> Millis {
        let of_voters = answers.iter().filter(|(id, _)| self.slots.has_slots(**id));
        let mut sent: SmallVec<[Millis; 16]> = of_voters.map(|(_, sent)| *sent).collect();
        let Some(older) = sent.len().checked_sub(needed).filter(|_| needed > 0) else {
            return Millis(0);
        };
        let (_, last, _) = sent.select_nth_unstable(older);
        last.plus(self.lease_ms())
    }

    /// When a primary without leave asks again: its clients wait, so no other event is waited for.
    pub(crate) fn next_ask(&self) -> Option<Millis> {
        (!self.leases.shown.allows(self.now)).then_some(self.leases.next_ask)
    }

    fn ask_for_lease(&mut self) {
        let hurries = !self.leases.shown.allows(self.now) && !self.asks_in_turns();
        let asks = if hurries { ASKS_WHILE_MISSING } else { ASKS_A_LEASE };
        let round_ms = (self.lease_ms() / asks).max(10);
        self.leases.next_ask = self.now.plus(round_ms);
        let needed = self.lease_majority() - 1;
        let spare = needed / SPARE_PART;
        let lasts_until = self.holds_until(&self.leases.grants, needed + spare);
        let voters = self.whom_to_ask(lasts_until > self.now.plus(round_ms));
        self.tell_voters(Step::Ask, &voters);
    }

    fn tell_voters(&mut self, step: Step, voters: &[NodeId]) {
        let knows = |id: &&NodeId| self.peers.get(id).is_some_and(|peer| peer.leases == Some(true));
        let voters = voters.iter().filter(knows);
        let links: Vec<_> = voters.filter_map(|id| self.link_of(*id)).collect();
        let epoch = self.told.as_ref().map_or(self.config_epoch, |told| told.config_epoch);
        let asked = self.lease_packet_of(step, self.now.0, epoch, self.lease_ms());
        for link in links {
            self.send_lease(link, &asked);
        }
    }

    pub(crate) fn lease_packet_of(
        &self,
        step: Step,
        asked_at_ms: u64,
        config_epoch: u64,
        lease_ms: u64,
    ) -> lease::Lease {
        let lease_ms = u32::try_from(lease_ms).unwrap_or(u32::MAX);
        lease::Lease { sender: self.id, step, asked_at_ms, config_epoch, lease_ms }
    }

    pub(crate) fn send_lease(&mut self, link: LinkId, packet: &lease::Lease) {
        self.counters.sent.lease += 1;
        let frame = lease::encode(packet).into();
        self.out.send.push(Send { link, frame, after: None });
    }

    /// A packet about a lease. It names its sender, but only a link on which that member has told
    /// its cluster id is believed, and only the process that speaks for it.
    pub(crate) fn lease_packet(&mut self, link: LinkId, frame: &[u8]) {
        let Ok(packet) = lease::decode(frame) else {
            self.counters.malformed += 1;
            return;
        };
        self.counters.received.lease += 1;
        if !self.peers.contains_key(&packet.sender) || !self.speaks_for(link, packet.sender) {
            return;
        }
        let Some(entry) = self.links.get(&link) else { return };
        match packet.step {
            Step::Ask => self.lease_asked(link, &packet),
            Step::Grant | Step::Know | Step::Here => {
                if entry.far == LinkPeer::Member(packet.sender) {
                    self.lease_answered(&packet);
                    self.has_answered(packet.sender, true);
                }
            }
            Step::Release => {
                self.leases.given.remove(&packet.sender);
            }
        }
    }

    fn lease_asked(&mut self, link: LinkId, asked: &lease::Lease) {
        let lease_ms = self.lease_ms().min(u64::from(asked.lease_ms));
        let step = if lease_ms == 0 || !self.knows_as_owner(asked) {
            Step::Here
        } else if self.may_grant(asked.sender) {
            Step::Grant
        } else {
            Step::Know
        };
        if step == Step::Grant {
            self.leases.given.raise(asked.sender, self.now.plus(promise_ms(lease_ms)));
        }
        let answer = self.lease_packet_of(step, asked.asked_at_ms, asked.config_epoch, lease_ms);
        self.send_lease(link, &answer);
    }

    /// This node is a voter, and takes the asker for the owner of its slots.
    fn knows_as_owner(&self, asked: &lease::Lease) -> bool {
        let Some(peer) = self.peers.get(&asked.sender) else { return false };
        let voted = |(_, at): (NodeId, Millis)| self.now.since(at) < HOLD_OURS_MS;
        self.leases.voter_since.is_some()
            && !peer.is_replica
            && self.slots.has_slots(asked.sender)
            && !peer.failed()
            && asked.config_epoch >= peer.config_epoch
            // Who was elected against it may be about to say so.
            && !peer.voted.is_some_and(voted)
    }

    fn may_grant(&self, asker: NodeId) -> bool {
        if self.config.is(Mutant::GrantsToEverybody) {
            return true;
        }
        let wait_ms =
            if self.config.is(Mutant::GrantsAtOnce) { 0 } else { 2 * promise_ms(self.lease_ms()) };
        let waited = |since: Millis| self.now.since(since) >= wait_ms;
        let after = self.peers.get(&asker).map(|peer| peer.lease_after);
        self.leases.voter_since.is_some_and(waited)
            && self.leases.standing > self.now
            && after.is_some_and(|after| self.now >= after)
            // Who answers nothing hears nothing: a grant would only keep its successor waiting.
            && self.silence_of(asker) <= self.lease_ms()
    }

    fn lease_answered(&mut self, answer: &lease::Lease) {
        let asked_at = Millis(answer.asked_at_ms);
        if answer.step == Step::Here
            || asked_at < self.leases.asked_from
            || asked_at > self.now
            || !self.votes(answer.sender)
        {
            return;
        }
        if self.leases.shown == Lease::Off || self.manual.paused_offset.is_some() {
            return;
        }
        // What a voter granted for less than a lease counts for less.
        let missing = self.lease_ms().saturating_sub(u64::from(answer.lease_ms));
        let counts_from = Millis(asked_at.0.saturating_sub(missing));
        self.leases.known.raise(answer.sender, counts_from);
        self.leases.news = true;
        if answer.step == Step::Grant {
            self.leases.grants.raise(answer.sender, counts_from);
        }
    }

    /// This primary stopped taking writes for a manual failover: its leave is for the successor.
    /// That one will have all that was written before, so replies that wait for the disk or for
    /// their reader may go on for as long as the old leave held: nobody else is elected sooner.
    pub(crate) fn release_lease(&mut self) {
        if let Lease::Until(until) = self.leases.shown {
            self.leases.parting = until.min(self.manual.ends.unwrap_or(until));
            self.tell_voters(Step::Release, &self.other_voters());
            self.forget_grants();
        }
    }

    /// A claim took all slots of `predecessor`: whoever made it waits for what was granted to it.
    pub(crate) fn lease_passes(&mut self, predecessor: NodeId, successor: NodeId) {
        // A lame one acknowledges nothing, whatever was granted to it.
        if self.peers.get(&predecessor).is_some_and(|peer| peer.lame) {
            return;
        }
        let Some(until) = self.leases.given.get(&predecessor).copied() else { return };
        if let Some(peer) = self.peers.get_mut(&successor)
            && until > peer.lease_after
        {
            peer.lease_after = until;
            peer.lease_waits_for = Some(predecessor);
        }
    }

    /// This node was elected in the place of its primary, or took over by an order.
    pub(crate) fn enter_lease(&mut self, predecessor: NodeId, elected: bool) {
        self.leases.entering = elected;
        self.leases.predecessor = Some(predecessor);
        self.leases.voter_since = None;
        self.forget_grants();
    }

    /// A primary became a replica by its own word: it takes no writes, and if this node is its
    /// successor it has the shard's voice.
    pub(crate) fn lease_passed_on(&mut self, id: NodeId, follows: NodeId) {
        self.lease_is_over(id);
        if follows == self.id && self.leases.predecessor == Some(id) && self.leases.entering {
            self.begin_to_vote();
        }
    }

    /// The shard's voice is this node's from now on. Until now its predecessor had it, and may have
    /// given it in any epoch that has begun: none of them gets it twice.
    fn begin_to_vote(&mut self) {
        self.leases.entering = false;
        self.last_vote_epoch = self.last_vote_epoch.max(self.current_epoch);
        self.save = true;
    }

    fn forget_answers(&mut self) {
        self.leases.grants.clear();
        self.leases.known.clear();
        self.leases.standing = Millis(0);
    }

    fn forget_grants(&mut self) {
        self.forget_answers();
        // Of two questions of one millisecond nobody can tell which was asked before.
        self.leases.asked_from = self.now.plus(1);
        self.leases.next_ask = self.leases.asked_from;
    }

    /// No process holds what was granted to this node: it is over, or has no slots by its own
    /// word.
    pub(crate) fn lease_is_over(&mut self, id: NodeId) {
        if self.leases.given.remove(&id).is_none() {
            return;
        }
        // Who already waits for it need not.
        let successors = self.peers.values_mut().filter(|peer| peer.lease_after > self.now);
        for peer in successors {
            if peer.lease_waits_for == Some(id) {
                peer.lease_after = self.now;
            }
        }
        self.log(LogLevel::Debug, format!("Node {id} has exited. Its write lease is revoked."));
    }

    /// The host of this member refused a connection to the bus. That may be a firewall's doing,
    /// while clients still reach it: what was granted to it is void only when their ports refuse
    /// as well. Nobody waits for the answer but its lease.
    pub(crate) fn knock(&mut self, id: NodeId) {
        let knocks = self.links.values().any(|link| link.far == LinkPeer::Knock(id));
        if knocks || !self.leases.given.contains_key(&id) {
            return;
        }
        let Some(peer) = self.peers.get_mut(&id) else { return };
        let Some(ip) = peer.ip else { return };
        let ports = [peer.port, peer.second_port].into_iter().filter(|port| *port != 0);
        let ports: Vec<u16> = ports.collect();
        peer.ports_left = Some(ports.len()).filter(|count| *count > 0);
        for port in ports {
            self.open(LinkPeer::Knock(id), SocketAddr::new(ip, port));
        }
    }

    /// A port for clients refused as well.
    pub(crate) fn port_refused(&mut self, id: NodeId) {
        if let Some(left) = self.peers.get_mut(&id).and_then(|peer| peer.ports_left.as_mut()) {
            *left = left.saturating_sub(1);
        }
        self.lease_of_the_dead(id);
    }

    /// All ports of this member refused connections, or one of its links ended: with no link left
    /// its process is proven dead.
    pub(crate) fn lease_of_the_dead(&mut self, id: NodeId) {
        let refuses = |peer: &Peer| peer.refused && peer.ports_left == Some(0);
        let refused = self.peers.get(&id).is_some_and(refuses);
        let speaks = self.links.values().any(|link| {
            link.connected && matches!(link.far, LinkPeer::Inbound(Some(node)) if node == id)
        });
        if refused && !speaks && self.link_of(id).is_none() {
            self.lease_is_over(id);
        }
    }
}
