//! Heartbeats and gossip: whom to ping, what to report about other nodes, what to learn.
//!
//! Once a second the node picks five random members and pings the one that has been silent longest.
//! It also pings every member that has been silent for half the node timeout. Each heartbeat
//! gossips about a tenth of the members (at least three) and about all suspected ones, so that
//! failure reports converge quickly.
//!
//! A new member is announced first and immediately. Until then only the node that it met knows it,
//! and if that node died, no other would accept the newcomer's packets.

use std::net::IpAddr;

use holdfast_wire::bus::{Body, Extensions, Gossip, Header, Heartbeat, Holdfast, flags};
use holdfast_wire::id::NodeId;

use crate::event::{LinkId, Millis};
use crate::lease::promise_ms;
use crate::node::Node;
use crate::peer::{Kind, Peer};

/// Cron runs between two random pings.
const LOT_EVERY_RUNS: u64 = 10;
/// How long a new member gets priority in gossip.
const NEWS_MS: u64 = 2000;
/// The maximum number of new members in one heartbeat.
const NEWS_MAX: usize = 32;
/// A gossiped PONG time may be this far in the future, because clocks differ.
const CLOCK_SKEW_MS: u64 = 500;

/// Whether a new member or a change of this node is still to be announced to the others.
#[derive(Debug, Clone)]
pub(crate) struct News {
    is_pending: bool,
    /// When such news was last broadcast.
    announced: Millis,
}

impl Default for News {
    fn default() -> Self {
        Self { is_pending: false, announced: Millis(1) }
    }
}

impl News {
    pub(crate) fn note(&mut self) {
        self.is_pending = true;
    }
}

impl Node {
    /// Pings a member if its link is connected.
    pub(crate) fn ping(&mut self, id: NodeId) {
        let now = self.now();
        let Some(link) = self.link_of(id) else { return };
        let beat = self.build_heartbeat(Some(id), Kind::Unknown);
        let packet = self.packet_of(Body::Ping(beat));
        self.send(link, &packet, None);
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.ping_sent = peer.ping_sent.or(Some(now));
        }
    }

    /// Pings one of our replicas with a request to take over.
    pub(crate) fn ping_to_take_over(&mut self, id: NodeId) {
        let Some(link) = self.link_of(id) else { return };
        let mut beat = self.build_heartbeat(Some(id), Kind::Ours);
        if let Some(ours) = &mut beat.extensions.holdfast {
            ours.take_over = true;
        }
        let packet = self.packet_of(Body::Ping(beat));
        self.send(link, &packet, None);
    }

    /// Answers a PING or MEET on its own link, whoever sent it.
    pub(crate) fn answer_ping(&mut self, link: LinkId, header: &Header) {
        let kind = if header.ours { Kind::Ours } else { Kind::Foreign };
        let to = self.peers.contains_key(&header.sender).then_some(header.sender);
        let beat = self.build_heartbeat(to, kind);
        let packet = self.packet_of(Body::Pong(beat));
        self.send(link, &packet, None);
    }

    /// Sends a PONG to every member without waiting for the next ping.
    pub(crate) fn broadcast_pong(&mut self) {
        self.pong_to(|_| true);
    }

    /// Sends a PONG to the members that match `fits`.
    pub(crate) fn pong_to(&mut self, fits: impl Fn(&Peer) -> bool) {
        let ids: Vec<_> =
            self.peers.iter().filter(|(_, peer)| fits(peer)).map(|(id, _)| *id).collect();
        self.beat_all(&ids, Body::Pong);
    }

    /// Pings many members at once.
    pub(crate) fn ping_all(&mut self, ids: &[NodeId]) {
        let now = self.now();
        self.beat_all(ids, Body::Ping);
        for id in ids {
            let stands = self.link_of(*id).is_some();
            if let Some(peer) = self.peers.get_mut(id).filter(|_| stands) {
                peer.ping_sent = peer.ping_sent.or(Some(now));
            }
        }
    }

    /// Sends a heartbeat to many members. All Holdfast nodes get the same one, because building it
    /// costs more as the cluster grows. They ignore gossip about themselves.
    fn beat_all(&mut self, ids: &[NodeId], body: fn(Heartbeat) -> Body) {
        let mut links = Vec::new();
        for id in ids {
            let Some(link) = self.link_of(*id) else { continue };
            if self.peers.get(id).is_some_and(|peer| peer.kind == Kind::Ours) {
                links.push(link);
                continue;
            }
            let beat = self.build_heartbeat(Some(*id), Kind::Unknown);
            let packet = self.packet_of(body(beat));
            self.send(link, &packet, None);
        }
        if !links.is_empty() {
            let beat = self.build_heartbeat(None, Kind::Ours);
            let packet = self.packet_of(body(beat));
            self.send_to(&links, &packet, None);
        }
    }

    /// Builds the gossip and the extensions that the receiver supports. `seen` is the receiver's
    /// kind according to the packet being answered, if any.
    pub(crate) fn build_heartbeat(&mut self, to: Option<NodeId>, seen: Kind) -> Heartbeat {
        let gossip = self.choose_gossip(to);
        let peer = to.and_then(|id| self.peers.get(&id));
        let kind = match seen {
            Kind::Unknown => peer.map_or(Kind::Unknown, |peer| peer.kind),
            known => known,
        };
        let ours = kind == Kind::Ours;
        let modern = ours || peer.is_some_and(|peer| peer.extensions_72);
        // As in Redis 7, a peer of unknown kind gets the hostname too: a node that knows our slots
        // should know our name.
        let named = kind != Kind::Foreign || peer.is_some_and(|peer| peer.extensions);
        let name = |name: &str, fits: bool| (fits && !name.is_empty()).then(|| name.to_owned());
        let extensions = Extensions {
            hostname: name(&self.config().hostname, named),
            human_name: name(&self.config().human_name, modern),
            shard: (modern && !ours).then_some(self.shard()),
            forgotten: if modern { self.forgotten_reported() } else { Vec::new() },
            holdfast: ours.then(|| self.own_introduction()),
            external: name(&self.config().external, ours),
            voters: ours.then(|| self.electorate.announcement()),
            unknown: 0,
        };
        Heartbeat { gossip, extensions }
    }

    /// The Holdfast extension that describes this process.
    pub(crate) fn own_introduction(&self) -> Holdfast {
        Holdfast {
            cluster: self.config().cluster_id,
            boot: self.config().boot_id,
            shard: self.shard(),
            lame: self.lost_data(),
            take_over: false,
            leases: self.config().lease_ms > 0,
        }
    }

    /// Announces the members that joined, and changes of this node, since the last cron run.
    pub(crate) fn announce_news(&mut self) {
        if self.news.is_pending {
            self.broadcast_pong();
            (self.news.is_pending, self.news.announced) = (false, self.now());
        }
    }

    fn choose_gossip(&mut self, to: Option<NodeId>) -> Vec<Gossip> {
        let now_s = |moment: Millis| (moment.0 / 1000) as u32;
        // More members may have joined at once than an ordinary heartbeat reports.
        let announces = to.is_none() && self.news.is_pending && self.peers.len() > NEWS_MAX;
        let mut news: Vec<NodeId> = Vec::new();
        let mut by_lot: Vec<NodeId> = Vec::new();
        let mut chosen: Vec<NodeId> = Vec::new();
        for (id, peer) in self.peers.iter() {
            // Skip the receiver itself, and peers without an address.
            if Some(*id) == to || peer.ip.is_none() {
                continue;
            }
            // Gossip a withdrawn suspicion too, so that it does not add up with later ones.
            let cleared =
                |at: Millis| now_s(self.now()) <= now_s(at.plus(self.config().node_timeout_ms));
            if !peer.well()
                || peer.cleared.is_some_and(cleared)
                || announces && peer.joined >= self.news.announced
            {
                chosen.push(*id);
            } else if peer.is_newcomer(self.now(), NEWS_MS) {
                news.push(*id);
            } else if peer.link.is_some() || self.slots.has_slots(*id) {
                by_lot.push(*id);
            }
        }
        let wanted = self.gossip_count();
        for (mut ids, wanted) in [(news, NEWS_MAX), (by_lot, wanted)] {
            for _ in 0..wanted.min(ids.len()) {
                let at = self.rng.below(ids.len() as u64) as usize;
                chosen.push(ids.swap_remove(at));
            }
        }
        chosen
            .into_iter()
            .filter_map(|id| {
                let peer = self.peers.get(&id)?;
                Some(Gossip {
                    node: id,
                    ping_sent_s: peer.ping_sent.map_or(0, now_s),
                    pong_received_s: now_s(peer.pong_received),
                    ip: peer.ip,
                    port: peer.port,
                    bus_port: peer.bus_port,
                    flags: peer.flags(),
                    second_port: peer.second_port,
                })
            })
            .collect()
    }

    pub(crate) fn send_periodic_pings(&mut self) {
        let silence = self.config().node_timeout_ms / 2;
        let waiting = |peer: &Peer| peer.ping_sent.is_none() && peer.link.is_some();
        let mut late: Vec<NodeId> = self
            .peers
            .iter()
            .filter(|(id, peer)| {
                let silent =
                    self.now().since(peer.pong_received) > silence && self.monitors(**id, peer);
                waiting(peer) && (silent || self.manual.replica == Some(**id))
            })
            .map(|(id, _)| *id)
            .collect();
        if self.is_nth_cron(LOT_EVERY_RUNS) {
            let ids: Vec<_> =
                self.peers.iter().filter(|(_, peer)| waiting(peer)).map(|(id, _)| *id).collect();
            let drawn: Vec<_> = (0..5).filter_map(|_| self.rng.pick(&ids).copied()).collect();
            let heard = |id: &NodeId| self.peers.get(id).map(|peer| peer.pong_received);
            late.extend(drawn.into_iter().min_by_key(heard).filter(|id| !late.contains(id)));
        }
        for id in late {
            self.ping(id);
        }
    }

    /// Processes a member's gossip about other nodes.
    pub(crate) fn learn_gossip(&mut self, sender: NodeId, gossip: &[Gossip]) {
        let known = self.peers.len();
        for entry in gossip {
            if entry.node == self.id() {
                continue;
            }
            if self.peers.contains_key(&entry.node) {
                self.learn_of_member(sender, entry);
            } else {
                self.learn_of_new(entry);
            }
        }
        if self.peers.len() > known {
            self.connect_members();
        }
    }

    fn learn_of_member(&mut self, sender: NodeId, entry: &Gossip) {
        let now = self.now();
        let failing = entry.flags & (flags::FAIL | flags::PFAIL) != 0;
        if self.may_vote(sender) {
            if failing {
                self.report_failure(entry.node, sender);
            } else {
                self.withdraw_report(entry.node, sender);
                self.hear_witness(sender, entry);
            }
        }
        let Some(peer) = self.peers.get_mut(&entry.node) else { return };
        let quiet = peer.well() && peer.ping_sent.is_none() && peer.reports.is_empty();
        let pong = Millis(u64::from(entry.pong_received_s) * 1000);
        if !failing && quiet && pong > peer.pong_received && pong <= now.plus(CLOCK_SKEW_MS) {
            peer.pong_received = pong.min(now);
        }
        // The sender reaches the node and we do not, so its address may have changed.
        let reachable = !failing && entry.flags & flags::NO_ADDRESS == 0;
        if let (true, false, Some(ip)) = (reachable, peer.well() && peer.ip.is_some(), entry.ip) {
            self.move_peer(entry.node, ip, entry.port, entry.bus_port, entry.second_port);
        }
    }

    fn learn_of_new(&mut self, entry: &Gossip) {
        let barred = flags::NO_ADDRESS | flags::HANDSHAKE;
        let Some(ip) = entry.ip.filter(|ip: &IpAddr| !ip.is_unspecified()) else { return };
        if entry.flags & barred != 0
            || entry.bus_port == 0
            || entry.node.is_zero()
            || self.forgotten.contains(entry.node)
        {
            return;
        }
        let peer = Peer {
            ip: Some(ip),
            port: entry.port,
            bus_port: entry.bus_port,
            second_port: entry.second_port,
            is_replica: entry.flags & flags::REPLICA != 0,
            is_arbiter: entry.flags & flags::ARBITER != 0,
            pong_received: self.now(),
            heard: self.now(),
            lease_after: self.now().plus(promise_ms(self.lease_ms())),
            ..Peer::default()
        };
        self.peers.insert(entry.node, peer);
        self.note_growth();
        self.changed();
    }

    /// Processes the extensions of a member's heartbeat.
    pub(crate) fn learn_extensions(&mut self, sender: NodeId, extensions: &Extensions) {
        let Some(peer) = self.peers.get_mut(&sender) else { return };
        let mut news = false;
        // All names are sent along with the Holdfast extension, so a missing one was removed.
        // Without it, the sender may have omitted them because it does not know our kind yet.
        let nameless = extensions.holdfast.map(|_| String::new());
        let mut take = |field: &mut String, reported: &Option<String>| {
            if let Some(reported) = reported.as_ref().or(nameless.as_ref())
                && field != reported
            {
                field.clone_from(reported);
                news = true;
            }
        };
        take(&mut peer.hostname, &extensions.hostname);
        take(&mut peer.human_name, &extensions.human_name);
        take(&mut peer.external, &extensions.external);
        peer.extensions_72 |= extensions.shard.is_some() && peer.kind == Kind::Foreign;
        let shard = extensions.holdfast.map(|ours| ours.shard).or(extensions.shard);
        if shard.is_some() && peer.shard != shard {
            peer.shard = shard;
            news = true;
        }
        if let Some(ours) = extensions.holdfast {
            peer.boot = Some(ours.boot);
            peer.leases = Some(ours.leases);
            news |= peer.lost_data != ours.lame;
            peer.lost_data = ours.lame;
        }
        if news {
            self.changed();
        }
    }

    /// Adopts our primary's shard id, unless it has become a replica itself. It may then be in
    /// another shard, which its replicas have not joined.
    pub(crate) fn learn_shard(&mut self, header: &Header) {
        if self.primary() == Some(header.sender)
            && header.replica_of.is_none()
            && let Some(shard) = self.peers.get(&header.sender).and_then(|peer| peer.shard)
            && self.shard() != shard
        {
            self.role.enter_shard(shard);
            self.changed();
        }
    }

    /// A member answered on our link.
    pub(crate) fn answered(&mut self, id: NodeId) {
        let now = self.now();
        let Some(peer) = self.peers.get_mut(&id) else { return };
        peer.pong_received = now;
        peer.ping_sent = None;
        peer.contact.on_answer();
        self.has_answered(id, false);
    }

    /// The inbound links from members, for CLUSTER LINKS.
    pub(crate) fn inbound_links(&self) -> impl Iterator<Item = (LinkId, NodeId, Millis)> + '_ {
        self.links.iter().filter_map(|(id, link)| match link.far {
            crate::peer::LinkPeer::Inbound(Some(node)) => Some((*id, node, link.created)),
            _ => None,
        })
    }
}
