//! Expires keys that clients wrote directly to a replica (`replica-read-only no`).
//!
//! A replica normally waits for its primary's DEL, but the primary does not know these keys, so
//! they would never expire. They are tracked while they have an expiry, and are removed when it
//! passes.

use std::collections::BTreeSet;

use holdfast_store::store::ExpiryRule;

use crate::engine::core::Core;

/// The tracked keys, each with its database.
#[derive(Debug, Default)]
pub(crate) struct LocalWrites(BTreeSet<(usize, Vec<u8>)>);

impl LocalWrites {
    /// Returns the number of tracked keys.
    pub(crate) fn count(&self) -> u64 {
        self.0.len() as u64
    }
}

/// Tracks a key that a client wrote. Does nothing on a primary.
pub(crate) fn note(core: &mut Core, db: usize, key: &[u8]) {
    if core.replication.is_replica() {
        core.replication.own_keys.0.insert((db, key.to_vec()));
    }
}

/// Deletes expired keys and stops tracking keys that have no expiry.
pub(super) fn cron(core: &mut Core) {
    if !core.replication.is_replica() {
        core.replication.own_keys.0.clear();
        return;
    }
    if core.replication.own_keys.0.is_empty() || !core.expires_by_itself {
        return;
    }
    let keys = std::mem::take(&mut core.replication.own_keys.0);
    core.store.set_expiry_rule(ExpiryRule::Delete);
    let now_ms = core.now_ms;
    let left = keys.into_iter().filter(|(db, key)| {
        // Looking up an expired key deletes it.
        core.store.expiry_ms(*db, key, now_ms).flatten().is_some()
    });
    let left = left.collect();
    core.choose_expiry_rule();
    core.replication.own_keys.0 = left;
    core.end_unit();
}
