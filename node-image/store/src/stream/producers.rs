//! What a stream remembers in order to recognize a repeated `XADD ... IDMP producer message`.
//!
//! A message is remembered for a time, counted from its entry's id, and each producer only up to a
//! number of messages. Lookups ignore expired messages, and later appends free them.
//!
//! Invariant: the three indexes hold the same messages, and every producer has at least one.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use super::StreamId;
use crate::heap::{self, Tally};

type Name = Arc<[u8]>;

/// Expired messages freed by one append. It is above 1, so that a backlog shrinks.
const FREED_PER_APPEND: usize = 16;

/// How long and how many messages are remembered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// Seconds.
    pub duration_s: u64,
    /// Messages for each producer.
    pub size: u64,
}

impl Window {
    /// The valid durations.
    pub const DURATIONS_S: RangeInclusive<u64> = 1..=86_400;
    /// The valid sizes.
    pub const SIZES: RangeInclusive<u64> = 1..=10_000;

    fn has_passed(self, id: StreamId, now_ms: i64) -> bool {
        id.ms.saturating_add(self.duration_s * 1000) <= now_ms as u64
    }
}

impl Default for Window {
    fn default() -> Self {
        Self { duration_s: 100, size: 100 }
    }
}

/// The idempotent producers of a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Producers {
    /// How many messages were ever recorded.
    pub added: u64,
    /// How many duplicates were ever recognized.
    pub duplicates: u64,
    window: Window,
    by_name: BTreeMap<(Name, Name), StreamId>,
    by_producer: BTreeMap<Name, BTreeSet<(StreamId, Name)>>,
    by_age: BTreeSet<(StreamId, Name, Name)>,
    bytes: Tally,
}

impl Producers {
    /// No producers yet.
    pub fn new(window: Window) -> Self {
        Self { window, ..Self::default() }
    }

    /// Its limits.
    pub fn window(&self) -> Window {
        self.window
    }

    /// Sets the limits and forgets all messages.
    pub fn reset(&mut self, window: Window) {
        *self = Self { added: self.added, duplicates: self.duplicates, ..Self::new(window) };
    }

    /// The entry that a message was added as.
    pub fn find(&self, producer: &[u8], message: &[u8], now_ms: i64) -> Option<StreamId> {
        let id = self.by_name.get(&(producer.into(), message.into()))?;
        (!self.window.has_passed(*id, now_ms)).then_some(*id)
    }

    /// Remembers a message. The producer's oldest one may have to make room.
    pub fn record(&mut self, producer: &[u8], message: &[u8], id: StreamId) {
        let (producer, message) = (Name::from(producer), Name::from(message));
        self.forget(&producer, &message);
        self.added = self.added.wrapping_add(1);
        self.by_name.insert((producer.clone(), message.clone()), id);
        self.by_age.insert((id, producer.clone(), message.clone()));
        self.bytes.0 += heap::shared(producer.len()) + heap::shared(message.len());
        let messages = self.by_producer.entry(producer.clone()).or_default();
        let before = set_bytes(messages);
        messages.insert((id, message));
        self.bytes.resize(before, set_bytes(messages));
        if messages.len() as u64 > self.window.size
            && let Some((_, oldest)) = messages.first().cloned()
        {
            self.forget(&producer, &oldest);
        }
    }

    fn forget(&mut self, producer: &Name, message: &Name) {
        let Some(id) = self.by_name.remove(&(producer.clone(), message.clone())) else { return };
        self.by_age.remove(&(id, producer.clone(), message.clone()));
        self.bytes.0 -= heap::shared(producer.len()) + heap::shared(message.len());
        let Some(messages) = self.by_producer.get_mut(producer) else { return };
        let before = set_bytes(messages);
        messages.remove(&(id, message.clone()));
        self.bytes.resize(before, set_bytes(messages));
        if messages.is_empty() {
            self.by_producer.remove(producer);
        }
    }

    /// Frees a few expired messages.
    pub fn expire_some(&mut self, now_ms: i64) {
        for _ in 0..FREED_PER_APPEND {
            let due = self.by_age.first().filter(|(id, ..)| self.window.has_passed(*id, now_ms));
            let Some((_, producer, message)) = due.cloned() else { return };
            self.forget(&producer, &message);
        }
    }

    /// The number of producers and of messages that have not expired.
    pub fn tracked(&self, now_ms: i64) -> (usize, usize) {
        let is_live = |id: &StreamId| !self.window.has_passed(*id, now_ms);
        let newest = self.by_producer.values().filter_map(BTreeSet::last);
        let expired = self.by_age.iter().take_while(|(id, ..)| !is_live(id)).count();
        (newest.filter(|(id, _)| is_live(id)).count(), self.by_age.len() - expired)
    }

    /// Each producer's messages, oldest first.
    pub(crate) fn by_producer(&self) -> &BTreeMap<Name, BTreeSet<(StreamId, Name)>> {
        &self.by_producer
    }

    pub(super) fn heap_bytes(&self) -> usize {
        heap::shared(size_of::<Self>())
            + self.bytes.0
            + 2 * heap::tree::<(Name, Name), StreamId>(self.by_name.len())
            + heap::tree::<Name, BTreeSet<()>>(self.by_producer.len())
    }
}

fn set_bytes(messages: &BTreeSet<(StreamId, Name)>) -> usize {
    heap::tree::<StreamId, Name>(messages.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_forgotten_when_it_is_too_old_or_one_too_many() {
        let mut producers = Producers::new(Window { duration_s: 1, size: 2 });
        let empty_bytes = producers.heap_bytes();
        for (ms, producer, message) in
            [(1, b"q", b"a"), (2, b"p", b"a"), (3, b"p", b"b"), (4, b"p", b"c")]
        {
            producers.record(producer, message, StreamId::new(ms, 0));
        }
        assert_eq!(producers.find(b"p", b"a", 5), None);
        assert_eq!(producers.find(b"q", b"a", 1000), Some(StreamId::new(1, 0)));
        assert_eq!(producers.find(b"q", b"a", 1001), None);
        assert_eq!([1000, 1003].map(|now_ms| producers.tracked(now_ms)), [(2, 3), (1, 1)]);
        producers.expire_some(1004);
        assert_eq!(producers.heap_bytes(), empty_bytes);
    }
}
