//! The coordinator's side: takes one command to the shards, and makes its reply.

mod cursors;
mod queues;

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_types::Error;
use holdfast_wire::id::NodeId;
use holdfast_wire::slot::{SLOTS, Slot, SlotSet};

use super::call::Call;
use super::message::{Answer, Ask, Part, Request, Response};
use super::shard::timeout;
use crate::aggregate::UNFOLDABLE;
use crate::catalog::{Catalog, Edit};
use crate::codec::MALFORMED;
use crate::command::{Action, Joined, Progress, Read, valkey};
use crate::corpus::{Corpus, Counted, UNCOUNTABLE};
use crate::run::NEEDS_ROOM;

/// The first and the longest pause before slots are asked for again.
const PAUSE_MS_MIN: u64 = 1;
const PAUSE_MS_MAX: u64 = 100;

/// How long a command without a timeout waits for a slot that nobody serves.
const UNSERVED_MS_MAX: u64 = 30_000;

/// How long [`spread`] waits for an answer.
const NODE_WAIT_MS: u64 = 5000;

/// The nodes, as a coordinator reaches them. Calls may block.
pub trait Cluster {
    /// The node that coordinates.
    fn own_id(&self) -> NodeId;

    /// Every node that can be asked, with the slots that it seems to own. No slot has two owners.
    fn nodes(&self) -> Vec<(NodeId, SlotSet)>;

    /// Sends the requests, and returns a response for each, in order.
    fn exchange(&mut self, requests: Vec<(NodeId, Request)>) -> Vec<Response>;

    /// Lets this time pass. Returns false if the command cannot wait.
    fn pause(&mut self, ms: u64) -> bool;

    /// Whether the command's client is still connected.
    fn has_client(&self) -> bool {
        true
    }

    /// The time since the command began.
    fn elapsed_ms(&self) -> f64;

    /// Unix time in milliseconds.
    fn now_ms(&self) -> i64;
}

/// Runs a command, and returns its reply. If [`Cluster::exchange`] has cut it short with an error
/// before it changed the catalog, it may be run again.
pub fn coordinate(call: &mut Call, cluster: &mut dyn Cluster) -> Result<Vec<u8>, Error> {
    let mut reply = Coordinator::new(call, cluster).repeat(Coordinator::attempt);
    reply.iter_mut().filter(|_| call.needs_resp3_nulls).for_each(valkey::replace_nulls);
    // A call that is run again may first wait for a thread, whose commands wait for this memory.
    call.reservation.reset();
    reply
}

/// Answers another node's request for one of this node's cursors. `call` needs no arguments.
pub fn serve_cursor(request: &Request, call: &mut Call, cluster: &mut dyn Cluster) -> Response {
    let asker_waits_ms = Some(request.wait_ms);
    Coordinator { asker_waits_ms, ..Coordinator::new(call, cluster) }.answer_for_cursor(request)
}

/// Gives these nodes what they lack of a catalog. Returns false if some may still lack something.
pub fn spread(catalog: &Catalog, nodes: &[NodeId], cluster: &mut dyn Cluster) -> bool {
    let request = |news| Request {
        digest: catalog.digest(),
        news,
        is_own_change: false,
        slots: SlotSet::new(),
        wait_ms: NODE_WAIT_MS,
        ask: Ask::Agree,
    };
    let requests = nodes.iter().map(|node| (*node, request(Catalog::default()))).collect();
    let (mut requests, mut responses) = (Vec::new(), cluster.exchange(requests));
    for (node, response) in nodes.iter().zip(&responses) {
        if let Answer::Differs(theirs) = &response.0 {
            requests.push((*node, request(catalog.newer_than(theirs))));
        }
    }
    responses.extend(cluster.exchange(requests));
    responses.iter().all(|response| matches!(response.0, Answer::Part(_) | Answer::Differs(_)))
}

enum Stop {
    /// The catalog has learned something, or the shards must be asked in another way.
    Outdated,
    Failed(Error),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

struct Coordinator<'a> {
    call: &'a mut Call,
    cluster: &'a mut dyn Cluster,
    /// From the start of the command. 0 is no limit.
    timeout_ms: u64,
    /// When whoever has asked for a cursor's page stops waiting.
    asker_waits_ms: Option<u64>,
    /// The catalogs of the nodes that were behind when they last answered.
    known: BTreeMap<NodeId, Catalog>,
    /// The catalog has every change that was acknowledged before the command began.
    has_agreed: bool,
    proposed: Option<Proposal>,
    /// A node may have accepted a proposal without saying so.
    is_in_doubt: bool,
    /// Each shard scores with its own statistics.
    is_uncountable: bool,
    /// The node at which this attempt has queued for permits.
    permits_from: Option<NodeId>,
}

/// A change that may have been accepted.
struct Proposal {
    change: Catalog,
    /// The catalog that it was checked against.
    base: Catalog,
    reply: Vec<u8>,
}

impl<'a> Coordinator<'a> {
    fn new(call: &'a mut Call, cluster: &'a mut dyn Cluster) -> Self {
        Self {
            timeout_ms: call.command.settings.timeout_ms,
            call,
            cluster,
            asker_waits_ms: None,
            known: BTreeMap::new(),
            has_agreed: false,
            proposed: None,
            is_in_doubt: false,
            is_uncountable: false,
            permits_from: None,
        }
    }

    fn repeat<T>(&mut self, attempt: impl Fn(&mut Self) -> Result<T, Stop>) -> Result<T, Error> {
        loop {
            let outcome = attempt(self);
            self.return_permits();
            let error = match outcome {
                Ok(result) => return Ok(result),
                Err(Stop::Failed(error)) => Some(error),
                Err(Stop::Outdated) => self.check_time().err(),
            };
            if let Some(error) = error {
                return Err(self.explain(error));
            }
        }
    }

    fn attempt(&mut self) -> Result<Vec<u8>, Stop> {
        if self.is_accepted() {
            return Ok(self.complete()?);
        }
        let catalog = &self.call.catalog;
        let is_overtaken = |it: &Proposal| !catalog.newer_than(&it.base).is_apart_from(&it.change);
        if self.is_in_doubt && self.proposed.as_ref().is_some_and(is_overtaken) {
            // Made again, it could undo a change that came after it.
            return Err(Error::new("ERR Another client has changed the same name").into());
        }
        match self.call.plan() {
            // Each shard compares the catalogs before it answers.
            Ok(Action::Read(read)) => Ok(match self.read(read)? {
                Joined::Reply(reply) => reply,
                Joined::Cursor(cursor) => {
                    self.call.open(cursor, self.cluster.own_id(), self.cluster.now_ms())?
                }
            }),
            Ok(Action::Cursor { id, count, deletes }) => Ok(self.use_cursor(id, count, deletes)?),
            ref planned if !self.has_agreed => {
                let changes = matches!(planned, Ok(Action::Change { .. }));
                self.cover(SlotSet::full(), if changes { &Ask::Prepare } else { &Ask::Agree })?;
                self.has_agreed = true;
                Err(Stop::Outdated)
            }
            Ok(Action::Reply(reply)) => Ok(reply),
            Ok(Action::Change { edits, reply, .. }) if edits.is_empty() => Ok(reply),
            Ok(Action::Change { edits, reply, deletes }) => {
                if deletes.is_some() {
                    self.delete_documents()?;
                }
                self.change(edits, reply)
            }
            Err(error) => Err(error.into()),
        }
    }

    fn read(&mut self, mut read: Read) -> Result<Joined, Stop> {
        self.timeout_ms = read.timeout_ms;
        read.is_local &= self.call.sees_shards;
        read.bytes_max = self.call.bytes_max;
        self.await_memory(read.is_local)?;
        let (mut command, bytes_max) = (self.call.command.clone(), self.call.reservation.bytes());
        command.settings.corpus = self.count(&read)?;
        let ask = if command.settings.streams {
            Ask::Read { command, bytes_max }
        } else {
            Ask::Run { command, writes: false }
        };
        let parts =
            self.cover(if read.is_local { self.own_slots()? } else { SlotSet::full() }, &ask)?;
        if parts.iter().any(|part| part.rows.len() != read.tasks.len()) {
            return Err(MALFORMED.into());
        }
        let percent = parts.iter().filter_map(|part| part.backfill_percent).min().unwrap_or(100);
        let progress =
            Progress { indexed: f64::from(percent) / 100.0, cursors: self.call.cursors.len() };
        let (rows, cluster) = (parts.into_iter().map(|part| part.rows).collect(), &*self.cluster);
        let joined = read.join(rows, progress, &|| cluster.elapsed_ms())?;
        if let Joined::Cursor(cursor) = &joined {
            self.call.check_room(cursor)?;
        }
        Ok(joined)
    }

    fn own_slots(&self) -> Result<SlotSet, Error> {
        let own = self.cluster.nodes().into_iter().find(|(node, _)| *node == self.cluster.own_id());
        let slots = own.map(|(_, slots)| slots).filter(|slots| !slots.is_empty());
        slots
            .ok_or(Error::new("ERR LOCALONLY needs a primary with slots; ask one, or leave it out"))
    }

    /// The statistics of all shards, if there are several and the scores need them. Each attempt
    /// counts again, because a command that waits for memory must hold nothing.
    fn count(&mut self, read: &Read) -> Result<Option<Arc<Corpus>>, Stop> {
        let is_divided = self.cluster.nodes().iter().all(|(_, slots)| slots.len() < SLOTS);
        let may_count = is_divided && !read.is_local && !self.is_uncountable;
        let Some(counted) = may_count.then(|| Counted::of(&read.tasks)).flatten() else {
            return Ok(None);
        };
        let (command, bytes_max) = (self.call.command.clone(), self.call.reservation.bytes());
        let corpus = match self.cover(SlotSet::full(), &Ask::Count { command, bytes_max }) {
            Ok(parts) => Some(Corpus::sum(parts.into_iter().flat_map(|part| part.rows))),
            Err(Stop::Failed(it)) if it == UNCOUNTABLE || it == too_large(self.call.bytes_max) => {
                None
            }
            Err(stop) => return Err(stop),
        };
        let corpus = corpus.filter(|corpus| corpus.term_count() <= counted.terms_max());
        self.is_uncountable = corpus.is_none();
        Ok(corpus.map(Arc::new))
    }

    /// What follows from a shard's error.
    fn stop_at(&mut self, error: Error) -> Stop {
        let Call { reservation, command, bytes_max, .. } = &mut *self.call;
        if error == NEEDS_ROOM {
            return if reservation.grow() { Stop::Outdated } else { too_large(*bytes_max).into() };
        }
        if error == UNFOLDABLE && command.settings.batch.is_none() && command.settings.streams {
            command.settings.streams = false;
            while reservation.grow() {}
            return Stop::Outdated;
        }
        error.into()
    }

    /// The index goes last, so that the command can be repeated if this fails halfway.
    fn delete_documents(&mut self) -> Result<(), Stop> {
        self.timeout_ms = 0;
        let ask = Ask::Run { command: self.call.command.clone(), writes: true };
        self.cover(SlotSet::full(), &ask).map(drop)
    }

    fn change(&mut self, edits: Vec<Edit>, reply: Vec<u8>) -> Result<Vec<u8>, Stop> {
        let base = self.call.catalog.clone();
        let change = base.change(edits, self.cluster.now_ms(), self.call.nonce);
        self.proposed = Some(Proposal { change: change.clone(), base, reply });
        self.cover([Slot(0)].into_iter().collect(), &Ask::Propose(change.clone()))?;
        self.call.catalog.merge(&change);
        Ok(self.complete()?)
    }

    /// Takes an accepted change to every shard.
    fn complete(&mut self) -> Result<Vec<u8>, Error> {
        if let Some(proposal) = &self.proposed {
            let nodes = self.cluster.nodes().into_iter();
            self.known = nodes.map(|(node, _)| (node, proposal.base.clone())).collect();
        }
        self.is_in_doubt = true;
        loop {
            match self.cover(SlotSet::full(), &Ask::Agree) {
                Ok(_) => return Ok(self.proposed.take().map_or_default(|it| it.reply)),
                Err(Stop::Outdated) => self.check_time()?,
                Err(Stop::Failed(error)) => return Err(error),
            }
        }
    }

    fn is_accepted(&self) -> bool {
        self.proposed.as_ref().is_some_and(|it| self.call.catalog.contains(&it.change))
    }

    /// A plain error says that nothing has changed.
    fn explain(&self, error: Error) -> Error {
        let outcome = match self.is_in_doubt {
            _ if self.is_accepted() => "was made, but has not reached every shard",
            true => "may have been made",
            false => return error,
        };
        Error::text(format!("UNKNOWN The change {outcome}; check with FT.INFO. Cause: {}", error.0))
    }

    /// Asks until each of the slots is in one part.
    fn cover(&mut self, mut missing: SlotSet, ask: &Ask) -> Result<Vec<Part>, Stop> {
        let (mut parts, mut bytes) = (Vec::new(), 0);
        let (mut pause_ms, mut stalled_since_ms) = (PAUSE_MS_MIN, None);
        while let Some(first) = missing.next_from(Slot(0)) {
            let requests = self.requests(&missing, ask);
            let asked: Vec<_> = requests.iter().map(|(id, it)| (*id, it.slots.clone())).collect();
            let (mut is_outdated, mut has_progress) = (false, false);
            let mut reason = format!("no node serves slot {first}, or it moves key by key");
            let responses = self.cluster.exchange(requests);
            for ((node, slots), response) in asked.into_iter().zip(responses) {
                self.is_in_doubt |= matches!(ask, Ask::Propose(_))
                    && matches!(response.0, Answer::Part(_) | Answer::Unavailable(_));
                match response.0 {
                    Answer::Part(part) if part.slots.is_empty() => {}
                    Answer::Part(part) if part.slots.is_subset(&slots) => {
                        (missing, has_progress) = (missing.difference(&part.slots), true);
                        bytes += part.heap_bytes();
                        parts.push(part);
                        self.known.remove(&node);
                    }
                    Answer::Differs(theirs) => {
                        is_outdated |= !self.call.catalog.merge(&theirs).is_empty();
                        has_progress |= self.known.get(&node) != Some(&theirs);
                        self.known.insert(node, theirs);
                    }
                    Answer::Unavailable(why) => reason = format!("node {node}: {why}"),
                    Answer::Failed(error) => return Err(self.stop_at(error)),
                    Answer::Part(_) | Answer::Reply(_) | Answer::Missing(_) => {
                        return Err(MALFORMED.into());
                    }
                }
            }
            // Only the other kind of request tells the shards the limit.
            let is_unbounded = matches!(ask, Ask::Run { .. });
            if bytes > self.call.bytes_max {
                return Err(too_large(self.call.bytes_max).into());
            } else if is_unbounded && bytes > self.call.reservation.bytes() {
                return Err(self.stop_at(NEEDS_ROOM));
            } else if is_outdated {
                return Err(Stop::Outdated);
            } else if has_progress {
                (pause_ms, stalled_since_ms) = (PAUSE_MS_MIN, None);
                if !missing.is_empty() && self.check_time().is_err() {
                    return Err(unserved(missing.len(), &reason).into());
                }
            } else {
                let elapsed_ms = self.cluster.elapsed_ms() as u64;
                let stalled_ms = elapsed_ms - *stalled_since_ms.get_or_insert(elapsed_ms);
                let is_late = self.timeout_ms == 0 && stalled_ms >= UNSERVED_MS_MAX;
                if is_late || !self.cluster.pause(pause_ms) || self.check_time().is_err() {
                    return Err(unserved(missing.len(), &reason).into());
                }
                pause_ms = (2 * pause_ms).min(PAUSE_MS_MAX);
            }
        }
        Ok(parts)
    }

    fn requests(&self, missing: &SlotSet, ask: &Ask) -> Vec<(NodeId, Request)> {
        let (catalog, wait_ms) = (&self.call.catalog, self.left_ms().max(1));
        let is_own_change = self.is_accepted();
        let nodes = self.cluster.nodes().into_iter().filter(|(_, slots)| slots.intersects(missing));
        let request = |(node, slots): (NodeId, SlotSet)| {
            let news = self.known.get(&node).map(|theirs| catalog.newer_than(theirs));
            let (slots, mut ask) = (slots.intersection(missing), ask.clone());
            if let Ask::Read { bytes_max, .. } | Ask::Count { bytes_max, .. } = &mut ask
                && !self.call.reservation.is_all()
            {
                // Twice its part, because documents are not spread evenly.
                *bytes_max =
                    *bytes_max / usize::from(SLOTS) * usize::from((2 * slots.len()).min(SLOTS));
            }
            let (digest, news) = (catalog.digest(), news.unwrap_or_default());
            (node, Request { digest, news, is_own_change, slots, wait_ms, ask })
        };
        nodes.map(request).collect()
    }

    fn left_ms(&self) -> u64 {
        let limit_ms = if self.timeout_ms == 0 { u64::MAX } else { self.timeout_ms };
        let limit_ms = limit_ms.min(self.asker_waits_ms.unwrap_or(u64::MAX));
        limit_ms.saturating_sub(self.cluster.elapsed_ms() as u64)
    }

    fn check_time(&self) -> Result<(), Error> {
        if self.left_ms() == 0 { Err(timeout("")) } else { Ok(()) }
    }
}

/// The error of a command whose rows take more memory than this.
pub fn too_large(bytes_max: usize) -> Error {
    Error::text(format!(
        "ERR The rows of this query need more than {} MB; narrow the query, RETURN or LOAD \
         fewer fields, or lower its LIMIT. With several shards, the rows before the offset count \
         too; FT.AGGREGATE WITHCURSOR can page through the keys",
        bytes_max >> 20
    ))
}

fn unserved(slots: u16, reason: &str) -> Error {
    Error::text(format!(
        "CLUSTERDOWN Search needs every slot, but has no answer for {slots} of them ({reason}). Try again."
    ))
}
