//! Bus links: connecting, reconnecting, resolving a member's address, and sending.
//!
//! Each member gets one outbound link, which carries our pings and its replies. Its own requests
//! arrive on the link that it opened. A refused connection shows that the process is gone, and is
//! reported at once. The announced hostname is resolved again whenever a link fails, because a
//! restarted pod has a new IP address.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use holdfast_wire::bus::{Body, Header, Packet, encode, flags};
use holdfast_wire::id::NodeId;

use crate::event::{LinkId, Ticket};
use crate::incarnations::introduction;
use crate::node::Node;
use crate::peer::{Link, LinkPeer};
use crate::ready::{Connect, Resolve, Send};

/// The minimum interval between connection attempts.
const RECONNECT_MS: u64 = 100;
/// The minimum interval between lookups of a hostname.
const RESOLVE_AGAIN_MS: u64 = 1000;

/// How many outbound links were opened. It numbers them, so that no id is reused.
#[derive(Debug, Default)]
pub(crate) struct LinksOpened(u64);

#[cfg(test)]
impl LinksOpened {
    pub(crate) fn count(&self) -> u64 {
        self.0
    }
}

impl Node {
    pub(crate) fn accepted(&mut self, link: LinkId, peer_ip: IpAddr, local_ip: IpAddr) {
        let entry = Link {
            far: LinkPeer::Inbound(None),
            peer_ip,
            local_ip: Some(local_ip),
            created: self.now(),
            connected: true,
            spoke: None,
            boot: None,
            introduced: false,
        };
        self.links.insert(link, entry);
    }

    /// True once the other end of a link is a member (by its own claim, on an inbound link). The
    /// server applies stricter limits to other links.
    pub fn is_of_member(&self, link: LinkId) -> bool {
        self.links.get(&link).is_some_and(|link| match link.far {
            LinkPeer::Member(_) => true,
            LinkPeer::Inbound(_) | LinkPeer::Handshake(_) => {
                link.spoke.is_some_and(|id| self.peers.contains_key(&id))
            }
            LinkPeer::Knock(_) => false,
        })
    }

    /// The inbound or outbound links with a member.
    pub fn links_with(&self, member: NodeId, inbound: bool) -> Vec<LinkId> {
        let is_wanted = |far: &LinkPeer| match far {
            LinkPeer::Member(id) => !inbound && *id == member,
            LinkPeer::Inbound(id) => inbound && *id == Some(member),
            LinkPeer::Handshake(_) | LinkPeer::Knock(_) => false,
        };
        self.links.iter().filter(|(_, link)| is_wanted(&link.far)).map(|(id, _)| *id).collect()
    }

    /// Connects to all members and handshake peers that have no link and are due for an attempt.
    pub(crate) fn connect_members(&mut self) {
        let now = self.now();
        let members: Vec<_> = self
            .peers
            .iter()
            .filter(|(_, peer)| peer.link.is_none() && peer.next_connect <= now)
            .filter_map(|(id, peer)| Some((*id, SocketAddr::new(peer.ip?, peer.bus_port))))
            .collect();
        for (id, address) in members {
            let link = self.open(LinkPeer::Member(id), address);
            if let Some(peer) = self.peers.get_mut(&id) {
                peer.link = Some(link);
                peer.next_connect = now.plus(RECONNECT_MS);
            }
        }
        for address in self.handshakes.due(now) {
            let link = self.open(LinkPeer::Handshake(address), address);
            self.handshakes.linked(address, link, now.plus(RECONNECT_MS));
        }
    }

    pub(crate) fn open(&mut self, far: LinkPeer, address: SocketAddr) -> LinkId {
        self.links_opened.0 += 1;
        let link = LinkId::outbound(self.links_opened.0);
        let entry = Link {
            far,
            peer_ip: address.ip(),
            local_ip: None,
            created: self.now(),
            connected: false,
            spoke: None,
            boot: None,
            introduced: false,
        };
        self.links.insert(link, entry);
        let hostname = match far {
            LinkPeer::Member(id) => self.peers.get(&id).map(|peer| peer.hostname.clone()),
            _ => None,
        };
        let hostname = hostname.unwrap_or_default();
        self.out.connect.push(Connect { link, address, hostname });
        link
    }

    pub(crate) fn connected(&mut self, link: LinkId, local_ip: IpAddr) {
        let now = self.now();
        let Some(entry) = self.links.get_mut(&link) else { return };
        entry.connected = true;
        entry.created = now;
        entry.local_ip = Some(local_ip);
        let far = entry.far;
        match far {
            LinkPeer::Inbound(_) => {}
            // Something is listening, which is all that the probe checks.
            LinkPeer::Knock(_) => self.close(link),
            LinkPeer::Handshake(address) => self.greet(link, address),
            LinkPeer::Member(id) => {
                // An unanswered ping keeps its send time across reconnects.
                let pending = self.peers.get(&id).and_then(|peer| peer.ping_sent);
                self.ping(id);
                if let Some(peer) = self.peers.get_mut(&id) {
                    peer.ping_sent = pending.or(peer.ping_sent);
                }
            }
        }
    }

    pub(crate) fn connect_failed(&mut self, link: LinkId, refused: bool) {
        let Some(entry) = self.links.remove(&link) else { return };
        self.unlinked(link, entry.far);
        match (entry.far, refused) {
            (LinkPeer::Member(id), true) => {
                if let Some(peer) = self.peers.get_mut(&id) {
                    peer.refused = true;
                }
                self.knock(id);
                self.suspect_refused(id);
            }
            (LinkPeer::Knock(id), true) => self.port_refused(id),
            _ => {}
        }
    }

    /// A link was closed because its send buffer exceeded the limit.
    pub(crate) fn overflowed(&mut self, link: LinkId) {
        self.counters.overflowed += 1;
        self.closed(link, false);
    }

    pub(crate) fn closed(&mut self, link: LinkId, reset: bool) {
        let now = self.now();
        let Some(entry) = self.links.remove(&link) else { return };
        self.unlinked(link, entry.far);
        if let LinkPeer::Inbound(Some(id)) = entry.far {
            self.lease_of_the_dead(id);
        }
        if let (LinkPeer::Member(id), true) = (entry.far, reset) {
            // The peer's host closed it. Reconnect at once: a refusal shows that the peer is dead.
            if let Some(peer) = self.peers.get_mut(&id) {
                peer.next_connect = now;
            }
            self.connect_members();
        }
    }

    /// A member or a handshake lost its link; its ping stays unanswered.
    fn unlinked(&mut self, link: LinkId, far: LinkPeer) {
        let now = self.now();
        match far {
            LinkPeer::Inbound(_) | LinkPeer::Knock(_) => {}
            LinkPeer::Handshake(address) => self.handshakes.unlinked(address, link),
            LinkPeer::Member(id) => {
                let Some(peer) = self.peers.get_mut(&id) else { return };
                if peer.link == Some(link) {
                    peer.link = None;
                    peer.ping_sent = peer.ping_sent.or(Some(now));
                }
                self.look_up(id);
            }
        }
    }

    /// Requests a lookup of a member's announced hostname.
    pub(crate) fn look_up(&mut self, id: NodeId) {
        let now = self.now();
        let Some(peer) = self.peers.get_mut(&id) else { return };
        if peer.hostname.is_empty() || peer.resolve_after > now {
            return;
        }
        peer.resolve_after = now.plus(RESOLVE_AGAIN_MS);
        let hostname = peer.hostname.clone();
        self.out.resolve.push(Resolve { node: id, hostname });
    }

    pub(crate) fn resolved(&mut self, id: NodeId, ip: Option<IpAddr>) {
        let now = self.now();
        let Some(peer) = self.peers.get_mut(&id) else { return };
        let connected =
            peer.link.and_then(|link| self.links.get(&link)).is_some_and(|link| link.connected);
        // A connected link is better evidence than a DNS answer, which may be stale.
        if let (Some(ip), false) = (ip, connected)
            && peer.ip != Some(ip)
        {
            peer.ip = Some(ip);
            peer.ports_left = None;
            peer.next_connect = now;
            self.drop_link_of(id);
            self.changed();
            self.connect_members();
        }
    }

    /// Closes our link to a member.
    pub(crate) fn drop_link_of(&mut self, id: NodeId) {
        let link = self.peers.get_mut(&id).and_then(|peer| peer.link.take());
        if let Some(link) = link {
            self.close(link);
        }
    }

    /// Closes any link.
    pub(crate) fn close(&mut self, link: LinkId) {
        if let Some(entry) = self.links.remove(&link) {
            self.unlinked(link, entry.far);
            self.out.close.push(link);
        }
    }

    /// The header of our packets. See `durability_gate.rs` for claims that are not yet durable.
    pub(crate) fn header(&self) -> Header {
        let reported = self.reported();
        let primary = reported.map_or(self.primary(), |reported| reported.primary);
        let mut bits = flags::MYSELF | flags::LIGHT;
        bits |= if primary.is_some() { flags::REPLICA } else { flags::PRIMARY };
        bits |= if self.config().replica_no_failover { flags::NO_FAILOVER } else { 0 };
        bits |= if self.migrate_to() { flags::MIGRATE_TO } else { 0 };
        bits |= if self.config().arbiter { flags::ARBITER } else { 0 };
        let paused = self.manual.paused_offset.filter(|_| primary.is_none());
        let (port, second_port) = self.config().ports.for_bus(self.config().tls_cluster);
        Header {
            sender: self.id(),
            current_epoch: self.current_epoch(),
            config_epoch: reported
                .map_or_else(|| self.own_config_epoch(), |reported| reported.config_epoch),
            offset: paused.unwrap_or_else(|| self.own_offset()),
            slots: reported.map_or_else(|| self.own_slots(), |reported| reported.slots.clone()),
            replica_of: primary,
            ip: self.config().announce_ip,
            port,
            second_port,
            tls_port_first: Some(self.config().tls_cluster),
            bus_port: self.config().bus_port,
            flags: bits,
            cluster_ok: self.health.ok,
            paused: paused.is_some(),
            force_vote: false,
            extensions: true,
            ours: true,
        }
    }

    /// Sends a packet on one link.
    pub(crate) fn send(&mut self, link: LinkId, packet: &Packet, after: Option<Ticket>) {
        self.send_to(&[link], packet, after);
    }

    /// Answers a member on the link of its request, because our own link to it may be half-open.
    /// It would ignore the answer there until we have sent our cluster id.
    pub(crate) fn reply(
        &mut self,
        link: LinkId,
        to: NodeId,
        packet: &Packet,
        after: Option<Ticket>,
    ) {
        let is_introduced = self.links.get(&link).is_some_and(|link| link.introduced);
        let link = if is_introduced { Some(link) } else { self.link_of(to) };
        self.send_to(link.as_slice(), packet, after);
    }

    /// Sends one packet on many links.
    pub(crate) fn send_to(&mut self, links: &[LinkId], packet: &Packet, after: Option<Ticket>) {
        if links.is_empty() {
            return;
        }
        let frame: Arc<[u8]> = encode(packet).into();
        self.counters.sent.count(&packet.body, links.len() as u64);
        let introduces = introduction(&packet.body).is_some();
        for link in links {
            if let Some(entry) = self.links.get_mut(link) {
                entry.introduced |= introduces;
            }
            self.out.send.push(Send { link: *link, frame: Arc::clone(&frame), after });
        }
    }

    /// The connected outbound links to all members.
    pub(crate) fn all_links(&self) -> Vec<LinkId> {
        self.links_where(|_| true)
    }

    /// The connected outbound links to the members that match `fits`.
    pub(crate) fn links_where(&self, fits: impl Fn(NodeId) -> bool) -> Vec<LinkId> {
        let stands = |link: &LinkId| self.links.get(link).is_some_and(|link| link.connected);
        self.peers
            .iter()
            .filter(|(id, _)| fits(**id))
            .filter_map(|(_, peer)| peer.link)
            .filter(stands)
            .collect()
    }

    /// The outbound link to a member, if it is connected.
    pub(crate) fn link_of(&self, id: NodeId) -> Option<LinkId> {
        let link = self.peers.get(&id)?.link?;
        self.links.get(&link).filter(|link| link.connected).map(|_| link)
    }

    /// A packet with our header.
    pub(crate) fn packet_of(&self, body: Body) -> Packet {
        Packet { header: self.header(), body }
    }
}
