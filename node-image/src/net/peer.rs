//! A blocking client connection to the other side of a migration.
//!
//! Connecting, sending and receiving all have timeouts.

use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_wire::resp::request::encode_into;
use holdfast_wire::resp::{Client, Value};
use rustls::{ClientConnection, StreamOwned};

use super::tls::{Contexts, server_name};
use crate::base::error_reply::ReplyKind;

/// Credentials for AUTH.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct Credentials {
    /// The user; empty for the default one.
    pub(crate) user: Vec<u8>,
    /// The password; without one no AUTH is sent.
    pub(crate) password: Option<Vec<u8>>,
    /// A password of the default user, tried if the first is refused.
    pub(crate) second: Option<Vec<u8>>,
}

/// Why the other side cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PeerError {
    /// The connection could not be established.
    #[error("failed to connect to {address}: {reason}")]
    Connect {
        /// Where.
        address: String,
        /// Why not.
        reason: String,
    },
    /// The connection broke or timed out. Sent requests may or may not have been executed.
    #[error("failed to communicate with the target: {0}")]
    Broken(String),
    /// The target replied with an error.
    #[error("the target replied with an error: {1}")]
    Refused(ReplyKind, String),
}

impl PeerError {
    pub(crate) fn refused(text: impl AsRef<[u8]>) -> Self {
        let text = text.as_ref();
        Self::Refused(ReplyKind::of(text), String::from_utf8_lossy(text).into_owned())
    }
}

/// A plaintext or TLS socket.
enum Stream {
    Plain(TcpStream),
    Secured(Box<StreamOwned<ClientConnection, TcpStream>>),
}

impl Stream {
    fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(socket) => socket,
            Self::Secured(secured) => &secured.sock,
        }
    }

    /// `name`: the host name that the other node announced, or the host given in the command.
    fn secured(socket: TcpStream, contexts: &Contexts, name: &str) -> io::Result<Self> {
        let ip = socket.peer_addr()?.ip();
        let config = Arc::clone(&contexts.client);
        let session = ClientConnection::new(config, server_name(name, ip));
        let session = session.map_err(io::Error::other)?;
        Ok(Self::Secured(Box::new(StreamOwned::new(session, socket))))
    }
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.read(buffer),
            Self::Secured(secured) => secured.read(buffer),
        }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.write(bytes),
            Self::Secured(secured) => secured.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(socket) => socket.flush(),
            Self::Secured(secured) => secured.flush(),
        }
    }
}

/// One connection.
pub(crate) struct Peer {
    client: Client<Stream>,
    timeout: Duration,
    db: Option<usize>,
}

impl Peer {
    /// Connects and authenticates. `timeout` is the timeout for connecting and for each reply.
    /// With `contexts` the connection uses TLS, and the certificate must be valid for `name`.
    pub(crate) fn open(
        (host, name): (&str, &str),
        port: u16,
        contexts: Option<&Contexts>,
        credentials: &Credentials,
        timeout: Duration,
    ) -> Result<Self, PeerError> {
        let failed = |error: io::Error| PeerError::Connect {
            address: format!("{host}:{port}"),
            reason: error.to_string(),
        };
        let address = address_of(host, port).map_err(failed)?;
        let stream = TcpStream::connect_timeout(&address, timeout)
            .and_then(|stream| stream.set_nodelay(true).map(|()| stream))
            .map_err(failed)?;
        let stream = match contexts {
            None => Stream::Plain(stream),
            Some(contexts) => {
                // The handshake happens within the first request.
                let timed = stream.set_read_timeout(Some(timeout));
                timed.map_err(failed)?;
                Stream::secured(stream, contexts, name).map_err(failed)?
            }
        };
        let mut peer = Self { client: Client::new(stream, 16 * 1024), timeout, db: None };
        peer.authenticate(credentials)?;
        Ok(peer)
    }

    /// Sends AUTH, if there is a password.
    pub(crate) fn authenticate(&mut self, credentials: &Credentials) -> Result<(), PeerError> {
        let Some(password) = &credentials.password else { return Ok(()) };
        let mut args: Vec<&[u8]> = vec![b"AUTH"];
        if !credentials.user.is_empty() {
            args.push(&credentials.user);
        }
        args.push(password);
        match (self.call(&args), &credentials.second) {
            (Err(PeerError::Refused(..)), Some(second)) => self.call(&[&b"AUTH"[..], second]),
            (answer, _) => answer,
        }
        .map(drop)
    }

    /// Sets the reply timeout.
    pub(crate) fn set_timeout(&mut self, timeout: Duration) {
        self.timeout = timeout;
    }

    /// Selects a database, unless it is selected already.
    pub(crate) fn select(&mut self, db: usize) -> Result<(), PeerError> {
        // A fresh connection is in database 0, and a cluster may refuse SELECT.
        if self.db.unwrap_or(0) != db {
            self.call(&["SELECT", &db.to_string()])?;
        }
        self.db = Some(db);
        Ok(())
    }

    /// One request; an error reply is an error.
    pub(crate) fn call<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Result<Value, PeerError> {
        let mut bytes = Vec::new();
        encode_into(&mut bytes, args);
        self.send(&bytes)?;
        match self.answer()? {
            Value::Error(text) => Err(PeerError::refused(text)),
            value => Ok(value),
        }
    }

    /// Sends requests that are already encoded; as many [`Peer::answer`]s follow.
    pub(crate) fn send(&mut self, bytes: &[u8]) -> Result<(), PeerError> {
        let broken = |error: io::Error| PeerError::Broken(error.to_string());
        self.client.stream().socket().set_write_timeout(Some(self.timeout)).map_err(broken)?;
        self.client.send(bytes).map_err(broken)
    }

    /// The next answer, error replies included.
    pub(crate) fn answer(&mut self) -> Result<Value, PeerError> {
        let answer = self.answer_until(Instant::now() + self.timeout)?;
        answer.ok_or_else(|| PeerError::Broken("timed out".to_owned()))
    }

    /// The next reply, or `None` if it has not arrived by `until`. The call can be repeated.
    pub(crate) fn answer_until(&mut self, until: Instant) -> Result<Option<Value>, PeerError> {
        self.answer_within(until, usize::MAX)
    }

    /// The length of the bulk string that has begun to arrive, or 0.
    pub(crate) fn announced_bytes(&self) -> usize {
        let digits = self.client.unread().strip_prefix(b"$").unwrap_or_default().iter();
        let digits = digits.map_while(|byte| char::from(*byte).to_digit(10));
        digits.fold(0, |sum: usize, digit| sum.saturating_mul(10).saturating_add(digit as usize))
    }

    pub(crate) fn reserve_announced(&mut self) {
        self.client.reserve(self.announced_bytes());
    }

    /// Like [`Peer::answer_until`], but also `None` once more than so many bytes are announced.
    pub(crate) fn answer_within(
        &mut self,
        until: Instant,
        bytes_max: usize,
    ) -> Result<Option<Value>, PeerError> {
        let broken = |reason: &str| PeerError::Broken(reason.to_owned());
        loop {
            match self.client.buffered_reply() {
                Ok(Some(value)) => return Ok(Some(value)),
                Ok(None) => {}
                Err(error) => return Err(PeerError::Broken(error.to_string())),
            }
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() || self.announced_bytes() > bytes_max {
                return Ok(None);
            }
            let read = self.client.stream().socket().set_read_timeout(Some(left));
            match read.and_then(|()| self.client.fill()) {
                Ok(0) => return Err(broken("the connection was closed")),
                Ok(_) => {}
                Err(error) => match error.kind() {
                    io::ErrorKind::Interrupted
                    | io::ErrorKind::WouldBlock
                    | io::ErrorKind::TimedOut => {}
                    _ => return Err(broken(&error.to_string())),
                },
            }
        }
    }
}

fn address_of(host: &str, port: u16) -> io::Result<SocketAddr> {
    if let Ok(ip) = host.parse::<IpAddr>() {
        return Ok(SocketAddr::new(ip, port));
    }
    let mut found = (host, port).to_socket_addrs()?;
    found.next().ok_or_else(|| io::Error::other("the host name does not resolve"))
}

/// Where keys go: host, port and credentials.
pub(crate) type Target = (String, u16, Credentials);
