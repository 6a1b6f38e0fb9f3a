//! A client's subscriptions and MONITOR.
//!
//! They stand on every node, including replicas, and each node delivers only what originates there.
//! So a promoted replica already has them, and no message is lost in a switchover. The nodes answer
//! `+OK`, and the gateway writes the acknowledgements, with its own count.

use std::collections::BTreeSet;

use holdfast_wire::resp::request::encode;
use holdfast_wire::resp::{Protocol, ReplyBuf};

use super::Client;
use crate::command::Channels;
use crate::shared::Shared;

/// The memory of one subscription besides its name.
const ENTRY_BYTES: usize = 48;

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

    fn reply_buffer(&self) -> ReplyBuf {
        ReplyBuf::new(if self.is_resp3() { Protocol::Resp3 } else { Protocol::Resp2 })
    }

    /// Records what the nodes have accepted, and returns the acknowledgements.
    pub(super) fn subscribe(&mut self, channels: Channels, args: &[&[u8]]) -> Vec<u8> {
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

    pub(super) fn monitor(&mut self) {
        self.subscriptions.get_or_insert_default().is_monitor = true;
    }
}
