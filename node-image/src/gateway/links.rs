//! The sockets of the gateway's links: dialling the nodes, reading and writing.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::sync::Arc;

use mio::event::Event;
use mio::{Interest, Token};

use super::event_loop::{Context, FIRST_LINK};
use crate::config::Name;
use crate::net::tls::server_name;
use crate::net::transport::{Socket, connect_from};

/// Reads of one link in one turn.
const READS_MAX: usize = 16;

/// Replies in a link's socket must be taken whatever memory is left, and the kernel would let them
/// grow to tens of megabytes. It doubles this size.
const RECEIVE_BYTES: usize = 512 * 1024;

/// The longest pause between two attempts to reach an address.
const REDIAL_MS_MAX: u64 = 500;

struct Connection {
    socket: Socket,
    address: SocketAddr,
    is_readable: bool,
    has_ended: bool,
    is_writable: bool,
}

/// What is known of an address that is a seed's or a peer's.
#[derive(Default)]
struct Address {
    /// The node that has answered there last. It may have a link by another address.
    node_id: String,
    failures: u64,
    dial_ms: u64,
    /// The last failure, which is logged only once.
    failure: String,
}

#[derive(Default)]
pub(super) struct Links {
    connections: BTreeMap<usize, Connection>,
    addresses: BTreeMap<SocketAddr, Address>,
}

impl Links {
    pub(super) fn is_busy(&self) -> bool {
        self.connections.values().any(|connection| connection.is_readable)
    }

    /// Connects to the peers of the linked nodes. A seed may be a second address of a linked node,
    /// so seeds are tried only with `needs_seeds`.
    pub(super) fn dial(&mut self, cx: &mut Context, needs_seeds: bool) {
        let seeds = cx.discovery.seeds.load_full();
        let mut wanted: BTreeMap<_, _> = seeds.iter().map(|seed| (*seed, String::new())).collect();
        let peers = cx.gateway.missing_peers().into_iter();
        let missing: BTreeMap<_, _> =
            peers.filter_map(|peer| Some((peer.address?, peer.hostname))).collect();
        wanted.extend(missing.clone());
        let mut linked = Vec::new();
        for (link, connection) in &self.connections {
            wanted.remove(&connection.address);
            let Some(node_id) = cx.gateway.node_of(*link) else { continue };
            let known = self.addresses.entry(connection.address).or_default();
            if known.node_id != node_id || known.failures > 0 {
                tracing::info!("Linked to the node {node_id} at {}.", connection.address);
                *known = Address { node_id: node_id.to_owned(), ..Address::default() };
            }
            linked.push(node_id.to_owned());
        }
        let is_open = |at: &SocketAddr| self.connections.values().any(|one| one.address == *at);
        self.addresses.retain(|address, _| wanted.contains_key(address) || is_open(address));
        for (address, hostname) in wanted {
            let known = self.addresses.entry(address).or_default();
            // A second link to a node would replace the first.
            let is_wanted =
                missing.contains_key(&address) || needs_seeds && !linked.contains(&known.node_id);
            if known.dial_ms <= cx.now_ms && is_wanted {
                let is_other_turn = known.failures % 2 == 1 && cx.config.yes(Name::TlsTransition);
                let is_secured = cx.config.yes(Name::TlsCluster) != is_other_turn;
                if let Err(error) = self.connect(cx, address, &hostname, is_secured) {
                    self.on_failure(cx, address, &error.to_string());
                }
            }
        }
    }

    fn connect(
        &mut self,
        cx: &mut Context,
        address: SocketAddr,
        hostname: &str,
        is_secured: bool,
    ) -> io::Result<()> {
        let tcp = connect_from(address, cx.config.text(Name::BindSourceAddr).parse().ok())?;
        tcp.set_nodelay(true)?;
        socket2::SockRef::from(&tcp).set_recv_buffer_size(RECEIVE_BYTES)?;
        let mut socket = match cx.discovery.tls.contexts().filter(|_| is_secured) {
            Some(tls) => {
                Socket::opened(tcp, Arc::clone(&tls.client), server_name(hostname, address.ip()))?
            }
            None => Socket::Plain(tcp),
        };
        let link = cx.gateway.add_link(cx.discovery.secret.load().to_string());
        let interest = Interest::READABLE | Interest::WRITABLE;
        let registered =
            cx.poll.registry().register(&mut socket, Token(FIRST_LINK + link), interest);
        registered.inspect_err(|_| cx.gateway.remove_link(link, false))?;
        let connection = Connection {
            socket,
            address,
            is_readable: false,
            has_ended: false,
            is_writable: false,
        };
        self.connections.insert(link, connection);
        Ok(())
    }

    pub(super) fn on_event(&mut self, link: usize, event: &Event) {
        if let Some(connection) = self.connections.get_mut(&link) {
            connection.has_ended |= event.is_read_closed() || event.is_error();
            connection.is_readable |= event.is_readable() || connection.has_ended;
            connection.is_writable |= event.is_writable();
        }
    }

    pub(super) fn read(&mut self, cx: &mut Context) {
        let mut ended = Vec::new();
        for (link, connection) in self.connections.iter_mut().filter(|(_, one)| one.is_readable) {
            ended.extend(connection.read(cx, *link).err().map(|error| (*link, error)));
        }
        for (link, error) in ended {
            // A reset may have discarded the node's last frames.
            let is_complete = error.kind() == ErrorKind::UnexpectedEof;
            self.close(cx, link, is_complete, &error.to_string());
        }
    }

    /// After a failure, the link is read to its end first, for the node's last replies.
    pub(super) fn flush(&mut self, cx: &mut Context) {
        for (link, connection) in self.connections.iter_mut().filter(|(_, one)| one.is_writable) {
            if connection.write(cx, *link).is_err() {
                (connection.is_readable, connection.has_ended) = (true, true);
                connection.is_writable = false;
            }
        }
    }

    pub(super) fn expire(&mut self, cx: &mut Context, link: usize) {
        self.close(cx, link, false, "it is silent, or has been replaced");
    }

    fn close(&mut self, cx: &mut Context, link: usize, is_complete: bool, reason: &str) {
        let Some(connection) = self.connections.remove(&link) else { return };
        if let Some(node_id) = cx.gateway.node_of(link) {
            let known = Address { node_id: node_id.to_owned(), ..Address::default() };
            self.addresses.insert(connection.address, known);
        }
        self.on_failure(cx, connection.address, reason);
        cx.gateway.remove_link(link, is_complete);
    }

    fn on_failure(&mut self, cx: &Context, address: SocketAddr, reason: &str) {
        let known = self.addresses.entry(address).or_default();
        known.dial_ms = cx.now_ms + (100 * known.failures).min(REDIAL_MS_MAX);
        known.failures += 1;
        if known.failure != reason && known.failures < 10 {
            tracing::warn!("No link to the node at {address}: {reason}");
            reason.clone_into(&mut known.failure);
        }
    }
}

impl Connection {
    fn read(&mut self, cx: &mut Context, link: usize) -> io::Result<()> {
        for _ in 0..READS_MAX {
            let count = match self.socket.read(&mut cx.scratch) {
                Ok(0) => {
                    return Err(io::Error::new(
                        ErrorKind::UnexpectedEof,
                        "it has closed the connection",
                    ));
                }
                Ok(count) => count,
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) if error.kind() == ErrorKind::WouldBlock && !self.has_ended => 0,
                Err(error) => return Err(error),
            };
            if count > 0 {
                let bytes = cx.scratch.get(..count).unwrap_or_default();
                cx.gateway.on_link_bytes(link, bytes).map_err(io::Error::other)?;
                cx.memory.on_moved(count);
            }
            if count == 0 || !self.has_ended && self.socket.is_drained_by(count, cx.scratch.len()) {
                self.is_readable = false;
                break;
            }
        }
        Ok(())
    }

    fn write(&mut self, cx: &mut Context, link: usize) -> io::Result<()> {
        loop {
            let output = cx.gateway.link_output(link);
            if output.is_empty() {
                return self.socket.push();
            }
            let len = output.len();
            match self.socket.write(output) {
                Ok(count) => cx.gateway.on_link_written(link, count),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    self.is_writable = false;
                    return Ok(());
                }
                Err(error) => {
                    // TLS may have sent some of it.
                    cx.gateway
                        .on_link_written(link, if self.socket.is_secured() { len } else { 0 });
                    return Err(error);
                }
            }
        }
    }
}
