//! Plans the deletion of a cluster.
//!
//! Owner references remove most objects. The operator acts only where its finalizer holds the
//! deletion: to delete volumes, or to keep a protected cluster running. The objects of a protected
//! cluster have no owner reference, and get it back before the cluster is deleted (ADR 27).

use super::Plan;
use super::objects::needs_finalizer;
use super::step::Step;
use super::storage::stateful_sets::orphans;
use super::waiting::WaitingFor;
use crate::api::DeletionPolicy;
use crate::facts::{ObjectFact, Observed};
use crate::resources::Kind;
use crate::validate::ValidatedCluster;

/// Pods on a powered-off Kubernetes node never terminate. After this timeout the claims are deleted
/// anyway and the finalizer is removed. Kubernetes removes each volume once it is unused.
const TIMEOUT_MS: i64 = 5 * 60_000;

/// Returns true if the deletion proceeds, false if the cluster must keep running despite it.
pub(super) fn delete(cluster: &ValidatedCluster, observed: &Observed, plan: &mut Plan) -> bool {
    if is_blocked(cluster, observed) {
        let message = "deletion is blocked because spec.deletionPolicy is Protect; set it to \
                       Delete to delete the cluster and its pods";
        plan.wait(WaitingFor::Protected, &cluster.name, message.to_owned());
        return false;
    }
    if !observed.has_finalizer {
        return true;
    }
    let owning = owner_changes(observed, true);
    if !owning.is_empty() {
        plan.steps.extend(owning);
        return true;
    }
    if observed.carried.storage.replacing && delete_orphans(observed, plan) {
        return true;
    }
    if !needs_finalizer(cluster) {
        plan.steps.push(Step::RemoveFinalizer);
        return true;
    }
    for set in observed.stateful_sets.iter().filter(|set| !set.deleting) {
        let (name, uid) = (set.name.clone(), set.uid.clone());
        plan.steps.push(Step::DeleteStatefulSet { name, uid });
    }
    let is_overdue = observed.deleting_for_ms >= TIMEOUT_MS;
    if !observed.stateful_sets.is_empty() || !(observed.pods.is_empty() || is_overdue) {
        let message = "waiting for the pods to terminate before deleting the volumes".to_owned();
        plan.wait(WaitingFor::Deletion, &cluster.name, message);
        return true;
    }
    for volume in observed.volumes.iter().filter(|volume| !volume.deleting) {
        let (name, uid) = (volume.name.clone(), volume.uid.clone());
        plan.steps.push(Step::DeleteVolume { name, uid });
    }
    if observed.volumes.iter().all(|volume| is_overdue && volume.deleting) {
        plan.steps.push(Step::RemoveFinalizer);
    } else {
        let message = "the volumes are being deleted".to_owned();
        plan.wait(WaitingFor::Deletion, &cluster.name, message);
    }
    true
}

pub(super) fn is_blocked(cluster: &ValidatedCluster, observed: &Observed) -> bool {
    cluster.deletion_policy == DeletionPolicy::Protect && observed.has_finalizer
}

/// Deletes pods whose StatefulSet was about to be recreated. Returns true while there may be any.
fn delete_orphans(observed: &Observed, plan: &mut Plan) -> bool {
    let why = "its cluster is being deleted";
    plan.steps.extend(orphans(observed).map(|pod| super::rollout::delete(pod, why)));
    let mut sets = observed.stateful_sets.iter().filter(|_| observed.deleting_for_ms < TIMEOUT_MS);
    if let Some(set) = sets.find(|set| set.deleting) {
        plan.wait(WaitingFor::Deletion, &set.name, "the StatefulSet is being deleted".to_owned());
        return true;
    }
    orphans(observed).next().is_some()
}

/// The steps that add the owner reference to every object the operator created, or remove it.
pub(super) fn owner_changes(observed: &Observed, is_owned: bool) -> Vec<Step> {
    let sets = observed.stateful_sets.iter().filter(|set| !set.deleting);
    let sets = sets.filter(|set| set.has_owner != is_owned);
    let sets = sets.map(|set| (Kind::StatefulSet, &set.name, &set.uid, &set.applied_hash));
    // Secrets with passwords are never applied again, so they get their annotations here.
    let is_prunable = |o: &ObjectFact| o.kind == Kind::Secret && !o.has_owner && !o.resists_pruning;
    let rest = observed.objects.iter().filter(|o| o.has_owner != is_owned || is_prunable(o));
    sets.chain(rest.map(|o| (o.kind, &o.name, &o.uid, &o.applied_hash)))
        .filter(|(.., applied_hash)| !applied_hash.is_empty())
        .map(|(kind, name, uid, ..)| Step::SetOwner {
            kind,
            name: name.clone(),
            uid: uid.clone(),
            is_owned,
        })
        .collect()
}
