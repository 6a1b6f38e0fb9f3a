//! The clients, the network and the scheduler. Each tick is one event, and one millisecond.

use std::collections::BTreeSet;
use std::ops::Range;

use holdfast_testkit::search::{Query, SCHEMA};
use holdfast_types::Error;
use holdfast_types::random::Random;
use holdfast_wire::id::NodeId;
use holdfast_wire::resp::{Protocol, value};

use super::definitions::{Definition, Effect, Event, is_linearizable};
use super::shards::{Fault, SHARDS, Shards};
use super::threads::{Coordinator, View, Want};
use crate::catalog::Catalog;
use crate::cluster::message::{Answer, Ask};
use crate::cluster::{Call, Job, Limits, Request, Response, SharedCursors, coordinate, spread};

const NAMES: [&str; 2] = ["docs", "other"];
const ROUNDS: usize = 20;
const COMMANDS_PER_ROUND: usize = 12;
const CLIENTS_MAX: usize = 3;
const TICKS_PER_ROUND_MAX: usize = 200_000;

/// All but the first concern one of [`NAMES`].
#[derive(Debug, Clone)]
enum Command {
    Spread,
    Query(Query),
    /// Reads a cursor over all keys to its end.
    Page,
    Inspect,
    Create,
    Alter,
    Drop {
        deletes: bool,
    },
}

struct Client {
    number: u64,
    command: Command,
    name: usize,
    began_ms: i64,
    has_timeout: bool,
    skew_ms: i64,
    coordinator: Coordinator,
    responses: Vec<Option<Response>>,
    wakes_ms: i64,
}

struct Message {
    node: NodeId,
    request: Request,
    job: Option<Job>,
    /// The client's number and the position of the response, unless it has given up.
    asker: Option<(u64, usize)>,
}

pub(super) struct Simulation {
    pub(super) answered: u64,
    pub(super) failed: u64,
    /// The requests for permits that others had.
    pub(super) queued: u64,
    shards: Shards,
    rounds: usize,
    clients: Vec<Client>,
    messages: Vec<Message>,
    numbers: Range<u64>,
    /// As the round began.
    definitions: [Definition; 2],
    events: [Vec<Event>; 2],
    /// Losing definitions twice, or during a change, is the loss of asynchronous replication.
    may_lag: bool,
    /// Shared by all coordinators, so that they wait for each other's memory. Otherwise each has
    /// so little that they wait for permits.
    cursors: Option<SharedCursors>,
}

impl Simulation {
    pub(super) fn new(seed: u64, fault: Option<Fault>) -> Self {
        // With many keys, a run has many steps.
        let (keys, rounds) = if seed % 8 == 7 { (2500, ROUNDS / 4) } else { (120, ROUNDS) };
        let shards = Shards::new(Random::new(seed), keys, fault);
        let (clients, messages, definitions, events) = Default::default();
        let (answered, failed, numbers, may_lag) = (0, 0, 1..u64::MAX, false);
        Self {
            answered,
            failed,
            queued: 0,
            shards,
            rounds,
            clients,
            messages,
            numbers,
            definitions,
            events,
            may_lag,
            cursors: (!matches!(seed % 16, 8..12)).then(SharedCursors::default),
        }
    }

    pub(super) fn run(&mut self) -> Result<(), String> {
        for round in 0..self.rounds {
            self.round().map_err(|why| format!("round {round}: {why}"))?;
        }
        Ok(())
    }

    fn round(&mut self) -> Result<(), String> {
        self.shards.fill();
        if self.definitions[0].is_empty() {
            self.start(Command::Create, 0, false);
            self.drain()?;
        }
        self.may_lag = true;
        let (change_percent, flushes) = ([0, 10, 70][self.shards.below(3)], self.shards.below(10));
        for number in 0..COMMANDS_PER_ROUND {
            while self.clients.len() == CLIENTS_MAX || self.shards.below(5) > 0 {
                self.tick()?;
            }
            if flushes == 0 && number == COMMANDS_PER_ROUND / 2 {
                self.flush(change_percent == 0);
            }
            let (name, has_timeout) = (self.shards.below(4) / 3, self.shards.below(8) == 0);
            let (command, name) = match (self.shards.below(100), self.shards.below(20)) {
                (percent, kind) if percent < change_percent => match kind {
                    0..8 => (Command::Create, name),
                    8..12 => (Command::Alter, name),
                    _ => (Command::Drop { deletes: kind == 12 }, name),
                },
                (_, 0) => (Command::Spread, name),
                (_, 1 | 2) => (Command::Inspect, name),
                (_, 3) => (Command::Page, 0),
                _ => (Command::Query(Query::random(&mut self.shards.random)), 0),
            };
            self.start(command, name, has_timeout);
        }
        self.drain()?;
        self.inspect()?;
        if self.events.iter().flatten().any(|event| event.is_in_doubt) {
            // A shard without slots may have the only copy of such a change.
            let mut all = Catalog::default();
            self.shards.all.iter().for_each(|it| drop(all.merge(it.indexes.catalog())));
            self.shards.all.iter_mut().for_each(|it| drop(it.indexes.catalog_mut().merge(&all)));
            self.may_lag = false;
            self.inspect()?;
        }
        for (definition, events) in self.definitions.iter_mut().zip(&mut self.events) {
            if !is_linearizable(definition, events) {
                let lines: Vec<_> = events.iter().map(|it| format!("{it:?}")).collect();
                return Err(format!("not linearizable from {definition:?}:\n{}", lines.join("\n")));
            }
            if let Some(Event { effect: Effect::Was(last), .. }) = std::mem::take(events).pop() {
                *definition = last;
            }
        }
        Ok(())
    }

    fn inspect(&mut self) -> Result<(), String> {
        (0..NAMES.len()).for_each(|name| self.start(Command::Inspect, name, false));
        self.drain()
    }

    fn drain(&mut self) -> Result<(), String> {
        for _ in 0..TICKS_PER_ROUND_MAX {
            self.tick()?;
            if self.clients.is_empty() && self.messages.is_empty() {
                self.shards.now_ms += 1;
                return Ok(());
            }
        }
        Err(format!("no end: {:?}", self.clients.iter().map(|it| &it.command).collect::<Vec<_>>()))
    }

    fn tick(&mut self) -> Result<(), String> {
        self.shards.now_ms += 1;
        match self.shards.below(1000) {
            0..450 => self.deliver(),
            450..650 => return self.resume(),
            650..800 => self.shards.write(),
            800..920 => self.shards.turn(),
            920..990 => self.shards.move_slots(),
            990..997 => self.lose_message(),
            _ => {
                let is_quiet = self.clients.iter().all(|it| it.command.effect(0).is_none());
                let (number, lags) = (self.shards.below(SHARDS), self.may_lag && is_quiet);
                self.shards.replace(number, lags);
                self.may_lag &= !lags;
            }
        }
        Ok(())
    }

    /// A flush is no command of the protocol. It must drop an index only if it is `is_alone`, and
    /// runs on an owner that has the definition.
    fn flush(&mut self, is_alone: bool) {
        let number = self.shards.below(SHARDS);
        let is_behind = |it: &super::shards::Shard| {
            !it.indexes.catalog().newer_than(self.shards.all[number].indexes.catalog()).is_empty()
        };
        let is_current = !self.shards.all.iter().any(is_behind);
        let has: Vec<_> = self
            .events
            .iter()
            .zip(&self.definitions)
            .map(|(events, initial)| {
                !initial.is_empty()
                    || events.iter().any(|it| matches!(it.effect, Effect::Created(_)))
            })
            .collect();
        self.shards.now_ms += 1;
        let Some(has_slots) = self.shards.flush(number) else { return };
        for (events, has) in self.events.iter_mut().zip(has) {
            let is_in_doubt = !(is_alone && is_current && has_slots && has);
            let time_ms = self.shards.now_ms..self.shards.now_ms;
            events.push(Event { effect: Effect::Dropped, time_ms, is_in_doubt });
        }
    }

    fn start(&mut self, command: Command, name: usize, has_timeout: bool) {
        self.shards.now_ms += 1;
        let (number, own) = (self.numbers.next().unwrap(), self.shards.below(SHARDS));
        let timeout_ms = if has_timeout { 1 + self.shards.below(100) as u64 } else { 0 };
        let (began_ms, shard) = (self.shards.now_ms, &self.shards.all[own]);
        let (catalog, skew_ms) = (shard.indexes.catalog().clone(), shard.skew_ms);
        let (own, args) = ((shard.id, began_ms + skew_ms), command.args(NAMES[name], number));
        let nodes: Vec<_> = self.shards.all.iter().map(|it| it.id).collect();
        let (cursors, is_paged) =
            (self.cursors.clone().unwrap_or_default(), matches!(command, Command::Page));
        let bytes_max = if self.cursors.is_some() { 2 << 20 } else { 60 << 10 };
        let coordinator = Coordinator::new(own, move |cluster| {
            if args.is_empty() {
                spread(&catalog, &nodes, cluster);
                return Ok(Vec::new());
            }
            let limits = Limits { default_dialect: 1, results_max: 1 << 20, timeout_ms, bytes_max };
            let mut run = |args: &[Vec<u8>]| {
                let args: Vec<_> = args.iter().map(Vec::as_slice).collect();
                let state = (catalog.clone(), cursors.clone());
                let client = (0, Protocol::Resp2, Box::new(|_: &[u8], _| true) as _);
                coordinate(&mut Call::new(client, &args, limits, state, number), cluster)
            };
            let mut replies = run(&args)?;
            while is_paged && !replies.ends_with(b"\n:0\r\n") {
                let id = replies.trim_ascii_end().rsplit(|byte| *byte == b':').next().unwrap();
                replies.extend(run(&[&b"FT.CURSOR"[..], b"READ", &args[1], id].map(Vec::from))?);
            }
            Ok(replies)
        });
        let (responses, wakes_ms) = (Vec::new(), 0);
        self.clients.push(Client {
            number,
            command,
            name,
            began_ms,
            has_timeout,
            skew_ms,
            coordinator,
            responses,
            wakes_ms,
        });
    }

    /// Lets a coordinator that has what it waited for go on.
    fn resume(&mut self) -> Result<(), String> {
        let (at, now_ms) = (self.shards.below(CLIENTS_MAX), self.shards.now_ms);
        let is_ready = |it: &&mut Client| it.wakes_ms <= now_ms && !it.responses.contains(&None);
        let Some(client) = self.clients.get_mut(at).filter(is_ready) else { return Ok(()) };
        let view = View { nodes: self.shards.routing(), now_ms: now_ms + client.skew_ms };
        match client.coordinator.resume(client.responses.drain(..).flatten().collect(), view) {
            Want::Pause(ms) => client.wakes_ms = now_ms + ms as i64,
            Want::Exchange(requests) => {
                client.responses = vec![None; requests.len()];
                for (position, (node, request)) in requests.into_iter().enumerate() {
                    let request = Request::decode(&request.encode()).unwrap();
                    let asker = Some((client.number, position));
                    self.messages.push(Message { node, request, job: None, asker });
                }
            }
            Want::Done(reply) => {
                let client = self.clients.remove(at);
                return self.judge(&client, reply);
            }
        }
        Ok(())
    }

    /// Gives one request a step.
    fn deliver(&mut self) {
        let (at, fault) = (self.shards.below(self.messages.len().max(1)), self.shards.fault);
        let Some(Message { node, request, job, .. }) = self.messages.get_mut(at) else { return };
        let mut response = Response::unavailable("it is gone");
        if let Some(number) = self.shards.all.iter().position(|it| it.id == *node) {
            if fault == Some(Fault::ProposalIsNotChecked) && matches!(request.ask, Ask::Propose(_))
            {
                request.digest = self.shards.all[number].indexes.catalog().digest();
            }
            let job = job.get_or_insert_with(|| Job::new(request.clone()));
            let Some(done) = self.shards.step(number, job) else { return };
            response = Response::decode(&done.encode(), &mut |_| Ok(())).unwrap();
        }
        self.queued += u64::from(matches!(response.0, Answer::Missing(1..)));
        if let Answer::Part(part) = &mut response.0
            && let Some(first) = part.rows.first_mut()
            && fault == Some(Fault::RowIsSentTwice)
        {
            first.rows.extend(first.rows.last().cloned());
        }
        if self.shards.below(30) == 0 {
            response = Response::unavailable("its reply is lost");
        }
        let asker = self.messages.swap_remove(at).asker;
        self.respond(asker, response);
    }

    /// A coordinator gives up on a request, which may still be executed.
    fn lose_message(&mut self) {
        let at = self.shards.below(self.messages.len().max(1));
        let Some(message) = self.messages.get_mut(at) else { return };
        let asker = message.asker.take();
        // A node deletes no documents for a coordinator whose connection has ended.
        if matches!(message.request.ask, Ask::Run { writes: true, .. }) || self.shards.below(2) == 0
        {
            self.messages.swap_remove(at);
        }
        self.respond(asker, Response::unavailable("no answer"));
    }

    fn respond(&mut self, asker: Option<(u64, usize)>, response: Response) {
        let Some((number, position)) = asker else { return };
        let client = self.clients.iter_mut().find(|it| it.number == number).unwrap();
        client.responses[position] = Some(response);
    }

    fn judge(&mut self, client: &Client, reply: Result<Vec<u8>, Error>) -> Result<(), String> {
        let (command, time_ms) = (&client.command, client.began_ms..self.shards.now_ms);
        let code = reply.as_ref().err().and_then(|error| error.0.split(' ').next());
        let effect = match (command, &reply, code) {
            (Command::Spread, ..) => return Ok(()),
            (Command::Query(query), Ok(bytes), _) => {
                let (reply, _) = value::Parser::default().next(bytes).unwrap().unwrap();
                let time_us = time_ms.start * 1000..time_ms.end * 1000;
                self.shards.history.check(query, &time_us, &reply)?;
                self.answered += 1;
                Some(Effect::Existed)
            }
            (Command::Page, Ok(bytes), _) => return self.check_pages(bytes, time_ms.start),
            (Command::Page, Err(_), _) if code == Some("SEARCH_INDEX_NOT_FOUND") => {
                return Ok(());
            }
            (Command::Inspect, Ok(bytes), _) => {
                let text = String::from_utf8_lossy(bytes);
                let numbers = text.lines().filter_map(|it| it.strip_prefix("by_")?.parse().ok());
                Some(Effect::Was(numbers.collect()))
            }
            (Command::Drop { deletes: true }, Ok(_), _)
                if !self.shards.survivors(time_ms.start).is_empty() =>
            {
                return Err(format!("DD has left {:?}", self.shards.survivors(time_ms.start)));
            }
            (_, Ok(_), _) | (_, _, Some("UNKNOWN")) => command.effect(client.number),
            (Command::Create, _, Some("SEARCH_INDEX_EXISTS")) => Some(Effect::Existed),
            (_, _, Some("SEARCH_INDEX_NOT_FOUND")) => Some(Effect::Was(Definition::new())),
            (_, _, Some("SEARCH_TIMEOUT" | "CLUSTERDOWN")) if client.has_timeout => {
                self.failed += u64::from(matches!(command, Command::Query(_)));
                return Ok(());
            }
            _ => None,
        };
        let effect = effect.ok_or_else(|| format!("{command:?} got {reply:?}"))?;
        let is_in_doubt = code == Some("UNKNOWN");
        self.events[client.name].push(Event { effect, time_ms, is_in_doubt });
        Ok(())
    }

    fn check_pages(&self, replies: &[u8], began_ms: i64) -> Result<(), String> {
        let text = String::from_utf8_lossy(replies);
        let keys = text.lines().filter_map(|line| line.strip_prefix("doc:")?.parse().ok());
        let keys: Vec<usize> = keys.collect();
        let distinct = BTreeSet::from_iter(&keys);
        match self.shards.survivors(began_ms).iter().find(|key| !distinct.contains(key)) {
            Some(key) => Err(format!("{key} is missing in a cursor")),
            None if distinct.len() < keys.len() => Err("a key is repeated in a cursor".to_owned()),
            None => Ok(()),
        }
    }
}

impl Command {
    fn args(&self, name: &str, number: u64) -> Vec<Vec<u8>> {
        let line = match self {
            Self::Spread => return Vec::new(),
            Self::Query(query) => return query.args(),
            Self::Page => format!("FT.AGGREGATE {name} * LOAD 1 @__key WITHCURSOR COUNT 11"),
            Self::Inspect => format!("FT.INFO {name}"),
            Self::Create => format!("FT.CREATE {name} {SCHEMA} by_{number} TAG"),
            Self::Alter => format!("FT.ALTER {name} SCHEMA ADD by_{number} TAG"),
            Self::Drop { deletes: false } => format!("FT.DROPINDEX {name}"),
            Self::Drop { deletes: true } => format!("FT.DROPINDEX {name} DD"),
        };
        line.split(' ').map(Vec::from).collect()
    }

    /// Its change of the definition, if it succeeds.
    fn effect(&self, number: u64) -> Option<Effect> {
        match self {
            Self::Create => Some(Effect::Created(number)),
            Self::Alter => Some(Effect::Altered(number)),
            Self::Drop { .. } => Some(Effect::Dropped),
            Self::Spread | Self::Query(_) | Self::Page | Self::Inspect => None,
        }
    }
}
