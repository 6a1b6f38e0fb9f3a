//! Uses the gossip of Redis and Valkey voters to confirm that they cannot reach a primary either.
//!
//! Such a server pings a peer every half node timeout, and suspects it one node timeout after the
//! ping: up to 1.5 timeouts after the loss. Its gossip, however, shows when it sent a ping that is
//! still unanswered. So where such servers vote, a replica probes its primary ten times a second,
//! and also the voters while the primary is silent:
//!
//! ```text
//!   loss ──────────────── node timeout ────────────────> the replica suspects: FAIL, if
//!          a voter pings ── the same ping, unanswered ──> a majority witness it or have reported
//! ```
//!
//! A replica's opinion alone never marks a node FAIL. Clocks are not compared: a ping is identified
//! by its timestamp, and its age is how long this node has seen that timestamp. ADR 21 gives the
//! reasons.

use holdfast_wire::bus::Gossip;
use holdfast_wire::id::NodeId;

use crate::event::Millis;
use crate::node::{CRON_MS, Node};
use crate::peer::Kind;

/// Gossip timestamps are in seconds, so two pings within this time may share one.
const SAME_NUMBER_MS: u64 = 1000;
/// A voter is a witness once its ping is unanswered for the node timeout divided by this.
const TIMEOUT_PART: u64 = 3;

/// An unanswered ping from a Redis or Valkey voter.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Unanswered {
    /// When it was sent, by the voter's clock.
    sent_s: u32,
    /// When this node first and last saw that timestamp in gossip.
    first: Millis,
    last: Millis,
}

impl Node {
    /// Pings the primary, and the Redis and Valkey voters while the primary is silent.
    pub(crate) fn ask_witnesses(&mut self) {
        let Some(primary) = self.primary() else { return };
        let foreign = self.peers.iter().filter(|(_, peer)| peer.kind == Kind::Foreign);
        let mut voters: Vec<NodeId> =
            foreign.map(|(id, _)| *id).filter(|id| *id != primary && self.votes(*id)).collect();
        if voters.is_empty() || self.config().silence_ms == 0 {
            return;
        }
        let Some(peer) = self.peers.get(&primary).filter(|peer| !peer.failed()) else { return };
        match peer.ping_sent {
            None => self.ping(primary),
            Some(sent) if self.now().since(sent) > 2 * CRON_MS => {
                voters.retain(|id| self.peers.get(id).is_some_and(|peer| peer.ping_sent.is_none()));
                self.ping_all(&voters);
            }
            Some(_) => {}
        }
    }

    /// Records an unanswered ping to our primary from a voter's gossip.
    pub(crate) fn hear_witness(&mut self, voter: NodeId, entry: &Gossip) {
        let last = self.now();
        let is_stock = || self.peers.get(&voter).is_some_and(|peer| peer.kind == Kind::Foreign);
        if self.primary() != Some(entry.node) || !is_stock() {
            return;
        }
        let Some(peer) = self.peers.get_mut(&entry.node) else { return };
        let sent_s = entry.ping_sent_s;
        let before = peer.unanswered.remove(&voter).filter(|before| before.sent_s == sent_s);
        if sent_s != 0 {
            let first = before.map_or(last, |before| before.first);
            peer.unanswered.insert(voter, Unanswered { sent_s, first, last });
            self.judge(entry.node);
        }
    }

    /// The voters that have a long-unanswered ping to a node, but have not reported it yet.
    pub(crate) fn witnesses(&self, id: NodeId) -> Vec<NodeId> {
        let Some(peer) = self.peers.get(&id) else { return Vec::new() };
        let long_ms = (self.config().node_timeout_ms / TIMEOUT_PART).max(SAME_NUMBER_MS);
        let counts = |(voter, ping): &(&NodeId, &Unanswered)| {
            ping.last.since(ping.first.max(peer.heard)) >= long_ms
                && self.now().since(ping.last) <= SAME_NUMBER_MS
                && self.votes(**voter)
                && !peer.reports.contains_key(voter)
        };
        peer.unanswered.iter().filter(counts).map(|(voter, _)| *voter).collect()
    }
}
