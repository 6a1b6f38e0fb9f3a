//! The sockets of the gateway's clients.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::sync::Arc;

use holdfast_gateway::Closing;
use mio::event::Event;
use mio::net::{TcpListener, TcpStream};
use mio::{Interest, Token};

use super::event_loop::Context;
use super::memory;
use crate::config::Name;
use crate::net::transport::Socket;
use crate::server::accept::set_socket_options;

/// Connections that are accepted in one turn.
const ACCEPTS_MAX: usize = 256;

/// How long the input of a closed client is discarded. Closing a socket with unread input resets
/// the connection, which could destroy the last replies.
const LINGER_MS: u64 = 1000;

/// In a drain, that lasts until the client has been quiet for this long. It may be reading earlier
/// replies from the sockets' buffers, and send a request for each.
const QUIET_MS: u64 = 10_000;

/// A client that was sent more than this may have replies in this host's send buffer, however long
/// it has been quiet. Its socket stays until it closes, or the drain ends.
const SURELY_RECEIVED_BYTES: u64 = 16 * 1024;

struct Connection {
    socket: Socket,
    /// The peer is not on this host, and `protected-mode` is on.
    needs_password: bool,
    /// The gateway has its certificate, or it needs none.
    is_started: bool,
    /// The socket may have input, for which no new event will come.
    is_readable: bool,
    /// It is in [`Clients::to_read`].
    is_queued: bool,
    /// The peer has closed its side.
    has_ended: bool,
    is_writable: bool,
    /// What the gateway knows of the socket's buffers.
    socket_bytes: usize,
    /// When it last sent or took some bytes.
    active_ms: u64,
    sent_bytes: u64,
}

#[derive(Default)]
pub(super) struct Clients {
    connections: Vec<Option<Connection>>,
    count: usize,
    to_read: Vec<usize>,
    /// Those whose socket has become writable again, or has failed.
    to_flush: Vec<usize>,
    /// When each closed client's socket is dropped.
    lingering: BTreeMap<usize, u64>,
}

impl Clients {
    pub(super) fn len(&self) -> usize {
        self.count
    }

    pub(super) fn is_busy(&self) -> bool {
        !self.to_read.is_empty()
    }

    /// Returns true if more connections are waiting.
    pub(super) fn accept(&mut self, cx: &mut Context, listeners: &[(TcpListener, bool)]) -> bool {
        let mut has_more = false;
        for (listener, is_secured) in listeners {
            let accepted = std::iter::from_fn(|| listener.accept().ok()).take(ACCEPTS_MAX);
            let count = accepted.map(|(tcp, peer)| self.add(cx, tcp, peer, *is_secured)).count();
            has_more |= count == ACCEPTS_MAX;
        }
        has_more
    }

    fn add(&mut self, cx: &mut Context, mut tcp: TcpStream, peer: SocketAddr, is_secured: bool) {
        let is_full = self.count >= cx.config.size(Name::Maxclients);
        if is_full || !cx.memory.has_room(is_secured) {
            const TOO_MANY: &[u8] = b"-ERR max number of clients reached\r\n";
            if !is_secured {
                let _ = tcp.write(if is_full { TOO_MANY } else { memory::FULL });
            }
            return;
        }
        set_socket_options(&cx.config, &tcp);
        let text = |at: SocketAddr| SocketAddr::new(at.ip().to_canonical(), at.port()).to_string();
        let local = tcp.local_addr().map_or_default(text);
        let socket = match cx.discovery.tls.contexts() {
            _ if !is_secured => Some(Socket::Plain(tcp)),
            tls => tls.and_then(|tls| Socket::accepted(tcp, Arc::clone(&tls.server)).ok()),
        };
        let Some(mut socket) = socket else { return };
        let index = cx.gateway.add_client(text(peer), local);
        let interest = Interest::READABLE | Interest::WRITABLE;
        if cx.poll.registry().register(&mut socket, Token(index), interest).is_err() {
            return cx.gateway.remove_client(index);
        }
        let is_remote = !peer.ip().to_canonical().is_loopback();
        let mut connection = Connection {
            socket,
            needs_password: is_remote && cx.config.yes(Name::ProtectedMode),
            is_started: false,
            is_readable: false,
            is_queued: false,
            has_ended: false,
            is_writable: true,
            socket_bytes: 0,
            sent_bytes: 0,
            active_ms: 0,
        };
        cx.gateway.set_connection_bytes(cx.memory.add_connection(is_secured));
        connection.start(cx, index);
        self.connections.resize_with(self.connections.len().max(index + 1), || None);
        if let Some(free) = self.connections.get_mut(index) {
            *free = Some(connection);
        }
        self.count += 1;
    }

    pub(super) fn on_event(&mut self, index: usize, event: &Event) {
        let Some(Some(connection)) = self.connections.get_mut(index) else { return };
        connection.has_ended |= event.is_read_closed() || event.is_error();
        if event.is_readable() || connection.has_ended {
            connection.is_readable = true;
            if !std::mem::replace(&mut connection.is_queued, true) {
                self.to_read.push(index);
            }
        }
        if event.is_writable() && !std::mem::replace(&mut connection.is_writable, true) {
            self.to_flush.push(index);
        }
    }

    /// Reads once from each client that has input, so that one that floods gets no more turns.
    pub(super) fn read(&mut self, cx: &mut Context) {
        let count = self.to_read.len();
        for position in 0..count {
            let Some(index) = self.to_read.get(position).copied() else { break };
            let Some(Some(connection)) = self.connections.get_mut(index) else { continue };
            let is_lingering = self.lingering.contains_key(&index);
            // The end comes after the input, and a blocked command must not outlive it.
            let is_wanted = is_lingering || connection.has_ended || cx.gateway.wants_input(index);
            let room =
                if is_wanted { cx.gateway.input_room(index, connection.has_ended) } else { 0 };
            let is_open = room == 0 || connection.read(cx, index, room);
            connection.is_queued = room > 0 && connection.is_readable;
            if !is_open || is_lingering && connection.has_ended && !connection.is_readable {
                self.remove(cx, index);
            } else if connection.is_queued {
                self.to_read.push(index);
            }
        }
        self.to_read.drain(..count);
    }

    pub(super) fn flush(&mut self, cx: &mut Context) {
        while let Some(index) = self.to_flush.pop().or_else(|| cx.gateway.next_changed_client()) {
            let Some(Some(connection)) = self.connections.get_mut(index) else { continue };
            let is_open = connection.write(cx, index);
            let is_sent = cx.gateway.client_output(index).is_empty();
            match cx.gateway.closing(index) {
                closing @ (None | Some(Closing::AfterOutput))
                    if is_open && (closing.is_none() || !(connection.is_writable && is_sent)) =>
                {
                    if connection.is_readable
                        && !connection.is_queued
                        && (connection.has_ended || cx.gateway.wants_input(index))
                    {
                        connection.is_queued = true;
                        self.to_read.push(index);
                    }
                }
                Some(Closing::AfterOutput) if is_open && !connection.has_ended => {
                    self.lingering.entry(index).or_insert_with(|| {
                        connection.socket.end_output();
                        cx.now_ms + LINGER_MS
                    });
                    self.to_read.extend(connection.is_readable.then_some(index));
                }
                _ => self.remove(cx, index),
            }
        }
    }

    /// The kernel reports room in a socket only after megabytes have left. A slow reader shows
    /// before its idle timeout only if its socket is tried again.
    pub(super) fn retry_full_sockets(&mut self, cx: &Context) {
        let quiet_ms = cx.config.size(Name::Timeout) as u64 * 1000 / 2;
        if quiet_ms == 0 {
            return;
        }
        for (index, connection) in self.connections.iter_mut().enumerate() {
            if let Some(it) = connection.as_mut().filter(|it| cx.now_ms >= it.active_ms + quiet_ms)
                && !std::mem::replace(&mut it.is_writable, true)
            {
                self.to_flush.push(index);
            }
        }
    }

    pub(super) fn end_lingering(&mut self, cx: &mut Context, is_draining: bool) {
        let may_be_reading = |index: &usize| {
            let connection = self.connections.get(*index).and_then(Option::as_ref);
            is_draining
                && connection.is_some_and(|it| {
                    cx.now_ms < it.active_ms + QUIET_MS || it.sent_bytes > SURELY_RECEIVED_BYTES
                })
        };
        let over = self.lingering.iter().filter(|(_, until_ms)| **until_ms <= cx.now_ms);
        let over: Vec<usize> =
            over.map(|(index, _)| *index).filter(|it| !may_be_reading(it)).collect();
        over.into_iter().for_each(|index| self.remove(cx, index));
    }

    fn remove(&mut self, cx: &mut Context, index: usize) {
        if let Some(mut connection) = self.connections.get_mut(index).and_then(Option::take) {
            connection.socket.say_goodbye();
            self.lingering.remove(&index);
            self.count -= 1;
            cx.gateway.remove_client(index);
            let is_secured = connection.socket.is_secured();
            cx.gateway.set_connection_bytes(cx.memory.remove_connection(is_secured));
        }
    }
}

impl Connection {
    fn start(&mut self, cx: &mut Context, index: usize) {
        if !self.is_started && !self.socket.is_opening() {
            self.is_started = true;
            let certificate = self.socket.take_certificate().unwrap_or_default();
            cx.gateway.start_client(index, certificate, self.needs_password);
        }
    }

    fn report_buffers(&mut self, cx: &mut Context, index: usize) {
        let bytes = self.socket.buffered_bytes();
        if std::mem::replace(&mut self.socket_bytes, bytes) != bytes {
            cx.gateway.set_socket_bytes(index, bytes);
        }
    }

    /// Reads at most `room` bytes. Returns false if the connection has failed.
    fn read(&mut self, cx: &mut Context, index: usize, room: usize) -> bool {
        let room = room.min(cx.scratch.len());
        let result = self.socket.read(cx.scratch.get_mut(..room).unwrap_or_default());
        self.report_buffers(cx, index);
        // Records of a handshake may be waiting for room.
        self.is_writable &= !self.socket.holds_back();
        self.start(cx, index);
        match result {
            Ok(0) => {
                (self.is_readable, self.has_ended) = (false, true);
                cx.gateway.on_client_end(index);
            }
            Ok(count) => {
                self.is_readable = self.has_ended || !self.socket.is_drained_by(count, room);
                self.active_ms = cx.now_ms;
                cx.gateway.on_client_bytes(index, cx.scratch.get(..count).unwrap_or_default());
                cx.memory.on_moved(count);
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => self.is_readable = false,
            Err(error) => return error.kind() == ErrorKind::Interrupted,
        }
        true
    }

    /// Writes until the output is empty or the socket is full. Returns false if that has failed.
    fn write(&mut self, cx: &mut Context, index: usize) -> bool {
        // More output can come of making room. It waits for the next call.
        let mut left = cx.gateway.client_output(index).len();
        while self.is_writable && left > 0 {
            match self.socket.write(cx.gateway.client_output(index)) {
                Ok(count) => {
                    (left, self.active_ms) = (left.saturating_sub(count), cx.now_ms);
                    self.sent_bytes += count as u64;
                    cx.gateway.on_client_written(index, count);
                    cx.memory.on_moved(count);
                    left = left.min(cx.gateway.client_output(index).len());
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => self.is_writable = false,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) => return false,
            }
        }
        let is_open = !self.is_writable || self.socket.push().is_ok();
        self.is_writable &= !self.socket.holds_back();
        self.report_buffers(cx, index);
        is_open
    }
}
