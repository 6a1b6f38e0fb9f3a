//! ACL LOG: denied operations, newest first. Identical denials within a minute share an entry.

use std::collections::{BTreeMap, VecDeque};

use crate::base::buffer_budget::logged;

/// Identical refusals within this interval share an entry.
const GROUPED_MS_MAX: i64 = 60_000;

/// How many of the newest entries a refusal is compared with.
const COMPARED_MAX: usize = 10;

/// One refusal, or several alike.
#[derive(Debug, Clone)]
pub(crate) struct Entry {
    /// How often.
    pub count: u64,
    /// `command`, `key`, `channel`, `database`, `auth` or `tls-cert`.
    pub reason: &'static str,
    /// `toplevel`, `multi` or `lua`.
    pub context: &'static str,
    /// The command, key or channel.
    pub object: Vec<u8>,
    /// The user that made the attempt.
    pub username: Vec<u8>,
    /// Unix time in milliseconds of the last one.
    pub at_ms: i64,
    /// The client as CLIENT LIST shows it.
    pub client: String,
}

impl Entry {
    fn is_like(&self, other: &Entry) -> bool {
        (self.reason, self.context) == (other.reason, other.context)
            && (&self.object, &self.username) == (&other.object, &other.username)
            && other.at_ms - self.at_ms <= GROUPED_MS_MAX
    }
}

/// What an entry keeps when a later refusal joins it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Identity {
    pub(crate) id: i64,
    pub(crate) created_ms: i64,
}

/// The log.
#[derive(Debug, Default)]
pub struct AclLog {
    entries: VecDeque<(Identity, Entry)>,
    next_id: i64,
    totals: BTreeMap<&'static str, u64>,
}

impl AclLog {
    /// Adds a refusal, and forgets the oldest beyond `entries_max`.
    pub(crate) fn add(&mut self, entry: Entry, entries_max: usize) {
        let client = String::from_utf8_lossy(&logged(entry.client.as_bytes())).into_owned();
        let (object, username) = (logged(&entry.object), logged(&entry.username));
        let entry = Entry { object, username, client, ..entry };
        let known = self.entries.iter().take(COMPARED_MAX).position(|(_, old)| old.is_like(&entry));
        let before = known.and_then(|at| self.entries.remove(at));
        let new = Identity { id: self.next_id, created_ms: entry.at_ms };
        self.next_id += i64::from(before.is_none());
        *self.totals.entry(entry.reason).or_default() += entry.count;
        let (identity, count) = before.map_or((new, 0), |(identity, old)| (identity, old.count));
        self.entries.push_front((identity, Entry { count: count + entry.count, ..entry }));
        self.entries.truncate(entries_max);
    }

    /// The newest first.
    #[cfg(test)]
    pub(crate) fn entries(&self) -> impl ExactSizeIterator<Item = &Entry> {
        self.identified().map(|(_, entry)| entry)
    }

    pub(crate) fn identified(&self) -> impl ExactSizeIterator<Item = &(Identity, Entry)> {
        self.entries.iter()
    }

    /// The refusals for a reason, including forgotten ones.
    pub(crate) fn total(&self, reason: &str) -> u64 {
        self.totals.get(reason).copied().unwrap_or(0)
    }

    pub(crate) fn reset_totals(&mut self) {
        self.totals.clear();
    }

    /// Forgets all.
    pub(crate) fn clear(&mut self) {
        self.entries.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(object: &str, at_ms: i64) -> Entry {
        Entry {
            count: 1,
            reason: "key",
            context: "toplevel",
            object: object.into(),
            username: b"u".to_vec(),
            at_ms,
            client: String::new(),
        }
    }

    #[test]
    fn equal_refusals_within_a_minute_are_one_entry_and_the_oldest_go() {
        let mut log = AclLog::default();
        for (object, at_ms) in [("a", 0), ("b", 1), ("a", 60_000), ("a", 120_001)] {
            log.add(entry(object, at_ms), 128);
        }
        let seen: Vec<_> = log.entries().map(|e| (e.object.clone(), e.count)).collect();
        assert_eq!(seen, [(b"a".to_vec(), 1), (b"a".to_vec(), 2), (b"b".to_vec(), 1)]);
        log.add(entry("c", 120_002), 2);
        assert_eq!(log.entries().len(), 2);
        log.add(entry("d", 120_003), 0);
        assert_eq!(log.entries().len(), 0);
    }
}
