//! Recreates StatefulSets around their running pods, because a claim template is immutable.
//!
//! Between the deletion and the creation the pods have no owner. The status and the finalizer are
//! written first, so that such pods are still removed with their shard or their cluster.
//!
//! Adding storage has one more constraint. The StatefulSet controller tries to add the claim to
//! each running pod, which the API server refuses. It then skips the higher ordinals, and creates
//! or removes no pod there. So pods get their claims in ascending order, and a shard that needs the
//! controller meanwhile goes back to a StatefulSet without claims for that long.

use super::set_of;
use crate::api::quantity::{self, Amount};
use crate::api::{Retention, Storage};
use crate::facts::{CertificateFact, Observed, PodFact};
use crate::plan::{Context, Plan, Step, WaitingFor};
use crate::validate::ValidatedCluster;

/// Returns true if the shard's StatefulSet must be deleted before it can be applied.
pub(in crate::plan) fn recreate(context: &Context<'_>, shard: u16, plan: &mut Plan) -> bool {
    let (change, observed) = (&context.storage, context.observed);
    let Some(set) = context.stateful_set(shard).filter(|set| !set.deleting) else { return false };
    let stays = if keeps_empty_dir(context, shard) {
        set.volume_size.is_empty()
    } else {
        // A size or a memory limit that is held back is known only from the existing template.
        let is_held = change.held_back.is_some()
            || plan.waiting_on.iter().any(|waiting| waiting.reason == WaitingFor::NoRoom);
        !change.status.replacing || is_held || change.fits(context.cluster, observed, set)
    };
    // A new StatefulSet would lack the mark that makes the primaries wake first. None is created
    // while the certificate is unusable.
    let is_waking = || observed.stateful_sets.iter().any(|set| set.state.hibernated.is_some());
    if stays
        || is_waking()
        || matches!(observed.certificate, Some(CertificateFact::Unusable { .. }))
    {
        return false;
    }
    if observed.carried.storage.replacing && observed.has_finalizer {
        plan.steps.push(Step::OrphanPods { name: set.name.clone(), uid: set.uid.clone() });
    }
    true
}

/// The spec to render the shard's StatefulSet from, if its claim template is not the desired one.
/// Kubernetes refuses any change of an existing template.
pub(in crate::plan) fn as_it_stands(context: &Context<'_>, shard: u16) -> Option<ValidatedCluster> {
    let storage = match context.stateful_set(shard) {
        None if keeps_empty_dir(context, shard) => None,
        None => return None,
        Some(set) if context.storage.fits(context.cluster, context.observed, set) => return None,
        Some(set) => quantity::bytes(&set.volume_size).map(|_| Storage {
            size: Amount::Text(set.volume_size.clone()),
            storage_class_name: Some(set.volume_class.clone()).filter(|class| !class.is_empty()),
            retention: Retention::default(),
            metadata: crate::api::Metadata::default(),
        }),
    };
    Some(ValidatedCluster { storage, ..context.cluster.clone() })
}

/// The running pods whose StatefulSet is gone.
pub(in crate::plan) fn orphans(observed: &Observed) -> impl Iterator<Item = &PodFact> {
    observed.pods.iter().filter(|pod| !pod.deleting && set_of(observed, pod.shard).is_none())
}

/// The number of pods that a shard had before its StatefulSet was deleted to be recreated.
pub(in crate::plan) fn former_pods(context: &Context<'_>, shard: u16) -> Option<u16> {
    if !context.storage.status.replacing || set_of(context.observed, shard).is_some() {
        return None;
    }
    let pods = orphans(context.observed).filter(|pod| pod.shard == shard);
    pods.map(|pod| pod.ordinal + 1).max()
}

/// The lowest ordinal of the shard that has yet to get its first claim.
pub(super) fn first_without_claim(context: &Context<'_>, shard: u16) -> Option<u16> {
    let pods = context.storage.status.adding.then(|| context.observed.pods.iter())?;
    pods.filter(|pod| pod.shard == shard && pod.has_empty_dir).map(|pod| pod.ordinal).min()
}

/// Whether the shard needs a StatefulSet without claims for now, although storage is being added.
fn keeps_empty_dir(context: &Context<'_>, shard: u16) -> bool {
    let Some(first) = first_without_claim(context, shard) else { return false };
    let is_missing = |ordinal| context.pod(shard, ordinal).is_none();
    let is_surplus = |pod: &PodFact| pod.shard == shard && pod.ordinal >= context.pods_per_shard();
    context.storage.held_back.is_some()
        || (first..context.pods_of_shard(shard)).any(is_missing)
        || context.observed.pods.iter().any(is_surplus)
}
