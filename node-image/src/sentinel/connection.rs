//! One socket of the Sentinel port, with its buffers.
//!
//! The port serves plaintext and TLS, because clients know one port number for Sentinel. The first
//! byte decides. Nothing is read while replies are unsent, so a peer that does not read holds only
//! a few of them.

use std::io::{self, ErrorKind, Read};
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::Millis;
use mio::net::TcpStream;
use mio::{Interest, Registry, Token};
use socket2::{SockRef, TcpKeepalive};

use super::report::Event;
use super::session::{Context, Session};
use crate::config::{Config, Name};
use crate::net::tls::Tls;
use crate::net::transport::{Socket, write_some};

/// The first byte of a TLS handshake. No RESP request begins with it.
const TLS_HANDSHAKE: u8 = 0x16;
const READ_BYTES: usize = 1024;
/// Reads and writes of one connection in a turn.
const STEPS_A_TURN: usize = 8;
/// A subscriber that leaves more than this unread is closed.
const UNSENT_BYTES_MAX: usize = 16 * 1024;
/// The kernel's buffers count toward the pod's memory too.
const SOCKET_BUFFER_BYTES: usize = 8 * 1024;
/// A connection that has sent no request within this time is closed.
const FIRST_REQUEST_MS: u64 = 10_000;
const KEEPALIVE: Duration = Duration::from_secs(60);

/// The state of a connection after its turn.
pub(super) enum Progress {
    /// The poller reports when it can continue.
    Waiting,
    /// It needs another turn.
    Unfinished,
    Ended,
}

pub(super) struct Connection {
    pub(super) session: Session,
    socket: Socket,
    /// Its first byte has not arrived yet.
    is_new: bool,
    opened: Millis,
    input: Vec<u8>,
    output: Vec<u8>,
}

impl Connection {
    pub(super) fn open(
        mut socket: TcpStream,
        token: Token,
        registry: &Registry,
        now: Millis,
    ) -> io::Result<Self> {
        socket.set_nodelay(true)?;
        let options = SockRef::from(&socket);
        options.set_send_buffer_size(SOCKET_BUFFER_BYTES)?;
        options.set_recv_buffer_size(SOCKET_BUFFER_BYTES)?;
        options.set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE))?;
        registry.register(&mut socket, token, Interest::READABLE | Interest::WRITABLE)?;
        Ok(Self {
            session: Session::new(token.0, socket.local_addr()?.ip()),
            socket: socket.into(),
            is_new: true,
            opened: now,
            input: Vec::new(),
            output: Vec::new(),
        })
    }

    /// Starts TLS if the client does. `None` if the node serves no clients of its kind.
    pub(super) fn detect_tls(mut self, config: &Config, tls: &Tls) -> Option<Self> {
        let (true, Socket::Plain(socket)) = (self.is_new, &self.socket) else { return Some(self) };
        let mut first = [0];
        match socket.peek(&mut first) {
            Ok(1) => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Some(self),
            _ => return None,
        }
        self.is_new = false;
        self.session.is_secured = first == [TLS_HANDSHAKE];
        if !self.has_client_port(config) {
            return None;
        }
        self.socket = match self.socket {
            Socket::Plain(socket) if self.session.is_secured => {
                Socket::accepted(socket, Arc::clone(&tls.contexts()?.server)).ok()?
            }
            socket => socket,
        };
        Some(self)
    }

    pub(super) fn serve(&mut self, context: &Context<'_>) -> Progress {
        if self.is_new {
            return Progress::Waiting;
        }
        for _ in 0..STEPS_A_TURN {
            if write_some(&mut self.socket, &mut self.output).is_err()
                || self.output.len() > UNSENT_BYTES_MAX
            {
                return Progress::Ended;
            }
            if !self.output.is_empty() || self.socket.holds_back() {
                return Progress::Waiting;
            }
            if self.session.is_ending() {
                self.socket.say_goodbye();
                return Progress::Ended;
            }
            self.output = self.session.serve(&mut self.input, context);
            if !self.output.is_empty() || self.session.is_ending() {
                continue;
            }
            let mut chunk = [0; READ_BYTES];
            match self.socket.read(&mut chunk) {
                Ok(0) => return Progress::Ended,
                Ok(count) => self.input.extend_from_slice(&chunk[..count]),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    self.input.shrink_to_fit();
                    return Progress::Waiting;
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) => return Progress::Ended,
            }
        }
        Progress::Unfinished
    }

    /// Queues an event for a subscriber. Returns whether there is something to send.
    pub(super) fn notify(&mut self, context: &Context<'_>, event: &Event) -> bool {
        let messages = self.session.messages(context, event);
        self.output.extend_from_slice(&messages);
        !messages.is_empty()
    }

    pub(super) fn may_stay(&self, config: &Config, now: Millis) -> bool {
        let is_in_time =
            self.session.last_request.is_some() || now.since(self.opened) < FIRST_REQUEST_MS;
        is_in_time && (self.is_new || self.has_client_port(config))
    }

    /// The lowest is closed to make room. Subscribers are idle by nature, and go last.
    pub(super) fn rank(&self) -> (bool, Millis) {
        (self.session.is_subscribed(), self.session.last_request.unwrap_or(self.opened))
    }

    fn has_client_port(&self, config: &Config) -> bool {
        config.int(if self.session.is_secured { Name::TlsPort } else { Name::Port }) != 0
    }
}
