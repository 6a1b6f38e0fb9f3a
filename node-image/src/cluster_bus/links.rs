//! The connections of the cluster bus.
//!
//! A link is one TCP connection, and its [`LinkId`] tells which side opened it. Frames that wait
//! for nodes.conf to be durable are held outside the link's buffer, so they do not delay
//! heartbeats. Every buffer is bounded, and a link that exceeds a bound is closed.

mod encryption;
mod greeting;

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use holdfast_cluster::command::LinkLine;
use holdfast_cluster::{Connect, Event, LinkId, Node, Ticket};
use holdfast_wire::bus;
use holdfast_wire::gateway::Hello;
use holdfast_wire::tls_stage::TlsStage;
use mio::net::TcpListener;
use mio::{Interest, Registry, Token};

use crate::config::Name;
use crate::messages::shared::Shared;
use crate::net::buffered::{Disconnect, ReadStatus, Stream};
use crate::net::transport::{Socket, connect_from};

/// Maximum bytes that a peer may leave unread before its link is closed.
const UNREAD_MAX: usize = 48 * 1024 * 1024;

/// Maximum queued bytes up to which a Pub/Sub message is added. Delivery is at most once, so one
/// that does not fit is dropped. The rest of the buffer is reserved for failure detection.
const UNREAD_WITH_MESSAGES_MAX: usize = 33 * 1024 * 1024;

/// Pub/Sub messages are batched per link until the turn ends or this many bytes are queued.
const GATHERED_BYTES: usize = 64 * 1024;

/// Maximum frame size. It fits gossip about thousands of nodes, and the longest message that a
/// client can publish at the default limits.
const FRAME_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Maximum frame size from a non-member. Handshakes are short and only members publish. A heartbeat
/// with gossip about thousands of nodes fits.
const UNKNOWN_PEER_FRAME_BYTES_MAX: usize = 1024 * 1024;

/// Maximum total bytes of incomplete frames from all non-members. A joining node sends one short
/// frame immediately.
const UNKNOWN_PEERS_BYTES_MAX: usize = 64 * 1024 * 1024;

/// A non-member with at most this much buffered is never closed because of the others.
const UNKNOWN_PEER_BYTES_FREE: usize = 64 * 1024;

/// Maximum number of inbound links. Further ones are closed immediately.
const INBOUND_MAX: usize = 4096;

/// A link that is not known to come from a member is closed after this time. A node that knows us
/// before we learn of it reconnects.
const UNKNOWN_PEER_TIMEOUT_MS: u64 = 10_000;

/// Sockets of links have tokens from here on; smaller ones are the bus thread's own.
pub(super) const FIRST_TOKEN: usize = 1 << 32;

struct Link {
    stream: Stream,
    token: Token,
    connecting: bool,
    /// An inbound link that may still turn out to use TLS.
    awaits_first_byte: bool,
    opened_ms: u64,
    /// The cluster state machine has identified the peer as a member.
    is_of_member: bool,
}

/// All links, and the frames that wait for the disk.
pub(super) struct Links {
    registry: Registry,
    links: BTreeMap<LinkId, Link>,
    by_token: HashMap<Token, LinkId>,
    held: VecDeque<(Ticket, LinkId, Arc<[u8]>)>,
    unfinished: Vec<LinkId>,
    /// Links with published messages that are still to be written.
    unwritten: BTreeSet<LinkId>,
    /// Connections that have turned out to be from gateways.
    gateways: Vec<(Stream, Hello)>,
    next_token: usize,
    next_inbound: u64,
    inbound: usize,
    source: Option<IpAddr>,
    /// Incoming packets of this type are dropped. For tests.
    dropped: Option<u16>,
    tls_stage: TlsStage,
    next_replacement_ms: u64,
    shared: Arc<Shared>,
}

impl Links {
    /// The number of links.
    pub(super) fn len(&self) -> usize {
        self.links.len()
    }

    /// Memory used by the links, including their send buffers.
    pub(super) fn bytes(&self) -> usize {
        let links = self.links.values();
        links.map(|link| size_of::<Link>() + link.stream.outbox_allocated()).sum()
    }

    /// `source`: the address that outbound links come from, when it is not the kernel's choice.
    pub(super) fn new(registry: Registry, source: Option<IpAddr>, shared: Arc<Shared>) -> Self {
        Self {
            registry,
            links: BTreeMap::new(),
            by_token: HashMap::new(),
            held: VecDeque::new(),
            unfinished: Vec::new(),
            unwritten: BTreeSet::new(),
            gateways: Vec::new(),
            next_token: FIRST_TOKEN,
            next_inbound: 0,
            inbound: 0,
            source,
            dropped: None,
            tls_stage: encryption::configured_stage(&shared),
            next_replacement_ms: 0,
            shared,
        }
    }

    /// Drops incoming packets of this type from now on.
    pub(super) fn drop_packets(&mut self, kind: Option<u16>) {
        self.dropped = kind;
    }

    /// Starts connecting a link. An immediate failure is reported as an event.
    pub(super) fn connect(
        &mut self,
        requested: Connect,
        now_ms: u64,
        events: &mut VecDeque<Event>,
    ) {
        let opened = connect_from(requested.address, self.source)
            .and_then(|socket| self.secure_opened(socket, &requested))
            .and_then(|socket| {
                self.add(requested.link, socket, requested.address.ip(), true, now_ms)
            });
        if let Err(error) = opened {
            let refused = error.kind() == io::ErrorKind::ConnectionRefused;
            events.push_back(Event::ConnectFailed { link: requested.link, refused });
        }
    }

    /// Accepts all pending connections.
    pub(super) fn accept(
        &mut self,
        listener: &TcpListener,
        now_ms: u64,
        events: &mut VecDeque<Event>,
    ) {
        loop {
            let (socket, from) = match listener.accept() {
                Ok(accepted) => accepted,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                Err(error) => {
                    tracing::warn!("failed to accept a connection on the cluster bus: {error}");
                    return;
                }
            };
            if self.inbound >= INBOUND_MAX {
                continue;
            }
            let peer_ip = from.ip().to_canonical();
            let local_ip = socket.local_addr().map_or(peer_ip, |a| a.ip().to_canonical());
            let link = LinkId::inbound(self.next_inbound);
            self.next_inbound += 1;
            if self.add(link, Socket::Plain(socket), peer_ip, false, now_ms).is_ok() {
                events.push_back(Event::Accepted { link, peer_ip, local_ip });
            }
        }
    }

    fn add(
        &mut self,
        id: LinkId,
        mut socket: Socket,
        peer_ip: IpAddr,
        connecting: bool,
        now_ms: u64,
    ) -> io::Result<()> {
        let token = Token(self.next_token);
        self.next_token += 1;
        self.registry.register(&mut socket, token, Interest::READABLE | Interest::WRITABLE)?;
        let stream = Stream::new(socket, peer_ip, UNREAD_MAX);
        self.by_token.insert(token, id);
        self.inbound += usize::from(id.is_inbound());
        let (awaits_first_byte, opened_ms) = (id.is_inbound(), now_ms);
        let link =
            Link { stream, token, connecting, awaits_first_byte, opened_ms, is_of_member: false };
        self.links.insert(id, link);
        Ok(())
    }

    /// Closes a link without an event, as when the state machine requested it.
    pub(super) fn close(&mut self, id: LinkId) {
        if let Some(mut stream) = self.remove(id) {
            // Try to send the final frames, such as a FAIL.
            let _ = stream.flush();
        }
    }

    fn remove(&mut self, id: LinkId) -> Option<Stream> {
        let mut link = self.links.remove(&id)?;
        self.by_token.remove(&link.token);
        self.inbound -= usize::from(id.is_inbound());
        let _ = self.registry.deregister(&mut link.stream.socket);
        self.held.retain(|(_, held, _)| *held != id);
        Some(link.stream)
    }

    fn lose(&mut self, id: LinkId, gone: &Disconnect, events: &mut VecDeque<Event>) {
        let Some(connecting) = self.links.get(&id).map(|link| link.connecting) else { return };
        self.close(id);
        events.push_back(if connecting {
            Event::ConnectFailed { link: id, refused: gone.is_refused() }
        } else {
            Event::Closed { link: id, reset: gone.is_by_peer() }
        });
    }

    /// Completes a line of CLUSTER LINKS.
    pub(super) fn fill_in(&self, line: &mut LinkLine) {
        if let Some(link) = self.links.get(&line.link) {
            line.send_buffer_allocated = link.stream.outbox_allocated() as u64;
            line.send_buffer_used = link.stream.outbox_used() as u64;
            line.events = if link.stream.is_flushed() { "r" } else { "rw" };
        }
    }

    /// Sends a frame now, or once its ticket is durable.
    pub(super) fn send(
        &mut self,
        id: LinkId,
        frame: Arc<[u8]>,
        after: Option<Ticket>,
        durable: Ticket,
        events: &mut VecDeque<Event>,
    ) {
        match after {
            Some(ticket) if ticket > durable => self.held.push_back((ticket, id, frame)),
            _ => self.queue(id, &frame, events),
        }
    }

    /// Sends what waited for this ticket or one before it.
    pub(super) fn release(&mut self, durable: Ticket, events: &mut VecDeque<Event>) {
        let waiting = std::mem::take(&mut self.held);
        for (ticket, id, frame) in waiting {
            if ticket <= durable {
                self.queue(id, &frame, events);
            } else {
                self.held.push_back((ticket, id, frame));
            }
        }
    }

    fn queue(&mut self, id: LinkId, frame: &[u8], events: &mut VecDeque<Event>) {
        let Some(link) = self.links.get_mut(&id) else { return };
        let waiting = link.stream.outbox_used();
        let is_message = bus::is_published(frame);
        if is_message && waiting + frame.len() > UNREAD_WITH_MESSAGES_MAX {
            tracing::debug!(
                "Dropped a message to {}: the node is reading too slowly.",
                link.stream.peer_ip
            );
            self.shared.bus.outgoing.lose();
            return;
        }
        let queued = link.stream.queue(frame);
        let is_early = waiting / GATHERED_BYTES == (waiting + frame.len()) / GATHERED_BYTES;
        if is_message && queued.is_ok() && is_early {
            self.unwritten.insert(id);
            return;
        }
        self.write(id, queued, events);
    }

    /// Flushes this turn's Pub/Sub messages together. One write each would be too costly.
    pub(super) fn flush_messages(&mut self, events: &mut VecDeque<Event>) {
        for id in std::mem::take(&mut self.unwritten) {
            self.write(id, Ok(()), events);
        }
    }

    fn write(&mut self, id: LinkId, queued: Result<(), Disconnect>, events: &mut VecDeque<Event>) {
        let Some(link) = self.links.get_mut(&id) else { return };
        let sent = match queued {
            Ok(()) if link.connecting => Ok(()),
            Ok(()) => link.stream.flush(),
            Err(gone) => Err(gone),
        };
        let limit = self.shared.config.load().size(Name::ClusterLinkSendbufLimit);
        if sent.is_ok() && limit > 0 && link.stream.outbox_used() > limit {
            tracing::warn!(
                "Closed the bus link to {}: its send buffer exceeded cluster-link-sendbuf-limit.",
                link.stream.peer_ip
            );
            self.close(id);
            events.push_back(Event::Overflowed { link: id });
            return;
        }
        if let Err(gone) = sent {
            tracing::debug!("The bus link to {} closed: {gone}.", link.stream.peer_ip);
            self.lose(id, &gone, events);
        }
    }

    /// Handles a poll event of a link's socket.
    pub(super) fn on_socket(
        &mut self,
        token: Token,
        readable: bool,
        writable: bool,
        events: &mut VecDeque<Event>,
    ) {
        let Some(id) = self.by_token.get(&token).copied() else { return };
        if writable || readable {
            self.on_connected(id, events);
        }
        if writable
            && let Some(link) = self.links.get_mut(&id)
            && !link.connecting
            && let Err(gone) = link.stream.flush()
        {
            // Process what arrived before the disconnect.
            self.read(id, events);
            self.lose(id, &gone, events);
            return;
        }
        if readable {
            self.read(id, events);
        }
    }

    fn on_connected(&mut self, id: LinkId, events: &mut VecDeque<Event>) {
        let Some(link) = self.links.get_mut(&id).filter(|link| link.connecting) else { return };
        if let Some(gone) = link.stream.connect_error() {
            self.lose(id, &gone, events);
            return;
        }
        // A wake-up without an error and without a peer: the connect is still under way.
        if link.stream.socket.peer_addr().is_err() {
            return;
        }
        let Ok(local) = link.stream.socket.local_addr() else { return };
        link.connecting = false;
        events.push_back(Event::Connected { link: id, local_ip: local.ip().to_canonical() });
    }

    /// Records, after a packet, whether the peer is a member.
    pub(super) fn note_member(&mut self, id: LinkId, node: &Node) {
        if let Some(link) = self.links.get_mut(&id).filter(|link| !link.is_of_member) {
            link.is_of_member = node.is_of_member(id);
        }
    }

    fn read(&mut self, id: LinkId, events: &mut VecDeque<Event>) {
        if !self.secure_accepted(id, events) {
            return;
        }
        let Some(link) = self.links.get_mut(&id).filter(|link| !link.connecting) else { return };
        let left = link.stream.read();
        let is_of_member = link.is_of_member;
        if !is_of_member && self.divert_gateway(id, left.is_ok(), events) {
            return;
        }
        let Some(link) = self.links.get_mut(&id) else { return };
        let bytes_max = if is_of_member { FRAME_BYTES_MAX } else { UNKNOWN_PEER_FRAME_BYTES_MAX };
        let cut = cut_frames(&mut link.stream.inbox, bytes_max, |frame| {
            if self.dropped.is_none() || bus::frame_type(frame) != self.dropped {
                events.push_back(Event::Packet { link: id, frame: frame.to_vec() });
            }
        });
        let waiting = link.stream.inbox.len();
        // Frames before an oversized one may identify a member, so decide in the next turn.
        let judged = cut.sane || (cut.frames > 0 && !is_of_member && left.is_ok());
        let greedy =
            !is_of_member && waiting > UNKNOWN_PEER_BYTES_FREE && self.unknown_peers_are_greedy();
        if !judged || greedy {
            // The framing is lost, and the next frame cannot be found.
            let why = if greedy {
                "sent too much data before identifying itself"
            } else {
                "sent an invalid frame"
            };
            if let Some(link) = self.links.get(&id) {
                tracing::debug!("Closed the bus link to {}: the peer {why}.", link.stream.peer_ip);
            }
            self.close(id);
            events.push_back(Event::Closed { link: id, reset: false });
            return;
        }
        match left {
            Ok(ReadStatus::Nothing) if cut.sane => {}
            Ok(_) => self.unfinished.push(id),
            Err(gone) => self.lose(id, &gone, events),
        }
    }

    /// True if non-members together exceed the limit on incomplete frames.
    fn unknown_peers_are_greedy(&self) -> bool {
        let unknown_peers = self.links.values().filter(|link| !link.is_of_member);
        unknown_peers.map(|link| link.stream.inbox.len()).sum::<usize>() > UNKNOWN_PEERS_BYTES_MAX
    }

    /// True when some link has more to read without a new event.
    pub(super) fn has_unfinished(&self) -> bool {
        !self.unfinished.is_empty()
    }

    /// Continues reading the links that used up their budget in the last turn.
    pub(super) fn read_unfinished(&mut self, events: &mut VecDeque<Event>) {
        for id in std::mem::take(&mut self.unfinished) {
            self.read(id, events);
        }
    }

    /// Closes inbound links of non-members that have timed out.
    pub(super) fn drop_unauthenticated(
        &mut self,
        now_ms: u64,
        node: &Node,
        events: &mut VecDeque<Event>,
    ) {
        let overdue: Vec<LinkId> = self
            .links
            .iter()
            .filter(|(id, link)| id.is_inbound() && !link.is_of_member)
            .filter(|(_, link)| now_ms.saturating_sub(link.opened_ms) > UNKNOWN_PEER_TIMEOUT_MS)
            .map(|(id, _)| *id)
            .collect();
        for id in overdue {
            // A joining node may have become a member since its last packet.
            self.note_member(id, node);
            if self.links.get(&id).is_some_and(|link| !link.is_of_member) {
                self.close(id);
                events.push_back(Event::Closed { link: id, reset: false });
            }
        }
    }
}

struct Cut {
    frames: u64,
    sane: bool,
}

fn cut_frames(inbox: &mut Vec<u8>, bytes_max: usize, mut hear: impl FnMut(&[u8])) -> Cut {
    let (mut start, mut frames, mut sane) = (0, 0, true);
    loop {
        let rest = inbox.get(start..).unwrap_or_default();
        match bus::frame_len(rest) {
            Ok(Some(len)) if len == 0 || len > bytes_max => sane = false,
            Ok(Some(len)) => {
                if let Some(frame) = rest.get(..len) {
                    hear(frame);
                    frames += 1;
                    start += len;
                    continue;
                }
            }
            Ok(None) => {}
            Err(_) => sane = false,
        }
        break;
    }
    inbox.drain(..start);
    if inbox.is_empty() {
        inbox.shrink_to(64 * 1024);
    }
    Cut { frames, sane }
}
