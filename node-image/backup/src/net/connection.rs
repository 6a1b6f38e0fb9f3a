//! A RESP connection that can also be polled, and read as raw bytes after PSYNC.

use std::io::{self, ErrorKind};
use std::net::{Shutdown, TcpStream, ToSocketAddrs};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use holdfast_wire::resp::Value;
use holdfast_wire::resp::request::{LINE_BYTES_MAX, encode};
use holdfast_wire::resp::value::Parser;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};

use super::Requests;
use super::keepalive::{self, Transport, Wire};
use super::topology::split_address;
use crate::error::{Error, Reason, Result, lock};

const READ_BYTES: usize = 128 << 10;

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
        all.push(Arc::downgrade(&connection.socket));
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
    socket: Arc<TcpStream>,
    wire: Arc<Mutex<Wire>>,
    parser: Parser,
    /// `buffer[start..end]` is unread.
    buffer: Vec<u8>,
    start: usize,
    end: usize,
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
        let (address, parser, buffer) = (address.to_owned(), Parser::default(), Vec::new());
        let (socket, wire) = (Arc::new(socket), Arc::new(Mutex::new(Wire::new(transport))));
        let connection = Self { address, reason, socket, wire, parser, buffer, start: 0, end: 0 };
        connection.set_timeout(timeout)?;
        Ok(connection)
    }

    pub(crate) fn set_timeout(&self, timeout: Duration) -> Result {
        let set = self.socket.set_read_timeout(Some(timeout));
        set.and(self.socket.set_write_timeout(Some(timeout))).map_err(|error| self.error(error))
    }

    pub(crate) fn error(&self, why: impl std::fmt::Display) -> Error {
        self.reason.error(format!("{}: {why}", self.address))
    }

    /// Sends this request whenever the connection is idle, and discards its replies.
    pub(crate) fn keep_alive(&self, request: &[&str]) -> Result {
        keepalive::start(&self.wire, encode(request), true).map_err(|error| self.error(error))
    }

    /// The same for a connection that carries a stream. Its reader gets any replies.
    pub(crate) fn keep_stream_alive(&self, bytes: &[u8]) -> Result {
        keepalive::start(&self.wire, bytes.to_vec(), false).map_err(|error| self.error(error))
    }

    /// Sends whole requests.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> Result {
        let mut count = 0;
        Requests::default().feed(bytes, |_, _| {
            count += 1;
            Ok(())
        })?;
        lock(&self.wire).write(bytes, count).map_err(|error| self.error(error))
    }

    pub(crate) fn send<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Result {
        lock(&self.wire).write(&encode(args), 1).map_err(|error| self.error(error))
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
        match why.split(' ').next() {
            Some("NOAUTH" | "WRONGPASS" | "NOPERM") => Reason::AccessDenied
                .fail(format!("{error}; check the user, its password and its ACL rules")),
            Some("OOM") => Err(self.out_of_memory()),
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
            let parsed = self.parser.next(&self.buffer[self.start..self.end]);
            let Some((reply, used)) = parsed.map_err(|error| self.error(error))? else {
                return Ok(None);
            };
            self.consume(used);
            if lock(&self.wire).is_for_owner() {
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
        &self.buffer[self.start..self.end]
    }

    pub(crate) fn consume(&mut self, bytes: usize) {
        self.start = self.end.min(self.start + bytes);
    }

    /// Consumes all unread bytes.
    pub(crate) fn take(&mut self) -> &[u8] {
        &self.buffer[std::mem::replace(&mut self.start, self.end)..self.end]
    }

    /// Waits for more bytes.
    pub(crate) fn fill(&mut self) -> Result {
        if self.read(true)? { Ok(()) } else { Err(self.error("timed out")) }
    }

    /// Reads without waiting. True if there were more bytes.
    pub(crate) fn poll(&mut self) -> Result<bool> {
        self.read(false)
    }

    fn read(&mut self, may_wait: bool) -> Result<bool> {
        if self.start > 0 {
            self.buffer.copy_within(self.start..self.end, 0);
            (self.start, self.end) = (0, self.end - self.start);
        }
        self.buffer.resize(self.end + READ_BYTES, 0);
        // The lock also keeps a keepalive from meeting a socket that does not block.
        let mut wire = lock(&self.wire);
        let mut read = || wire.transport.read(&mut self.buffer[self.end..]);
        let result = if may_wait {
            read()
        } else {
            let result = self.socket.set_nonblocking(true).and_then(|()| read());
            self.socket.set_nonblocking(false).and(result)
        };
        match result {
            Ok(0) => return Err(self.error("the connection was closed")),
            Ok(bytes) => self.end += bytes,
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(self.error(error)),
        }
        Ok(true)
    }
}
