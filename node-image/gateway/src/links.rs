//! The links to the nodes: what is queued for each, what each serves, and which are silent.
//!
//! This part knows nothing of clients.
//!
//! While every node says that it is idle, the links are *quiet*: the gateway sends a round of
//! heartbeats twice a second, and the nodes only answer. That is within the silence that each side
//! allows anyway, so no request and no pop has to wait for a sign of life first (ADR 62).

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use holdfast_wire::gateway::{Frame, HEARTBEAT_MS, Hello, MAGIC, Peer, View};
use holdfast_wire::slot::Slot;

use crate::buffer::Buffer;
use crate::routing::Routing;
use crate::scripts::Sha;

/// After this long without a frame, new requests wait instead of being sent. If the node is lost,
/// they can then go to its successor, and do not fail.
pub(crate) const SILENCE_MS: u64 = 1000;

/// What quiet links add to the 100 ms between two heartbeats. The sum must stay below the 700 ms
/// after which a node doubts its gateway.
pub(crate) const QUIET_EXTRA_MS: u64 = 400;

/// After this long, a link to a node that owns no slot is closed. A primary may just be slow, and
/// gets the request timeout or keeps its link until it is replaced.
const EXPIRY_MS: u64 = 3000;

/// The same for a node that is about to exit, and may be saving its data.
const LEAVING_MS: u64 = 20_000;

/// Above this, streams queue their own requests, and take turns.
const OUTPUT_BYTES_MAX: usize = 256 * 1024;

#[derive(Default)]
pub(crate) struct Link {
    pub(crate) output: Buffer,
    /// The start of an incomplete frame.
    pub(crate) input: Buffer,
    /// The offset of the last frame of requests, which may still grow.
    last_frame: u64,
    /// The streams that have requests to add when there is room.
    pub(crate) backlogged: VecDeque<u64>,
    /// The one stream that may send a large request. The node must hold each of them whole, and
    /// cannot leave one stream unread.
    pub(crate) sender: Option<u64>,
    /// The streams that wait to become the sender.
    pub(crate) next_senders: VecDeque<u64>,
    /// The size of the requests that have no reply yet, unless their client is blocked or stuck.
    pub(crate) unanswered_bytes: usize,
    /// The scripts that the node is known to have.
    pub(crate) scripts: BTreeSet<Sha>,
    /// The node has said that nothing more will run.
    pub(crate) is_refused: bool,
    /// The node is ending all streams.
    pub(crate) is_leaving: bool,
    /// It has been silent for [`EXPIRY_MS`].
    pub(crate) is_stalled: bool,
    view: Option<View>,
    peers: Vec<Peer>,
    heard_ms: u64,
    heartbeat_ms: u64,
    is_silent: bool,
    /// The node has said that it is idle, and not before the last quiet round.
    is_idle: bool,
    /// The silence after `heard_ms` that was agreed. It holds requests back, but fails none.
    agreed_ms: u64,
}

impl Link {
    pub(crate) fn send(&mut self, frame: &Frame<'_>) {
        frame.encode(self.output.tail());
    }

    /// Queues at most a chunk of requests.
    #[inline]
    pub(crate) fn send_bytes(&mut self, stream: u64, bytes: &[u8]) {
        let start = self.output.index_of(self.last_frame);
        if !start.is_some_and(|start| Frame::extend(self.output.tail(), start, stream, bytes)) {
            self.last_frame = self.output.end();
            self.send(&Frame::Bytes(stream, bytes));
        }
    }

    pub(crate) fn has_room(&self) -> bool {
        self.output.len() < OUTPUT_BYTES_MAX
    }

    pub(crate) fn node_id(&self) -> Option<&str> {
        self.view.as_ref().map(|view| view.node_id.as_str())
    }

    pub(crate) fn is_durable(&self) -> bool {
        self.view.as_ref().is_some_and(|view| view.is_durable)
    }

    /// Whether the node may be holding as many requests as it should.
    #[inline]
    pub(crate) fn is_congested(&self) -> bool {
        let most = self.view.as_ref().and_then(|view| view.pipelined_bytes_max);
        most.is_some_and(|most| self.unanswered_bytes > most)
    }

    /// Whether messages may be under way on it. A replica has some only as a former primary, or if
    /// clients publish on it directly.
    pub(crate) fn may_have_messages(&self) -> bool {
        let publishes = |view: &View| !view.slots.is_empty() || view.has_published;
        self.view.as_ref().is_some_and(publishes)
    }

    /// Whether a new stream on it can expect an answer.
    pub(crate) fn takes_streams(&self) -> bool {
        self.view.is_some() && !self.is_leaving && !self.is_stalled
    }
}

pub(crate) struct Links {
    links: Vec<Option<Link>>,
    pub(crate) routing: Routing,
    /// Increases whenever a request might go elsewhere than before. Never 0.
    version: u64,
    /// Increases whenever a primary stops serving, and so may have lost its latest writes.
    terms: u64,
    /// Increases whenever a primary gains or loses some of its slots.
    moves: u64,
    /// Slots have long had no owner, while some node had no link. That node may have served them.
    is_in_outage: bool,
    /// Increases whenever such a time ends.
    outages: u64,
    home: Option<usize>,
    is_sharded: bool,
    last_number: u64,
    /// The last tick was a quiet round, and no route has changed since.
    is_quiet: bool,
    /// The time after the last tick in which no other was needed.
    sleep_ms: u64,
}

impl Links {
    pub(crate) fn new(now_ms: u64) -> Self {
        Self {
            links: Vec::new(),
            routing: Routing::new(now_ms),
            version: 1,
            terms: 0,
            moves: 0,
            is_in_outage: false,
            outages: 0,
            home: None,
            is_sharded: false,
            last_number: 0,
            is_quiet: false,
            sleep_ms: 0,
        }
    }

    pub(crate) fn add(&mut self, hello: Hello, now_ms: u64) -> usize {
        let mut link = Link { heard_ms: now_ms, heartbeat_ms: now_ms, ..Link::default() };
        link.output.push(&MAGIC);
        link.send(&Frame::Hello(hello));
        let index = self.links.iter().position(Option::is_none).unwrap_or(self.links.len());
        match self.links.get_mut(index) {
            Some(free) => *free = Some(link),
            None => self.links.push(Some(link)),
        }
        index
    }

    pub(crate) fn remove(&mut self, index: usize, now_ms: u64) -> Option<Link> {
        let link = self.links.get_mut(index)?.take()?;
        if link.view.is_some() {
            self.rebuild(if link.is_silent { link.heard_ms + link.agreed_ms } else { now_ms });
        }
        Some(link)
    }

    #[inline]
    pub(crate) fn get(&self, index: usize) -> Option<&Link> {
        self.links.get(index)?.as_ref()
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, index: usize) -> Option<&mut Link> {
        self.links.get_mut(index)?.as_mut()
    }

    pub(crate) fn send(&mut self, index: usize, frame: &Frame<'_>) {
        self.get_mut(index).into_iter().for_each(|link| link.send(frame));
    }

    /// Requests of this size have their reply, or will get none.
    #[inline]
    pub(crate) fn on_settled(&mut self, index: usize, bytes: usize) {
        self.get_mut(index).into_iter().for_each(|link| link.unanswered_bytes -= bytes);
    }

    /// The links whose node has introduced itself.
    pub(crate) fn established(&self) -> impl Iterator<Item = (usize, &Link)> {
        let links = self.links.iter().enumerate();
        links.filter_map(|(index, link)| Some((index, link.as_ref().filter(|l| l.view.is_some())?)))
    }

    pub(crate) fn forget_scripts(&mut self) {
        self.links.iter_mut().flatten().for_each(|link| link.scripts.clear());
    }

    /// A number that no stream or fence has had.
    pub(crate) fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    pub(crate) fn on_heard(&mut self, index: usize, now_ms: u64) {
        let Some(Some(link)) = self.links.get_mut(index) else { return };
        (link.heard_ms, link.agreed_ms, link.is_stalled) = (now_ms, self.sleep_ms, false);
        if std::mem::take(&mut link.is_silent) {
            self.on_change();
        }
    }

    pub(crate) fn on_heartbeat(&mut self, index: usize, is_idle: bool) {
        self.get_mut(index).into_iter().for_each(|link| link.is_idle = is_idle);
    }

    pub(crate) fn is_quiet(&self) -> bool {
        self.is_quiet
    }

    pub(crate) fn are_all_idle(&self) -> bool {
        self.links.iter().flatten().all(|link| link.is_idle)
    }

    /// Decides whether the tick that follows is a quiet round.
    pub(crate) fn choose_pace(&mut self, may_go_quiet: bool) {
        self.is_quiet = may_go_quiet
            && self.are_all_idle()
            && self.serves_every_slot()
            && self.missing_peers().is_empty();
        self.sleep_ms = if self.is_quiet { QUIET_EXTRA_MS } else { 0 };
    }

    pub(crate) fn on_view(&mut self, index: usize, view: View, now_ms: u64) {
        let unserved = self.routing.unserved();
        self.is_in_outage |= unserved > 0
            && self.routing.unserved_since_ms(None).is_some_and(|ms| now_ms >= ms + SILENCE_MS)
            && !self.missing_peers().is_empty();
        let Some(link) = self.get_mut(index) else { return };
        let former = link.view.take().map_or_default(|view| view.slots);
        let has_moved = !former.is_empty() && !view.slots.is_empty() && former != view.slots;
        link.view = Some(view);
        self.moves += u64::from(has_moved);
        self.rebuild(now_ms);
        if self.routing.unserved() < unserved {
            self.outages += u64::from(self.is_in_outage);
            self.is_in_outage &= self.routing.unserved() > 0;
        }
    }

    pub(crate) fn on_leaving(&mut self, index: usize) {
        self.get_mut(index).into_iter().for_each(|link| link.is_leaving = true);
        self.on_change();
    }

    pub(crate) fn on_peers(&mut self, index: usize, peers: Vec<Peer>) {
        if let Some(link) = self.get_mut(index) {
            link.peers = peers;
        }
    }

    /// A long time between two ticks is a pause of this process, and not a silence of the nodes.
    pub(crate) fn excuse_pause(&mut self, gap_ms: u64, now_ms: u64) {
        let pause_ms = gap_ms.saturating_sub(self.sleep_ms);
        for link in self.links.iter_mut().flatten().filter(|_| pause_ms >= SILENCE_MS / 2) {
            link.heard_ms = now_ms.min(link.heard_ms + pause_ms);
        }
    }

    /// Sends heartbeats and notices silence. Returns the links that must be closed.
    pub(crate) fn tick(&mut self, now_ms: u64, request_timeout_ms: u64) -> Vec<usize> {
        let (mut expired, mut has_changed) = (Vec::new(), false);
        for (index, link) in self.links.iter_mut().enumerate() {
            let Some(link) = link else { continue };
            if now_ms >= link.heartbeat_ms + HEARTBEAT_MS / 2 && link.view.is_some() {
                link.heartbeat_ms = now_ms;
                link.is_idle &= !self.is_quiet;
                link.send(if self.is_quiet { &Frame::Idle } else { &Frame::Heartbeat });
            }
            let silent_ms = now_ms.saturating_sub(link.heard_ms);
            if silent_ms < SILENCE_MS {
                continue;
            }
            has_changed |= !std::mem::replace(&mut link.is_silent, true);
            let silent_ms = silent_ms - link.agreed_ms;
            has_changed |= silent_ms >= EXPIRY_MS && !std::mem::replace(&mut link.is_stalled, true);
            let expiry_ms = if link.is_leaving { LEAVING_MS } else { EXPIRY_MS };
            let is_owner = self.routing.primaries().iter().any(|(owner, _)| *owner == index);
            if silent_ms >= if is_owner { request_timeout_ms.max(EXPIRY_MS) } else { expiry_ms } {
                expired.push(index);
            }
        }
        if has_changed {
            self.on_change();
        }
        expired
    }

    fn rebuild(&mut self, served_ms: u64) {
        let links = self.links.iter().enumerate();
        let views = links.filter_map(|(index, link)| Some((index, link.as_ref()?.view.as_ref()?)));
        let former = self.routing.primaries().to_vec();
        self.routing.rebuild(views.collect(), served_ms);
        self.terms += u64::from(former.iter().any(|(link, _)| !self.is_primary(*link)));
        self.on_change();
    }

    fn on_change(&mut self) {
        self.version += 1;
        self.is_quiet = false;
        let home = self.primaries().next().map(|(index, _)| index);
        let view = home.and_then(|home| self.get(home)?.view.as_ref());
        (self.is_sharded, self.home) = (view.map_or(self.is_sharded, |view| view.is_sharded), home);
    }

    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    pub(crate) fn terms(&self) -> u64 {
        self.terms
    }

    pub(crate) fn outages(&self) -> u64 {
        self.outages
    }

    /// Changes when slots move, even if they come back. It is the same after a failover.
    pub(crate) fn layout(&self) -> u64 {
        self.routing.layout().wrapping_add(self.moves)
    }

    pub(crate) fn is_sharded(&self) -> bool {
        self.is_sharded
    }

    #[inline]
    pub(crate) fn answers(&self, index: usize) -> bool {
        self.get(index).is_some_and(|link| !link.is_silent)
    }

    /// Where requests without keys go.
    pub(crate) fn home(&self) -> Option<usize> {
        self.home
    }

    /// The owner of a slot, unless it is silent.
    #[inline]
    pub(crate) fn route(&self, slot: Slot) -> Option<usize> {
        self.routing.owner(slot).filter(|index| self.answers(*index))
    }

    /// The primaries that answer, each with its first slot.
    pub(crate) fn primaries(&self) -> impl Iterator<Item = (usize, Slot)> {
        self.routing.primaries().iter().copied().filter(|(index, _)| self.answers(*index))
    }

    pub(crate) fn is_primary(&self, index: usize) -> bool {
        self.routing.primaries().iter().any(|(owner, _)| *owner == index)
    }

    pub(crate) fn serves_every_slot(&self) -> bool {
        self.routing.unserved() == 0 && self.primaries().count() == self.routing.primaries().len()
    }

    pub(crate) fn of_node(&self, node_id: &str) -> Option<usize> {
        self.established().find(|(_, link)| link.node_id() == Some(node_id)).map(|(index, _)| index)
    }

    /// The nodes that a linked node knows, and that have no link themselves.
    pub(crate) fn missing_peers(&self) -> Vec<Peer> {
        let linked: BTreeSet<_> = self.established().filter_map(|(_, l)| l.node_id()).collect();
        let peers = self.established().flat_map(|(_, link)| &link.peers);
        let missing = peers.filter(|peer| !linked.contains(peer.node_id.as_str()));
        let by_address: BTreeMap<_, _> = missing.map(|peer| (peer.address, peer)).collect();
        by_address.into_values().cloned().collect()
    }
}
