//! Consumer groups: which entries were delivered to whom and are not yet acknowledged.
//!
//! ```text
//!   group    last id 7-0     pending  1-0 -> ann   2-0 -> bob   7-0 -> ann
//!   ann      pending  1-0 7-0
//!   bob      pending  2-0
//! ```
//!
//! Every pending entry is recorded twice: in the group's map, with its consumer, and in that
//! consumer's map. The functions here always update both. An entry that XNACK has released is only
//! in the group's map (`idle.rs`).
//!
//! Groups and consumers are boxed, because a map node has room for eleven values and most streams
//! have one of each. A pending entry may already have been deleted from the stream.

use std::{collections::BTreeMap, sync::Arc};

use super::{id::StreamId, id_map::IdMap, idle::IdleIndex};
use crate::heap::{self, Tally};

/// An entry that was delivered to a consumer and not yet acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pending {
    /// The consumer's name.
    pub consumer: Arc<[u8]>,
    /// The time of the last delivery, in milliseconds of Unix time.
    pub delivered_ms: i64,
    /// The delivery count.
    pub deliveries: u64,
}

impl Pending {
    /// Whether XNACK has released it. It then has neither a consumer nor a delivery time.
    pub fn is_released(&self) -> bool {
        self.delivered_ms < 0
    }

    /// The time since the last delivery. A released entry is idle enough for any claim.
    pub fn idle_ms(&self, now_ms: i64) -> i64 {
        if self.is_released() { i64::MAX } else { now_ms - self.delivered_ms }
    }

    /// The delivery count after another delivery. It stops at the value that XNACK FATAL sets.
    pub fn next_deliveries(&self) -> u64 {
        self.deliveries.saturating_add(1).min(i64::MAX as u64)
    }
}

/// A consumer in a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Consumer {
    /// The time of its last interaction, in milliseconds of Unix time.
    pub seen_ms: i64,
    /// When an entry that needs acknowledging was last delivered to it; `None` if never.
    pub active_ms: Option<i64>,
    pending: IdMap<()>,
}

impl Consumer {
    fn bytes(&self, name: &[u8]) -> usize {
        heap::shared(name.len()) + heap::boxed::<Self>() + self.pending.heap_bytes()
    }

    /// How many entries it has not acknowledged.
    pub fn pending(&self) -> usize {
        self.pending.len()
    }

    /// The entries that it has not acknowledged, from an id on.
    pub fn pending_from(&self, start: StreamId) -> impl Iterator<Item = StreamId> {
        self.pending.iter_from(start).map(|(id, ())| id)
    }
}

/// A group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Group {
    /// The id of the last delivered entry.
    pub last_id: StreamId,
    /// How many entries of the stream were read up to there; `None` where that is not known.
    pub entries_read: Option<u64>,
    pending: IdMap<Pending>,
    consumers: BTreeMap<Arc<[u8]>, Box<Consumer>>,
    consumers_bytes: Tally,
    idle: IdleIndex,
}

impl Group {
    /// A group that has read up to `last_id`.
    pub fn new(last_id: StreamId, entries_read: Option<u64>) -> Self {
        Self { last_id, entries_read, ..Self::default() }
    }

    fn bytes(&self, name: &[u8]) -> usize {
        heap::block(name.len())
            + heap::boxed::<Self>()
            + self.pending.heap_bytes()
            + heap::tree::<Arc<[u8]>, Box<Consumer>>(self.consumers.len())
            + self.consumers_bytes.0
            + self.idle.heap_bytes()
    }

    /// Changes what a consumer has pending, and counts its memory again.
    fn change_pending_of(&mut self, name: &[u8], change: impl FnOnce(&mut IdMap<()>)) {
        if let Some(consumer) = self.consumers.get_mut(name) {
            let before = consumer.pending.heap_bytes();
            change(&mut consumer.pending);
            self.consumers_bytes.resize(before, consumer.pending.heap_bytes());
        }
    }

    /// Frees pending entries of the group and of its last consumer, and that consumer once it has
    /// none. Returns the number of items freed, or 0 if nothing is left.
    fn crumble(&mut self, chunks: usize) -> usize {
        let mut freed = self.pending.crumble(chunks);
        if let Some((name, mut consumer)) = self.consumers.pop_last() {
            self.consumers_bytes.0 -= consumer.bytes(&name);
            freed += consumer.pending.crumble(chunks);
            if consumer.pending.is_empty() {
                freed += 1;
            } else {
                self.consumers_bytes.0 += consumer.bytes(&name);
                self.consumers.insert(name, consumer);
            }
        }
        freed
    }

    /// The entries that nobody has acknowledged yet.
    pub fn pending(&self) -> &IdMap<Pending> {
        &self.pending
    }

    /// Its consumers by name.
    pub fn consumers(&self) -> impl ExactSizeIterator<Item = (&[u8], &Consumer)> {
        self.consumers.iter().map(|(name, consumer)| (&**name, &**consumer))
    }

    /// The consumer of that name.
    pub fn consumer(&self, name: &[u8]) -> Option<&Consumer> {
        self.consumers.get(name).map(Box::as_ref)
    }

    /// Updates a consumer's seen time, creating it if necessary. Returns true if it is new.
    pub fn see(&mut self, name: &[u8], now_ms: i64) -> bool {
        if let Some(consumer) = self.consumers.get_mut(name) {
            consumer.seen_ms = now_ms;
            return false;
        }
        self.add_consumer(name, now_ms)
    }

    /// Adds a consumer; false when it was there already.
    pub fn add_consumer(&mut self, name: &[u8], now_ms: i64) -> bool {
        if self.consumers.contains_key(name) {
            return false;
        }
        let consumer = Consumer { seen_ms: now_ms, ..Consumer::default() };
        self.consumers_bytes.0 += consumer.bytes(name);
        self.consumers.insert(name.into(), Box::new(consumer));
        true
    }

    /// Sets a consumer's active time.
    pub fn note_active(&mut self, name: &[u8], at_ms: Option<i64>) {
        if let Some(consumer) = self.consumers.get_mut(name) {
            consumer.active_ms = at_ms;
        }
    }

    /// Removes a consumer and its pending entries. Returns the number of those entries.
    pub fn remove_consumer(&mut self, name: &[u8]) -> Option<usize> {
        let consumer = self.consumers.remove(name)?;
        self.consumers_bytes.0 -= consumer.bytes(name);
        for (id, ()) in consumer.pending.iter() {
            let from_ms = self.pending.remove(id).map(|pending| pending.delivered_ms);
            self.idle.moved(id, from_ms, None);
        }
        Some(consumer.pending.len())
    }

    /// Assigns an entry to a consumer, replacing any owner. Does nothing for an unknown consumer.
    pub fn assign(&mut self, id: StreamId, name: &[u8], delivered_ms: i64, deliveries: u64) {
        let Some((name, _)) = self.consumers.get_key_value(name) else { return };
        let (consumer, delivered_ms) = (Arc::clone(name), delivered_ms.max(0));
        let pending = Pending { consumer: Arc::clone(&consumer), delivered_ms, deliveries };
        let before = self.pending.insert(id, pending);
        self.idle.moved(id, before.as_ref().map(|before| before.delivered_ms), Some(delivered_ms));
        let before = before.filter(|before| !before.is_released()).map(|before| before.consumer);
        if before.as_ref() == Some(&consumer) {
            return;
        }
        if let Some(before) = before {
            self.change_pending_of(&before, |ids| _ = ids.remove(id));
        }
        self.change_pending_of(&consumer, |ids| _ = ids.insert(id, ()));
    }

    /// Records a redelivery of a pending entry.
    pub fn deliver_again(&mut self, id: StreamId, now_ms: i64) {
        if let Some(pending) = self.pending.get_mut(id) {
            self.idle.moved(id, Some(pending.delivered_ms), Some(now_ms));
            pending.delivered_ms = now_ms;
            pending.deliveries = pending.next_deliveries();
        }
    }

    /// Acknowledges an entry. Returns false if it was not pending.
    pub fn acknowledge(&mut self, id: StreamId) -> bool {
        let Some(pending) = self.pending.remove(id) else { return false };
        self.change_pending_of(&pending.consumer, |ids| _ = ids.remove(id));
        self.idle.moved(id, Some(pending.delivered_ms), None);
        true
    }

    /// Makes an entry pending without a consumer, so that any consumer can claim it at once.
    pub fn release(&mut self, id: StreamId, deliveries: u64) {
        self.acknowledge(id);
        self.idle.build(&self.pending);
        let delivered_ms = self.idle.next_release();
        self.pending.insert(id, Pending { consumer: Arc::default(), delivered_ms, deliveries });
        self.idle.moved(id, None, Some(delivered_ms));
    }

    /// The number of released entries.
    pub fn released_len(&self) -> usize {
        self.idle.released()
    }

    /// The released entries, in the order of their release.
    pub fn released(&self) -> impl Iterator<Item = StreamId> {
        self.idle.until(-1).map(|(_, id)| id)
    }

    /// The released entries, and then those last delivered up to this time, oldest first.
    pub fn idle_since(&mut self, at_ms: i64) -> impl Iterator<Item = StreamId> {
        self.idle.build(&self.pending);
        self.idle.until(at_ms.max(-1)).map(|(_, id)| id)
    }

    /// False if [`Group::idle_since`] would find nothing.
    pub fn may_have_idle_since(&self, at_ms: i64) -> bool {
        !self.idle.is_built() || self.idle.until(at_ms.max(-1)).next().is_some()
    }
}

/// The groups of a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Groups {
    groups: BTreeMap<Box<[u8]>, Box<Group>>,
    bytes: Tally,
    /// Released entries in all groups.
    pub(super) released: usize,
}

impl Groups {
    /// How many there are.
    pub fn len(&self) -> usize {
        self.groups.len()
    }

    /// Their memory, with the consumers and the pending entries.
    pub fn bytes(&self) -> usize {
        self.bytes.0 + heap::tree::<Box<[u8]>, Box<Group>>(self.groups.len())
    }

    /// Entries that wait for an acknowledgement, in all groups.
    pub(super) fn pending(&self) -> usize {
        self.groups.values().map(|group| group.pending.len()).sum()
    }

    /// Adds a group; false when there is one of that name.
    pub fn add(&mut self, name: &[u8], group: Group) -> bool {
        if self.groups.contains_key(name) {
            return false;
        }
        self.bytes.0 += group.bytes(name);
        self.released += group.released_len();
        self.groups.insert(name.into(), Box::new(group));
        true
    }

    /// Removes a group; false when there is none of that name.
    pub fn remove(&mut self, name: &[u8]) -> bool {
        match self.groups.remove(name) {
            Some(group) => {
                self.bytes.0 -= group.bytes(name);
                self.released -= group.released_len();
                true
            }
            None => false,
        }
    }

    /// The group of that name.
    pub fn get(&self, name: &[u8]) -> Option<&Group> {
        self.groups.get(name).map(Box::as_ref)
    }

    /// Modifies a group. Returns the closure's result, or `None` if there is no such group.
    pub fn change<R>(&mut self, name: &[u8], change: impl FnOnce(&mut Group) -> R) -> Option<R> {
        let group = self.groups.get_mut(name)?;
        let before = group.bytes(name);
        self.released -= group.released_len();
        let result = change(group);
        self.released += group.released_len();
        self.bytes.resize(before, group.bytes(name));
        Some(result)
    }

    /// Whether some group has not read this entry yet, or has not acknowledged it.
    pub fn need(&self, id: StreamId) -> bool {
        self.groups.values().any(|group| group.last_id < id || group.pending.get(id).is_some())
    }

    /// Acknowledges an entry in all groups. Returns the names of those in which it was pending.
    pub fn acknowledge(&mut self, id: StreamId) -> Vec<Box<[u8]>> {
        let holders = self.iter().filter(|(_, group)| group.pending.get(id).is_some());
        let names: Vec<Box<[u8]>> = holders.map(|(name, _)| name.into()).collect();
        for name in &names {
            self.change(name, |group| group.acknowledge(id));
        }
        names
    }

    /// All of them by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&[u8], &Group)> {
        self.groups.iter().map(|(name, group)| (&**name, &**group))
    }

    /// Frees pending entries, then groups. Returns the number of items freed.
    pub(super) fn crumble(&mut self, chunks: usize) -> usize {
        let mut freed = 0;
        while freed < chunks
            && let Some((name, mut group)) = self.groups.pop_last()
        {
            self.bytes.0 -= group.bytes(&name);
            let went = group.crumble(chunks - freed);
            if went > 0 {
                self.bytes.0 += group.bytes(&name);
                self.groups.insert(name, group);
            }
            freed += went.max(1);
        }
        freed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(ms: u64) -> StreamId {
        StreamId::new(ms, 0)
    }

    fn group() -> Group {
        let mut group = Group::new(id(0), Some(0));
        group.add_consumer(b"ann", 5);
        group.add_consumer(b"bob", 5);
        group.assign(id(1), b"ann", 10, 1);
        group.assign(id(2), b"bob", 10, 1);
        group.assign(id(7), b"ann", 10, 1);
        group
    }

    fn ids(group: &Group, name: &[u8]) -> Vec<u64> {
        let consumer = group.consumer(name).unwrap();
        consumer.pending_from(StreamId::MIN).map(|id| id.ms).collect()
    }

    #[test]
    fn an_entry_is_pending_with_one_consumer_at_a_time() {
        let mut group = group();
        group.assign(id(1), b"bob", 20, 2);
        assert_eq!((ids(&group, b"ann"), ids(&group, b"bob")), (vec![7], vec![1, 2]));
        assert_eq!(group.pending().get(id(1)).unwrap().deliveries, 2);
        assert!(group.acknowledge(id(1)));
        assert!(!group.acknowledge(id(1)));
        assert_eq!(ids(&group, b"bob"), vec![2]);
    }

    #[test]
    fn a_consumer_takes_along_what_it_has_not_acknowledged() {
        let mut group = group();
        assert_eq!(group.remove_consumer(b"ann"), Some(2));
        assert_eq!(group.remove_consumer(b"ann"), None);
        assert_eq!(group.pending().len(), 1);
    }

    #[test]
    fn a_claim_copies_a_small_part_of_an_idle_index_that_a_clone_shares() {
        let mut group = group();
        (1..=20_000).for_each(|ms| group.assign(id(ms), b"ann", (ms * 7919 % 20_000) as i64, 1));
        let order: Vec<_> = group.idle_since(i64::MAX).collect();
        assert_eq!(order.len(), 20_000);
        assert!(order.iter().map(|id| id.ms * 7919 % 20_000).is_sorted());
        let (mut clone, before) = (group.clone(), crate::unshared::total());
        group.assign(order[0], b"bob", 20_000, 2);
        assert!(crate::unshared::total() - before < group.idle.heap_bytes() / 10);
        assert_eq!(group.idle_since(i64::MAX).last(), Some(order[0]));
        assert!(clone.idle_since(i64::MAX).eq(order));
    }

    #[test]
    fn memory_is_counted_down_to_nothing() {
        let mut groups = Groups::default();
        groups.add(b"g", group());
        groups.add(b"empty", Group::default());
        groups.change(b"g", |group| group.assign(id(9), b"bob", 1, 1));
        assert!(groups.bytes() > 0);
        let mut rest = groups.clone();
        rest.remove(b"g");
        rest.remove(b"empty");
        assert_eq!(rest.bytes(), 0);
        while groups.crumble(1) > 0 {}
        assert_eq!((groups.bytes(), groups.len()), (0, 0));
    }
}
