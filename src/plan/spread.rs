//! Primaries are spread over Kubernetes nodes, so that the loss of one machine never takes the
//! majority along: the others can still elect by themselves.
//!
//! Where a machine runs half of the primaries or more, one of them hands over to a replica on a
//! machine that runs at least two fewer. Is there none, another primary makes room first:
//!
//! ```text
//!   A leads 1 2, replicas on B      C leads none
//!   B leads 3, replica on C         3 goes to C, then 1 or 2 to B
//! ```
//!
//! It happens only when nothing else is to be done, one at a time, and each hand-over brings the
//! end nearer. Where a person chose the primary (`switchover.rs`), it stays.
//! Where pods run in three zones or more, all this is said of zones.
//! Not known here: why a pod runs where it does.

use std::collections::BTreeMap;

use super::step::{FailoverMode, Step};
use super::topology::{Leader, Member};
use super::waiting::{Waiting, WaitingFor};
use super::{Context, Plan};
use crate::api::Failback;

pub(super) fn spread(context: &Context<'_>, plan: &mut Plan) {
    // These may be waited for as long as a person likes.
    let lasting = [WaitingFor::Rebalance, WaitingFor::ExternalAddress, WaitingFor::Protected];
    let is_idle = |waiting: &Waiting| lasting.contains(&waiting.reason);
    // So may an add-on be missing.
    let is_aside = |step: &Step| matches!(step, Step::Apply(o) if o.kind.comes_with().is_some());
    let is_at_rest = plan.steps.iter().all(is_aside) && plan.waiting_on.iter().all(is_idle);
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
    let mut led: BTreeMap<&str, usize> = BTreeMap::new();
    for leader in &leaders {
        *led.entry(context.place_of(leader.pod)).or_default() += 1;
    }
    // Fewer than three cannot elect in any case.
    let is_crowded = |count: usize| leaders.len() >= 3 && count * 2 >= leaders.len();
    let crowded = led.iter().filter(|(_, count)| is_crowded(**count));
    let switch_over = crowded.filter_map(|(machine, _)| relieve(context, &leaders, &led, machine));
    if let Some((leader, successor)) = switch_over.into_iter().next() {
        plan.steps.push(Step::Failover {
            on: successor.address(),
            primary_id: leader.id,
            mode: FailoverMode::Graceful,
            proof: None,
        });
    }
}

/// The hand-over that comes first on the shortest way of making this machine lead one fewer: the
/// one that goes to a machine with room.
fn relieve<'t, 'a>(
    context: &'t Context<'a>,
    leaders: &[&'t Member<'a>],
    led: &BTreeMap<&str, usize>,
    crowded: &'t str,
) -> Option<(&'t Member<'a>, &'t Member<'a>)> {
    let count = |machine: &str| led.get(machine).copied().unwrap_or(0);
    let mut reached = vec![crowded];
    let mut next = 0;
    while let Some(machine) = reached.get(next).copied() {
        next += 1;
        for leader in
            leaders.iter().copied().filter(|leader| context.place_of(leader.pod) == machine)
        {
            if context.cluster.chosen_primaries.contains(&leader.pod.name) {
                continue;
            }
            let successors = context.topology.replicas_of(leader.id);
            for successor in successors.filter(|successor| context.could_lead(successor)) {
                let there = context.place_of(successor.pod);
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
