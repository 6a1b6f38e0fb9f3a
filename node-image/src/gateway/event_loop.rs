//! The gateway's event loop, and its drain after a signal.
//!
//! A turn reads from every ready socket, and then writes to each once. So the requests of many
//! clients share a system call on their link.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use arc_swap::ArcSwap;
use holdfast_gateway::Gateway;
use holdfast_wire::slot::SLOTS;
use mio::net::TcpListener;
use mio::{Events, Interest, Poll, Token};

use super::Options;
use super::clients::Clients;
use super::discovery::Discovery;
use super::links::Links;
use super::memory::Memory;
use super::metrics::Status;
use crate::base::clock::SteadyClock;
use crate::config::Config;

/// Tokens below this are clients. Then come the links, and then the one of all listeners.
pub(super) const FIRST_LINK: usize = 1 << 30;
const LISTENERS: Token = Token(usize::MAX - 1);

const READ_BYTES: usize = 64 * 1024;

/// The interval of dialling, of timeouts and of the status. A quiet gateway does not wake for it.
const CHORES_MS: u64 = 100;

/// The pause after a quiet round, so that the answers of all nodes share one wake-up.
const GATHERING: Duration = Duration::from_millis(2);

/// What the sockets of both kinds need.
pub(super) struct Context {
    pub(super) gateway: Gateway,
    pub(super) memory: Memory,
    pub(super) poll: Poll,
    pub(super) config: Arc<Config>,
    pub(super) discovery: Arc<Discovery>,
    pub(super) scratch: Vec<u8>,
    pub(super) now_ms: u64,
}

pub(super) struct EventLoop {
    cx: Context,
    options: Options,
    /// Each with whether it uses TLS.
    listeners: Vec<(TcpListener, bool)>,
    has_backlog: bool,
    clients: Clients,
    links: Links,
    chores_ms: u64,
    signal_ms: Option<u64>,
    status: Status,
}

impl EventLoop {
    pub(super) fn new(
        gateway: Gateway,
        mut listeners: Vec<(TcpListener, bool)>,
        (options, config): (Options, Arc<Config>),
        discovery: Arc<Discovery>,
    ) -> io::Result<Self> {
        let poll = Poll::new()?;
        for (listener, _) in &mut listeners {
            poll.registry().register(listener, LISTENERS, Interest::READABLE)?;
        }
        let (scratch, memory) = (vec![0; READ_BYTES], Memory::new(&config));
        Ok(Self {
            cx: Context { gateway, memory, poll, config, discovery, scratch, now_ms: 0 },
            options,
            listeners,
            has_backlog: false,
            clients: Clients::default(),
            links: Links::default(),
            chores_ms: 0,
            signal_ms: None,
            status: Status::default(),
        })
    }

    pub(super) fn run(
        &mut self,
        clock: &SteadyClock,
        published: &ArcSwap<Status>,
        is_stopping: &AtomicBool,
    ) -> io::Result<()> {
        let mut events = Events::with_capacity(1024);
        loop {
            let is_busy = self.has_backlog || self.clients.is_busy() || self.links.is_busy();
            let sleeps = self.cx.gateway.quiet_round_ms().is_some() && !is_stopping.load(Relaxed);
            let chores_ms = if sleeps { u64::MAX } else { self.chores_ms };
            let due_ms = self.cx.gateway.next_tick_ms().min(chores_ms);
            let wait_ms = if is_busy { 0 } else { due_ms.saturating_sub(self.cx.now_ms) };
            let result = self.cx.poll.poll(&mut events, Some(Duration::from_millis(wait_ms)));
            self.cx.now_ms = clock.now_ms();
            match result {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                result => result?,
            }
            self.turn(&events);
            if self.cx.now_ms >= self.chores_ms {
                self.chores_ms = self.cx.now_ms + CHORES_MS;
                self.do_chores();
                if is_stopping.load(Relaxed) && self.drain() {
                    return Ok(());
                }
                published.store(Arc::new(self.status));
            }
            self.clients.flush(&mut self.cx);
            self.links.flush(&mut self.cx);
            let is_round = self.cx.gateway.quiet_round_ms() == Some(self.cx.now_ms);
            if is_round && !is_busy && events.is_empty() {
                std::thread::sleep(GATHERING);
            }
        }
    }

    fn turn(&mut self, events: &Events) {
        self.cx.gateway.set_time(self.cx.now_ms);
        for event in events {
            match event.token() {
                LISTENERS => self.has_backlog = true,
                Token(link @ FIRST_LINK..) => self.links.on_event(link - FIRST_LINK, event),
                Token(client) => self.clients.on_event(client, event),
            }
        }
        self.links.read(&mut self.cx);
        self.clients.read(&mut self.cx);
        if self.has_backlog {
            self.has_backlog = self.clients.accept(&mut self.cx, &self.listeners);
        }
        for link in self.cx.gateway.tick() {
            self.links.expire(&mut self.cx, link);
        }
    }

    fn do_chores(&mut self) {
        self.clients.end_lingering(&mut self.cx, self.status.is_draining);
        self.clients.retry_full_sockets(&self.cx);
        // An accept may have failed for lack of descriptors.
        self.has_backlog = true;
        for address in self.cx.gateway.take_evicted() {
            tracing::warn!("Closed the client {address}, whose buffers exceeded a memory limit.");
        }
        let before = std::mem::replace(&mut self.status.stats, self.cx.gateway.stats());
        self.cx.memory.on_stats(&before, &self.status.stats);
        self.status.has_served |= self.status.stats.slots_unserved < u64::from(SLOTS);
        self.status.revision += 1;
        let is_quiet = self.cx.gateway.quiet_round_ms().is_some();
        // Once more as it goes quiet, which logs the newest link.
        if !(self.cx.discovery.is_quiet.swap(is_quiet, Relaxed) && is_quiet) {
            self.cx.memory.sample();
            self.links.dial(&mut self.cx, self.status.stats.slots_unserved > 0);
        }
    }

    /// Returns true when it is time to exit. Connections still arrive until Kubernetes has taken
    /// the pod out of its Service, and a client that is closed must not come back here.
    fn drain(&mut self) -> bool {
        if !std::mem::replace(&mut self.status.is_draining, true) {
            tracing::info!("Draining {} clients.", self.clients.len());
        }
        let elapsed_ms = self.cx.now_ms - *self.signal_ms.get_or_insert(self.cx.now_ms);
        if elapsed_ms >= self.options.drain_delay_ms && !self.listeners.is_empty() {
            self.clients.accept(&mut self.cx, &self.listeners);
            self.listeners.clear();
            self.cx.gateway.drain();
        }
        let left = self.clients.len();
        let is_over = elapsed_ms >= self.options.drain_timeout_ms;
        if is_over && left > 0 {
            tracing::warn!("Closing {left} clients that have not finished in time.");
        }
        is_over || left == 0 && self.listeners.is_empty()
    }
}
