//! Quiet nodes: a healthy cluster without clients sends one round of probes a second (ADR 62).
//!
//! ```text
//!   active ── no clients and no trouble for 3 s ──> settled ── no active voter asks ──> quiet
//!      ^──────────── a client, a change, a late reply or a lost link ─────────────────────┘
//! ```
//!
//! A quiet primary lets its lease expire, and asks for a new one when a client comes. That only
//! omits packets and grants, so it cannot affect safety.
//!
//! - **An active node keeps the voters awake**, because they must notice its failure in time, and
//!   need standing to grant. A settled node marks its requests, or two would keep each other awake.
//! - **A node never sleeps on an open question.** It counts silence as usual from each probe, so a
//!   silent failure is noticed at most one round later.
//! - **A packet starts a round that is nearly due.** So the rounds merge, and share wake-ups.
//! - Heartbeats go only to the own shard and to primaries without slots, apart from random ones.

use holdfast_wire::id::NodeId;

use crate::event::Millis;
use crate::node::Node;
use crate::peer::{Kind, Peer};
use crate::transit::Transit;

/// The interval between the rounds of a quiet node.
pub(crate) const ROUND_MS: u64 = 1000;
/// After a longer gap between two turns, the node was stalled and may have been replaced.
const GAP_MS_MAX: u64 = ROUND_MS * 3 / 2;
/// How long a node stays active after the last reason.
const SETTLE_MS: u64 = 3000;

/// Whether this node is quiet, and why not.
#[derive(Debug, Default)]
pub(crate) struct Quiet {
    /// The data side needs no lease.
    is_idle: bool,
    active_until: Millis,
    was_settled: bool,
    /// Until when an active peer needs this node.
    needed_until: Millis,
    /// When the last round began, while the node is quiet.
    pub(crate) round_at: Option<Millis>,
    /// When it last ceased to be settled.
    woke_at: Option<Millis>,
}

impl Node {
    /// Tells the node whether the data side can do without a lease. It takes effect with the next
    /// event. Returns true if it has changed.
    pub fn set_idle(&mut self, is_idle: bool) -> bool {
        std::mem::replace(&mut self.quiet.is_idle, is_idle) != is_idle
    }

    /// True while the node sends only one round of probes a second.
    pub fn is_quiet(&self) -> bool {
        self.quiet.round_at.is_some()
    }

    /// Until when a missing lease is no sign of trouble, because the node does not want one.
    pub fn settled_until(&self) -> Millis {
        if self.is_settled() { self.now().plus(GAP_MS_MAX) } else { Millis(0) }
    }

    /// For a primary that goes without a lease on purpose: the latest time at which it had no
    /// successor. A majority has since confirmed its slots.
    pub fn confirmed_at(&self) -> Option<Millis> {
        let own = self.may_vote(self.id()).then_some((self.id(), self.now()));
        let others = self.leases.known.iter().map(|(id, asked)| (*id, *asked));
        (self.is_lease_on_demand() && self.owns_as_reported() && !self.leases.entering)
            .then(|| self.latest_of_majority(&others.chain(own).collect::<Vec<_>>()))?
    }

    /// The latest time that those of a majority of the voters reach.
    pub(crate) fn latest_of_majority(&self, voters: &[(NodeId, Millis)]) -> Option<Millis> {
        let is_reached = |at: &Millis| {
            let later = voters.iter().filter(|(_, time)| time >= at);
            self.votes_missing(&later.map(|(id, _)| *id)) == 0
        };
        voters.iter().map(|(_, time)| *time).filter(is_reached).max()
    }

    pub(crate) fn is_settled(&self) -> bool {
        self.quiet.is_idle && self.now() >= self.quiet.active_until
    }

    /// How long the node has wanted a lease again, if it was settled before.
    pub(crate) fn awake_ms(&self) -> Option<u64> {
        self.quiet.woke_at.map(|at| self.now().since(at))
    }

    /// True if a lease is only one request away. Reports treat that like a lease.
    pub(crate) fn is_lease_on_demand(&self) -> bool {
        self.quiet.was_settled || self.awake_ms().is_some_and(|ms| ms < self.lease_ms())
    }

    /// Makes the node active.
    pub(crate) fn disturb(&mut self) {
        self.quiet.active_until = self.now().plus(SETTLE_MS);
    }

    /// An active peer has sent a probe or a lease request.
    pub(crate) fn stay_awake(&mut self) {
        self.quiet.needed_until = self.now().plus(ROUND_MS);
    }

    /// Updates the state, `gap_ms` after the last turn. Returns true if a round begins now.
    pub(crate) fn step_quiet(&mut self, gap_ms: u64) -> bool {
        if gap_ms > GAP_MS_MAX || !self.may_settle() {
            self.disturb();
        }
        let (now, is_settled) = (self.now(), self.is_settled());
        let state = &mut self.quiet;
        let has_woken = std::mem::replace(&mut state.was_settled, is_settled) && !is_settled;
        if has_woken && gap_ms <= GAP_MS_MAX {
            state.woke_at = Some(now);
        }
        let is_quiet = is_settled && now >= state.needed_until;
        let is_due = match state.round_at {
            Some(at) => !is_quiet || now.since(at) >= ROUND_MS * 3 / 4,
            None => is_quiet || has_woken,
        };
        if is_due {
            if std::mem::replace(&mut state.round_at, is_quiet.then_some(now)).is_some() {
                // Their silence was expected, and must not count toward `cluster_state`.
                let unasked = self.peers.values_mut().filter(|peer| asked_at(peer).is_none());
                unasked.for_each(|peer| peer.heard = now);
            }
            (self.leases.next_ask, self.detector.next_beat) = (now, now);
        }
        is_due
    }

    /// When the next round is due, if the node needs no turn before.
    pub(crate) fn sleeps_until(&self) -> Option<Millis> {
        let at = self.quiet.round_at.filter(|_| self.is_settled())?;
        self.peers.values().all(|peer| asked_at(peer).is_none()).then(|| at.plus(ROUND_MS))
    }

    fn may_settle(&self) -> bool {
        self.quiet.is_idle
            && self.config().silence_ms > 0
            && !(self.asks_in_turns() || self.is_delegated())
            && self.health.ok
            && !self.lost_data()
            && (self.is_settled() || self.leases.usable.allows(self.now()))
            && !self.has_unfinished_change()
            && self.peers.iter().all(|(id, peer)| self.link_of(*id).is_some() && self.is_calm(peer))
    }

    fn has_unfinished_change(&self) -> bool {
        self.manual.ends.or(self.leaving.deadline()).or(self.election.wake_at()).is_some()
            || !self.handshakes().is_empty()
            || self.voters().is_changing()
            || self.conf.is_failing()
            || self.reported().is_some()
            || self.transit != Transit::default()
            || !(self.open_slots.migrating().is_empty() && self.open_slots.importing().is_empty())
            || self.record().is_some_and(|record| self.has_lagging_member(record))
    }

    fn is_calm(&self, peer: &Peer) -> bool {
        let (now, config) = (self.now(), self.config());
        peer.kind == Kind::Ours
            && peer.well()
            && !peer.lost_data
            && peer.reports.values().all(|at| now.since(*at) > config.node_timeout_ms)
            && asked_at(peer).is_none_or(|at| now.since(at) < config.silence_ms / 2)
    }
}

/// When a probe or a ping that a peer has not answered was sent.
fn asked_at(peer: &Peer) -> Option<Millis> {
    peer.probe_sent.into_iter().chain(peer.ping_sent).min()
}
