//! One stream on a modelled node: it runs requests, blocks, and sends replies as credit allows.

use std::collections::VecDeque;

use holdfast_wire::gateway::Mark;
use holdfast_wire::gateway::{CHUNK_BYTES_MAX, End, Frame, Opening, WINDOW_BYTES};
use holdfast_wire::resp::request::{Limits, Parser, Step};
use holdfast_wire::resp::value::Value;
use holdfast_wire::resp::{Protocol, ReplyBuf};

use super::ledger::{Message, expected_reply, size_of_group};
use super::link::{PIPE_BYTES, session};
use super::workload::{Key, is_write, key_positions};
use super::{Context, Verdict};

/// Above this much output, no request runs.
const OUTPUT_BYTES_MAX: usize = 512 * 1024;

/// What a stream needs of its link.
pub(super) struct Outbox<'a> {
    pub(super) frames: &'a mut Vec<u8>,
    /// The bytes before those that the gateway has not read.
    pub(super) unsent: usize,
    /// Whether the end of this client is still on its way to the node.
    pub(super) is_unaware: &'a dyn Fn(usize) -> bool,
}

/// A BLPOP that waits.
#[derive(Clone, Copy)]
struct Wait {
    key: Key,
    until_ms: Option<u64>,
    is_asking: bool,
    is_announced: bool,
}

#[derive(Default)]
pub(super) struct Stream {
    id: u64,
    node: usize,
    pub(super) is_listener: bool,
    is_authenticated: bool,
    db: u8,
    input: Vec<u8>,
    parser: Parser,
    output: VecDeque<u8>,
    credit: usize,
    is_asking: bool,
    /// The keys of the commands after MULTI, each of which is an INCR.
    queued: Option<Vec<Key>>,
    /// Each with its version.
    watched: Vec<(Key, u64)>,
    timeout_ms: Option<u64>,
    wait: Option<Wait>,
    /// How many of the ledger's messages it has seen, once it has subscribed.
    messages: Option<usize>,
    /// The gain of slots that its marks have covered.
    marked_epoch: u64,
    is_resubscribing: bool,
    /// How it ends once its output is sent.
    ending: Option<End>,
    pub(super) is_over: bool,
}

impl Stream {
    pub(super) fn new(cx: &Context, id: u64, node: usize, opening: &Opening) -> Self {
        let (is_listener, is_authenticated) = (opening.is_listener, opening.is_first);
        let credit = WINDOW_BYTES as usize;
        let mut stream =
            Self { id, node, is_listener, is_authenticated, credit, ..Self::default() };
        stream.is_resubscribing = opening.resubscriptions > 0;
        if !stream.is_resubscribing {
            stream.marked_epoch = cx.cluster.nodes[node].gained_epoch;
        }
        stream
    }

    pub(super) fn on_frame(&mut self, cx: &Context, frame: &Frame<'_>) {
        match frame {
            Frame::Bytes(_, bytes) if self.ending.is_none() => self.input.extend_from_slice(bytes),
            Frame::Session(_, given) => (self.db, self.is_authenticated) = (given.state[0], true),
            Frame::Credit(_, 0) => self.credit = 0,
            Frame::Credit(_, bytes) => self.credit += *bytes as usize,
            Frame::Timeout(_, timeout_ms) => self.timeout_ms = Some(*timeout_ms),
            Frame::Fence(_, number) if self.ending != Some(End::Lost) => {
                self.take_messages(cx);
                self.output.extend(Mark::Fence(*number).encode());
            }
            Frame::Stop(_) => self.end(End::Retry),
            _ => {}
        }
    }

    pub(super) fn end(&mut self, end: End) {
        if end == End::Lost {
            self.output.clear();
            (self.ending, self.wait, self.messages) = (Some(end), None, None);
        }
        self.ending.get_or_insert(end);
    }

    pub(super) fn run(&mut self, cx: &mut Context, outbox: &mut Outbox<'_>) -> Verdict {
        if self.is_resubscribing && cx.cluster.nodes[self.node].has_published {
            self.end(End::Lost);
        }
        self.take_messages(cx);
        let (input, mut start) = (std::mem::take(&mut self.input), 0);
        while self.ending.is_none() {
            self.try_to_pop(cx, outbox)?;
            if self.wait.is_some() || self.ending.is_some() || self.output.len() > OUTPUT_BYTES_MAX
            {
                break;
            }
            match self.parser.next(&input, start, &Limits::authenticated(1 << 20)) {
                Ok(Step::Request { end }) => {
                    let args: Vec<_> =
                        self.parser.args().iter().map(|at| &input[at.clone()]).collect();
                    self.on_request(cx, &args, outbox)?;
                    start = end;
                }
                Ok(Step::Incomplete) => break,
                _ => return Err(format!("G1: the stream {} carries no request", self.id)),
            }
        }
        self.input = input;
        self.input.drain(..start);
        self.flush(cx, outbox);
        Ok(())
    }

    fn on_request(&mut self, cx: &mut Context, args: &[&[u8]], outbox: &mut Outbox<'_>) -> Verdict {
        let name = &*String::from_utf8_lossy(args[0]).to_lowercase();
        if !self.is_authenticated || self.is_listener != (name == "subscribe") {
            return Err(format!(
                "G1: {name} came on a stream without a session, or of another kind"
            ));
        }
        let keys = key_positions(name, args.len()).map(|at| Key::parse(args[at]));
        let mut keys = keys.collect::<Option<Vec<_>>>().ok_or("G1: a key was damaged")?;
        if name == "exec" {
            keys = self.queued.take().ok_or("G1: EXEC came without MULTI")?;
        }
        let is_asking = self.is_asking;
        self.is_asking =
            name == "asking" || is_asking && (name == "multi" || self.queued.is_some());
        if let Some(end) = self.refusal(cx, name, &keys, is_asking) {
            cx.trace(format_args!("node {} refuses {name} {keys:?}: {end:?}", self.node));
            self.end(end);
            return Ok(());
        }
        let number = || String::from_utf8_lossy(args[args.len() - 1]).parse().unwrap_or(0f64);
        let mut reply = expected_reply(name, &keys);
        match (name, &mut self.queued) {
            (_, Some(queued)) => {
                queued.append(&mut keys);
                reply = Value::Simple("QUEUED".into());
            }
            ("multi", _) => self.queued = Some(Vec::new()),
            ("exec", _) => {
                let mut watched = self.watched.drain(..);
                if watched.any(|(key, version)| version != version_of(cx, key)) {
                    (keys, reply) = (Vec::new(), Value::Null);
                }
            }
            ("watch", _) => self.watched.push((keys[0], version_of(cx, keys[0]))),
            ("unwatch", _) => self.watched.clear(),
            ("select", _) => {
                self.db = number() as u8;
                Frame::Session(self.id, session(self.db)).encode(outbox.frames);
            }
            ("subscribe", _) => {
                self.is_resubscribing = false;
                self.messages.get_or_insert(cx.ledger.messages.len());
                reply = Value::Simple("OK".into());
            }
            ("publish", _) => {
                keys.extend(Key::parse(args[2]));
                reply = expected_reply(name, &keys);
            }
            ("dbsize", _) => {
                let groups = cx.cluster.groups_of(self.node, cx.now_ms);
                reply = Value::Integer(groups.map(size_of_group).sum());
            }
            ("mset", _)
                if keys.iter().zip(args.chunks(2).skip(1)).any(|(k, a)| k.value() != a[0]) =>
            {
                return Err(format!("G1: a value of MSET {} was damaged", keys[0]));
            }
            ("blpop", _) => {
                let ms = self.timeout_ms.take().unwrap_or((number() * 1000.0).round() as u64);
                let until_ms = (ms > 0).then_some(cx.now_ms + ms);
                self.wait = Some(Wait { key: keys[0], until_ms, is_asking, is_announced: false });
                return Ok(());
            }
            _ => {}
        }
        keys.iter().try_for_each(|key| self.apply(cx, name, *key))?;
        self.reply(&reply);
        Ok(())
    }

    fn refusal(&self, cx: &mut Context, name: &str, keys: &[Key], is_asking: bool) -> Option<End> {
        let needs_slots = matches!(name, "publish" | "dbsize");
        let is_flaky = cx.now_ms < cx.cluster.nodes[self.node].refuses_until_ms;
        let is_late = cx.now_ms < cx.cluster.nodes[self.node].publishes_from_ms
            && cx.cluster.owner(0) != self.node / 2;
        if name == "publish" && is_late
            || needs_slots && cx.cluster.groups_of(self.node, cx.now_ms).next().is_none()
            || is_flaky && !keys.is_empty() && cx.rng.percent(30)
        {
            return Some(End::Retry);
        }
        cx.cluster.refusal((self.node, cx.now_ms), keys, is_asking)
    }

    fn apply(&self, cx: &mut Context, name: &str, key: Key) -> Verdict {
        cx.trace(format_args!("node {} runs {name} {key} on stream {:x}", self.node, self.id));
        let entry = &mut cx.cluster.entries[key.group][key.number];
        entry.version += u64::from(is_write(name));
        match name {
            "rpush" => entry.elements += 1,
            "blpop" => entry.elements -= 1,
            "del" => entry.elements = 0,
            "publish" => {
                let is_ordered = cx.is_planned || cx.cluster.owner(0) == self.node / 2;
                let node = &mut cx.cluster.nodes[self.node];
                node.has_published = true;
                let epoch = node.gained_epoch;
                cx.ledger.messages.push(Message { key, node: self.node, epoch, is_ordered });
            }
            _ => {}
        }
        cx.ledger.on_run(key, self.id, self.db, cx.cluster.owner(key.group) != self.node / 2)
    }

    fn try_to_pop(&mut self, cx: &mut Context, outbox: &mut Outbox<'_>) -> Verdict {
        let Some(Wait { key, until_ms, is_asking, is_announced }) = self.wait else {
            return Ok(());
        };
        if let Some(end) = cx.cluster.refusal((self.node, cx.now_ms), &[key], is_asking) {
            self.end(end);
        } else if cx.cluster.entries[key.group][key.number].elements > 0 {
            let client = cx.ledger.requests[key.request].client;
            if cx.ledger.has_ended(client) && !(outbox.is_unaware)(client) {
                return Err(format!("G3: blpop {key} has run after the end of its client"));
            } else if is_announced {
                Frame::Woken(self.id).encode(outbox.frames);
            }
            self.wait = None;
            self.apply(cx, "blpop", key)?;
            self.reply(&expected_reply("blpop", &[key]));
        } else if until_ms.is_some_and(|until_ms| until_ms <= cx.now_ms) {
            self.wait = None;
            self.reply(&Value::Null);
        }
        Ok(())
    }

    /// A listener gets what was published on its own node.
    fn take_messages(&mut self, cx: &Context) {
        let Some(seen) = self.messages.filter(|_| !self.is_over) else { return };
        for message in cx.ledger.messages[seen..].iter().filter(|it| it.node == self.node) {
            if std::mem::replace(&mut self.marked_epoch, message.epoch) != message.epoch {
                self.output.extend(Mark::Gained(message.epoch).encode());
            }
            let mut out = ReplyBuf::new(Protocol::Resp3);
            out.push(3);
            [&b"message"[..], b"news", &message.key.value()].iter().for_each(|text| out.bulk(text));
            self.output.extend(out.into_bytes());
        }
        self.messages = Some(cx.ledger.messages.len());
    }

    fn reply(&mut self, value: &Value) {
        let line = match value {
            Value::Simple(text) => format!("+{}\r\n", text.escape_ascii()),
            Value::Integer(number) => format!(":{number}\r\n"),
            Value::Bulk(bytes) => format!("${}\r\n", bytes.len()),
            Value::Array(all) => format!("*{}\r\n", all.len()),
            _ => "*-1\r\n".into(),
        };
        self.output.extend(line.as_bytes());
        if let Value::Bulk(bytes) = value {
            self.output.extend(bytes);
            self.output.extend(b"\r\n");
        }
        value.as_array().into_iter().flatten().for_each(|element| self.reply(element));
    }

    fn flush(&mut self, cx: &Context, outbox: &mut Outbox<'_>) {
        while outbox.unsent + outbox.frames.len() < PIPE_BYTES
            && let len @ 1.. = self.output.as_slices().0.len().min(self.credit).min(CHUNK_BYTES_MAX)
        {
            Frame::Bytes(self.id, &self.output.as_slices().0[..len]).encode(outbox.frames);
            self.output.drain(..len);
            self.credit -= len;
        }
        if !self.output.is_empty() {
            return;
        }
        if let Some(wait) = self.wait.as_mut().filter(|wait| !wait.is_announced) {
            wait.is_announced = true;
            let timeout_ms = wait.until_ms.map_or(0, |ms| ms.saturating_sub(cx.now_ms).max(1));
            Frame::Blocked { stream: self.id, timeout_ms, request: &[] }.encode(outbox.frames);
        }
        if let Some(end) = self.ending {
            Frame::Ended(self.id, end, "TRYAGAIN".into()).encode(outbox.frames);
            self.is_over = true;
        }
    }
}

fn version_of(cx: &Context, key: Key) -> u64 {
    cx.cluster.entries[key.group][key.number].version
}
