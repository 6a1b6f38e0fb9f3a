//! A shard's side: answers one request, in steps between which the node serves other clients.

use std::sync::Arc;

use holdfast_store::store::Store;
use holdfast_types::Error;
use holdfast_wire::slot::{SlotSet, key_slot};

use super::call::SharedCursors;
use super::message::{Answer, Ask, Part, Request, Response};
use crate::catalog::{Catalog, Key};
use crate::codec::MALFORMED;
use crate::command::{Action, Command};
use crate::corpus::Counted;
use crate::cursor::Cursor;
use crate::index::{Index, Source};
use crate::indexes::Indexes;
use crate::rows::{Rows, compare_keys};
use crate::run::Run;
use crate::schema::shown;
use crate::task::Task;

/// The keys that one step deletes.
const DELETED_KEYS: usize = 32;

/// The parts of a node that a step uses.
pub struct Node<'a> {
    /// Its indexes.
    pub indexes: &'a mut Indexes,
    /// Its keys.
    pub store: &'a mut Store,
    /// The slots of which it now has every acknowledged write.
    pub served: &'a SlotSet,
    /// Unix time in milliseconds.
    pub now_ms: i64,
}

/// The outcome of a step.
#[derive(Debug)]
pub enum Step {
    /// There is more to do.
    Working,
    /// The catalog has taken these entries. Log them, and go on.
    Defined(Catalog),
    /// Delete these keys of this database, and go on.
    Delete(usize, Vec<Box<[u8]>>),
    /// Send this once the writes so far are as safe as a reply needs them.
    Done(Response),
}

/// One request that is being answered.
pub struct Job {
    slots: SlotSet,
    state: State,
}

enum State {
    New(Request),
    Running(Box<Running>),
    Done,
}

struct Running {
    index: Key,
    /// That of the index when the tasks were planned.
    generation: Option<u64>,
    tasks: Vec<Task>,
    run: Option<Run>,
    /// The answers to the first tasks.
    rows: Vec<Rows>,
    /// For the rows of one task.
    bytes_max: usize,
    deletion: Option<Deletion>,
}

/// A walk over the keys of an index. It ends at the key that was last when it began.
#[derive(Default)]
struct Deletion {
    visited: Option<Arc<[u8]>>,
    last: Option<Arc<[u8]>>,
    /// It has passed the keys that the index lacks.
    has_deleted_missing: bool,
}

impl Deletion {
    fn next(
        &mut self,
        index: &Index,
        source: &Source<'_>,
        slots: &SlotSet,
    ) -> Option<Vec<Box<[u8]>>> {
        if !std::mem::replace(&mut self.has_deleted_missing, true) && index.has_refused() {
            return Some(index.missing(source, slots).map(Box::from).collect());
        }
        self.last = self.last.take().or_else(|| index.keys().last().cloned());
        let (last, visited) = (self.last.as_ref()?, self.visited.clone());
        let keys = index.keys().after(visited.as_deref()).map(|(key, _)| key);
        let keys = keys.take_while(|key| compare_keys(key, last).is_le());
        let keys: Vec<_> = keys.take(DELETED_KEYS).collect();
        self.visited = Some(Arc::clone(keys.last()?));
        let is_meant = |key: &&Arc<[u8]>| slots.contains(key_slot(key)) && index.contains(key);
        Some(keys.into_iter().filter(is_meant).map(|key| (**key).into()).collect())
    }
}

impl Job {
    /// A request for a cursor is not for a job; see [`super::serve_cursor`].
    pub fn new(request: Request) -> Self {
        Self { slots: request.slots.clone(), state: State::New(request) }
    }

    /// Does about 100 microseconds of work.
    pub fn step(&mut self, node: &mut Node<'_>) -> Step {
        node.indexes.follow(node.store, node.now_ms, None);
        if !self.slots.is_subset(node.served) {
            self.slots = self.slots.intersection(node.served);
            if let State::Running(running) = &mut self.state
                && !running.rows.is_empty()
            {
                // Those rows are for other slots than the rest would be.
                (running.rows, running.run) = (Vec::new(), None);
            }
        }
        let step = match &mut self.state {
            State::New(_) => self.begin(node),
            State::Running(running) => running.step(node, &self.slots),
            State::Done => Ok(done(Part { slots: self.slots.clone(), ..Part::default() })),
        };
        step.unwrap_or_else(|error| Step::Done(Response::failed(error)))
    }

    /// Takes no definitions from the coordinator, which then waits until the catalogs are equal.
    pub fn ignore_news(&mut self) {
        if let State::New(request) = &mut self.state {
            request.news = Catalog::default();
        }
    }

    /// Whether it may take many more steps.
    pub fn is_long(&self) -> bool {
        matches!(self.state, State::Running(_))
    }

    /// The memory of its rows so far.
    pub fn heap_bytes(&self) -> usize {
        match &self.state {
            State::Running(running) => running.run.as_ref().map_or(0, Run::heap_bytes),
            _ => 0,
        }
    }

    /// The progress of the backfill that it waits for, if it does.
    pub fn backfill_percent(&self, indexes: &Indexes) -> Option<u8> {
        let State::Running(running) = &self.state else { return None };
        indexes.backfill_percent(indexes.get(&running.index)?)
    }

    /// The error if its time is up.
    pub fn timeout(&self, indexes: &Indexes) -> Error {
        match self.backfill_percent(indexes) {
            Some(percent) => timeout(&format!(
                ": the index is still being built ({percent} %), and a result would be incomplete"
            )),
            None => timeout(""),
        }
    }

    fn begin(&mut self, node: &mut Node<'_>) -> Result<Step, Error> {
        let State::New(request) = &mut self.state else { return Ok(Step::Working) };
        if let Ask::Permits { command, count } = request.ask {
            let missing = node.indexes.permits.ask(command, count, node.now_ms);
            return Ok(Step::Done(Response(Answer::Missing(missing as u64))));
        }
        if !request.news.is_empty() {
            let news = std::mem::take(&mut request.news);
            return Ok(Step::Defined(if request.is_own_change {
                node.indexes.apply(&news, node.store, node.now_ms)
            } else {
                node.indexes.catalog_mut().merge(&news)
            }));
        }
        let catalog = node.indexes.catalog();
        let is_repeated = matches!(&request.ask, Ask::Propose(change) if catalog.contains(change));
        if catalog.digest() != request.digest && !is_repeated {
            return Ok(Step::Done(Response(Answer::Differs(catalog.clone()))));
        }
        let ask = std::mem::replace(&mut request.ask, Ask::Agree);
        self.state = State::Done;
        match ask {
            _ if self.slots.is_empty() => {}
            Ask::Agree | Ask::Prepare | Ask::Permits { .. } => {}
            Ask::Cursor { .. } | Ask::Delivered { .. } => {}
            Ask::Propose(change) => {
                return Ok(Step::Defined(node.indexes.apply(&change, node.store, node.now_ms)));
            }
            Ask::Read { command, bytes_max } => {
                self.state = State::Running(Running::new(&command, false, bytes_max, node)?);
            }
            Ask::Count { command, bytes_max } => {
                let mut running = Running::new(&command, false, bytes_max, node)?;
                let counted = Counted::of(&running.tasks).unwrap_or_default();
                running.tasks = vec![Task::Count(counted.into())];
                self.state = State::Running(running);
            }
            Ask::Run { command, writes } => {
                self.state = State::Running(Running::new(&command, writes, usize::MAX, node)?);
            }
        }
        Ok(Step::Working)
    }
}

impl Running {
    fn new(
        command: &Command,
        writes: bool,
        bytes_max: usize,
        node: &Node<'_>,
    ) -> Result<Box<Self>, Error> {
        let (index, tasks) = match command.plan(node.indexes.catalog())?.action {
            Action::Read(read) if !writes => (read.index, read.tasks),
            Action::Change { deletes: Some(index), .. } if writes => (index, Vec::new()),
            _ => return Err(MALFORMED),
        };
        let generation = node.indexes.get(&index).map(|built| built.generation);
        let (run, rows, deletion) = (None, Vec::new(), writes.then(Deletion::default));
        Ok(Box::new(Self { index, generation, tasks, run, rows, bytes_max, deletion }))
    }

    fn step(&mut self, node: &mut Node<'_>, slots: &SlotSet) -> Result<Step, Error> {
        let source = Source { store: node.store, db: self.index.db, now_ms: node.now_ms };
        let is_ready = node.indexes.prepare(&self.index, &source);
        let built = node.indexes.get(&self.index);
        let Some(built) = built.filter(|built| Some(built.generation) == self.generation) else {
            return Ok(Step::Done(Response::unavailable("the index has changed")));
        };
        let backfill_percent = node.indexes.backfill_percent(built);
        let only_reports = matches!(self.tasks[..], [Task::Statistics]);
        if !(is_ready || only_reports && backfill_percent.is_some() || slots.is_empty()) {
            return match backfill_percent.filter(|_| node.indexes.lacks_memory) {
                Some(percent) => Err(Error::text(format!(
                    "OOM Building the index has stopped at {percent} %, because it needs more than \
                     'maxmemory'. Raise that, delete keys, or drop the index without DD."
                ))),
                None => Ok(Step::Working),
            };
        }
        if self.deletion.is_some() && !slots.is_empty() && built.may_have_skipped_keys() {
            return Err(Error::new(
                "ERR Since a restart, a failover or a slot migration, this index also has the keys \
                 that SKIPINITIALSCAN left out. Other shards may have deleted their documents. \
                 Drop the index without DD, and delete the remaining keys yourself.",
            ));
        }
        if let Some(keys) =
            self.deletion.as_mut().and_then(|it| it.next(&built.index, &source, slots))
        {
            return Ok(Step::Delete(self.index.db, keys));
        }
        if let Some(task) = self.tasks.get(self.rows.len()).filter(|_| !slots.is_empty()) {
            if !only_reports && let Some(key) = built.index.missing(&source, slots).next() {
                return Err(Error::text(format!(
                    "OOM The index has no memory for the key '{}', so a result could be \
                     incomplete. Add memory, or split or delete that document.",
                    shown(key)
                )));
            }
            let run = self.run.get_or_insert_with(|| Run::new(task.clone()).within(self.bytes_max));
            let Some(rows) = run.step(&built.index, &source, slots)? else {
                return Ok(Step::Working);
            };
            self.run = None;
            self.rows.push(rows);
            if self.rows.len() < self.tasks.len() {
                return Ok(Step::Working);
            }
        }
        let rows = std::mem::take(&mut self.rows);
        Ok(done(Part { slots: slots.clone(), rows, backfill_percent }))
    }
}

impl Request {
    /// Answers a request for which [`Request::is_for_cursor`] holds. `fetch` gets more rows.
    pub(super) fn answer_for_cursor(
        &self,
        cursors: &SharedCursors,
        now_ms: i64,
        fetch: impl FnMut(&[u8], Command) -> Result<Cursor, Error>,
    ) -> Response {
        if let Ask::Delivered { id } = self.ask {
            cursors.with(|all| all.on_delivered(id));
            return Response(Answer::Reply(Vec::new()));
        }
        let Ask::Cursor { command, id, count, deletes } = &self.ask else {
            return Response::failed(MALFORMED);
        };
        let reply = if *deletes {
            let index = command.args.get(2).map_or(&[][..], Vec::as_slice);
            cursors.with(|all| all.delete(*id, index, command.db))
        } else {
            cursors.read(command, (*id, *count), now_ms, fetch)
        };
        match reply {
            Ok(reply) => Response(Answer::Reply(reply)),
            Err(error) => Response::failed(error),
        }
    }
}

pub(super) fn timeout(detail: &str) -> Error {
    Error::text(format!(
        "SEARCH_TIMEOUT Timeout limit was reached{detail}. Try again, or raise TIMEOUT or \
         search-timeout."
    ))
}

fn done(part: Part) -> Step {
    Step::Done(Response(Answer::Part(part)))
}
