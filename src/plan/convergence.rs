//! Checks that all nodes agree on the desired topology (invariant S7).
//!
//! `Ready` depends on what every node reports about itself and all others in one observation, and
//! not on what the operator has done.

use holdfast_wire::slot::{SLOTS, SlotSet};
use holdfast_wire::state::{BootState, PeerState};

use super::topology::{Member, Topology};
use super::waiting::ALLOWS_READY;
use super::{Plan, ResizeStage, Step, Waiting};
use crate::facts::{Observed, building, describe_build};
use crate::resources::{Kind, pod_name};
use crate::validate::ValidatedCluster;

pub(crate) const DISK_REMEDY: &str = "raise spec.storage.size or delete keys";

/// Why the cluster has not converged, apart from its initial data, its role and its gateway.
pub(crate) fn difference(
    cluster: &ValidatedCluster,
    observed: &Observed,
    topology: &Topology<'_>,
    plan: &Plan,
    failed: &[(Step, String)],
) -> Option<String> {
    let matters = |waiting: &&Waiting| !ALLOWS_READY.contains(&waiting.reason);
    let is_pending = |step: &&Step| match step {
        Step::RefreshMounts { .. } | Step::ApplyConnection(_) => false,
        Step::Apply(object) => object.kind != Kind::Secret,
        Step::Resize(resize) => resize.stage != ResizeStage::Record,
        _ => !step.has_own_condition(),
    };
    let failure = |(step, why): &(Step, String)| format!("failed to {step}: {why}");
    let is_apply = |(step, _): &&(Step, String)| matches!(step, Step::Apply(_));
    let is_about_nodes = |(step, _): &&(Step, String)| !step.has_own_condition();
    // A cause says more than the missing pods and slots that follow from it.
    (observed.obstacles.first().map(ToString::to_string))
        .or_else(|| failed.iter().find(is_apply).map(failure))
        .or_else(|| disk_fault(topology, |_| true))
        .or_else(|| first_difference(cluster, observed, topology))
        .or_else(|| plan.waiting_on.iter().find(matters).map(ToString::to_string))
        .or_else(|| cluster.durability.pending.clone())
        .or_else(|| lack_of_copies(topology).map(|(_, message)| message))
        .or_else(|| failed.iter().find(is_about_nodes).map(failure))
        .or_else(|| plan.steps.iter().find(is_pending).map(|step| format!("next: {step}")))
}

/// The first of these nodes that cannot write to its disk, with the error and the remedy.
pub(crate) fn disk_fault(
    topology: &Topology<'_>,
    counts: impl Fn(&Member<'_>) -> bool,
) -> Option<String> {
    let failing = topology.members.values().filter(|member| !member.state.disk_fault.is_empty());
    let member = failing.filter(|member| counts(member)).min_by_key(|member| &member.pod.name)?;
    let (pod, fault) = (&member.pod.name, &member.state.disk_fault);
    Some(format!("{pod} {fault}. If its volume is full, {DISK_REMEDY}"))
}

/// Why a primary with an in-sync set does not accept writes, and the copies that it has.
pub(crate) fn lack_of_copies(topology: &Topology<'_>) -> Option<(u32, String)> {
    topology.owners().find_map(|primary| {
        let (name, needed) = (&primary.pod.name, primary.min_copies());
        let copies = primary.copies().filter(|copies| *copies < needed)?;
        if copies == 0 {
            let message = format!("{name} does not serve until it is confirmed as the primary");
            return Some((copies, message));
        }
        let message = format!(
            "writes to {name} fail with NOREPLICAS: it has {copies} of the {needed} in-sync copies \
             that it needs. Bring its replicas back, or lower spec.durability.minCopies"
        );
        Some((copies, message))
    })
}

/// The first difference between the nodes and the spec, or among the nodes.
fn first_difference(
    cluster: &ValidatedCluster,
    observed: &Observed,
    topology: &Topology<'_>,
) -> Option<String> {
    for shard in 0..cluster.shards {
        if let Some(difference) = shard_differs(cluster, topology, shard) {
            return Some(difference);
        }
    }
    let desired = usize::from(cluster.shards) * (usize::from(cluster.replicas_per_shard) + 1);
    if observed.pods.len() != desired || topology.members.len() != desired {
        return Some(format!("there are {} pods, but {desired} are desired", observed.pods.len()));
    }
    topology.members.values().find_map(|member| view_differs(topology, member))
}

fn shard_differs(
    cluster: &ValidatedCluster,
    topology: &Topology<'_>,
    shard: u16,
) -> Option<String> {
    let members = topology.shard_members(shard);
    for ordinal in 0..=cluster.replicas_per_shard {
        let name = pod_name(&cluster.name, shard, ordinal);
        let Some(member) = members.iter().find(|member| member.pod.ordinal == ordinal) else {
            return Some(format!("the node in {name} does not respond"));
        };
        if member.state.boot != BootState::Ready || !member.pod.ready || member.pod.deleting {
            let build = building(member.state).filter(|_| member.primary_id.is_some());
            let why = build.map_or_else(|| "is not ready".to_owned(), describe_build);
            return Some(format!("{name} {why}"));
        }
    }
    let (owners, others): (Vec<&Member<'_>>, Vec<&Member<'_>>) =
        members.iter().copied().partition(|member| !member.slots.is_empty());
    let [owner] = owners.as_slice() else {
        return Some(format!("shard {shard} has {} primaries with slots", owners.len()));
    };
    let astray =
        others.iter().find(|member| member.primary_id != Some(owner.id) || !member.is_synced())?;
    Some(format!("{} is not in sync with {}", astray.pod.name, owner.pod.name))
}

fn view_differs(topology: &Topology<'_>, member: &Member<'_>) -> Option<String> {
    let name = &member.pod.name;
    if !member.state.cluster_ok || member.state.slots_assigned != SLOTS {
        return Some(format!("{name} does not report cluster_state:ok with all slots assigned"));
    }
    // Both are sorted by ID.
    let others = || topology.members.values().filter(|other| other.id != member.id);
    if !member.knows_all && !others().map(|other| &other.id).eq(member.peers.listed.keys()) {
        let (known, all) = (member.peers.listed.len() + 1, topology.members.len());
        return Some(format!("{name} knows {known} nodes, but the cluster has {all}"));
    }
    let mut views = others().zip(member.peers.listed.values());
    let (other, _) = views.find(|(other, peer)| !is_seen_right(other, peer))?;
    Some(format!("{name} has an outdated view of {}", other.pod.name))
}

fn is_seen_right(member: &Member<'_>, peer: &PeerState) -> bool {
    let same_slots = peer.slots == member.state.slots
        || SlotSet::from_ranges(&peer.slots) == SlotSet::from_ranges(&member.state.slots);
    !peer.fail
        && !peer.pfail
        && !peer.lame
        && peer.connected
        && peer.role == member.state.role
        && peer.primary_id == member.state.primary_id
        && same_slots
}
