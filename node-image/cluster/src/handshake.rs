//! Joining a cluster: MEET, the handshake, and the cluster id that keeps clusters apart.
//!
//! ```text
//!   A: CLUSTER MEET B      A --MEET--> B      B makes a handshake entry for A's address
//!                          A <--PONG-- B      A learns B's id: B is a member for A
//!                          B --PING--> A
//!                          B <--PONG-- A      B learns A's id: A is a member for B
//! ```
//!
//! **Admission.** A node sends its `holdfast-cluster-id` in the Holdfast extension, which the MEET
//! itself never carries (see `wire::bus`). A handshake between Holdfast nodes therefore completes
//! only on a packet with the extension. Until then the peer is not trusted (`incarnations.rs`).
//!
//! ```text
//!   theirs \ ours    none       X
//!   none             joins      refused (*)
//!   X                refused(*) joins
//!   Y                refused(*) refused       (*) let in by cluster-allow-foreign-nodes
//! ```
//!
//! A Redis or Valkey node counts as "none". Refused packets are dropped and counted, even those
//! from members, so that two clusters stay apart when IP addresses are reused.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use holdfast_wire::bus::{Body, Header, Heartbeat, Packet, flags};
use holdfast_wire::id::NodeId;

use crate::event::{LinkId, Millis};
use crate::incarnations::introduction;
use crate::lease::promise_ms;
use crate::node::Node;
use crate::peer::{Kind, LinkPeer, Peer};
use crate::ready::LogLevel;

/// The limit on concurrent handshakes that peers initiated. Anyone who reaches the bus port could
/// otherwise start any number.
const UNASKED_MAX: usize = 256;
/// An unanswered handshake expires after the node timeout, but no sooner than this.
const HANDSHAKE_MS_MIN: u64 = 1000;

/// A node whose id is not known yet.
#[derive(Debug, Clone)]
pub(crate) struct Handshake {
    /// Its placeholder id in CLUSTER NODES.
    pub(crate) id: NodeId,
    pub(crate) port: u16,
    pub(crate) started: Millis,
    /// We were told to MEET it; otherwise it sent us a MEET.
    meet: bool,
    link: Option<LinkId>,
    next_connect: Millis,
    ours: bool,
}

/// The handshakes in progress, by bus address.
#[derive(Debug, Default)]
pub(crate) struct Handshakes(BTreeMap<SocketAddr, Handshake>);

impl Handshakes {
    /// The addresses that have no link and are due for a connection attempt.
    pub(crate) fn due(&self, now: Millis) -> Vec<SocketAddr> {
        let is_due = |one: &Handshake| one.link.is_none() && one.next_connect <= now;
        self.0.iter().filter(|(_, one)| is_due(one)).map(|(address, _)| *address).collect()
    }

    /// Records a connection attempt, and the earliest time of the next one.
    pub(crate) fn linked(&mut self, address: SocketAddr, link: LinkId, next_connect: Millis) {
        if let Some(handshake) = self.0.get_mut(&address) {
            handshake.link = Some(link);
            handshake.next_connect = next_connect;
        }
    }

    pub(crate) fn unlinked(&mut self, address: SocketAddr, link: LinkId) {
        if let Some(handshake) = self.0.get_mut(&address) {
            handshake.link = handshake.link.filter(|current| *current != link);
        }
    }
}

impl Node {
    pub(crate) fn handshakes(&self) -> &BTreeMap<SocketAddr, Handshake> {
        &self.handshakes.0
    }

    /// Applies the admission table above, and counts refusals.
    pub(crate) fn admits(&mut self, packet: &Packet) -> bool {
        let extension = introduction(&packet.body);
        // A Holdfast packet without the extension is trusted only if its link carried one before.
        if packet.header.ours && extension.is_none() {
            return true;
        }
        let theirs = extension.and_then(|ours| ours.cluster);
        match (self.config().cluster_id, theirs) {
            (Some(ours), Some(theirs)) if ours != theirs => {
                self.counters.other_cluster += 1;
                false
            }
            (ours, theirs) if ours != theirs && !self.config().allow_foreign_nodes => {
                self.counters.foreign += 1;
                false
            }
            _ => true,
        }
    }

    /// Handles a refused packet. A handshake with its sender is aborted. If the sender has a
    /// member's address, that member is no longer there.
    pub(crate) fn refuse(&mut self, link: LinkId, sender: NodeId) {
        let address = match self.links.get(&link).map(|link| link.far) {
            Some(LinkPeer::Handshake(address)) => address,
            Some(LinkPeer::Member(id)) if id != sender => {
                self.unknown_peer_answers(id);
                return;
            }
            _ => return,
        };
        self.log(
            LogLevel::Warning,
            format!(
                "Refused the node at {address}: its holdfast-cluster-id differs from this node's."
            ),
        );
        self.handshakes.0.remove(&address);
        self.close(link);
    }

    /// Starts a handshake unless one with that address runs already.
    pub(crate) fn start_handshake(
        &mut self,
        ip: IpAddr,
        port: u16,
        bus_port: u16,
        meet: bool,
        ours: bool,
    ) {
        let address = SocketAddr::new(ip, bus_port);
        let unasked = self.handshakes.0.values().filter(|handshake| !handshake.meet).count();
        if self.handshakes.0.contains_key(&address) || (!meet && unasked >= UNASKED_MAX) {
            return;
        }
        let handshake = Handshake {
            id: NodeId(self.rng.bytes()),
            port,
            started: self.now(),
            meet,
            link: None,
            next_connect: self.now(),
            ours,
        };
        self.handshakes.0.insert(address, handshake);
        self.connect_members();
    }

    /// The first packet on a handshake's link.
    pub(crate) fn greet(&mut self, link: LinkId, address: SocketAddr) {
        let Some(handshake) = self.handshakes.0.get(&address) else { return };
        let (meet, ours) = (handshake.meet, handshake.ours);
        let beat = self.build_heartbeat(None, if ours { Kind::Ours } else { Kind::Unknown });
        let body = if meet { Body::Meet(beat) } else { Body::Ping(beat) };
        let packet = self.packet_of(body);
        self.send(link, &packet, None);
    }

    /// Handles a MEET from a node that is not a member.
    pub(crate) fn asked_to_meet(&mut self, link: LinkId, header: &Header) {
        let foreign = !header.ours && self.config().cluster_id.is_some();
        if header.sender == self.id() || (foreign && !self.config().allow_foreign_nodes) {
            return;
        }
        let Some(entry) = self.links.get(&link) else { return };
        let ip = header.ip.unwrap_or(entry.peer_ip);
        self.start_handshake(ip, header.port, header.bus_port, false, header.ours);
    }

    /// Completes a handshake once the peer has sent its id. Returns true if the peer is now a
    /// member and the packet may be processed.
    pub(crate) fn end_handshake(
        &mut self,
        link: LinkId,
        address: SocketAddr,
        header: &Header,
        heartbeat: &Heartbeat,
    ) -> bool {
        if header.ours && heartbeat.extensions.holdfast.is_none() {
            return false;
        }
        let Some(handshake) = self.handshakes.0.remove(&address) else {
            self.close(link);
            return false;
        };
        let id = header.sender;
        if id == self.id() || self.peers.contains_key(&id) {
            self.close(link);
            if id != self.id() {
                let (ip, bus_port) = (address.ip(), address.port());
                self.move_peer(id, ip, handshake.port, bus_port, header.second_port);
            }
            return false;
        }
        let peer = Peer {
            ip: Some(address.ip()),
            port: handshake.port,
            bus_port: address.port(),
            second_port: header.second_port,
            kind: if header.ours { Kind::Ours } else { Kind::Foreign },
            is_arbiter: header.ours && header.flags & flags::ARBITER != 0,
            extensions: header.extensions,
            link: Some(link),
            pong_received: self.now(),
            heard: self.now(),
            joined: self.now(),
            lease_after: self.now().plus(promise_ms(self.lease_ms())),
            config_epoch: header.config_epoch,
            offset: header.offset,
            cluster_ok: header.cluster_ok,
            ..Peer::default()
        };
        self.epochs.observe(header.current_epoch);
        self.forgotten.readmit(id);
        // A node with no peers need not announce the one it met: the others already know that one.
        if !self.peers.is_empty() {
            self.news.note();
        }
        self.peers.insert(id, peer);
        self.note_growth();
        if let Some(entry) = self.links.get_mut(&link) {
            entry.far = LinkPeer::Member(id);
        }
        self.log(LogLevel::Notice, format!("Node {id} at {address} joined."));
        self.changed();
        true
    }

    /// Ends all handshakes and closes their links.
    pub(crate) fn abort_handshakes(&mut self) {
        while let Some((_, handshake)) = self.handshakes.0.pop_first() {
            if let Some(link) = handshake.link {
                self.close(link);
            }
        }
    }

    pub(crate) fn expire_handshakes(&mut self) {
        let limit = self.config().node_timeout_ms.max(HANDSHAKE_MS_MIN);
        let late: Vec<_> = self
            .handshakes
            .0
            .iter()
            .filter(|(_, handshake)| self.now().since(handshake.started) > limit)
            .map(|(address, handshake)| (*address, handshake.link))
            .collect();
        for (address, link) in late {
            self.handshakes.0.remove(&address);
            if let Some(link) = link {
                self.close(link);
            }
        }
    }
}
