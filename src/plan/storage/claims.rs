//! Replaces outdated claims, one at a time.
//!
//! `rollout.rs` chooses the pod: replicas first, and only while the cluster is healthy. The claim
//! is deleted first, and Kubernetes keeps it for as long as the pod exists. The pod is deleted once
//! an observation shows that. If the pod has become the primary meanwhile, it switches over first.
//! The StatefulSet then creates both again, and the new node does a full sync.
//!
//! A claim is deleted only if it never had a volume, or if another pod serves its shard and has
//! the data on its own volume (`last_copy.rs`).

use super::set_of;
use super::stateful_sets::first_without_claim;
use crate::facts::{Observed, PodFact, VolumeFact};
use crate::plan::resize;
use crate::plan::rollout::{cannot_start, delete, has_never_caught_up};
use crate::plan::scale::never_ran;
use crate::plan::topology::{Leader, Member};
use crate::plan::{Context, Plan, Step};
use crate::resources::revision;
use crate::validate::ValidatedCluster;

/// How long the claim of a new pod may be missing from the cache.
const NEW_POD_MS: i64 = 5000;

/// Whether the claim was made for this cluster and holds no data.
pub(super) fn is_blank(observed: &Observed, claim: &VolumeFact) -> bool {
    claim.is_unbound && claim.created_at_ms >= observed.created_at_ms
}

/// Whether the rollout should replace the pod now or later, for its revision or for its claim.
pub(in crate::plan) fn is_due(context: &Context<'_>, pod: &PodFact) -> bool {
    !waits_for_lower_ordinal(context, pod)
        && (pod.revision != context.revision
            || has_lost_claim(context, pod)
            || claim_to_delete(context, pod).is_some())
}

/// Whether the pod's claim is deleted already, so that the pod must be replaced before any other.
pub(in crate::plan) fn has_lost_claim(context: &Context<'_>, pod: &PodFact) -> bool {
    context.storage.remaining > 0
        && !pod.has_empty_dir
        && context.observed.claim_of(pod).is_none_or(|claim| claim.deleting)
}

/// The next step in the replacement of a pod that holds no last copy.
pub(in crate::plan) fn replace(context: &Context<'_>, pod: &PodFact) -> Step {
    match claim_to_delete(context, pod) {
        Some(claim) => delete_claim(claim),
        None if has_lost_claim(context, pod) => delete(pod, "its volume is being replaced"),
        None => {
            let why = resize::failure(context, pod);
            delete(pod, why.as_deref().unwrap_or("its revision is outdated"))
        }
    }
}

/// Whether the primary's files would outlive its pod. A primary that has yet to get its first
/// volume passes: the shard is no worse off than before, and a wrong volume must be correctable.
pub(in crate::plan) fn has_data_on_disk(context: &Context<'_>, primary: &Member<'_>) -> bool {
    let claim = context.observed.claim_of(primary.pod);
    primary.pod.has_empty_dir || primary.is_durable() && claim.is_some_and(|claim| !claim.deleting)
}

/// Replaces what cannot wait for a healthy cluster, because it is why the cluster is not healthy.
/// This lets a corrected StorageClass or size heal without manual steps.
pub(in crate::plan) fn repair(context: &Context<'_>, plan: &mut Plan) {
    let observed = context.observed;
    if !context.storage.status.replacing {
        return;
    }
    for claim in observed.volumes.iter().filter(|claim| is_blank(observed, claim)) {
        let pod = context.pod(claim.shard, claim.ordinal);
        let is_unused = |pod: &PodFact| pod.has_empty_dir || never_ran(pod);
        if may_be_deleted(context, claim) && pod.is_none_or(is_unused) {
            plan.steps.push(delete_claim(claim));
        }
    }
    let is_broken = |pod: &PodFact| cannot_start(pod) || has_never_caught_up(context, pod);
    let pods = observed.pods.iter().filter(|pod| !pod.deleting && !context.is_fenced(pod));
    for pod in pods.filter(|pod| is_broken(pod) && resize::why_limit_stays(context, pod).is_none())
    {
        if has_lost_claim(context, pod) {
            // A pod that was created while its claim was terminating may never get a new claim.
            // This compares two clocks. Skew only makes the deletion early or late.
            let is_new = observed.at_ms - pod.created_at_ms < NEW_POD_MS;
            if !is_new && (never_ran(pod) || is_dispensable(context, pod)) {
                plan.steps.push(replace(context, pod));
            }
        } else if let Some(claim) = claim_to_delete(context, pod) {
            let is_own = claim.created_at_ms >= observed.created_at_ms;
            if is_own && !is_blank(observed, claim) && is_dispensable(context, pod) {
                plan.steps.push(delete_claim(claim));
            }
        } else if waits_for_lower_ordinal(context, pod) && is_of_former_spec(context, pod) {
            plan.steps.push(delete(pod, "its revision is outdated and it does not serve"));
        }
    }
}

/// See `stateful_sets.rs`.
fn waits_for_lower_ordinal(context: &Context<'_>, pod: &PodFact) -> bool {
    first_without_claim(context, pod.shard).is_some_and(|first| first < pod.ordinal)
}

fn is_of_former_spec(context: &Context<'_>, pod: &PodFact) -> bool {
    let without_storage = ValidatedCluster { storage: None, ..context.cluster.clone() };
    pod.revision != context.revision
        && pod.revision != revision(&without_storage, context.cluster_id)
}

/// Whether another pod serves the shard, and this is the only pod of the cluster that is down.
fn is_dispensable(context: &Context<'_>, pod: &PodFact) -> bool {
    let Leader::Member(primary) = context.topology.leader(pod.shard) else { return false };
    let is_up = |other: &PodFact| other.uid == pod.uid || other.ready && !other.deleting;
    primary.pod.uid != pod.uid
        && primary.is_serving_primary()
        && !primary.slots.is_empty()
        && primary.copies() != Some(0)
        && (has_lost_claim(context, pod) || has_data_on_disk(context, primary))
        && context.all_pods_exist()
        && context.observed.pods.iter().all(is_up)
}

fn claim_to_delete<'a>(context: &Context<'a>, pod: &PodFact) -> Option<&'a VolumeFact> {
    let claim = context.observed.claim_of(pod).filter(|_| !pod.has_empty_dir)?;
    may_be_deleted(context, claim).then_some(claim)
}

/// Until the StatefulSet is recreated, the next claim would be made from the old template.
fn may_be_deleted(context: &Context<'_>, claim: &VolumeFact) -> bool {
    let (change, observed) = (&context.storage, context.observed);
    change.is_outdated(observed, claim)
        && change.held_back.is_none()
        && !claim.deleting
        && set_of(observed, claim.shard)
            .is_some_and(|set| !set.deleting && change.fits(context.cluster, observed, set))
}

fn delete_claim(claim: &VolumeFact) -> Step {
    Step::DeleteVolume { name: claim.name.clone(), uid: claim.uid.clone() }
}
