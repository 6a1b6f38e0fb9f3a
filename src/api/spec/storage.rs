//! Spec fields for volumes and persistence.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Amount, Metadata, SIZE_PATTERN};

/// A PersistentVolumeClaim for each pod.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Storage {
    /// Size of each volume, for example `20Gi` or `20gb`. It can be increased without a restart if
    /// the StorageClass allows volume expansion. A decrease replaces the volumes one at a time.
    #[schemars(extend("pattern" = SIZE_PATTERN))]
    #[schemars(with = "k8s_openapi::apimachinery::pkg::util::intstr::IntOrString")]
    pub size: Amount,
    /// StorageClass of the volumes. Another class replaces the volumes one at a time. Without a
    /// class, new volumes get the Kubernetes cluster's default class, and existing ones stay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub storage_class_name: Option<String>,
    /// Whether volumes are kept when their pods are no longer needed.
    #[serde(default)]
    pub retention: Retention,
    /// Labels and annotations of the claims.
    #[serde(flatten)]
    pub metadata: Metadata,
}

/// Whether volumes are kept when their pods are no longer needed.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Retention {
    /// What happens to the volumes when the RedisCluster is deleted: `Retain` or `Delete`. Defaults
    /// to `Retain`.
    #[serde(default = "retain")]
    pub when_deleted: RetentionPolicy,
    /// What happens to the volumes of removed shards and replicas, once their slots have moved:
    /// `Retain` or `Delete`. Defaults to `Delete`.
    #[serde(default = "delete")]
    pub when_scaled: RetentionPolicy,
}

impl Default for Retention {
    fn default() -> Self {
        Self { when_deleted: retain(), when_scaled: delete() }
    }
}

fn retain() -> RetentionPolicy {
    RetentionPolicy::Retain
}

fn delete() -> RetentionPolicy {
    RetentionPolicy::Delete
}

/// Whether a volume is kept or deleted.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetentionPolicy {
    /// The volume is kept.
    Retain,
    /// The volume is deleted.
    Delete,
}

/// How nodes persist their data.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct PersistenceSpec {
    /// What is written. The schema has the type's description.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<PersistenceMode>,
    /// When the append-only file is synced to disk: `always`, `everysec`, or `never`, which leaves
    /// it to the kernel (`no` in redis.conf). Applied without a restart. Defaults to `everysec`.
    #[serde(default)]
    pub fsync: Fsync,
}

/// The persistence in force.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Persistence {
    /// What is written.
    pub mode: PersistenceMode,
    /// When the append-only file is synced.
    pub fsync: Fsync,
}

impl From<PersistenceSpec> for Persistence {
    fn from(PersistenceSpec { mode, fsync }: PersistenceSpec) -> Self {
        Self { mode: mode.unwrap_or_default(), fsync }
    }
}

/// `none` persists no keys. `aof` logs every write to an append-only file. `snapshot` saves all
/// keys on shutdown, and after 1 minute with 10000 changes, 5 minutes with 100, or 1 hour with one;
/// if all pods of a shard crash, later writes are lost. `aof` and `snapshot` require `storage`. A
/// change reaches one pod at a time, by a rolling restart. With `storage`, it defaults to
/// `status.defaults.persistenceMode`, which is `aof` in new clusters, and otherwise to `none`.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum PersistenceMode {
    /// Not at all.
    #[default]
    None,
    /// Periodic snapshots.
    Snapshot,
    /// An append-only file.
    Aof,
}

/// When the append-only file is synced to disk.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum Fsync {
    /// Before a write is acknowledged.
    Always,
    /// Once a second.
    #[default]
    Everysec,
    /// When the kernel decides; `no` in redis.conf, which YAML would read as false.
    Never,
}
