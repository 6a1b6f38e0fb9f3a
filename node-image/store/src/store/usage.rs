//! Reads and sets the idle time and access frequency of keys.

use super::Store;
use crate::access::{Tracking, Usage};

impl Store {
    /// Seconds since the last access to a key. Does not count as an access.
    pub fn idle_s(&mut self, db: usize, key: &[u8], now_ms: i64) -> Option<u64> {
        let location = self.locate(key);
        let tracking = self.tracking;
        let entry = self.entry(db, location, key)?;
        Some(tracking.idle_s(entry.access(), now_ms))
    }

    /// A key's logarithmic LFU counter. Does not count as an access.
    pub fn frequency(&mut self, db: usize, key: &[u8], now_ms: i64) -> Option<u8> {
        let entry = self.entry(db, self.locate(key), key)?;
        Some(self.tracking.frequency(entry.access(), now_ms))
    }

    /// Sets a key's idle time.
    pub fn set_idle_s(&mut self, db: usize, key: &[u8], idle_s: u64, now_ms: i64) {
        if let Some(entry) = self.entry(db, self.locate(key), key) {
            entry.set_access(Tracking::with_idle(now_ms, idle_s));
        }
    }

    /// Sets a key's LFU counter.
    pub fn set_frequency(&mut self, db: usize, key: &[u8], counter: u8, now_ms: i64) {
        if let Some(entry) = self.entry(db, self.locate(key), key) {
            entry.set_access(Tracking::with_frequency(now_ms, counter));
        }
    }

    /// Restores a key's LRU or LFU data. Data of the kind that is not tracked here is ignored.
    pub fn set_usage(&mut self, db: usize, key: &[u8], usage: Usage, now_ms: i64) {
        match (usage, self.tracking) {
            (Usage::IdleS(idle_s), Tracking::Recency) => self.set_idle_s(db, key, idle_s, now_ms),
            (Usage::Frequency(counter), Tracking::Frequency { .. }) => {
                self.set_frequency(db, key, counter, now_ms);
            }
            _ => {}
        }
    }
}
