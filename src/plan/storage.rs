//! Edits of `spec.storage` that need new volumes: adding storage, another class, a smaller size.
//!
//! ```text
//!   1. record the edit in the status, and add the finalizer          this file
//!   2. delete each StatefulSet but not its pods, and recreate it     storage/stateful_sets.rs
//!   3. replace one claim and its pod at a time, replicas first       storage/claims.rs
//! ```
//!
//! Only an edit starts a replacement. A claim may differ from the spec for other reasons: a user
//! expanded it, or it was retained from an earlier cluster. Such a claim stays (ADR 36).

pub(super) mod claims;
pub(super) mod stateful_sets;

use super::Plan;
use super::waiting::WaitingFor;
use crate::api::quantity::{self, in_mebibytes, text_of};
use crate::api::{PersistenceMode, StorageStatus};
use crate::facts::{Observed, PodFact, StatefulSetFact, VolumeFact};
use crate::resources::stateful_set;
use crate::validate::{ValidatedCluster, fnv64};

/// A snapshot or a rewrite is complete before the previous file is deleted.
const COPIES_ON_DISK: u64 = 2;

/// How far the volumes are from the spec.
pub(crate) struct Change {
    /// What `status.storage` should be.
    pub(super) status: StorageStatus,
    /// Why the new size is held back, and the remedy.
    held_back: Option<String>,
    /// The number of pods that have yet to get their new volume.
    pub(super) remaining: usize,
}

impl Change {
    pub(crate) fn new(cluster: &ValidatedCluster, observed: &Observed) -> Self {
        let (before, storage) = (&observed.carried.storage, cluster.storage.as_ref());
        let size = storage.map_or_default(|storage| text_of(&storage.size));
        let class = storage.and_then(|storage| storage.storage_class_name.clone());
        let mut status = StorageStatus {
            size,
            storage_class_name: class.unwrap_or_default(),
            replacing: true,
            adding: storage.is_some() && observed.pods.iter().any(|pod| pod.has_empty_dir),
            newest_claim_ms: before.newest_claim_ms,
        };
        let is_edited = !before.size.is_empty()
            && (quantity::bytes(&status.size) < quantity::bytes(&before.size)
                || status.storage_class_name != before.storage_class_name);
        if is_edited || !before.replacing {
            let created = observed.volumes.iter().map(|claim| claim.created_at_ms);
            status.newest_claim_ms = created.max().unwrap_or_default();
        }
        let mut change = Self { status, held_back: None, remaining: 0 };
        let mut sets = observed.stateful_sets.iter().filter(|set| !set.deleting);
        // Covers an edit of which there is no record, such as one made just before an upgrade.
        let is_required = change.status.adding
            || sets.any(|set| !change.fits(cluster, observed, set) && !change.has_grown(set));
        if is_required || (is_edited || before.replacing) && !change.is_done(cluster, observed) {
            let pods = observed.pods.iter();
            change.remaining = pods.filter(|pod| change.lacks_new_volume(observed, pod)).count();
            change.held_back = change.lack_of_room(cluster, observed);
        } else {
            (change.status.replacing, change.status.newest_claim_ms) = (false, 0);
        }
        change
    }

    /// The value that approves the switchovers of a supervised update. New volumes need an approval
    /// of their own, although they do not change the pods' revision.
    pub(crate) fn approval(&self, revision: &str) -> String {
        if self.remaining == 0 {
            return revision.to_owned();
        }
        let StorageStatus { size, storage_class_name, .. } = &self.status;
        format!("{:016x}", fnv64(format!("{revision} {size} {storage_class_name}").as_bytes()))
    }

    /// Reports the progress, and a size that is held back.
    pub(super) fn wait(&self, cluster: &str, plan: &mut Plan) {
        if let Some(message) = &self.held_back {
            plan.wait(WaitingFor::VolumeTooSmall, cluster, message.clone());
        }
        if self.remaining > 0 {
            let message = format!("pods that have yet to get a new volume: {}", self.remaining);
            plan.wait(WaitingFor::NewVolumes, cluster, message);
        }
    }

    /// Whether the claim is to be replaced. A claim that was made from the desired template never
    /// is. Otherwise an admission webhook that changes claims would cause an endless replacement.
    pub(super) fn is_outdated(&self, observed: &Observed, claim: &VolumeFact) -> bool {
        let StorageStatus { replacing, storage_class_name: class, .. } = &self.status;
        let set_created_ms = set_of(observed, claim.shard).map_or(0, |set| set.created_at_ms);
        let is_from_before = claim.created_at_ms <= self.status.newest_claim_ms;
        let is_blank = claims::is_blank(observed, claim);
        let Some(bytes) = self.bytes() else { return *replacing && is_blank };
        let differs = claim.requested_bytes > bytes
            || !class.is_empty() && claim.class != *class
            // The default class is unknown, and an unbound claim cannot be expanded.
            || is_blank && (is_from_before || claim.created_at_ms < set_created_ms);
        *replacing && differs && (is_from_before || claim.created_at_ms <= set_created_ms)
    }

    fn bytes(&self) -> Option<u64> {
        quantity::bytes(&self.status.size)
    }

    /// Whether the claim template is the desired one, or what an admission webhook made of it.
    fn fits(&self, cluster: &ValidatedCluster, observed: &Observed, set: &StatefulSetFact) -> bool {
        let is_as_applied = || {
            let id = observed.carried.cluster_id.as_ref().and_then(|id| id.parse().ok());
            id.is_some_and(|id| {
                stateful_set(cluster, id, set.shard, set.replicas).hash == set.applied_hash
            })
        };
        quantity::bytes(&set.volume_size) == self.bytes()
            && set.volume_class == self.status.storage_class_name
            || is_as_applied()
    }

    /// Whether the claim template differs only by a smaller size, which `volumes.rs` handles.
    fn has_grown(&self, set: &StatefulSetFact) -> bool {
        quantity::bytes(&set.volume_size).is_some_and(|bytes| Some(bytes) < self.bytes())
            && set.volume_class == self.status.storage_class_name
    }

    fn is_done(&self, cluster: &ValidatedCluster, observed: &Observed) -> bool {
        let is_recreated =
            |set: &StatefulSetFact| !set.deleting && self.fits(cluster, observed, set);
        observed.stateful_sets.iter().all(is_recreated)
            && stateful_sets::orphans(observed).next().is_none()
            && !observed.pods.iter().any(|pod| self.lacks_new_volume(observed, pod))
            && !observed.volumes.iter().any(|claim| self.is_outdated(observed, claim))
    }

    fn lacks_new_volume(&self, observed: &Observed, pod: &PodFact) -> bool {
        let is_old = |claim: &VolumeFact| claim.deleting || self.is_outdated(observed, claim);
        self.bytes().is_some() && (pod.has_empty_dir || observed.claim_of(pod).is_none_or(is_old))
    }

    fn lack_of_room(&self, cluster: &ValidatedCluster, observed: &Observed) -> Option<String> {
        let bytes = self.bytes().filter(|_| cluster.persistence.mode != PersistenceMode::None)?;
        let shrinks = |pod: &PodFact| {
            let claim = observed.claim_of(pod).filter(|claim| self.is_outdated(observed, claim));
            pod.has_empty_dir || claim.is_some_and(|claim| claim.requested_bytes > bytes)
        };
        // Search indexes are not saved.
        let states = observed.pods.iter().filter_map(|pod| pod.view.state());
        let saved = states.map(|state| state.used_bytes.saturating_sub(state.search.used_bytes));
        let used = saved.max()?;
        let needed = used.saturating_mul(COPIES_ON_DISK);
        (needed > bytes && observed.pods.iter().any(shrinks)).then(|| {
            format!(
                "no volume of {} is created, because the largest shard needs {}: twice its data, \
                 for a snapshot or rewrite. Raise spec.storage.size or delete keys",
                self.status.size,
                in_mebibytes(needed)
            )
        })
    }
}

fn set_of(observed: &Observed, shard: u16) -> Option<&StatefulSetFact> {
    observed.stateful_sets.iter().find(|set| set.shard == shard)
}
