//! Holds planned switchovers and removals until the replicas that remain can answer searches.
//!
//! Indexes are not replicated: a replica builds its own after a restart or a full sync. Promoted
//! too early, it would let queries time out during its backfill, and then scan its queued vectors.
//!
//! A failover never waits for this, and neither does hibernation. `facts/indexing.rs` ends the wait
//! for a build that has stalled. Drains wait through the node's readiness probe instead.

use super::Context;
use super::topology::Member;
use crate::facts::{BACKLOG_TOLERATED, describe_build};

/// Why searches would be worse on this replica than on its primary, as a clause.
pub(super) fn unfinished(context: &Context<'_>, replica: &Member<'_>) -> Option<String> {
    let search = context.observed.index_build(replica.state)?;
    let primary = context.topology.members.get(&replica.primary_id?)?;
    // Under constant writes neither queue is ever empty.
    let usual = primary.state.search.vector_backlog;
    let is_behind = search.inherited_backlog > usual.saturating_add(BACKLOG_TOLERATED);
    (search.backfills > 0 || is_behind)
        .then(|| format!("{} {}", replica.pod.name, describe_build(search)))
}

/// The same for any other replica of the shard, before this pod is removed.
pub(super) fn unfinished_beside(context: &Context<'_>, shard: u16, ordinal: u16) -> Option<String> {
    let members = context.topology.shard_members(shard).into_iter();
    members.filter(|one| one.pod.ordinal != ordinal).find_map(|one| unfinished(context, one))
}

/// A primary whose memory does not include all of its indexes yet, as a clause.
pub(super) fn unmeasured(context: &Context<'_>) -> Option<String> {
    context.topology.owners().find_map(|owner| {
        let search = context.observed.index_build(owner.state).filter(|it| it.backfills > 0)?;
        Some(format!("{} {}", owner.pod.name, describe_build(search)))
    })
}
