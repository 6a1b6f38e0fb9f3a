//! Helps a terminating node that waits for another copy of its shard to get one, or ends its wait.
//!
//! A node cannot see whether another pod will come, so it waits for most of its grace period. The
//! nodes of a deleted cluster are released without a plan (`controller/deleted.rs`).

use super::topology::{Leader, Member};
use super::{Context, Plan, Step};
use crate::facts::PodFact;

pub(super) fn terminating(context: &Context<'_>, plan: &mut Plan) {
    let topology = &context.topology;
    let members = topology.members.values().filter(|member| member.state.awaits_successor);
    // No replica follows the node of an earlier cluster.
    let foreign = topology.foreign.iter().filter(|node| node.state.awaits_successor);
    let (released, waiting): (Vec<_>, Vec<_>) = members.partition(|it| waits_in_vain(context, it));
    let released = released.into_iter().chain(foreign);
    plan.steps.extend(released.map(|node| Step::Release { on: node.address() }));
    plan.steps.extend(waiting.into_iter().filter_map(|member| attach(context, member.pod)));
}

/// A recreated StatefulSet adopts no terminating pod. Its controller then fails to create a pod of
/// that name, and skips the higher ordinals, so the replica would never come.
fn attach(context: &Context<'_>, pod: &PodFact) -> Option<Step> {
    let set = context.stateful_set(pod.shard).filter(|set| !set.deleting)?;
    let is_missing = |ordinal| context.pod(pod.shard, ordinal).is_none();
    let is_in_the_way =
        pod.created_at_ms < set.created_at_ms && (pod.ordinal + 1..set.replicas).any(is_missing);
    is_in_the_way.then(|| Step::AttachPod {
        name: pod.name.clone(),
        uid: pod.uid.clone(),
        set: set.name.clone(),
        set_uid: set.uid.clone(),
    })
}

/// Whether another pod serves the shard, or none is to run. A StatefulSet that someone has deleted
/// or scaled down comes back, so only the spec can say the latter.
fn waits_in_vain(context: &Context<'_>, member: &Member<'_>) -> bool {
    let (cluster, shard) = (context.cluster, member.pod.shard);
    let is_served = matches!(context.topology.leader(shard), Leader::Member(primary)
        if primary.id != member.id && super::last_copy::keeps_serving(primary));
    let pods = context.stateful_set(shard).map(|set| set.replicas);
    is_served
        || cluster.replicas_per_shard == 0 && pods <= Some(1)
        || cluster.hibernate && pods == Some(0)
}
