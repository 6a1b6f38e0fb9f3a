//! Tests of the protocol on a few nodes in one thread; see `harness.rs`.

mod client_ports;
mod elections;
mod failure_detector;
mod failures;
mod foreign_volumes;
mod invalid_packets;
mod joining;
mod leases;
mod migration_failover;
mod records;
mod replica_data;
mod slots;

use holdfast_wire::bus::{Body, Extensions, Heartbeat, Packet, encode};

use crate::harness::Net;
use crate::{Event, LinkId};

impl Net {
    /// Opens a simulated link from one host to another, and sends the cluster id on it.
    fn introduced(&mut self, from: usize, to: usize) -> LinkId {
        let (peer_ip, local_ip) = (self.hosts[from].ip, self.hosts[to].ip);
        let link = LinkId::inbound((1 << 40) + self.sent.len() as u64);
        self.feed(to, Event::Accepted { link, peer_ip, local_ip });
        let holdfast = Some(self.node(from).own_introduction());
        let extensions = Extensions { holdfast, ..Extensions::default() };
        self.say(from, to, link, Body::Ping(Heartbeat { extensions, ..Heartbeat::default() }));
        link
    }

    /// Delivers a packet from one host to another on such a link.
    fn say(&mut self, from: usize, to: usize, link: LinkId, body: Body) {
        let packet = Packet { header: self.node(from).header(), body };
        self.feed(to, Event::Packet { link, frame: encode(&packet) });
    }
}
