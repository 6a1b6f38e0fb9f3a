//! Keyspace notifications.
//!
//! After a change, a handler calls `ctx.notify(Class::Set, "sadd", key)` with the event name
//! that Redis documents. If it may have removed the last element, it then calls
//! `ctx.notify_if_gone(key)`, which adds a `del` event if the key is gone. Handlers do not emit
//! `expired`, `evicted`, `new` or `keymiss`; expiry, eviction and keyspace access do.
//!
//! ```text
//!   notify ──(class wanted?)──┬─ K ──> channel __keyspace@<db>__:<key>    message <event>
//!                             └─ E ──> channel __keyevent@<db>__:<event>  message <key>
//! ```
//!
//! Events reach only this node's subscribers, and cross neither the bus nor the replication stream.
//! A replica notifies its own subscribers when it applies the change. Without
//! `notify-keyspace-events` the cost is one comparison.

use holdfast_wire::slot::key_slot;

use crate::engine::clients::pubsub::Publisher;
use crate::engine::core::Core;

/// The family of an event, as a letter of `notify-keyspace-events` selects it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u16)]
pub(crate) enum Class {
    /// `g`: commands of any type, such as `del`, `expire`, `rename_from`.
    Generic = 1,
    /// `$`: strings.
    String = 1 << 1,
    /// `l`: lists.
    List = 1 << 2,
    /// `s`: sets.
    Set = 1 << 3,
    /// `h`: hashes.
    Hash = 1 << 4,
    /// `z`: sorted sets.
    SortedSet = 1 << 5,
    /// `x`: a key expired.
    Expired = 1 << 6,
    /// `e`: a key was evicted.
    Evicted = 1 << 7,
    /// `t`: streams.
    Stream = 1 << 8,
    /// `d`: JSON, probabilistic types and time series.
    Module = 1 << 9,
    /// `m`: a read found no key; not in `A`.
    KeyMiss = 1 << 10,
    /// `n`: a key was created; not in `A`.
    New = 1 << 11,
    /// `a`: arrays.
    Array = 1 << 14,
}

const KEYSPACE: u16 = 1 << 12;
const KEYEVENT: u16 = 1 << 13;

const LETTERS: &[(char, u16)] = &[
    ('A', ((1 << 10) - 1) | Class::Array as u16),
    ('a', Class::Array as u16),
    ('g', Class::Generic as u16),
    ('$', Class::String as u16),
    ('l', Class::List as u16),
    ('s', Class::Set as u16),
    ('h', Class::Hash as u16),
    ('z', Class::SortedSet as u16),
    ('x', Class::Expired as u16),
    ('e', Class::Evicted as u16),
    ('t', Class::Stream as u16),
    ('d', Class::Module as u16),
    ('m', Class::KeyMiss as u16),
    ('n', Class::New as u16),
    ('K', KEYSPACE),
    ('E', KEYEVENT),
];

/// The events that `notify-keyspace-events` asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Events(u16);

impl Events {
    /// Reads the directive's letters.
    pub(crate) fn parse(letters: &str) -> Self {
        let bits = |letter: char| LETTERS.iter().find(|(known, _)| *known == letter);
        Events(letters.chars().filter_map(bits).fold(0, |all, (_, bits)| all | bits))
    }

    /// True if events of this class are published to at least one kind of channel.
    pub(crate) fn wants(self, class: Class) -> bool {
        self.0 & class as u16 != 0 && self.0 & (KEYSPACE | KEYEVENT) != 0
    }
}

impl Core {
    /// Publishes a keyspace event to local subscribers; see the module documentation of
    /// [`crate::engine::keyspace::notify`].
    #[inline]
    pub(crate) fn notify(&mut self, db: usize, class: Class, event: &str, key: &[u8]) {
        if self.events.wants(class) {
            self.publish_event(db, event, key);
        }
    }

    fn publish_event(&mut self, db: usize, event: &str, key: &[u8]) {
        // A replica, a node that loads and the target of a migration repeat earlier changes.
        let is_repeated = self.replication.is_replica()
            || self.shared.stats.loading.get() != 0
            || self.store.hidden_slots().contains(key_slot(key));
        let from = if is_repeated { Publisher::OtherNode } else { Publisher::ThisNode };
        if self.events.0 & KEYSPACE != 0 {
            let channel = [format!("__keyspace@{db}__:").as_bytes(), key].concat();
            self.deliver_from(from, false, &channel, event.as_bytes());
        }
        if self.events.0 & KEYEVENT != 0 {
            let channel = format!("__keyevent@{db}__:{event}");
            self.deliver_from(from, false, channel.as_bytes(), key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_is_every_class_but_misses_and_new_keys() {
        let events = Events::parse("AKE");
        for class in [Class::Generic, Class::Set, Class::Stream, Class::Module] {
            assert!(events.wants(class));
        }
        assert!(!events.wants(Class::KeyMiss));
        assert!(!events.wants(Class::New));
        assert!(Events::parse("En").wants(Class::New));
    }

    #[test]
    fn a_class_without_a_kind_of_channel_is_reported_to_nobody() {
        assert!(!Events::parse("A").wants(Class::Generic));
        assert!(!Events::parse("KE").wants(Class::Generic));
        assert!(!Events::parse("").wants(Class::Generic));
    }
}
