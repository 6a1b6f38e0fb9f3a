//! A client's subscriptions and MONITOR.
//!
//! They stand on every node, including replicas, and each node delivers only what originates there.
//! So a promoted replica already has them, and no message is lost in a switchover. The nodes answer
//! `+OK`, and the gateway writes the acknowledgements, with its own count.

use std::collections::BTreeSet;

use holdfast_wire::resp::request::{Limits, Parser, Step, encode};
use holdfast_wire::resp::{Protocol, ReplyBuf};

use super::Client;
use super::input::OK;
use super::request::{Body, Kind};
use crate::buffer::Buffer;
use crate::command::Channels;
use crate::reply;
use crate::shared::Shared;

/// The memory of one subscription besides its name.
const ENTRY_BYTES: usize = 48;

/// The input that one request to the nodes may stand for.
const BATCH_BYTES_MAX: usize = 32 * 1024;

#[derive(Default)]
pub(super) struct Subscriptions {
    named: BTreeSet<Vec<u8>>,
    patterns: BTreeSet<Vec<u8>>,
    sharded: BTreeSet<Vec<u8>>,
    is_monitor: bool,
    bytes: usize,
}

impl Subscriptions {
    /// With room for the copy that [`Self::requests`] makes.
    pub(super) fn bytes(&self) -> usize {
        2 * self.bytes
    }

    /// The requests that make them on a new stream.
    pub(super) fn requests(&self) -> Vec<Vec<u8>> {
        let sets = [
            ("subscribe", &self.named),
            ("psubscribe", &self.patterns),
            ("ssubscribe", &self.sharded),
        ];
        let request = |(command, names): (&str, &BTreeSet<Vec<u8>>)| {
            let args = [command.as_bytes()].into_iter().chain(names.iter().map(Vec::as_slice));
            (!names.is_empty()).then(|| encode(&args.collect::<Vec<_>>()))
        };
        let monitor = self.is_monitor.then(|| encode(&["monitor"]));
        sets.into_iter().filter_map(request).chain(monitor).collect()
    }

    fn has_channels(&self) -> bool {
        self.bytes > 0
    }

    fn names(&mut self, channels: Channels) -> &mut BTreeSet<Vec<u8>> {
        match channels {
            Channels::Named => &mut self.named,
            Channels::Patterns => &mut self.patterns,
            Channels::Sharded => &mut self.sharded,
        }
    }

    fn acknowledge(&self, out: &mut ReplyBuf, channels: Channels, verb: &str, name: Option<&[u8]>) {
        let (prefix, count) = match channels {
            Channels::Named => ("", self.named.len() + self.patterns.len()),
            Channels::Patterns => ("p", self.named.len() + self.patterns.len()),
            Channels::Sharded => ("s", self.sharded.len()),
        };
        out.push(3);
        out.bulk_str(&format!("{prefix}{verb}"));
        match name {
            Some(name) => out.bulk(name),
            None => out.null(),
        }
        out.integer(count as i64);
    }
}

impl Client {
    pub(super) fn is_resp2_subscriber(&self) -> bool {
        self.subscriptions.as_ref().is_some_and(|all| all.has_channels()) && !self.is_resp3()
    }

    /// Whether a message need not wait for the subscription that is under way. That is answered
    /// only after the whole backlog, which would otherwise pile up in the queue.
    pub(super) fn precedes_subscription(&self, message: &[u8]) -> bool {
        let is_next = self.queue.back().is_some_and(|last| matches!(last.kind, Kind::Subscribe(_)));
        let Some(all) = self.subscriptions.as_ref().filter(|_| is_next) else { return false };
        let mut texts = reply::elements(message).filter_map(reply::text);
        match (texts.next(), texts.next()) {
            (Some(b"message"), Some(name)) => all.named.contains(name),
            (Some(b"pmessage"), Some(name)) => all.patterns.contains(name),
            (Some(b"smessage"), Some(name)) => all.sharded.contains(name),
            _ => false,
        }
    }

    fn reply_buffer(&self) -> ReplyBuf {
        ReplyBuf::new(if self.is_resp3() { Protocol::Resp3 } else { Protocol::Resp2 })
    }

    /// If the exclusive request that began at `start` changes subscriptions, adds the channels of
    /// the same commands after it. The acknowledgements are the same, and each node is asked once.
    pub(super) fn batch_subscriptions(
        &mut self,
        cx: &mut Shared,
        input: &Buffer,
        start: u64,
        args: &[&[u8]],
    ) {
        let ([name, _, ..], Some(request)) = (args, self.queue.back_mut()) else { return };
        let is_batched = matches!(request.kind, Kind::Subscribe(_) | Kind::Unsubscribe(_));
        if !is_batched || start < self.unbatched_end || request.is_silent {
            return;
        }
        let end = start + BATCH_BYTES_MAX.min(cx.budget.share_bytes) as u64;
        let bytes = input.get(self.parsed..end.min(input.end()));
        let limits = Limits::authenticated(cx.settings.bulk_bytes_max);
        let (mut parser, mut used, mut more) = (Parser::new(), 0, Vec::new());
        while let Ok(Step::Request { end }) = parser.next(bytes, used, &limits)
            && let [next, names @ ..] = parser.args()
            && bytes.get(next.clone()).is_some_and(|next| next.eq_ignore_ascii_case(name))
            && !names.is_empty()
        {
            more.extend(names.iter().filter_map(|range| bytes.get(range.clone())));
            used = end;
            cx.stats.requests += 1;
        }
        if used > 0 {
            self.parsed += used as u64;
            request.body = Body::owned(&encode(&[args, &more].concat()));
            (request.input_end, request.extras().batch_start) = (self.parsed, Some(start));
            self.owned_bytes += request.body.owned_bytes();
        }
    }

    /// Returns the reply to the first request in the queue, given those of the nodes.
    pub(super) fn on_listeners_answered(
        &mut self,
        cx: &mut Shared,
        args: &[&[u8]],
        merged: Vec<u8>,
        parts: &[Vec<u8>],
    ) -> Vec<u8> {
        // A node may have joined meanwhile.
        self.reopen_ms = Some(cx.now_ms);
        let Some(request) = self.queue.front_mut() else { return merged };
        if merged != OK {
            return self.on_listeners_refused(cx, merged, parts);
        }
        // Acknowledgements are pushes, which CLIENT REPLY does not turn off.
        request.is_silent &= request.kind == Kind::Monitor;
        match request.kind {
            Kind::Subscribe(channels) => self.subscribe(channels, args),
            Kind::Unsubscribe(channels) => self.unsubscribe(cx, channels, args),
            _ => {
                self.monitor();
                merged
            }
        }
    }

    fn on_listeners_refused(
        &mut self,
        cx: &mut Shared,
        error: Vec<u8>,
        parts: &[Vec<u8>],
    ) -> Vec<u8> {
        // The nodes that have accepted it must forget it.
        if self.subscriptions.is_none() || parts.iter().any(|part| part == OK) {
            self.close_streams(cx, |stream| stream.is_listener);
            self.queue.iter_mut().skip(1).for_each(|push| push.is_silent = true);
            self.on_gap(cx);
        }
        let Some(request) = self.queue.front_mut().filter(|_| !self.is_dismissed) else {
            return error;
        };
        let Some(start) = request.extras().batch_start else { return error };
        // The error may concern only some commands of the batch, so they are read again.
        request.input_end = start;
        self.unbatched_end = std::mem::replace(&mut self.parsed, start);
        Vec::new()
    }

    /// Records what the nodes have accepted, and returns the acknowledgements.
    fn subscribe(&mut self, channels: Channels, args: &[&[u8]]) -> Vec<u8> {
        let mut out = self.reply_buffer();
        let all = self.subscriptions.get_or_insert_default();
        for name in args.iter().skip(1) {
            if all.names(channels).insert(name.to_vec()) {
                all.bytes += name.len() + ENTRY_BYTES;
            }
            all.acknowledge(&mut out, channels, "subscribe", Some(name));
        }
        out.into_bytes()
    }

    pub(super) fn unsubscribe(
        &mut self,
        cx: &mut Shared,
        channels: Channels,
        args: &[&[u8]],
    ) -> Vec<u8> {
        let mut out = self.reply_buffer();
        let mut all = self.subscriptions.take().unwrap_or_default();
        let mut names: Vec<Vec<u8>> = args.iter().skip(1).map(|name| name.to_vec()).collect();
        if names.is_empty() {
            names.extend(all.names(channels).iter().cloned());
        }
        if names.is_empty() {
            all.acknowledge(&mut out, channels, "unsubscribe", None);
        }
        for name in names {
            if all.names(channels).remove(&name) {
                all.bytes -= name.len() + ENTRY_BYTES;
            }
            all.acknowledge(&mut out, channels, "unsubscribe", Some(&name));
        }
        if all.has_channels() || all.is_monitor {
            self.subscriptions = Some(all);
        } else {
            self.close_streams(cx, |stream| stream.is_listener);
        }
        out.into_bytes()
    }

    fn monitor(&mut self) {
        self.subscriptions.get_or_insert_default().is_monitor = true;
    }
}
