//! Restarts pods that run for an earlier cluster of the same name, so that it can be adopted.
//!
//! A restore from a backup starts pods with the old ConfigMap, and creates the RedisCluster with a
//! new uid. Deleting a RedisCluster without its pods and recreating it has the same result. The
//! cluster gets a new ID all the same, because the original may still be running elsewhere. Once
//! restarted, the nodes stay out, and `adoption.rs` applies its usual checks to their volumes.
//!
//! Clients may already be writing. So the replicas stop first, and no primary is left with a
//! successor that lacks its last writes. A node whose keys would not survive is left to a user.

use holdfast_wire::state::NodeState;

use super::rollout::{delete, template_is_current};
use super::topology::Member;
use super::waiting::WaitingFor;
use super::{Context, Plan};
use crate::api::PersistenceMode;
use crate::facts::PodFact;
use crate::resources::Kind;

pub(super) fn restart_former_pods(context: &Context<'_>, plan: &mut Plan) {
    let foreign = context.topology.foreign.iter();
    let former: Vec<_> = foreign.filter(|node| needs_restart(context, node)).collect();
    if former.is_empty()
        || former.iter().any(|node| what_prevents_restart(context, node).is_some())
        || !context.every_pod_answers()
        || !new_pods_are_ours(context)
    {
        return;
    }
    let serves = |node: &&Member<'_>| !node.state.stays_out && !node.slots.is_empty();
    let (primaries, others): (Vec<_>, Vec<_>) = former.into_iter().partition(serves);
    let next = if others.is_empty() { primaries } else { others };
    let why = "it was created for an earlier RedisCluster of this name";
    plan.steps.extend(next.into_iter().map(|node| delete(node.pod, why)));
}

/// Why the node cannot be adopted in its present pod.
pub(super) fn awaited_restart(
    context: &Context<'_>,
    node: &Member<'_>,
) -> Option<(WaitingFor, String)> {
    if node.state.stays_out && !needs_restart(context, node) {
        return None;
    }
    let cluster = &node.state.cluster_id;
    Some(match what_prevents_restart(context, node) {
        Some((reason, why)) => {
            (reason, format!("the node belongs to cluster {cluster}, and {why}"))
        }
        None => {
            let message = format!(
                "the pod was created for cluster {cluster}, and is restarted when all pods respond"
            );
            (WaitingFor::Deletion, message)
        }
    })
}

/// Whether a pod that predates the cluster is still starting. An init container of the backup tool
/// may be filling its volume, and a replacement would start on half of the files.
pub(super) fn may_be_restoring(context: &Context<'_>, pod: &PodFact) -> bool {
    !context.observed.carried.formed
        && pod.created_at_ms < context.observed.created_at_ms
        && !fails_to_start(pod)
}

/// Whether the kubelet reports an error for the node's container, not just a step of its start.
pub(super) fn fails_to_start(pod: &PodFact) -> bool {
    !matches!(&*pod.container.waiting_reason, "" | "ContainerCreating" | "PodInitializing")
}

/// Why a clean shutdown of this node might not leave all of its keys on its volume.
pub(super) fn what_prevents_saving(state: &NodeState) -> Option<&'static str> {
    if !state.disk_fault.is_empty() {
        Some("it cannot write to its volume")
    } else if state.owes_file {
        Some("its append-only file does not hold its data yet")
    } else {
        state.volume.filter(|volume| volume.rewrite_bytes == 0).map(|_| "it persists no keys")
    }
}

/// An outdated pod that stays out is replaced too. That is free now, and disruptive once it serves.
fn needs_restart(context: &Context<'_>, node: &Member<'_>) -> bool {
    let is_outdated = !context.observed.carried.formed
        && node.pod.revision != context.revision
        && template_is_current(context, node.pod.shard);
    node.state.cluster_id != context.cluster_id.to_string()
        && (!node.state.stays_out || is_outdated)
}

fn what_prevents_restart(context: &Context<'_>, node: &Member<'_>) -> Option<(WaitingFor, String)> {
    if context.is_fenced(node.pod) {
        return Some((WaitingFor::Fenced, "is fenced; unfence it so that it can restart".into()));
    }
    let position = (node.pod.shard, node.pod.ordinal);
    let mut volumes = context.observed.volumes.iter().filter(|volume| !volume.deleting);
    let has_volume = volumes.any(|volume| (volume.shard, volume.ordinal) == position);
    let modes = [Some(context.cluster.persistence.mode), context.cluster.former_mode];
    let has_indexes = node.state.search.indexes > 0;
    let why = if node.state.keys == 0 && (node.slots.is_empty() || !has_indexes) {
        None
    } else if !has_volume || modes.contains(&Some(PersistenceMode::None)) {
        Some("it persists no keys")
    } else if node.primary_id.is_some() {
        None
    } else {
        what_prevents_saving(node.state)
    }?;
    let message = format!(
        "a restart could lose its keys because {why}; if they are not needed, delete the pod"
    );
    Some((WaitingFor::UnsafeStop, message))
}

/// Whether a replacement pod would start with this cluster's ID and template.
fn new_pods_are_ours(context: &Context<'_>) -> bool {
    let id = context.cluster_id.to_string();
    let mut maps = context.observed.objects.iter().filter(|fact| fact.kind == Kind::ConfigMap);
    maps.any(|fact| fact.live["data"].to_string().contains(&id))
        && context.kept_shards.iter().all(|shard| template_is_current(context, *shard))
}
