//! One connection that an I/O thread serves: its socket and two bounded buffers, behind a lock.
//!
//! The command thread takes the socket itself only where bytes must be with the kernel before it
//! continues: for replicas, during a long script, and when it closes the connection. It also writes
//! a backlog itself, because one buffer per turn would not keep up with many publishers.
//! While the [`ReadAhead`] is used up, it reads all but the beginning of the input itself.

use std::io::{self, ErrorKind, IoSlice, Read};
use std::mem::take;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use mio::{Interest, Token};

use super::{Ready, Worker, lock};
use crate::net::transport::{Socket, write_some};

/// The limit of each buffer.
pub(crate) const BUFFER_BYTES: usize = 64 * 1024;
/// The capacity that an empty buffer keeps.
const KEPT_BYTES: usize = 1024;

/// The input that all connections hold beyond [`KEPT_BYTES`] each. Clients cannot be made to wait
/// with what has been read, so it must be a small part of their memory.
#[derive(Debug, Default)]
pub(super) struct ReadAhead {
    bytes: AtomicUsize,
    pub(super) bytes_max: AtomicUsize,
}

#[derive(Debug, Default)]
struct State {
    /// `None` once it is closed.
    socket: Option<Socket>,
    input: Vec<u8>,
    /// Its part of the [`ReadAhead`].
    ahead_bytes: usize,
    output: Vec<u8>,
    /// The kernel has no input, so an event will report the next.
    is_drained: bool,
    /// A short read shows that, because no event has reported an EOF behind the bytes.
    trusts_short_reads: bool,
    has_ended: bool,
    error: Option<ErrorKind>,
    /// The command thread needs an event once all output is with the kernel.
    awaits_room: bool,
    /// Whether it became readable, and writable, since the command thread last took its event.
    event: Option<(bool, bool)>,
}

fn release(buffer: &mut Vec<u8>) {
    if buffer.is_empty() && buffer.capacity() > KEPT_BYTES {
        *buffer = Vec::new();
    }
}

impl State {
    fn check(&self) -> io::Result<()> {
        self.error.map_or(Ok(()), |kind| Err(kind.into()))
    }

    fn holds_back(&self) -> bool {
        !self.output.is_empty() || self.socket.as_ref().is_some_and(Socket::holds_back)
    }

    fn send(&mut self) -> io::Result<()> {
        let Some(socket) = &mut self.socket else { return Ok(()) };
        write_some(socket, &mut self.output)?;
        release(&mut self.output);
        Ok(())
    }

    /// Reads until the input is as long as `scratch`.
    fn receive(&mut self, scratch: &mut [u8]) -> io::Result<()> {
        let Some(socket) = &mut self.socket else { return Ok(()) };
        while !self.is_drained && self.input.len() < scratch.len() {
            let room = &mut scratch[self.input.len()..];
            match socket.read(room) {
                Ok(count) => {
                    self.input.extend_from_slice(&room[..count]);
                    self.has_ended = count == 0;
                    self.is_drained = self.has_ended
                        || self.trusts_short_reads && socket.is_drained_by(count, room.len());
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    (self.is_drained, self.trusts_short_reads) = (true, true);
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// What both threads share.
#[derive(Debug)]
pub struct Connection {
    /// Its token in the I/O thread's poll, which is never reused.
    pub(super) key: Token,
    token: Token,
    state: Mutex<State>,
    held_bytes: AtomicUsize,
    read_ahead: Arc<ReadAhead>,
}

impl Connection {
    /// Reads and writes what is possible. True if it now has an event, and had none before.
    pub(super) fn serve(&self, event: Option<&Ready>, scratch: &mut [u8]) -> bool {
        let mut state = lock(&self.state);
        if let Some(event) = event {
            state.is_drained &= !event.readable;
            state.trusts_short_reads &= !event.ends;
        }
        let before = (state.input.len(), state.has_ended, state.error);
        if state.error.is_none() {
            let scratch = if self.may_read_ahead() { scratch } else { &mut scratch[..KEPT_BYTES] };
            state.error =
                state.receive(scratch).and_then(|()| state.send()).err().map(|it| it.kind());
        }
        let readable = before != (state.input.len(), state.has_ended, state.error);
        let has_failed = state.error.is_some();
        let writable = (has_failed || !state.holds_back()) && take(&mut state.awaits_room);
        self.measure(&mut state);
        let (was_readable, was_writable) = state.event.unwrap_or_default();
        (readable || writable)
            && state.event.replace((readable || was_readable, writable || was_writable)).is_none()
    }

    /// Takes its event. Events merge until then, so they do not pile up behind a long script.
    pub(crate) fn take_event(&self) -> Option<Ready> {
        let mut state = lock(&self.state);
        let ((readable, writable), ends) =
            (state.event.take()?, state.has_ended || state.error.is_some());
        Some(Ready { token: self.token, readable, writable, ends })
    }

    fn may_read_ahead(&self) -> bool {
        self.read_ahead.bytes.load(Relaxed) < self.read_ahead.bytes_max.load(Relaxed)
    }

    fn measure(&self, state: &mut State) {
        let bytes = state.input.capacity().saturating_sub(KEPT_BYTES);
        let before = std::mem::replace(&mut state.ahead_bytes, bytes);
        if bytes != before {
            self.read_ahead.bytes.fetch_add(bytes.wrapping_sub(before), Relaxed);
        }
        self.held_bytes.store(state.input.capacity() + state.output.capacity(), Relaxed);
    }

    pub(super) fn is_closed(&self) -> bool {
        lock(&self.state).socket.is_none()
    }
}

/// The command thread's end of a connection. Dropping it closes the socket at once.
#[derive(Debug)]
pub(crate) struct Channel {
    connection: Arc<Connection>,
    worker: Arc<Worker>,
    pub(in crate::net) fd: RawFd,
    pub(in crate::net) is_secured: bool,
}

impl Channel {
    pub(super) fn open(
        mut socket: Socket,
        worker: Arc<Worker>,
        key: Token,
        token: Token,
    ) -> io::Result<Self> {
        // The thread ignores events until it has served the connection once.
        worker.registry.register(&mut socket, key, Interest::READABLE | Interest::WRITABLE)?;
        let (fd, is_secured) = (socket.as_raw_fd(), socket.is_secured());
        let state = Mutex::new(State { socket: Some(socket), ..State::default() });
        let (held_bytes, read_ahead) = (AtomicUsize::new(0), Arc::clone(&worker.read_ahead));
        let connection = Arc::new(Connection { key, token, state, held_bytes, read_ahead });
        let channel = Self { connection, worker, fd, is_secured };
        channel.submit();
        channel.worker.wake();
        Ok(channel)
    }

    /// Leaves the output to the thread, which begins at the next `IoThreads::wake` at the latest.
    pub(crate) fn submit(&self) {
        lock(&self.worker.queue).connections.push(Arc::clone(&self.connection));
    }

    /// The memory of its buffers.
    pub(crate) fn held_bytes(&self) -> usize {
        self.connection.held_bytes.load(Relaxed)
    }

    /// Writes the output on the calling thread. Then runs `write` on the socket itself, unless the
    /// kernel's buffer is full. A writable event follows if anything remains.
    pub(crate) fn bypass(
        &self,
        write: impl FnOnce(&mut Socket) -> io::Result<usize>,
    ) -> io::Result<usize> {
        let state = &mut *lock(&self.connection.state);
        state.check()?;
        state.awaits_room = true;
        state.send()?;
        self.connection.measure(state);
        let socket = state.socket.as_mut().filter(|_| state.output.is_empty());
        socket.map_or(Ok(0), write)
    }

    pub(in crate::net) fn with_socket<T: Default>(&self, call: impl FnOnce(&mut Socket) -> T) -> T {
        lock(&self.connection.state).socket.as_mut().map_or_default(call)
    }

    pub(in crate::net) fn holds_back(&self) -> bool {
        lock(&self.connection.state).holds_back()
    }

    pub(in crate::net) fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut state = lock(&self.connection.state);
        if state.input.is_empty() {
            state.check()?;
            return if state.has_ended { Ok(0) } else { Err(ErrorKind::WouldBlock.into()) };
        }
        let has_more = !state.is_drained;
        if has_more && state.error.is_none() && !self.connection.may_read_ahead() {
            // The I/O thread finds an end or an error again, and reports it.
            let _ = state.receive(buffer);
            (state.is_drained, state.has_ended) = (false, false);
        }
        let count = state.input.as_slice().read(buffer)?;
        state.input.drain(..count);
        release(&mut state.input);
        self.connection.measure(&mut state);
        drop(state);
        if has_more {
            self.submit();
            self.worker.wake();
        }
        Ok(count)
    }

    /// The bytes leave after [`Channel::submit`] or [`Socket::push`].
    pub(in crate::net) fn write(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let mut state = lock(&self.connection.state);
        state.check()?;
        let before = state.output.len();
        if before == BUFFER_BYTES {
            state.awaits_room = true;
            return Err(ErrorKind::WouldBlock.into());
        }
        for slice in slices {
            let count = slice.len().min(BUFFER_BYTES - state.output.len());
            state.output.extend_from_slice(&slice[..count]);
        }
        Ok(state.output.len() - before)
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        let ahead_bytes = take(&mut *lock(&self.connection.state)).ahead_bytes;
        self.connection.read_ahead.bytes.fetch_sub(ahead_bytes, Relaxed);
        self.submit();
    }
}
