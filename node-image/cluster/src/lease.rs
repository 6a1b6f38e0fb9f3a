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
//!
//! Arbiters (`electorate.rs`) are never replaced by an election, so they need no standing, and
//! every lease needs two of the three. TAKEOVER does not bypass them.

mod revocation;

use holdfast_wire::bus::lease::{self, Step};
use holdfast_wire::bus::lease::{is_from_settled, mark_settled};
use holdfast_wire::id::NodeId;
use holdfast_wire::voters::{ARBITERS, VoterSet};
use smallvec::SmallVec;

use crate::electorate::ARBITER_MAJORITY;
use crate::event::{LinkId, Millis};
use crate::mutant::Mutant;
use crate::node::Node;
use crate::peer::{Kind, LinkPeer, Peer};
use crate::quiet::ROUND_MS;
use crate::ready::Send;
use crate::sorted_map::SortedMap;
use crate::votes::HOLD_OURS_MS;

/// Lease requests per lease period.
const ASKS_A_LEASE: u64 = 4;
/// Requests per lease period while the primary has no lease. Not used with probes in rotation.
const ASKS_WHILE_MISSING: u64 = 16;
/// Rotation is used only while recent grants exceed those needed by 1/this.
const SPARE_PART: usize = 4;

/// How long a voter honors a grant of `lease_ms`. The margin covers rounding, and clocks that are
/// being slewed, which run up to a twelfth faster or slower (chrony).
pub(crate) fn promise_ms(lease_ms: u64) -> u64 {
    lease_ms + lease_ms / 4 + 1
}

/// Whether this node may acknowledge writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Lease {
    /// No lease is needed: a replica, a node without slots, or a cluster without leases.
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

/// A node's lease state.
#[derive(Debug, Clone, Default)]
pub(crate) struct Leases {
    /// As a primary: for each voter, the send time of the last request that it granted.
    pub(crate) grants: SortedMap<NodeId, Millis>,
    /// The same for voters that confirmed our slot ownership, with or without a grant.
    pub(crate) known: SortedMap<NodeId, Millis>,
    pub(crate) next_ask: Millis,
    /// Until when a majority, including this node, confirms its slot ownership. Cached by
    /// `step_lease`: replies only extend it, and whatever may shorten it is followed by that call.
    standing: Millis,
    /// A reply arrived that may extend the lease.
    pub(crate) news: bool,
    /// Replies to requests sent before this time are ignored: those grants were released.
    asked_from: Millis,
    /// As a primary: it was elected to replace another primary and has not yet had a lease from the
    /// other voters.
    pub(crate) entering: bool,
    /// The primary that it replaced.
    pub(crate) predecessor: Option<NodeId>,
    /// As a primary that released its lease: until when it may acknowledge earlier writes.
    parting: Millis,
    /// As a voter: until when each primary may hold a grant from this node.
    given: SortedMap<NodeId, Millis>,
    /// The number of voters, and when it was last updated. While slots have no owner (a replaced
    /// primary was heard before its successor), it does not shrink for two node timeouts.
    size: usize,
    size_at: Millis,
    /// When this incarnation became a voter.
    voter_since: Option<Millis>,
    pub(crate) shown: Lease,
    /// What the data side was given. Durable mode may withhold a lease.
    pub(crate) usable: Lease,
}

impl Leases {
    /// The state at startup. nodes.conf records whether the first lease was still pending.
    pub(crate) fn of(entering: bool, predecessor: Option<NodeId>) -> Self {
        Self { entering, predecessor, ..Self::default() }
    }
}

impl Node {
    /// The lease period in milliseconds; 0 for no leases. At most two thirds of the silence that
    /// causes a suspicion, so that the lease expires before any election starts.
    pub(crate) fn lease_ms(&self) -> u64 {
        let silence_ms = Some(self.config().silence_ms).filter(|ms| *ms > 0);
        let silence_ms = silence_ms.unwrap_or(u64::MAX).min(self.config().node_timeout_ms);
        self.config().lease_ms.min(silence_ms * 2 / 3)
    }

    /// True if the primaries can grant leases: there are enough, and none is known to lack support.
    fn primaries_grant(&self) -> bool {
        let knows = |peer: &Peer| match peer.kind {
            Kind::Foreign => false,
            Kind::Ours => peer.leases.unwrap_or(true),
            Kind::Unknown => true,
        };
        let all_know =
            self.peers.iter().all(|(id, peer)| knows(peer) || !self.slots.has_slots(*id));
        self.lease_ms() > 0 && self.leases.size >= 3 && all_know
    }

    /// True if this node is a primary with slots according to what it has announced. A claim that
    /// is not yet durable affects neither its vote nor its lease.
    pub(crate) fn owns_as_reported(&self) -> bool {
        match self.reported() {
            None => self.is_primary() && self.slots.has_slots(self.id()),
            Some(reported) => reported.primary.is_none() && !reported.slots.is_empty(),
        }
    }

    /// The other primaries that own slots, unless they have delegated, and the arbiters.
    pub(crate) fn other_voters(&self) -> Vec<NodeId> {
        let arbiters = self.peers.iter().filter(|(_, peer)| peer.is_arbiter).map(|(id, _)| *id);
        if self.is_delegated() {
            return arbiters.collect();
        }
        self.slots.owners().filter(|id| *id != self.id()).chain(arbiters).collect()
    }

    /// Requests a lease when one is due, and publishes the current lease.
    pub(crate) fn step_lease(&mut self) {
        let now = self.now();
        self.count_voters();
        let owns = self.owns_as_reported();
        let votes = self.config().arbiter || owns && !self.leases.entering;
        self.leases.voter_since = votes.then(|| self.leases.voter_since.unwrap_or(now));
        self.leases.given.retain(|_, until| *until > now);
        let claims = self.is_primary() && self.slots.has_slots(self.id());
        if !claims || !(self.voters().has_arbiters() || self.primaries_grant()) {
            if self.reported().is_none() {
                self.leases.entering = false;
            }
            self.forget_answers();
            self.show_lease(Lease::Off);
            return;
        }
        self.leases.standing = self.holds_until(&self.leases.known, self.lease_majority() - 1);
        // A primary that restarted without data serves nothing, but votes, so it needs standing.
        let asks = owns && self.manual.paused_offset.is_none();
        if asks && now >= self.leases.next_ask {
            self.ask_for_lease();
        }
        if self.is_quiet() {
            // A lease would wake the data side for nothing, and its remainder may be too short.
            self.leases.grants.clear();
        }
        let paused = self.manual.paused_offset.is_some();
        let until = if paused { self.leases.parting } else { self.lease_until() };
        if self.leases.entering && until > now {
            self.begin_to_vote();
        }
        self.note_lease(until);
        self.show_lease(Lease::Until(until));
    }

    /// True if a reply should be applied to the lease now. In a large cluster replies are so
    /// frequent that a lease with enough time left is recomputed only at the next request.
    pub(crate) fn needs_lease(&self) -> bool {
        !self.asks_in_turns() || !self.leases.shown.allows(self.now().plus(self.lease_ms() / 2))
    }

    fn count_voters(&mut self) {
        let size = self.slots.size();
        let stale = self.now().since(self.leases.size_at) > 2 * self.config().node_timeout_ms;
        if self.slots.is_complete() || size >= self.leases.size || stale {
            self.leases.size = size;
            self.leases.size_at = self.now();
        }
    }

    fn lease_majority(&self) -> usize {
        self.leases.size / 2 + 1
    }

    fn show_lease(&mut self, lease: Lease) {
        let before = std::mem::replace(&mut self.leases.shown, lease);
        let usable = self.usable_lease(before, lease);
        if std::mem::replace(&mut self.leases.usable, usable) != usable {
            self.out.lease = Some(usable);
        }
    }

    /// Until when a majority in every set of voters has granted a lease.
    fn lease_until(&self) -> Millis {
        let until = |set: &VoterSet| match set.arbiters {
            Some(arbiters) => {
                let mut sent = arbiters.map(|id| self.leases.grants.get(&id).copied());
                let (_, last, _) = sent.select_nth_unstable(ARBITERS - ARBITER_MAJORITY);
                last.map_or(Millis(0), |sent| sent.plus(self.lease_ms()))
            }
            None if self.primaries_grant() => self.granted_by_primaries(),
            None => self.now().plus(self.lease_ms()),
        };
        self.voter_sets().iter().map(until).min().unwrap_or_default()
    }

    /// True if a voter has recognized this node's slots, in reply to a request sent after `since`.
    pub(crate) fn is_known_to(&self, voter: NodeId, since: Millis) -> bool {
        self.leases.known.get(&voter).is_some_and(|sent| *sent > since)
    }

    fn granted_by_primaries(&self) -> Millis {
        let entering = self.leases.entering;
        let granted =
            self.holds_until(&self.leases.grants, self.lease_majority() - usize::from(!entering));
        if entering { granted } else { granted.min(self.leases.standing) }
    }

    /// Until when `needed` replies from other voters are all valid.
    fn holds_until(&self, answers: &SortedMap<NodeId, Millis>, needed: usize) -> Millis {
        let of_voters = answers.iter().filter(|(id, _)| self.slots.has_slots(**id));
        let mut sent: SmallVec<Millis, 16> = of_voters.map(|(_, sent)| *sent).collect();
        let Some(older) = sent.len().checked_sub(needed).filter(|_| needed > 0) else {
            return Millis(0);
        };
        let (_, last, _) = sent.select_nth_unstable(older);
        last.plus(self.lease_ms())
    }

    /// When a primary without a lease requests one again. Clients are waiting, so it gets a timer.
    pub(crate) fn next_ask(&self) -> Option<Millis> {
        (!self.leases.shown.allows(self.now())).then_some(self.leases.next_ask)
    }

    fn ask_for_lease(&mut self) {
        let hurries = !self.leases.shown.allows(self.now()) && !self.asks_in_turns();
        let asks = if hurries { ASKS_WHILE_MISSING } else { ASKS_A_LEASE };
        let round_ms = (self.lease_ms() / asks).max(10);
        let wait_ms = match self.awake_ms() {
            _ if self.is_quiet() => ROUND_MS,
            // Voters that were quiet need one round trip to regain their standing.
            Some(ms) if hurries => ms.clamp(1, round_ms),
            _ => round_ms,
        };
        self.leases.next_ask = self.now().plus(wait_ms);
        let needed = self.lease_majority() - 1;
        let spare = needed / SPARE_PART;
        let lasts_until = self.holds_until(&self.leases.grants, needed + spare);
        let voters = self.whom_to_ask(lasts_until > self.now().plus(round_ms));
        self.notify_voters(Step::Ask, &voters);
    }

    fn notify_voters(&mut self, step: Step, voters: &[NodeId]) {
        let knows = |id: &&NodeId| self.peers.get(id).is_some_and(|peer| peer.leases == Some(true));
        let voters = voters.iter().filter(knows);
        let links: Vec<_> = voters.filter_map(|id| self.link_of(*id)).collect();
        let epoch = self.reported().map_or(self.config_epoch(), |reported| reported.config_epoch);
        let asked = self.lease_packet_of(step, self.now().0, epoch, self.lease_ms());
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
        lease::Lease { sender: self.id(), step, asked_at_ms, config_epoch, lease_ms }
    }

    pub(crate) fn send_lease(&mut self, link: LinkId, packet: &lease::Lease) {
        self.counters.sent.lease += 1;
        let mut frame = lease::encode(packet);
        mark_settled(&mut frame, self.is_settled());
        self.out.send.push(Send { link, frame: frame.into(), after: None });
    }

    /// Handles a lease packet. Its sender field is trusted only on a link on which that member has
    /// sent its cluster id, and only from its accepted incarnation.
    pub(crate) fn lease_packet(&mut self, link: LinkId, frame: &[u8]) {
        let now = self.now();
        let Ok(packet) = lease::decode(frame) else {
            self.counters.malformed += 1;
            return;
        };
        self.counters.received.lease += 1;
        if !self.peers.contains_key(&packet.sender) || !self.speaks_for(link, packet.sender) {
            return;
        }
        if let Some(peer) = self.peers.get_mut(&packet.sender) {
            peer.lease_heard = now;
        }
        match packet.step {
            Step::Ask if !is_from_settled(frame) => self.stay_awake(),
            Step::Here if packet.lease_ms > 0 => self.disturb(),
            _ => {}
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
            self.leases.given.raise(asked.sender, self.now().plus(promise_ms(lease_ms)));
        }
        let answer = self.lease_packet_of(step, asked.asked_at_ms, asked.config_epoch, lease_ms);
        self.send_lease(link, &answer);
    }

    /// True if this node is a voter and considers the requester the owner of its slots.
    fn knows_as_owner(&self, asked: &lease::Lease) -> bool {
        let Some(peer) = self.peers.get(&asked.sender) else { return false };
        let voted = |(_, at): (NodeId, Millis)| self.now().since(at) < HOLD_OURS_MS;
        // Otherwise a restart could make this node recognize the predecessor again. An arbiter's
        // grant counts as soon as the owner adds its set, which may be before it hears of that.
        let is_stored = self.conf.is_stored(peer.owner_by)
            || !(self.config().arbiter || self.voters().has_arbiters())
            || self.config().is(Mutant::GrantsBeforePersist);
        self.leases.voter_since.is_some()
            && is_stored
            && self.shares_voters(peer)
            && !peer.is_replica
            && self.slots.has_slots(asked.sender)
            && !peer.failed()
            && asked.config_epoch >= peer.config_epoch
            // We just voted for one of its replicas, which may be about to announce a win.
            && !peer.voted.is_some_and(voted)
    }

    fn may_grant(&self, asker: NodeId) -> bool {
        if self.config().is(Mutant::GrantsToEverybody) {
            return true;
        }
        let wait_ms = if self.config().is(Mutant::GrantsAtOnce) {
            0
        } else {
            2 * promise_ms(self.lease_ms())
        };
        let waited = |since: Millis| self.now().since(since) >= wait_ms;
        let after = self.peers.get(&asker).map(|peer| peer.lease_after);
        self.leases.voter_since.is_some_and(waited)
            && (self.config().arbiter || self.leases.standing > self.now())
            && after.is_some_and(|after| self.now() >= after)
            // A node that never replies is not receiving. A grant would only delay its successor.
            && self.silence_of(asker) <= self.lease_ms()
    }

    fn lease_answered(&mut self, answer: &lease::Lease) {
        let asked_at = Millis(answer.asked_at_ms);
        if answer.step == Step::Here
            || asked_at < self.leases.asked_from
            || asked_at > self.now()
            || !self.may_vote(answer.sender)
        {
            return;
        }
        if self.leases.shown == Lease::Off || self.manual.paused_offset.is_some() {
            return;
        }
        // A grant shorter than our lease period expires earlier.
        let missing = self.lease_ms().saturating_sub(u64::from(answer.lease_ms));
        let counts_from = Millis(asked_at.0.saturating_sub(missing));
        self.leases.known.raise(answer.sender, counts_from);
        self.leases.news = true;
        if answer.step == Step::Grant {
            self.leases.grants.raise(answer.sender, counts_from);
        }
    }

    /// Releases the lease to the successor after writes were paused for a manual failover. The
    /// successor will have all earlier writes, so replies that wait for the disk or the client may
    /// still be sent until the old lease expires. No other node can be elected sooner.
    pub(crate) fn release_lease(&mut self) {
        if let Lease::Until(until) = self.leases.usable {
            self.leases.parting = until.min(self.manual.ends.unwrap_or(until));
            self.notify_voters(Step::Release, &self.other_voters());
            self.forget_grants();
        }
    }

    /// `successor` took all slots of `predecessor`, so it waits until our grant to that expires.
    pub(crate) fn lease_passes(&mut self, predecessor: NodeId, successor: NodeId) {
        let before = self.peers.get(&predecessor);
        // A node that restarted without data acknowledges nothing, whatever it was granted.
        let given =
            self.leases.given.get(&predecessor).filter(|_| !before.is_some_and(|p| p.lost_data));
        // The predecessor may itself still be waiting for an earlier primary's grant to expire.
        let inherited = before.and_then(|peer| Some((peer.lease_after, peer.lease_waits_for?)));
        let wait = inherited.max(given.map(|until| (*until, predecessor)));
        if let (Some(peer), Some((until, holder))) = (self.peers.get_mut(&successor), wait)
            && until > peer.lease_after
        {
            peer.lease_after = until;
            peer.lease_waits_for = Some(holder);
        }
    }

    /// This node has replaced its primary, by election or by TAKEOVER.
    pub(crate) fn enter_lease(&mut self, predecessor: NodeId, elected: bool) {
        self.leases.entering = elected;
        self.leases.predecessor = Some(predecessor);
        self.leases.voter_since = None;
        self.forget_grants();
    }

    /// A primary announced that it is now a replica, so it accepts no writes. If this node is its
    /// successor, it now holds the shard's vote.
    pub(crate) fn lease_passed_on(&mut self, id: NodeId, follows: NodeId) {
        self.lease_is_over(id);
        if follows == self.id() && self.leases.predecessor == Some(id) && self.leases.entering {
            self.begin_to_vote();
        }
    }

    /// Takes over the shard's vote. The predecessor may have cast it in any epoch so far, so this
    /// node must not vote in those epochs.
    fn begin_to_vote(&mut self) {
        self.leases.entering = false;
        self.ballot.spend(self.last_vote_epoch().max(self.current_epoch()));
        self.request_save();
    }

    fn forget_answers(&mut self) {
        self.leases.grants.clear();
        self.leases.known.clear();
        self.leases.standing = Millis(0);
    }

    fn forget_grants(&mut self) {
        self.forget_answers();
        // Requests sent in the same millisecond cannot be ordered, so skip this one.
        self.leases.asked_from = self.now().plus(1);
        self.leases.next_ask = self.leases.asked_from;
    }
}
