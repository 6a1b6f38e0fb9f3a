//! The control port: the operator's RESP connections.
//!
//! The bus thread serves it, so it responds even while the command thread is busy. There is one
//! internal user, `holdfast`, and only AUTH is accepted before authentication.
//!
//! A connection keeps the fencing token that it presented. A mutating command is refused if that
//! token is lower than the highest that this node has seen, so a deposed operator can read but not
//! change anything. A token is durable before it is acknowledged, and thus survives a restart.
//!
//! A connection's requests run one at a time (`control_commands.rs`).

pub(crate) mod request;

use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::sync::Arc;

use holdfast_wire::resp::request::{Limits, Parser, ProtocolError, Step};
use holdfast_wire::resp::{Protocol, ReplyBuf};
use mio::net::{TcpListener, TcpStream};
use mio::{Interest, Registry, Token};

use crate::config::file::read_secret;
use crate::config::secrets::gateway_secret;
use crate::messages::WriteReply;
use crate::messages::reply::CommandError;
use crate::messages::shared::top;
use crate::net::buffered::{ReadStatus, Stream};
use request::{ControlCommand, ControlRequest};

/// Maximum bytes of replies that the operator may leave unread.
const UNREAD_MAX: usize = 64 * 1024 * 1024;

/// Bytes of one argument.
const ARGUMENT_BYTES_MAX: usize = 1024 * 1024;

/// Maximum number of concurrent connections.
const CONNECTIONS_MAX: usize = 256;

/// Bytes that a connection may have sent before it is authenticated.
const UNKNOWN_PEER_BYTES_MAX: usize = 16 * 1024;

/// A connection that has not authenticated within this time is closed.
const UNKNOWN_PEER_TIMEOUT_MS: u64 = 10_000;

/// Maximum input bytes buffered while a command runs.
const INBOX_BYTES_MAX: usize = 4 * ARGUMENT_BYTES_MAX;

/// Concurrent requests of `HOLDFAST TOP`. Each takes memory, and time in every command.
const SAMPLES_MAX: usize = 4;

/// First poll token of control connections, above those of links.
const FIRST_TOKEN: usize = 1 << 48;

struct Connection {
    stream: Stream,
    token: Token,
    parser: Parser,
    protocol: Protocol,
    authenticated: bool,
    fence: u64,
    /// The fencing token that must be durable before the reply is sent.
    fencing: Option<u64>,
    /// A command is running. The next request is not parsed until it is answered.
    busy: bool,
    /// Close the connection once its last reply is sent.
    ending: bool,
    opened_ms: u64,
}

/// All connections, and the highest token seen on any.
pub(crate) struct ControlConnections {
    connections: BTreeMap<u64, Connection>,
    by_token: HashMap<Token, u64>,
    /// The connections that wait in `HOLDFAST TOP`.
    samples: Vec<(u64, Arc<top::Request>)>,
    next: u64,
    password_file: PathBuf,
    password: String,
    fence: u64,
    /// The highest token that is on disk.
    durable_fence: u64,
}

impl ControlConnections {
    /// `password_file` is read again when a password is wrong, so that it can be changed while
    /// the node runs.
    pub(crate) fn new(password_file: PathBuf, fence: u64) -> std::io::Result<Self> {
        let password = if password_file.as_os_str().is_empty() {
            String::new()
        } else {
            read_secret(&password_file)?
        };
        let (connections, by_token) = (BTreeMap::new(), HashMap::new());
        Ok(Self {
            connections,
            by_token,
            samples: Vec::new(),
            next: 0,
            password_file,
            password,
            fence,
            durable_fence: fence,
        })
    }

    /// The highest fencing token seen.
    pub(crate) fn fence(&self) -> u64 {
        self.fence
    }

    /// True when the token of the poll belongs to a connection of this port.
    pub(crate) fn owns(token: Token) -> bool {
        token.0 >= FIRST_TOKEN
    }

    /// Accepts all pending connections.
    pub(crate) fn accept(&mut self, listener: &TcpListener, registry: &Registry, now_ms: u64) {
        loop {
            match listener.accept() {
                Ok((socket, from)) => {
                    if self.connections.len() < CONNECTIONS_MAX
                        && let Err(error) = self.add(socket, from.ip(), registry, now_ms)
                    {
                        tracing::warn!("failed to set up a control connection: {error}");
                    }
                }
                Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => return,
                Err(error) => {
                    tracing::warn!("failed to accept on the control port: {error}");
                    return;
                }
            }
        }
    }

    fn add(
        &mut self,
        mut socket: TcpStream,
        from: std::net::IpAddr,
        registry: &Registry,
        now_ms: u64,
    ) -> std::io::Result<()> {
        let number = self.next;
        self.next += 1;
        let token = Token(FIRST_TOKEN + number as usize);
        registry.register(&mut socket, token, Interest::READABLE | Interest::WRITABLE)?;
        self.by_token.insert(token, number);
        let connection = Connection {
            stream: Stream::new(socket.into(), from, UNREAD_MAX),
            token,
            parser: Parser::new(),
            protocol: Protocol::Resp2,
            authenticated: false,
            fence: 0,
            fencing: None,
            busy: false,
            ending: false,
            opened_ms: now_ms,
        };
        self.connections.insert(number, connection);
        Ok(())
    }

    fn close(&mut self, number: u64) {
        self.samples.retain(|(owner, _)| *owner != number);
        // Dropping the socket takes it out of the poll.
        if let Some(connection) = self.connections.remove(&number) {
            self.by_token.remove(&connection.token);
        }
    }

    /// Keeps a request alive until it has its report or the connection closes.
    pub(super) fn add_sample(
        &mut self,
        number: u64,
        request: &Arc<top::Request>,
    ) -> Result<(), CommandError> {
        if self.samples.len() >= SAMPLES_MAX {
            let text = format!("ERR {SAMPLES_MAX} other samples are running; try again later");
            return Err(CommandError::text(text));
        }
        self.samples.push((number, Arc::clone(request)));
        Ok(())
    }

    pub(super) fn take_finished_sample(&mut self) -> Option<(u64, Arc<top::Request>)> {
        self.samples.extract_if(.., |(_, request)| request.report.get().is_some()).next()
    }

    /// Closes connections that did not authenticate in time.
    pub(crate) fn drop_unauthenticated(&mut self, now_ms: u64) {
        let late = |c: &Connection| {
            !c.authenticated && now_ms.saturating_sub(c.opened_ms) > UNKNOWN_PEER_TIMEOUT_MS
        };
        let unknown_peers: Vec<u64> =
            self.connections.iter().filter(|(_, c)| late(c)).map(|(n, _)| *n).collect();
        for number in unknown_peers {
            self.close(number);
        }
    }

    /// Handles a socket event. Returns the connection's number if it may have a request.
    pub(crate) fn on_socket(
        &mut self,
        token: Token,
        readable: bool,
        writable: bool,
    ) -> Option<u64> {
        let number = *self.by_token.get(&token)?;
        let connection = self.connections.get_mut(&number)?;
        if writable && connection.stream.flush().is_err() {
            self.close(number);
            return None;
        }
        if writable && connection.ending && connection.stream.is_flushed() {
            self.close(number);
            return None;
        }
        if readable { self.read(number) } else { None }
    }

    /// Reads all available input. A peer that has closed gets no more replies.
    fn read(&mut self, number: u64) -> Option<u64> {
        let connection = self.connections.get_mut(&number)?;
        let limit = if connection.authenticated { INBOX_BYTES_MAX } else { UNKNOWN_PEER_BYTES_MAX };
        loop {
            let left = connection.stream.read();
            if left.is_err() || connection.stream.inbox.len() > limit {
                self.close(number);
                return None;
            }
            if matches!(left, Ok(ReadStatus::Nothing)) {
                return Some(number);
            }
        }
    }

    /// Returns the next command of a connection that is not busy. AUTH, a FENCE that needs no write
    /// and rejected requests are answered here.
    pub(crate) fn next_command(&mut self, number: u64) -> Option<ControlCommand> {
        loop {
            let connection = self.connections.get_mut(&number)?;
            if connection.busy || connection.ending {
                return None;
            }
            let request = match connection.next_request() {
                Ok(request) => request?,
                Err(text) => {
                    connection.ending = true;
                    self.answer(number, Err(CommandError::text(format!("ERR {text}"))));
                    return None;
                }
            };
            if request.is_empty() {
                continue;
            }
            let args: Vec<&[u8]> = request.iter().map(Vec::as_slice).collect();
            match self.understand(number, &args) {
                Ok(Some(command)) => {
                    let connection = self.connections.get_mut(&number)?;
                    connection.busy = true;
                    if let ControlCommand::Fence(token) = command {
                        connection.fencing = Some(token);
                    }
                    return Some(command);
                }
                Ok(None) => self.answer(number, Ok(Box::new(ReplyBuf::ok))),
                Err(error) => self.answer(number, Err(error)),
            }
        }
    }

    /// `Ok(None)` means that the request was handled here and the reply is OK.
    fn understand(
        &mut self,
        number: u64,
        args: &[&[u8]],
    ) -> Result<Option<ControlCommand>, CommandError> {
        let said = request::parse(args)?;
        let authenticated = self.connections.get(&number).is_some_and(|c| c.authenticated);
        if !authenticated && !matches!(said, ControlRequest::Auth { .. }) {
            return Err(CommandError::new("NOAUTH Authentication required."));
        }
        match said {
            ControlRequest::Auth { user, password } => self.authenticate(number, user, password),
            ControlRequest::Fence(token) => self.take_fence(number, token),
            ControlRequest::Command(command) => {
                let fence = self.connections.get(&number).map_or(0, |c| c.fence);
                if command.changes_something() && fence < self.fence {
                    return Err(self.fenced());
                }
                Ok(Some(command))
            }
        }
    }

    /// Whether a gateway's secret derives from the control password.
    pub(super) fn accepts_gateway(&mut self, secret: &str) -> bool {
        self.accepts(|password| same(secret.as_bytes(), gateway_secret(password).as_bytes()))
    }

    fn accepts(&mut self, matches: impl Fn(&str) -> bool) -> bool {
        // The Secret may have been rotated. The mounted file is on tmpfs, so reading is fast.
        if !matches(&self.password)
            && !self.password_file.as_os_str().is_empty()
            && let Ok(newest) = read_secret(&self.password_file)
        {
            self.password = newest;
        }
        matches(&self.password) && !self.password.is_empty()
    }

    fn authenticate(
        &mut self,
        number: u64,
        user: &[u8],
        password: &[u8],
    ) -> Result<Option<ControlCommand>, CommandError> {
        if !self.accepts(|right| same(password, right.as_bytes())) || user != b"holdfast" {
            return Err(CommandError::new(
                "WRONGPASS invalid username-password pair or user is disabled.",
            ));
        }
        if let Some(connection) = self.connections.get_mut(&number) {
            connection.authenticated = true;
        }
        Ok(None)
    }

    fn take_fence(
        &mut self,
        number: u64,
        token: u64,
    ) -> Result<Option<ControlCommand>, CommandError> {
        if token < self.fence {
            return Err(self.fenced());
        }
        // The token applies from now on, to other connections too.
        self.fence = token;
        if let Some(connection) = self.connections.get_mut(&number) {
            connection.fence = token;
        }
        Ok((token > self.durable_fence).then_some(ControlCommand::Fence(token)))
    }

    /// Handles the result of writing a fencing token: replies to the connections that wait for it
    /// and returns their numbers. If the write failed, they lose their token.
    pub(crate) fn fenced_up_to(&mut self, token: u64, durable: bool) -> Vec<u64> {
        if durable {
            self.durable_fence = self.durable_fence.max(token);
        }
        let waits = |c: &Connection| c.fencing.is_some_and(|wanted| wanted <= token);
        let waiting: Vec<u64> =
            self.connections.iter().filter(|(_, c)| waits(c)).map(|(n, _)| *n).collect();
        for number in &waiting {
            if let Some(connection) = self.connections.get_mut(number) {
                connection.fencing = None;
                connection.fence = if durable { connection.fence } else { 0 };
            }
            let refused = CommandError::new("ERR the fencing token could not be written to disk");
            let ok: WriteReply = Box::new(ReplyBuf::ok);
            self.answer(*number, if durable { Ok(ok) } else { Err(refused) });
        }
        waiting
    }

    fn fenced(&self) -> CommandError {
        CommandError::text(format!("FENCED a higher token {} was seen", self.fence))
    }

    /// Sends the reply to a connection's command, which allows its next request.
    pub(crate) fn answer(&mut self, number: u64, reply: Result<WriteReply, CommandError>) {
        let Some(connection) = self.connections.get_mut(&number) else { return };
        let mut out = ReplyBuf::new(connection.protocol);
        match reply {
            Ok(write) => write(&mut out),
            Err(error) => out.error(error.as_str()),
        }
        connection.busy = false;
        let sent = connection.stream.queue(out.as_bytes()).and_then(|()| connection.stream.flush());
        if sent.is_err() || (connection.ending && connection.stream.is_flushed()) {
            self.close(number);
        }
    }
}

impl Connection {
    fn next_request(&mut self) -> Result<Option<Vec<Vec<u8>>>, ProtocolError> {
        let limits = if self.authenticated {
            Limits::authenticated(ARGUMENT_BYTES_MAX)
        } else {
            Limits::UNAUTHENTICATED
        };
        let inbox = &mut self.stream.inbox;
        let (request, end) = match self.parser.next(inbox, 0, &limits)? {
            Step::Incomplete => return Ok(None),
            Step::Inline { words: args, end } => (args, end),
            Step::Request { end } => {
                let arg = |range: &std::ops::Range<usize>| {
                    inbox.get(range.clone()).unwrap_or_default().to_vec()
                };
                (self.parser.args().iter().map(arg).collect(), end)
            }
        };
        inbox.drain(..end.min(inbox.len()));
        Ok(Some(request))
    }
}

/// Compares in constant time, so timing does not reveal the first difference.
fn same(given: &[u8], right: &[u8]) -> bool {
    let mut difference = given.len() ^ right.len();
    for (n, byte) in given.iter().enumerate() {
        let other = right.get(n % right.len().max(1)).copied().unwrap_or(0);
        difference |= usize::from(byte ^ other);
    }
    difference == 0
}
