//! Makes all nodes of a cluster know each other, and forget nodes that are gone.
//!
//! Nodes are identified by node id and cluster id, never by address. So a changed address, two
//! partitions after a network fault, and a new pod are the same case.
//!
//! A ghost is a node id that members still list although the node cannot return. All nodes forget
//! it at once, and only while none is silent: a silent node may be the ghost, or may gossip it
//! back. An owner of slots is never forgotten.

use super::durability::is_indispensable;
use super::step::Step;
use super::topology::{Member, ReportedNode, Topology};
use super::waiting::WaitingFor;
use super::{Context, Plan};
use crate::facts::NodeView;
use crate::resources::shard_name;

/// If more pairs of nodes than this have not met, only a star around the first node and a ring are
/// connected. Gossip does the rest.
const PAIRS_MAX: usize = 64;

pub(super) fn join(context: &Context<'_>, plan: &mut Plan) {
    let topology = &context.topology;
    let members: Vec<_> = {
        let mut members: Vec<_> = topology.members.values().collect();
        members.sort_by_key(|member| (member.pod.shard, member.pod.ordinal));
        members
    };
    if members.iter().all(|member| member.knows_all) {
        return;
    }
    let count = members.len();
    let pair = |(one, other): (usize, usize)| (members[one], members[other]);
    let is_unmet =
        |(one, other): &(&Member<'_>, &Member<'_>)| !(one.knows(other) && other.knows(one));
    let all = (0..count).flat_map(|one| (one + 1..count).map(move |other| (one, other)));
    let mut unmet: Vec<_> = all.map(pair).filter(is_unmet).take(PAIRS_MAX + 1).collect();
    if unmet.len() > PAIRS_MAX {
        let (star, ring) = ((1..count).map(|to| (0, to)), (2..count).map(|to| (to - 1, to)));
        unmet = star.chain(ring).map(pair).filter(is_unmet).collect();
    }
    for (one, other) in unmet {
        let (on, other) = if one.knows(other) { (other, one) } else { (one, other) };
        plan.steps.push(meet(on, other));
    }
}

pub(super) fn meet(on: &Member<'_>, other: &Member<'_>) -> Step {
    Step::Meet {
        on: on.address(),
        other: other.address(),
        port: other.state.port,
        bus_port: other.state.bus_port,
    }
}

/// Makes the members forget nodes that cannot return.
pub(super) fn forget_ghosts(context: &Context<'_>, plan: &mut Plan) {
    let topology = &context.topology;
    let everybody_answers =
        context.observed.pods.iter().all(|pod| matches!(pod.view, NodeView::Answered { .. }));
    for heard in topology.heard.values() {
        // `adoption.rs` handles a node that is running but has not been adopted.
        let is_outside = topology.foreign.iter().any(|node| node.id == heard.id);
        if !heard.slots.is_empty() || is_outside {
            continue;
        }
        if !(everybody_answers && is_ghost(context, heard)) {
            let about = match heard.shard {
                Some(shard) => shard_name(&context.cluster.name, shard),
                None => heard.id.to_string(),
            };
            let message =
                format!("node {} is still listed by its peers and may come back", heard.id);
            plan.wait(WaitingFor::UnreachableNode, &about, message);
            continue;
        }
        let acquainted =
            topology.members.values().filter(|member| member.peers.contains_key(&heard.id));
        plan.steps.extend(
            acquainted.map(|member| Step::Forget { on: member.address(), node_id: heard.id }),
        );
    }
}

/// Whether no live node replicates it, and its pod either runs another node now or is gone and not
/// desired. The caller has checked that it owns no slots.
fn is_ghost(context: &Context<'_>, heard: &ReportedNode) -> bool {
    let topology: &Topology<'_> = &context.topology;
    if topology.replicas_of(heard.id).next().is_some()
        || is_indispensable(topology, heard.id, heard.shard)
    {
        return false;
    }
    match heard.position {
        Some((shard, ordinal)) => {
            let pods = &context.observed.pods;
            pods.iter().any(|pod| (pod.shard, pod.ordinal) == (shard, ordinal))
                || !context.will_have_pod(shard, ordinal)
        }
        // It never announced one of our pod names. All pods respond, and it is in none of them.
        None => context.all_pods_exist(),
    }
}
