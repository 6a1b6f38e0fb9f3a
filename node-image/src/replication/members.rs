//! Which replication connections belong to replicas of this shard.
//!
//! Any client may send PSYNC or SYNC: `redis-cli --rdb`, a tool that copies data, a server outside
//! the cluster. WAIT and `min-replicas-to-write` count them, as in Redis. But none of them can be
//! elected, so whatever protects data against a failover must count only the shard's members.

use std::net::IpAddr;

use holdfast_wire::id::NodeId;

use super::feed::{self, Replica};
use crate::core::Core;

/// The cluster node at the other end. A Holdfast replica names itself; a Redis or Valkey replica is
/// recognised by the address on which it listens.
pub(crate) fn node_of(core: &Core, replica: &Replica) -> Option<NodeId> {
    if replica.node_id.is_some() || replica.port == 0 {
        return replica.node_id;
    }
    let ip: IpAddr = feed::ip(core, replica.client).parse().ok()?;
    let (routing, state) = (&core.routing, core.shared.bus.state());
    let is_at_ip = |id: NodeId| {
        let id = id.to_string();
        let peer = state.peers.iter().find(|peer| peer.node_id == id);
        let address = peer.and_then(|peer| peer.address.parse::<IpAddr>().ok());
        address.is_some_and(|address| address.to_canonical() == ip.to_canonical())
    };
    let replicas = routing.nodes.iter().filter(|node| node.primary == Some(routing.my_id));
    replicas
        .filter(|node| [node.ports.plain, node.ports.tls].contains(&replica.port))
        .map(|node| node.id)
        .find(|id| is_at_ip(*id))
}

/// The members that have asked for the stream, whether or not they are online yet.
pub(crate) fn connected(core: &Core) -> impl Iterator<Item = &Replica> {
    core.replication.feed.asked().filter(|replica| node_of(core, replica).is_some())
}
