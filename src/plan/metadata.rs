//! Keeps labels and annotations current on the objects that StatefulSets create.
//!
//! A StatefulSet's claim template is immutable, and its pod template reaches only new pods. So the
//! claims and pods themselves are patched, which restarts nothing.

use std::collections::BTreeMap;

use super::{Context, Plan, Step};
use crate::api::{ANNOTATION_EVICTABLE_VOLUMES, Metadata};
use crate::validate::ValidatedCluster;

/// Annotations of a claim with the keys that came from the spec, so that they can be removed again.
const MANAGED_LABELS: &str = "holdfast.dev/managed-labels";
const MANAGED_ANNOTATIONS: &str = "holdfast.dev/managed-annotations";

/// New values by key. `None` removes the key.
type Changes = BTreeMap<String, Option<String>>;

/// A change of the labels and annotations of a pod or a volume claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetadataPatch {
    /// True for a volume claim, false for a pod.
    pub is_claim: bool,
    /// Its name.
    pub name: String,
    /// Its uid.
    pub uid: String,
    /// The labels to set, or to remove for `None`.
    pub labels: Changes,
    /// The annotations to set, or to remove for `None`.
    pub annotations: Changes,
}

impl MetadataPatch {
    pub(super) fn describe(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let what = if self.is_claim { "update the metadata of volume" } else { "annotate pod" };
        write!(f, "{what} {}", self.name)
    }
}

pub(super) fn metadata(context: &Context<'_>, plan: &mut Plan) {
    patch_claims(context, plan);
    allow_scale_down(context, plan);
}

fn patch_claims(context: &Context<'_>, plan: &mut Plan) {
    let Some(storage) = &context.cluster.storage else { return };
    let Metadata { labels, mut annotations } = storage.metadata.clone();
    for (record, keys) in
        [(MANAGED_LABELS, &labels), (MANAGED_ANNOTATIONS, &storage.metadata.annotations)]
    {
        if !keys.is_empty() {
            let keys: Vec<&str> = keys.keys().map(String::as_str).collect();
            annotations.insert(record.to_owned(), keys.join(","));
        }
    }
    for claim in &context.observed.volumes {
        if claim.deleting || !context.will_have_pod(claim.shard, claim.ordinal) {
            continue;
        }
        let live = &claim.metadata;
        let managed = |record: &str| live.annotations.get(record).map_or("", |k| k).split(',');
        let former = managed(MANAGED_ANNOTATIONS).chain([MANAGED_LABELS, MANAGED_ANNOTATIONS]);
        let patch = MetadataPatch {
            is_claim: true,
            name: claim.name.clone(),
            uid: claim.uid.clone(),
            labels: changes(&labels, &live.labels, managed(MANAGED_LABELS)),
            annotations: changes(&annotations, &live.annotations, former),
        };
        if !(patch.labels.is_empty() && patch.annotations.is_empty()) {
            plan.steps.push(Step::PatchMetadata(Box::new(patch)));
        }
    }
}

fn changes<'a>(
    desired: &BTreeMap<String, String>,
    live: &BTreeMap<String, String>,
    formerly_desired: impl Iterator<Item = &'a str>,
) -> Changes {
    let removed =
        formerly_desired.filter(|key| live.contains_key(*key) && !desired.contains_key(*key));
    let set = desired.iter().filter(|(key, value)| live.get(*key) != Some(value));
    let set = set.map(|(key, value)| (key.clone(), Some(value.clone())));
    removed.map(|key| (key.to_owned(), None)).chain(set).collect()
}

/// cluster-autoscaler keeps a Kubernetes node while a pod on it has an emptyDir, unless the pod
/// lists that volume as safe to lose. It still obeys the shard's disruption budget.
fn allow_scale_down(context: &Context<'_>, plan: &mut Plan) {
    if context.cluster.pod_template.annotations.contains_key(ANNOTATION_EVICTABLE_VOLUMES) {
        return;
    }
    let desired = evictable_volumes(context.cluster);
    for pod in context.observed.pods.iter().filter(|pod| !pod.deleting) {
        // An eviction would destroy a pod that is being inspected.
        let desired = if context.is_fenced(pod) { "" } else { desired.as_str() };
        if pod.evictable_volumes != desired {
            let value = Some(desired.to_owned()).filter(|names| !names.is_empty());
            plan.steps.push(Step::PatchMetadata(Box::new(MetadataPatch {
                is_claim: false,
                name: pod.name.clone(),
                uid: pod.uid.clone(),
                labels: Changes::new(),
                annotations: [(ANNOTATION_EVICTABLE_VOLUMES.to_owned(), value)].into(),
            })));
        }
    }
}

/// The pods' emptyDirs. The data is among them only if a replica and a budget protect it.
fn evictable_volumes(cluster: &ValidatedCluster) -> String {
    let is_protected = cluster.budgets && cluster.replicas_per_shard > 0;
    let data = (cluster.storage.is_none() && is_protected).then_some("data");
    let extra = cluster.pod_template.volumes.iter().filter(|volume| volume.empty_dir.is_some());
    data.into_iter().chain(extra.map(|volume| volume.name.as_str())).collect::<Vec<_>>().join(",")
}
