//! Creates a cluster: assigns its identity and its initial slots.
//!
//! This happens once. Until the status says that the cluster is formed, unowned slots are assigned,
//! but only when every pod answers and none holds a key. An existing owner keeps its slots
//! (invariant S4). After that, an unowned slot is a loss, and `spec.dataLossPolicy` applies. Every
//! step is idempotent, so an interrupted formation resumes.

use std::collections::BTreeMap;

use holdfast_wire::slot::{SLOTS, Slot, SlotSet};

use super::step::Step;
use super::topology::Member;
use super::waiting::WaitingFor;
use super::{Context, Plan, orphaned_data};
use crate::api::DataLossPolicy;

/// The slots of a shard in an even split, as one contiguous range.
pub(super) fn even_run(shard: u16, shards: u16) -> (u16, u16) {
    let border = |shard: u16| (u32::from(SLOTS) * u32::from(shard) / u32::from(shards)) as u16;
    (border(shard), border(shard + 1) - 1)
}

pub(super) fn hand_out_slots(context: &Context<'_>, plan: &mut Plan) {
    let topology = &context.topology;
    // A slot that was unassigned by hand, or whose keys some node holds, is not lost.
    let unowned = topology.unowned.difference(&context.observed.irregular_slots.all());
    if unowned.is_empty() {
        return;
    }
    let shards = context.cluster.shards;
    let members: Vec<_> = topology.members.values().collect();
    let all_answer = context.all_pods_answer() && members.iter().all(|member| member.is_ready());
    if !all_answer {
        plan.wait(
            WaitingFor::PodRunning,
            &context.cluster.name,
            format!("{} slots have no owner; waiting for all nodes to respond", unowned.len()),
        );
        return;
    }
    let is_birth = !context.observed.carried.formed
        && members.iter().all(|member| member.state.keys == 0 && !member.state.has_orphaned_data());
    // A slot owner that does not respond will be failed over or will return. Until then it is
    // unknown which slots are really lost.
    if topology.heard.values().any(|heard| !heard.slots.is_empty()) {
        let message = "some slots have no owner; waiting for a primary that does not respond";
        plan.wait(WaitingFor::SilentNode, &context.cluster.name, message.to_owned());
        return;
    }
    if !is_birth && context.cluster.data_loss_policy == DataLossPolicy::Block {
        let message = format!(
            "{} slots have no owner; to reassign them empty, set spec.dataLossPolicy to \
             ReassignEmpty",
            unowned.len()
        );
        let message = orphaned_data::holder(topology, None).map_or(message, orphaned_data::advice);
        return plan.wait(WaitingFor::LostSlots, &context.cluster.name, message);
    }
    if !is_birth && !context.cluster.durability.reported.since.is_empty() {
        return plan.end_guarantee();
    }
    if orphaned_data::assign(topology, &unowned, plan) {
        return;
    }
    let leaders = choose_leaders(context);
    for (shard, leader) in &leaders {
        let run = SlotSet::from_ranges(&[even_run(*shard, shards)]);
        let slots = unowned.intersection(&run);
        if leader.state.config_epoch == 0 && leader.peers.is_empty() {
            let epoch = u64::from(*shard) + 1;
            plan.steps.push(Step::SetConfigEpoch { on: leader.address(), epoch });
        }
        if !slots.is_empty() {
            plan.steps.push(Step::AddSlots { on: leader.address(), slots, lost: !is_birth });
        }
    }
    if leaders.len() < usize::from(shards) {
        plan.wait(
            WaitingFor::PodRunning,
            &context.cluster.name,
            "a shard has no node that can become its primary".to_owned(),
        );
    }
}

/// Picks each shard's primary: the slot owner if there is one, else a node in the failure domain
/// with the fewest primaries so far, so that no Kubernetes node runs most primaries.
fn choose_leaders<'t, 'a>(context: &'t Context<'a>) -> BTreeMap<u16, &'t Member<'a>> {
    let mut primaries_by_kube_node: BTreeMap<&str, usize> = BTreeMap::new();
    let mut leaders = BTreeMap::new();
    for shard in 0..context.cluster.shards {
        let members = context.topology.shard_members(shard);
        let owner = members.iter().copied().find(|member| !member.slots.is_empty());
        let chosen = owner.or_else(|| {
            members.iter().copied().filter(|member| member.is_serving_primary()).min_by_key(
                |member| {
                    let kube_node = context.failure_domain(member.pod);
                    let primaries =
                        primaries_by_kube_node.get(kube_node).copied().unwrap_or_default();
                    (primaries, member.pod.ordinal)
                },
            )
        });
        if let Some(member) = chosen {
            *primaries_by_kube_node.entry(context.failure_domain(member.pod)).or_default() += 1;
            leaders.insert(shard, member);
        }
    }
    leaders
}

/// A set of the last `count` slots of `from`.
pub(super) fn tail(from: &SlotSet, count: u16) -> SlotSet {
    let skip = usize::from(from.len().saturating_sub(count));
    from.iter().skip(skip).collect::<Vec<Slot>>().into_iter().collect()
}
