//! The `spec` of a `RedisCluster`: the desired state.
//!
//! The doc comments are what `kubectl explain` prints, so each gives the field's unit and default.
//! Defaults are in the schema, so that `kubectl get -o yaml` shows them, except for those of
//! `creation_defaults.rs`. Checks that span fields are in `rules.rs` and the `validate` module.

#![expect(clippy::duplicated_attributes, reason = "each printer column has a name and a type")]

use std::collections::BTreeMap;

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::quantity::Amount;
use super::status::RedisClusterStatus;

mod access;
mod autoscaling;
mod backup;
mod default;
mod gateway;
mod lost_node;
mod metadata;
mod mode;
mod networking;
mod operations;
mod pod_template;
mod scheduling;
mod standby;
mod storage;

pub use access::*;
pub use autoscaling::*;
pub use backup::*;
pub use gateway::*;
pub use lost_node::*;
pub use metadata::*;
pub use mode::*;
pub use networking::*;
pub use operations::*;
pub use pod_template::*;
pub use scheduling::*;
pub use standby::*;
pub use storage::*;

/// The desired state of the cluster. Only `shards` is required.
#[derive(CustomResource, Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq)]
#[kube(
    group = "holdfast.dev",
    version = "v1alpha1",
    kind = "RedisCluster",
    plural = "redisclusters",
    singular = "rediscluster",
    shortname = "rdc",
    namespaced,
    status = "RedisClusterStatus",
    derive = "PartialEq",
    doc = "A sharded, replicated Redis Cluster managed by the Holdfast operator.",
    scale(
        spec_replicas_path = ".spec.shards",
        status_replicas_path = ".status.shards",
        label_selector_path = ".status.selector"
    ),
    printcolumn(
        name = "Status",
        type_ = "string",
        json_path = ".status.phase",
        description = "Summary of the cluster's state"
    ),
    printcolumn(
        name = "Shards",
        type_ = "string",
        json_path = ".status.shardsReady",
        description = "Ready and desired shards"
    ),
    printcolumn(
        name = "Nodes",
        type_ = "string",
        json_path = ".status.nodesReady",
        description = "Ready and desired nodes"
    ),
    printcolumn(
        name = "Slots",
        type_ = "integer",
        json_path = ".status.slots.assigned",
        description = "Assigned slots, out of 16384"
    ),
    printcolumn(
        name = "Op",
        type_ = "string",
        json_path = ".status.operation.type",
        description = "The operation in progress"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp",
        description = "Time since creation"
    ),
    printcolumn(
        name = "Progress",
        type_ = "string",
        priority = 1,
        json_path = ".status.operation.progress",
        description = "Progress of the operation"
    ),
    printcolumn(
        name = "ETA",
        type_ = "string",
        priority = 1,
        json_path = ".status.operation.eta",
        description = "Estimated time remaining"
    ),
    printcolumn(
        name = "Version",
        type_ = "string",
        priority = 1,
        json_path = ".status.version",
        description = "Version of the nodes"
    ),
    printcolumn(
        name = "Step",
        type_ = "string",
        priority = 1,
        json_path = ".status.operation.step",
        description = "What the operator is doing or waiting for"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct RedisClusterSpec {
    /// Number of shards, from 1 to 500. Each shard has one primary. A change migrates slots while
    /// the cluster keeps serving.
    #[schemars(range(min = 1, max = 500))]
    pub shards: u16,
    /// Number of replicas for each primary, from 0 to 5. With 0 and no storage, losing a pod loses
    /// its data. Defaults to 1.
    #[serde(default = "one")]
    #[schemars(range(min = 0, max = 5))]
    pub replicas_per_shard: u8,
    /// How the cluster appears to clients. `Cluster` needs a cluster client. `Standalone` is one
    /// plain Redis server, and requires `shards: 1`. A change keeps the data and restarts no pod,
    /// but closes client connections. The change to `Cluster` is held back while a database that it
    /// would not have has keys; see `databases`. Defaults to `Cluster`.
    #[serde(default)]
    pub mode: Mode,
    /// Number of databases, from 1 to 256. A change triggers a rolling restart. In `Cluster` mode,
    /// a lower number is held back while a database beyond it has keys. In `Standalone` mode, such
    /// a database stays usable while it has keys. Defaults to 1 in `Cluster` mode, and to 16 in
    /// `Standalone` mode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 256))]
    pub databases: Option<u16>,
    /// Pods behind the Service `<name>-gateway` that present the cluster as one Redis server, and
    /// keep connections open through failovers, updates and scaling. Adding, changing or removing
    /// it restarts no node. Off by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gateway: Option<Gateway>,
    /// The Sentinel protocol in `Standalone` mode. Applied without a restart. Off by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sentinel: Option<SentinelSpec>,
    /// Voters for clusters with very few or very many shards.
    #[serde(default)]
    pub arbiters: Arbiters,
    /// Container image of the nodes. A change triggers a rolling restart. Defaults to the
    /// operator's node image (chart value `nodeImage`).
    #[serde(default)]
    pub image: Image,
    /// CPU and memory of the node container. A change resizes the pods in place where Kubernetes
    /// allows that, and otherwise triggers a rolling restart. `status.defaults` has the default
    /// memory limit.
    #[serde(default)]
    pub resources: Resources,
    /// The `maxmemory` of each node: a size such as `3Gi` or `512mb`, a percentage of
    /// `resources.limits.memory` such as `60%`, or `auto` for 75%. It is capped at 90% of the
    /// memory limit. A value below a node's current usage is held back. Applied without a restart.
    /// Defaults to 75% of the memory limit, including one set by a LimitRange, and to unlimited if
    /// there is no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_memory: Option<Amount>,
    /// A PersistentVolumeClaim for each pod. Without it, a node's data is lost with its pod. It can
    /// be added later, but not removed once every pod has its volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<Storage>,
    /// How nodes persist their data to the volume.
    #[serde(default)]
    pub persistence: PersistenceSpec,
    /// Whether a failover can lose acknowledged writes.
    #[serde(default)]
    pub durability: super::Durability,
    /// Backups and continuous archiving. Applied without a restart. Off by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<Backup>,
    /// Fills a new cluster from a backup or another server. Clients are kept out until that is
    /// complete. It cannot be added later. Remove it afterwards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<Bootstrap>,
    /// Makes the cluster a read-only standby that follows another cluster or its archive. Adding it
    /// to a primary demotes that. Removing it does not promote a standby. Applied without a
    /// restart. Off by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<Standby>,
    /// Node directives by their redis.conf names, for example `maxmemory-policy: allkeys-lru`. Most
    /// take effect within 10 s without a restart; see the ConfigApplied condition. Directives
    /// that are read only at startup trigger a rolling restart and are listed in
    /// `status.config.pendingRestart`.
    /// Names may be aliases, in any letter case. A directive that the operator owns is refused.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[serde(deserialize_with = "super::directives::deserialize")]
    #[schemars(schema_with = "super::directives::schema")]
    pub config: BTreeMap<String, Amount>,
    /// Users and passwords. By default there is only the `default` user, with a generated password.
    #[serde(default)]
    pub auth: Auth,
    /// TLS for clients and between nodes. Without it, all traffic is unencrypted. A change triggers
    /// a rolling restart, except for a change of the issuer or of what it issues.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<Tls>,
    /// How clients reach the nodes.
    #[serde(default)]
    pub networking: Networking,
    /// Pod placement.
    #[serde(default)]
    pub scheduling: Scheduling,
    /// Pod settings: metadata, environment, extra containers and volumes, security contexts and
    /// probes. A change triggers a rolling restart.
    #[serde(default)]
    pub pod_template: PodTemplate,
    /// Extra labels and annotations for the StatefulSets. Applied without a restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stateful_set: Option<Metadata>,
    /// Prometheus integration.
    #[serde(default)]
    pub monitoring: Monitoring,
    /// Protection against voluntary disruptions such as `kubectl drain`.
    #[serde(default)]
    pub pod_disruption_budget: PodDisruptionBudgetSpec,
    /// Rolling update settings.
    #[serde(default)]
    pub update: Update,
    /// Slot migration settings.
    #[serde(default)]
    pub rebalance: Rebalance,
    /// Failure detection and failover settings.
    #[serde(default)]
    pub failover: Failover,
    /// Limits on removing shards.
    #[serde(default)]
    pub scale_in: ScaleIn,
    /// Settings for a HorizontalPodAutoscaler that sets `shards`.
    #[serde(default)]
    pub autoscaling: Autoscaling,
    /// What to do when every copy of some slots is lost. `Block` leaves the slots unserved until
    /// you intervene. `ReassignEmpty` reassigns them without their data. Defaults to `Block` with
    /// storage and `ReassignEmpty` without.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_loss_policy: Option<DataLossPolicy>,
    /// What deleting the RedisCluster does. `Delete` removes its pods. `Protect` keeps the cluster
    /// running, with the object terminating, until you set this to `Delete`. Volumes follow
    /// `storage.retention`. Defaults to `Delete`.
    #[serde(default)]
    pub deletion_policy: DeletionPolicy,
    /// Pauses reconciliation. The operator keeps updating the status but changes nothing and
    /// repairs no failures. Defaults to false.
    #[serde(default)]
    pub paused: bool,
    /// Stops all pods and keeps their volumes. Set it back to false to start the cluster with its
    /// data. Other edits made meanwhile are applied after that. Requires a `persistence.mode` other
    /// than `none`, or `durability.mode: Sync`. Defaults to false.
    #[serde(default)]
    pub hibernate: bool,
}

fn one() -> u8 {
    1
}

/// The container image of the nodes.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Image {
    /// Image repository without a tag, for example `registry.example/holdfast/node`. Defaults to
    /// the chart value `nodeImage.repository`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub repository: Option<String>,
    /// Image tag. Defaults to the chart value `nodeImage.tag`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128))]
    pub tag: Option<String>,
    /// Image digest: `sha256:` followed by 64 hexadecimal digits. Takes precedence over `tag`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = r"^sha256:[0-9a-f]{64}$"))]
    pub digest: Option<String>,
    /// Image pull policy: `Always`, `IfNotPresent` or `Never`. Defaults to `IfNotPresent`.
    #[serde(default)]
    pub pull_policy: PullPolicy,
    /// Names of image pull Secrets in the cluster's namespace.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8), inner(length(min = 1, max = 253)))]
    pub pull_secrets: Vec<String>,
}

/// When the kubelet pulls the image.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PullPolicy {
    /// At every container start.
    Always,
    /// Only if the Kubernetes node does not have it.
    #[default]
    IfNotPresent,
    /// Never; the image must already be present.
    Never,
}

/// Compute resources of a container.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Resources {
    /// Resource requests, for example `cpu: 0.5` and `memory: 4Gi`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 16))]
    pub requests: BTreeMap<String, Amount>,
    /// Resource limits, for example `memory: 4Gi`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 16))]
    pub limits: BTreeMap<String, Amount>,
}

/// A size in bytes: a Kubernetes quantity, or a number with a unit of redis.conf.
const SIZE_PATTERN: &str = r"^[0-9]+(\.[0-9]+)?([kKmMgGtT]i?[bB]?|[PE]i?)?$";

/// Prometheus integration.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Monitoring {
    /// A Prometheus Operator PodMonitor for this cluster only. The chart can instead create one for
    /// all clusters (`metrics.podMonitor`).
    #[serde(default)]
    pub pod_monitor: PodMonitor,
}

/// A PodMonitor for the nodes.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct PodMonitor {
    /// Creates the PodMonitor. Requires the Prometheus Operator CRDs. Defaults to false.
    #[serde(default)]
    pub enabled: bool,
    /// Labels to add to the PodMonitor, so that a Prometheus selects it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 16))]
    pub labels: BTreeMap<String, String>,
}

/// Protection against voluntary disruptions.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct PodDisruptionBudgetSpec {
    /// Creates a PodDisruptionBudget for each shard that allows one eviction at a time. Shards
    /// without replicas get none. Defaults to true.
    #[serde(default = "yes")]
    pub enabled: bool,
}

impl Default for PodDisruptionBudgetSpec {
    fn default() -> Self {
        Self { enabled: true }
    }
}

fn yes() -> bool {
    true
}

/// What to do when every copy of some slots is lost. `Block` leaves the slots unserved until you
/// intervene. `ReassignEmpty` reassigns them without their data. Defaults to `Block` with storage
/// and `ReassignEmpty` without.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataLossPolicy {
    /// Leave them unserved.
    Block,
    /// Reassign them without their data.
    ReassignEmpty,
}

/// What deleting the object does.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DeletionPolicy {
    /// The pods are deleted with the object.
    #[default]
    Delete,
    /// The object stays, terminating, until the policy is set to `Delete`.
    Protect,
}
