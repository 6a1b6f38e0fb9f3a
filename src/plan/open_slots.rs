//! Repairs what a manual reshard has left: open, unclaimed and disputed slots, and misplaced keys.
//!
//! `diagnosis.rs` finds the state of each irregular slot and the next step of its repair. This file
//! decides whether that step is safe now, groups the slots, and names them in the status. ADR 32
//! lists the states.

mod diagnosis;

use std::collections::BTreeMap;

use holdfast_wire::id::NodeId;
use holdfast_wire::slot::{Slot, SlotSet};
use holdfast_wire::state::NodeRole;

use super::step::{SlotRepair, Step, slots_text};
use super::topology::Member;
use super::waiting::WaitingFor;
use super::{Context, Plan};
use crate::resources::pod_name;
use diagnosis::{Diagnosis, Next, View};

/// How long a slot must have been irregular before it is repaired.
const SETTLE_MS: i64 = 5000;
/// A manual reshard counts as abandoned when it has sent no command for this long.
const ABANDONED_MS: u64 = 20_000;
/// The longest that a slot is left to a manual reshard, even an active one.
const MANUAL_MAX_MS: i64 = 600_000;
/// The maximum number of slot ranges in a message.
const RANGES_SHOWN: usize = 8;

/// What holds a repair back.
struct Guards {
    /// Why nothing can be repaired now.
    obstacle: Option<String>,
    settled: SlotSet,
    overdue: SlotSet,
    /// Slots of running jobs of CLUSTER MIGRATESLOTS.
    in_jobs: SlotSet,
}

pub(super) fn repair(context: &Context<'_>, plan: &mut Plan) {
    let irregular = context.observed.irregular_slots.all();
    if irregular.is_empty() {
        return;
    }
    let views = diagnosis::views(&context.topology);
    let guards = Guards::new(context);
    let mut steps: BTreeMap<(NodeId, SlotRepair), SlotSet> = BTreeMap::new();
    let mut messages: BTreeMap<(WaitingFor, &str, String), SlotSet> = BTreeMap::new();
    for slot in irregular.iter() {
        let Some(found) = diagnosis::diagnose(&views, slot) else { continue };
        // Views differ for a moment after every failover and migration.
        if !guards.settled.contains(slot) && (found.is_gossip || guards.in_jobs.contains(slot)) {
            continue;
        }
        let (reason, outlook) = match (&found.next, guards.hold(context, &found, slot)) {
            (Next::Wait(what), _) => (WaitingFor::SlotRepair, (*what).to_owned()),
            (Next::Step { intent, .. }, Some((reason, until))) => {
                (reason, format!("the operator will {intent} {until}"))
            }
            (Next::Step { on, action, intent }, None) => {
                steps.entry((on.member.id, *action)).or_default().insert(slot);
                progress(on, *action, intent)
            }
        };
        let message = format!("{}; {outlook}", found.state);
        messages.entry((reason, found.about, message)).or_default().insert(slot);
    }
    for ((reason, about, message), slots) in messages {
        plan.wait(reason, about, format!("{}: {message}", named(&slots)));
    }
    push_steps(context, steps, plan);
}

fn progress(on: &View<'_, '_>, action: SlotRepair, intent: &str) -> (WaitingFor, String) {
    let error = on.member.state.open_slots.as_ref().map_or("", |open| &open.move_error);
    if matches!(action, SlotRepair::MoveKeys { .. }) && !error.is_empty() {
        return (
            WaitingFor::SlotRepairBlocked,
            format!("the operator is trying to {intent}: {error}"),
        );
    }
    (WaitingFor::SlotRepair, format!("the operator will {intent} now"))
}

/// Two nodes that take a new epoch at once get the same one, and then neither claim wins. So only
/// one node per plan takes an epoch, and unserved slots go first.
fn push_steps(
    context: &Context<'_>,
    steps: BTreeMap<(NodeId, SlotRepair), SlotSet>,
    plan: &mut Plan,
) {
    let takes_epoch = steps.keys().filter(|(_, action)| action.takes_epoch());
    let chosen = takes_epoch.min_by_key(|(_, action)| *action).map(|(id, _)| *id);
    for ((id, action), slots) in steps {
        if let Some(member) = context.topology.members.get(&id)
            && (!action.takes_epoch() || chosen == Some(id))
        {
            plan.steps.push(Step::RepairSlots { on: member.address(), slots, action });
        }
    }
}

fn named(slots: &SlotSet) -> String {
    let ranges = slots.ranges();
    match ranges.get(..RANGES_SHOWN).filter(|_| ranges.len() > RANGES_SHOWN) {
        Some(first) => format!("slots {} and more", slots_text(&SlotSet::from_ranges(first))),
        None if slots.len() == 1 => format!("slot {}", slots_text(slots)),
        None => format!("slots {}", slots_text(slots)),
    }
}

/// A client has recently changed slots or migrated keys on this node.
pub(super) fn is_resharded_by_hand(member: &Member<'_>) -> bool {
    let idle_ms = member.state.open_slots.as_ref().and_then(|open| open.manual_idle_ms);
    idle_ms.is_some_and(|idle_ms| idle_ms < ABANDONED_MS)
}

/// Why a planned switchover of this primary must wait. Replicas do not get marks, so the successor
/// of a source would report moved keys as absent. The successor of a target only refuses them for
/// a moment, so a target is not held when the repair may need its update. Fencing overrides both.
pub(super) fn holds_switchover(context: &Context<'_>, primary: &Member<'_>) -> Option<String> {
    let open = primary.state.open_slots.as_ref().filter(|_| !context.is_fenced(primary.pod))?;
    let may_need_update = context.topology.members.values().any(|member| {
        let open = member.state.open_slots.as_ref();
        open.is_some_and(|open| !open.move_error.is_empty())
    });
    let is_held = !open.migrating.is_empty() || !open.importing.is_empty() && !may_need_update;
    is_held
        .then(|| format!("{} will switch over when its open slots are repaired", primary.pod.name))
}

impl Guards {
    fn new(context: &Context<'_>) -> Self {
        let (observed, members) = (context.observed, || context.topology.members.values());
        let jobs = members().flat_map(|member| &member.state.migrations);
        let running = jobs.filter(|job| job.state == "running");
        Self {
            obstacle: obstacle(context),
            settled: observed.irregular_slots.since(observed.at_ms - SETTLE_MS),
            overdue: observed.irregular_slots.since(observed.at_ms - MANUAL_MAX_MS),
            in_jobs: running
                .fold(SlotSet::new(), |all, job| all.union(&SlotSet::from_ranges(&job.slots))),
        }
    }

    /// Why the next step for this slot must wait, as the end of a sentence.
    fn hold(
        &self,
        context: &Context<'_>,
        found: &Diagnosis<'_, '_>,
        slot: Slot,
    ) -> Option<(WaitingFor, String)> {
        let Next::Step { action, .. } = &found.next else { return None };
        let soon = |until: &str| Some((WaitingFor::SlotRepair, until.to_owned()));
        let blocked = |until: String| Some((WaitingFor::SlotRepairBlocked, until));
        let involved = || found.involved.iter().map(|view| view.member);
        // Restoring an owner makes a slot available, and does not get in the way of a reshard.
        let is_urgent = matches!(action, SlotRepair::Claim { .. } | SlotRepair::Announce);
        if let Some(obstacle) = &self.obstacle {
            return soon(obstacle);
        }
        if let Some(member) = involved().find(|member| context.is_fenced(member.pod)) {
            return blocked(format!("when {} is no longer fenced", member.pod.name));
        }
        let races_a_job = *action == SlotRepair::Take && involved().any(Member::is_migrating);
        if self.in_jobs.contains(slot) || races_a_job {
            return soon("when the running slot migration has ended");
        }
        if !is_urgent && !self.overdue.contains(slot) && involved().any(is_resharded_by_hand) {
            let seconds = ABANDONED_MS / 1000;
            return soon(&format!("when the manual reshard has been idle for {seconds} s"));
        }
        if let SlotRepair::MoveKeys { to } = action {
            let replicas = || context.topology.replicas_of(*to);
            if replicas().next().is_some() && !replicas().any(Member::is_synced) {
                return blocked("when the target has a replica in sync".to_owned());
            }
        }
        if self.settled.contains(slot) { None } else { soon("in a few seconds") }
    }
}

/// A primary that does not answer may own the slot or hold its keys, and views that differ about
/// roles or epochs show a failover or a claim that is still spreading.
fn obstacle(context: &Context<'_>) -> Option<String> {
    let topology = &context.topology;
    if let Some(heard) = topology.heard.values().find(|heard| heard.primary_id.is_none()) {
        let pod =
            heard.position.map(|(shard, ordinal)| pod_name(&context.cluster.name, shard, ordinal));
        let name = pod.unwrap_or_else(|| format!("node {}", heard.id));
        return Some(format!("when {name} responds or is replaced"));
    }
    for member in topology.members.values() {
        // A node that is starting does not report where its keys are yet.
        let serves = member.is_ready() && member.state.open_slots.is_some() && !member.pod.deleting;
        if member.state.role == NodeRole::Primary && !serves {
            return Some(format!("when {} serves or is replaced", member.pod.name));
        }
        let is_behind = member.peers.listed.iter().any(|(id, peer)| {
            topology.members.get(id).is_some_and(|other| {
                peer.role != other.state.role
                    || !other.slots.is_empty() && peer.config_epoch != other.state.config_epoch
            })
        });
        if is_behind && member.is_ready() {
            return Some("when all nodes agree on roles and epochs".to_owned());
        }
    }
    None
}
