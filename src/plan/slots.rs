//! Moves slots until every desired shard has an even share and no other shard has any.
//!
//! The number of moves is minimal: the shards with the most slots keep the larger shares, and only
//! the excess moves. Slots in migration count as arrived. Batches are small, so that an edit of the
//! spec takes effect soon. One rule covers a new shard (no slots yet), an uneven cluster, and a
//! shard that is being removed (a share of 0). `balance.rs` takes over under the policy `Memory`.

use std::collections::BTreeMap;

use holdfast_wire::id::NodeId;
use holdfast_wire::slot::{SLOTS, SlotSet};

use super::formation::tail;
use super::open_slots::is_resharded_by_hand;
use super::step::Step;
use super::topology::{Leader, Member};
use super::waiting::WaitingFor;
use super::{Context, Plan, balance, indexes, memory};
use crate::api::{ANNOTATION_REBALANCE, RebalancePolicy};

/// The maximum number of slots in one batch.
pub(super) const BATCH_SLOTS_MAX: u16 = 512;

/// A primary with its current slots, its count after running migrations, and its target share.
struct Holder<'t, 'a> {
    member: &'t Member<'a>,
    /// Its slots that are not being migrated.
    resting: SlotSet,
    /// Its slot count once all running migrations finish.
    count: u16,
    share: u16,
    /// It is the primary of a desired shard.
    stays: bool,
}

pub(super) fn slots(context: &Context<'_>, plan: &mut Plan) {
    let running = report_running(context, plan);
    let is_regular = context.topology.unowned.is_empty() && plan.slot_repair().is_none();
    if !context.observed.carried.formed || !is_regular {
        return;
    }
    let mut holders = holders(context);
    let desired = usize::from(context.cluster.shards);
    if holders.iter().filter(|holder| holder.stays).count() < desired {
        return explain_missing_leaders(context, plan);
    }
    let is_draining = holders.iter().any(|holder| !holder.stays && holder.count > 0);
    if is_draining && super::arbiters::are_awaited(context) {
        let message = if context.cluster.durability.is_in_use() {
            "the scale-in waits until the arbiters vote"
        } else {
            "the scale-in waits until the arbiters vote; to go on without them, set \
             spec.arbiters.enabled to false"
        };
        return plan.wait(WaitingFor::Arbiters, &context.cluster.name, message.to_owned());
    }
    if is_draining && !has_room(context) {
        plan.wait(
            WaitingFor::NoRoom,
            &context.cluster.name,
            "the data does not fit into the remaining shards within maxMemory (by default 75% of \
             the memory limit); add memory, delete keys or keep more shards"
                .to_owned(),
        );
        return;
    }
    let is_limited = || memory::room_now_bytes(context.cluster, context.observed).is_some();
    if let Some(build) = indexes::unmeasured(context).filter(|_| is_draining && is_limited()) {
        let message = format!("the scale-in cannot check the memory while {build}");
        return plan.wait(WaitingFor::Loading, &context.cluster.name, message);
    }
    if context.cluster.rebalance.policy == RebalancePolicy::Memory {
        if running == 0 {
            let primaries: Vec<_> = holders.iter().map(|one| (one.member, one.stays)).collect();
            balance::balance(context, &primaries, plan);
        }
        return;
    }
    set_shares(&mut holders);
    if !evens_out(context, &holders) {
        holders.iter_mut().filter(|holder| holder.stays).for_each(keep_what_it_has);
        if !is_draining {
            explain_empty_shards(context, &holders, plan);
        }
    } else if context.cluster.rebalance.is_requested && running == 0 && is_even(&holders) {
        plan.steps.push(Step::Annotate { name: ANNOTATION_REBALANCE, value: None });
    }
    let free = context.cluster.rebalance.max_concurrent.saturating_sub(running);
    plan_moves(context, &holders, free, plan);
}

/// Reports and counts running migrations, and cancels those into a shard that is being removed.
fn report_running(context: &Context<'_>, plan: &mut Plan) -> usize {
    let members = &context.topology.members;
    let mut running = 0;
    for source in members.values() {
        let outgoing =
            source.state.migrations.iter().filter(|job| job.outgoing && job.state == "running");
        for job in outgoing {
            running += 1;
            let target = job.peer_id.parse::<NodeId>().ok().and_then(|id| members.get(&id));
            let misdirects =
                target.is_some_and(|member| member.pod.shard >= context.cluster.shards);
            if misdirects && source.pod.shard < context.cluster.shards {
                plan.steps.push(Step::CancelMigrations { source: source.address() });
            }
            let to = target.map_or(job.peer_id.as_str(), |member| member.pod.name.as_str());
            let message = format!("migrating slots from {} to {to}", source.pod.name);
            plan.wait(WaitingFor::Migration, &source.pod.name, message);
        }
    }
    running
}

/// All slot owners and all primaries of desired shards. The primaries of desired shards come first.
fn holders<'t, 'a>(context: &'t Context<'a>) -> Vec<Holder<'t, 'a>> {
    let topology = &context.topology;
    let mut primaries = BTreeMap::new();
    for shard in 0..context.cluster.shards {
        if let Leader::Member(leader) = topology.leader(shard) {
            primaries.insert(leader.id, shard);
        }
    }
    let mut arriving: BTreeMap<NodeId, u16> = BTreeMap::new();
    let mut leaving: BTreeMap<NodeId, SlotSet> = BTreeMap::new();
    for source in topology.members.values() {
        for job in
            source.state.migrations.iter().filter(|job| job.outgoing && job.state == "running")
        {
            let slots = SlotSet::from_ranges(&job.slots).intersection(&source.slots);
            if let Ok(target) = job.peer_id.parse() {
                *arriving.entry(target).or_default() += slots.len();
            }
            let gone = leaving.entry(source.id).or_default();
            *gone = gone.union(&slots);
        }
    }
    let owners = topology
        .members
        .values()
        .filter(|member| !member.slots.is_empty() || primaries.contains_key(&member.id));
    let mut holders: Vec<_> = owners
        .map(|member| {
            let resting = match leaving.get(&member.id) {
                Some(gone) => member.slots.difference(gone),
                None => member.slots.clone(),
            };
            let count = resting.len() + arriving.get(&member.id).copied().unwrap_or_default();
            let stays = primaries.contains_key(&member.id);
            Holder { member, resting, count, share: 0, stays }
        })
        .collect();
    holders
        .sort_by_key(|holder| (!holder.stays, holder.member.pod.shard, holder.member.pod.ordinal));
    holders
}

/// Shares cannot be computed while a shard has no responding primary. `failover.rs` reports an
/// absent primary. A shard that never had one is reported here.
fn explain_missing_leaders(context: &Context<'_>, plan: &mut Plan) {
    for shard in 0..context.cluster.shards {
        if matches!(context.topology.leader(shard), Leader::Nobody) {
            let about = crate::resources::shard_name(&context.cluster.name, shard);
            let message = "the shard has no primary yet".to_owned();
            plan.wait(WaitingFor::PodRunning, &about, message);
        }
    }
}

/// The desired shards can hold all data as their pods are now.
pub(super) fn has_room(context: &Context<'_>) -> bool {
    let Some(max_bytes) = memory::room_now_bytes(context.cluster, context.observed) else {
        return true;
    };
    let owners = context.topology.members.values().filter(|member| !member.slots.is_empty());
    let used: u64 = owners.map(|member| member.state.used_bytes).sum();
    used <= max_bytes.saturating_mul(u64::from(context.cluster.shards))
}

fn explain_empty_shards(context: &Context<'_>, holders: &[Holder<'_, '_>], plan: &mut Plan) {
    for holder in holders.iter().filter(|holder| holder.stays && holder.count == 0) {
        let name = &context.cluster.name;
        let message = format!(
            "the shard has no slots and spec.rebalance.policy is Manual; run kubectl holdfast \
             rebalance {name}"
        );
        let about = crate::resources::shard_name(name, holder.member.pod.shard);
        plan.wait(WaitingFor::Rebalance, &about, message);
    }
}

fn is_even(holders: &[Holder<'_, '_>]) -> bool {
    holders.iter().all(|holder| holder.count == holder.share)
}

/// Whether to rebalance among the remaining shards: when a user requested it, or when a shard is
/// further from its share than `spec.rebalance` tolerates.
fn evens_out(context: &Context<'_>, holders: &[Holder<'_, '_>]) -> bool {
    let desired = context.cluster;
    let staying = holders.iter().filter(|holder| holder.stays);
    let counts = staying.map(|holder| (holder.count, holder.share));
    desired.rebalance.is_requested
        || are_too_uneven(desired.rebalance.policy, desired.rebalance.tolerance_percent, counts)
}

/// Whether a remaining shard is further from its share than the spec tolerates. `counts` yields
/// each shard's slot count and share.
pub(crate) fn are_too_uneven(
    policy: RebalancePolicy,
    tolerance_percent: u8,
    mut counts: impl Iterator<Item = (u16, u16)>,
) -> bool {
    let is_off = |(count, share): (u16, u16)| {
        let difference = u32::from(count.abs_diff(share)) * 100;
        count == 0 || difference > u32::from(tolerance_percent) * u32::from(share)
    };
    policy != RebalancePolicy::Manual && counts.any(is_off)
}

/// Lets the holder receive slots up to its share, but give none away.
fn keep_what_it_has(holder: &mut Holder<'_, '_>) {
    holder.share = holder.share.max(holder.count);
}

/// Divides the responding holders' slots evenly. A holder that is being removed gets none.
fn set_shares(holders: &mut [Holder<'_, '_>]) {
    let total: u32 = holders.iter().map(|holder| u32::from(holder.count)).sum();
    let total = total.min(u32::from(SLOTS)) as u16;
    let staying = holders.iter().filter(|holder| holder.stays);
    let counts: Vec<u16> = staying.map(|holder| holder.count).collect();
    let staying = holders.iter_mut().filter(|holder| holder.stays);
    for (holder, share) in staying.zip(even_shares(total, &counts)) {
        holder.share = share;
    }
}

/// Divides `total` slots among shards that now own `counts` slots, in shard order. The larger
/// shares go to the shards with the most slots, so that as few as possible move.
pub(crate) fn even_shares(total: u16, counts: &[u16]) -> Vec<u16> {
    let Some(many) = u16::try_from(counts.len()).ok().filter(|many| *many > 0) else {
        return Vec::new();
    };
    let mut by_size: Vec<(usize, &u16)> = counts.iter().enumerate().collect();
    by_size.sort_by_key(|(at, count)| (std::cmp::Reverse(**count), *at));
    let mut shares = vec![total / many; counts.len()];
    for (at, _) in by_size.into_iter().take(usize::from(total % many)) {
        shares[at] += 1;
    }
    shares
}

fn plan_moves(context: &Context<'_>, holders: &[Holder<'_, '_>], free: usize, plan: &mut Plan) {
    let mut missing: Vec<(u16, &Holder<'_, '_>)> = holders
        .iter()
        .filter(|holder| holder.stays && holder.count < holder.share)
        .map(|holder| (holder.share - holder.count, holder))
        .collect();
    // Shards being removed are drained before the others are rebalanced.
    let mut sources: Vec<_> = holders.iter().filter(|holder| holder.count > holder.share).collect();
    sources.sort_by_key(|holder| (holder.stays, std::cmp::Reverse(holder.member.pod.shard)));
    let mut planned = 0;
    for source in sources {
        let surplus = (source.count - source.share).min(source.resting.len());
        missing.retain(|(count, _)| *count > 0);
        missing.sort_by_key(|(count, holder)| (std::cmp::Reverse(*count), holder.member.pod.shard));
        let Some((count, target)) = missing.first_mut() else { break };
        if let Some((reason, message)) =
            what_keeps_from_moving(context, source.member, target.member)
        {
            plan.wait(reason, &target.member.pod.name, message);
            continue;
        }
        // A source that is already migrating gets its next batch when it has finished.
        if source.member.is_migrating() || surplus == 0 {
            continue;
        }
        if planned == free {
            let message =
                "more slots will be migrated when the running migrations finish".to_owned();
            plan.wait(WaitingFor::Migration, &source.member.pod.name, message);
            continue;
        }
        let batch = surplus.min(*count).min(BATCH_SLOTS_MAX);
        let slots = tail(&source.resting, batch);
        if !source.stays && !fits(context, source.member, &slots, target.member, plan) {
            let message = format!(
                "its next slots do not fit into {} within maxMemory; set spec.rebalance.policy to \
                 Memory, add memory or keep more shards",
                target.member.pod.name
            );
            plan.wait(WaitingFor::NoRoom, &source.member.pod.name, message);
            continue;
        }
        *count -= batch;
        planned += 1;
        plan.steps.push(Step::MigrateSlots {
            source: source.member.address(),
            target: target.member.id,
            slots,
        });
    }
}

/// Whether the target has room for these slots, beside those that are on their way to it. The data
/// as a whole may fit into the remaining shards although an even share of its slots does not.
fn fits(
    context: &Context<'_>,
    source: &Member<'_>,
    slots: &SlotSet,
    target: &Member<'_>,
    plan: &Plan,
) -> bool {
    let Some(room) = memory::room_now_bytes(context.cluster, context.observed) else { return true };
    let (members, target_id) = (&context.topology.members, target.id.to_string());
    let mut needed = target.state.used_bytes.saturating_add(balance::bytes_in(source, slots));
    for member in members.values() {
        let jobs = member.state.migrations.iter().filter(|job| job.state == "running");
        for job in jobs.filter(|job| job.outgoing && job.peer_id == target_id) {
            let bytes = balance::bytes_in(member, &SlotSet::from_ranges(&job.slots));
            needed = needed.saturating_add(bytes.saturating_sub(job.bytes_moved));
        }
    }
    for step in &plan.steps {
        if let Step::MigrateSlots { source, target: to, slots } = step
            && let Some(member) = members.get(&source.node_id).filter(|_| *to == target.id)
        {
            needed = needed.saturating_add(balance::bytes_in(member, slots));
        }
    }
    !memory::exceeds(needed, room)
}

/// Slots move only between healthy shards, and only to a target that keeps them equally safe.
pub(super) fn what_keeps_from_moving(
    context: &Context<'_>,
    from: &Member<'_>,
    to: &Member<'_>,
) -> Option<(WaitingFor, String)> {
    if !from.is_serving_primary() || !to.is_serving_primary() {
        return Some((
            WaitingFor::Loading,
            "the migration waits until source and target are serving".to_owned(),
        ));
    }
    if from.pod.deleting || to.pod.deleting {
        return Some((
            WaitingFor::Deletion,
            "the migration waits because the source or target pod is terminating".to_owned(),
        ));
    }
    if is_resharded_by_hand(from) || is_resharded_by_hand(to) {
        let message = "the migration waits until the manual reshard has ended";
        return Some((WaitingFor::Migration, message.to_owned()));
    }
    if context.is_fenced(to.pod) {
        return Some((
            WaitingFor::Fenced,
            "the migration target is fenced; unfence it so that it can receive slots".to_owned(),
        ));
    }
    if !from.knows(to) || !to.knows(from) {
        return Some((
            WaitingFor::Join,
            "the migration waits until source and target know each other".to_owned(),
        ));
    }
    if !super::durability::can_receive(context, from, to) {
        let message = "the migration waits until the target has enough in-sync copies";
        return Some((WaitingFor::Sync, message.to_owned()));
    }
    let is_followed = context.topology.replicas_of(to.id).any(|replica| replica.is_synced());
    // A second primary in the target's shard can become its replica only after this migration.
    let needs_replica = context.cluster.replicas_per_shard > 0 && from.pod.shard != to.pod.shard;
    (needs_replica && !is_followed).then(|| {
        (WaitingFor::Sync, "the migration waits until the target has a replica in sync".to_owned())
    })
}
