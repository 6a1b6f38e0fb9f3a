//! Counts the values that the oldest RDB format cannot hold.
//!
//! A snapshot's header names its format before any key is read, so the counts must always be known.

use crate::{entry::Entry, value::Value};

/// The counts of one value, slot or database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Census {
    /// Hashes with fields that expire.
    pub(crate) hashes: u32,
    /// Streams for which [`crate::stream::Stream::is_extended`] holds.
    pub(crate) streams: u32,
}

impl Census {
    pub(crate) const NONE: Self = Self { hashes: 0, streams: 0 };

    pub(crate) fn of(value: &Value) -> Self {
        match value {
            Value::Hash(hash) => Self { hashes: (hash.expiring() > 0).into(), streams: 0 },
            Value::Stream(stream) => Self { hashes: 0, streams: stream.is_extended().into() },
            _ => Self::NONE,
        }
    }

    pub(crate) fn of_entry(entry: &Entry) -> Self {
        entry.boxed_value().map_or(Self::NONE, Self::of)
    }

    /// Records that the counts of a part have changed.
    pub(crate) fn update(&mut self, before: Self, after: Self) {
        self.hashes = self.hashes + after.hashes - before.hashes;
        self.streams = self.streams + after.streams - before.streams;
    }
}

impl super::Store {
    /// Whether any stream needs the RDB format of Redis 8.8.
    pub fn has_extended_streams(&self) -> bool {
        self.dbs.iter().any(|db| db.census.streams > 0)
    }

    /// Whether any hash field has an expiry.
    pub fn has_expiring_fields(&self) -> bool {
        self.dbs.iter().any(|db| db.census.hashes > 0)
    }
}
