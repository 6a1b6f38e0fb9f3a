//! A client of the gateway: it sends its workload, and checks each reply and its own end.

use std::collections::{BTreeSet, VecDeque};

use holdfast_gateway::{Closing, Gateway};
use holdfast_wire::gateway::CHUNK_BYTES_MAX;
use holdfast_wire::resp::value::{Parser, Value};

use super::ledger::{Message, Request};
use super::workload::{self, GROUPS, Key, Workload, is_write};
use super::{Context, SMALL_MEMORY_BYTES, Verdict};

/// The replies that the gateway may hold for a client: its own two limits, a window for each
/// stream, and the largest reply.
const REPLY_BYTES_MAX: usize = 5 << 20;

#[derive(Clone, Copy)]
enum Awaited {
    /// The gateway's own answer to a part of a transaction.
    Status(&'static str),
    Reply(usize),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ending {
    HalfCloses,
    Vanishes,
}

#[derive(Default)]
pub(super) struct Client {
    /// In the ledger.
    pub(super) id: usize,
    /// In the gateway.
    pub(super) index: usize,
    pub(super) is_closed: bool,
    workload: Workload,
    db: u8,
    unsent: Vec<u8>,
    sent_bytes: usize,
    awaited: VecDeque<Awaited>,
    input: Vec<u8>,
    parser: Parser,
    has_replies: bool,
    /// The last reply was the success of this WATCH.
    watch: Option<usize>,
    /// How many messages had been published when its subscription was acknowledged.
    subscribed_at: Option<usize>,
    messages: BTreeSet<usize>,
    ending: Option<Ending>,
}

impl Client {
    pub(super) fn connect(gateway: &mut Gateway, cx: &mut Context, workload: Workload) -> Self {
        let id = cx.ledger.add_client();
        let index = gateway.add_client(id.to_string(), String::new());
        gateway.start_client(index, Vec::new(), false);
        cx.trace(format_args!("client {id} connects: {workload:?}"));
        Self { id, index, workload, ..Self::default() }
    }

    pub(super) fn end(&mut self, cx: &mut Context) {
        let endings = [(Ending::HalfCloses, "half-close"), (Ending::Vanishes, "client vanishes")];
        let (ending, kind) = endings[cx.rng.index(2)];
        self.ending = Some(ending);
        cx.fault(kind, self.id);
    }

    /// Whether it has every reply, and every message that it can count on.
    pub(super) fn is_answered(&self, cx: &Context) -> bool {
        self.awaited.is_empty() && self.missed_message(cx).is_none()
    }

    fn missed_message(&self, cx: &Context) -> Option<usize> {
        self.awaited_messages(cx).next().map(|message| message.key.request)
    }

    fn awaited_messages<'a>(&self, cx: &'a Context) -> impl Iterator<Item = &'a Message> {
        let published =
            self.subscribed_at.into_iter().flat_map(|since| &cx.ledger.messages[since..]);
        published.filter(|message| !self.messages.contains(&message.key.request))
    }

    pub(super) fn state(&self, cx: &Context) -> String {
        let first = self.unanswered().next().map(|id| (cx.ledger.requests[id].name, id));
        format!("client {} awaits {first:?} and message {:?}", self.id, self.missed_message(cx))
    }

    /// A buffer may have twice the room that it needs.
    pub(super) fn buffer_bytes_max(&self) -> usize {
        2 * (REPLY_BYTES_MAX + 2 * self.sent_bytes)
    }

    fn unanswered(&self) -> impl Iterator<Item = usize> {
        self.awaited.iter().filter_map(|awaited| match awaited {
            Awaited::Reply(id) => Some(*id),
            Awaited::Status(_) => None,
        })
    }

    pub(super) fn step(&mut self, gateway: &mut Gateway, cx: &mut Context) -> Verdict {
        if self.ending == Some(Ending::Vanishes) {
            self.close(gateway, cx);
            return Ok(());
        }
        if self.ending.is_none() && !cx.is_settling && cx.rng.percent(self.workload.send_percent) {
            self.add_requests(cx);
        }
        self.write(gateway, cx);
        let waiting_bytes = gateway.client_output(self.index).len();
        if waiting_bytes > REPLY_BYTES_MAX + cx.backlog_bytes {
            return Err(format!("G4: client {} has {waiting_bytes} bytes of output", self.id));
        }
        let must_read = cx.is_settling || cx.is_draining || gateway.closing(self.index).is_some();
        if must_read || cx.rng.percent(self.workload.read_percent) {
            self.read(gateway, cx)?;
        }
        if let (Some(ms), Some(id)) = (self.workload.reply_ms_max, self.unanswered().next())
            && cx.now_ms > cx.ledger.requests[id].sent_ms + ms
        {
            return Err(format!("L2: request {id} of client {} took over {ms} ms", self.id));
        }
        if let Some(how) = gateway.closing(self.index)
            && gateway.client_output(self.index).is_empty()
        {
            cx.ledger.evicted.extend(gateway.take_evicted());
            self.check_closing(cx, how)?;
            self.close(gateway, cx);
        }
        Ok(())
    }

    fn close(&mut self, gateway: &mut Gateway, cx: &mut Context) {
        cx.trace(format_args!("client {} is closed", self.id));
        gateway.remove_client(self.index);
        cx.ledger.on_end(self.id);
        self.is_closed = true;
    }

    fn add_requests(&mut self, cx: &mut Context) {
        while self.awaited.len() < self.workload.depth && self.workload.count > 0 {
            self.workload.count -= 1;
            let name = self.workload.commands[cx.rng.index(self.workload.commands.len())];
            let group = cx.rng.index(GROUPS);
            self.add_request(cx, name, group);
            if name == "watch" {
                self.add_request(cx, "exec", group);
            }
        }
    }

    fn add_request(&mut self, cx: &mut Context, name: &'static str, group: usize) {
        let id = cx.ledger.requests.len();
        let keys = self.workload.keys(&mut cx.rng, (name, id), group);
        let number = cx.rng.between(0, 3) * if name == "blpop" { 250 } else { 1 };
        workload::encode(&mut self.unsent, name, &keys, number);
        if name == "exec" {
            self.awaited.push_back(Awaited::Status("OK"));
            self.awaited.extend(keys.iter().map(|_| Awaited::Status("QUEUED")));
        }
        self.awaited.push_back(Awaited::Reply(id));
        cx.trace(format_args!("client {} asks {name} {id}", self.id));
        let (client, db, sent_ms, runs) = (self.id, self.db, cx.now_ms, vec![None; keys.len()]);
        let request =
            Request { client, name, keys, number, db, sent_ms, runs, ..Request::default() };
        cx.ledger.requests.push(request);
        self.db = if name == "select" { number as u8 } else { db };
    }

    /// As on a socket, the end comes after all input, and is read even if no input is wanted.
    fn write(&mut self, gateway: &mut Gateway, cx: &mut Context) {
        let len = self.unsent.len().min(4 * CHUNK_BYTES_MAX);
        let len = if cx.rng.percent(70) { len } else { cx.rng.index(len) };
        let is_wanted = len > 0 && (self.ending.is_some() || gateway.wants_input(self.index));
        let room =
            if is_wanted { gateway.input_room(self.index, self.ending.is_some()) } else { 0 };
        if let len @ 1.. = len.min(room) {
            gateway.on_client_bytes(self.index, &self.unsent[..len]);
            self.unsent.drain(..len);
            self.sent_bytes += len;
        }
        if self.ending.is_some() && self.unsent.is_empty() && !cx.ledger.has_ended(self.id) {
            gateway.on_client_end(self.index);
            cx.ledger.on_end(self.id);
        }
    }

    fn read(&mut self, gateway: &mut Gateway, cx: &mut Context) -> Verdict {
        let output = gateway.client_output(self.index);
        let len = if cx.rng.percent(70) { output.len() } else { cx.rng.index(output.len()) };
        if len == 0 {
            return Ok(());
        }
        self.input.extend_from_slice(&output[..len]);
        gateway.on_client_written(self.index, len);
        cx.ledger.evicted.extend(gateway.take_evicted());
        let is_over = gateway.closing(self.index) == Some(Closing::AfterOutput)
            && gateway.client_output(self.index).is_empty();
        let mut used = 0;
        while let Some((reply, len)) =
            self.parser.next(&self.input[used..]).map_err(|error| format!("G1: {}", error.0))?
        {
            used += len;
            self.on_reply(cx, &reply, is_over && used == self.input.len())?;
        }
        self.input.drain(..used);
        Ok(())
    }

    fn on_reply(&mut self, cx: &mut Context, reply: &Value, is_last: bool) -> Verdict {
        let error = if let Value::Error(text) = reply { &text[..] } else { &[] };
        let next = self.unanswered().next().map(|id| cx.ledger.requests[id].name);
        let is_partial = error.ends_with(b"other keys or shards.)");
        let may_dismiss = !is_partial && (!self.has_replies || next == Some("select"));
        if error.ends_with(b"memory limit.") && cx.ledger.evicted.contains(&self.id.to_string()) {
            return Ok(());
        } else if !error.is_empty() && (cx.is_planned || self.workload.is_unaffected) {
            return Err(format!("L2: client {} got {}", self.id, error.escape_ascii()));
        } else if error.starts_with(b"CLUSTERDOWN") && is_last && may_dismiss {
            // No node could admit it, or select its database. Nothing more may run.
            self.unanswered().try_for_each(|id| cx.ledger.on_void(id))?;
            self.awaited.clear();
            self.ending = Some(Ending::HalfCloses);
            return Ok(());
        }
        self.has_replies = true;
        let kind = reply.as_array().and_then(|parts| parts.first()?.as_bytes());
        if kind == Some(b"message") && self.subscribed_at.is_some() {
            return self.on_message(cx, reply);
        }
        match self.awaited.pop_front() {
            Some(Awaited::Status(text)) if *reply == Value::Simple(text.into()) => Ok(()),
            Some(Awaited::Reply(id)) => {
                cx.trace(format_args!("request {id} gets {:.80}", Shown(reply)));
                cx.ledger.requests[id].watch = self.watch.take();
                if error.is_empty() {
                    self.on_result(cx, id, reply)
                } else {
                    on_error(cx, id, error)
                }
            }
            _ => Err(format!("G1: client {} did not await {:.200}", self.id, Shown(reply))),
        }
    }

    fn on_result(&mut self, cx: &mut Context, id: usize, reply: &Value) -> Verdict {
        let Request { name, number, sent_ms, watch, .. } = cx.ledger.requests[id];
        match (name, reply) {
            ("blpop", Value::Null) if number == 0 || cx.now_ms < sent_ms + number => {
                return Err(format!("G1: blpop {id} has timed out early"));
            }
            ("blpop", Value::Null) => return cx.ledger.on_void(id),
            ("exec", Value::Null) if watch.is_some() => return cx.ledger.on_void(id),
            ("watch", _) => self.watch = Some(id),
            ("subscribe", _) => _ = self.subscribed_at.get_or_insert(cx.ledger.messages.len()),
            _ => {}
        }
        cx.coverage.accepted_writes += u64::from(is_write(name));
        cx.ledger.on_success(id, reply)
    }

    fn on_message(&mut self, cx: &Context, message: &Value) -> Verdict {
        let text =
            message.as_array().and_then(|parts| parts.get(2)?.as_bytes()).unwrap_or_default();
        let key = text.split(|byte| *byte == b'\r').next().and_then(Key::parse);
        let Some(id) = key.filter(|key| key.value() == text).map(|key| key.request) else {
            return Err(format!("G5: client {} got {:.200}", self.id, Shown(message)));
        };
        let publisher = |id: usize| cx.ledger.requests[id].client;
        let awaited = self.awaited_messages(cx).filter(|it| it.is_ordered).map(|it| it.key.request);
        let position = awaited.filter(|it| publisher(*it) == publisher(id)).position(|it| it == id);
        if position > Some(0) || !self.messages.insert(id) {
            return Err(format!("G5: client {} got message {id} again, or too early", self.id));
        }
        Ok(())
    }

    fn check_closing(&self, cx: &mut Context, how: Closing) -> Verdict {
        let requests = &cx.ledger.requests;
        let is_large = |id: usize| requests[id].keys.iter().any(|key| key.value_bytes > 1000);
        let first = self.unanswered().next().map(|id| requests[id].name);
        let is_orderly =
            cx.is_draining || self.ending.is_some() && first.is_none_or(|n| n == "blpop");
        if cx.ledger.evicted.contains(&self.id.to_string()) {
            cx.coverage.fault("evictions");
        } else if how == Closing::Now && !cx.is_planned && self.unanswered().any(is_large) {
            cx.coverage.fault("replies lost midway");
        } else if cx.closes_on_failure && first.is_some() && !self.workload.is_unaffected {
            cx.coverage.fault("closed instead of an error");
        } else if !cx.is_planned && self.workload.commands == ["subscribe"] {
            cx.coverage.fault("subscribers closed");
        } else if !cx.is_planned && first == Some("blpop") {
            cx.coverage.fault("blocked clients closed");
            self.unanswered().skip(1).try_for_each(|id| cx.ledger.on_void(id))?;
        } else if how == Closing::AfterOutput && is_orderly && self.input.is_empty() {
            self.unanswered().try_for_each(|id| cx.ledger.on_void(id))?;
        } else {
            return Err(format!("L2: the gateway has closed ({how:?}) while {}", self.state(cx)));
        }
        Ok(())
    }
}

fn on_error(cx: &mut Context, id: usize, error: &[u8]) -> Verdict {
    let text = String::from_utf8_lossy(error);
    let value_bytes: usize = cx.ledger.requests[id].keys.iter().map(|key| key.value_bytes).sum();
    if cx.ledger.requests[id].name == "blpop" || cx.closes_on_failure && !text.starts_with("OOM") {
        return Err(format!("L2: request {id} got {text}"));
    } else if text.starts_with("UNKNOWN") {
        cx.coverage.fault("replies UNKNOWN");
        cx.ledger.requests[id].got_unknown = true;
        return Ok(());
    } else if text.starts_with("OOM The request") && value_bytes > SMALL_MEMORY_BYTES / 4 {
        cx.coverage.fault("requests too large");
        return cx.ledger.on_void(id);
    } else if !text.starts_with("CLUSTERDOWN") {
        return Err(format!("G1: request {id} got {text}"));
    } else if cx.now_ms < cx.ledger.refusals_from_ms {
        return Err(format!("L2: request {id} failed before the request timeout"));
    }
    cx.coverage.fault("replies CLUSTERDOWN");
    if text.contains("has run for other keys") { Ok(()) } else { cx.ledger.on_void(id) }
}

/// A reply in a trace or a verdict. It is formatted only if it is printed.
struct Shown<'a>(&'a Value);

impl std::fmt::Display for Shown<'_> {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let text = self.0.as_bytes().map(|bytes| bytes.escape_ascii().to_string());
        out.pad(&text.unwrap_or_else(|| format!("{:?}", self.0)))
    }
}
