//! The wish: `spec` of a `RedisCluster`.
//!
//! Every field is described with its unit and its default, since this is what `kubectl explain`
//! prints. Defaults stand in the schema, so that what `kubectl get -o yaml` shows is complete.
//! Not known here: whether a wish makes sense as a whole (`rules.rs`, `validate.rs`).

#![expect(clippy::duplicated_attributes, reason = "each printer column has a name and a type")]

use std::collections::BTreeMap;

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::quantity::Amount;
use super::status::RedisClusterStatus;

mod access;
mod networking;
mod pod_template;
mod scheduling;
mod storage;

pub use access::*;
pub use networking::*;
pub use pod_template::*;
pub use scheduling::*;
pub use storage::*;

/// What the cluster shall be. Only `shards` is required.
#[derive(CustomResource, Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq)]
#[kube(
    group = "holdfast.dev",
    version = "v1alpha1",
    kind = "RedisCluster",
    plural = "redisclusters",
    singular = "rediscluster",
    shortname = "rdc",
    category = "all",
    namespaced,
    status = "RedisClusterStatus",
    derive = "PartialEq",
    doc = "A Redis Cluster: its shards, their replicas, and how they are kept.",
    scale(
        spec_replicas_path = ".spec.shards",
        status_replicas_path = ".status.shards",
        label_selector_path = ".status.selector"
    ),
    printcolumn(name = "Status", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Shards", type_ = "string", json_path = ".status.shardsReady"),
    printcolumn(name = "Nodes", type_ = "string", json_path = ".status.nodesReady"),
    printcolumn(name = "Slots", type_ = "integer", json_path = ".status.slots.assigned"),
    printcolumn(name = "Op", type_ = "string", json_path = ".status.operation.type"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(
        name = "Progress",
        type_ = "string",
        priority = 1,
        json_path = ".status.operation.progress"
    ),
    printcolumn(name = "ETA", type_ = "string", priority = 1, json_path = ".status.operation.eta"),
    printcolumn(name = "Version", type_ = "string", priority = 1, json_path = ".status.version"),
    printcolumn(
        name = "Step",
        type_ = "string",
        priority = 1,
        json_path = ".status.operation.step"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct RedisClusterSpec {
    /// Number of shards, each with one primary; 1 to 250. Slots are spread evenly over them.
    #[schemars(range(min = 1, max = 250))]
    pub shards: u16,
    /// Replicas of each primary; 0 to 5. With 0 a lost pod without storage is lost data, and the
    /// condition NoRedundancy says so. Default 1.
    #[serde(default = "one")]
    #[schemars(range(min = 0, max = 5))]
    pub replicas_per_shard: u8,
    /// The node's image. Default: the one that the operator's chart names.
    #[serde(default)]
    pub image: Image,
    /// CPU and memory of each pod, as in a container. Default: none.
    #[serde(default)]
    pub resources: Resources,
    /// The `maxmemory` of each node: a size such as `3Gi` or `512mb`, a percentage of
    /// `resources.limits.memory` such as `60%`, or `auto` for 75% of it. At most 90% of the pods'
    /// memory limit is used, and a value below what a node holds is held back. Default: 75% of the
    /// pods' memory limit, also of one that a LimitRange sets; without a limit, unbounded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_memory: Option<Amount>,
    /// A volume for each pod. Absent: the data lives and dies with the pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<Storage>,
    /// What is written to the volume. Default: nothing.
    #[serde(default)]
    pub persistence: Persistence,
    /// Engine options by their redis.conf names, for example `maxmemory-policy: allkeys-lru`. A
    /// change reaches the nodes within some two minutes, without a restart; the condition
    /// ConfigApplied tells when. For the few that a node reads only at its start, pods are replaced
    /// one at a time (`status.config.pendingRestart`). Default: none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64))]
    pub config: BTreeMap<String, Amount>,
    /// Who may log in. Default: one user with a generated password.
    #[serde(default)]
    pub auth: Auth,
    /// Encryption by TLS. Absent: clients and nodes speak in plain text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<Tls>,
    /// How the nodes are reached.
    #[serde(default)]
    pub networking: Networking,
    /// Where the pods may run.
    #[serde(default)]
    pub scheduling: Scheduling,
    /// What the pods have beside the node: labels, annotations, containers.
    #[serde(default)]
    pub pod_template: PodTemplate,
    /// How Prometheus finds the nodes.
    #[serde(default)]
    pub monitoring: Monitoring,
    /// Protection from voluntary disruptions such as `kubectl drain`.
    #[serde(default)]
    pub pod_disruption_budget: PodDisruptionBudgetSpec,
    /// How pods of an outdated revision are replaced.
    #[serde(default)]
    pub update: Update,
    /// How slots are moved.
    #[serde(default)]
    pub rebalance: Rebalance,
    /// How failures are found and mended.
    #[serde(default)]
    pub failover: Failover,
    /// Limits for the removal of shards.
    #[serde(default)]
    pub scale_in: ScaleIn,
    /// What to do with slots when every copy of them is gone: `Block` keeps them unassigned until
    /// somebody decides, `ReassignEmpty` hands them out empty. Default: `Block` with storage,
    /// `ReassignEmpty` without.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_loss_policy: Option<DataLossPolicy>,
    /// `Protect` refuses to delete the pods when the object is deleted, until it is set back to
    /// `Delete`. Default `Delete`. Volumes follow `storage.retention`.
    #[serde(default)]
    pub deletion_policy: DeletionPolicy,
    /// True: the operator changes nothing, it only reports. Default false.
    #[serde(default)]
    pub paused: bool,
}

fn one() -> u8 {
    1
}

/// The node's image, by its parts.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Image {
    /// Repository without tag, for example `registry.example/holdfast/node`. Default: the chart's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub repository: Option<String>,
    /// Tag. Default: the chart's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128))]
    pub tag: Option<String>,
    /// Digest, `sha256:` and 64 hexadecimal digits; wins over the tag. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = r"^sha256:[0-9a-f]{64}$"))]
    pub digest: Option<String>,
    /// `Always`, `IfNotPresent` or `Never`. Default `IfNotPresent`.
    #[serde(default)]
    pub pull_policy: PullPolicy,
    /// Names of Secrets of this namespace with credentials for the registry. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8), inner(length(min = 1, max = 253)))]
    pub pull_secrets: Vec<String>,
}

/// When the kubelet pulls the image.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PullPolicy {
    /// At each start.
    Always,
    /// When the machine does not have it.
    #[default]
    IfNotPresent,
    /// Never: the image must be there.
    Never,
}

/// CPU and memory of each pod.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Resources {
    /// What is reserved, for example `cpu: "1"`, `memory: 4Gi`. Default: none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 16))]
    pub requests: BTreeMap<String, Amount>,
    /// What may be used at most. Default: none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 16))]
    pub limits: BTreeMap<String, Amount>,
}

/// A size in bytes: a Kubernetes quantity, or a number with a unit of redis.conf.
const SIZE_PATTERN: &str = r"^[0-9]+(\.[0-9]+)?([kKmMgGtT]i?[bB]?|[PE]i?)?$";

/// How Prometheus finds the nodes.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Monitoring {
    /// A PodMonitor of the Prometheus operator for this cluster alone; the chart has one for all.
    #[serde(default)]
    pub pod_monitor: PodMonitor,
}

/// A PodMonitor for the nodes.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct PodMonitor {
    /// Whether there is one. It needs the Prometheus operator's resource definitions. Default
    /// false.
    #[serde(default)]
    pub enabled: bool,
    /// Labels by which a Prometheus selects it. Default: none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 16))]
    pub labels: BTreeMap<String, String>,
}

/// Protection from voluntary disruptions.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct PodDisruptionBudgetSpec {
    /// A PodDisruptionBudget for each shard, so that an eviction takes at most one of its pods
    /// (none where there is no replica). Default true.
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

/// How pods of an outdated revision are replaced.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Update {
    /// `Supervised`: replicas are replaced by themselves, but a primary hands over only when the
    /// annotation `holdfast.dev/approve-update` names the revision of `status.targetRevision`.
    /// Default `Unsupervised`.
    #[serde(default)]
    pub primary: PrimaryUpdate,
    /// Bytes that a replica may lag behind when its primary hands over to it, for example `4Mi` or
    /// `4mb`; 0 to `1Gi`. Default 1048576.
    #[serde(default = "one_mebibyte")]
    #[schemars(extend("pattern" = SIZE_PATTERN))]
    pub max_lag_bytes: Amount,
    /// Shards of which a pod is replaced at the same time; 1 to 250. Primaries hand over one after
    /// the other in any case. Default 1.
    #[serde(default = "one")]
    #[schemars(range(min = 1, max = 250))]
    pub max_parallel_shards: u8,
    /// A primary without a replica: `Block` leaves it as it is, `Proceed` restarts it. Default
    /// `Block`.
    #[serde(default)]
    pub no_replica: NoReplica,
}

impl Default for Update {
    fn default() -> Self {
        Self {
            primary: PrimaryUpdate::Unsupervised,
            max_lag_bytes: one_mebibyte(),
            max_parallel_shards: one(),
            no_replica: NoReplica::Block,
        }
    }
}

fn one_mebibyte() -> Amount {
    Amount::Number(1 << 20)
}

/// Who decides that a primary hands over for an update.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PrimaryUpdate {
    /// The operator, once its replicas are replaced and in sync.
    #[default]
    Unsupervised,
    /// A person.
    Supervised,
}

/// What an update does with a primary that has no replica.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NoReplica {
    /// Leave it as it is and say so in the condition UpdateBlocked.
    #[default]
    Block,
    /// Restart it: its shard is down meanwhile, and without storage its keys are gone.
    Proceed,
}

/// How slots are moved.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Rebalance {
    /// `Slots`: every shard gets an even share of the slots. `Manual`: slots leave shards that are
    /// removed, and otherwise move only when `kubectl holdfast rebalance` asks for it. Default
    /// `Slots`.
    #[serde(default)]
    pub policy: RebalancePolicy,
    /// How far a shard may be from an even share, in percent of it, without slots being moved; 0
    /// to 50. A shard without any slots always gets some. Default 0.
    #[serde(default)]
    #[schemars(range(min = 0, max = 50))]
    pub tolerance_percent: u8,
    /// Most moves of slots that run at once, each from another source; 1 to 16. Default 2.
    #[serde(default = "two")]
    #[schemars(range(min = 1, max = 16))]
    pub max_concurrent: u8,
    /// Bytes that a node may give away in a second, for example `50Mi`. A change reaches the nodes
    /// within some two minutes, without a restart. Default: as many as the other side takes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("pattern" = SIZE_PATTERN))]
    pub bandwidth_per_second: Option<Amount>,
}

impl Default for Rebalance {
    fn default() -> Self {
        Self {
            policy: RebalancePolicy::Slots,
            tolerance_percent: 0,
            max_concurrent: two(),
            bandwidth_per_second: None,
        }
    }
}

/// When slots move between shards that stay.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RebalancePolicy {
    /// Whenever their shares are uneven.
    #[default]
    Slots,
    /// When a person asks for it.
    Manual,
}

fn two() -> u8 {
    2
}

/// How failures are found and mended.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Failover {
    /// Milliseconds of silence after which the nodes suspect any node, and give a link up; 500 to
    /// 120000. A primary is suspected much sooner, after the engine option `holdfast-silence-ms`
    /// (600): raise that one to make failovers wait. Default 5000.
    #[serde(default = "five_thousand")]
    #[schemars(range(min = 500, max = 120_000))]
    pub node_timeout_ms: u32,
    /// When the majority of the primaries is gone, or there are fewer than three: `Auto` promotes
    /// a replica as soon as its primary is proven dead, `Manual` waits for a person. Default
    /// `Auto`.
    #[serde(default)]
    pub quorum_loss: QuorumLoss,
    /// When a Kubernetes node (a zone, where pods run in three) has half of the primaries or more,
    /// as after a failover: `Auto` hands some of them over to replicas elsewhere, without losing a
    /// write, so that its loss never takes the majority along; `Never` leaves them. Default `Auto`.
    #[serde(default)]
    pub failback: Failback,
}

impl Default for Failover {
    fn default() -> Self {
        Self {
            node_timeout_ms: five_thousand(),
            quorum_loss: QuorumLoss::Auto,
            failback: Failback::Auto,
        }
    }
}

/// Whether primaries are spread over machines again after a failover.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Failback {
    /// By the operator.
    #[default]
    Auto,
    /// Not at all.
    Never,
}

fn five_thousand() -> u32 {
    5000
}

/// Who promotes a replica when the nodes cannot elect one.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum QuorumLoss {
    /// The operator, with a proof of death.
    #[default]
    Auto,
    /// A person.
    Manual,
}

/// Limits for the removal of shards.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ScaleIn {
    /// Most shards that one edit may remove; 0 means no limit. Default 0.
    #[serde(default)]
    #[schemars(range(min = 0, max = 250))]
    pub max_step: u16,
}

/// What to do with slots when every copy of them is gone: `Block` keeps them unassigned until
/// somebody decides, `ReassignEmpty` hands them out empty. Default: `Block` with storage,
/// `ReassignEmpty` without.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataLossPolicy {
    /// Leave them unassigned.
    Block,
    /// Hand them out empty.
    ReassignEmpty,
}

/// What the deletion of the object does.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DeletionPolicy {
    /// The pods go with the object.
    #[default]
    Delete,
    /// The object stays, terminating, until the policy is set to `Delete`.
    Protect,
}
