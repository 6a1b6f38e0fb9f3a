//! The `status` of a `RedisCluster`.
//!
//! The status is not an input to the planner, except for the values in [`Carried`], which must
//! outlive an observation.

use std::num::NonZeroU64;

use holdfast_wire::state::NodeState;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{CreationDefaults, StorageStatus};

/// The observed state of the cluster.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct RedisClusterStatus {
    /// The `metadata.generation` that this status describes. It is -1 until the operator has seen
    /// the object.
    pub observed_generation: i64,
    /// Summary of the cluster's state: Creating, Ready, Scaling, Updating, Healing, Degraded,
    /// Blocked, Paused, Hibernating, Hibernated, Waking, Restoring, Importing, Copying, Demoting,
    /// Promoting, Deleting or Invalid. Scripts should use `conditions`.
    pub phase: String,
    /// Number of existing shards.
    pub shards: i32,
    /// Number of shards with a serving primary.
    pub ready_shards: i32,
    /// Ready and desired shards, for example `3/3`.
    pub shards_ready: String,
    /// Number of existing pods.
    pub nodes: i32,
    /// Number of nodes that respond, have joined the cluster and are in sync.
    pub ready_nodes: i32,
    /// Ready and desired nodes, for example `6/6`.
    pub nodes_ready: String,
    /// Label selector for the primaries' pods, used by a HorizontalPodAutoscaler. It matches no pod
    /// during an `autoscalingPause`.
    pub selector: String,
    /// Why a HorizontalPodAutoscaler gets no metrics at present. Absent when it does.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub autoscaling_pause: Option<super::AutoscalingPause>,
    /// Cluster ID, 40 hexadecimal digits. Nodes with different cluster IDs never join.
    pub cluster_id: String,
    /// True once all slots have been assigned. From then on, a slot without an owner counts as
    /// lost.
    pub formed: bool,
    /// Version of the operator's pod template that this cluster uses.
    pub template_version: i32,
    /// Since when the operator moves replicas and replaces edited pods, in Unix milliseconds. It
    /// restarts no pod for a drain or an edit before this time, so that an upgrade restarts none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub healing_since_ms: Option<i64>,
    /// The default of `spec.arbiters.enabled`. It is false for a cluster that was created before
    /// arbiters existed, so that an upgrade of the operator adds no pods.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub arbiters_by_default: bool,
    /// The defaults that were in force when the cluster was created. An upgrade keeps them.
    #[serde(skip_serializing_if = "CreationDefaults::is_empty")]
    pub defaults: CreationDefaults,
    /// The default node image, pinned when the cluster was created or last restarted. It supplies
    /// whatever `spec.image` omits. Upgrading the operator does not change it; `kubectl holdfast
    /// restart` and a fleet update do.
    #[schemars(length(max = 512))]
    pub node_image: String,
    /// The image that the next `kubectl holdfast restart` will roll out. Absent if it is the
    /// current one.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 512))]
    pub newer_node_image: String,
    /// The cluster's part in a fleet update. Absent if it has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fleet_update: Option<super::FleetUpdateStatus>,
    /// Hash of the `holdfast.dev/restart` annotation at the time `nodeImage` was pinned.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 16))]
    pub restart: String,
    /// Last known version of the nodes, or a comma-separated list.
    pub version: String,
    /// Highest `currentEpoch` reported by any node.
    pub current_epoch: i64,
    /// Revision of all pods. Empty while they differ.
    pub current_revision: String,
    /// Desired revision of the pods. While volumes are being replaced, it covers them too.
    pub target_revision: String,
    /// Slot counts.
    pub slots: SlotCounts,
    /// The durability that is in force.
    pub durability: super::DurabilityStatus,
    /// Status of each shard, up to the first 100.
    #[schemars(length(max = 100))]
    pub shard_status: Vec<ShardStatus>,
    /// The gateway's pods. Absent without `spec.gateway`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gateway: Option<GatewayStatus>,
    /// The nodes that are building search indexes, up to 16, primaries first. Absent if none is.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub indexing: Vec<IndexingStatus>,
    /// The operation in progress, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operation: Option<Operation>,
    /// Connection details for clients. A Service is named only once the operator has created it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoints: Option<Endpoints>,
    /// The Secret with the connection details, in the Service Binding layout. Absent if a Secret
    /// that the operator did not create has its name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub binding: Option<Binding>,
    /// Largest size requested by the cluster's PersistentVolumeClaims. Absent without
    /// `spec.storage`.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 64))]
    pub volume_size: String,
    /// The last `spec.storage` that the operator has seen, and whether volumes are replaced for it.
    #[serde(skip_serializing_if = "StorageStatus::is_empty")]
    pub storage: StorageStatus,
    /// The certificate that the nodes present, or the first to expire if they differ. Absent
    /// without `spec.tls`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate: Option<CertificateStatus>,
    /// Status of each user in `spec.auth.users`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub users: Vec<UserStatus>,
    /// Directives in `spec.config` that are not in effect. Absent if none is pending or rejected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub config: Option<ConfigStatus>,
    /// The backups and the times that can be restored. Absent without `spec.backup`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<super::BackupStatus>,
    /// The restore or the import. Absent without `spec.bootstrap`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<super::BootstrapStatus>,
    /// The cluster's role, and its lag as a standby. Absent if it never had `spec.standby`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<super::StandbyStatus>,
    /// The requests that could lose data and have had their effect, up to eight of each kind. A
    /// manifest that repeats one is not obeyed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 40))]
    pub used_consents: Vec<super::UsedConsent>,
    /// Incidents in which a shard came back with fewer keys than it had. Absent if there were none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_losses: Option<Incidents>,
    /// Incidents in which a container was OOM-killed. Absent if there were none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oom_kills: Option<Incidents>,
    /// The process that last served each shard. The operator compares the next one with it to
    /// detect data loss.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 500))]
    pub last_served: Vec<LastServed>,
    /// Standard Kubernetes conditions. docs/reference/conditions.md lists the types and reasons.
    #[schemars(length(max = 48))]
    #[schemars(extend(
        "x-kubernetes-list-type" = "map",
        "x-kubernetes-list-map-keys" = ["type"]
    ))]
    pub conditions: Vec<Condition>,
}

/// The status values that the operator reads back, because they must outlive an observation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Carried {
    /// Cluster ID; `None` until one is chosen.
    pub cluster_id: Option<String>,
    /// Version of the pod template; `None` until pods are created.
    pub template_version: Option<u32>,
    /// The default node image; `None` until pods are created.
    pub node_image: Option<String>,
    /// The restart request for which this image was pinned.
    pub restart: String,
    /// All slots have been assigned at least once.
    pub formed: bool,
    /// The last `spec.storage`, and whether volumes are replaced for it.
    pub storage: StorageStatus,
    /// See [`RedisClusterStatus::healing_since_ms`]; `None` until it is recorded.
    pub healing_since_ms: Option<i64>,
    /// See [`RedisClusterStatus::arbiters_by_default`].
    pub arbiters_by_default: bool,
    /// See [`RedisClusterStatus::defaults`].
    pub defaults: CreationDefaults,
}

impl Carried {
    /// The template version of clusters created on OpenShift. It differs from version 1 only in
    /// leaving the pods' user and group IDs to the platform.
    pub const PLATFORM_IDS_VERSION: u32 = 2;

    /// Reads them from a status; an absent status carries nothing.
    pub fn from_status(status: Option<&RedisClusterStatus>) -> Self {
        let Some(status) = status else { return Self::default() };
        Self {
            cluster_id: Some(status.cluster_id.clone()).filter(|id| !id.is_empty()),
            template_version: u32::try_from(status.template_version).ok().filter(|v| *v > 0),
            node_image: Some(status.node_image.clone()).filter(|image| !image.is_empty()),
            restart: status.restart.clone(),
            formed: status.formed,
            storage: status.storage.clone(),
            healing_since_ms: status.healing_since_ms,
            arbiters_by_default: status.arbiters_by_default,
            defaults: status.defaults.clone(),
        }
    }
}

/// Incidents of one kind. They stay after the cluster has recovered.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct Incidents {
    /// Total number since the cluster was created.
    pub total: i64,
    /// The last eight incidents, oldest first.
    #[schemars(length(max = 8))]
    pub recent: Vec<Incident>,
}

/// One data loss or OOM kill.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct Incident {
    /// When it happened or was detected, in RFC 3339 format.
    pub at: String,
    /// ID of the killed container, or boot ID of the process that took over after the loss.
    pub id: String,
    /// What happened.
    pub message: String,
}

/// A shard's primary process, as it was last seen.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct LastServed {
    /// Shard index.
    pub shard: i32,
    /// Random ID of the process, regenerated at each start.
    pub boot_id: String,
    /// Replication offset. A change in this field alone does not update the status.
    pub offset: i64,
    /// Number of keys. Small changes do not update the status.
    pub keys: i64,
    /// Identifies the shard's last possible loss of writes.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub loss_id: String,
}

impl LastServed {
    pub(crate) fn of(shard: u16, primary: &NodeState) -> Self {
        Self {
            shard: i32::from(shard),
            boot_id: primary.boot_id.clone(),
            offset: i64::try_from(primary.offset).unwrap_or(i64::MAX),
            keys: i64::try_from(primary.keys).unwrap_or(i64::MAX),
            loss_id: NonZeroU64::new(primary.durability.loss_id)
                .map_or_default(|id| id.to_string()),
        }
    }
}

/// The gateway's pods.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct GatewayStatus {
    /// Number of pods that are not terminating.
    pub replicas: i32,
    /// Number of pods that accept clients.
    pub ready_replicas: i32,
    /// Number of pods with the latest template.
    pub updated_replicas: i32,
}

/// A node that is building search indexes.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct IndexingStatus {
    /// Pod name.
    pub pod: String,
    /// Number of indexes that are still reading the existing keys. Queries of these wait.
    pub backfills: i32,
    /// Progress of the slowest of them, in steps of 10. It is 100 if there is none.
    pub backfill_percent: i32,
    /// Vectors that a backfill, replication or a slot migration has queued for an HNSW graph.
    /// Queries find them, but more slowly. Small changes do not update the status.
    pub vector_backlog: i64,
}

/// Slot counts.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct SlotCounts {
    /// Slots that have an owner, out of 16384.
    pub assigned: i32,
    /// Slots whose owner responds and is serving.
    pub ok: i32,
    /// Slots that are being migrated.
    pub migrating: i32,
}

/// One shard.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct ShardStatus {
    /// Shard index, starting at 0.
    pub id: i32,
    /// Pod name of the primary. Empty if there is none.
    pub primary: String,
    /// Node ID of the primary. Empty if there is none.
    pub primary_node_id: String,
    /// The shard's replicas.
    #[schemars(length(max = 8))]
    pub replicas: Vec<ReplicaStatus>,
    /// Copies that have every acknowledged write and keep up, including the primary. It is 0 while
    /// no primary serves. Absent in `Async` mode.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub in_sync_copies: Option<u32>,
    /// Slot ranges that the shard owns, for example `0-5460`.
    pub slot_ranges: String,
    /// Number of slots that the shard owns.
    pub slot_count: i32,
    /// Number of keys on the primary. Small changes do not update the status.
    pub keys: i64,
    /// Memory used by the primary's data set, in bytes. Small changes do not update the status.
    pub used_bytes: i64,
    /// Revision of the primary's pod.
    pub revision: String,
    /// Health of the shard: Ok, NoReplica, Syncing, Draining, Joining or Down.
    pub health: String,
}

/// One replica.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct ReplicaStatus {
    /// Pod name.
    pub pod: String,
    /// Node ID.
    pub node_id: String,
    /// True when the link to the primary is up and the full sync is complete.
    pub synced: bool,
    /// Replication lag in bytes. Small changes do not update the status.
    pub lag_bytes: i64,
    /// Zone of the pod's Kubernetes node. Absent if unknown.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub zone: String,
}

/// The operation in progress.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct Operation {
    /// Kind of operation: Create, ScaleOut, ScaleIn, Rebalance, Replicas, Update, Resize, Failover,
    /// Hibernate, Wake, Copy, Demote, Promote or Repair.
    #[serde(rename = "type")]
    pub kind: String,
    /// What the operator is doing or waiting for.
    pub step: String,
    /// Start time, in RFC 3339 format.
    pub started_at: String,
    /// Progress in percent, by slots or bytes moved, or pods replaced. Absent if unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress_percent: Option<i32>,
    /// Progress for display, for example `42%`.
    pub progress: String,
    /// Total number of slots to move.
    pub slots_total: i32,
    /// Estimated total bytes to move, based on each shard's average memory per slot.
    pub bytes_total: i64,
    /// Estimated bytes moved so far.
    pub bytes_moved: i64,
    /// Estimated seconds remaining at the average rate so far. Absent if unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub eta_seconds: Option<i64>,
    /// Estimated time remaining for display, for example `40s` or `3m`.
    pub eta: String,
    /// Error from the last attempt. Empty if it succeeded.
    pub last_error: String,
}

/// Connection details for clients.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct Endpoints {
    /// Host and port of the client Service.
    pub service: String,
    /// Host and TLS port of the client Service. Absent without `spec.tls`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub tls: String,
    /// Host and port of the Service that serves reads from replicas. Absent unless `spec.mode` is
    /// `Standalone`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub replicas: String,
    /// Host and port of the gateway's Service. Absent without `spec.gateway`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub gateway: String,
    /// Host and port of the Sentinel Service. Absent unless `spec.sentinel` is enabled.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub sentinel: String,
    /// Up to three seed addresses for external clients, as `host:port`. Absent without
    /// `spec.networking.external`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 3), inner(length(max = 300)))]
    pub external: Vec<String>,
    /// Name of the Secret with the `default` user's password. Empty if that user is disabled, has
    /// no password, or has it in a file.
    pub password_secret: String,
    /// Key of the password in that Secret.
    pub password_key: String,
}

/// A reference to the connection Secret.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(default)]
pub struct Binding {
    /// Name of the Secret.
    pub name: String,
}

/// The certificate that the nodes present, or the first to expire if they differ.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct CertificateStatus {
    /// Name of the Secret that holds the certificate.
    pub secret: String,
    /// Serial number, in hexadecimal.
    pub serial: String,
    /// Expiry time, in RFC 3339 format.
    pub not_after: String,
}

/// An additional ACL user.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct UserStatus {
    /// User name.
    pub name: String,
    /// Revision of the user list, once every node has applied it. Empty until then.
    pub applied_revision: String,
}

/// Directives that are not in effect.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct ConfigStatus {
    /// Directives that take effect when the rolling restart completes.
    #[schemars(length(max = 64))]
    pub pending_restart: Vec<String>,
    /// Directives that the operator or a node rejected, each with the reason.
    #[schemars(length(max = 64))]
    pub rejected: Vec<String>,
}
