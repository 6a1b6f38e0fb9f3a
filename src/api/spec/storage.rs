//! Volumes, and what is written to them.
//!
//! Not known here: how a node writes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Amount, SIZE_PATTERN};

/// A volume for each pod.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Storage {
    /// Size of each volume, for example `20Gi` or `20gb`. It may grow while the cluster is in use,
    /// where the StorageClass allows it.
    #[schemars(extend("pattern" = SIZE_PATTERN))]
    pub size: Amount,
    /// StorageClass. It cannot be changed. Default: the cluster's default class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub storage_class_name: Option<String>,
    /// What becomes of the volumes of pods that are no longer wanted.
    #[serde(default)]
    pub retention: Retention,
}

/// What becomes of volumes.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Retention {
    /// When the object is deleted: `Retain` or `Delete`. Default `Retain`.
    #[serde(default = "retain")]
    pub when_deleted: RetentionPolicy,
    /// When shards or replicas are removed, after the slots have moved: `Retain` or `Delete`.
    /// Default `Delete`.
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

/// Keep a volume or delete it.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetentionPolicy {
    /// The volume stays.
    Retain,
    /// The volume is deleted.
    Delete,
}

/// What is written to the volume.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Persistence {
    /// `none`; `aof`: every write, in an append-only file; `snapshot`: all keys at an orderly end,
    /// and after a minute (10000 changes), five minutes (100) or an hour (one), so that a shard
    /// whose pods all crash loses what came later. Both need storage. Default `none`.
    #[serde(default)]
    pub mode: PersistenceMode,
    /// When the append-only file is forced to disk: `always`, `everysec` or `never` (the kernel
    /// decides; `no` in redis.conf, which YAML would take for false). Default `everysec`.
    #[serde(default)]
    pub fsync: Fsync,
}

/// What is written to the volume.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum PersistenceMode {
    /// Nothing.
    #[default]
    None,
    /// All keys, now and then.
    Snapshot,
    /// Every write, in the append-only file.
    Aof,
}

/// When the append-only file is forced to disk.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum Fsync {
    /// Before a write is acknowledged.
    Always,
    /// Once a second.
    #[default]
    Everysec,
    /// When the kernel wants to; `no` in redis.conf.
    Never,
}
