//! Reports the nodes that build search indexes, and what that means for `Ready`.
//!
//! An index that a client adds is not part of the spec, and no query that worked before fails for
//! it. So a backfill never ends `Ready` by itself. But after a restart, a failover or a restore,
//! every query fails until the backfills finish, so the cluster becomes `Ready` only then. A
//! backfill that lacks memory never finishes, and always ends `Ready`.

use super::conditions::Facts;
use super::is_much_the_same;
use crate::api::{IndexingStatus, RedisClusterStatus};
use crate::conditions::ConditionType;
use crate::facts::{BACKLOG_TOLERATED, building, describe_build};
use crate::plan::topology::Member;

const NODES_MAX: usize = 16;

/// A backlog that differs by less than this from the reported one is not worth a write.
const BACKLOG_GRAIN: i64 = 10_000;

impl Facts<'_, '_> {
    /// The value of `status.indexing`.
    pub(super) fn indexing(&self, standing: &RedisClusterStatus) -> Vec<IndexingStatus> {
        let mut members: Vec<_> = self.topology.members.values().collect();
        members.sort_by_key(|one| (one.primary_id.is_some(), one.pod.shard, one.pod.ordinal));
        let entries = members.into_iter().filter_map(|member| entry(member, &standing.indexing));
        entries.take(NODES_MAX).collect()
    }

    /// Keeps a cluster that is otherwise ready from becoming so while a primary has a backfill.
    pub(super) fn awaiting_backfills(self, standing: &RedisClusterStatus) -> Self {
        let was_ready = ConditionType::Ready.is_true(&standing.conditions);
        let backfill = self.topology.owners().find_map(|owner| {
            if let Some(search) = building(owner.state).filter(|search| search.lacks_memory) {
                return Some(format!("{} {}", owner.pod.name, describe_build(search)));
            }
            let search = self.observed.index_build(owner.state).filter(|it| it.backfills > 0)?;
            // The operator may have missed the restart itself.
            let is_new = standing.last_served.iter().all(|it| it.boot_id != owner.state.boot_id);
            (!was_ready || is_new).then(|| format!("{} {}", owner.pod.name, describe_build(search)))
        });
        Self { difference: self.difference.or(backfill), ..self }
    }
}

fn entry(member: &Member<'_>, standing: &[IndexingStatus]) -> Option<IndexingStatus> {
    let search = building(member.state)?;
    let old = standing.iter().find(|old| old.pod == member.pod.name);
    let old = old.map_or(0, |old| old.vector_backlog);
    // Under constant writes, a replica's backlog keeps rising and falling.
    let vector_backlog = match i64::try_from(search.inherited_backlog).unwrap_or(i64::MAX) {
        _ if search.inherited_backlog <= BACKLOG_TOLERATED => 0,
        new if is_much_the_same(old, new, BACKLOG_GRAIN) => old,
        new => new,
    };
    (search.backfills > 0 || vector_backlog > 0).then(|| IndexingStatus {
        pod: member.pod.name.clone(),
        backfills: i32::try_from(search.backfills).unwrap_or(i32::MAX),
        backfill_percent: i32::from(search.backfill_percent / 10 * 10),
        vector_backlog,
    })
}
