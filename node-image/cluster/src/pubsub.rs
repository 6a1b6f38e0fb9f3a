//! Forwards Pub/Sub messages between nodes.
//!
//! PUBLISH goes to every node, SPUBLISH to the nodes of this shard. Peers that support light
//! packets get the message without the full header. A light packet names no sender, so it is
//! accepted and sent only on a link that has already carried a member's full packet. Valkey closes
//! a link that starts with a light packet, or that carries one from an unknown node.

use std::sync::Arc;

use holdfast_wire::bus::{Body, light};
use holdfast_wire::id::NodeId;

use crate::event::LinkId;
use crate::node::Node;
use crate::ready::{Published, Send};

impl Node {
    pub(crate) fn publish(&mut self, channel: Vec<u8>, message: Vec<u8>, sharded: bool) {
        let shard = self.primary().unwrap_or(self.id());
        let peer = |id: NodeId| self.peers.get(&id);
        let hears = |id: NodeId| {
            let is_near = id == shard || peer(id).is_some_and(|peer| peer.primary == Some(shard));
            if sharded { is_near } else { !self.is_arbiter(id) }
        };
        let is_light = |id: NodeId| peer(id).is_some_and(|peer| peer.takes_light);
        let light = self.links_where(|id| hears(id) && is_light(id));
        let others = self.links_where(|id| hears(id) && !is_light(id));
        let body = Body::Publish { channel, message, sharded };
        if !light.is_empty() {
            let frame: Arc<[u8]> = light::encode(&body).into();
            self.counters.sent.count(&body, light.len() as u64);
            let send = |link| Send { link, frame: Arc::clone(&frame), after: None };
            self.out.send.extend(light.into_iter().map(send));
        }
        if !others.is_empty() {
            let packet = self.packet_of(body);
            self.send_to(&others, &packet, None);
        }
    }

    /// A packet without a header.
    pub(crate) fn light_packet(&mut self, link: LinkId, frame: &[u8]) {
        let now = self.now();
        let Ok(body) = light::decode(frame) else {
            self.counters.malformed += 1;
            return;
        };
        self.counters.received.count(&body, 1);
        let sender = self.links.get(&link).and_then(|link| link.spoke);
        let Some(sender) = sender.and_then(|id| self.peers.get_mut(&id)) else { return };
        // Count this as a sign of life: the member's heartbeats may be queued behind messages.
        sender.heard = now;
        if let Body::Publish { channel, message, sharded } = body {
            self.out.published.push(Published { channel, message, sharded });
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::bus::HEADER_BYTES;

    use crate::harness::Net;
    use crate::{Event, LinkId};

    /// A full header adds 2.3 KB to a 9-byte message for each node. Light packets, which Valkey
    /// also sends, avoid that.
    #[test]
    fn a_message_has_a_header_only_for_those_who_need_one() {
        let mut net = Net::cluster(3, 0);
        let (speaker, stock) = (net.id(0), net.id(2));
        let node = net.hosts[0].node.as_mut().unwrap();
        node.peers.get_mut(&stock).unwrap().takes_light = false;
        let (channel, message) = (b"news".to_vec(), b"hello".to_vec());
        let ready = node.handle(net.now, Event::Publish { channel, message, sharded: false });
        let bytes: Vec<usize> = ready.send.iter().map(|send| send.frame.len()).collect();
        assert_eq!(bytes, [33, HEADER_BYTES + 17]);
        let frame = ready.send[0].frame.to_vec();
        let listener = net.hosts[1].node.as_mut().unwrap();
        let foreign = LinkId::inbound(1 << 20);
        let [peer_ip, local_ip] = [1, 2].map(|n| [10, 0, 0, n].into());
        listener.handle(net.now, Event::Accepted { link: foreign, peer_ip, local_ip });
        let link = listener.links_with(speaker, true)[0];
        for (link, is_heard) in [(link, true), (foreign, false)] {
            let frame = frame.clone();
            let heard = listener.handle(net.now, Event::Packet { link, frame }).published;
            assert_eq!(heard.len(), usize::from(is_heard));
        }
    }
}
