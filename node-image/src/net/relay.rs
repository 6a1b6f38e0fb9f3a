//! Relays client connections to the primary, byte for byte, on a thread of its own.
//!
//! Nothing is parsed or decrypted, so transactions, blocking commands, Pub/Sub and TLS work as on a
//! direct connection. A direction reads only once its last read has been written, so a slow side
//! holds back the other and a connection buffers at most one read each way.
//!
//! A relayed connection ends by *draining*: the primary sees the end of the requests, and its
//! remaining replies still reach the client. Cutting it could lose an element that BRPOP has
//! already removed.

use std::collections::{HashMap, HashSet};
use std::io::{self, ErrorKind, Read, Write};
use std::net::Shutdown;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token, Waker};

/// How long the primary gets to send its last replies.
pub(crate) const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

const READ_BYTES: usize = 64 * 1024;
/// Reads in one direction before other connections get their turn.
const READS_MAX: usize = 8;
const WAKER: Token = Token(usize::MAX);

enum Request {
    /// The client's socket, and a socket that is connecting to the primary.
    Open([TcpStream; 2], Arc<str>),
    /// Drains all connections so far, for at most this long.
    Drain(Duration),
    /// The same, and then the thread ends.
    Finish,
}

/// The handle of the relay thread.
pub(crate) struct Relay {
    requests: Sender<Request>,
    waker: Waker,
    open: Arc<AtomicUsize>,
    thread: JoinHandle<()>,
}

impl Relay {
    pub(crate) fn start() -> io::Result<Self> {
        let poll = Poll::new()?;
        let waker = Waker::new(poll.registry(), WAKER)?;
        let (requests, mailbox) = channel();
        let open = Arc::new(AtomicUsize::new(0));
        let relaying =
            Relaying { poll, pairs: HashMap::new(), next_id: 0, open: Arc::clone(&open) };
        let thread = std::thread::Builder::new().name("relay".to_owned());
        Ok(Self { requests, waker, open, thread: thread.spawn(move || relaying.run(&mailbox))? })
    }

    /// The number of relayed connections.
    pub(crate) fn len(&self) -> usize {
        self.open.load(Relaxed)
    }

    /// Keeps `name` alive for as long as the connection.
    pub(crate) fn open(&self, client: TcpStream, primary: TcpStream, name: Arc<str>) {
        self.open.fetch_add(1, Relaxed);
        self.send(Request::Open([client, primary], name));
    }

    /// Ends all connections so far, each once the primary has closed it or after `timeout`.
    pub(crate) fn drain(&self, timeout: Duration) {
        self.send(Request::Drain(timeout));
    }

    /// Drains all connections and waits until they have ended.
    pub(crate) fn finish(self) {
        self.send(Request::Finish);
        if self.thread.join().is_err() {
            tracing::warn!("The relay thread has failed.");
        }
    }

    fn send(&self, request: Request) {
        if self.requests.send(request).is_err() || self.waker.wake().is_err() {
            tracing::warn!("failed to reach the relay thread");
        }
    }
}

/// The bytes on their way from one socket to the other.
#[derive(Default)]
struct Flow {
    /// Read, but not yet accepted by the other socket.
    pending: Vec<u8>,
    /// The source may have bytes. Sockets are edge-triggered, so this is remembered.
    is_readable: bool,
    /// The source has closed its side, so a short read does not show that all was read.
    is_closing: bool,
    /// Nothing more is forwarded.
    has_ended: bool,
}

impl Flow {
    /// Forwards what can be forwarded without blocking, up to a limit.
    fn pump(&mut self, from: &TcpStream, to: &TcpStream, buffer: &mut [u8]) -> io::Result<()> {
        if !self.pending.is_empty() {
            let written = write_some(to, &self.pending)?;
            self.pending = self.pending.split_off(written);
        }
        for _ in 0..READS_MAX {
            if !self.can_read() {
                break;
            }
            let count = match (&mut &*from).read(buffer) {
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    self.is_readable = false;
                    break;
                }
                result => result.unwrap_or(0),
            };
            self.is_readable = count == buffer.len() || count > 0 && self.is_closing;
            self.has_ended |= count == 0;
            // After the end, bytes are discarded. Closing a socket with unread bytes resets it.
            let bytes = buffer.get(..count).filter(|_| !self.has_ended).unwrap_or_default();
            let written = write_some(to, bytes)?;
            self.pending.extend_from_slice(bytes.get(written..).unwrap_or_default());
        }
        Ok(())
    }

    fn can_read(&self) -> bool {
        self.is_readable && self.pending.is_empty()
    }

    fn is_complete(&self) -> bool {
        self.has_ended && self.pending.is_empty()
    }
}

/// Writes what the kernel accepts, and returns how much that is.
pub(crate) fn write_some(mut socket: impl Write, bytes: &[u8]) -> io::Result<usize> {
    let mut written = 0;
    while let Some(rest) = bytes.get(written..).filter(|rest| !rest.is_empty()) {
        match socket.write(rest) {
            Ok(0) => break,
            Ok(count) => written += count,
            Err(error) if error.kind() == ErrorKind::WouldBlock => break,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(written)
}

/// One relayed connection. The client's socket and its requests come first.
struct Pair {
    sockets: [TcpStream; 2],
    flows: [Flow; 2],
    /// The primary has been sent the end of the requests.
    is_shut: bool,
    deadline: Option<Instant>,
    _name: Arc<str>,
}

impl Pair {
    /// Forwards in both directions. Returns false once the connection is over.
    fn pump(&mut self, buffer: &mut [u8]) -> bool {
        let ([client, primary], [requests, replies]) = (&self.sockets, &mut self.flows);
        if requests.pump(client, primary, buffer).is_err() {
            // The primary may have sent replies before it closed.
            (requests.has_ended, requests.pending) = (true, Vec::new());
        }
        if requests.is_complete() && !self.is_shut {
            self.is_shut = primary.shutdown(Shutdown::Write).is_ok();
        }
        replies.pump(primary, client, buffer).is_ok() && !replies.is_complete()
    }
}

/// The state of the relay thread. A connection's tokens are twice its ID, plus 1 for the primary.
struct Relaying {
    poll: Poll,
    pairs: HashMap<usize, Pair>,
    next_id: usize,
    open: Arc<AtomicUsize>,
}

impl Relaying {
    fn run(mut self, mailbox: &Receiver<Request>) {
        let (mut events, mut buffer) = (Events::with_capacity(1024), vec![0; READ_BYTES]);
        let (mut due, mut deadline, mut finishes) = (Vec::new(), None, false);
        let mut served = HashSet::new();
        while !(finishes && self.pairs.is_empty()) {
            let left = deadline.map(|at: Instant| at.saturating_duration_since(Instant::now()));
            let wait = if due.is_empty() { left } else { Some(Duration::ZERO) };
            if let Err(error) = self.poll.poll(&mut events, wait)
                && error.kind() != ErrorKind::Interrupted
            {
                tracing::warn!("failed to wait for relayed connections: {error}");
            }
            for event in &events {
                let (id, side) = (event.token().0 / 2, event.token().0 % 2);
                let Some(flow) = self.pairs.get_mut(&id).and_then(|pair| pair.flows.get_mut(side))
                else {
                    continue;
                };
                flow.is_closing |= event.is_read_closed() || event.is_error();
                flow.is_readable |= event.is_readable() || flow.is_closing;
                due.push(id);
            }
            for request in mailbox.try_iter() {
                finishes |= matches!(request, Request::Finish);
                match request {
                    Request::Open(sockets, name) => self.add(sockets, name),
                    Request::Drain(timeout) => deadline = self.drain(timeout, &mut due),
                    Request::Finish => deadline = self.drain(DRAIN_TIMEOUT, &mut due),
                }
            }
            let before = self.pairs.len();
            // In the order of arrival, which is the order in which the primary would run them.
            served.clear();
            due.retain(|id| served.insert(*id) && self.serve(*id, &mut buffer));
            if deadline.is_some_and(|at| at <= Instant::now()) {
                self.pairs.retain(|_, pair| pair.deadline.is_none_or(|at| at > Instant::now()));
                deadline = self.next_deadline();
            }
            self.open.fetch_sub(before - self.pairs.len(), Relaxed);
        }
    }

    fn add(&mut self, mut sockets: [TcpStream; 2], name: Arc<str>) {
        self.next_id += 1;
        let interest = Interest::READABLE | Interest::WRITABLE;
        for (side, socket) in sockets.iter_mut().enumerate() {
            let token = Token(2 * self.next_id + side);
            if let Err(error) = self.poll.registry().register(socket, token, interest) {
                tracing::warn!("failed to register a relayed connection: {error}");
                self.open.fetch_sub(1, Relaxed);
                return;
            }
        }
        let flows = <[Flow; 2]>::default();
        let pair = Pair { sockets, flows, is_shut: false, deadline: None, _name: name };
        self.pairs.insert(self.next_id, pair);
    }

    /// Returns true if the connection needs another turn without a new event.
    fn serve(&mut self, id: usize, buffer: &mut [u8]) -> bool {
        let Some(pair) = self.pairs.get_mut(&id) else { return false };
        if pair.pump(buffer) {
            return pair.flows.iter().any(Flow::can_read);
        }
        self.pairs.remove(&id);
        false
    }

    /// Ends the requests of every connection. Returns the next deadline.
    fn drain(&mut self, timeout: Duration, due: &mut Vec<usize>) -> Option<Instant> {
        let deadline = Instant::now() + timeout;
        for (id, pair) in &mut self.pairs {
            let [requests, _] = &mut pair.flows;
            (requests.has_ended, requests.pending) = (true, Vec::new());
            pair.deadline = Some(pair.deadline.map_or(deadline, |earlier| earlier.min(deadline)));
            due.push(*id);
        }
        self.next_deadline()
    }

    fn next_deadline(&self) -> Option<Instant> {
        self.pairs.values().filter_map(|pair| pair.deadline).min()
    }
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream as Blocking};

    use super::*;

    /// The client's and the primary's end of a relayed connection.
    fn relayed(relay: &Relay) -> [Blocking; 2] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let ends = || {
            let outer = Blocking::connect(listener.local_addr().unwrap()).unwrap();
            outer.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
            let inner = listener.accept().unwrap().0;
            inner.set_nonblocking(true).unwrap();
            (outer, TcpStream::from_std(inner))
        };
        let ((client, near), (primary, far)) = (ends(), ends());
        relay.open(near, far, "".into());
        [client, primary]
    }

    fn rest_of(mut socket: &Blocking) -> Vec<u8> {
        let mut bytes = Vec::new();
        socket.read_to_end(&mut bytes).unwrap();
        bytes
    }

    #[test]
    fn more_than_the_sockets_hold_arrives_whole_in_both_directions() {
        let relay = Relay::start().unwrap();
        let [client, primary] = relayed(&relay);
        let bytes: Vec<u8> = (0..16_000_000_u32).map(|at| (at % 251) as u8).collect();
        std::thread::scope(|scope| {
            for (mut from, to) in [(&client, &primary), (&primary, &client)] {
                let bytes = &bytes;
                scope.spawn(move || {
                    from.write_all(bytes).unwrap();
                    from.shutdown(Shutdown::Write).unwrap();
                });
                std::thread::sleep(Duration::from_millis(50));
                assert!(rest_of(to) == *bytes);
            }
        });
        relay.finish();
    }

    #[test]
    fn a_drained_connection_still_delivers_the_last_reply() {
        let relay = Relay::start().unwrap();
        let [client, mut primary] = relayed(&relay);
        relay.drain(Duration::from_secs(60));
        assert_eq!(rest_of(&primary), b"");
        primary.write_all(b"popped").unwrap();
        drop(primary);
        assert_eq!(rest_of(&client), b"popped");
    }

    #[test]
    fn a_silent_primary_is_cut_off_at_the_deadline_and_later_connections_are_not() {
        let relay = Relay::start().unwrap();
        let [client, _silent] = relayed(&relay);
        relay.drain(Duration::from_millis(50));
        let [later, mut primary] = relayed(&relay);
        assert_eq!(rest_of(&client), b"");
        primary.write_all(b"+OK").unwrap();
        drop(primary);
        assert_eq!(rest_of(&later), b"+OK");
    }
}
