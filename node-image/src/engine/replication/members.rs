//! Which replication connections belong to replicas of this shard.
//!
//! Any client may send PSYNC or SYNC: `redis-cli --rdb`, a tool that copies data, a server outside
//! the cluster. WAIT and `min-replicas-to-write` count them, as in Redis. But none of them can be
//! elected, so whatever protects data against a failover must count only the shard's members.

use std::net::IpAddr;

use holdfast_wire::id::NodeId;
use holdfast_wire::state::PeerState;

use super::feed::{self, Replica};
use crate::engine::core::Core;

/// The cluster node at the other end. A Holdfast replica names itself; a Redis or Valkey replica is
/// recognised by its port together with the host that it announces or connects from.
pub(crate) fn node_of(core: &Core, replica: &Replica) -> Option<NodeId> {
    if replica.node_id.is_some() || replica.port == 0 {
        return replica.node_id;
    }
    let socket_ip = feed::socket_ip(core, replica.client);
    let (routing, state) = (&core.routing, core.shared.bus.state());
    let is_at_host = |id: NodeId| {
        let id = id.to_string();
        let peer = state.peers.iter().find(|peer| peer.node_id == id);
        peer.is_some_and(|peer| is_host_of(peer, &replica.ip) || is_host_of(peer, &socket_ip))
    };
    let replicas = routing.nodes.iter().filter(|node| node.primary == Some(routing.my_id));
    replicas
        .filter(|node| [node.ports.plain, node.ports.tls].contains(&replica.port))
        .map(|node| node.id)
        .find(|id| is_at_host(*id))
}

fn is_host_of(peer: &PeerState, host: &str) -> bool {
    let ip = |text: &str| text.parse::<IpAddr>().ok().map(|ip| ip.to_canonical());
    match ip(host) {
        Some(host) => ip(&peer.address) == Some(host),
        None => !host.is_empty() && host.eq_ignore_ascii_case(&peer.hostname),
    }
}

/// The members that have asked for the stream, whether or not they are online yet.
pub(crate) fn connected(core: &Core) -> impl Iterator<Item = &Replica> {
    core.replication.feed.asked().filter(|replica| node_of(core, replica).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_is_known_by_its_address_or_its_hostname() {
        let mut peer = PeerState { address: "10.0.0.7".into(), ..PeerState::default() };
        assert!(!is_host_of(&peer, ""));
        peer.hostname = "redis-1.example".into();
        let hosts = ["10.0.0.7", "::ffff:10.0.0.7", "Redis-1.example", "10.0.0.8", "redis-2"];
        assert_eq!(hosts.map(|host| is_host_of(&peer, host)), [true, true, true, false, false]);
    }
}
