//! Gives up the slots of a primary whose copies are all gone.

use holdfast_wire::slot::SlotSet;

use super::{FailedPrimary, FailureKind};
use crate::plan::step::{FailoverMode, Proof, Step};
use crate::plan::topology::{Member, Topology};
use crate::plan::{Context, Plan, WaitingFor, orphaned_data};

/// Frees the dead owner's slots on every node that lists it, to be assigned as at formation. A new
/// replica cannot replace it: a node that joined after its death knows its ID but not its slots,
/// and a takeover claims only known slots. An existing replica without a copy does take over first,
/// because a node cannot forget its own primary.
pub(super) fn reassign_empty(
    context: &Context<'_>,
    down: &FailedPrimary<'_, '_>,
    proof: Proof,
    about: &str,
    plan: &mut Plan,
) {
    let topology = &context.topology;
    if topology.replicas_of(down.id).next().is_some() {
        return promote_empty_replica(context, down, proof, about, plan);
    }
    let FailureKind::LostData(restarted) = down.how else {
        let reported =
            topology.members.values().filter(|member| member.peers.contains_key(&down.id));
        plan.steps.extend(reported.map(|member| Step::GiveUp {
            on: member.address(),
            node_id: down.id,
            proof: proof.clone(),
        }));
        return;
    };
    // The primary is still running, so a new replica will learn its slots.
    let members = topology.shard_members(restarted.pod.shard);
    let successor = members.iter().find(|member| {
        member.id != down.id
            && orphaned_data::holder(topology, down.shard).is_none()
            && member.is_ready()
            && member.slots.is_empty()
            && member.state.keys == 0
    });
    match successor {
        Some(successor) => {
            plan.steps.push(Step::Replicate { on: successor.address(), primary_id: down.id });
        }
        // The volume records that it had data, so a new pod would also report the data as lost.
        None if context.cluster.storage.is_some() => free_slots(topology, restarted, plan),
        None if context.is_fenced(restarted.pod) => {
            let message =
                "the node lost its data; unfence the pod so that it can be replaced".to_owned();
            plan.wait(WaitingFor::Fenced, &restarted.pod.name, message);
        }
        None => plan.steps.push(Step::DeletePod {
            name: restarted.pod.name.clone(),
            uid: restarted.pod.uid.clone(),
            why: "it lost its data and no replica has a copy, so an empty node replaces it"
                .to_owned(),
        }),
    }
}

fn promote_empty_replica(
    context: &Context<'_>,
    down: &FailedPrimary<'_, '_>,
    proof: Proof,
    about: &str,
    plan: &mut Plan,
) {
    let Some(successor) = context.topology.replicas_of(down.id).find(|one| one.is_ready()) else {
        let message = "waiting for an empty replica to become ready";
        return plan.wait(WaitingFor::Loading, about, message.to_owned());
    };
    let on = successor.address();
    if !context.cluster.durability.reported.since.is_empty() {
        plan.end_guarantee();
    } else if successor.has_durable_mode() {
        // With the mode on, a replica refuses a takeover even if it knows no in-sync set.
        plan.steps.push(Step::AcceptLoss { on });
    } else {
        let (primary_id, mode) = (down.id, FailoverMode::Takeover);
        plan.steps.push(Step::Failover { on, primary_id, mode, proof: Some(proof) });
    }
}

/// Removes the slots from a node that restarted without its data, and from its peers' views of it.
/// It is then an empty primary, and the unowned slots are assigned as at formation.
fn free_slots(topology: &Topology<'_>, restarted: &Member<'_>, plan: &mut Plan) {
    let free =
        |on: &Member<'_>, slots| Step::FreeSlots { on: on.address(), node_id: restarted.id, slots };
    plan.steps.push(free(restarted, restarted.slots.clone()));
    for member in topology.members.values() {
        let Some(peer) = member.peers.get(&restarted.id) else { continue };
        let believed = SlotSet::from_ranges(&peer.slots).intersection(&restarted.slots);
        if !believed.is_empty() {
            plan.steps.push(free(member, believed));
        }
    }
}
