//! The report: `status` of a `RedisCluster`.
//!
//! A report, never an input to the plan, but for [`Carried`]: values that must outlive an
//! observation.
//! Not known here: how any of it is found out.

use holdfast_wire::state::NodeState;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What the operator reports.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct RedisClusterStatus {
    /// The generation of the object that this status speaks of.
    pub observed_generation: i64,
    /// One word for people: Creating, Ready, Scaling, Updating, Healing, Degraded, Blocked,
    /// Paused, Deleting or Invalid.
    pub phase: String,
    /// Shards that exist.
    pub shards: i32,
    /// Shards with a primary that serves.
    pub ready_shards: i32,
    /// Shards ready and wished, as `3/3`.
    pub shards_ready: String,
    /// Pods that exist.
    pub nodes: i32,
    /// Nodes that answer, have joined and are in sync.
    pub ready_nodes: i32,
    /// Nodes ready and wished, as `6/6`.
    pub nodes_ready: String,
    /// Label selector that matches the primaries' pods, for a HorizontalPodAutoscaler.
    pub selector: String,
    /// Identity of the cluster, 40 hexadecimal digits: nodes of two clusters never join.
    pub cluster_id: String,
    /// True once all slots had an owner: from then on a slot without one is a loss, not a
    /// beginning.
    pub formed: bool,
    /// Version of the operator's templates that this cluster's pods are made by.
    pub template_version: i32,
    /// Image of the nodes where `spec.image` leaves it open: that of the operator which made them
    /// or last restarted them. A newer operator replaces no pod by itself; `kubectl holdfast
    /// restart` takes its image.
    #[schemars(length(max = 512))]
    pub node_image: String,
    /// The image that the next restart takes; absent while that is the same one.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 512))]
    pub newer_node_image: String,
    /// Stands for the value of the annotation `holdfast.dev/restart` for which `nodeImage` was
    /// taken.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 16))]
    pub restart: String,
    /// Version of the nodes' program; several, apart by commas, while they differ.
    pub version: String,
    /// Highest epoch of the cluster.
    pub current_epoch: i64,
    /// Revision that every pod has; empty while they differ.
    pub current_revision: String,
    /// Revision that every pod shall have.
    pub target_revision: String,
    /// Slots by what they are.
    pub slots: SlotCounts,
    /// Each shard; at most the first hundred.
    #[schemars(length(max = 100))]
    pub shard_status: Vec<ShardStatus>,
    /// What the operator is at.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operation: Option<Operation>,
    /// Where clients connect to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoints: Option<Endpoints>,
    /// The size that the volumes have asked for, the largest of them; absent without
    /// `spec.storage`.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 64))]
    pub volume_size: String,
    /// The certificate that nodes show; absent without `spec.tls`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate: Option<CertificateStatus>,
    /// The users of `spec.auth.users`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub users: Vec<UserStatus>,
    /// What of `spec.config` is not in force; absent when nothing waits or was refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub config: Option<ConfigStatus>,
    /// Times that a shard came back with fewer keys than it had; absent while there was none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_losses: Option<Incidents>,
    /// Times that a container was OOM-killed; absent while there was none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oom_kills: Option<Incidents>,
    /// The process that last served each shard. The next one is compared with it to detect a loss.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256))]
    pub last_served: Vec<LastServed>,
    /// Conditions with documented reasons; see docs/conditions.md.
    #[schemars(length(max = 32))]
    #[schemars(extend(
        "x-kubernetes-list-type" = "map",
        "x-kubernetes-list-map-keys" = ["type"]
    ))]
    pub conditions: Vec<Condition>,
}

/// The values of a status that are read back: they must outlive an observation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Carried {
    /// Identity of the cluster; `None` until one was decided.
    pub cluster_id: Option<String>,
    /// Version of the templates; `None` until pods were made.
    pub template_version: Option<u32>,
    /// The nodes' image where the wish leaves it open; `None` until pods were made.
    pub node_image: Option<String>,
    /// The wish for a restart that this image was taken for.
    pub restart: String,
    /// All slots had an owner once.
    pub formed: bool,
}

impl Carried {
    /// Reads them from a status; an absent status carries nothing.
    pub fn from_status(status: Option<&RedisClusterStatus>) -> Self {
        let Some(status) = status else { return Self::default() };
        Self {
            cluster_id: Some(status.cluster_id.clone()).filter(|id| !id.is_empty()),
            template_version: u32::try_from(status.template_version).ok().filter(|v| *v > 0),
            node_image: Some(status.node_image.clone()).filter(|image| !image.is_empty()),
            restart: status.restart.clone(),
            formed: status.formed,
        }
    }
}

/// Incidents of one kind. They stay after the cluster has recovered.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct Incidents {
    /// How many there were in the life of the cluster.
    pub total: i64,
    /// The last eight, oldest first.
    #[schemars(length(max = 8))]
    pub recent: Vec<Incident>,
}

/// One data loss or OOM kill.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct Incident {
    /// When it happened or was detected, in RFC 3339 format.
    pub at: String,
    /// The id of the killed container, or the boot id of the process that serves after the loss.
    pub id: String,
    /// What happened.
    pub message: String,
}

/// A shard's primary process, as it was last seen.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct LastServed {
    /// Number of the shard.
    pub shard: i32,
    /// The random id of the process, which is new at each start.
    pub boot_id: String,
    /// Its replication offset; a change alone is not written.
    pub offset: i64,
    /// Its number of keys; small changes are not written.
    pub keys: i64,
}

impl LastServed {
    pub(crate) fn of(shard: u16, primary: &NodeState) -> Self {
        Self {
            shard: i32::from(shard),
            boot_id: primary.boot_id.clone(),
            offset: i64::try_from(primary.offset).unwrap_or(i64::MAX),
            keys: i64::try_from(primary.keys).unwrap_or(i64::MAX),
        }
    }
}

/// Slots by what they are.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct SlotCounts {
    /// Slots with an owner, of 16384.
    pub assigned: i32,
    /// Slots whose owner answers and serves.
    pub ok: i32,
    /// Slots in a running migration.
    pub migrating: i32,
}

/// One shard.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct ShardStatus {
    /// Number of the shard, from 0.
    pub id: i32,
    /// Pod of the primary; empty when there is none.
    pub primary: String,
    /// Node id of the primary; empty when there is none.
    pub primary_node_id: String,
    /// The replicas.
    #[schemars(length(max = 8))]
    pub replicas: Vec<ReplicaStatus>,
    /// Slots as text, for example `0-5460`.
    pub slot_ranges: String,
    /// Number of slots.
    pub slot_count: i32,
    /// Keys of the primary.
    pub keys: i64,
    /// Bytes of memory that the primary's data set uses.
    pub used_bytes: i64,
    /// Revision of the primary's pod.
    pub revision: String,
    /// One word: Ok, NoReplica, Syncing, Failing, Draining, Joining or Down.
    pub health: String,
}

/// One replica.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct ReplicaStatus {
    /// Its pod.
    pub pod: String,
    /// Its node id.
    pub node_id: String,
    /// True when the link to the primary is up and the full sync is complete.
    pub synced: bool,
    /// Bytes that it is behind its primary; small changes are not written.
    pub lag_bytes: i64,
    /// Zone of its machine; absent where that is not known.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub zone: String,
}

/// What the operator is at.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct Operation {
    /// One word: Create, ScaleOut, ScaleIn, Rebalance, Replicas, Update, Resize, Failover
    /// or Repair.
    #[serde(rename = "type")]
    pub kind: String,
    /// What is being done or waited for, in a sentence.
    pub step: String,
    /// When it began, as RFC 3339 writes it.
    pub started_at: String,
    /// How far the whole of it is, by slots moved or pods replaced; absent where it is not known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress_percent: Option<i32>,
    /// The same for people, as `42%`.
    pub progress: String,
    /// Slots that it moves in all.
    pub slots_total: i32,
    /// Bytes of memory that it moves in all, estimated by the shards' bytes a slot.
    pub bytes_total: i64,
    /// The part of these that has moved.
    pub bytes_moved: i64,
    /// Seconds until all slots have moved or all pods are replaced, at the pace so far; absent
    /// where it is not known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub eta_seconds: Option<i64>,
    /// The same for people, as `40s` or `3m`.
    pub eta: String,
    /// Why the last attempt failed; empty when it did not.
    pub last_error: String,
}

/// Where clients connect to.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct Endpoints {
    /// Name and port of the client Service.
    pub service: String,
    /// Name and port of the client Service for TLS; empty without `spec.tls`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub tls: String,
    /// Where clients from outside may begin, as `host:port`: some of the nodes, which tell of all
    /// others. Absent without `spec.networking.external`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 3), inner(length(max = 300)))]
    pub external: Vec<String>,
    /// Secret with the default user's password; empty where that user is disabled.
    pub password_secret: String,
    /// The key in it.
    pub password_key: String,
}

/// The certificate that nodes show; while they show several, the one that expires first.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct CertificateStatus {
    /// Secret that it comes from.
    pub secret: String,
    /// Its serial number, in hexadecimal digits.
    pub serial: String,
    /// When it expires, as RFC 3339 writes it.
    pub not_after: String,
}

/// A user beside `default`.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct UserStatus {
    /// Its name.
    pub name: String,
    /// Revision of the users, once every node has the wished one; empty until then.
    pub applied_revision: String,
}

/// Engine options that are not in force.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct ConfigStatus {
    /// Those that wait for pods to be replaced.
    #[schemars(length(max = 64))]
    pub pending_restart: Vec<String>,
    /// Those that the operator or a node refuses, each with the reason.
    #[schemars(length(max = 64))]
    pub rejected: Vec<String>,
}
