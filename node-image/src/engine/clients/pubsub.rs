//! Pub/Sub subscriptions and message delivery.
//!
//! ```text
//!   channels   news ──> {client 3, client 7}          PUBLISH, over the bus to all nodes
//!   patterns   ne*  ──> {client 3}                    looked at one by one for each PUBLISH
//!   shard      slot 812 ── {news} ──> {client 9}      SPUBLISH, over the bus to the slot's shard
//! ```
//!
//! Each client also records its own subscriptions, so it can unsubscribe without a search. A
//! message is encoded once per protocol version, however many subscribers it has. Delivery is at
//! most once: a slow subscriber is disconnected at its output limit (class `pubsub`).
//!
//! Invariant: a client is in a table entry exactly when the entry's name is in its
//! [`Subscriptions`]; no entry is empty.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use holdfast_store::glob;
use holdfast_store::heap;
use holdfast_wire::resp::{Protocol, ReplyBuf};
use holdfast_wire::slot::{Slot, key_slot};

use super::{ClientId, output_limit};
use crate::engine::core::Core;
use crate::engine::gateway::listeners;
use crate::messages::pubsub::Batches;

type Listeners = BTreeSet<ClientId>;

/// The three ways to subscribe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// SUBSCRIBE: by name.
    Channel,
    /// PSUBSCRIBE: by glob.
    Pattern,
    /// SSUBSCRIBE: by name, within the shard that serves the name's slot.
    Shard,
}

impl Kind {
    /// The first element of a subscribe reply.
    pub(crate) const fn joined(self) -> &'static str {
        match self {
            Kind::Channel => "subscribe",
            Kind::Pattern => "psubscribe",
            Kind::Shard => "ssubscribe",
        }
    }

    /// The first element of an unsubscribe reply.
    pub(crate) const fn left(self) -> &'static str {
        match self {
            Kind::Channel => "unsubscribe",
            Kind::Pattern => "punsubscribe",
            Kind::Shard => "sunsubscribe",
        }
    }
}

/// Where a message comes from. A gateway listens on every node, and needs each message only once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Publisher {
    ThisNode,
    OtherNode,
}

/// What one client has subscribed to.
#[derive(Debug, Default)]
pub(crate) struct Subscriptions {
    /// Channels.
    pub channels: BTreeSet<Vec<u8>>,
    /// Patterns.
    pub patterns: BTreeSet<Vec<u8>>,
    /// Shard channels.
    pub shard: BTreeSet<Vec<u8>>,
    bytes: usize,
}

/// The overhead of a subscription beyond its name, in the client and in the table.
const SUBSCRIPTION_BYTES: usize = 128 + heap::tree::<ClientId, ()>(1);

fn cost(name: &[u8]) -> usize {
    2 * heap::block(name.len()) + SUBSCRIPTION_BYTES
}

impl Subscriptions {
    /// True if there are no subscriptions.
    pub(crate) fn is_empty(&self) -> bool {
        self.channels.is_empty() && self.patterns.is_empty() && self.shard.is_empty()
    }

    /// Their memory use.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    fn insert(&mut self, kind: Kind, name: &[u8]) -> bool {
        let new = self.of_mut(kind).insert(name.to_vec());
        self.bytes += if new { cost(name) } else { 0 };
        new
    }

    fn remove(&mut self, kind: Kind, name: &[u8]) -> bool {
        let was = self.of_mut(kind).remove(name);
        self.bytes -= if was { cost(name) } else { 0 };
        was
    }

    /// The count shown in replies: channels and patterns together, shard channels separately.
    pub(crate) fn count(&self, kind: Kind) -> usize {
        match kind {
            Kind::Channel | Kind::Pattern => self.channels.len() + self.patterns.len(),
            Kind::Shard => self.shard.len(),
        }
    }

    /// The names of one kind.
    pub(crate) fn of(&self, kind: Kind) -> &BTreeSet<Vec<u8>> {
        match kind {
            Kind::Channel => &self.channels,
            Kind::Pattern => &self.patterns,
            Kind::Shard => &self.shard,
        }
    }

    fn of_mut(&mut self, kind: Kind) -> &mut BTreeSet<Vec<u8>> {
        match kind {
            Kind::Channel => &mut self.channels,
            Kind::Pattern => &mut self.patterns,
            Kind::Shard => &mut self.shard,
        }
    }
}

/// The subscriptions of all clients.
#[derive(Debug, Default)]
pub struct PubSub {
    channels: HashMap<Vec<u8>, Listeners>,
    patterns: BTreeMap<Vec<u8>, Listeners>,
    shard: BTreeMap<Slot, BTreeMap<Vec<u8>, Listeners>>,
    /// Batches of messages to and from other nodes.
    pub(crate) batches: Batches,
}

impl PubSub {
    /// Channels with at least one subscriber.
    pub(crate) fn channels(&self) -> impl Iterator<Item = &[u8]> {
        self.channels.keys().map(Vec::as_slice)
    }

    /// Shard channels with at least one subscriber.
    pub(crate) fn shard_channels(&self) -> impl Iterator<Item = &[u8]> {
        self.shard.values().flat_map(BTreeMap::keys).map(Vec::as_slice)
    }

    /// Number of different patterns.
    pub(crate) fn pattern_count(&self) -> usize {
        self.patterns.len()
    }

    /// Slots with at least one subscribed shard channel.
    pub(crate) fn slots(&self) -> impl Iterator<Item = Slot> {
        self.shard.keys().copied()
    }

    /// The number of a channel's subscribers, excluding patterns.
    pub(crate) fn listener_count(&self, channel: &[u8]) -> usize {
        self.channels.get(channel).map_or(0, BTreeSet::len)
    }

    /// The number of a shard channel's subscribers.
    pub(crate) fn shard_listener_count(&self, slot: Slot, channel: &[u8]) -> usize {
        self.shard.get(&slot).and_then(|of| of.get(channel)).map_or(0, BTreeSet::len)
    }

    fn add(&mut self, id: ClientId, kind: Kind, slot: Slot, name: &[u8]) {
        let listeners = match kind {
            Kind::Channel => self.channels.entry(name.to_vec()).or_default(),
            Kind::Pattern => self.patterns.entry(name.to_vec()).or_default(),
            Kind::Shard => self.shard.entry(slot).or_default().entry(name.to_vec()).or_default(),
        };
        listeners.insert(id);
    }

    fn remove(&mut self, id: ClientId, kind: Kind, slot: Slot, name: &[u8]) {
        let left = |listeners: &mut Listeners| {
            listeners.remove(&id);
            listeners.is_empty()
        };
        match kind {
            Kind::Channel => {
                if self.channels.get_mut(name).is_some_and(left) {
                    self.channels.remove(name);
                }
            }
            Kind::Pattern => {
                if self.patterns.get_mut(name).is_some_and(left) {
                    self.patterns.remove(name);
                }
            }
            Kind::Shard => {
                let Some(of_slot) = self.shard.get_mut(&slot) else { return };
                if of_slot.get_mut(name).is_some_and(left) {
                    of_slot.remove(name);
                }
                if of_slot.is_empty() {
                    self.shard.remove(&slot);
                }
            }
        }
    }
}

/// A message in RESP2 and RESP3, each encoded on first use.
struct Encoded<'a> {
    args: &'a [&'a [u8]],
    resp2: Option<Vec<u8>>,
    resp3: Option<Vec<u8>>,
}

impl<'a> Encoded<'a> {
    fn new(args: &'a [&'a [u8]]) -> Self {
        Encoded { args, resp2: None, resp3: None }
    }

    fn bytes(&mut self, protocol: Protocol) -> &[u8] {
        let args = self.args;
        let cell = match protocol {
            Protocol::Resp2 => &mut self.resp2,
            Protocol::Resp3 => &mut self.resp3,
        };
        cell.get_or_insert_with(|| {
            let mut reply = ReplyBuf::new(protocol);
            reply.push(args.len());
            args.iter().for_each(|arg| reply.bulk(arg));
            reply.into_bytes()
        })
    }
}

impl Core {
    /// The slot of a shard channel. Outside cluster mode it is always 0.
    pub(crate) fn channel_slot(&self, channel: &[u8]) -> Slot {
        if self.is_cluster() { key_slot(channel) } else { Slot(0) }
    }

    /// Subscribes the client. Returns false if it was already subscribed.
    pub(crate) fn subscribe(&mut self, id: ClientId, kind: Kind, name: &[u8]) -> bool {
        let slot = self.channel_slot(name);
        let Some(client) = self.clients.get_mut(id) else { return false };
        let new = client.subscriptions.insert(kind, name);
        if new {
            self.pubsub.add(id, kind, slot, name);
        }
        new
    }

    /// Unsubscribes the client.
    pub(crate) fn unsubscribe(&mut self, id: ClientId, kind: Kind, name: &[u8]) {
        let slot = self.channel_slot(name);
        let Some(client) = self.clients.get_mut(id) else { return };
        if client.subscriptions.remove(kind, name) {
            self.pubsub.remove(id, kind, slot, name);
        }
    }

    /// Removes all of the client's subscriptions, without notifying it.
    pub(crate) fn unsubscribe_all(&mut self, id: ClientId) {
        let Some(client) = self.clients.get_mut(id) else { return };
        let all = std::mem::take(&mut client.subscriptions);
        for kind in [Kind::Channel, Kind::Pattern, Kind::Shard] {
            for name in all.of(kind) {
                let slot = self.channel_slot(name);
                self.pubsub.remove(id, kind, slot, name);
            }
        }
    }

    /// Delivers a message to local subscribers, once for each matching subscription, and counts.
    pub(crate) fn deliver_from(
        &mut self,
        from: Publisher,
        is_sharded: bool,
        channel: &[u8],
        message: &[u8],
    ) -> usize {
        if from == Publisher::ThisNode {
            listeners::on_publish(self);
        }
        if is_sharded {
            let slot = self.channel_slot(channel);
            let listeners = self.pubsub.shard.get(&slot).and_then(|of_slot| of_slot.get(channel));
            let listeners: Vec<ClientId> = listeners.into_iter().flatten().copied().collect();
            return self.send_message(from, &listeners, &[b"smessage", channel, message]);
        }
        let mut count = 0;
        if let Some(listeners) = self.pubsub.channels.get(channel) {
            let listeners: Vec<ClientId> = listeners.iter().copied().collect();
            count += self.send_message(from, &listeners, &[b"message", channel, message]);
        }
        if self.pubsub.patterns.is_empty() {
            return count;
        }
        let matching: Vec<(Vec<u8>, Vec<ClientId>)> = self
            .pubsub
            .patterns
            .iter()
            .filter(|(pattern, _)| glob::matches(pattern, channel))
            .map(|(pattern, listeners)| (pattern.clone(), listeners.iter().copied().collect()))
            .collect();
        for (pattern, listeners) in matching {
            count +=
                self.send_message(from, &listeners, &[b"pmessage", &pattern, channel, message]);
        }
        count
    }

    fn send_message(&mut self, from: Publisher, listeners: &[ClientId], args: &[&[u8]]) -> usize {
        let mut encoded = Encoded::new(args);
        for id in listeners {
            let client = self.clients.get(*id);
            let client = client.filter(|one| from == Publisher::ThisNode || !one.is_listener());
            if let Some(protocol) = client.map(|client| client.protocol) {
                listeners::mark_gain(self, *id);
                self.push(*id, encoded.bytes(protocol));
                output_limit::check_output_size(self, *id);
            }
        }
        listeners.len()
    }

    /// Ends subscriptions to shard channels whose slot this shard no longer serves. Each subscriber
    /// gets `sunsubscribe`, so that it can resubscribe at the new owner. Gateways keep theirs.
    pub(crate) fn end_stray_subscriptions(&mut self) {
        let routing = std::sync::Arc::clone(&self.routing);
        let ours = |slot: &Slot| {
            routing.owner(*slot).is_some_and(|owner| {
                owner.id == routing.my_id || Some(owner.id) == routing.my_primary
            })
        };
        let stray: Vec<Slot> = self.pubsub.slots().filter(|slot| !ours(slot)).collect();
        for slot in stray {
            let Some(channels) = self.pubsub.shard.get(&slot).cloned() else { continue };
            for (channel, listeners) in channels {
                for id in listeners {
                    if !self.is_listener(id) {
                        self.pubsub.remove(id, Kind::Shard, slot, &channel);
                        self.end_subscription(id, &channel);
                    }
                }
            }
        }
    }

    fn end_subscription(&mut self, id: ClientId, channel: &[u8]) {
        let Some(client) = self.clients.get_mut(id) else { return };
        client.subscriptions.remove(Kind::Shard, channel);
        let mut reply = ReplyBuf::new(client.protocol);
        write_change(
            &mut reply,
            Kind::Shard.left(),
            Some(channel),
            client.subscriptions.shard.len(),
        );
        let bytes = reply.into_bytes();
        self.push(id, &bytes);
    }
}

/// Writes the subscribe or unsubscribe reply for one channel.
pub(crate) fn write_change(reply: &mut ReplyBuf, what: &str, channel: Option<&[u8]>, count: usize) {
    reply.push(3);
    reply.bulk_str(what);
    match channel {
        Some(channel) => reply.bulk(channel),
        None => reply.null(),
    }
    reply.integer(count as i64);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(serial: u64) -> ClientId {
        ClientId { place: serial as usize, serial }
    }

    #[test]
    fn a_name_is_forgotten_with_its_last_listener() {
        let mut pubsub = PubSub::default();
        for kind in [Kind::Channel, Kind::Pattern, Kind::Shard] {
            pubsub.add(id(1), kind, Slot(7), b"news");
            pubsub.add(id(2), kind, Slot(7), b"news");
            pubsub.remove(id(1), kind, Slot(7), b"news");
        }
        assert_eq!(pubsub.channels().count(), 1);
        assert_eq!(pubsub.listener_count(b"news"), 1);
        assert_eq!(pubsub.shard_listener_count(Slot(7), b"news"), 1);
        assert_eq!(pubsub.pattern_count(), 1);
        for kind in [Kind::Channel, Kind::Pattern, Kind::Shard] {
            pubsub.remove(id(2), kind, Slot(7), b"news");
        }
        assert_eq!(pubsub.channels().count() + pubsub.shard_channels().count(), 0);
        assert_eq!(pubsub.pattern_count() + pubsub.slots().count(), 0);
    }

    #[test]
    fn a_message_is_a_push_in_resp3_and_an_array_before() {
        let mut encoded = Encoded::new(&[b"message", b"c", b"m"]);
        let tail = b"3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$1\r\nm\r\n";
        assert_eq!(encoded.bytes(Protocol::Resp2), [b"*", &tail[..]].concat());
        assert_eq!(encoded.bytes(Protocol::Resp3), [b">", &tail[..]].concat());
    }
}
