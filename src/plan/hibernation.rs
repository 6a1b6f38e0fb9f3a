//! Hibernation: stops all pods and keeps the volumes, and starts the pods again (ADR 35).
//!
//! ```text
//!   finish other work ─> mark ─> switch over to pod 0 ─> stop the replicas ─> stop the primaries
//!   start the primaries ─> start each shard's replicas ─> unmark ─> apply edits made meanwhile
//! ```
//!
//! A StatefulSet scales by ordinal, so the primaries move to ordinal 0. They stop last and start
//! first. A replica, whose volume lacks the last writes, thus never runs while its primary is down.
//!
//! The gateway stops first, and starts last. The backup agent stops after the primaries, so that it
//! archives their last writes.
//!
//! The mark is an annotation on each StatefulSet. While any has it, this module replaces the
//! ordinary planner, so that the nodes start with the settings that wrote their files.

use holdfast_wire::state::BootState;
use serde_json::json;

use super::restore::{fails_to_start, what_prevents_saving};
use super::set_patch::SetChange;
use super::step::{FailoverMode, Step};
use super::switchover::is_busy;
use super::topology::{Leader, Member};
use super::waiting::WaitingFor;
use super::{
    Context, Plan, backup, external, failover, gateway, join, objects, open_slots, presence,
    replicas,
};
use crate::api::PersistenceMode;
use crate::facts::{Observed, StatefulSetFact};
use crate::resources::revision_in;
use crate::validate::ValidatedCluster;

/// How far hibernation has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    Awake,
    /// Hibernation is requested, and waits for the cluster to converge.
    Preparing,
    Stopping,
    /// There are no pods.
    Down,
    Waking,
}

pub(crate) fn stage(cluster: &ValidatedCluster, observed: &Observed) -> Stage {
    let is_marked = observed.carried.formed && sets(observed).any(is_marked);
    let is_down = has_no_nodes(observed) && !(is_marked && backup::has_agent(cluster, observed));
    match (cluster.hibernate, is_marked) {
        (true, _) if is_down => Stage::Down,
        (true, true) => Stage::Stopping,
        (true, false) => Stage::Preparing,
        (false, true) => Stage::Waking,
        (false, false) => Stage::Awake,
    }
}

/// The persistence mode that writes the volumes, from the start of a hibernation to its end.
pub(crate) fn written_mode(observed: &Observed) -> Option<PersistenceMode> {
    let mark = sets(observed).find_map(|set| set.state.hibernated.as_ref())?;
    serde_json::from_value(json!(mark)).ok().filter(|_| observed.carried.formed)
}

/// The pod that this patch stops, if its last writes survive only in the snapshot at its exit.
#[cfg(feature = "client")]
pub(crate) fn pod_that_must_save<'a>(
    patch: &super::SetPatch,
    observed: &'a Observed,
) -> Option<&'a crate::facts::PodFact> {
    let saves = patch.change == SetChange::Scale(0)
        && written_mode(observed) == Some(PersistenceMode::Snapshot);
    let set = sets(observed).find(|set| saves && set.uid == patch.uid)?;
    observed.pods.iter().find(|pod| (pod.shard, pod.ordinal) == (set.shard, 0) && !pod.deleting)
}

/// Plans hibernation or waking. Returns false if the ordinary planner is in charge.
pub(super) fn takes_over(context: &Context<'_>, plan: &mut Plan) -> bool {
    match stage(context.cluster, context.observed) {
        Stage::Awake | Stage::Preparing => {
            // A restored StatefulSet can have the mark. Adoption needs all pods at once.
            let marked = sets(context.observed).filter(|set| is_marked(set));
            plan.steps.extend(marked.map(|set| SetChange::Hibernated(None).on(set)));
            return false;
        }
        Stage::Waking if needs_edits(context) => return false,
        Stage::Waking if super::standby::delays_waking(context, plan) => {}
        Stage::Waking => wake(context, plan),
        Stage::Stopping if !has_no_nodes(context.observed) => stop(context, plan),
        Stage::Stopping | Stage::Down => backup::stop_agent(context, plan),
    }
    if context.cluster.hibernate {
        gateway::remove(context, plan);
        backup::while_hibernating(context, plan);
    }
    objects::ownership(context, plan);
    true
}

/// Begins hibernation once the ordinary plan is empty, so that no migration or update is cut off.
pub(super) fn begin(context: &Context<'_>, plan: &mut Plan) {
    if stage(context.cluster, context.observed) != Stage::Preparing
        || plan.steps.iter().any(|step| !gateway::is_its_step(context, step))
        || plan.waiting_on.iter().any(|it| !super::waiting::ALLOWS_HIBERNATION.contains(&it.reason))
    {
        return;
    }
    if let Some(pod) = context.cluster.fenced.first() {
        let message = "the pod is fenced; unfence it so that the cluster can hibernate";
        return plan.wait(WaitingFor::Fenced, pod, message.to_owned());
    }
    if deletes_claims(context, plan) {
        return;
    }
    let map = context.observed.config_map();
    let revision = map.map(|fact| revision_in(&fact.live));
    let mut members = context.topology.members.values();
    let obstacle = members.find_map(|member| {
        let is_behind = revision != Some(&*member.state.config_revision);
        let why = is_behind.then_some("it has not applied the configuration yet");
        Some((member, why.or_else(|| what_prevents_stop(context, member))?))
    });
    match obstacle {
        Some((member, why)) => wait_for_node(member, why, plan),
        None => mark(context, plan),
    }
}

/// Whether scaling down would delete claims: an edit or a webhook has changed the policy, or
/// Kubernetes keeps a deleted claim only for the pod that uses it. `last_copy.rs` would stop only
/// the last step, and leave the cluster without replicas.
fn deletes_claims(context: &Context<'_>, plan: &mut Plan) -> bool {
    let observed = context.observed;
    let mut running = observed.pods.iter().filter(|pod| !pod.deleting);
    if let Some(pod) = running.find(|pod| super::last_copy::loses_volume(observed, pod)) {
        let message = "hibernation would destroy its volume, whose claim is being deleted. Undo \
                       spec.hibernate, and delete such pods one at a time, each while another pod \
                       of its shard is in sync";
        plan.wait(WaitingFor::UnsafeStop, &pod.name, message.to_owned());
        return true;
    }
    let found = sets(observed).find(|set| set.state.deletes_claims);
    if let Some(set) = found {
        let message = "hibernation would delete the volumes; set the StatefulSet's \
                       persistentVolumeClaimRetentionPolicy.whenScaled to Retain";
        plan.wait(WaitingFor::UnsafeStop, &set.name, message.to_owned());
    }
    found.is_some()
}

/// The number of pods of a shard whose primary has yet to return from hibernation.
pub(super) fn pods_while_waking(context: &Context<'_>, shard: u16) -> Option<u16> {
    let set = context.stateful_set(shard).filter(|set| is_marked(set))?;
    (context.observed.carried.formed && !has_woken(context, set)).then_some(1)
}

fn sets(observed: &Observed) -> impl Iterator<Item = &StatefulSetFact> {
    observed.stateful_sets.iter().filter(|set| !set.deleting)
}

fn has_no_nodes(observed: &Observed) -> bool {
    observed.pods.is_empty() && sets(observed).all(|set| set.replicas == 0)
}

fn is_marked(set: &StatefulSetFact) -> bool {
    set.state.hibernated.is_some()
}

fn mode(context: &Context<'_>) -> String {
    json!(context.cluster.persistence.mode).as_str().unwrap_or_default().to_owned()
}

fn mark(context: &Context<'_>, plan: &mut Plan) {
    let unmarked = sets(context.observed).filter(|set| !is_marked(set));
    plan.steps.extend(unmarked.map(|set| SetChange::Hibernated(Some(mode(context))).on(set)));
}

/// The repairs that running nodes need, without any change to an object.
fn keep_serving(context: &Context<'_>, plan: &mut Plan) {
    failover::failover(context, plan);
    join::join(context, plan);
    replicas::replicas(context, plan);
    external::announce_addresses(context, plan);
    presence::label_roles(context, plan);
}

fn stop(context: &Context<'_>, plan: &mut Plan) {
    mark(context, plan);
    if !plan.steps.is_empty() {
        return;
    }
    let observed = context.observed;
    if sets(observed).all(|set| set.replicas > 0) {
        keep_serving(context, plan);
    }
    if deletes_claims(context, plan) {
        return;
    }
    let mut has_replicas = observed.pods.iter().any(|pod| pod.ordinal > 0);
    for set in sets(observed) {
        // A replica that was elected just before its pod was removed must come back.
        let needed = pods_with_owner(context, set.shard);
        has_replicas |= set.replicas.max(needed) > 1;
        if needed > set.replicas.max(1) {
            plan.steps.push(SetChange::Scale(needed).on(set));
        } else if set.replicas > 1 {
            stop_replicas(context, set, plan);
        }
    }
    let what = if has_replicas { "replicas" } else { "primaries" };
    if has_replicas || primaries_can_stop(context, plan) {
        let message = format!("waiting for the {what} to stop");
        plan.wait(WaitingFor::Hibernation, &context.cluster.name, message);
        let running = sets(observed).filter(|set| !has_replicas && set.replicas > 0);
        plan.steps.extend(running.map(|set| SetChange::Scale(0).on(set)));
    }
}

/// The number of pods that includes every slot owner of this shard that does not respond.
fn pods_with_owner(context: &Context<'_>, shard: u16) -> u16 {
    let owners = context.topology.heard.values().filter(|heard| !heard.slots.is_empty());
    let positions =
        owners.filter_map(|heard| heard.position).filter(|position| position.0 == shard);
    positions.map(|(_, ordinal)| ordinal + 1).max().unwrap_or_default()
}

fn stop_replicas(context: &Context<'_>, set: &StatefulSetFact, plan: &mut Plan) {
    let leader = match context.topology.leader(set.shard) {
        Leader::Member(leader) if leader.is_serving_primary() && !leader.pod.deleting => leader,
        _ => {
            let message = "hibernation waits until the shard has a serving primary".to_owned();
            return plan.wait(WaitingFor::SilentNode, &set.name, message);
        }
    };
    if leader.pod.ordinal == 0 {
        return match what_prevents_stop(context, leader) {
            Some(why) => wait_for_node(leader, why, plan),
            None => plan.steps.push(SetChange::Scale(1).on(set)),
        };
    }
    let first = context.member_at(set.shard, 0);
    match first
        .filter(|first| first.primary_id == Some(leader.id) && context.could_be_primary(first))
    {
        // One switchover at a time, because two elections would interfere.
        Some(_) if is_busy(plan) || open_slots::holds_switchover(context, leader).is_some() => {}
        Some(first) => plan.steps.push(Step::Failover {
            on: first.address(),
            primary_id: leader.id,
            mode: FailoverMode::Graceful,
            proof: None,
        }),
        None => {
            let message = "hibernation waits until the shard's pod 0 can become its primary";
            plan.wait(WaitingFor::Sync, &set.name, message.to_owned());
        }
    }
}

/// Whether every remaining process would save its keys. If not, adds what to wait for.
fn primaries_can_stop(context: &Context<'_>, plan: &mut Plan) -> bool {
    let pods = context.observed.pods.iter();
    for pod in pods.filter(|pod| !pod.deleting && !pod.container.running_id.is_empty()) {
        let Some(member) = context.member_at(pod.shard, pod.ordinal) else {
            let message = "hibernation waits until the node responds".to_owned();
            plan.wait(WaitingFor::SilentNode, &pod.name, message);
            return false;
        };
        if let Some(why) = what_prevents_stop(context, member) {
            wait_for_node(member, why, plan);
            return false;
        }
    }
    true
}

/// Why stopping this node could lose writes.
fn what_prevents_stop(context: &Context<'_>, member: &Member<'_>) -> Option<&'static str> {
    if !member.is_serving_primary() {
        return None;
    }
    let saves = context.cluster.persistence.mode == PersistenceMode::Snapshot;
    if member.is_migrating() {
        Some("it is migrating slots")
    } else if saves && member.state.volume.is_some_and(|v| v.available_bytes < v.rewrite_bytes) {
        Some("its volume has no room for a snapshot")
    } else {
        what_prevents_saving(member.state)
    }
}

fn wait_for_node(member: &Member<'_>, why: &str, plan: &mut Plan) {
    let message = format!("the node cannot be stopped safely, because {why}");
    plan.wait(WaitingFor::Hibernation, &member.pod.name, message);
}

fn wake(context: &Context<'_>, plan: &mut Plan) {
    let marked = || sets(context.observed).filter(|set| is_marked(set));
    if marked().all(|set| has_woken(context, set)) {
        return plan.steps.extend(marked().map(|set| SetChange::Hibernated(None).on(set)));
    }
    objects::recreate_missing(context, plan);
    keep_serving(context, plan);
    presence::nudge_slow_starts(context, plan);
    for set in marked() {
        let has_woken = has_woken(context, set);
        let pods = if has_woken { context.pods_per_shard() } else { 1 };
        if set.replicas < pods {
            plan.steps.push(SetChange::Scale(pods).on(set));
        }
        if !has_woken && context.pod(set.shard, 0).is_some_and(fails_to_start) {
            let message = format!(
                "the primary cannot start, and no edit is applied until spec.persistence.mode is \
                 {} again",
                set.state.hibernated.as_deref().unwrap_or_default()
            );
            plan.wait(WaitingFor::UnsafeStop, &set.name, message);
        } else if !has_woken {
            let message = "waiting for the primary to start and load its data".to_owned();
            plan.wait(WaitingFor::PodRunning, &set.name, message);
        }
    }
}

/// Whether the shard's replicas may run. If pod 0 has lost its volume, they have the only copy.
fn has_woken(context: &Context<'_>, set: &StatefulSetFact) -> bool {
    let first = context.pod(set.shard, 0).filter(|pod| !pod.deleting && set.replicas > 0);
    let is_up = first.and_then(|pod| pod.view.state()).is_some_and(|state| {
        state.stays_out || !matches!(state.boot, BootState::Loading | BootState::Leaving)
    });
    is_up || set.replicas > 1
}

/// Whether a pod cannot start as it was, so that edits such as a new image must be applied first.
/// Never with another persistence mode, in which a node would ignore its files.
fn needs_edits(context: &Context<'_>) -> bool {
    let observed = context.observed;
    let mut modes = sets(observed).filter_map(|set| set.state.hibernated.as_ref());
    (!observed.obstacles.is_empty() || observed.pods.iter().any(fails_to_start))
        && modes.all(|written| *written == mode(context))
        && sets(observed).any(|set| is_marked(set) && !has_woken(context, set))
}
