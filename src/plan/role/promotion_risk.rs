//! `status.standby.promotionRisk`. It has no figure that changes with each write.

use std::collections::BTreeSet;

use super::{Role, incomplete_slots_of};
use crate::api::StandbyStatus;
use crate::api::quantity::in_mebibytes;
use crate::plan::memory::{exceeds, standing_max_memory};
use crate::plan::topology::Member;

/// The shards that a message names.
const NAMED_MAX: usize = 8;

impl Role<'_, '_> {
    pub(super) fn promotion_risk(&self, status: &StandbyStatus) -> Option<String> {
        let serving = || self.topology.owners().filter(|member| member.is_serving_primary());
        let shards_where = |holds: &dyn Fn(&Member<'_>) -> bool| -> BTreeSet<u16> {
            serving().filter(|member| holds(member)).map(|member| member.pod.shard).collect()
        };
        let served = shards_where(&|_| true);
        let all = self.observed.stateful_sets.iter().map(|set| set.shard);
        let missing = all.filter(|shard| !self.topology.is_covered() && !served.contains(shard));
        let incomplete = shards_where(&|member| incomplete_slots_of(member, status) > 0);
        let max = standing_max_memory(self.observed).filter(|max| *max > 0).unwrap_or(u64::MAX);
        // A cache is always a little above its limit.
        let policy = self.cluster.config.live.get("maxmemory-policy");
        let evicts = policy.is_some_and(|policy| policy != "noeviction");
        let is_full = |used| used > max && (!evicts || exceeds(used, max));
        let effect = if evicts { "evict keys" } else { "refuse writes" };
        let full = format!("would {effect}, with more data than maxmemory ({})", in_mebibytes(max));
        let risks = [
            describe(missing.collect(), "would have no primary"),
            describe(incomplete, "would lack keys, or mix old and new ones"),
            describe(shards_where(&|member| is_full(member.state.used_bytes)), &full),
        ];
        risks.into_iter().flatten().reduce(|first, second| format!("{first}; {second}"))
    }
}

fn describe(shards: BTreeSet<u16>, risk: &str) -> Option<String> {
    let named: Vec<String> = shards.iter().take(NAMED_MAX).map(u16::to_string).collect();
    let named = named.join(", ");
    match shards.len() {
        0 => None,
        1 => Some(format!("shard {named} {risk}")),
        2..=NAMED_MAX => Some(format!("shards {named} {risk}")),
        count => Some(format!("shards {named} and {} more {risk}", count - NAMED_MAX)),
    }
}
