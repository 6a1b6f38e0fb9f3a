//! Replaces the pods of a Kubernetes node that is gone, so that their shards regain redundancy.
//!
//! ```text
//!   the pod is still bound to the Kubernetes node       force-delete it
//!   its successor is Pending on a local volume there    delete the claim
//!   the successor is Pending without a claim            label it, so that it gets a new claim
//! ```
//!
//! Both deletions wait for the grace period, and need another pod that serves the shard. They
//! never apply to a slot owner, so they need no proof of death. The claim is deleted only under an
//! unscheduled pod, which does not hold it back (ADR 34).

use k8s_openapi::jiff::Timestamp;

use super::durability::may_have_unannounced_slots;
use super::step::Step;
use super::storage::claims::has_data_on_disk;
use super::topology::Leader;
use super::waiting::WaitingFor;
use super::{Context, Plan};
use crate::api::LostNodePolicy;
use crate::facts::{LostHost, PodFact, VolumeFact};

/// The schema's minimum, which also holds for an object that got past an older CRD.
const GRACE_SECONDS_MIN: u32 = 10;

/// A StatefulSet creates a pod's claim first, but the watches can report them in either order.
const CLAIM_DELAY_MS: i64 = 2500;

pub(super) fn replace_lost_pods(context: &Context<'_>, plan: &mut Plan) {
    let observed = context.observed;
    for pod in observed.pods.iter().filter(|pod| pod.view.state().is_none()) {
        let claim = observed.claim_of(pod);
        if let Some(host) = observed.lost_host(pod) {
            replace(context, pod, &host, plan);
        } else if claim.is_some_and(|claim| claim.deleting) {
            release_claim(context, pod, plan);
        } else if let Some(claim) = claim {
            report_conflict(context, pod, claim, plan);
        } else if context.cluster.storage.is_some() {
            request_claim(context, pod, plan);
        }
    }
}

fn replace(context: &Context<'_>, pod: &PodFact, host: &LostHost<'_>, plan: &mut Plan) {
    let placement = &context.observed.placement;
    let is_local = |claim: &&VolumeFact| placement.local_volumes.contains_key(&claim.uid);
    let claim = context.observed.claim_of(pod).filter(is_local);
    let is_scheduled = !pod.machine.is_empty();
    let cause = format!("Kubernetes node {} {}", host.name, host.state);
    let targets = match claim {
        Some(claim) => format!("the pod and its PersistentVolumeClaim {}", claim.name),
        None => "the pod".to_owned(),
    };
    if let Some(obstacle) = obstacle(context, pod, claim) {
        let message = format!("{cause}. The operator does not delete {targets}: {obstacle}");
        return plan.wait(WaitingFor::LostNodeBlocked, &pod.name, message);
    }
    // A new pod or claim that ends up on the same Kubernetes node gets a full grace period.
    let created_at_ms =
        claim.filter(|_| !is_scheduled).map_or(pod.created_at_ms, |claim| claim.created_at_ms);
    let since_ms = placement.history.lost_since_ms(pod, host.name);
    let grace = context.cluster.lost_node.grace_period_seconds.max(GRACE_SECONDS_MIN);
    let due_ms =
        since_ms.unwrap_or(context.observed.at_ms).max(created_at_ms) + i64::from(grace) * 1000;
    let due = Timestamp::from_second(due_ms / 1000).unwrap_or_default();
    let targets = match claim {
        Some(claim) if !is_scheduled => format!("PersistentVolumeClaim {}", claim.name),
        _ => targets,
    };
    let message = format!("{cause}. Unless it returns, the operator deletes {targets} at {due}");
    plan.wait(WaitingFor::LostNode, &pod.name, message);
    if context.observed.at_ms < due_ms {
        return;
    }
    if is_scheduled {
        let (name, uid) = (pod.name.clone(), pod.uid.clone());
        plan.steps.push(Step::ForceDeletePod { name, uid, why: cause });
    } else if let Some(claim) = claim.filter(|claim| !claim.deleting) {
        plan.steps.push(Step::DeleteVolume { name: claim.name.clone(), uid: claim.uid.clone() });
    }
}

/// Why the pod and its local volume must stay, and what the user can do.
fn obstacle(
    context: &Context<'_>,
    pod: &PodFact,
    claim: Option<&VolumeFact>,
) -> Option<&'static str> {
    let (observed, position) = (context.observed, Some((pod.shard, pod.ordinal)));
    let known = || context.topology.heard.values().filter(|heard| heard.position == position);
    // A retained volume that was never adopted may hold the only data of an earlier cluster.
    let is_foreign = |claim: &VolumeFact| {
        claim.created_at_ms < observed.created_at_ms && known().next().is_none()
    };
    Some(if !is_redundant(context, pod) {
        "no other pod is known to have the shard's data. Bring the Kubernetes node back. If it is \
         powered off for good, taint it with node.kubernetes.io/out-of-service"
    } else if claim.is_some() && !is_on_another_volume(context, pod) {
        "the shard's primary has no lasting volume, so this one may be the only copy on disk. \
         Bring the Kubernetes node back, or delete the pod and its claim yourself"
    } else if known().any(|heard| heard.connected) {
        "other nodes are still connected to its process. Check the kubelet"
    } else if context.is_fenced(pod) {
        "the pod is fenced. Run kubectl holdfast unfence"
    } else if context.cluster.lost_node.policy == LostNodePolicy::Wait {
        "spec.failover.lostNode.policy is Wait. Set it to Replace if the Kubernetes node is gone \
         for good"
    } else if observed.placement.finalizing_pods.contains(&pod.uid) {
        "the pod is already deleted, but has a finalizer. Remove the finalizer"
    } else if pod.machine.is_empty() && claim.is_some_and(is_foreign) {
        "the claim was retained from an earlier cluster. If you do not need its data, delete the \
         claim and then the pod"
    } else {
        return None;
    })
}

/// Whether the cluster needs nothing that this pod or its volume holds.
fn is_redundant(context: &Context<'_>, pod: &PodFact) -> bool {
    let topology = &context.topology;
    let mut owners = topology.heard.values().filter(|heard| !heard.slots.is_empty());
    let may_own_slots = owners.any(|heard| heard.shard.is_none_or(|shard| shard == pod.shard));
    let is_served = match topology.leader(pod.shard) {
        Leader::Member(leader) if !leader.slots.is_empty() => {
            leader.is_serving_primary() && leader.is_durable() && !leader.pod.deleting
        }
        // The shard has no slots yet, or none any more.
        _ => topology.is_covered() && !may_have_unannounced_slots(context, pod.shard),
    };
    is_served && !may_own_slots && topology.unowned.is_empty()
}

fn is_on_another_volume(context: &Context<'_>, pod: &PodFact) -> bool {
    match context.topology.leader(pod.shard) {
        Leader::Member(leader) => leader.slots.is_empty() || has_data_on_disk(context, leader),
        _ => true,
    }
}

/// Without access to Node objects, a lost Kubernetes node looks like one under maintenance.
fn report_conflict(context: &Context<'_>, pod: &PodFact, claim: &VolumeFact, plan: &mut Plan) {
    let Some(host) = context.observed.placement.conflicting_volumes.get(&claim.uid) else { return };
    let volume = match host.as_str() {
        "" => "its volume".to_owned(),
        host => format!("its volume, provisioned for Kubernetes node {host}"),
    };
    let remedy = if is_redundant(context, pod) {
        format!(
            "If the volume is gone for good, delete PersistentVolumeClaim {} and then the pod. \
             With the chart's nodeAccess, the operator does this itself",
            claim.name
        )
    } else {
        "Keep its claim: no other pod is known to have the shard's data".to_owned()
    };
    let message = format!("no available Kubernetes node can mount {volume}. {remedy}");
    plan.wait(WaitingFor::LostNodeBlocked, &pod.name, message);
}

/// A pod that was scheduled just as its claim was deleted cannot start, and keeps the claim from
/// going. The scheduler refuses its successor until there is a new claim.
fn release_claim(context: &Context<'_>, pod: &PodFact, plan: &mut Plan) {
    let is_stuck = !pod.machine.is_empty() && pod.ip.is_empty() && !pod.deleting;
    if is_stuck && !context.is_fenced(pod) && is_redundant(context, pod) {
        let why = "it cannot start, because its claim is being deleted";
        plan.steps.push(super::rollout::delete(pod, why));
    }
}

/// A StatefulSet creates the missing claim of a Pending pod, but notices only when a pod changes.
fn request_claim(context: &Context<'_>, pod: &PodFact, plan: &mut Plan) {
    let is_old = context.observed.at_ms - pod.created_at_ms >= CLAIM_DELAY_MS;
    if pod.machine.is_empty() && !pod.deleting && is_old && pod.role_label.is_empty() {
        let (pod, uid) = (pod.name.clone(), pod.uid.clone());
        plan.steps.push(Step::LabelRole { pod, uid, role: "starting" });
    }
}
