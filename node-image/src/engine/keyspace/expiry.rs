//! Propagates expired keys and hash fields to replicas and subscribers.
//!
//! The store removes them, and this module logs a DEL or an HDEL. Replicas never expire the
//! primary's keys themselves.

use holdfast_store::store::Expired;

use super::eviction;
use super::notify::Class;
use crate::config::Name;
use crate::engine::core::Core;

impl Core {
    /// Records an effect for each key that the store has expired, so that it is logged before
    /// whatever happened after the removal.
    pub(crate) fn collect_expired(&mut self) {
        if !self.store.has_expired() {
            return;
        }
        for expired in self.store.take_expired() {
            self.record_expired(&expired);
            self.gone(expired.db, &expired.key);
        }
    }

    /// The same, without signalling watching, tracking or blocked clients.
    pub(crate) fn record_all_expired(&mut self) {
        for expired in self.store.take_expired() {
            self.record_expired(&expired);
        }
    }

    fn record_expired(&mut self, expired: &Expired) {
        let Expired { db, key, fields } = expired;
        let Some(fields) = fields else {
            self.shared.stats.expired_keys.add(1);
            let verb = eviction::removal_verb(self, Name::LazyfreeLazyExpire);
            self.record_own_effect(*db, key, &[verb.as_bytes(), &**key]);
            self.notify(*db, Class::Expired, "expired", key);
            return;
        };
        self.shared.stats.expired_fields.add(fields.len() as u64);
        let fields = fields.iter().map(|field| &**field);
        let args: Vec<&[u8]> = [&b"HDEL"[..], key].into_iter().chain(fields).collect();
        self.record_own_effect(*db, key, &args);
        self.notify(*db, Class::Hash, "hexpired", key);
        if self.store.entry_bytes(*db, key).is_none() {
            self.notify(*db, Class::Generic, "del", key);
        }
    }
}
