//! The rule that every planned step passes: none gives up the last copy of a shard (S1).
//!
//! ```text
//!   A step destroys a copy if it        It may do so only if
//!     deletes a claim, or                 another pod, which stays, serves the shard, or
//!     stops a pod whose claim is          other shards serve every slot, or
//!       being deleted, or                 the spec asks for neither persistence nor replicas,
//!     stops a pod whose keys are            and `update.noReplica` accepts the restart
//!       only in memory
//! ```
//!
//! A node that does not answer may hold anything. The concerns decide when a step is due, and
//! [`enforce`] then turns each step that breaks the rule into a wait. The deletion of the whole
//! cluster is not subject to it.

use holdfast_wire::state::BootState;

use super::storage::claims::has_data_on_disk;
use super::topology::{Leader, Member};
use super::{Context, Plan, SetChange, Step, Waiting, WaitingFor};
use crate::api::{NoReplica, PersistenceMode};
use crate::facts::{Observed, PodFact, VolumeFact};
use crate::resources::persistence::mode_in;
use crate::resources::{Kind, shard_name};
use crate::validate::ValidatedCluster;

/// What a step takes away.
#[derive(Clone, Copy)]
enum Removal<'a> {
    Pod(&'a PodFact),
    Claim(&'a VolumeFact),
}

/// Replaces each step that would give up a last copy with a wait.
pub(super) fn enforce(spec: &ValidatedCluster, observed: &Observed, plan: &mut Plan) {
    let removed: Vec<_> = plan.steps.iter().flat_map(|step| removals(observed, step)).collect();
    let context = (!removed.is_empty()).then(|| Context::new(spec, observed));
    let Some(context) = context.flatten() else { return };
    let accepts_restart = spec.update.no_replica == NoReplica::Proceed;
    plan.steps.retain(|step| {
        let obstacle = obstacle(&context, step, &removed, accepts_restart);
        let may_run = obstacle.is_none();
        plan.waiting_on.extend(obstacle);
        may_run
    });
    plan.waiting_on.sort();
    plan.waiting_on.dedup();
}

/// For a concern that has other work if the step must wait. Adds that wait. The caller is to check
/// `update.noReplica`.
pub(super) fn permits(context: &Context<'_>, step: &Step, plan: &mut Plan) -> bool {
    let Some(wait) = obstacle(context, step, &[], true) else { return true };
    plan.waiting_on.push(wait);
    false
}

/// Whether Kubernetes keeps the pod's volume only for as long as the pod exists.
pub(super) fn loses_volume(observed: &Observed, pod: &PodFact) -> bool {
    let claim = observed.claim_of(pod).filter(|_| !pod.has_empty_dir && !pod.machine.is_empty());
    claim.is_some_and(|claim| claim.deleting && !claim.is_unbound)
}

/// Whether it has all acknowledged writes of a shard, and is not about to exit.
pub(super) fn keeps_serving(primary: &Member<'_>) -> bool {
    primary.is_serving_primary()
        && !primary.slots.is_empty()
        && primary.copies() != Some(0)
        && !primary.pod.deleting
}

fn removals<'a>(observed: &'a Observed, step: &Step) -> Vec<Removal<'a>> {
    let running = || observed.pods.iter().filter(|pod| !pod.deleting);
    let beyond = |name: &str, pods: u64| {
        let set = observed.stateful_sets.iter().find(|set| set.name == name);
        let goes = |pod: &&PodFact| {
            set.is_some_and(|set| set.shard == pod.shard) && u64::from(pod.ordinal) >= pods
        };
        running().filter(goes).map(Removal::Pod).collect()
    };
    match step {
        Step::DeletePod { uid, .. } | Step::ForceDeletePod { uid, .. } => {
            observed.pods.iter().filter(|pod| pod.uid == *uid).map(Removal::Pod).collect()
        }
        Step::DeleteVolume { uid, .. } => {
            observed.volumes.iter().filter(|claim| claim.uid == *uid).map(Removal::Claim).collect()
        }
        Step::DeleteStatefulSet { name, .. } => beyond(name, 0),
        Step::PatchStatefulSet(patch) => match patch.change {
            SetChange::Scale(pods) => beyond(&patch.name, pods.into()),
            _ => Vec::new(),
        },
        Step::Apply(object) if object.kind == Kind::StatefulSet => {
            beyond(&object.name, object.manifest["spec"]["replicas"].as_u64().unwrap_or(1))
        }
        _ => Vec::new(),
    }
}

/// `planned` is all that the plan takes away: the steps are independent, so any of them may run.
fn obstacle(
    context: &Context<'_>,
    step: &Step,
    planned: &[Removal<'_>],
    accepts_restart: bool,
) -> Option<Waiting> {
    removals(context.observed, step).into_iter().find_map(|removal| {
        let why = why_destroyed(context, removal, accepts_restart)?;
        wait_for_another_copy(context, removal, why, planned)
    })
}

/// Why the removal would destroy a copy. `None` if there is none, or if it stays on a volume.
fn why_destroyed(
    context: &Context<'_>,
    removal: Removal<'_>,
    accepts_restart: bool,
) -> Option<&'static str> {
    const NEW_VOLUME: &str = "a new volume is filled from another copy";
    let (cluster, observed) = (context.cluster, context.observed);
    let is_loading = |pod: &PodFact| pod.view.state().is_some_and(|s| s.boot == BootState::Loading);
    let may_have_files = |pod: &PodFact| is_loading(pod) || may_have_keys(context, pod);
    let pod = match removal {
        Removal::Pod(pod) => pod,
        Removal::Claim(claim) => {
            let pod = context.pod(claim.shard, claim.ordinal).filter(|pod| !pod.has_empty_dir);
            return (!claim.is_unbound && pod.is_none_or(may_have_files)).then_some(NEW_VOLUME);
        }
    };
    if loses_volume(observed, pod) {
        return may_have_files(pod).then_some("its claim is being deleted, and goes with the pod");
    }
    let mode = cluster.persistence.mode;
    let former = observed.config_map().and_then(|map| mode_in(&map.live, mode));
    let has_claim = !pod.has_empty_dir && observed.claim_of(pod).is_some();
    let persists = has_claim && ![Some(mode), former].contains(&Some(PersistenceMode::None));
    let is_running = !pod.container.running_id.is_empty() || pod.view.state().is_some();
    if persists || !is_running || !may_have_keys(context, pod) {
        None
    } else if cluster.storage.is_some() && !has_claim {
        Some(NEW_VOLUME)
    } else {
        let is_cache = mode == PersistenceMode::None && cluster.replicas_per_shard == 0;
        let why = "the keys are not on disk yet and a restart would lose them";
        (!(is_cache && accepts_restart)).then_some(why)
    }
}

/// A primary of this cluster can get its first key at any moment.
fn may_have_keys(context: &Context<'_>, pod: &PodFact) -> bool {
    let Some(state) = pod.view.state() else { return true };
    let is_member = context.member_at(pod.shard, pod.ordinal).is_some();
    let serves = !state.slots.is_empty() && state.boot != BootState::Lame && !state.stays_out;
    state.keys > 0 || serves && (is_member || state.search.indexes > 0)
}

/// `None` if the shard does not need this copy.
fn wait_for_another_copy(
    context: &Context<'_>,
    removal: Removal<'_>,
    why: &str,
    planned: &[Removal<'_>],
) -> Option<Waiting> {
    let (cluster, (shard, ordinal)) = (context.cluster, position(removal));
    let primary = match context.topology.leader(shard) {
        Leader::Member(primary) if !primary.slots.is_empty() => Some(primary),
        _ if context.topology.is_covered() || is_unused(context, shard, ordinal) => return None,
        _ => None,
    };
    let name = crate::resources::pod_name(&cluster.name, shard, ordinal);
    let (reason, message) = match primary {
        Some(primary) if primary.pod.ordinal != ordinal => {
            let stays = planned.iter().all(|it| position(*it) != (shard, primary.pod.ordinal));
            let what = if !(stays && keeps_serving(primary)) {
                "another pod serves the shard and stays"
            } else if matches!(removal, Removal::Claim(_)) && !has_data_on_disk(context, primary) {
                "the primary has written the data to its own volume"
            } else {
                return None;
            };
            (WaitingFor::Update, format!("the copy in {name} is given up once {what}"))
        }
        Some(_) if context.pods_per_shard() == 1 => {
            // The API refuses replicas in such a cluster.
            let saves = cluster.persistence.mode == PersistenceMode::Snapshot && cluster.shards < 3;
            let mode = if saves { "spec.persistence.mode to aof and " } else { "" };
            let remedy =
                format!("set {mode}spec.replicasPerShard to 1 until the change is complete");
            (WaitingFor::NoReplica, format!("the primary has no replica, but {why}; {remedy}"))
        }
        _ => {
            let remedy = "bring back another pod of the shard, or delete the pod and its claim if \
                          the data is not needed";
            (WaitingFor::UnsafeStop, format!("{name} may have the last copy, and {why}; {remedy}"))
        }
    };
    Some(Waiting { reason, about: shard_name(&cluster.name, shard), message })
}

fn position(removal: Removal<'_>) -> (u16, u16) {
    match removal {
        Removal::Pod(pod) => (pod.shard, pod.ordinal),
        Removal::Claim(claim) => (claim.shard, claim.ordinal),
    }
}

/// Whether the pod and the claim were made for a cluster that has never served.
fn is_unused(context: &Context<'_>, shard: u16, ordinal: u16) -> bool {
    let observed = context.observed;
    let claims = observed.volumes.iter().filter(|it| (it.shard, it.ordinal) == (shard, ordinal));
    let pod = context.pod(shard, ordinal).map(|pod| pod.created_at_ms);
    let mut created = claims.map(|claim| claim.created_at_ms).chain(pod);
    !observed.carried.formed && created.all(|at_ms| at_ms >= observed.created_at_ms)
}
