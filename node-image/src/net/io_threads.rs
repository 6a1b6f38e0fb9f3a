//! I/O threads, which make the system calls and run TLS for client connections (ADR 50).
//!
//! ```text
//!   kernel ── read, decrypt ──> input  ── events, once per batch ──> command thread
//!   kernel <─ encrypt, write ── output <─ one wake-up per turn ───── command thread
//! ```
//!
//! To the command thread, a [`Channel`] is an edge-triggered socket with small buffers. So the
//! rules for reply order, held replies and client limits are the same with and without threads.

mod channel;

use std::collections::HashMap;
use std::io;
use std::mem::take;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use mio::{Events, Poll, Registry, Token, Waker};

use channel::ReadAhead;
pub(crate) use channel::{BUFFER_BYTES, Channel, Connection};

use super::transport::Socket;

const WAKER: Token = Token(0);
/// How many sockets a thread may serve while a request waits to be reported.
const BATCH_SOCKETS: usize = 32;

/// The poll event of one socket.
#[derive(Debug)]
pub(crate) struct Ready {
    pub(crate) token: Token,
    pub(crate) readable: bool,
    pub(crate) writable: bool,
    /// The peer may have closed its side, which no further event will report.
    pub(crate) ends: bool,
}

impl Ready {
    pub(crate) fn of(event: &mio::event::Event) -> Self {
        let ends = event.is_read_closed() || event.is_error();
        let readable = event.is_readable() || ends;
        Ready { token: event.token(), readable, writable: event.is_writable(), ends }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[derive(Debug, Default)]
struct Queue {
    /// Connections that are new or closed, have output, or have room for input again.
    connections: Vec<Arc<Connection>>,
    is_asleep: bool,
}

/// The way to one thread.
#[derive(Debug)]
struct Worker {
    queue: Mutex<Queue>,
    waker: Waker,
    registry: Registry,
    read_ahead: Arc<ReadAhead>,
}

impl Worker {
    fn wake(&self) {
        let mut queue = lock(&self.queue);
        let is_needed = !queue.connections.is_empty() && take(&mut queue.is_asleep);
        drop(queue);
        if is_needed && let Err(error) = self.waker.wake() {
            tracing::warn!("failed to wake an I/O thread: {error}");
        }
    }

    fn run(&self, mut poll: Poll, report: impl Fn(Vec<Arc<Connection>>)) {
        let mut connections: HashMap<Token, Arc<Connection>> = HashMap::new();
        let (mut events, mut submitted) = (Events::with_capacity(256), Vec::new());
        let mut scratch = vec![0; BUFFER_BYTES];
        let mut batch = Batch::new();
        loop {
            let mut queue = lock(&self.queue);
            queue.is_asleep = queue.connections.is_empty() && batch.ready.is_empty();
            let timeout = (!queue.is_asleep).then_some(Duration::ZERO);
            drop(queue);
            if let Err(error) = poll.poll(&mut events, timeout)
                && error.kind() != io::ErrorKind::Interrupted
            {
                tracing::warn!("failed to wait for events: {error}");
            }
            lock(&self.queue).is_asleep = false;
            for event in events.iter().map(Ready::of) {
                let Some(connection) = connections.get(&event.token) else { continue };
                batch.add(
                    connection.serve(Some(&event), &mut scratch).then(|| Arc::clone(connection)),
                );
            }
            std::mem::swap(&mut lock(&self.queue).connections, &mut submitted);
            // The command thread runs these requests while the previous replies are written.
            if let Some(ready) = batch.take_if_due(submitted.len(), events.is_empty()) {
                report(ready);
            }
            for connection in submitted.drain(..) {
                batch.add(connection.serve(None, &mut scratch).then(|| Arc::clone(&connection)));
                if connection.is_closed() {
                    connections.remove(&connection.key);
                } else {
                    connections.entry(connection.key).or_insert(connection);
                }
            }
        }
    }
}

/// Connections with an event to report. Waking the command thread costs more than a small request,
/// so they accumulate while the thread has other work. It never sleeps or spins to get more.
#[derive(Debug)]
struct Batch<T> {
    ready: Vec<T>,
    /// Sockets served since the first of them.
    served: usize,
}

impl<T> Batch<T> {
    fn new() -> Self {
        Self { ready: Vec::new(), served: 0 }
    }

    /// Records that a socket was served, and its event if it has one.
    fn add(&mut self, ready: Option<T>) {
        self.ready.extend(ready);
        self.served += usize::from(!self.ready.is_empty());
    }

    /// `writes` sockets are about to be written. `is_quiet` means that the last poll was empty.
    fn take_if_due(&mut self, writes: usize, is_quiet: bool) -> Option<Vec<T>> {
        let is_due = is_quiet && writes == 0 || self.served + writes >= BATCH_SOCKETS;
        (is_due && !self.ready.is_empty()).then(|| std::mem::replace(self, Self::new()).ready)
    }
}

/// The command thread's handle to all I/O threads. There may be none.
#[derive(Debug, Default)]
pub(crate) struct IoThreads {
    workers: Vec<Arc<Worker>>,
    adopted: usize,
    read_ahead: Arc<ReadAhead>,
}

impl IoThreads {
    /// Starts one more thread, which runs until the process exits.
    pub(crate) fn spawn(
        &mut self,
        report: impl Fn(Vec<Arc<Connection>>) + Send + 'static,
    ) -> io::Result<()> {
        let poll = Poll::new()?;
        let (waker, registry) = (Waker::new(poll.registry(), WAKER)?, poll.registry().try_clone()?);
        let read_ahead = Arc::clone(&self.read_ahead);
        let worker = Arc::new(Worker { queue: Mutex::default(), waker, registry, read_ahead });
        self.workers.push(Arc::clone(&worker));
        let thread = std::thread::Builder::new().name(format!("io-{}", self.workers.len()));
        thread.spawn(move || worker.run(poll, report)).map(drop)
    }

    /// Gives a TCP connection to the thread that has the fewest. Its events will have this token.
    pub(crate) fn adopt(&mut self, socket: Socket, token: Token) -> io::Result<Socket> {
        let worker = self.workers.iter().min_by_key(|worker| Arc::strong_count(worker));
        let Some(worker) = worker.filter(|_| !matches!(socket, Socket::Local(_))) else {
            return Ok(socket);
        };
        self.adopted += 1;
        let channel = Channel::open(socket, Arc::clone(worker), Token(self.adopted), token)?;
        Ok(Socket::Threaded(Box::new(channel)))
    }

    /// Bounds the input that the threads hold to a part of `maxmemory-clients`.
    pub(crate) fn bound_input(&self, client_bytes_max: Option<usize>) {
        self.read_ahead.bytes_max.store(client_bytes_max.unwrap_or(usize::MAX) / 8, Relaxed);
    }

    /// Lets the threads begin with what has been submitted.
    pub(crate) fn wake(&self) {
        self.workers.iter().for_each(|worker| worker.wake());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_reported_as_soon_as_the_thread_has_no_other_work() {
        let mut batch = Batch::new();
        for request in [1, 2] {
            batch.add(Some(request));
            assert_eq!(batch.take_if_due(0, false), None);
        }
        assert_eq!(batch.take_if_due(0, true), Some(vec![1, 2]));
        assert_eq!(batch.take_if_due(0, true), None);
    }

    #[test]
    fn output_to_other_clients_cannot_starve_a_request() {
        let mut batch = Batch::new();
        batch.add(Some(1));
        assert_eq!(batch.take_if_due(1000, true), Some(vec![1]));
        batch.add(Some(2));
        let reported = (0..BATCH_SOCKETS).find_map(|_| {
            batch.add(None);
            batch.take_if_due(1, true)
        });
        assert_eq!(reported, Some(vec![2]));
    }
}
