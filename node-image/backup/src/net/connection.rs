//! A RESP connection that can also be polled, and read as raw bytes after PSYNC.

use std::io::{self, ErrorKind, Read};
use std::net::{Shutdown, TcpStream, ToSocketAddrs};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use holdfast_wire::resp::request::{LINE_BYTES_MAX, encode};
use holdfast_wire::resp::{Client, Value};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};

use super::keepalive::{self, Transport, Wire};
use super::topology::split_address;
use super::{Refusal, Requests};
use crate::error::{Error, Reason, Result, lock};
use crate::memory::{self, STEP_BYTES};

pub(crate) const READ_BYTES: usize = 128 << 10;

pub(crate) struct Tls {
    pub(crate) config: Arc<ClientConfig>,
    /// The name to verify. `None` stands for the peer's IP address.
    pub(crate) name: Option<String>,
}

/// Lets another thread end the calls that are blocked on some connections.
#[derive(Default)]
pub(crate) struct Sockets(Mutex<Vec<Weak<TcpStream>>>);

impl Sockets {
    pub(crate) fn add(&self, connection: &Connection) {
        let mut all = lock(&self.0);
        all.retain(|socket| socket.strong_count() > 0);
        all.push(Arc::downgrade(&connection.client.stream().socket));
    }

    pub(crate) fn disconnect(&self) {
        for socket in lock(&self.0).drain(..).filter_map(|socket| socket.upgrade()) {
            // The peer may have closed it already.
            let _ = socket.shutdown(Shutdown::Both);
        }
    }
}

pub(crate) struct Connection {
    pub(crate) address: String,
    /// The reason of this connection's errors.
    reason: Reason,
    client: Client<SharedStream>,
}

/// The stream that a connection shares with its keepalive thread.
struct SharedStream {
    socket: Arc<TcpStream>,
    wire: Arc<Mutex<Wire>>,
    /// Whether the next read may block.
    may_wait: bool,
}

impl Read for SharedStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        // The lock also keeps a keepalive from meeting a socket that does not block.
        let transport = &mut lock(&self.wire).transport;
        if self.may_wait {
            return transport.read(buffer);
        }
        let result = self.socket.set_nonblocking(true).and_then(|()| transport.read(buffer));
        self.socket.set_nonblocking(false).and(result)
    }
}

pub(crate) fn text(value: &Value) -> String {
    String::from_utf8_lossy(value.as_bytes().unwrap_or_default()).into_owned()
}

fn connect(
    address: &str,
    tls: Option<Tls>,
    timeout: Duration,
) -> io::Result<(TcpStream, Box<dyn Transport>)> {
    let mut socket = Err(io::Error::other("the name has no address"));
    for one in split_address(address).ok_or(ErrorKind::InvalidInput)?.to_socket_addrs()? {
        socket = socket.or_else(|_| TcpStream::connect_timeout(&one, timeout));
    }
    let socket = socket?;
    socket.set_nodelay(true)?;
    let Some(Tls { config, name }) = tls else {
        return Ok((socket.try_clone()?, Box::new(socket)));
    };
    let name = match name {
        Some(name) => ServerName::try_from(name).map_err(io::Error::other)?,
        None => socket.peer_addr()?.ip().into(),
    };
    let session = ClientConnection::new(config, name).map_err(io::Error::other)?;
    Ok((socket.try_clone()?, Box::new(StreamOwned::new(session, socket))))
}

impl Connection {
    pub(crate) fn open(
        address: &str,
        tls: Option<Tls>,
        timeout: Duration,
        reason: Reason,
    ) -> Result<Self> {
        let (socket, transport) = connect(address, tls, timeout)
            .map_err(|error| reason.error(format!("failed to connect to {address}: {error}")))?;
        let (socket, wire) = (Arc::new(socket), Arc::new(Mutex::new(Wire::new(transport))));
        let client = Client::new(SharedStream { socket, wire, may_wait: true }, READ_BYTES);
        let connection = Self { address: address.to_owned(), reason, client };
        connection.set_timeout(timeout)?;
        Ok(connection)
    }

    pub(crate) fn set_timeout(&self, timeout: Duration) -> Result {
        let socket = &self.client.stream().socket;
        let set = socket.set_read_timeout(Some(timeout));
        set.and(socket.set_write_timeout(Some(timeout))).map_err(|error| self.error(error))
    }

    pub(crate) fn error(&self, why: impl std::fmt::Display) -> Error {
        self.reason.error(format!("{}: {why}", self.address))
    }

    /// Sends this request whenever the connection is idle, and discards its replies.
    pub(crate) fn keep_alive(&self, request: &[&str]) -> Result {
        keepalive::start(self.wire(), encode(request), true).map_err(|error| self.error(error))
    }

    /// The same for a connection that carries a stream. Its reader gets any replies.
    pub(crate) fn keep_stream_alive(&self, bytes: &[u8]) -> Result {
        keepalive::start(self.wire(), bytes.to_vec(), false).map_err(|error| self.error(error))
    }

    /// Sends whole requests.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> Result {
        let mut count = 0;
        Requests::default().feed(bytes, |_, _| {
            count += 1;
            Ok(())
        })?;
        lock(self.wire()).write(bytes, count).map_err(|error| self.error(error))
    }

    pub(crate) fn send<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Result {
        lock(self.wire()).write(&encode(args), 1).map_err(|error| self.error(error))
    }

    /// A request whose error reply is an error.
    pub(crate) fn call<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Result<Value> {
        self.send(args)?;
        self.success()
    }

    /// A request that the peer may refuse.
    pub(crate) fn try_call<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Result<Value> {
        self.send(args)?;
        self.reply()
    }

    /// The next reply, unless it is an error.
    pub(crate) fn success(&mut self) -> Result<Value> {
        let reply = self.reply()?;
        self.check(reply)
    }

    pub(crate) fn check(&self, reply: Value) -> Result<Value> {
        let Value::Error(_) = reply else { return Ok(reply) };
        let why = text(&reply);
        // An unknown command is repeated with its arguments, which may be a password.
        let error =
            self.error(why.split(", with args").next().unwrap_or_default().trim_end_matches('.'));
        match Refusal::parse(&why) {
            Refusal::NotLoggedIn | Refusal::NoPermission => Reason::AccessDenied
                .fail(format!("{error}; check the user, its password and its ACL rules")),
            Refusal::OutOfMemory => Err(self.out_of_memory()),
            _ => Err(error),
        }
    }

    pub(crate) fn out_of_memory(&self) -> Error {
        Reason::TargetTooSmall.error(format!(
            "{} has reached maxmemory; raise spec.maxMemory, the memory limit or spec.shards",
            self.address
        ))
    }

    pub(crate) fn reply(&mut self) -> Result<Value> {
        loop {
            match self.buffered_reply()? {
                Some(reply) => return Ok(reply),
                None => self.fill()?,
            }
        }
    }

    pub(crate) fn buffered_reply(&mut self) -> Result<Option<Value>> {
        loop {
            let Some(reply) = self.client.buffered_reply().map_err(|error| self.error(error))?
            else {
                return Ok(None);
            };
            if lock(self.wire()).is_for_owner() {
                return Ok(Some(reply));
            }
        }
    }

    /// The next line that is not a keepalive.
    pub(crate) fn line(&mut self) -> Result<String> {
        loop {
            match self.buffered_line()? {
                Some(line) => return Ok(line),
                None => self.fill()?,
            }
        }
    }

    pub(crate) fn buffered_line(&mut self) -> Result<Option<String>> {
        self.consume(self.unread().len() - self.unread().trim_ascii_start().len());
        let Some(end) = self.unread().iter().position(|byte| *byte == b'\n') else {
            let is_long = self.unread().len() > LINE_BYTES_MAX;
            return if is_long { Err(self.error("a line is too long")) } else { Ok(None) };
        };
        let line = String::from_utf8_lossy(self.unread()[..end].trim_ascii()).into_owned();
        self.consume(end + 1);
        Ok(Some(line))
    }

    pub(crate) fn unread(&self) -> &[u8] {
        self.client.unread()
    }

    pub(crate) fn consume(&mut self, bytes: usize) {
        self.client.consume(bytes);
    }

    /// Consumes all unread bytes.
    pub(crate) fn take(&mut self) -> &[u8] {
        self.client.consume(usize::MAX)
    }

    /// Waits for more bytes.
    pub(crate) fn fill(&mut self) -> Result {
        if self.read(true)? { Ok(()) } else { Err(self.error("timed out")) }
    }

    /// Reads without waiting. True if there were more bytes.
    pub(crate) fn poll(&mut self) -> Result<bool> {
        self.read(false)
    }

    /// Writes go straight to the wire, which counts requests to recognize keepalive replies.
    fn wire(&self) -> &Arc<Mutex<Wire>> {
        &self.client.stream().wire
    }

    fn read(&mut self, may_wait: bool) -> Result<bool> {
        if self.unread().len() > STEP_BYTES {
            // A reply is copied once it is whole.
            memory::check(self.unread().len(), || format!("a key of {}", self.address))?;
        }
        self.client.stream_mut().may_wait = may_wait;
        match self.client.fill() {
            Ok(0) => return Err(self.error("the connection was closed")),
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(self.error(error)),
        }
        Ok(true)
    }
}
