//! A replica whose memory limit does not hold both its old data and an incoming full sync.
//!
//! The old data normally stays until the new data is complete. When the resident set nears the
//! limit, the old keys are discarded instead: being killed would lose them as well, and every
//! restart would load them from disk and be killed again. The files on disk keep the old copy.
//! Until a sync completes, the node reports that it has no copy and refuses reads, saves and
//! rewrites.

use crate::config::Name;
use crate::engine::core::Core;
use crate::engine::keyspace::memory::retained;
use crate::engine::persistence;
use crate::engine::replication::link::{self, Stage};
use crate::engine::replication::{feed, fresh_id, refusal};

/// Returns the memory used by the keys received so far in a full sync.
pub(crate) fn incoming_bytes(core: &Core) -> usize {
    match core.replication.following.as_ref().map(|following| &following.stage) {
        Some(Stage::Receiving { receive, .. }) => receive.store.used_bytes(),
        _ => 0,
    }
}

/// Memory is short: discards the data if a full sync is replacing it.
pub(crate) fn make(core: &mut Core) {
    let following = core.replication.following.as_ref();
    if following.is_some_and(|link| link.receiving_bytes().is_some()) && !core.store.is_empty() {
        discard(core);
    }
}

/// Asks for a full sync, which replaces a fragmented heap. The data stays until the sync begins.
pub(crate) fn rebuild(core: &mut Core) {
    core.replication.history.fork(fresh_id(), core.log.end());
    feed::close_all(core);
    let why = refusal::back_off(core, "fragmentation nears the memory limit");
    link::fail(core, &why);
}

/// Clears `has_discarded` once the node has data again or is no longer a replica.
pub(crate) fn on_turn(core: &mut Core) {
    if core.memory.has_discarded && !core.replication.is_stale() {
        core.memory.has_discarded = false;
        if !core.replication.is_replica() {
            // It was promoted by force, without data: a restart must not bring old keys back.
            persistence::on_new_data(core);
        }
    }
}

fn discard(core: &mut Core) {
    tracing::warn!(
        "MASTER <-> REPLICA sync: discarding the old data to stay within the memory limit. This \
         replica has no data until its full synchronization completes."
    );
    core.flush_keys(None);
    core.invalidate_all();
    core.replication.held.flushed();
    // No primary may continue the old stream on top of the empty store.
    core.replication.history.replaced(fresh_id());
    feed::close_all(core);
    core.memory.has_discarded = true;
}

/// True while the sync must wait for the discarded data to be freed.
pub(crate) fn is_freeing(core: &Core) -> bool {
    core.memory.has_discarded
        && core.replication.is_stale()
        && (core.store.has_buried() || retained::excess(core, 0) > 0)
}

/// True on a replica without a link that must not answer from its data.
pub(crate) fn refuses_stale_reads(core: &Core) -> bool {
    core.replication.is_stale()
        && (core.memory.has_discarded || !core.config.yes(Name::ReplicaServeStaleData))
}
