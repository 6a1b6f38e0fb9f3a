//! This shard's parts of search commands, for the coordinators of any node.
//!
//! ```text
//!   running, a step at a time ── done ──> held until its turn is released, under a lease ──> sent
//! ```
//!
//! An answer vouches that it has every acknowledged write of its slots, and none that may still be
//! lost. So it is void if the node's role changes before it is sent.

use std::collections::VecDeque;
use std::sync::mpsc::{Receiver, Sender, channel};

use holdfast_search::serve_cursor;
use holdfast_search::{Call, Job, Node, Request, Response, Step, too_large};
use holdfast_types::Error;
use holdfast_wire::resp::{Protocol, ReplyBuf};
use holdfast_wire::slot::{SlotSet, key_slot};

use super::definitions;
use super::remote::Remote;
use crate::config::Name;
use crate::config::allocator::stays_below;
use crate::engine::clients::turns;
use crate::engine::core::Core;
use crate::engine::dispatch::context::Origin;
use crate::engine::dispatch::{backpressure, write_lease};
use crate::engine::gateway;
use crate::engine::keyspace::eviction::removal_verb;
use crate::engine::keyspace::memory::{account, resident};
use crate::engine::keyspace::notify::Class;
use crate::engine::persistence::{self, boot};
use crate::engine::replication;
use crate::messages::ToCore;
use crate::messages::reply::AnswerToken;

/// More rows than this are encoded, joined and dropped on another thread.
pub(super) const FEW_ROWS: usize = 256;

/// Only so many jobs wait longer than this for a backfill. Each occupies a coordinator, which
/// commands for other indexes need too.
const WAITERS_MAX: usize = 8;
pub(super) const CROWDED_WAIT_MS: u64 = 1000;

/// A check for room returns free pages to the kernel, so work that waits repeats it this seldom.
pub(super) const ROOM_POLL_MS: u64 = 10;

/// Once all jobs together have this fraction of the memory for rows, only the largest goes on, and
/// those that have at most `SMALL_JOB_BYTES`.
const CROWDED_SHARE: usize = 4;
pub(super) const SMALL_JOB_BYTES: usize = 64 << 10;

pub(super) const NO_ROOM: Error = Error::new(
    "OOM A node has no memory for the rows of this query now. Try again, RETURN or LOAD fewer \
     fields, lower its LIMIT, or add memory.",
);

/// Who waits for an answer.
pub(crate) enum Asker {
    /// A coordinator of this node. It waits for as long as it holds the other end.
    Thread(Sender<Response>, std::sync::Weak<()>),
    /// A coordinator of another node.
    Client(AnswerToken),
}

/// A request that is being answered.
pub(crate) struct Task {
    pub(super) job: Job,
    is_write: bool,
    is_change: bool,
    /// A replica answers from its own copy, because the client has asked a replica.
    reads_copy: bool,
    wait_ms: u64,
    asker: Asker,
}

impl Task {
    pub(crate) fn new(request: Request, reads_copy: bool, asker: Asker) -> Self {
        let (is_write, wait_ms) = (request.is_write(), request.wait_ms());
        let is_change = request.is_change();
        Self { job: Job::new(request), is_write, is_change, reads_copy, wait_ms, asker }
    }
}

struct Running {
    task: Task,
    /// On the steady clock.
    began_ms: u64,
    deadline_ms: u64,
    /// When it was first and last found to lack room, if it does.
    shortage_ms: Option<(u64, u64)>,
}

struct Held {
    running: Running,
    response: Response,
    turn: u64,
}

pub(super) struct Jobs {
    running: VecDeque<Running>,
    held: Vec<Held>,
    pub(super) inbox: (Sender<Task>, Receiver<Task>),
    /// Until then, a turn need not check the inbox.
    pub(super) is_inbox_used: bool,
    /// The slots of which the routing says that this node has all keys.
    whole: SlotSet,
}

impl Default for Jobs {
    fn default() -> Self {
        let (running, held, whole) = Default::default();
        Self { running, held, inbox: channel(), is_inbox_used: false, whole }
    }
}

impl Jobs {
    pub(super) fn has_work(&self) -> bool {
        !self.running.is_empty()
    }

    pub(super) fn is_any(&self) -> bool {
        self.has_work() || !self.held.is_empty()
    }
}

/// The routing has changed.
pub(crate) fn on_routing(core: &mut Core) {
    let mut whole = core.routing.slots_of(core.routing.my_id);
    core.routing.migrating().for_each(|(slot, _)| _ = whole.remove(slot));
    core.search.jobs.whole = whole;
}

/// The node's role is about to change, or its data to be replaced.
pub(crate) fn void_all(core: &mut Core) {
    let jobs = &mut core.search.jobs;
    let (held, running) = (std::mem::take(&mut jobs.held), std::mem::take(&mut jobs.running));
    for running in held.into_iter().map(|held| held.running).chain(running) {
        send(core, running.task, Response::unavailable("its role has changed"));
    }
}

/// The slots that this node can vouch for now, or why there are none.
pub(super) fn served(core: &Core, reads_copy: bool) -> Result<SlotSet, &'static str> {
    if boot::is_loading(core) || core.config.yes(Name::HoldfastBootstrap) {
        Err("it is loading")
    } else if core.replication.standby.lacks(None) {
        Err("it is a standby that is still copying slots")
    } else if !core.is_cluster() || reads_copy && core.replication.is_replica() {
        Ok(SlotSet::full())
    } else if !gateway::view::serves(core) || !core.durability.may_serve() {
        Err("it serves no slots")
    } else if core.migrations.exports.closes_any() {
        // Their target may have taken writes already.
        let whole = core.search.jobs.whole.iter();
        Ok(whole.filter(|slot| !core.migrations.exports.closes(*slot)).collect())
    } else {
        Ok(core.search.jobs.whole.clone())
    }
}

/// Answers a request, beginning at the end of this turn.
pub(crate) fn enqueue(search: &mut super::Search, task: Task) {
    search.jobs.is_inbox_used = true;
    let _ = search.jobs.inbox.0.send(task);
}

fn begin(core: &mut Core, task: Task) {
    let began_ms = core.shared.clock.now_ms();
    let deadline_ms = began_ms.saturating_add(task.wait_ms);
    core.search.jobs.running.push_front(Running { task, began_ms, deadline_ms, shortage_ms: None });
    // Most are short, and should not wait for the share of background work.
    for _ in 0..4 {
        if let Some(running) = core.search.jobs.running.pop_front() {
            let Some(running) = advance(core, running) else { return };
            core.search.jobs.running.push_front(running);
        }
    }
}

/// Answers a request for one of this node's cursors.
pub(crate) fn use_cursor(core: &mut Core, request: Request, token: AnswerToken) {
    // The node that asks has checked its client's permissions.
    let client = (0, Protocol::Resp2, Box::new(|_: &[u8], _| true) as _);
    let state = (core.search_catalog().clone(), core.search.cursors.clone());
    let nonce = core.store.random().next_u64();
    let mut call = Call::new(client, &[], super::limits(core), state, nonce);
    let (mut cluster, to_core) = (Remote::new(core, None, false), core.to_core.clone());
    core.search.threads.read_cursor(move || {
        to_core.send(answer(token, serve_cursor(&request, &mut call, &mut cluster)));
    });
}

/// Starts to answer the requests that have arrived.
pub(super) fn accept(core: &mut Core) {
    while core.search.jobs.is_inbox_used
        && let Ok(task) = core.search.jobs.inbox.1.try_recv()
    {
        begin(core, task);
    }
}

/// Gives the next job a step. Returns false if there is none.
pub(super) fn step(core: &mut Core) -> bool {
    let Some(running) = core.search.jobs.running.pop_front() else { return false };
    if let Some(running) = advance(core, running) {
        core.search.jobs.running.push_back(running);
    }
    true
}

/// Returns the job if it goes on.
fn advance(core: &mut Core, mut running: Running) -> Option<Running> {
    let Running { task, began_ms, deadline_ms, shortage_ms } = &mut running;
    let others = core.search.jobs.running.iter().map(|other| other.task.job.heap_bytes());
    let (own, bytes_max) = (task.job.heap_bytes(), super::limits(core).bytes_max);
    let must_yield = own > SMALL_JOB_BYTES
        && others.clone().any(|bytes| bytes > own)
        && own + others.sum::<usize>() > bytes_max / CROWDED_SHARE;
    let is_abandoned = match &task.asker {
        Asker::Thread(_, waits) => waits.strong_count() == 0,
        Asker::Client(token) => !core.awaits_answer(*token),
    };
    let (indexes, now_ms) = (&core.search.indexes, core.shared.clock.now_ms());
    let waits = |job: &Job| job.backfill_percent(indexes).is_some();
    let is_surplus = now_ms >= *began_ms + CROWDED_WAIT_MS
        && waits(&task.job)
        && core.search.jobs.running.iter().filter(|it| waits(&it.task.job)).count() >= WAITERS_MAX;
    if must_yield || shortage_ms.is_none_or(|(_, last)| now_ms >= last + ROOM_POLL_MS) {
        let first = shortage_ms.map_or(now_ms, |(first, _)| first);
        *shortage_ms = (!must_yield && lacks_room(core, own)).then_some((first, now_ms));
    }
    let response = if is_abandoned || is_surplus || now_ms >= *deadline_ms {
        Response::failed(task.job.timeout(&core.search.indexes))
    } else if own > bytes_max {
        Response::failed(too_large(bytes_max))
    } else if shortage_ms.is_some_and(|(first, last)| last >= first + CROWDED_WAIT_MS) {
        // The commands that have the memory may be waiting for this one's coordinator.
        Response::failed(NO_ROOM)
    } else if must_yield || shortage_ms.is_some() || awaits_readers(core, own, now_ms - *began_ms) {
        return Some(running);
    } else if let Some(refusal) = refusal(core, task.is_write, task.is_change) {
        refusal
    } else {
        // An empty node must take definitions before it has slots.
        let served = served(core, task.reads_copy).unwrap_or_default();
        let response = run_step(core, &mut task.job, &served, Origin::Client);
        core.end_unit();
        // The pages of the last query's rows are free, but may be resident.
        let built = response.as_ref().map_or(task.job.heap_bytes(), Response::heap_bytes);
        resident::note_written(core, built.saturating_sub(own));
        let Some(response) = response else { return Some(running) };
        if response.is_advisory() {
            send(core, running.task, response);
            return None;
        }
        let is_sent = matches!(task.asker, Asker::Client(_));
        let response = if is_sent { encodable(core, response, bytes_max) } else { response };
        let turn = if task.is_write || core.durability.applies() { core.reply_after() } else { 0 };
        core.search.jobs.held.push(Held { running, response, turn });
        return None;
    };
    send(core, running.task, response);
    None
}

/// Whether a copy of a job's rows would not fit. Coordinators that have no permits, or that have
/// more memory than this node, can ask for more than there is.
fn lacks_room(core: &Core, own_bytes: usize) -> bool {
    own_bytes > account::UNCHECKED_BYTES
        && core.is_sharded()
        && account::sampled_room_bytes(core) < own_bytes + own_bytes / 4
        && !stays_below(account::hard_bytes(core), own_bytes)
}

/// Rows share their names, but their encoding repeats them.
fn encodable(core: &Core, response: Response, bytes_max: usize) -> Response {
    let error = match response.name_bytes() {
        bytes if bytes > bytes_max => too_large(bytes_max),
        bytes @ SMALL_JOB_BYTES.. if lacks_room(core, bytes + response.heap_bytes()) => NO_ROOM,
        _ => return response,
    };
    core.search.threads.in_background(move || drop(response));
    Response::failed(error)
}

/// Rows become a reply of about their size, so they wait while earlier replies have its memory. A
/// client that does not read delays them for long only if the process has no room for both.
fn awaits_readers(core: &Core, own_bytes: usize, waited_ms: u64) -> bool {
    let crowds =
        core.memory.client_bytes_max.is_some_and(|it| core.clients.claims + own_bytes > it);
    let is_tight = account::sampled_room_bytes(core) < own_bytes + own_bytes / 4;
    own_bytes > SMALL_JOB_BYTES
        && turns::is_crowded(core)
        && (is_tight || crowds && waited_ms < CROWDED_WAIT_MS)
}

/// Why a job cannot go on. A coordinator's requests are not admitted like those of clients, because
/// they run over many turns.
fn refusal(core: &Core, is_write: bool, is_change: bool) -> Option<Response> {
    let failed = |text: &str| Response::failed(Error::text(text));
    if boot::is_loading(core) || core.config.yes(Name::HoldfastBootstrap) {
        Some(Response::unavailable("it is loading"))
    } else if !is_write {
        None
    } else if core.is_cluster() && (core.replication.is_replica() || core.routing.lame) {
        Some(Response::unavailable("it is not a primary"))
    } else if core.pauses.stops(core.now_ms).is_some()
        || core.durability.is_blocked()
        || backpressure::must_stream_wait(core)
    {
        Some(Response::unavailable("its writes are paused"))
    } else {
        let refuse =
            if is_change { replication::refuse_write } else { replication::refuse_any_write };
        let error = persistence::refuse_write(core).or_else(|| refuse(core));
        error.map(|error| failed(error.as_str()))
    }
}

/// Does one step with its effects, and returns the response after the last.
pub(super) fn run_step(
    core: &mut Core,
    job: &mut Job,
    served: &SlotSet,
    origin: Origin,
) -> Option<Response> {
    super::check_memory(core);
    if core.replication.standby.follows_source() {
        // A query could bring back a change that the agent has just taken back.
        job.ignore_news();
    }
    let (indexes, store) = (&mut core.search.indexes, &mut core.store);
    match job.step(&mut Node { indexes, store, served, now_ms: core.now_ms }) {
        Step::Done(response) => return Some(response),
        Step::Defined(news) => definitions::log(core, origin, &news),
        Step::Delete(db, keys) => keys.iter().for_each(|key| delete(core, origin, db, key)),
        Step::Working => {}
    }
    None
}

fn delete(core: &mut Core, origin: Origin, db: usize, key: &[u8]) {
    if core.store.remove(db, key, core.now_ms) {
        let slot = core.is_cluster().then(|| key_slot(key));
        let former = std::mem::replace(&mut core.current_slot, slot);
        let verb = removal_verb(core, Name::LazyfreeLazyUserDel);
        core.record_effect(origin, db, &[verb.as_bytes(), key]);
        core.current_slot = former;
        core.touched(db, key);
        core.notify(db, Class::Generic, "del", key);
    }
}

/// At the end of a turn, sends the answers that may leave.
pub(crate) fn release(core: &mut Core) {
    if core.search.jobs.held.is_empty() {
        return;
    }
    let (has_lease, now_ms) = (write_lease::has_lease(core), core.shared.clock.now_ms());
    for held in std::mem::take(&mut core.search.jobs.held) {
        if !has_lease {
            // A successor may have acknowledged writes since.
            send(core, held.running.task, Response::unavailable("it has no write lease"));
        } else if held.turn <= core.released_turn() {
            send(core, held.running.task, held.response);
        } else if now_ms >= held.running.deadline_ms {
            send(core, held.running.task, Response::unavailable("its writes are not safe yet"));
        } else {
            core.search.jobs.held.push(held);
        }
    }
}

fn send(core: &mut Core, task: Task, response: Response) {
    let Task { job, asker, .. } = task;
    match asker {
        Asker::Thread(sender, _) => _ = sender.send(response),
        Asker::Client(token) if response.row_count() <= FEW_ROWS => {
            core.answer(token, encoded(response));
        }
        Asker::Client(token) => {
            let to_core = core.to_core.clone();
            core.search.threads.in_background(move || to_core.send(answer(token, response)));
        }
    }
    if job.heap_bytes() > 1 << 20 {
        core.search.threads.in_background(move || drop(job));
    }
}

fn answer(token: AnswerToken, response: Response) -> ToCore {
    ToCore::Answer { token, reply: Ok(Box::new(encoded(response))) }
}

/// The bulk string is framed in place, because another copy would not be accounted for.
fn encoded(response: Response) -> impl FnOnce(&mut ReplyBuf) {
    let mut bytes = response.encode();
    drop(response);
    let header = format!("${}\r\n", bytes.len());
    bytes.reserve_exact(header.len() + 2);
    bytes.splice(..0, header.bytes());
    bytes.extend(b"\r\n");
    bytes.shrink_to_fit();
    move |out| *out = ReplyBuf::from_bytes(bytes, out.protocol())
}
