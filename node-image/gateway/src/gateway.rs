//! The interface of the state machine: events of clients, of links and of the clock.

mod memory;

use holdfast_wire::gateway::{End, Frame, FrameError, Hello, Opening, PAYLOAD_BYTES_MAX, Peer};
use holdfast_wire::slot::SLOTS;

use crate::budget::Budget;
use crate::client::{Backlog, Client, Closing, Ending, client_of};
use crate::command::Describe;
use crate::links::{Links, QUIET_EXTRA_MS};
use crate::mutant::Mutant;
use crate::scripts::Scripts;
use crate::shared::{Settings, Shared, Stats};

/// The time between two ticks, while a client waits for a node and otherwise.
const TICK_MS: (u64, u64) = (5, 100);

/// Clients that begin to drain in one tick, so that they do not all reconnect at once.
const DRAINS_MAX: usize = 32;

/// Why a link must be closed.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    /// The node does not accept the gateway, or is about to exit.
    #[error("the node has ended the link: {0}")]
    Refused(String),
    /// The node sent something else than a frame.
    #[error(transparent)]
    Malformed(#[from] FrameError),
}

struct Entry {
    client: Client,
    /// Its share of [`Budget::used_bytes`].
    bytes: usize,
    is_changed: bool,
    is_waiting: bool,
}

/// All clients and links of one gateway process. Each has an index, which is used again after its
/// removal.
pub struct Gateway {
    cx: Shared,
    clients: Vec<Option<Entry>>,
    free: Vec<usize>,
    changed: Vec<usize>,
    waiting: Vec<usize>,
    /// Links whose node has closed them for a newer one.
    replaced: Vec<usize>,
    /// The client that has the turn, and since when.
    turn: Option<(usize, u64)>,
    /// The next client to drain.
    draining: Option<usize>,
    tick_ms: u64,
    second_ms: u64,
}

impl Gateway {
    /// A gateway without clients and links. Times are monotonic milliseconds.
    pub fn new(settings: Settings, describe: Describe, now_ms: u64) -> Self {
        let (links, scripts, stats) = (Links::new(now_ms), Scripts::default(), Stats::default());
        let (keys, evicted) = (Vec::new(), Vec::new());
        let budget = Budget::new(settings.memory_bytes_max);
        Self {
            cx: Shared { settings, budget, describe, links, scripts, stats, now_ms, evicted, keys },
            clients: Vec::new(),
            free: Vec::new(),
            changed: Vec::new(),
            waiting: Vec::new(),
            replaced: Vec::new(),
            turn: None,
            draining: None,
            tick_ms: now_ms,
            second_ms: now_ms,
        }
    }

    /// Sets the time of the events that follow.
    pub fn set_time(&mut self, now_ms: u64) {
        self.cx.now_ms = self.cx.now_ms.max(now_ms);
    }

    /// When [`Gateway::tick`] has something to do next.
    pub fn next_tick_ms(&self) -> u64 {
        // A node that has woken, or has not answered, ends the sleep.
        if self.quiet_round_ms().is_some() && self.cx.links.are_all_idle() {
            return self.tick_ms + TICK_MS.1 + QUIET_EXTRA_MS;
        }
        let is_draining = self.draining.is_some_and(|next| next < self.clients.len());
        self.tick_ms + if self.waiting.is_empty() && !is_draining { TICK_MS.1 } else { TICK_MS.0 }
    }

    /// When the last round of heartbeats was queued, while the gateway is quiet. It then has a link
    /// to every node.
    pub fn quiet_round_ms(&self) -> Option<u64> {
        (self.cx.links.is_quiet() && self.may_go_quiet()).then_some(self.tick_ms)
    }

    fn may_go_quiet(&self) -> bool {
        let needs_ticks = !self.waiting.is_empty() || self.draining.is_some() || self.is_scarce();
        self.cx.settings.may_go_quiet && !needs_ticks
    }

    /// Runs the timers. Returns the links that must be removed.
    pub fn tick(&mut self) -> Vec<usize> {
        let (now_ms, mut expired) = (self.cx.now_ms, std::mem::take(&mut self.replaced));
        if now_ms < self.next_tick_ms() {
            return expired;
        }
        self.cx.links.excuse_pause(now_ms - std::mem::replace(&mut self.tick_ms, now_ms), now_ms);
        self.cx.links.choose_pace(self.may_go_quiet());
        let version = self.cx.links.version();
        expired.extend(self.cx.links.tick(now_ms, self.cx.settings.request_timeout_ms));
        self.advance_all_since(version);
        for index in std::mem::take(&mut self.waiting) {
            self.entry(index).into_iter().for_each(|entry| entry.is_waiting = false);
            self.update(index, |_, _| {});
        }
        if let Some(next) = self.draining {
            let end = self.clients.len().min(next + DRAINS_MAX);
            (next..end).for_each(|index| self.update(index, |client, _| client.drain()));
            self.draining = Some(end);
        }
        if now_ms >= self.second_ms + 1000 {
            self.second_ms = now_ms;
            (0..self.clients.len()).for_each(|index| self.update(index, Client::on_second));
        }
        self.review_memory();
        expired.sort_unstable();
        expired.dedup();
        expired
    }

    /// From now on, closes each client between two requests. Add no client afterwards.
    pub fn drain(&mut self) {
        self.draining.get_or_insert(0);
    }

    /// The counters, and the present state.
    pub fn stats(&self) -> Stats {
        let links = &self.cx.links;
        let is_served = |slot| links.route(holdfast_wire::slot::Slot(slot)).is_some();
        let unserved = || (0..SLOTS).filter(|slot| !is_served(*slot)).count();
        Stats {
            clients: (self.clients.len() - self.free.len()) as u64,
            links: links.established().filter(|(link, _)| links.answers(*link)).count() as u64,
            slots_unserved: if links.serves_every_slot() { 0 } else { unserved() as u64 },
            buffer_bytes: self.cx.budget.used_bytes as u64,
            ..self.cx.stats
        }
    }

    /// A client has connected from `address` to `local_address`. Returns its index.
    pub fn add_client(&mut self, address: String, local_address: String) -> usize {
        let index = self.free.pop().unwrap_or_else(|| {
            self.clients.push(None);
            self.clients.len() - 1
        });
        self.cx.stats.connections += 1;
        // Different for each gateway, and below 2^53, where JavaScript would round it.
        let prefix = (self.cx.settings.gateway_id % (1 << 20) + 1) << 32;
        let client_id = prefix + self.cx.stats.connections;
        let opening = Opening { client_id, address, local_address, ..Opening::default() };
        let client = Client::new(index, opening, self.cx.now_ms);
        if let Some(entry) = self.clients.get_mut(index) {
            *entry = Some(Entry { client, bytes: 0, is_changed: false, is_waiting: false });
        }
        index
    }

    /// A client is ready to send its first bytes. `certificate` is the one that it has proved, or
    /// empty. With `needs_password`, it is rejected if the default user has no password.
    pub fn start_client(&mut self, client: usize, certificate: Vec<u8>, needs_password: bool) {
        self.update(client, |client, _| client.start(certificate, needs_password));
    }

    /// Whether to read from a client. If not, it becomes true with a change of the client.
    pub fn wants_input(&self, client: usize) -> bool {
        self.client(client).is_some_and(|client| client.wants_input(&self.cx.budget))
    }

    /// A client has sent bytes.
    pub fn on_client_bytes(&mut self, client: usize, bytes: &[u8]) {
        self.update(client, |client, cx| client.on_input(cx, bytes));
    }

    /// A client will send nothing more. It still gets its replies, but takes no more jobs.
    pub fn on_client_end(&mut self, client: usize) {
        self.update(client, |client, _| client.on_end());
    }

    /// What is to be written to a client.
    pub fn client_output(&self, client: usize) -> &[u8] {
        self.client(client).map_or_default(Client::output)
    }

    /// The first `count` bytes of a client's output have been written.
    pub fn on_client_written(&mut self, client: usize, count: usize) {
        let (now_ms, is_scarce) = (self.cx.now_ms, self.is_scarce());
        let was_full = self.entry(client).is_some_and(|one| one.client.on_written(count, now_ms));
        if was_full || is_scarce {
            self.update(client, |_, _| {});
        }
    }

    /// Whether and how a client must be closed.
    pub fn closing(&self, client: usize) -> Option<Closing> {
        self.client(client)?.closing()
    }

    /// A client's connection has been closed.
    pub fn remove_client(&mut self, client: usize) {
        if let Some(mut entry) = self.clients.get_mut(client).and_then(Option::take) {
            entry.client.close(&mut self.cx, Closing::Now);
            self.cx.budget.used_bytes -= entry.bytes;
            self.free.push(client);
            self.pass_turn();
        }
    }

    /// A client that may have output, want input again or be closing.
    pub fn next_changed_client(&mut self) -> Option<usize> {
        let index = self.changed.pop()?;
        self.entry(index).into_iter().for_each(|entry| entry.is_changed = false);
        Some(index)
    }

    /// The addresses of the clients that were closed for their memory since the last call.
    pub fn take_evicted(&mut self) -> Vec<String> {
        std::mem::take(&mut self.cx.evicted)
    }

    /// A connection to a node has been started. Returns its index.
    pub fn add_link(&mut self, secret: String) -> usize {
        let hello = Hello { gateway_id: self.cx.settings.gateway_id, secret };
        self.cx.links.add(hello, self.cx.now_ms)
    }

    /// The ID of a link's node, once that has introduced itself.
    pub fn node_of(&self, link: usize) -> Option<&str> {
        self.cx.links.get(link)?.node_id()
    }

    /// The nodes to which there should be a link, but is none.
    pub fn missing_peers(&self) -> Vec<Peer> {
        self.cx.links.missing_peers()
    }

    /// A node has sent bytes. After an error, the link must be removed.
    pub fn on_link_bytes(&mut self, link: usize, bytes: &[u8]) -> Result<(), LinkError> {
        let version = self.cx.links.version();
        self.cx.links.on_heard(link, self.cx.now_ms);
        let Some(found) = self.cx.links.get_mut(link) else { return Ok(()) };
        let mut input = std::mem::take(&mut found.input);
        let result = if input.is_empty() {
            let used = self.on_frames(link, bytes);
            used.map(|used| input.push(bytes.get(used..).unwrap_or_default()))
        } else {
            input.push(bytes);
            self.on_frames(link, input.as_bytes()).map(|used| input.consume(used))
        };
        if let Some(found) = self.cx.links.get_mut(link) {
            found.input = input;
        }
        self.advance_all_since(version);
        result
    }

    /// What is to be written to a link. Call it again after a write, until it is empty.
    pub fn link_output(&mut self, link: usize) -> &[u8] {
        let Some(link) = self.cx.links.get_mut(link) else { return &[] };
        while link.has_room()
            && let Some(stream) = link.backlogged.pop_front()
        {
            let entry = self.clients.get_mut(client_of(stream)).and_then(Option::as_mut);
            let left = entry.map_or(Backlog::Nothing, |one| one.client.send_backlog(link, stream));
            match left {
                Backlog::Nothing => {}
                Backlog::More | Backlog::Begun => link.backlogged.push_back(stream),
                Backlog::Large => link.next_senders.push_back(stream),
            }
            if left == Backlog::Begun {
                link.sender = Some(stream);
            } else if link.sender == Some(stream) {
                link.sender = link.next_senders.pop_front();
                link.backlogged.extend(link.sender);
            }
        }
        link.output.as_bytes()
    }

    /// The first `count` bytes of a link's output have been written, or may have been.
    pub fn on_link_written(&mut self, link: usize, count: usize) {
        self.cx.links.get_mut(link).into_iter().for_each(|link| link.output.consume(count));
    }

    /// A link has been closed. `is_complete` says that the node's side ended it, and that all of
    /// its bytes have been passed in.
    ///
    /// Otherwise a blocked pop may have run in the moment in which the node was cut off. It is then
    /// continued all the same, as a worker would, except in durable mode, which closes the client.
    pub fn remove_link(&mut self, link: usize, is_complete: bool) {
        let Some(removed) = self.cx.links.remove(link, self.cx.now_ms) else { return };
        self.replaced.retain(|other| *other != link);
        if removed.node_id().is_none() {
            return;
        }
        let ending = if removed.is_refused {
            Ending::ByNode(End::Retry, "")
        } else {
            Ending::loss_of(&removed, removed.output.start(), is_complete)
        };
        // Also for a subscriber that has no stream there, because the node was silent.
        let is_gap = !removed.is_refused && !removed.is_leaving && removed.may_have_messages();
        for index in 0..self.clients.len() {
            self.update(index, |client, cx| {
                if is_gap {
                    client.on_gap(cx);
                }
                client.on_link_lost(cx, link, ending);
            });
        }
    }

    /// Returns the length of the complete frames.
    fn on_frames(&mut self, link: usize, bytes: &[u8]) -> Result<usize, LinkError> {
        let mut used = 0;
        while let Some((frame, len)) =
            Frame::decode(bytes.get(used..).unwrap_or_default(), PAYLOAD_BYTES_MAX)?
        {
            used += len;
            match frame {
                Frame::Bytes(id, bytes) => {
                    self.update(client_of(id), |client, cx| client.on_bytes(cx, id, bytes));
                }
                Frame::Session(id, session) => {
                    self.update(client_of(id), |client, cx| client.on_session(cx, id, session));
                }
                Frame::Blocked { stream: id, timeout_ms, request } => {
                    self.update(client_of(id), |one, cx| {
                        one.on_blocked(cx, id, timeout_ms, request);
                    });
                }
                Frame::Woken(_) if self.cx.settings.is(Mutant::IgnoresWoken) => {}
                Frame::Woken(id) => self.update(client_of(id), |client, _| client.on_woken(id)),
                Frame::Ended(id, end, text) => {
                    let ending = Ending::ByNode(end, &text);
                    self.update(client_of(id), |client, cx| client.on_stream_end(cx, id, ending));
                }
                Frame::View(view) => {
                    let is_new = self.node_of(link).is_none();
                    self.replaced.extend(self.cx.links.of_node(&view.node_id).filter(|_| is_new));
                    self.cx.links.on_view(link, view, self.cx.now_ms);
                }
                Frame::Restricted(id) => self.update(client_of(id), |one, _| one.on_restricted(id)),
                Frame::Heartbeat => self.cx.links.on_heartbeat(link, false),
                Frame::Idle => self.cx.links.on_heartbeat(link, true),
                Frame::Leaving => self.cx.links.on_leaving(link),
                Frame::Peers(peers) => self.cx.links.on_peers(link, peers),
                Frame::Refused(reason) => {
                    self.cx.links.get_mut(link).into_iter().for_each(|link| link.is_refused = true);
                    return Err(LinkError::Refused(reason));
                }
                _ => {}
            }
        }
        Ok(used)
    }

    fn client(&self, index: usize) -> Option<&Client> {
        Some(&self.clients.get(index)?.as_ref()?.client)
    }

    fn entry(&mut self, index: usize) -> Option<&mut Entry> {
        self.clients.get_mut(index)?.as_mut()
    }

    /// Lets every client go on, if the routes have changed.
    fn advance_all_since(&mut self, version: u64) {
        if version != self.cx.links.version() {
            (0..self.clients.len()).for_each(|index| self.update(index, |_, _| {}));
        }
    }

    /// Passes an event to a client, lets it go on, and keeps the total memory within its limit.
    #[inline]
    fn update(&mut self, index: usize, event: impl FnOnce(&mut Client, &mut Shared)) {
        let Some(Some(entry)) = self.clients.get_mut(index) else { return };
        event(&mut entry.client, &mut self.cx);
        self.advance(index);
        if self.cx.budget.used_bytes > self.cx.budget.bytes_max / 8 || self.is_scarce() {
            self.limit_memory();
        }
    }

    fn advance(&mut self, index: usize) {
        let Some(Some(entry)) = self.clients.get_mut(index) else { return };
        entry.client.advance(&mut self.cx);
        let bytes = entry.client.bytes();
        self.cx.budget.used_bytes =
            self.cx.budget.used_bytes + bytes - std::mem::replace(&mut entry.bytes, bytes);
        if !std::mem::replace(&mut entry.is_changed, true) {
            self.changed.push(index);
        }
        if entry.client.is_waiting() && !std::mem::replace(&mut entry.is_waiting, true) {
            self.waiting.push(index);
        }
    }
}
