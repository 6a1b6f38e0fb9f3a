//! The spec and the status of durable mode.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What an acknowledged write survives.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Durability {
    /// With `Async`, a failover can lose the latest writes. Otherwise a write is acknowledged once
    /// every in-sync copy has it: in memory with `Replicated`, and on disk with `Sync`. Both enable
    /// the arbiters. `Sync` requires `storage`, and overrides `persistence` with `mode: aof` and
    /// `fsync: always`, which restarts the pods if they had none. Defaults to `Async`.
    #[serde(default)]
    pub mode: DurabilityMode,
    /// The in-sync copies, including the primary, that a shard needs to accept writes, except in
    /// `Async` mode. At most `replicasPerShard` + 1; with that value, writes fail whenever a pod is
    /// down. Applied without a restart. Defaults to 1 with up to one replica, and to 2 with more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 6))]
    pub min_copies: Option<u8>,
}

impl Durability {
    pub(crate) fn is_sync(self) -> bool {
        self.mode == DurabilityMode::Sync
    }

    /// Whether each shard keeps an in-sync set.
    pub(crate) fn is_durable(self) -> bool {
        self.mode != DurabilityMode::Async
    }
}

/// When a write is acknowledged.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DurabilityMode {
    /// Without waiting for replicas.
    #[default]
    Async,
    /// When every in-sync copy has it in memory.
    Replicated,
    /// When every in-sync copy has it on disk.
    Sync,
}

/// The durability that is in force.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct DurabilityStatus {
    /// The mode in force. During a change, it is the weaker of the two.
    pub mode: DurabilityMode,
    /// The mode's guarantee covers the writes acknowledged after this time, in RFC 3339 format. It
    /// starts again after a data loss. Absent while there is no such guarantee.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub since: String,
    /// The in-sync copies that a shard needs to accept writes at present. Absent in `Async` mode.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min_copies: Option<u32>,
    /// The shards that cannot elect a primary, and could go on if you accept a data loss.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 500))]
    pub outages: Vec<OutageStatus>,
}

/// A shard that cannot elect a primary.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct OutageStatus {
    /// Shard index.
    pub shard: u16,
    /// The value of the annotation `holdfast.dev/accept-data-loss` that ends this outage. It is
    /// valid for no other outage.
    pub id: String,
    /// The pod with the best remaining copy, which would become the primary.
    pub candidate: String,
}
