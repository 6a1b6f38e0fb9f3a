//! Decides whether a node that does not serve is dead, and with what certainty.
//!
//! - Unknown: the node is only silent.
//! - Evidence: Kubernetes reports that the container has exited or the pod is gone. This is enough
//!   to notify the nodes, which decide by majority.
//! - Proof: this process can no longer run. This is enough to act where no majority can decide.
//!
//! ```text
//!   the kubelet reports that the container exited      proof
//!   the pod is gone without a container status         evidence (force deletion)
//!     and its successor on the same Kubernetes node
//!     has answered for longer than the grace period    proof
//!   the Node is gone, or tainted out-of-service        proof
//!   the node id answers with a newer boot id           proof, for the older incarnation
//!   the node reports a restart without its data        proof, for its data
//!   another node has long run under its pod's name     proof, where `failover.rs` accepts it
//! ```
//!
//! An exited container never runs again, so the kubelet's report does not expire (ADR 5). But a
//! proof covers one incarnation. The node may serve again if a later container of the same pod name
//! runs without answering, or if members are connected to a later process. Then nothing is proven.
//!
//! Neither a name nor an IP address shows that a node ran in a pod: a replacement can get both
//! while the process of a force-deleted pod runs on. Without history, the role label shows it.

use holdfast_wire::id::NodeId;
use holdfast_wire::state::NodeState;

use super::presence::has_part;
use super::step::Proof;
use super::topology::{ReportedNode, Topology};
use crate::facts::{EndedContainer, NodeView, Observed, PodFact};
use crate::resources::GRACE_SECONDS;

/// Time for the kubelet and the kernel to kill a container after its grace period.
const KILL_MS: u64 = 15_000;

/// How long a node whose pod is gone must be disconnected from all members to count as gone.
const UNHEARD_MS: u64 = 10_000;

/// What is known of a node that does not serve.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Liveness {
    /// The evidence that it is dead, as a sentence. `None` if there is none.
    pub(super) evidence: Option<String>,
    /// The proof that it is dead, if any.
    pub(super) proof: Option<Proof>,
    /// The boot id of the incarnation in question; empty when it was never learned.
    pub(super) boot_id: String,
    /// Milliseconds for which it has not served, as far as the operator remembers.
    pub(super) for_ms: u64,
}

/// The liveness of a node that members report but that did not respond.
pub(super) fn liveness_of(
    heard: &ReportedNode,
    topology: &Topology<'_>,
    observed: &Observed,
) -> Liveness {
    let remembered =
        observed.pods.iter().chain(&observed.departed).find(|pod| ran_in(pod, heard.id));
    if let Some(pod) = remembered {
        return by_its_pod(pod, heard, topology, observed);
    }
    // The operator has never reached it, so only its announced hostname identifies its pod.
    let unknown =
        Liveness { evidence: None, proof: None, boot_id: heard.boot_id.clone(), for_ms: 0 };
    let Some(position) = heard.position else { return unknown };
    let here = observed.pods.iter().find(|pod| (pod.shard, pod.ordinal) == position);
    match here {
        None => {
            let evidence = Some("its pod is gone".to_owned());
            Liveness { evidence, ..unknown }
        }
        Some(pod) if topology.members.values().any(|member| member.pod.uid == pod.uid) => {
            let evidence = Some(format!("{} now runs a different node", pod.name));
            // It ran in an earlier container of this pod, and nodes.conf was lost. Members forget
            // an address at which a different node answers.
            let ran_here =
                had_role(pod) && heard.addresses.iter().all(|ip| ip.is_empty() || *ip == pod.ip);
            let ended = pod.container.ended.as_ref().filter(|_| ran_here && !heard.connected);
            let has_its_volume = pod.view.state().is_some_and(NodeState::has_orphaned_data);
            let by_volume = || replaced(heard, topology, observed).filter(|_| has_its_volume);
            let proof = ended.map(container_proof).or_else(by_volume);
            Liveness { evidence, proof, for_ms: answering_for_ms(pod), ..unknown }
        }
        Some(pod) if pod.container.running_id.is_empty() && pod.container.ended.is_some() => {
            let liveness = by_its_pod(pod, heard, topology, observed);
            Liveness { proof: liveness.proof.filter(|_| had_role(pod)), ..liveness }
        }
        // An operator that died with the Kubernetes node has lost its history.
        Some(pod)
            if kube_node_proof(pod, observed).is_some()
                && had_role(pod)
                && heard.addresses.iter().eq([&pod.ip]) =>
        {
            by_its_pod(pod, heard, topology, observed)
        }
        Some(pod) => Liveness { for_ms: silent_for_ms(pod), ..unknown },
    }
}

/// Whether an operator has seen a role in this pod, other than that of a node that answers now.
/// A new node gets no role while its shard's slots have a silent owner.
fn had_role(pod: &PodFact) -> bool {
    matches!(pod.role_label.as_str(), "primary" | "replica")
        && !pod.view.state().is_some_and(has_part)
}

/// How long the pod's process may run after its deletion. A grace period below the default does not
/// shorten a proof, because a deletion can ask for a longer one.
fn grace_ms(pod: &PodFact) -> u64 {
    pod.grace_seconds.max(GRACE_SECONDS).saturating_mul(1000)
}

fn ran_in(pod: &PodFact, id: NodeId) -> bool {
    pod.incarnation.as_ref().is_some_and(|incarnation| incarnation.node_id == id)
}

fn silent_for_ms(pod: &PodFact) -> u64 {
    match pod.view {
        NodeView::Silent { for_ms } => for_ms,
        NodeView::NotAsked | NodeView::Answered { .. } => 0,
    }
}

fn answering_for_ms(pod: &PodFact) -> u64 {
    match pod.view {
        NodeView::Answered { for_ms, .. } => for_ms,
        NodeView::NotAsked | NodeView::Silent { .. } => 0,
    }
}

fn by_its_pod(
    pod: &PodFact,
    heard: &ReportedNode,
    topology: &Topology<'_>,
    observed: &Observed,
) -> Liveness {
    let is_departed = observed.departed.iter().any(|departed| departed.uid == pod.uid);
    let incarnation =
        pod.incarnation.as_ref().filter(|incarnation| incarnation.node_id == heard.id);
    let container_id = incarnation
        .map(|incarnation| incarnation.container_id.as_str())
        .filter(|id| !id.is_empty());
    // If the incarnation's container is unknown, the last exited container counts only while no
    // container is running.
    let ended = pod.container.ended.as_ref().filter(|ended| match container_id {
        Some(id) => ended.id == id,
        None => pod.container.running_id.is_empty(),
    });
    let evidence = match (ended, is_departed) {
        (Some(_), _) => Some(format!("its container in {} has exited", pod.name)),
        (None, true) => Some(format!("its pod {} is gone", pod.name)),
        (None, false) => None,
    };
    let boot_id = incarnation.map_or(&heard.boot_id, |incarnation| &incarnation.boot_id).clone();
    let is_back = runs_again(heard, &boot_id, silent_for_ms(pod), topology);
    let proof = kube_node_proof(pod, observed)
        .or_else(|| ended.filter(|_| !is_back).map(container_proof))
        .filter(|_| !may_have_restarted(pod, observed))
        .or_else(|| outlived(pod, observed).filter(|_| is_departed));
    let evidence = evidence
        .or_else(|| proof.as_ref().map(|_| format!("Kubernetes node {} is down", pod.machine)));
    Liveness { evidence, proof, boot_id, for_ms: silent_for_ms(pod) }
}

fn kube_node_proof(pod: &PodFact, observed: &Observed) -> Option<Proof> {
    let kube_node = observed.machines.get(&pod.machine)?;
    if !kube_node.exists {
        return Some(Proof::MachineGone { machine: pod.machine.clone() });
    }
    kube_node.out_of_service.then(|| Proof::MachineOutOfService { machine: pod.machine.clone() })
}

fn container_proof(ended: &EndedContainer) -> Proof {
    Proof::ContainerEnded { container_id: ended.id.clone() }
}

/// Proof that the pod is gone and its successor has responded on the same Kubernetes node for
/// longer than a process can outlive its pod. The kubelet sees pod events in order, so it saw the
/// deletion before it started the successor, and kills the old process after the grace period.
fn outlived(pod: &PodFact, observed: &Observed) -> Option<Proof> {
    let successor = observed.pods.iter().find(|now| {
        now.name == pod.name
            && now.uid != pod.uid
            && !pod.machine.is_empty()
            && now.machine == pod.machine
            && answering_for_ms(now) >= grace_ms(pod) + KILL_MS
    })?;
    Some(Proof::Replaced { pod: successor.name.clone() })
}

/// Whether a later incarnation of the node may already be serving, in this pod or its replacement,
/// unreachable only for the operator.
fn may_have_restarted(pod: &PodFact, observed: &Observed) -> bool {
    observed.pods.iter().any(|now| {
        (now.shard, now.ordinal) == (pod.shard, pod.ordinal)
            && !matches!(now.view, NodeView::Answered { .. })
            && !now.container.running_id.is_empty()
            && kube_node_proof(now, observed).is_none()
    })
}

/// Members are connected to a later process of the node. The kubelet can report a new pod's
/// container and address seconds after its process has begun to serve.
fn runs_again(
    heard: &ReportedNode,
    boot_id: &str,
    silent_ms: u64,
    topology: &Topology<'_>,
) -> bool {
    let is_other_process = !heard.boot_id.is_empty() && heard.boot_id != boot_id;
    // A replica that was up before the silence began may still report a dead link as up.
    let mut replicas = topology.replicas_of(heard.id);
    heard.connected && is_other_process
        || replicas.any(|replica| replica.state.link_up && replica.for_ms < silent_ms)
}

/// Proof that another node has long been running under this node's pod name. The data then went
/// with the pod or its claim, or to that node, so only its last clients matter. While a member is
/// still connected to it, the wait covers the longest time that a process can outlive its pod.
pub(super) fn replaced(
    heard: &ReportedNode,
    topology: &Topology<'_>,
    observed: &Observed,
) -> Option<Proof> {
    let position = heard.position?;
    let successor = topology
        .members
        .values()
        .find(|member| (member.pod.shard, member.pod.ordinal) == position)?;
    // The former pod may be unknown, and its grace period is then most likely that of another.
    let grace_ms = observed.pods.iter().chain(&observed.departed).map(grace_ms).max()?;
    let long = if heard.connected { grace_ms.saturating_mul(2) } else { UNHEARD_MS };
    (successor.for_ms >= long).then(|| Proof::Replaced { pod: successor.pod.name.clone() })
}
