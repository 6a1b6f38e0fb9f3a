//! Spreads primaries over Kubernetes nodes, so that losing one never loses the voting majority.
//!
//! If a Kubernetes node runs half of the primaries or more, one of them switches over to a replica
//! on a Kubernetes node that runs at least two fewer. If there is no such replica, another primary
//! makes room first:
//!
//! ```text
//!   A has primaries 1 and 2, replicas on B      C has no primary
//!   B has primary 3, replica on C               3 moves to C, then 1 or 2 moves to B
//! ```
//!
//! Switchovers happen one at a time, only when there is no other work, and each gets closer to the
//! goal. A primary that a user chose (`switchover.rs`) stays. When pods run in three zones or more,
//! the same rules apply to zones instead. If no switchover helps, `relocation.rs` moves a replica.

use std::collections::BTreeMap;

use super::step::{FailoverMode, Step};
use super::topology::{Leader, Member};
use super::waiting::{ALLOWS_SPREADING, Waiting, WaitingFor};
use super::{Context, Plan, gateway, indexes, relocation, switchover};
use crate::api::Failback;

pub(super) fn spread(context: &Context<'_>, plan: &mut Plan) {
    let is_idle = |waiting: &Waiting| ALLOWS_SPREADING.contains(&waiting.reason);
    // An add-on can be missing indefinitely.
    let is_aside = |step: &Step| matches!(step, Step::Apply(o) if o.kind.comes_with().is_some());
    let is_at_rest = plan.steps.iter().all(|it| is_aside(it) || gateway::is_its_step(context, it))
        && plan.waiting_on.iter().all(is_idle);
    if context.cluster.failback == Failback::Never || !is_at_rest {
        return;
    }
    let leaders: Vec<&Member<'_>> = (0..context.cluster.shards)
        .filter_map(|shard| match context.topology.leader(shard) {
            Leader::Member(leader) if leader.is_serving_primary() => Some(leader),
            _ => None,
        })
        .filter(|leader| !leader.slots.is_empty())
        .collect();
    let mut primaries: BTreeMap<&str, usize> = BTreeMap::new();
    for leader in &leaders {
        *primaries.entry(context.failure_domain(leader.pod)).or_default() += 1;
    }
    // Fewer than three primaries cannot hold an election anyway.
    let is_crowded = |count: usize| leaders.len() >= 3 && count * 2 >= leaders.len();
    let crowded = primaries.iter().filter(|(_, count)| is_crowded(**count));
    let switch_over =
        crowded.filter_map(|(kube_node, _)| relieve(context, &leaders, &primaries, kube_node));
    if let Some((leader, successor)) = switch_over.into_iter().next() {
        if let Some(build) = indexes::unfinished(context, successor) {
            let message = format!("a switchover to spread the primaries waits while {build}");
            return plan.wait(WaitingFor::Sync, &leader.pod.name, message);
        }
        if let Some(message) = switchover::hold(context, leader, Some(successor)) {
            return plan.wait(WaitingFor::HandOver, &leader.pod.name, message);
        }
        plan.steps.push(Step::Failover {
            on: successor.address(),
            primary_id: leader.id,
            mode: FailoverMode::Graceful,
            proof: None,
        });
    } else {
        relocation::relocate(context, plan);
    }
}

/// Finds the shortest chain of switchovers that takes one primary off the `crowded` Kubernetes
/// node, and returns the one to do first: the switchover to a Kubernetes node with room.
fn relieve<'t, 'a>(
    context: &'t Context<'a>,
    leaders: &[&'t Member<'a>],
    primaries: &BTreeMap<&str, usize>,
    crowded: &'t str,
) -> Option<(&'t Member<'a>, &'t Member<'a>)> {
    let count = |kube_node: &str| primaries.get(kube_node).copied().unwrap_or(0);
    let mut reached = vec![crowded];
    let mut next = 0;
    while let Some(kube_node) = reached.get(next).copied() {
        next += 1;
        for leader in
            leaders.iter().copied().filter(|leader| context.failure_domain(leader.pod) == kube_node)
        {
            if context.cluster.chosen_primaries.contains(&leader.pod.name) {
                continue;
            }
            let successors = context.topology.replicas_of(leader.id);
            for successor in successors.filter(|successor| context.could_be_primary(successor)) {
                let there = context.failure_domain(successor.pod);
                if count(there) + 1 < count(crowded) {
                    return Some((leader, successor));
                }
                if !reached.contains(&there) {
                    reached.push(there);
                }
            }
        }
    }
    None
}
