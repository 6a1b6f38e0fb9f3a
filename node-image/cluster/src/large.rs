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

use holdfast_wire::bus::frame_type;
use holdfast_wire::id::NodeId;

use crate::event::Event;
use crate::node::Node;
use crate::peer::Peer;

/// The packet types PING, PONG and MEET.
const HEARTBEATS: [u16; 3] = [0, 1, 2];
/// The limit on randomly chosen gossip entries, where more would save no pings.
const GOSSIP_MAX: usize = 10;

impl Node {
    pub(crate) fn is_delegated(&self) -> bool {
        self.slots.size() >= self.config.large_shards && !self.voters().has_primaries()
    }

    pub(crate) fn has_many_peers(&self) -> bool {
        self.peers.len() >= self.config.large_shards
    }

    /// True on a data node that leaves the monitoring of other shards to the arbiters.
    pub(crate) fn delegates(&self) -> bool {
        self.is_delegated() && !self.config.arbiter
    }

    /// Whether this node needs regular news of a member. A replica of a failed primary may have
    /// made a claim that this node missed.
    pub(crate) fn monitors(&self, id: NodeId, peer: &Peer) -> bool {
        let is_orphan =
            || peer.primary.and_then(|id| self.peers.get(&id)).is_some_and(Peer::failed);
        !self.delegates()
            || peer.is_arbiter
            || !peer.well()
            || peer.primary.unwrap_or(id) == self.primary.unwrap_or(self.id)
            || self.cron_runs.is_multiple_of(10) && is_orphan()
    }

    /// How many members a heartbeat reports, beside new and suspected ones.
    pub(crate) fn gossip_count(&self) -> usize {
        let tenth = 3.max((self.peers.len() + 1) / 10);
        if self.is_delegated() || self.is_growing() { tenth.min(GOSSIP_MAX) } else { tenth }
    }

    /// Whether an event may be part of a [`Node::handle_batch`]. Heartbeats and new links can: their
    /// handlers cast no vote and grant no lease, so they need nothing from the end of a turn.
    pub fn can_batch(&self, event: &Event) -> bool {
        self.has_many_peers()
            && self.foreign_volume().is_none()
            && match event {
                Event::Accepted { .. } | Event::Connected { .. } => true,
                Event::Packet { frame, .. } => {
                    frame_type(frame).is_some_and(|kind| HEARTBEATS.contains(&kind))
                }
                _ => false,
            }
    }
}
