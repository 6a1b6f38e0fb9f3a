//! Restores the replication id and offset after a restart.
//!
//! The data files record the offset at which their effect log ended. A replica asks its primary to
//! continue from there. A primary keeps its id only after a clean shutdown. After a crash, replicas
//! may have more of the log than the file, and new writes would conflict with it. So the primary
//! takes a new id, and the old one stays valid up to the recovered offset.
//!
//! ```text
//!   old id   ─────────── recovered ┄┄┄ what a replica may have; it is not continued
//!   new id                   └──────── ours
//! ```
//!
//! The node's role is known only after loading. Until it has written anything itself, it can still
//! request a partial resynchronization with the old id.

use super::history::History;
use super::{feed, fresh_id};
use crate::disk::load::LogEnd;
use crate::engine::core::Core;
use crate::engine::persistence;

/// After loading, continues the log from the end recorded in the files. `stream_db` is the database
/// that the stream has selected at that offset.
pub(crate) fn resume(core: &mut Core, end: Option<LogEnd>, stream_db: usize) {
    let history = end.and_then(|end| History::of_names(&end.names));
    let (Some(end), Some(history)) = (end, history) else {
        if core.log.end() > 0 {
            core.log.restart_at(0);
        }
        return;
    };
    if core.log.end() != end.offset {
        core.log.restart_at(end.offset);
    }
    core.replication.history = history;
    if let Some(primary) = core.clients.get_mut(core.primary_client) {
        primary.db = stream_db;
    }
    if !core.replication.is_replica() && !end.is_orderly {
        begin_anew(core);
    }
}

/// Starts a stream with a new ID, because replicas may have more of this log than the node has.
pub(crate) fn begin_anew(core: &mut Core) {
    let replication = &mut core.replication;
    replication.before_restart = Some(replication.history);
    replication.history.fork(fresh_id(), core.log.end());
}

/// Restores the pre-restart ID when this node becomes a replica, since the primary may know it.
/// Only valid if the node has written nothing and given nobody its new ID since the restart.
pub(super) fn take_old_id(core: &mut Core) {
    let replication = &mut core.replication;
    let Some(before) = replication.before_restart.take() else { return };
    let until = replication.history.second().map(|(_, until)| until);
    if until == Some(core.log.end()) {
        replication.history = before;
    }
}

/// Closes the log at shutdown. Replicas receive everything up to this offset and nothing after it.
pub(crate) fn close_log(core: &mut Core) {
    if !core.replication.is_replica() {
        persistence::close_log(core);
        core.replication.feed.closed_at = Some(core.log.end());
    }
}

/// Offset up to which replicas may have the log.
pub(super) fn stream_end(core: &Core) -> u64 {
    let feed: &feed::Feed = &core.replication.feed;
    feed.closed_at.unwrap_or(core.log.end())
}
