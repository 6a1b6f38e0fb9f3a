//! Removes surplus shards and volumes, once they are proven empty.
//!
//! A shard is removed when, in a single observation, each of its nodes reports no slots, keys or
//! migrations, no other node disagrees, and the remaining shards serve every slot. A pod need not
//! report if it never ran, or if it is missing or cannot start and no member knows its node.
//!
//! A volume is deleted by name and uid after its pod, if the retention policy says so. A volume
//! older than the `RedisCluster` is never deleted, because it may hold the only data of an earlier
//! cluster.

use super::adoption::is_left_out;
use super::step::Step;
use super::storage::stateful_sets::orphans;
use super::waiting::WaitingFor;
use super::{Context, Plan};
use crate::api::RetentionPolicy;
use crate::facts::{PodFact, StatefulSetFact, VolumeFact};

pub(super) fn scale_in(context: &Context<'_>, plan: &mut Plan) {
    for set in &context.observed.stateful_sets {
        if context.kept_shards.contains(&set.shard) {
            continue;
        }
        if set.deleting {
            let message = "the shard's StatefulSet is being deleted".to_owned();
            plan.wait(WaitingFor::Deletion, &set.name, message);
            continue;
        }
        if let Some(pod) = context.fenced_from(set.shard, 0) {
            let message = format!("{} is fenced; unfence it so that it can be removed", pod.name);
            plan.wait(WaitingFor::Fenced, &set.name, message);
            continue;
        }
        match what_keeps_from_deleting(context, set) {
            None => plan
                .steps
                .push(Step::DeleteStatefulSet { name: set.name.clone(), uid: set.uid.clone() }),
            Some(message) => plan.wait(WaitingFor::Drained, &set.name, message),
        }
    }
    // The shard was removed from the spec while its StatefulSet was being recreated.
    for pod in orphans(context.observed).filter(|_| context.storage.status.replacing) {
        if context.kept_shards.contains(&pod.shard) {
            continue;
        }
        let may_go = context.is_covered_by_desired_shards() && !context.is_fenced(pod);
        if may_go && is_empty(context, pod) {
            plan.steps.push(super::rollout::delete(pod, "its shard was removed"));
        } else {
            plan.wait(WaitingFor::Drained, &pod.name, "it is not confirmed empty yet".to_owned());
        }
    }
    for volume in &context.observed.volumes {
        if is_left_over(context, volume) {
            let (name, uid) = (volume.name.clone(), volume.uid.clone());
            plan.steps.push(Step::DeleteVolume { name, uid });
        }
    }
}

fn what_keeps_from_deleting(context: &Context<'_>, set: &StatefulSetFact) -> Option<String> {
    if !context.is_covered_by_desired_shards() {
        return Some(
            "the shard will be removed when the remaining shards serve all slots".to_owned(),
        );
    }
    for ordinal in 0..set.replicas {
        let Some(pod) = context.pod(set.shard, ordinal) else {
            if is_vacant(context, set.shard, ordinal) {
                continue;
            }
            return Some(format!(
                "pod {ordinal} of the shard is missing, so it cannot be confirmed empty"
            ));
        };
        if !is_empty(context, pod) {
            return Some(format!("{} is not confirmed empty yet", pod.name));
        }
    }
    None
}

fn is_empty(context: &Context<'_>, pod: &PodFact) -> bool {
    match context.member_at(pod.shard, pod.ordinal) {
        // It reports its keys and its open slots only when it has loaded them.
        Some(member) if member.is_loading() => false,
        Some(member) => member.is_empty() && nobody_believes_in(context, member.id),
        None => never_ran(pod) || never_joined(context, pod) || is_left_out(context, pod),
    }
}

/// Whether no primary is known to have run in this missing pod. A quota may block it forever.
fn is_vacant(context: &Context<'_>, shard: u16, ordinal: u16) -> bool {
    let mut primaries = context.topology.heard.values().filter(|heard| heard.primary_id.is_none());
    primaries.all(|heard| heard.position.is_some_and(|position| position != (shard, ordinal)))
}

fn nobody_believes_in(context: &Context<'_>, id: holdfast_wire::id::NodeId) -> bool {
    context
        .topology
        .members
        .values()
        .all(|member| member.peers.get(&id).is_none_or(|peer| peer.slots.is_empty()))
}

/// Whether no process ever ran in this pod. If so, it holds nothing that the slot owners lack.
pub(super) fn never_ran(pod: &PodFact) -> bool {
    pod.container.running_id.is_empty()
        && pod.container.ended.is_none()
        && pod.container.restarts == 0
        && pod.incarnation.is_none()
}

/// Whether its container cannot start, and no member knows a node that could be in its shard.
fn never_joined(context: &Context<'_>, pod: &PodFact) -> bool {
    let mut heard = context.topology.heard.values();
    pod.container.running_id.is_empty()
        && !pod.container.waiting_reason.is_empty()
        && heard.all(|heard| heard.shard.is_some_and(|shard| shard != pod.shard))
}

fn is_left_over(context: &Context<'_>, volume: &VolumeFact) -> bool {
    let Some(storage) = &context.cluster.storage else { return false };
    let is_needed = context.kept_shards.contains(&volume.shard)
        && volume.ordinal < context.pods_of_shard(volume.shard)
        || context.will_have_pod(volume.shard, volume.ordinal);
    let no_set_is_deleting = context.stateful_set(volume.shard).is_none_or(|set| !set.deleting);
    let pod_is_gone = context.pod(volume.shard, volume.ordinal).is_none();
    // Never delete the volume of a node that members report as a slot owner.
    let is_claimed = context.topology.heard.values().any(|heard| {
        !heard.slots.is_empty() && heard.position == Some((volume.shard, volume.ordinal))
    });
    storage.retention.when_scaled == RetentionPolicy::Delete
        && !volume.deleting
        && volume.created_at_ms >= context.observed.created_at_ms
        && !is_needed
        && no_set_is_deleting
        && pod_is_gone
        && !is_claimed
        && !super::durability::needs_other_volumes(context, volume.shard)
        && context.observed.carried.formed
        && context.is_covered_by_desired_shards()
}
