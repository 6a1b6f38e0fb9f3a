//! Incoming packets: identifies the sender, decides whether to accept them, and dispatches them.
//!
//! The order matters. First comes the cluster id: a packet from another cluster, or from an
//! unverified one, changes nothing. Then come the sender's identity (by id, never by address), the
//! sender's state in the header, and last the body.

use holdfast_wire::bus::{Body, Header, Heartbeat, Packet, decode, flags, frame_type};
use holdfast_wire::bus::{in_sync, lease, light, outcome};
use holdfast_wire::id::NodeId;

use crate::event::LinkId;
use crate::node::Node;
use crate::peer::{Kind, LinkPeer};
use crate::ready::{LogLevel, Published};

/// How far one link may lag behind another.
const OVERTAKEN_MS: u64 = 1000;

/// Which of the three heartbeats a packet is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HeartbeatKind {
    Ping,
    Pong,
    Meet,
}

impl Node {
    pub(crate) fn packet(&mut self, link: LinkId, frame: &[u8]) {
        if lease::is_lease(frame) {
            self.lease_packet(link, frame);
            return;
        }
        if outcome::is_outcome(frame) {
            self.outcome_packet(link, frame);
            return;
        }
        if in_sync::is_in_sync(frame) {
            self.disturb();
            self.in_sync_packet(link, frame);
            return;
        }
        if light::is_light(frame) {
            self.light_packet(link, frame);
            return;
        }
        let mut packet = match decode(frame) {
            Ok(packet) => packet,
            Err(error) => {
                self.counters.malformed += 1;
                self.counters.received.count_type(frame_type(frame));
                self.log(LogLevel::Debug, format!("Dropped a cluster bus packet: {error}."));
                return;
            }
        };
        self.counters.received.count(&packet.body, 1);
        self.order_ports(&mut packet);
        if !self.admits(&packet) {
            self.refuse(link, packet.header.sender);
            return;
        }
        if !self.is_believed(link, &packet) {
            match packet.body {
                Body::Ping(_) => self.greeted(link, &packet.header, HeartbeatKind::Ping),
                Body::Meet(_) => self.greeted(link, &packet.header, HeartbeatKind::Meet),
                _ => {}
            }
            return;
        }
        let Some(far) = self.links.get(&link).map(|link| link.far) else { return };
        if let (LinkPeer::Member(id), true) = (far, is_heartbeat(&packet.body))
            && id != packet.header.sender
        {
            self.unknown_peer_answers(id);
            return;
        }
        let sender = self.peers.contains_key(&packet.header.sender);
        if let (LinkPeer::Inbound(_), true, Some(entry)) = (far, sender, self.links.get_mut(&link))
        {
            entry.far = LinkPeer::Inbound(Some(packet.header.sender));
        }
        if sender {
            self.hear(&packet.header, link.is_inbound());
        }
        self.body(link, packet, sender);
    }

    fn body(&mut self, link: LinkId, packet: Packet, known: bool) {
        let Packet { header, body } = packet;
        match body {
            Body::Ping(heartbeat) => self.heartbeat(link, &header, &heartbeat, HeartbeatKind::Ping),
            Body::Pong(heartbeat) => self.heartbeat(link, &header, &heartbeat, HeartbeatKind::Pong),
            Body::Meet(heartbeat) => self.heartbeat(link, &header, &heartbeat, HeartbeatKind::Meet),
            // The remaining types are accepted only from members.
            _ if !known => {}
            Body::Fail(node) => self.reported_failed(&header, node),
            Body::Publish { channel, message, sharded } => {
                self.out.published.push(Published { channel, message, sharded });
            }
            Body::VoteRequest => self.vote_requested(link, &header),
            Body::Vote => self.vote_received(&header),
            Body::Update { node, config_epoch, slots } => {
                self.reported_update(node, config_epoch, &slots);
            }
            Body::ManualFailoverStart => self.manual_failover_asked(header.sender),
        }
    }

    /// Processes the header of a member's packet of any type.
    fn hear(&mut self, header: &Header, is_its_link: bool) {
        let (now, ticket) = (self.now(), self.next_ticket());
        if header.current_epoch > self.current_epoch() {
            self.epochs.observe(header.current_epoch);
            self.request_save();
        }
        let Some(peer) = self.peers.get_mut(&header.sender) else { return };
        peer.heard = now;
        peer.refused = false;
        peer.ports_left = None;
        peer.offset = header.offset;
        peer.cluster_ok = header.cluster_ok;
        peer.kind = if header.ours { Kind::Ours } else { Kind::Foreign };
        peer.extensions |= header.extensions;
        // A node that has opened a link to us knows us; see `pubsub.rs`.
        peer.takes_light = header.flags & flags::LIGHT != 0 && (is_its_link || peer.takes_light);
        peer.no_failover = header.flags & flags::NO_FAILOVER != 0;
        peer.reported_epoch = peer.reported_epoch.max(header.current_epoch);
        let is_arbiter = header.ours && header.flags & flags::ARBITER != 0;
        let is_arbiter_changed = std::mem::replace(&mut peer.is_arbiter, is_arbiter) != is_arbiter;
        if header.config_epoch > peer.config_epoch {
            peer.config_epoch = header.config_epoch;
            peer.epoch_since = now;
            peer.owner_by = ticket;
            if header.replica_of.is_none() {
                self.drop_unclaimed(header.sender, &header.slots);
            }
            self.changed();
        }
        if is_arbiter_changed {
            self.changed();
        }
        if header.paused && self.primary() == Some(header.sender) {
            self.primary_paused(header.offset);
        }
    }

    /// Answers a PING or MEET, whoever sent it.
    fn greeted(&mut self, link: LinkId, header: &Header, beat: HeartbeatKind) {
        self.learn_own_address(link, beat);
        if !self.peers.contains_key(&header.sender) && beat == HeartbeatKind::Meet {
            self.asked_to_meet(link, header);
        }
        self.answer_ping(link, header);
    }

    fn heartbeat(
        &mut self,
        link: LinkId,
        header: &Header,
        heartbeat: &Heartbeat,
        beat: HeartbeatKind,
    ) {
        if beat != HeartbeatKind::Pong {
            self.greeted(link, header, beat);
        }
        if let Some(LinkPeer::Handshake(address)) = self.links.get(&link).map(|link| link.far)
            && !self.end_handshake(link, address, header, heartbeat)
        {
            return;
        }
        if !self.peers.contains_key(&header.sender) {
            return;
        }
        self.learn_extensions(header.sender, &heartbeat.extensions);
        if heartbeat.extensions.holdfast.is_some()
            && let Some(announcement) = &heartbeat.extensions.voters
        {
            self.learn_voters(header, announcement);
        }
        self.learn_shard(header);
        self.learn_forgotten(header.sender, &heartbeat.extensions.forgotten);
        match beat {
            HeartbeatKind::Ping => self.learn_address(link, header),
            HeartbeatKind::Pong if !link.is_inbound() => {
                self.answered(header.sender);
                self.introduce(link, header.sender);
            }
            _ => {}
        }
        self.learn_client_ports(header);
        if self.is_overtaken(header) {
            return;
        }
        self.learn_role(header);
        self.learn_slots(link, header);
        self.resolve_epoch_collision(header);
        self.learn_gossip(header.sender, &heartbeat.gossip);
        let asked = heartbeat.extensions.holdfast.is_some_and(|ours| ours.take_over);
        if asked && self.primary() == Some(header.sender) {
            self.primary_asks_to_take_over();
        }
    }

    /// A different node answered at a member's address. Clears that address. The other node
    /// inherits none of the member's state.
    pub(crate) fn unknown_peer_answers(&mut self, id: NodeId) {
        let now = self.now();
        self.log(
            LogLevel::Notice,
            format!("The address of node {id} now belongs to a different node."),
        );
        self.drop_link_of(id);
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.ip = None;
            peer.ping_sent = peer.ping_sent.or(Some(now));
        }
        self.changed();
    }

    fn learn_own_address(&mut self, link: LinkId, beat: HeartbeatKind) {
        if self.config().announce_ip.is_some()
            || (self.ip().is_some() && beat != HeartbeatKind::Meet)
        {
            return;
        }
        if let Some(local) = self.links.get(&link).and_then(|link| link.local_ip) {
            self.learn_ip(local);
        }
    }

    /// A member pings us from an address that we do not know: it moved.
    fn learn_address(&mut self, link: LinkId, header: &Header) {
        if !link.is_inbound() {
            return;
        }
        let Some(entry) = self.links.get(&link) else { return };
        let ip = header.ip.unwrap_or(entry.peer_ip);
        self.move_peer(header.sender, ip, header.port, header.bus_port, header.second_port);
    }

    pub(crate) fn move_peer(
        &mut self,
        id: NodeId,
        ip: std::net::IpAddr,
        port: u16,
        bus_port: u16,
        second_port: u16,
    ) {
        let now = self.now();
        let Some(peer) = self.peers.get_mut(&id) else { return };
        // Nodes that do not support a second port send 0.
        let second_port = if second_port == 0 { peer.second_port } else { second_port };
        let known = (peer.ip, peer.port, peer.second_port, peer.bus_port);
        if known == (Some(ip), port, second_port, bus_port) {
            return;
        }
        peer.second_port = second_port;
        let link_stays = peer.ip == Some(ip) && peer.bus_port == bus_port;
        peer.ip = Some(ip);
        // Refused connections at the old address no longer prove anything.
        peer.ports_left = None;
        peer.port = port;
        peer.bus_port = bus_port;
        peer.next_connect = now;
        if !link_stays {
            self.drop_link_of(id);
            self.log(LogLevel::Notice, format!("Node {id} moved to {ip}:{port}."));
        }
        self.changed();
    }

    /// True for a stale header. Two nodes share two links, so what a new primary sent as a replica
    /// can arrive after its claim, even seconds later after a partition. Applying it would leave
    /// the slots without an owner. A node's current epoch never decreases, so a lower one shows
    /// that the header is old.
    fn is_overtaken(&self, header: &Header) -> bool {
        header.replica_of.is_some()
            && self.slots.has_slots(header.sender)
            && self.peers.get(&header.sender).is_some_and(|peer| {
                header.current_epoch < peer.reported_epoch
                    || (header.config_epoch < peer.config_epoch
                        && self.now().since(peer.epoch_since) < OVERTAKEN_MS)
            })
    }

    fn learn_role(&mut self, header: &Header) {
        let id = header.sender;
        let Some(peer) = self.peers.get_mut(&id) else { return };
        if peer.primary == header.replica_of && peer.is_replica == header.replica_of.is_some() {
            return;
        }
        let was_primary = !peer.is_replica;
        peer.is_replica = header.replica_of.is_some();
        peer.primary = header.replica_of;
        // A promoted replica is the primary of a shard that had a replica.
        peer.migrate_to = !peer.is_replica;
        if let Some(primary) = header.replica_of {
            if was_primary {
                self.slots.clear(id);
                // The header carries its successor's claim, which may itself arrive later. Until
                // then the slots would have no owner, and the cluster would be down.
                self.reported_update(primary, header.config_epoch, &header.slots);
            }
            if primary == self.id() {
                self.role.note_replica();
            } else if let Some(primary) = self.peers.get_mut(&primary) {
                primary.migrate_to = true;
            }
        }
        if let Some(primary) = header.replica_of {
            self.lease_passed_on(id, primary);
        }
        self.changed();
    }
}

fn is_heartbeat(body: &Body) -> bool {
    matches!(body, Body::Ping(_) | Body::Pong(_) | Body::Meet(_))
}
