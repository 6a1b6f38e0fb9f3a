//! Adopts volumes that an earlier cluster of the same name left behind.
//!
//! A node whose volume has another cluster id stays out until the operator adopts it (ADR 17). Its
//! data may be the only copy, or long outdated.
//!
//! 1. While no node of this cluster holds anything, the volumes of one earlier cluster are adopted.
//!    Every pod must have answered first, because there may be volumes of a second one.
//! 2. After that, a node is adopted only if it knows a member or a member knows it. It then rejoins
//!    like any node that was away. Nodes never learn the ids of another cluster's nodes.
//! 3. A node that would win slots from their owner is never adopted, because the owner may have
//!    newer data.
//!
//! Every other volume is left untouched until a user decides.

use super::step::Step;
use super::topology::Member;
use super::waiting::WaitingFor;
use super::{Context, Plan};
use crate::facts::PodFact;

pub(super) fn adopt(context: &Context<'_>, plan: &mut Plan) {
    let foreign = &context.topology.foreign;
    let is_unborn =
        !context.observed.carried.formed && context.topology.members.values().all(Member::is_empty);
    let begins = is_unborn && share_a_lineage(foreign);
    let is_complete = begins
        && context.every_pod_answers()
        && foreign.iter().all(|node| what_is_wrong(context, node).is_none());
    // Blank volumes go first: they know no member, so they could not follow a slot owner.
    let has_turn = |node: &Member<'_>| is_blank(node) || !foreign.iter().any(is_blank);
    let entering: Vec<_> = foreign
        .iter()
        .filter(|node| what_is_wrong(context, node).is_none())
        .filter(|node| is_complete && has_turn(node) || may_rejoin(context, node))
        .collect();
    for node in foreign.iter().filter(|node| !node.pod.deleting) {
        let (pod, former) = (&node.pod.name, &node.state.cluster_id);
        if let Some((reason, message)) = what_is_wrong(context, node) {
            plan.wait(reason, pod, message);
        } else if entering.iter().any(|other| other.id == node.id) {
            // If two nodes claim the same slots, only the one with the higher epoch is right.
            match entering.iter().find(|other| wins_slots(other, node)) {
                None => plan.steps.push(Step::Adopt { on: node.address(), former: former.clone() }),
                Some(other) => {
                    let message = format!(
                        "waiting for {} to join first, because its slot claim is newer",
                        other.pod.name
                    );
                    plan.wait(WaitingFor::Join, pod, message);
                }
            }
        } else if begins {
            let message = "waiting for all pods before adopting the volumes of a former cluster";
            plan.wait(WaitingFor::PodRunning, pod, message.to_owned());
        } else {
            let why = format!("was retained from another cluster ({former})");
            plan.wait(WaitingFor::ForeignState, pod, left_out(pod, &why));
        }
    }
}

fn left_out(pod: &str, why: &str) -> String {
    format!(
        "its volume {why}, so the node cannot join; if its data is not needed, delete the \
         PersistentVolumeClaim data-{pod} and then the pod"
    )
}

/// Why this node cannot be adopted, regardless of the state of the others.
fn what_is_wrong(context: &Context<'_>, node: &Member<'_>) -> Option<(WaitingFor, String)> {
    let topology = &context.topology;
    let is_twin = |other: &Member<'_>| other.id == node.id && other.pod.uid != node.pod.uid;
    if topology.members.contains_key(&node.id) || topology.foreign.iter().any(is_twin) {
        let message = left_out(&node.pod.name, "is a copy of another pod's");
        return Some((WaitingFor::ForeignState, message));
    }
    super::restore::awaited_restart(context, node)
}

fn wins_slots(one: &Member<'_>, other: &Member<'_>) -> bool {
    one.state.config_epoch > other.state.config_epoch && one.slots.intersects(&other.slots)
}

fn know_each_other(one: &Member<'_>, other: &Member<'_>) -> bool {
    one.peers.contains_key(&other.id) || other.peers.contains_key(&one.id)
}

/// Whether the volume has never been part of a formed cluster. Its keys are not loaded yet.
fn is_blank(node: &Member<'_>) -> bool {
    node.is_empty()
        && !node.state.has_orphaned_data()
        && node.state.peers.iter().all(|peer| peer.slots.is_empty())
}

/// Whether all volumes come from one cluster, or from one that was deleted while adopting its
/// predecessor's. A volume it had not adopted yet must not win slots from one it has written to.
/// That cluster may also have left blank volumes, which belong to no lineage.
fn share_a_lineage(nodes: &[Member<'_>]) -> bool {
    let fits = |one: &Member<'_>, other: &Member<'_>| {
        one.state.cluster_id == other.state.cluster_id
            || know_each_other(one, other) && !one.slots.intersects(&other.slots)
    };
    let used = || nodes.iter().filter(|one| !is_blank(one));
    used().all(|one| used().all(|other| fits(one, other)))
}

/// Whether the node knows a member, or is known to one, and would win no slots from any owner.
fn may_rejoin(context: &Context<'_>, node: &Member<'_>) -> bool {
    let topology = &context.topology;
    let members = topology
        .members
        .values()
        .map(|member| (member.id, member.state.config_epoch, &member.slots));
    let heard = topology.heard.values().map(|heard| (heard.id, heard.config_epoch, &heard.slots));
    topology.members.values().any(|member| know_each_other(member, node))
        && members.chain(heard).all(|(id, epoch, slots)| {
            id == node.id || epoch > node.state.config_epoch || !slots.intersects(&node.slots)
        })
}

/// Whether the pod holds nothing of this cluster, and its data is safe on a retained volume.
pub(super) fn is_left_out(context: &Context<'_>, pod: &PodFact) -> bool {
    let mut volumes = context.kept_volumes(pod.shard);
    let node = context.topology.foreign.iter().find(|node| node.pod.uid == pod.uid);
    volumes.any(|volume| volume.ordinal == pod.ordinal)
        && node.is_some_and(|node| node.state.stays_out && !may_rejoin(context, node))
}
