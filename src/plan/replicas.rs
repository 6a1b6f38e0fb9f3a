//! Makes every other node of a shard replicate its primary, and changes the number of replicas.
//!
//! Scaling down never removes the primary or the last synced copy. A primary in a pod that is to be
//! removed switches over first. A node that restarted empty is treated as a new replica. A node
//! that holds keys or slots of its own is never made a replica. Keys that have lost their
//! nodes.conf are given up once another node serves the shard.

use super::step::{FailoverMode, Step};
use super::storage::stateful_sets::former_pods;
use super::topology::{Leader, Member};
use super::waiting::WaitingFor;
use super::{Context, Plan, indexes, slots, switchover};
use crate::resources::shard_name;

pub(super) fn replicas(context: &Context<'_>, plan: &mut Plan) {
    let mut shards = context.kept_shards.clone();
    shards.extend(context.topology.members.values().map(|member| member.pod.shard));
    for shard in shards {
        let Leader::Member(leader) = context.topology.leader(shard) else { continue };
        // At formation, the node that gets the slots is the primary. Until then none replicates.
        let is_born = context.observed.carried.formed || !leader.slots.is_empty();
        if !leader.is_serving_primary() || !is_born || leader.state.has_orphaned_data() {
            continue;
        }
        // Lost slots may be going to another node, in a step that waits for its record.
        let mut receivers = plan.steps.iter().filter_map(|step| match step {
            Step::AddSlots { on, .. } => context.topology.members.get(&on.node_id),
            _ => None,
        });
        if leader.slots.is_empty()
            && receivers.any(|it| it.pod.shard == shard && it.id != leader.id)
        {
            continue;
        }
        for member in context.topology.shard_members(shard) {
            if member.id != leader.id && member.is_ready() && member.slots.is_empty() {
                follow(context, member, leader, plan);
            }
        }
    }
}

fn follow(context: &Context<'_>, member: &Member<'_>, leader: &Member<'_>, plan: &mut Plan) {
    let pod = &member.pod.name;
    if member.primary_id == Some(leader.id) {
        if !member.is_synced() {
            plan.wait(
                WaitingFor::Sync,
                pod,
                format!("the replica is not in sync with {} yet", leader.pod.name),
            );
        }
        return;
    }
    let may_follow = match member.primary_id {
        Some(other) => !owns_slots(context, other),
        None if member.state.has_orphaned_data() => {
            !leader.slots.is_empty() && leader.copies() != Some(0)
        }
        None => member.is_empty(),
    };
    if !may_follow {
        let message = match member.primary_id {
            Some(other) => format!("the node replicates {other}, which owns slots"),
            None => format!(
                "the node has keys of its own and cannot become a replica of {}",
                leader.pod.name
            ),
        };
        plan.wait(WaitingFor::Sync, pod, message);
    } else if member.peers.contains_key(&leader.id) {
        plan.steps.push(Step::Replicate { on: member.address(), primary_id: leader.id });
    } else {
        plan.wait(WaitingFor::Join, pod, format!("the node has not met {} yet", leader.pod.name));
    }
}

fn owns_slots(context: &Context<'_>, id: holdfast_wire::id::NodeId) -> bool {
    let topology = &context.topology;
    topology.members.get(&id).is_some_and(|member| !member.slots.is_empty())
        || topology.heard.get(&id).is_some_and(|heard| !heard.slots.is_empty())
}

/// The number of pods that a shard's StatefulSet should have now. It decreases only once the
/// remaining pods are in sync.
pub(super) fn desired_pods(context: &Context<'_>, shard: u16, plan: &mut Plan) -> u16 {
    if let Some(pods) = super::hibernation::pods_while_waking(context, shard) {
        return pods;
    }
    let desired = context.pods_per_shard();
    // Recreate the pod of a slot owner that was removed too early, so that it finds its volume.
    let owners = context.topology.heard.values().filter(|heard| !heard.slots.is_empty());
    let positions =
        owners.filter_map(|heard| heard.position).filter(|position| position.0 == shard);
    let missed = positions.map(|(_, ordinal)| ordinal + 1).max().unwrap_or_default();
    let missed = missed.max(context.pods_with_kept_volumes(shard));
    let existing = context.stateful_set(shard).map(|set| set.replicas);
    let existing = existing.or(former_pods(context, shard)).unwrap_or(desired).max(missed);
    if existing <= desired && shard < context.cluster.shards {
        return desired;
    }
    // A shard being removed keeps its pods until it is drained, and gets no new ones. The exception
    // is one replica to switch over to, when an update must make room first.
    let is_outdated = || context.pod(shard, 0).is_some_and(|pod| pod.revision != context.revision);
    if existing == 1 && desired > 1 && is_outdated() && !slots::has_room(context) {
        return 2;
    }
    if shard >= context.cluster.shards || missed > desired {
        return existing;
    }
    match what_keeps_from_shrinking(context, shard, desired, plan) {
        None => desired,
        Some((reason, message)) => {
            plan.wait(reason, &shard_name(&context.cluster.name, shard), message);
            existing
        }
    }
}

fn what_keeps_from_shrinking(
    context: &Context<'_>,
    shard: u16,
    desired: u16,
    plan: &mut Plan,
) -> Option<(WaitingFor, String)> {
    if let Some(pod) = context.fenced_from(shard, desired) {
        let message = format!("{} is fenced; unfence it so that it can be removed", pod.name);
        return Some((WaitingFor::Fenced, message));
    }
    let Leader::Member(leader) = context.topology.leader(shard) else {
        return Some((
            WaitingFor::SilentNode,
            "waiting for the primary to respond before removing replicas".to_owned(),
        ));
    };
    let stays = |member: &&&Member<'_>| member.pod.ordinal < desired;
    let members = context.topology.shard_members(shard);
    let build = members.iter().filter(stays).find_map(|one| indexes::unfinished(context, one));
    if let Some(build) = build {
        return Some((WaitingFor::Sync, format!("no pod is removed while {build}")));
    }
    if leader.pod.ordinal >= desired {
        let successor = members.iter().filter(stays).find(|member| {
            member.primary_id == Some(leader.id) && context.could_be_primary(member)
        });
        let Some(successor) = successor.filter(|_| leader.is_serving_primary()) else {
            let message = "the primary's pod is to be removed, but no remaining replica is ready \
                           for a switchover";
            return Some((WaitingFor::Sync, message.to_owned()));
        };
        if leader.slots.is_empty() {
            let message = "the primary's pod is to be removed, but it cannot switch over until the \
                           shard has slots";
            return Some((WaitingFor::Rebalance, message.to_owned()));
        }
        if let Some(message) = switchover::hold(context, leader, Some(successor)) {
            return Some((WaitingFor::HandOver, message));
        }
        plan.steps.push(Step::Failover {
            on: successor.address(),
            primary_id: leader.id,
            mode: FailoverMode::Graceful,
            proof: None,
        });
        let message = format!("{} is taking over from {}", successor.pod.name, leader.pod.name);
        return Some((WaitingFor::HandOver, message));
    }
    if let Some(wait) = super::durability::what_keeps_replicas(context, leader) {
        return Some(wait);
    }
    let complete = members.iter().filter(stays).filter(|member| {
        member.id == leader.id || member.primary_id == Some(leader.id) && member.is_synced()
    });
    (complete.count() < usize::from(desired)).then(|| {
        (
            WaitingFor::Sync,
            "waiting for the remaining replicas to sync before removing the others".to_owned(),
        )
    })
}
