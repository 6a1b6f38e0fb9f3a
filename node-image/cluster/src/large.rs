//! Rules that keep a node's bus work nearly independent of the cluster's size (ADR 51).
//!
//! Primaries that vote must all probe each other. Once only arbiters vote in a large cluster,
//! monitoring is *delegated* to them:
//!
//! ```text
//!   data node ── leases, suspicions, vote requests ──> the three arbiters
//!             ── pings ──> its own shard, the arbiters, and one other member a second
//!   arbiter   ── probes and pings ──> everyone
//! ```
//!
//! This only omits packets that no majority counts, so it cannot affect safety. Claims and FAIL
//! packets still go to every member.

use holdfast_wire::bus::{frame_type, in_sync};
use holdfast_wire::id::NodeId;

use crate::event::Event;
use crate::node::Node;
use crate::peer::Peer;

/// The packet types PING, PONG, MEET and FAIL.
const HEARTBEATS: [u16; 4] = [0, 1, 2, 3];
/// The limit on randomly chosen gossip entries, where more would save no pings.
const GOSSIP_MAX: usize = 10;

impl Node {
    pub(crate) fn is_delegated(&self) -> bool {
        self.slots.size() >= self.config().large_shards && !self.voters().has_primaries()
    }

    pub(crate) fn has_many_peers(&self) -> bool {
        self.peers.len() >= self.config().large_shards
    }

    /// True on a data node that leaves the monitoring of other shards to the arbiters.
    pub(crate) fn delegates(&self) -> bool {
        self.is_delegated() && !self.config().arbiter
    }

    pub(crate) fn is_in_own_shard(&self, id: NodeId) -> bool {
        let primary = self.peers.get(&id).and_then(|peer| peer.primary);
        primary.unwrap_or(id) == self.primary().unwrap_or(self.id())
    }

    fn is_candidate(&self, peer: &Peer) -> bool {
        peer.primary.and_then(|id| self.peers.get(&id)).is_some_and(Peer::failed)
    }

    /// Whether this node needs regular news of a member. While the cluster is down, the arbiters
    /// may be gone. A candidate may have made a claim that this node missed.
    pub(crate) fn monitors(&self, id: NodeId, peer: &Peer) -> bool {
        if self.is_quiet() {
            // Nobody probes a primary without slots.
            return self.is_in_own_shard(id) || !(peer.is_replica || self.may_vote(id));
        }
        !self.delegates()
            || !self.health.ok
            || peer.is_arbiter
            || !peer.well()
            || peer.primary.unwrap_or(id) == self.primary().unwrap_or(self.id())
            || self.is_nth_cron(10) && self.is_candidate(peer)
    }

    /// Whether a member gets vote requests. Other candidates learn from them which epochs are used.
    pub(crate) fn gets_vote_requests(&self, id: NodeId) -> bool {
        let needs_them = |peer: &Peer| peer.is_arbiter || self.is_candidate(peer);
        !self.delegates() || self.peers.get(&id).is_some_and(needs_them)
    }

    /// How many shards hold their elections before this one. An epoch has one winner, and the loss
    /// of a zone starts hundreds of elections. So each shard takes its own epoch and moment.
    pub(crate) fn elections_ahead(&self) -> u64 {
        let earlier = self
            .slots
            .owners()
            .take_while(|id| self.has_many_peers() && Some(*id) < self.primary());
        earlier.filter(|id| self.peers.get(id).is_some_and(Peer::failed)).count() as u64
    }

    /// How many members a heartbeat reports, beside new and suspected ones.
    pub(crate) fn gossip_count(&self) -> usize {
        let tenth = 3.max((self.peers.len() + 1) / 10);
        if self.is_delegated() || self.is_growing() { tenth.min(GOSSIP_MAX) } else { tenth }
    }

    /// Whether an event may be part of a [`Node::handle_batch`]. Heartbeats, new links and other
    /// shards' records can: their handlers need nothing from the end of the previous turn.
    pub fn can_batch(&self, event: &Event) -> bool {
        self.has_many_peers()
            && self.foreign_volume().is_none()
            && match event {
                Event::Accepted { .. } | Event::Connected { .. } => true,
                Event::Packet { frame, .. } if in_sync::is_in_sync(frame) => {
                    in_sync::decode(frame).is_ok_and(|packet| packet.shard != self.shard())
                }
                Event::Packet { frame, .. } => {
                    frame_type(frame).is_some_and(|kind| HEARTBEATS.contains(&kind))
                }
                _ => false,
            }
    }
}
