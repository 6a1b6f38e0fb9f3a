//! The cluster as a coordinator's thread reaches it: its own node through the jobs' inbox, and
//! the others on their client ports, with the credentials of replication.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use arc_swap::ArcSwapOption;
use holdfast_cluster::SlotMap;
use holdfast_search::{Cluster, Request, Response, too_large};
use holdfast_types::Error;
use holdfast_wire::id::NodeId;
use holdfast_wire::resp::Value;
use holdfast_wire::resp::request::encode;
use holdfast_wire::slot::SlotSet;

use super::inline::Unfinished;
use super::jobs::{Asker, CROWDED_WAIT_MS, NO_ROOM, ROOM_POLL_MS, Task};
use crate::base::clock::unix_ms;
use crate::config::allocator::stays_below;
use crate::engine::core::Core;
use crate::engine::keyspace::memory::account;
use crate::messages::shared::{Shared, peers};
use crate::messages::{Outbox, ToCore};
use crate::net::peer::{Peer, PeerError};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How often a wait for a node checks whether that node has failed or been replaced.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A node reports its own timeout, with the reason. It gets this much longer to do so.
const GRACE: Duration = Duration::from_millis(500);
/// A connection is closed once it has not been used for this long.
const IDLE_MAX: Duration = Duration::from_secs(30);

/// An answer is copied out of the connection's buffer.
const ANSWER_COPIES: usize = 2;
/// The rows that are decoded between two checks for room.
const DECODE_STEP_BYTES: usize = 512 << 10;

/// The connections that no coordinator is using, each with the time of its last use.
type Idle = HashMap<NodeId, Vec<(Peer, Instant)>>;

/// What the coordinators of a node share.
#[derive(Default)]
pub(super) struct Connections {
    idle: Mutex<Idle>,
    owners: ArcSwapOption<Owners>,
    /// For the answers that are being read. Others must not count on that memory too.
    admitted_bytes: AtomicUsize,
}

/// The slots of each node by one routing. Listing them takes longer than a short query.
struct Owners {
    routing: Arc<SlotMap>,
    slots: Vec<(NodeId, SlotSet)>,
}

impl Connections {
    pub(super) fn close_idle(&self) {
        self.lock().retain(|_, peers| {
            peers.retain(|(_, used)| used.elapsed() < IDLE_MAX);
            !peers.is_empty()
        });
    }

    fn lock(&self) -> MutexGuard<'_, Idle> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) struct Remote {
    shared: Arc<Shared>,
    to_core: Outbox<ToCore>,
    inbox: Sender<Task>,
    connections: Arc<Connections>,
    own_id: NodeId,
    is_sharded: bool,
    reads_copy: bool,
    unfinished: Option<Unfinished>,
    began: Instant,
    /// Its jobs on this node end when it is dropped.
    waits: Arc<()>,
    /// Has no other owner once the client has gone.
    client: Option<Weak<()>>,
    bytes_max: usize,
    hard_bytes: usize,
    /// The answer is a cursor's page, which cannot be asked for again.
    awaits_page: bool,
}

/// One answer's part of [`Connections::admitted_bytes`].
struct Admission<'a>(&'a AtomicUsize, usize);

impl Drop for Admission<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Relaxed);
    }
}

/// A request that is on its way.
enum Sent {
    Here(Receiver<Response>),
    There(NodeId, Peer),
    Done(Response),
}

impl Remote {
    pub(super) fn new(core: &mut Core, unfinished: Option<Unfinished>, reads_copy: bool) -> Self {
        core.search.jobs.is_inbox_used = true;
        Self {
            shared: Arc::clone(&core.shared),
            to_core: core.to_core.clone(),
            inbox: core.search.jobs.inbox.0.clone(),
            connections: Arc::clone(&core.search.connections),
            own_id: core.routing.my_id,
            is_sharded: core.is_sharded(),
            reads_copy,
            unfinished,
            began: Instant::now(),
            waits: Arc::default(),
            client: None,
            bytes_max: super::limits(core).bytes_max,
            hard_bytes: account::hard_bytes(core),
            awaits_page: false,
        }
    }

    /// The command gives up once the result is dropped.
    pub(super) fn make_cancellable(&mut self) -> Arc<()> {
        let client = Arc::default();
        self.client = Some(Arc::downgrade(&client));
        client
    }

    fn is_cancelled(&self) -> bool {
        self.client.as_ref().is_some_and(|client| client.strong_count() == 0)
    }

    fn send(&mut self, node: NodeId, request: Request) -> Sent {
        if request.is_read() && self.is_cancelled() {
            // It has stopped waiting for its turn at the memory.
            return Sent::Done(Response::unavailable("the client has gone"));
        } else if node == self.own_id {
            let (sender, receiver) = channel();
            let unfinished = self.unfinished.take_if(|(first, _)| request.repeats(first));
            let asker = Asker::Thread(sender, Arc::downgrade(&self.waits));
            let mut task = Task::new(request, self.reads_copy, asker);
            if let Some((_, job)) = unfinished {
                task.job = job;
            }
            let _ = self.inbox.send(task);
            self.to_core.wake();
            return Sent::Here(receiver);
        }
        let idle = self.connections.lock().get_mut(&node).and_then(Vec::pop);
        let peer = idle.map_or_else(
            || peers::connect(&self.shared, node, CONNECT_TIMEOUT),
            |(peer, _)| Ok(peer),
        );
        let bytes = encode(&[&b"HOLDFAST"[..], b"SEARCH", node.as_bytes(), &request.encode()]);
        match peer.and_then(|mut peer| peer.send(&bytes).map(|()| peer)) {
            Ok(peer) => Sent::There(node, peer),
            Err(error) => Sent::Done(self.failure(node, &error)),
        }
    }

    fn is_late(&self, until: Option<Instant>) -> bool {
        self.is_cancelled() || until.is_some_and(|until| Instant::now() >= until)
    }

    fn receive_own(&self, receiver: &Receiver<Response>, until: Option<Instant>) -> Response {
        loop {
            match receiver.recv_timeout(POLL_INTERVAL) {
                Ok(response) => return response,
                Err(RecvTimeoutError::Timeout) if !self.is_late(until) => {}
                Err(_) => return Response::unavailable("it is busy"),
            }
        }
    }

    /// Fails if the answer does not fit beside the rows that the command holds.
    fn receive(
        &self,
        (node, mut peer): (NodeId, Peer),
        held_bytes: usize,
        until: Option<Instant>,
    ) -> Result<Response, Error> {
        let former = self.shared.bus.routing().node(node).and_then(|node| node.primary);
        let is_replaced = || {
            let routing = self.shared.bus.routing();
            routing.node(node).is_none_or(|node| node.failed || node.primary != former)
        };
        let (mut admitted_bytes, mut admission) = (account::UNCHECKED_BYTES, None);
        let value = loop {
            let error = match peer.answer_within(Instant::now() + POLL_INTERVAL, admitted_bytes) {
                Ok(Some(value)) => break value,
                Ok(None) if peer.announced_bytes() > admitted_bytes => {
                    admitted_bytes = peer.announced_bytes();
                    if held_bytes > 0 {
                        self.check_size(held_bytes.saturating_add(admitted_bytes))?;
                    }
                    let bytes = admitted_bytes.saturating_mul(ANSWER_COPIES);
                    admission = Some(self.await_room(bytes, until.filter(|_| self.awaits_page))?);
                    peer.reserve_announced();
                    continue;
                }
                Ok(None) if !self.is_late(until) && !is_replaced() => continue,
                Ok(None) => PeerError::Broken("no answer".to_owned()),
                Err(error) => error,
            };
            return Ok(self.failure(node, &error));
        };
        self.connections.lock().entry(node).or_default().push((peer, Instant::now()));
        let Value::Error(text) = &value else {
            drop(admission);
            return self.decode(value.as_bytes().unwrap_or_default(), held_bytes);
        };
        Ok(self.failure(node, &PeerError::refused(text)))
    }

    fn decode(&self, bytes: &[u8], held_bytes: usize) -> Result<Response, Error> {
        let (mut built, mut checked) = (0, account::UNCHECKED_BYTES);
        Response::decode(bytes, &mut |row_bytes| {
            built += row_bytes;
            if built > checked {
                checked = built + DECODE_STEP_BYTES;
                self.check_size(held_bytes + built)?;
                self.await_room(DECODE_STEP_BYTES, None)?;
            }
            Ok(())
        })
    }

    fn check_size(&self, bytes: usize) -> Result<(), Error> {
        if bytes > self.bytes_max { Err(too_large(self.bytes_max)) } else { Ok(()) }
    }

    /// Replies, or the jobs of other coordinators, may have the memory. The default wait is short.
    fn await_room(&self, bytes: usize, until: Option<Instant>) -> Result<Admission<'_>, Error> {
        let until = until.or(Some(Instant::now() + Duration::from_millis(CROWDED_WAIT_MS)));
        let all = &self.connections.admitted_bytes;
        let add = |others: usize| {
            others.checked_add(bytes).filter(|sum| stays_below(self.hard_bytes, *sum))
        };
        while all.try_update(Relaxed, Relaxed, add).is_err() {
            if self.is_late(until) {
                return Err(NO_ROOM);
            }
            std::thread::sleep(Duration::from_millis(ROOM_POLL_MS));
        }
        Ok(Admission(all, bytes))
    }

    fn failure(&self, node: NodeId, error: &PeerError) -> Response {
        // Its other connections have probably ended too.
        self.connections.lock().remove(&node);
        match error {
            PeerError::Refused(kind, text) if kind.is_disabled() => {
                Response::failed(Error::text(format!(
                    "ERR Node {node} does not take part in search ({text}). Every node must run \
                     Holdfast, and allow HOLDFAST SEARCH to the user of masteruser."
                )))
            }
            PeerError::Refused(_, reason) | PeerError::Broken(reason) => {
                Response::unavailable(reason)
            }
            PeerError::Connect { .. } => Response::unavailable(error.to_string()),
        }
    }
}

impl Cluster for Remote {
    fn own_id(&self) -> NodeId {
        self.own_id
    }

    fn nodes(&self) -> Vec<(NodeId, SlotSet)> {
        if !self.is_sharded {
            return vec![(self.own_id, SlotSet::full())];
        }
        let routing = self.shared.bus.routing();
        let cached = self.connections.owners.load_full();
        if let Some(owners) = cached.filter(|owners| Arc::ptr_eq(&owners.routing, &routing)) {
            return owners.slots.clone();
        }
        let slots: Vec<_> =
            routing.nodes.iter().map(|it| (it.id, routing.slots_of(it.id))).collect();
        self.connections.owners.store(Some(Arc::new(Owners { routing, slots: slots.clone() })));
        slots
    }

    fn exchange(&mut self, requests: Vec<(NodeId, Request)>) -> Vec<Response> {
        let wait_ms = requests.iter().map(|(_, request)| request.wait_ms()).max().unwrap_or(0);
        let until = Instant::now().checked_add(Duration::from_millis(wait_ms) + GRACE);
        self.awaits_page = requests.iter().any(|(_, request)| request.is_for_cursor());
        let sent: Vec<_> = requests.into_iter().map(|(node, it)| self.send(node, it)).collect();
        let (mut responses, mut awaited, mut own) = (BTreeMap::new(), Vec::new(), None);
        for (at, sent) in sent.into_iter().enumerate() {
            match sent {
                // Its rows take memory whether they are read or not. But its job may wait for
                // another coordinator to read, whose own job waits for this one.
                Sent::Here(receiver) => match receiver.recv_timeout(POLL_INTERVAL) {
                    Ok(response) => _ = responses.insert(at, response),
                    Err(_) => own = Some((at, receiver)),
                },
                Sent::Done(response) => _ = responses.insert(at, response),
                Sent::There(node, peer) => awaited.push((at, (node, peer))),
            }
        }
        let (mut bytes, mut refusal) = (responses.values().map(Response::heap_bytes).sum(), None);
        for (at, peer) in awaited {
            let response = match refusal.take() {
                Some(error) => Err(error),
                None if bytes > self.bytes_max => Err(too_large(self.bytes_max)),
                None if self.awaits_page => {
                    self.receive(peer, bytes, until).or_else(|it| Ok(Response::unavailable(it.0)))
                }
                None => self.receive(peer, bytes, until),
            };
            bytes += response.as_ref().map_or(0, Response::heap_bytes);
            refusal = response.as_ref().err().cloned();
            responses.insert(at, response.unwrap_or_else(Response::failed));
        }
        if let Some((at, receiver)) = own {
            let response =
                refusal.map_or_else(|| self.receive_own(&receiver, until), Response::failed);
            bytes += response.heap_bytes();
            responses.insert(at, response);
        }
        // The reply has at most the size of the rows. Half of that fits above the hard mark.
        let is_joined = responses.len() > 1 && responses.values().all(Response::is_part);
        if is_joined
            && (account::UNCHECKED_BYTES..=self.bytes_max).contains(&bytes)
            && let Err(error) = self.await_room(bytes / 2, None)
        {
            responses.insert(0, Response::failed(error));
        }
        responses.into_values().collect()
    }

    fn pause(&mut self, ms: u64) -> bool {
        std::thread::sleep(Duration::from_millis(ms));
        // In standalone mode, a former primary asks only itself. Its client must reconnect.
        let asks_replica = || self.shared.bus.routing().my_primary.is_some() && !self.reads_copy;
        !self.is_cancelled() && (self.is_sharded || !asks_replica())
    }

    fn has_client(&self) -> bool {
        !self.is_cancelled()
    }

    fn elapsed_ms(&self) -> f64 {
        self.began.elapsed().as_secs_f64() * 1000.0
    }

    fn now_ms(&self) -> i64 {
        unix_ms() as i64
    }
}
