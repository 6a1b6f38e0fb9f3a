//! The shard of a standalone cluster, as the Sentinel port reports it.
//!
//! A replica pings a peer only every few seconds, and suspects it after the node timeout. Cut off
//! together with its primary, it would call a deposed primary healthy for that long. So while the
//! port is open, a node pings every peer four times a second, and each fact in the view expires:
//!
//! ```text
//!   a member is up       for a second after the ping that it answered last was sent
//!   the primary serves   while it is up and a majority of the voters is; on the primary itself,
//!                        also only while it holds its write lease
//! ```
//!
//! A quiet node pings once a round, and adds a round to these times. On a quiet primary, the
//! voters' confirmation stands in for the lease.
//!
//! Times count from the ping, so replies that waited in the socket of a stopped process prove
//! nothing. Nothing here affects elections.

use holdfast_wire::id::NodeId;
use holdfast_wire::slot::Slot;

use crate::config::{EndpointType, Ports};
use crate::event::Millis;
use crate::lease::Lease;
use crate::node::Node;
use crate::peer::Peer;
use crate::quiet::ROUND_MS;

/// How long an answered ping shows that a peer is up.
pub const DOWN_AFTER_MS: u64 = 1000;
const PING_EVERY_MS: u64 = 250;

/// The data nodes of a cluster of one shard, as one of them sees them.
#[derive(Debug, Clone, Default)]
pub struct ShardView {
    /// This node.
    pub my_id: NodeId,
    /// The owner of the slots.
    pub primary: Option<NodeId>,
    /// Its config epoch.
    pub epoch: u64,
    /// Until when it is known to be the primary, and to serve.
    pub serves_until: Millis,
    /// Until when this node would have heard of a successor, whether or not the primary serves.
    pub current_until: Millis,
    /// Until when a majority of the voters is known to be reachable.
    pub majority_until: Millis,
    /// The votes that a failover needs.
    pub quorum: usize,
    /// This node takes part in a switchover.
    pub is_switching: bool,
    /// All data nodes, including this one.
    pub members: Vec<Member>,
}

/// A data node.
#[derive(Debug, Clone, Default)]
pub struct Member {
    /// Its id.
    pub id: NodeId,
    /// Its host name if clients are given names, or else its IP address. Empty if unknown.
    pub host: String,
    /// Its client ports.
    pub ports: Ports,
    /// Its replication offset.
    pub offset: u64,
    /// When the last ping that it answered was sent.
    pub seen: Millis,
    /// Until when it counts as up.
    pub up_until: Millis,
    /// The voters have marked it as failed.
    pub is_failed: bool,
    /// It follows the primary and has a copy of the data.
    pub has_copy: bool,
    /// It receives the primary's stream, as far as this node can tell.
    pub is_linked: bool,
}

/// The pings of this module to one peer.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Contact {
    asked: Option<Millis>,
    /// When the last answered ping was sent.
    seen: Option<Millis>,
}

impl Contact {
    pub(crate) fn on_answer(&mut self) {
        self.seen = self.asked.take().or(self.seen);
    }
}

impl Node {
    /// Pings the peers that are due. If there were any, it returns true, and the packets leave with
    /// the result of the next event.
    pub fn refresh_shard_view(&mut self) -> bool {
        let now = self.now();
        let is_old = |seen| match self.quiet.round_at {
            Some(round_at) => seen < round_at,
            None => now.since(seen) >= PING_EVERY_MS,
        };
        let is_due = |Contact { asked, seen }| asked.is_none() && seen.is_none_or(is_old);
        let due = self.peers.iter().filter(|(_, peer)| is_due(peer.contact)).map(|(id, _)| *id);
        let due: Vec<_> = due.filter(|id| self.link_of(*id).is_some()).collect();
        for id in &due {
            self.ping(*id);
            if let Some(peer) = self.peers.get_mut(id) {
                peer.contact.asked = Some(now);
            }
        }
        !due.is_empty()
    }

    /// The view. Peers are down in it unless [`Node::refresh_shard_view`] is called regularly.
    pub fn shard_view(&self) -> ShardView {
        let primary = self.slots.owner(Slot(0));
        let peers = self.peers.iter().filter(|(_, peer)| !peer.is_arbiter);
        let peers = peers.map(|(id, peer)| self.peer_as_member(*id, peer, primary));
        let majority_until = self.majority_until();
        let serves_until = match (primary, self.leases.shown) {
            (None, _) => Millis(0),
            (Some(id), _) if !self.health.ok || self.has_lost_data(id) => Millis(0),
            (Some(id), Lease::Until(end)) if id == self.id() => {
                self.confirmed_at().map_or(end, |at| end.max(at.plus(ROUND_MS + self.lease_ms())))
            }
            (Some(id), _) => self.up_until(id).min(majority_until),
        };
        let is_switching = self.manual.ends.is_some();
        // A primary that has lost its lease without such a reason may have been replaced.
        let is_suspect = primary == Some(self.id()) && !is_switching && !self.leases.entering;
        ShardView {
            my_id: self.id(),
            primary,
            epoch: primary.map_or(0, |id| self.config_epoch_of(id)),
            serves_until,
            current_until: if is_suspect { serves_until } else { majority_until.max(serves_until) },
            majority_until,
            quorum: self.votes_missing(&std::iter::empty()),
            is_switching,
            members: peers.chain([self.as_member(primary)]).collect(),
        }
    }

    fn has_lost_data(&self, id: NodeId) -> bool {
        self.peers.get(&id).map_or(self.lost_data(), |peer| peer.lost_data)
    }

    fn up_until(&self, id: NodeId) -> Millis {
        let seen = match self.peers.get(&id) {
            Some(peer) => peer.contact.seen.filter(|_| peer.well()),
            None => Some(self.now()),
        };
        let pause_ms = if self.is_lease_on_demand() { ROUND_MS } else { 0 };
        seen.map_or(Millis(0), |seen| seen.plus(pause_ms + DOWN_AFTER_MS))
    }

    fn majority_until(&self) -> Millis {
        let own = self.may_vote(self.id()).then_some(self.id());
        let voters = self.other_voters().into_iter().chain(own);
        let voters: Vec<_> = voters.map(|id| (id, self.up_until(id))).collect();
        self.latest_of_majority(&voters).unwrap_or_default()
    }

    fn host_of(&self, hostname: &str, ip: Option<std::net::IpAddr>) -> String {
        if self.config().endpoint_type == EndpointType::Hostname && !hostname.is_empty() {
            return hostname.to_owned();
        }
        ip.map_or_default(|ip| ip.to_string())
    }

    fn as_member(&self, primary: Option<NodeId>) -> Member {
        Member {
            id: self.id(),
            host: self.host_of(&self.config().hostname, self.ip()),
            ports: self.config().ports,
            offset: self.own_offset(),
            seen: self.now(),
            up_until: self.up_until(self.id()),
            is_failed: false,
            has_copy: self.primary() == primary && self.copy().is_some(),
            is_linked: self.facts().link_up,
        }
    }

    fn peer_as_member(&self, id: NodeId, peer: &Peer, primary: Option<NodeId>) -> Member {
        let is_synced = self.facts().synced_replicas.iter().any(|(synced, _)| *synced == id);
        // A replica announces offset 0 until it has a copy.
        let has_copy = peer.primary == primary && (is_synced || peer.offset > 0);
        Member {
            id,
            host: self.host_of(&peer.hostname, peer.ip),
            ports: self.ports_of(peer),
            offset: peer.offset,
            seen: peer.contact.seen.unwrap_or(self.started().unwrap_or_default()),
            up_until: self.up_until(id),
            is_failed: peer.failed(),
            has_copy,
            is_linked: if self.is_primary() { is_synced } else { has_copy },
        }
    }
}
