//! Moves slots until the shards hold about the same number of bytes (`rebalance.policy: Memory`).
//!
//! Migrations are planned in rounds: a round starts when none is running and every primary has
//! measured the slots that it owns now. No decision therefore depends on bytes in transit.
//!
//! A move takes at most three quarters of the difference between two shards, so it lowers the sum
//! of the squared sizes, and unchanged data cannot cause a cycle. That holds for a slot of any
//! size: one that is larger than a share ends up alone in its shard.
//!
//! Changing data is damped by hysteresis. A rebalance starts at a difference of the tolerance, and
//! continues down to a quarter of it while the nodes report that slots have just moved.

use std::cmp::Reverse;

use holdfast_wire::slot::{SLOTS, Slot, SlotSet};

use super::slots::{BATCH_SLOTS_MAX, what_keeps_from_moving};
use super::step::Step;
use super::topology::{Member, Topology};
use super::waiting::WaitingFor;
use super::{Context, Plan, memory};
use crate::api::ANNOTATION_REBALANCE;
use crate::validate::ValidatedCluster;

/// Each slot counts as this much more than it holds, so that an empty cluster is balanced by slots.
const SLOT_WEIGHT: u64 = 256;

/// Sizes change with every write, so a lower tolerance would keep slots moving.
const TOLERANCE_PERCENT_MIN: u8 = 10;

/// A smaller difference starts a rebalance only if one shard is twice the size of the other.
const DIFFERENCE_MIN: u64 = 4 << 20;

/// For how long after a move a rebalance counts as in progress. It is shorter than the interval at
/// which an idle cluster is reconciled.
const IN_PROGRESS_MS: u64 = 10_000;

/// Slots that a node has measured together.
#[derive(Clone, Copy)]
struct Range {
    first: u16,
    last: u16,
    /// The memory of their keys.
    bytes: u64,
    /// Their share of the node's search indexes. It needs room, but is not part of the weight: it
    /// is an estimate that changes when they move, which could make them move back.
    index_bytes: u64,
}

impl Range {
    fn needed_bytes(self) -> u64 {
        self.bytes + self.index_bytes
    }

    fn slots(self) -> u16 {
        self.last - self.first + 1
    }

    fn weight(self) -> u64 {
        weight(self.bytes, self.slots())
    }
}

/// A primary, as it will be after the moves that this round has planned so far.
struct Shard<'t, 'a> {
    member: &'t Member<'a>,
    stays: bool,
    weight: u64,
    /// Bytes that it can take below its `maxmemory`.
    free_bytes: u64,
    /// In one round a shard gives or takes, but not both.
    gives: bool,
    takes: bool,
}

/// The size by which shards are compared.
pub(crate) fn weight(bytes: u64, slots: u16) -> u64 {
    bytes.saturating_add(u64::from(slots) * SLOT_WEIGHT)
}

/// Whether two shards of these weights differ enough to start a rebalance, or to continue one.
pub(crate) fn differ(heavy: u64, light: u64, tolerance_percent: u8, continues: bool) -> bool {
    let tolerated = heavy / 100 * u64::from(tolerance_percent.max(TOLERANCE_PERCENT_MIN));
    let threshold =
        if continues { tolerated / 4 } else { tolerated.max(DIFFERENCE_MIN.min(heavy / 2)) };
    heavy.saturating_sub(light) > threshold
}

/// The measured ranges that the member still owns. Implausible ones are left out.
fn ranges<'m>(member: &'m Member<'_>) -> impl Iterator<Item = Range> + 'm {
    let all = member.state.slot_sizes.ranges.iter();
    let all = all.filter(|(first, last, bytes)| first <= last && *last < SLOTS && *bytes < 1 << 46);
    let owned = all.filter(|(first, ..)| member.slots.contains(Slot(*first)));
    let of_indexes = member.state.search.used_bytes.min(1 << 46);
    let of_keys: u128 = owned.clone().map(|(.., bytes)| u128::from(*bytes)).sum();
    owned.map(move |&(first, last, bytes)| {
        let index_bytes = (u128::from(of_indexes) * u128::from(bytes) / of_keys.max(1)) as u64;
        Range { first, last, bytes, index_bytes }
    })
}

fn slots_of(ranges: impl Iterator<Item = Range>) -> SlotSet {
    SlotSet::from_ranges(&ranges.map(|range| (range.first, range.last)).collect::<Vec<_>>())
}

/// An estimate of the memory that these slots of the member need; 0 until it has measured them.
pub(super) fn bytes_in(member: &Member<'_>, slots: &SlotSet) -> u64 {
    let part = |range: Range| {
        let within = (range.first..=range.last).filter(|slot| slots.contains(Slot(*slot)));
        range.needed_bytes() * within.count() as u64 / u64::from(range.slots())
    };
    ranges(member).map(part).sum()
}

/// An estimate of the slots and the bytes that remain to be moved.
pub(crate) fn remaining(cluster: &ValidatedCluster, topology: &Topology<'_>) -> (u64, u64) {
    let total: u64 = topology.members.values().flat_map(ranges).map(Range::weight).sum();
    let share = total / u64::from(cluster.shards.max(1));
    let (mut slots, mut bytes) = (0, 0);
    for member in topology.members.values() {
        let weights = || ranges(member).map(Range::weight);
        let (held, largest) = (weights().sum::<u64>(), weights().max().unwrap_or_default());
        let kept = if member.pod.shard < cluster.shards { share.max(largest) } else { 0 };
        let surplus = held.saturating_sub(kept);
        slots += surplus * u64::from(member.slots.len()) / held.max(1);
        bytes += surplus;
    }
    (slots, bytes)
}

/// Plans a round. `primaries` are the slot owners and the primaries of the desired shards, each
/// with whether it stays. No migration may be running.
pub(super) fn balance(context: &Context<'_>, primaries: &[(&Member<'_>, bool)], plan: &mut Plan) {
    let is_outdated = |member: &&Member<'_>| slots_of(ranges(member)) != member.slots;
    if let Some(member) = primaries.iter().map(|(member, _)| *member).find(is_outdated) {
        let has_migrated = !member.state.migrations.is_empty();
        let reason = if has_migrated { WaitingFor::SlotSizes } else { WaitingFor::Loading };
        return plan.wait(reason, &member.pod.name, "the node is measuring its slots".to_owned());
    }
    let room = memory::room_now_bytes(context.cluster, context.observed).unwrap_or(u64::MAX);
    let mut shards: Vec<Shard<'_, '_>> = primaries
        .iter()
        .map(|&(member, stays)| {
            let weight = ranges(member).map(Range::weight).sum();
            let free_bytes = room.saturating_sub(member.state.used_bytes);
            Shard { member, stays, weight, free_bytes, gives: false, takes: false }
        })
        .collect();
    shards.sort_by_key(|shard| (shard.stays, Reverse(shard.weight), shard.member.pod.shard));
    if let Some((shard, range)) = what_fits_nowhere(&shards) {
        let message = format!(
            "slots {}-{} do not fit into any remaining shard within maxMemory; add memory, delete \
             keys or keep more shards",
            range.first, range.last
        );
        return plan.wait(WaitingFor::NoRoom, &shard.member.pod.name, message);
    }
    let is_asked = context.cluster.rebalance.is_requested;
    let sizes = primaries.iter().map(|(member, _)| &member.state.slot_sizes);
    let is_recent = sizes.filter_map(|sizes| sizes.moved_ago_ms).any(|ms| ms < IN_PROGRESS_MS);
    plan_round(context, &mut shards, is_asked || is_recent, plan);
    if is_asked && !shards.iter().any(|shard| shard.gives) {
        plan.steps.push(Step::Annotate { name: ANNOTATION_REBALANCE, value: None });
    }
}

/// Slots of a shard that is being removed for which no other shard has room.
fn what_fits_nowhere<'s, 't, 'a>(
    shards: &'s [Shard<'t, 'a>],
) -> Option<(&'s Shard<'t, 'a>, Range)> {
    let most = shards.iter().filter(|shard| shard.stays).map(|shard| shard.free_bytes).max()?;
    let mut leaving = shards.iter().filter(|shard| !shard.stays);
    let is_too_large = |range: &Range| range.needed_bytes() > most;
    leaving.find_map(|shard| Some((shard, ranges(shard.member).find(is_too_large)?)))
}

/// `shards` begins with those that are being removed, and continues from the largest one down.
fn plan_round(
    context: &Context<'_>,
    shards: &mut [Shard<'_, '_>],
    continues: bool,
    plan: &mut Plan,
) {
    let cluster = context.cluster;
    let total: u64 = shards.iter().map(|shard| shard.weight).sum();
    let share = total / u64::from(cluster.shards.max(1));
    let is_draining = shards.iter().any(|shard| !shard.stays);
    let (mut planned, mut has_work) = (0, false);
    for from in 0..shards.len() {
        let source = &shards[from];
        // A shard below its share gives only when the larger ones cannot.
        let must_wait = is_draining || source.takes || has_work && source.weight <= share;
        if planned == cluster.rebalance.max_concurrent || source.stays && must_wait {
            continue;
        }
        let is_target = |to: &usize| {
            let (target, tolerance) = (&shards[*to], cluster.rebalance.tolerance_percent);
            let is_smaller = differ(source.weight, target.weight, tolerance, continues);
            target.stays && !target.gives && (is_smaller || !source.stays)
        };
        let mut targets: Vec<usize> = (0..shards.len()).filter(is_target).collect();
        targets.sort_by_key(|to| (shards[*to].weight, shards[*to].member.pod.shard));
        let mut batches = targets.into_iter().map(|to| (to, batch(source, &shards[to], share)));
        let Some((to, batch)) = batches.find(|(_, batch)| !batch.is_empty()) else { continue };
        let (source, target) = (source.member, shards[to].member);
        (shards[from].gives, has_work) = (true, true);
        if let Some((reason, message)) = what_keeps_from_moving(context, source, target) {
            plan.wait(reason, &target.pod.name, message);
            continue;
        }
        for range in &batch {
            shards[to].weight += range.weight();
            shards[to].free_bytes -= range.needed_bytes();
        }
        shards[to].takes = true;
        planned += 1;
        let slots = slots_of(batch.into_iter());
        plan.steps.push(Step::MigrateSlots { source: source.address(), target: target.id, slots });
    }
}

/// The ranges to move next. They fit into the target's free memory.
fn batch(source: &Shard<'_, '_>, target: &Shard<'_, '_>, share: u64) -> Vec<Range> {
    let gap = source.weight.saturating_sub(target.weight);
    let deficit = share.saturating_sub(target.weight);
    // The first range may exceed the budget, or a large slot could never move.
    let (first_max, budget) = match source.weight.saturating_sub(share).min(deficit) {
        _ if !source.stays => (u64::MAX, deficit),
        0 => (gap / 4 * 3, gap / 2),
        needed => (gap / 4 * 3, needed),
    };
    // Large slots go first, while there is room for them. The rest go from the end, which keeps
    // the slot map in few pieces.
    let average = source.weight / u64::from(source.member.slots.len().max(1));
    let mut candidates: Vec<Range> = ranges(source.member).collect();
    candidates.sort_by_key(|range| {
        let per_slot = range.weight() / u64::from(range.slots());
        Reverse((if per_slot > 2 * average { per_slot } else { 0 }, range.first))
    });
    let (mut chosen, mut weight, mut bytes, mut slots) = (Vec::new(), 0, 0, 0);
    for range in candidates {
        let fits = if chosen.is_empty() {
            range.weight() <= first_max
        } else {
            weight + range.weight() <= budget && slots + range.slots() <= BATCH_SLOTS_MAX
        };
        if fits && bytes + range.needed_bytes() <= target.free_bytes {
            weight += range.weight();
            bytes += range.needed_bytes();
            slots += range.slots();
            chosen.push(range);
        }
    }
    chosen
}
