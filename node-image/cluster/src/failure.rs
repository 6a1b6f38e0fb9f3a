//! Sets and clears the PFAIL (suspected) and FAIL flags.
//!
//! PFAIL is one node's opinion. It follows silence for the node timeout, a shorter silence among
//! Holdfast nodes (`failure_detector.rs`), or a refused connection, which shows that the process is
//! gone.
//!
//! FAIL is the opinion of a majority of the voters (`electorate.rs`). The node that counts the
//! majority broadcasts a FAIL packet. `HOLDFAST DEAD` also sets FAIL: with it, the operator reports
//! that a specific incarnation of a node has exited. For what follows, see `election.rs`.

use holdfast_wire::bus::{Body, Header};
use holdfast_wire::id::{BootId, NodeId};

use crate::command::Reply;
use crate::event::{Millis, Token};
use crate::mutant::Mutant;
use crate::node::Node;
use crate::peer::{Kind, Peer};
use crate::ready::LogLevel;

/// A failure report is valid for this many node timeouts.
const REPORT_TIMEOUTS: u64 = 2;
/// FAIL is cleared after this many node timeouts if the primary is back and was not replaced.
const FORGIVE_TIMEOUTS: u64 = 2;
/// The same delay for Holdfast nodes, whose elections finish much sooner.
const FORGIVE_OURS_MS: u64 = 3000;
/// How long a failing node may leave a ping unanswered before its link is reopened.
const ASK_FAILED_AGAIN_MS: u64 = 1000;
/// The connect timeout, unless half the node timeout is shorter.
const CONNECT_MS_MAX: u64 = 1000;
/// In a large cluster, the interval between suspicion reports, per voter: 500 ms for 50 voters.
const NEWS_MS_A_VOTER: u64 = 10;

/// Changes in this node's suspicions that are still to be reported to the voters.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Suspicions {
    /// There is an unreported change.
    unreported: bool,
    /// The earliest time of the next report.
    next: Millis,
}

impl Suspicions {
    /// The next report is due as soon as the pace allows.
    pub(crate) fn note_change(&mut self) {
        self.unreported = true;
    }
}

impl Node {
    /// A primary that owns slots. Unless arbiters vote instead, its votes and reports count.
    pub(crate) fn votes(&self, id: NodeId) -> bool {
        self.slots.has_slots(id) && !self.peers.get(&id).is_some_and(|peer| peer.is_replica)
    }

    /// How many primaries make a majority.
    pub(crate) fn majority(&self) -> usize {
        self.slots.size() / 2 + 1
    }

    /// Marks silent peers PFAIL, and reopens links that receive nothing.
    pub(crate) fn suspect_the_silent(&mut self) {
        let timeout = self.config().node_timeout_ms;
        let now = self.now();
        let mut stuck = Vec::new();
        let mut silent = Vec::new();
        for (id, peer) in self.peers.iter() {
            let Some(sent) = peer.ping_sent else { continue };
            let quiet = now.since(sent).min(now.since(peer.heard));
            let link = peer.link.and_then(|link| self.links.get(&link));
            let reply_ms = if peer.well() { timeout } else { ASK_FAILED_AGAIN_MS };
            if let Some(link) = link
                && link.connected
                && now.since(link.created) > timeout / 2
                && quiet > timeout / 2
            {
                stuck.push(*id);
            } else if let Some(link) = link
                && link.connected
                && now.since(sent.max(link.created)) > reply_ms
            {
                // A network outage that has ended may have left the link half-open. Packets on the
                // peer's own link do not answer the ping.
                stuck.push(*id);
            }
            if quiet > timeout && peer.well() {
                silent.push(*id);
            }
        }
        let limit = CONNECT_MS_MAX.min(timeout / 2).max(1);
        let hung: Vec<_> = self
            .links
            .iter()
            .filter(|(_, link)| !link.connected && now.since(link.created) > limit)
            .map(|(id, _)| *id)
            .collect();
        for id in stuck {
            self.drop_link_of(id);
            self.look_up(id);
        }
        for link in hung {
            self.close(link);
        }
        for id in silent {
            self.suspect(id);
        }
    }

    /// The peer's host refused a connection, so its process is gone. Suspects it and notifies the
    /// voters immediately.
    pub(crate) fn suspect_refused(&mut self, id: NodeId) {
        if self.peers.get(&id).is_some_and(|peer| peer.well()) {
            self.suspect_aloud(id);
        }
    }

    /// Suspects a node and tells the voters without waiting for the next ping.
    pub(crate) fn suspect_aloud(&mut self, id: NodeId) {
        self.suspect(id);
        self.suspicions.note_change();
    }

    /// Pings the voters, so that gossip reports new and withdrawn suspicions. This is immediate,
    /// but rate-limited in a large cluster. On an overloaded host every node suspects every other,
    /// and reporting each change would keep the host overloaded.
    pub(crate) fn report_suspicions(&mut self) {
        if !self.suspicions.unreported || self.now() < self.suspicions.next {
            return;
        }
        let voters = self.other_voters();
        let pace_ms = if self.asks_in_turns() { NEWS_MS_A_VOTER * voters.len() as u64 } else { 0 };
        self.suspicions = Suspicions { unreported: false, next: self.now().plus(pace_ms) };
        self.ping_all(&voters);
    }

    fn suspect(&mut self, id: NodeId) {
        let now = self.now();
        let Some(peer) = self.peers.get_mut(&id) else { return };
        peer.pfail = true;
        peer.ping_sent = peer.ping_sent.or(Some(now));
        self.log(LogLevel::Debug, format!("Node {id} is possibly failing."));
        // PFAIL is transient, so nodes.conf is not written.
        self.request_reroute();
        self.look_up(id);
        self.judge(id);
    }

    /// Records a primary's report that a node is failing.
    pub(crate) fn report_failure(&mut self, id: NodeId, reporter: NodeId) {
        let now = self.now();
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.reports.insert(reporter, now);
        }
        self.judge(id);
    }

    /// Removes a primary's failure report.
    pub(crate) fn withdraw_report(&mut self, id: NodeId, reporter: NodeId) {
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.reports.remove(&reporter);
        }
    }

    /// The other voters that report that a node is failing.
    pub(crate) fn reporters(&mut self, id: NodeId) -> Vec<NodeId> {
        let limit = self.config().node_timeout_ms * REPORT_TIMEOUTS;
        let now = self.now();
        let Some(peer) = self.peers.get_mut(&id) else { return Vec::new() };
        peer.reports.retain(|_, at| now.since(*at) <= limit);
        let mut reporters: Vec<_> = peer.reports.keys().copied().collect();
        reporters.retain(|reporter| self.may_vote(*reporter));
        reporters
    }

    /// Promotes PFAIL to FAIL when a majority agrees.
    pub(crate) fn judge(&mut self, id: NodeId) {
        if !self.peers.get(&id).is_some_and(|peer| peer.pfail && !peer.failed()) {
            return;
        }
        let mut agreeing = self.reporters(id);
        agreeing.extend(self.witnesses(id));
        agreeing.extend((self.is_primary() && self.may_vote(self.id())).then_some(self.id()));
        let is_alone_enough = self.config().is(Mutant::AccusesAlone) && !agreeing.is_empty();
        if self.votes_missing(&agreeing.into_iter()) > 0 && !is_alone_enough {
            return;
        }
        self.counters.failures_seen += 1;
        self.log(
            LogLevel::Notice,
            format!("Marking node {} as failing (quorum reached).", self.called(id)),
        );
        self.mark_failed(id);
        if !self.delegates() || self.is_in_own_shard(id) {
            self.broadcast_fail(id);
        }
    }

    /// Broadcasts a FAIL packet for a node that the majority considers failed.
    pub(crate) fn broadcast_fail(&mut self, id: NodeId) {
        let links = self.all_links();
        let packet = self.packet_of(Body::Fail(id));
        self.send_to(&links, &packet, None);
    }

    fn mark_failed(&mut self, id: NodeId) {
        let (now, delegates) = (self.now(), self.delegates());
        let Some(peer) = self.peers.get_mut(&id) else { return };
        if peer.failed() {
            return;
        }
        if delegates && peer.well() {
            // Its silence so far was expected, and must not count toward `cluster_state`.
            peer.heard = now;
        }
        peer.pfail = false;
        peer.fail_since = Some(now);
        // A failed node is pinged until it answers.
        peer.ping_sent = peer.ping_sent.or(Some(now));
        self.changed();
    }

    /// Handles a FAIL packet. One from an earlier epoch may have been delayed by a partition. It is
    /// ignored for a Holdfast node that was just heard from, because FAIL would end its lease.
    pub(crate) fn reported_failed(&mut self, header: &Header, id: NodeId) {
        let is_outdated = |peer: &Peer| {
            header.current_epoch < self.current_epoch()
                && peer.kind == Kind::Ours
                && peer.well()
                && self.may_vote(self.id())
                && self.now().since(peer.heard) < self.config().silence_ms / 2
        };
        if self.peers.get(&id).is_some_and(|peer| !peer.failed() && !is_outdated(peer)) {
            let sender = header.sender;
            self.log(
                LogLevel::Notice,
                format!(
                    "FAIL message received from {} about {}.",
                    self.called(sender),
                    self.called(id)
                ),
            );
            self.mark_failed(id);
        }
    }

    /// Clears FAIL, when it is safe to, for a node that answers again.
    pub(crate) fn forgive(&mut self, id: NodeId) {
        let now = self.now();
        let Some(peer) = self.peers.get(&id) else { return };
        let Some(since) = peer.fail_since else { return };
        let timeout = match peer.kind {
            Kind::Ours => FORGIVE_OURS_MS.min(self.config().node_timeout_ms * FORGIVE_TIMEOUTS),
            Kind::Foreign | Kind::Unknown => self.config().node_timeout_ms * FORGIVE_TIMEOUTS,
        };
        let replaceable =
            self.peers.values().any(|other| other.primary == Some(id) && other.well())
                || self.primary() == Some(id);
        let harmless = peer.is_replica || !self.slots.has_slots(id);
        let alone = peer.kind == Kind::Ours && !replaceable;
        if !(harmless || alone || now.since(since) > timeout) {
            return;
        }
        let teaches = !harmless && self.asks_in_turns();
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.fail_since = None;
            peer.pfail = false;
            // Withdraw our report, or it would add up with one later suspicion to a majority.
            peer.cleared = Some(now);
            if teaches {
                peer.timing.was_late();
            }
        }
        self.log(
            LogLevel::Notice,
            format!("Clear FAIL state for node {}: it is reachable.", self.called(id)),
        );
        self.changed();
    }

    /// Handles `HOLDFAST DEAD`. The report is ignored if this node knows a different incarnation or
    /// config epoch of the node than the operator observed.
    pub(crate) fn reported_dead(
        &mut self,
        token: Token,
        id: NodeId,
        boot: Option<BootId>,
        config_epoch: u64,
    ) {
        let ignored = |reason: &str| Ok(Reply::Status(format!("IGNORED {reason}")));
        let Some(peer) = self.peers.get(&id) else {
            self.answer(token, ignored("the node is unknown"));
            return;
        };
        if let (Some(reported), Some(known)) = (boot, peer.boot)
            && reported != known
        {
            self.answer(token, ignored("the report is about another incarnation"));
            return;
        }
        if peer.config_epoch != config_epoch {
            self.answer(token, ignored("the node's config epoch has changed"));
            return;
        }
        if !peer.failed() {
            self.log(
                LogLevel::Notice,
                format!("Node {} was reported dead: marking it FAIL.", self.called(id)),
            );
            self.mark_failed(id);
            self.lease_is_over(id);
            // A link to the dead incarnation must not keep us from finding the next one.
            self.drop_link_of(id);
            self.look_up(id);
        }
        self.broadcast_fail(id);
        self.answer(token, Ok(Reply::Ok));
    }
}
