//! The `RedisCluster` object: its spec, status, schema and validation rules, and the names of
//! labels and annotations.

mod backup;
pub(crate) mod consents;
mod crd;
mod creation_defaults;
#[deny(clippy::indexing_slicing)]
pub mod directives;
mod durability;
mod fleet_update;
pub mod quantity;
mod rules;
mod secrets;
mod spec;
mod spread_attempt;
mod standby;
mod status;
mod storage_status;
mod user;

pub use backup::*;
pub use consents::UsedConsent;
pub use crd::{backup_crd, backup_crd_yaml, crd, crd_yaml};
pub use creation_defaults::CreationDefaults;
pub use durability::*;
pub use fleet_update::*;
pub use rules::{RULES, Rule, Scope as RuleScope, violated_rules};
pub use secrets::SecretPurpose;
pub use spec::*;
pub use spread_attempt::SpreadAttempt;
pub use standby::{PromotionStatus, StandbyStage, StandbyStatus};
pub use status::*;
pub use storage_status::StorageStatus;
pub use user::*;

/// Field manager of every server-side apply.
pub const FIELD_MANAGER: &str = "holdfast";
/// The operator's finalizer.
pub const FINALIZER: &str = "holdfast.dev/cleanup";
/// Label with the cluster's name.
pub const LABEL_CLUSTER: &str = "holdfast.dev/cluster";
/// Label with the shard's number.
pub const LABEL_SHARD: &str = "holdfast.dev/shard";
/// Label with the node's role, output only.
pub const LABEL_ROLE: &str = "holdfast.dev/role";
/// Label with the revision that a pod is made from.
pub const LABEL_REVISION: &str = "holdfast.dev/revision";
/// Annotation of a cluster: whenever its value changes, every pod is replaced, one at a time.
pub const ANNOTATION_RESTART: &str = "holdfast.dev/restart";
/// Annotation of a cluster with the revision for which primaries may switch over, where
/// `update.primary` is `Supervised`.
pub const ANNOTATION_APPROVED: &str = "holdfast.dev/approve-update";
/// Annotation of a cluster with the names of pods that are left as they are, as a JSON list.
pub const ANNOTATION_FENCED: &str = "holdfast.dev/fenced-nodes";
/// Annotation of a cluster with the name of a pod that shall lead its shard; it is taken off when
/// the pod does.
pub const ANNOTATION_FAILOVER: &str = "holdfast.dev/failover";
/// Annotation of a cluster with the names of primaries that a person chose by
/// [`ANNOTATION_FAILOVER`], apart by commas: `failover.failback` leaves them where they are.
pub const ANNOTATION_CHOSEN: &str = "holdfast.dev/chosen-primaries";
/// Annotation of a cluster in which the operator records a [`SpreadAttempt`].
pub const ANNOTATION_SPREAD_ATTEMPT: &str = "holdfast.dev/spread-attempt";
/// Annotation of a cluster that asks for an even share of slots for every shard, whatever
/// `rebalance` says; it is taken off when every shard has it.
pub const ANNOTATION_REBALANCE: &str = "holdfast.dev/rebalance";
/// Annotation of a cluster with a size, such as `256Mi`, down to which `maxmemory` may be lowered
/// although the nodes hold more and will evict keys or refuse writes.
pub const ANNOTATION_EVICT: &str = "holdfast.dev/evict-down-to";
/// Annotation of a cluster with an RFC 3339 time: data losses and OOM kills up to then no longer
/// keep the conditions `DataLost` and `OOMKilled` True.
pub const ANNOTATION_ACKNOWLEDGED: &str = "holdfast.dev/acknowledged-until";
/// Annotation of a cluster with an [`OutageStatus::id`]. That shard goes on with its best remaining
/// copy, and the operator removes the annotation.
pub const ANNOTATION_ACCEPT_LOSS: &str = "holdfast.dev/accept-data-loss";
/// Annotation with the hash of what was applied.
pub const ANNOTATION_APPLIED: &str = "holdfast.dev/applied";
/// Annotation of a StatefulSet with the pods to replace after a manual edit, separated by spaces.
/// Each is a pod's uid or the `controller-revision-hash` of an edited template.
pub const ANNOTATION_REPLACE: &str = "holdfast.dev/replace";
/// Annotation of a hibernated cluster's StatefulSets, with the persistence mode of their volumes.
pub const ANNOTATION_HIBERNATED: &str = "holdfast.dev/hibernated";
/// Annotation of a pod with the engine options that it reads only at its start, as a JSON map.
pub const ANNOTATION_OPTIONS: &str = "holdfast.dev/options-at-start";
/// cluster-autoscaler's annotation of a pod with the local volumes that may be lost with it.
pub const ANNOTATION_EVICTABLE_VOLUMES: &str =
    "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes";
/// Annotation of a pod that the operator changes to make the kubelet refresh its mounted files.
pub const ANNOTATION_REFRESH: &str = "holdfast.dev/refresh";
/// Annotation of a pod with the `spec.resources` of its revision, and the progress of a resize.
pub(crate) const ANNOTATION_RESOURCES: &str = "holdfast.dev/resources";
/// Kubernetes' label with the zone of a machine.
pub const LABEL_ZONE: &str = "topology.kubernetes.io/zone";
/// The label in which a StatefulSet records the template that a pod was created from.
pub(crate) const LABEL_TEMPLATE: &str = "controller-revision-hash";
