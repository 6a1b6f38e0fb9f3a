//! Rolling updates: replaces the pods of an outdated revision or with an outdated volume.
//!
//! In each shard the replicas go first, then comes a switchover, then the old primary goes. Up to
//! `maxParallelShards` shards replace one pod each, and only while the rest of the cluster is
//! healthy (invariants S1 and S2).
//!
//! Three exceptions let a reverted mistake heal without manual steps:
//!
//! - A pod whose node cannot start may be replaced at any time.
//! - So may a replica that has never caught up with a serving primary.
//! - A pod that is unready only because of a sidecar does not block the update, and goes first.
//!
//! A pod that is outdated only by its resources is resized instead, if possible (`resize.rs`).
//!
//! An up-to-date pod is replaced only when earlier spreading rules leave a pod unschedulable.
//! `resources/pod.rs` defines the revision.

use holdfast_wire::state::BootState;

use super::memory::UpdateHold;
use super::resize::{self, Verdict};
use super::restore::may_be_restoring;
use super::step::{FailoverMode, Step};
use super::storage::claims;
use super::topology::{Leader, Member};
use super::waiting::WaitingFor;
use super::{Context, Plan, databases, indexes, last_copy, switchover};
use crate::api::{ANNOTATION_APPROVED, NoReplica};
use crate::facts::{CertificateFact, PodFact};
use crate::resources::shard_name;

/// How long a newly started node gets to catch up.
const CATCHING_UP_MS: u64 = 10_000;

pub(super) fn rollout(context: &Context<'_>, plan: &mut Plan) {
    if context.memory_hold == UpdateHold::Everything
        || databases::stops_rollout(context.cluster, context.observed)
    {
        return;
    }
    let misplaced = context.observed.pods.iter().filter(|pod| waits_by_a_former_rule(context, pod));
    let why = "a pod of its shard is unscheduled and this one has outdated scheduling rules";
    plan.steps.extend(misplaced.map(|pod| delete(pod, why)));
    let (fenced, outdated): (Vec<_>, Vec<_>) = context
        .observed
        .pods
        .iter()
        .filter(|pod| claims::is_due(context, pod) && !pod.deleting)
        .filter(|pod| template_is_current(context, pod.shard) && !may_be_restoring(context, pod))
        .partition(|pod| context.is_fenced(pod));
    for pod in fenced {
        let message = "the pod is outdated but fenced; unfence it so that it can be replaced";
        plan.wait(WaitingFor::Fenced, &pod.name, message.to_owned());
    }
    if outdated.is_empty() {
        return;
    }
    let may_go = |pod: &PodFact| resize::why_limit_stays(context, pod).is_none();
    let revised = || outdated.iter().filter(|pod| pod.revision != context.revision && may_go(pod));
    let stuck: Vec<_> = revised().filter(|pod| cannot_start(pod)).collect();
    if !stuck.is_empty() {
        let why = "its revision is outdated and it cannot start";
        plan.steps.extend(stuck.into_iter().map(|pod| delete(pod, why)));
        return;
    }
    if let Some(message) = what_cannot_be_mounted(context) {
        plan.wait(WaitingFor::Secret, &context.cluster.name, message);
        return;
    }
    let astray: Vec<_> = revised().filter(|pod| has_never_caught_up(context, pod)).collect();
    if !astray.is_empty() {
        let why = "its revision is outdated and it cannot sync with its primary";
        plan.steps.extend(astray.into_iter().map(|pod| delete(pod, why)));
        return;
    }
    // A blocked repair may need this update (more memory, for example), so it is not awaited.
    let repairs = plan.waiting_on.iter().any(|waiting| waiting.reason == WaitingFor::SlotRepair);
    if plan.moves_slots() || repairs {
        let message = "the update waits for slot migrations to finish".to_owned();
        plan.wait(WaitingFor::Update, &context.cluster.name, message);
        return;
    }
    if let Some(message) = what_is_not_whole(context) {
        plan.wait(WaitingFor::Update, &context.cluster.name, message);
        return;
    }
    replace_next(context, &outdated, plan);
}

/// Takes the next steps of the update in a healthy cluster.
fn replace_next(context: &Context<'_>, outdated: &[&PodFact], plan: &mut Plan) {
    let may_switch_over = context.memory_hold == UpdateHold::Nothing;
    let urgency = |pod: &PodFact| (claims::has_lost_claim(context, pod), pod.is_held_up);
    let highest = outdated.iter().map(|pod| urgency(pod)).max();
    let first: Vec<_> = outdated.iter().filter(|pod| Some(urgency(pod)) == highest).collect();
    // New volumes may turn out to be unavailable, which must cost only one replica.
    let at_once = context.cluster.update.max_parallel_shards.max(1);
    let at_once = if context.storage.remaining > 0 { 1 } else { usize::from(at_once) };
    let (mut deletions, mut resizes) = (Vec::new(), 0);
    for shard in context.kept_shards.iter().copied() {
        if deletions.len() + resizes >= at_once {
            break;
        }
        let Leader::Member(leader) = context.topology.leader(shard) else { continue };
        let of_shard = || first.iter().filter(|pod| pod.shard == shard).map(|pod| **pod);
        let is_replica = |pod: &PodFact| pod.uid != leader.pod.uid;
        let next = of_shard().max_by_key(|pod| (is_replica(pod), pod.ordinal));
        // A resize that has begun ends first, even if the roles have changed.
        let mut in_turn = of_shard().filter(|pod| resize::has_begun(pod)).chain(next);
        if in_turn.any(|pod| stays(context, pod, plan)) {
            resizes += 1;
            continue;
        }
        let replica = next.filter(|pod| is_replica(pod));
        let build = replica.and_then(|pod| indexes::unfinished_beside(context, shard, pod.ordinal));
        if let Some(build) = build {
            wait_for_indexes(context, shard, &build, plan);
            break;
        }
        match next {
            Some(pod) if is_replica(pod) => {
                let step = claims::replace(context, pod);
                deletions.extend(last_copy::permits(context, &step, plan).then_some(step));
            }
            Some(pod) if !may_switch_over => {
                let message = "the update waits until the updated replicas fit within maxmemory";
                plan.wait(WaitingFor::Update, &pod.name, message.to_owned());
            }
            // One switchover at a time, because two elections would interfere. Switchovers go
            // before deletions, so that the former primaries of these shards are replaced together.
            Some(_) if replace_primary(context, leader, plan) => return,
            // The primary cannot be replaced, and a quota or a permission may have been corrected.
            Some(pod) => {
                if let Some(Verdict::Refused(Some(request))) = resize::next(context, pod) {
                    plan.steps.push(request);
                    resizes += 1;
                }
            }
            None => {}
        }
    }
    plan.steps.extend(deletions);
}

/// Waits for a lower `maxmemory`, or takes the next step of the pod's resize. False if the pod must
/// be replaced instead.
fn stays(context: &Context<'_>, pod: &PodFact, plan: &mut Plan) -> bool {
    if let Some(message) = resize::why_limit_stays(context, pod) {
        plan.wait(WaitingFor::Update, &pod.name, message);
        return true;
    }
    let Some(Verdict::Resize(step, message)) = resize::next(context, pod) else { return false };
    plan.steps.extend(step);
    plan.wait(WaitingFor::Update, &pod.name, message);
    true
}

/// Until the StatefulSet has the desired template, a new pod would be made from the old one.
pub(super) fn template_is_current(context: &Context<'_>, shard: u16) -> bool {
    context.kept_shards.contains(&shard)
        && context.stateful_set(shard).is_some_and(|set| {
            set.revision == context.revision && !set.deleting && !super::edits::is_pending(set)
        })
}

/// `scheduling.spread` is not in the revision, because no serving pod is replaced for it. But a
/// pod's rule also keeps others off its Kubernetes node, so at formation running pods are replaced.
fn waits_by_a_former_rule(context: &Context<'_>, pod: &PodFact) -> bool {
    let template = context.stateful_set(pod.shard).map_or("", |set| &set.template);
    let waits = |other: &PodFact| other.shard == pod.shard && other.machine.is_empty();
    let is_in_the_way = || {
        !context.observed.carried.formed
            && context.member_at(pod.shard, pod.ordinal).is_some_and(Member::is_empty)
            && context.observed.pods.iter().any(waits)
    };
    pod.template != template
        && !(template.is_empty() || pod.template.is_empty())
        && pod.revision == context.revision
        && !(pod.deleting || context.is_fenced(pod))
        && (pod.machine.is_empty() || is_in_the_way())
}

pub(super) fn cannot_start(pod: &PodFact) -> bool {
    pod.container.running_id.is_empty()
        && (pod.machine.is_empty() || !pod.container.waiting_reason.is_empty())
}

/// Whether the node has nothing beyond what is on its volume, and its shard is served without it.
pub(super) fn has_never_caught_up(context: &Context<'_>, pod: &PodFact) -> bool {
    let Some(member) = context.member_at(pod.shard, pod.ordinal) else { return false };
    let Leader::Member(leader) = context.topology.leader(pod.shard) else { return false };
    let has_nothing = match member.primary_id {
        Some(_) => {
            member.state.has_copy == Some(false) || member.state.copy_is_of_this_life == Some(false)
        }
        None => member.is_empty(),
    };
    has_nothing
        && !pod.ready
        && member.is_ready()
        && member.for_ms >= CATCHING_UP_MS
        && leader.id != member.id
        && leader.is_serving_primary()
}

pub(super) fn delete(pod: &PodFact, why: &str) -> Step {
    Step::DeletePod { name: pod.name.clone(), uid: pod.uid.clone(), why: why.to_owned() }
}

/// Reports a Secret that a replacement pod would wait for after the old pod is already gone.
pub(super) fn what_cannot_be_mounted(context: &Context<'_>) -> Option<String> {
    let (cluster, observed) = (context.cluster, context.observed);
    let password = cluster.password_sources.in_pods.secret(&cluster.name);
    if let Some(missing) = password.filter(|key| !observed.passwords.contains_key(key)) {
        return Some(format!("the update waits until Secret {} has a password", missing.name));
    }
    match &observed.certificate {
        Some(CertificateFact::Unusable { why }) => {
            Some(format!("the update waits until the certificate is usable: {why}"))
        }
        _ => None,
    }
}

pub(super) fn what_is_not_whole(context: &Context<'_>) -> Option<String> {
    let topology = &context.topology;
    if !topology.is_covered() {
        return Some("the update waits until every slot is served".to_owned());
    }
    // Never switch over to a pod that is about to be removed.
    let is_scaling = (0..context.cluster.shards).any(|shard| {
        let set = context.stateful_set(shard);
        set.is_none_or(|set| set.replicas != context.pods_per_shard())
    });
    if is_scaling {
        return Some(
            "the update waits until every shard has the desired number of pods".to_owned(),
        );
    }
    if !context.all_pods_answer() || !topology.heard.is_empty() {
        return Some("the update waits until every node responds".to_owned());
    }
    for member in topology.members.values() {
        // A pod that was just replaced has no primary for a moment.
        let must_follow = member.primary_id.is_some()
            || matches!(topology.leader(member.pod.shard), Leader::Member(l) if l.id != member.id);
        let has_copies = member.copies().is_none_or(|n| n >= context.pods_per_shard().into());
        let is_exempt = member.slots.is_empty() || member.pod.shard >= context.cluster.shards;
        let is_synced = if must_follow { member.is_synced() } else { has_copies || is_exempt };
        let is_whole = member.state.boot == BootState::Ready && is_synced && !member.is_migrating();
        let is_held_up = member.pod.is_held_up && member.pod.revision != context.revision;
        // A shard may wait a long time for its first slots, and a node that is alone in such a
        // shard is not ready.
        let is_idle = !must_follow && member.is_empty();
        if !is_whole || member.pod.deleting || !(member.pod.ready || is_held_up || is_idle) {
            return Some(format!(
                "the update waits until {} is ready and in sync",
                member.pod.name
            ));
        }
    }
    None
}

/// Switches over, or replaces a primary that cannot; false when the shard is blocked.
fn replace_primary(context: &Context<'_>, leader: &Member<'_>, plan: &mut Plan) -> bool {
    let shard = leader.pod.shard;
    let approval = context.storage.approval(&context.revision);
    if context.cluster.approved.as_ref().is_some_and(|approved| *approved != approval) {
        let message = format!(
            "the switchover needs approval: run kubectl holdfast approve, or set the annotation \
             {ANNOTATION_APPROVED} to {approval}"
        );
        plan.wait(WaitingFor::Approval, &shard_name(&context.cluster.name, shard), message);
        return false;
    }
    let successor = successor(context, leader);
    if let Some(message) = switchover::hold(context, leader, successor) {
        plan.wait(WaitingFor::Update, &shard_name(&context.cluster.name, shard), message);
        return false;
    }
    if leader.is_empty() {
        // A shard without slots holds no election, and no client depends on it.
        plan.steps.push(claims::replace(context, leader.pod));
        return true;
    }
    if let Some(successor) = successor {
        if let Some(build) = indexes::unfinished(context, successor) {
            wait_for_indexes(context, shard, &build, plan);
            return true;
        }
        plan.steps.push(Step::Failover {
            on: successor.address(),
            primary_id: leader.id,
            mode: FailoverMode::Graceful,
            proof: None,
        });
        return true;
    }
    let replicas = context.topology.replicas_of(leader.id);
    let obstacles = replicas.filter_map(|replica| {
        let (reason, why) = context.what_prevents_promotion(replica)?;
        let name = &replica.pod.name;
        Some((reason, format!("the primary cannot switch over to {name} yet: {why}")))
    });
    if let Some((reason, message)) = obstacles.min() {
        plan.wait(reason, &shard_name(&context.cluster.name, shard), message);
        return reason != WaitingFor::Fenced;
    }
    if context.pods_per_shard() > 1 {
        let message = "the update waits until the primary has a replica".to_owned();
        plan.wait(WaitingFor::Update, &shard_name(&context.cluster.name, shard), message);
        return true;
    }
    let step = claims::replace(context, leader.pod);
    if !last_copy::permits(context, &step, plan) {
        return false;
    }
    if context.cluster.update.no_replica == NoReplica::Proceed {
        plan.steps.push(step);
        return true;
    }
    let cause = resize::failure(context, leader.pod).map(|why| format!(" ({why})"));
    let message = format!(
        "the primary has no replica to switch over to; add one, or set spec.update.noReplica to \
         Proceed to restart it with downtime{}",
        cause.unwrap_or_default()
    );
    plan.wait(WaitingFor::NoReplica, &shard_name(&context.cluster.name, shard), message);
    false
}

fn wait_for_indexes(context: &Context<'_>, shard: u16, build: &str, plan: &mut Plan) {
    let message = format!("the update waits while {build}");
    plan.wait(WaitingFor::Update, &shard_name(&context.cluster.name, shard), message);
}

/// The replica to switch over to: the eligible one with the least lag, and by preference one that
/// has built its search indexes.
pub(super) fn successor<'t, 'a>(
    context: &'t Context<'a>,
    leader: &Member<'a>,
) -> Option<&'t Member<'a>> {
    let mut replicas: Vec<_> = context
        .topology
        .replicas_of(leader.id)
        .filter(|replica| context.could_be_primary(replica))
        .collect();
    replicas.sort_by_key(|replica| {
        let is_building = indexes::unfinished(context, replica).is_some();
        (is_building, replica.state.lag_bytes, replica.pod.ordinal)
    });
    replicas.first().copied()
}
