//! Carries out a switchover that a user requests with the annotation `holdfast.dev/failover`.
//!
//! Both nodes take part, so no write is lost. Once the pod is primary, the annotation is removed,
//! because it would otherwise undo every later failover. Another annotation keeps the pod's name,
//! so that `spread.rs` does not reverse the request.

use super::step::{FailoverMode, Step};
use super::topology::Member;
use super::waiting::WaitingFor;
use super::{Context, Plan, backup, indexes, open_slots};
use crate::api::{ANNOTATION_CHOSEN, ANNOTATION_FAILOVER};
use crate::resources::parse_pod_name;

pub(super) fn requested_switchover(context: &Context<'_>, plan: &mut Plan) {
    let Some(desired) = &context.cluster.wished_primary else { return };
    let position = parse_pod_name(&context.cluster.name, desired);
    // The pod must not be one that a scale-down of shards or replicas will remove.
    let stays = |(shard, ordinal): (u16, u16)| {
        shard < context.cluster.shards && ordinal < context.pods_per_shard()
    };
    if !position.is_some_and(stays) {
        let message =
            format!("no such pod; correct or remove the annotation {ANNOTATION_FAILOVER}");
        plan.wait(WaitingFor::NoSuchPod, desired, message);
        return;
    }
    let topology = &context.topology;
    let member = topology.members.values().find(|member| member.pod.name == *desired);
    if member.is_some_and(|member| member.primary_id.is_none() && !member.slots.is_empty()) {
        plan.steps.push(note_or_finish(context, desired));
        return;
    }
    if is_busy(plan) {
        let message = "the switchover will start when other operations finish".to_owned();
        plan.wait(WaitingFor::HandOver, desired, message);
        return;
    }
    let successor = member.filter(|member| context.could_be_primary(member));
    let primary = successor.and_then(|successor| topology.members.get(&successor.primary_id?));
    if let Some(why) = primary.and_then(|primary| hold(context, primary, successor)) {
        plan.wait(WaitingFor::HandOver, desired, why);
        return;
    }
    if let Some(build) = successor.and_then(|successor| indexes::unfinished(context, successor)) {
        return plan.wait(WaitingFor::Sync, desired, format!("the switchover waits while {build}"));
    }
    match (successor, primary.filter(|primary| primary.is_serving_primary())) {
        (_, Some(primary)) if primary.slots.is_empty() => {
            let message = "the switchover will start when the shard has slots".to_owned();
            plan.wait(WaitingFor::Rebalance, desired, message);
        }
        (Some(successor), Some(primary)) => plan.steps.push(Step::Failover {
            on: successor.address(),
            primary_id: primary.id,
            mode: FailoverMode::Graceful,
            proof: None,
        }),
        _ => {
            let obstacle = member.and_then(|member| context.what_prevents_promotion(member));
            let (reason, why) =
                obstacle.unwrap_or((WaitingFor::Sync, "both nodes must be serving"));
            plan.wait(reason, desired, format!("the pod cannot become primary yet: {why}"));
        }
    }
}

/// Why a switchover of this primary must wait, unless it is urgent.
pub(super) fn hold(
    context: &Context<'_>,
    primary: &Member<'_>,
    successor: Option<&Member<'_>>,
) -> Option<String> {
    open_slots::holds_switchover(context, primary)
        .or_else(|| backup::holds_switchover(context, successor?))
}

/// Records the choice before it removes the request, so that a crash in between loses neither.
fn note_or_finish(context: &Context<'_>, desired: &String) -> Step {
    let chosen = &context.cluster.chosen_primaries;
    if chosen.contains(desired) {
        return Step::Annotate { name: ANNOTATION_FAILOVER, value: None };
    }
    let is_primary = |pod: &&String| {
        let members = context.topology.members.values();
        members.filter(|member| !member.slots.is_empty()).any(|member| member.pod.name == **pod)
    };
    let mut kept: Vec<&str> = chosen.iter().filter(is_primary).map(String::as_str).collect();
    kept.push(desired);
    Step::Annotate { name: ANNOTATION_CHOSEN, value: Some(kept.join(",")) }
}

/// Whether the plan changes roles, migrates slots or deletes pods.
pub(super) fn is_busy(plan: &Plan) -> bool {
    let changes = |step: &Step| {
        matches!(
            step,
            Step::Failover { .. }
                | Step::DeclareDead { .. }
                | Step::DeletePod { .. }
                | Step::Replicate { .. }
                | Step::MigrateSlots { .. }
        )
    };
    let moves = [WaitingFor::Migration, WaitingFor::Election, WaitingFor::HandOver];
    plan.steps.iter().any(changes)
        || plan.waiting_on.iter().any(|waiting| moves.contains(&waiting.reason))
}
