//! Reports missing pods and silent nodes, and keeps the pods' role labels current.
//!
//! StatefulSets create the pods and the kubelet starts them, so the operator mostly waits.
//! `failover.rs` handles the slots of a silent node.

use holdfast_wire::state::{BootState, NodeState};

use super::waiting::WaitingFor;
use super::{Context, Plan, Step};
use crate::api::Carried;
use crate::facts::{NodeView, PodFact, building, describe_build};
use crate::resources::pod_name;

/// After this much silence, polling several times a second no longer helps.
const LONG_SILENCE_MS: u64 = 30_000;

/// A scheduled pod usually has its IP address after this long.
const SLOW_START_MS: i64 = 2500;

pub(super) fn presence(context: &Context<'_>, plan: &mut Plan) {
    let carried = &context.observed.carried;
    let now = Carried {
        formed: carried.formed || context.topology.is_covered(),
        node_image: Some(context.cluster.open_image.now.clone()),
        restart: context.cluster.restart_mark(),
        template_version: Some(super::context::template_version(context.observed)),
        storage: context.storage.status.clone(),
        healing_since_ms: carried.healing_since_ms.or(Some(context.observed.at_ms)),
        ..carried.clone()
    };
    if now != *carried {
        plan.steps.push(Step::Record(now));
    }
    for shard in &context.kept_shards {
        for ordinal in 0..context.pods_of_shard(*shard) {
            if context.pod(*shard, ordinal).is_none() {
                let name = pod_name(&context.cluster.name, *shard, ordinal);
                plan.wait(WaitingFor::PodRunning, &name, "the pod does not exist yet".to_owned());
            }
        }
    }
    // `adoption.rs` reports what a node that has not been adopted is waiting for.
    let foreign = &context.topology.foreign;
    let is_outside = |pod: &PodFact| foreign.iter().any(|node| node.pod.uid == pod.uid);
    for pod in context.observed.pods.iter().filter(|pod| pod.deleting || !is_outside(pod)) {
        pod_presence(pod, plan);
    }
}

/// Labels pods that start slowly. A kubelet that requests a pod's claim before the API server has
/// authorized it is refused. It retries after 10 seconds or more, or at once if the pod changes.
pub(super) fn nudge_slow_starts(context: &Context<'_>, plan: &mut Plan) {
    let observed = context.observed;
    for pod in observed.pods.iter().filter(|_| context.cluster.storage.is_some()) {
        let is_starting = !pod.machine.is_empty() && pod.ip.is_empty() && !pod.deleting;
        // This compares two clocks. Skew only makes the label early or late, which is harmless.
        let is_slow = observed.at_ms - pod.created_at_ms >= SLOW_START_MS;
        if is_starting && is_slow && pod.role_label.is_empty() {
            let (pod, uid) = (pod.name.clone(), pod.uid.clone());
            plan.steps.push(Step::LabelRole { pod, uid, role: "starting" });
        }
    }
}

/// Updates the role label, which users and autoscalers select on.
pub(super) fn label_roles(context: &Context<'_>, plan: &mut Plan) {
    for member in context.topology.members.values() {
        // A node with no primary and no slots has no stable role yet.
        let role = match (member.primary_id, member.slots.is_empty()) {
            (Some(_), _) => "replica",
            (None, false) => "primary",
            (None, true) => continue,
        };
        if member.pod.role_label != role && !member.pod.deleting {
            let (pod, uid) = (member.pod.name.clone(), member.pod.uid.clone());
            plan.steps.push(Step::LabelRole { pod, uid, role });
        }
    }
}

fn pod_presence(pod: &PodFact, plan: &mut Plan) {
    let (reason, message) = match &pod.view {
        NodeView::NotAsked if pod.machine.is_empty() => {
            let why = "the pod is not scheduled yet; if this persists, see kubectl describe pod";
            (WaitingFor::PodRunning, why.to_owned())
        }
        NodeView::NotAsked => {
            let why = match pod.container.waiting_reason.as_str() {
                "" => "the pod has no IP address yet".to_owned(),
                reason => format!("the pod has no IP address yet: {reason}"),
            };
            (WaitingFor::PodRunning, why)
        }
        NodeView::Silent { .. } if !pod.container.waiting_reason.is_empty() => {
            let why = format!("the container is not running: {}", pod.container.waiting_reason);
            (WaitingFor::PodRunning, why)
        }
        NodeView::Silent { for_ms } if *for_ms >= LONG_SILENCE_MS => {
            let why = "the node has not responded for more than 30 seconds";
            (WaitingFor::UnreachableNode, why.to_owned())
        }
        NodeView::Silent { .. } if pod.deleting => {
            (WaitingFor::SilentNode, "the pod is terminating".to_owned())
        }
        NodeView::Silent { .. } => (WaitingFor::SilentNode, "the node does not respond".to_owned()),
        NodeView::Answered { state, .. } if state.boot == BootState::Loading => {
            (WaitingFor::Loading, "the node is loading its data".to_owned())
        }
        NodeView::Answered { state, .. } if state.awaits_successor => {
            let why = "the node is stopping, and stays until another pod has the shard's data";
            (WaitingFor::Deletion, why.to_owned())
        }
        NodeView::Answered { .. } if pod.deleting => {
            (WaitingFor::Deletion, "the pod is terminating".to_owned())
        }
        // A node is not expected to be ready until it has slots or a primary.
        NodeView::Answered { state, .. } if !pod.ready && has_part(state) => {
            let message = match building(state).filter(|_| state.slots.is_empty()) {
                Some(search) => format!("the replica {}", describe_build(search)),
                None => "the pod is not ready yet".to_owned(),
            };
            (WaitingFor::PodReady, message)
        }
        NodeView::Answered { .. } => return,
    };
    plan.wait(reason, &pod.name, message);
}

pub(super) fn has_part(state: &NodeState) -> bool {
    !state.slots.is_empty() || !state.primary_id.is_empty()
}
