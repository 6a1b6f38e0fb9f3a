//! Slots whose last copy is on a node that has lost nodes.conf.
//!
//! Nothing shows how old that copy is, so `spec.dataLossPolicy` applies as if it were gone. But
//! once the loss is accepted, the node gets the slots of its keys. `replicas.rs` covers the usual
//! case, in which another node serves the shard.

use holdfast_wire::slot::SlotSet;

use super::topology::{Leader, Member, Topology};
use super::{Plan, Step, WaitingFor};

fn is_served(topology: &Topology<'_>, shard: u16) -> bool {
    let leader = topology.leader(shard);
    matches!(leader, Leader::Member(it) if !it.slots.is_empty() && !it.has_lost_data())
}

/// The node with the most of such data, in this shard or in any that has no primary.
pub(super) fn holder<'t, 'a>(
    topology: &'t Topology<'a>,
    shard: Option<u16>,
) -> Option<&'t Member<'a>> {
    let members = topology.members.values().filter(|one| one.state.has_orphaned_data());
    members
        .filter(|one| {
            shard.is_none_or(|it| it == one.pod.shard) && !is_served(topology, one.pod.shard)
        })
        .max_by_key(|one| one.state.offset)
}

/// What a user must do under the policy `Block`.
pub(super) fn advice(holder: &Member<'_>) -> String {
    format!(
        "{} has lost nodes.conf, and has the last copy of its shard, which may be outdated; to go \
         on with its keys, set spec.dataLossPolicy to ReassignEmpty",
        holder.pod.name
    )
}

/// Gives one holder the unowned slots, or only those of its keys if other shards have lost theirs.
/// Returns false if there is no holder.
pub(super) fn assign(topology: &Topology<'_>, unowned: &SlotSet, plan: &mut Plan) -> bool {
    let Some(holder) = holder(topology, None) else { return false };
    let mut slots = unowned.clone();
    let mut shards = topology.members.values().map(|one| one.pod.shard);
    if shards.any(|shard| shard != holder.pod.shard && !is_served(topology, shard)) {
        let Some(open) = &holder.state.open_slots else {
            plan.wait(WaitingFor::Loading, &holder.pod.name, "the node is starting".to_owned());
            return true;
        };
        slots = slots.intersection(&SlotSet::from_ranges(&open.misplaced));
    }
    let slots = if slots.is_empty() { unowned.clone() } else { slots };
    plan.steps.push(Step::AddSlots { on: holder.address(), slots, lost: true });
    true
}
