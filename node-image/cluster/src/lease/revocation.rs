//! Ends a grant early when its holder's process is proven dead, so that no successor waits for it.

use std::net::SocketAddr;

use holdfast_wire::id::NodeId;

use crate::node::Node;
use crate::peer::{LinkPeer, Peer};
use crate::ready::LogLevel;

impl Node {
    /// Revokes our grant to a node that can no longer use it: its process has exited, or it has
    /// announced that it has no slots.
    pub(crate) fn lease_is_over(&mut self, id: NodeId) {
        let now = self.now();
        if self.leases.given.remove(&id).is_none() {
            return;
        }
        // Successors that are waiting for this grant can stop waiting.
        let successors = self.peers.values_mut().filter(|peer| peer.lease_after > now);
        for peer in successors {
            if peer.lease_waits_for == Some(id) {
                peer.lease_after = now;
            }
        }
        self.log(LogLevel::Debug, format!("Node {id} has exited. Its write lease is revoked."));
    }

    /// Probes a member's client ports after its bus port refused a connection. A firewall may block
    /// only the bus, so its grant is void only if the client ports refuse too. Only the lease
    /// depends on the result.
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

    /// A client port refused the connection too.
    pub(crate) fn port_refused(&mut self, id: NodeId) {
        if let Some(left) = self.peers.get_mut(&id).and_then(|peer| peer.ports_left.as_mut()) {
            *left = left.saturating_sub(1);
        }
        self.lease_of_the_dead(id);
    }

    /// Revokes a member's grant once its process is proven dead: all its ports have refused
    /// connections, and no link with it is left.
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
