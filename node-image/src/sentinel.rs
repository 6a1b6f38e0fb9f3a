//! The Sentinel port of a standalone cluster, and its thread.
//!
//! Every data node is a Sentinel that reports what the cluster protocol has decided. There is no
//! second election. The port has a thread of its own, so that it answers while a command runs, and
//! so that a flood of handshakes delays no heartbeat.
//!
//! ```text
//!   bus thread ----- view of the shard -----> Sentinel thread <---> clients
//!              <---- switchover ------------         ^
//!   command thread - copy of the users --------------+
//! ```
//!
//! Queries need no password, because many applications have none for Sentinel. So every connection
//! has small, fixed bounds. When there are too many, the one that has been idle longest is closed.

mod connection;
#[deny(clippy::indexing_slicing)]
mod monitor;
mod report;
#[deny(clippy::indexing_slicing)]
mod session;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use holdfast_cluster::Millis;
use mio::net::TcpListener;
use mio::{Events, Interest, Poll, Token, Waker};

use crate::config::{Config, Name, open_files};
use crate::messages::Outbox;
use crate::messages::bus::ToBus;
use crate::messages::shared::Shared;
use crate::net::listen::listen_at;
use connection::{Connection, Progress};
use report::Announced;

pub use session::{Context, Session};

/// A lower `maxclients` applies instead. These fit into the descriptors that are reserved for the
/// links of a large cluster.
const CONNECTIONS_MAX: usize = 4000;
const ACCEPTS_A_TURN: usize = 64;
/// How often an active node checks the view for events. A new primary wakes the thread at once.
const EVENTS_EVERY: Duration = Duration::from_millis(100);
/// How often silent connections are closed, and a port that could not be opened is tried again.
const SWEEP_EVERY_MS: u64 = 1000;
/// How long the bus thread may take to begin a switchover.
const SWITCHOVER_TIMEOUT: Duration = Duration::from_secs(1);
/// The token of all listeners and of the waker. That of a connection is its id.
const LISTENER: Token = Token(0);

/// Starts the thread on a data node of a cluster. It opens the port whenever one is configured.
pub(crate) fn start(shared: &Arc<Shared>, to_bus: Outbox<ToBus>) -> io::Result<()> {
    let config = shared.config.load();
    if !config.cluster_enabled() || config.yes(Name::HoldfastArbiter) {
        return Ok(());
    }
    let poll = Poll::new()?;
    let waker = Waker::new(poll.registry(), LISTENER)?;
    shared.sentinel.waker.get_or_init(|| waker);
    let mut port = Port {
        shared: Arc::clone(shared),
        to_bus,
        poll,
        address: Default::default(),
        listeners: Vec::new(),
        connections: BTreeMap::new(),
        ready: BTreeSet::new(),
        last_id: 0,
        announced: Announced::default(),
        next_sweep: Millis(0),
    };
    let run = move || {
        let mut events = Events::with_capacity(256);
        loop {
            port.turn(&mut events);
        }
    };
    std::thread::Builder::new().name("sentinel".into()).spawn(run).map(drop)
}

struct Port {
    shared: Arc<Shared>,
    to_bus: Outbox<ToBus>,
    poll: Poll,
    /// The `bind` and the port that were last applied.
    address: (String, u16),
    listeners: Vec<TcpListener>,
    connections: BTreeMap<Token, Connection>,
    /// The sockets that may have work.
    ready: BTreeSet<Token>,
    last_id: usize,
    announced: Announced,
    next_sweep: Millis,
}

impl Port {
    fn turn(&mut self, events: &mut Events) {
        let is_quiet = self.shared.idle.is_quiet.load(Relaxed);
        let interval = if is_quiet { Duration::from_millis(SWEEP_EVERY_MS) } else { EVENTS_EVERY };
        let idle = self.shared.sentinel.login.load().is_some().then_some(interval);
        let timeout = if self.ready.is_empty() { idle } else { Some(Duration::ZERO) };
        if let Err(error) = self.poll.poll(events, timeout)
            && error.kind() != ErrorKind::Interrupted
        {
            tracing::error!("The Sentinel port failed to poll its sockets: {error}.");
            std::thread::sleep(EVENTS_EVERY);
        }
        self.ready.extend(events.iter().map(mio::event::Event::token));
        let shared = Arc::clone(&self.shared);
        let (config, login) = (shared.config.load_full(), shared.sentinel.login.load_full());
        self.follow(&config, if login.is_some() { config.sentinel_port() } else { 0 });
        let Some(login) = login.filter(|_| !self.listeners.is_empty()) else {
            return self.ready.clear();
        };
        let to_bus = self.to_bus.clone();
        let switch_over = || switch_over(&shared, &to_bus);
        let (view, now) = (shared.sentinel.view.load_full(), Millis(shared.clock.now_ms()));
        let login = |name: &[u8], password: &[u8]| login(name, password);
        let context = Context::new(&config, &view, now, &login, &switch_over);
        for event in self.announced.advance(&context) {
            for (token, connection) in &mut self.connections {
                if connection.notify(&context, &event) {
                    self.ready.insert(*token);
                }
            }
        }
        for token in std::mem::take(&mut self.ready) {
            if token == LISTENER {
                self.accept(&context);
            } else if let Some(connection) = self.connections.remove(&token) {
                // A turn with many connections takes long, and the view must expire on time.
                let view = shared.sentinel.view.load();
                let now = Millis(shared.clock.now_ms());
                self.serve(token, connection, &Context { view: &view, now, ..context });
            }
        }
    }

    fn serve(&mut self, token: Token, connection: Connection, context: &Context<'_>) {
        let Some(mut connection) = connection.detect_tls(context.config, &self.shared.tls) else {
            return;
        };
        let progress = connection.serve(context);
        self.shared.stats.auth_failures.add(connection.session.take_auth_failures());
        match progress {
            Progress::Ended => return,
            Progress::Unfinished => drop(self.ready.insert(token)),
            Progress::Waiting => {}
        }
        self.connections.insert(token, connection);
    }

    /// Opens, moves or closes the port, and closes the connections that may not stay.
    fn follow(&mut self, config: &Config, port: u16) {
        let now = Millis(self.shared.clock.now_ms());
        let bind = config.text(Name::Bind);
        let has_changed = (bind, port) != (self.address.0.as_str(), self.address.1);
        if has_changed {
            self.address = (bind.to_owned(), port);
            self.listeners.clear();
            self.connections.clear();
            self.announced = Announced::default();
        } else if now < self.next_sweep {
            return;
        }
        self.next_sweep = now.plus(SWEEP_EVERY_MS);
        self.connections.retain(|_, connection| connection.may_stay(config, now));
        // An accept that failed for lack of descriptors gets no new event.
        self.ready.insert(LISTENER);
        if port == 0 || !self.listeners.is_empty() {
            return;
        }
        match self.listen(config, port) {
            Ok(listeners) => self.listeners = listeners,
            Err(error) if has_changed => tracing::warn!(
                "Failed to open sentinel-port {port}: {error}. Retrying every second; free the \
                 port or choose another."
            ),
            Err(_) => {}
        }
    }

    fn listen(&self, config: &Config, port: u16) -> io::Result<Vec<TcpListener>> {
        let mut listeners = listen_at(config, port).map_err(io::Error::other)?;
        for listener in &mut listeners {
            self.poll.registry().register(listener, LISTENER, Interest::READABLE)?;
        }
        Ok(listeners)
    }

    fn accept(&mut self, context: &Context<'_>) {
        let pending = self.listeners.iter().flat_map(|listener| {
            std::iter::from_fn(|| listener.accept().ok()).take(ACCEPTS_A_TURN)
        });
        let pending: Vec<_> = pending.collect();
        if pending.is_empty() {
            return;
        }
        self.ready.insert(LISTENER);
        let is_protected = context.config.yes(Name::ProtectedMode) && context.is_open();
        let clients = context.config.size(Name::Maxclients);
        let limit = clients.min(open_files::spare(clients).clamp(32, CONNECTIONS_MAX));
        for (socket, from) in pending {
            if is_protected && !from.ip().to_canonical().is_loopback() {
                continue;
            }
            if self.connections.len() >= limit {
                // A quarter is kept for queries, or each new client would displace the one before.
                let ranks = || self.connections.iter().map(|(token, one)| (one.rank(), *token));
                let subscribers = || ranks().filter(|((is_subscribed, _), _)| *is_subscribed);
                let is_crowded = subscribers().count() > limit - limit / 4;
                let idlest = if is_crowded { subscribers().min() } else { ranks().min() };
                let idlest = idlest.map(|(_, token)| token);
                idlest.and_then(|token| self.connections.remove(&token));
            }
            self.last_id += 1;
            let token = Token(self.last_id);
            match Connection::open(socket, token, self.poll.registry(), context.now) {
                Ok(connection) => drop(self.connections.insert(token, connection)),
                Err(error) => tracing::debug!("failed to set up a Sentinel connection: {error}"),
            }
        }
    }
}

/// Asks the bus thread for a switchover. It never blocks, so its answer is immediate.
fn switch_over(shared: &Shared, to_bus: &Outbox<ToBus>) -> bool {
    let (sender, answer) = mpsc::channel();
    shared.sentinel.switchover.store(Some(Arc::new(sender)));
    to_bus.wake();
    let has_begun = answer.recv_timeout(SWITCHOVER_TIMEOUT).unwrap_or(false);
    shared.sentinel.switchover.store(None);
    has_begun
}
