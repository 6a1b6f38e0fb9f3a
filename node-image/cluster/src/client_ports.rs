//! Keeps track of which of a peer's two client ports uses TLS.
//!
//! The Redis protocol lists the TLS port first if the bus uses TLS, and the plaintext port first
//! otherwise. While TLS is turned on or off, nodes differ in that. So a Holdfast node states its
//! order in each header, and the receiver converts the ports to its own order.

use std::mem::swap;

use holdfast_wire::bus::{Body, Header, Packet};

use crate::node::Node;

impl Node {
    /// Converts the client ports in a packet to this node's order.
    pub(crate) fn order_ports(&self, Packet { header, body }: &mut Packet) {
        if header.tls_port_first != Some(!self.config().tls_cluster) {
            return;
        }
        swap(&mut header.port, &mut header.second_port);
        if let Body::Ping(heartbeat) | Body::Pong(heartbeat) | Body::Meet(heartbeat) = body {
            for entry in &mut heartbeat.gossip {
                swap(&mut entry.port, &mut entry.second_port);
            }
        }
    }

    /// Converts the stored ports after `tls-cluster` has changed. A peer whose second port is
    /// unknown keeps its first one until it announces both.
    pub(crate) fn reorder_ports(&mut self) {
        for peer in self.peers.values_mut().filter(|peer| peer.second_port != 0) {
            swap(&mut peer.port, &mut peer.second_port);
        }
    }

    /// Takes the client ports from any heartbeat of a Holdfast node. Its next PING can be half a
    /// node timeout away, and the ports change at run time. A second port of 0 means that it is
    /// closed. From other servers and in gossip, 0 may only mean that it is unknown.
    pub(crate) fn learn_client_ports(&mut self, header: &Header) {
        let Some(peer) = self.peers.get_mut(&header.sender) else { return };
        let ports = (header.port, header.second_port);
        if header.ours && (peer.port, peer.second_port) != ports {
            (peer.port, peer.second_port) = ports;
            self.changed();
        }
    }
}
