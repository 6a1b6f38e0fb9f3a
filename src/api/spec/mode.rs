//! The settings of small clusters: standalone mode and arbiters.

use holdfast_wire::state::ClientMode;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Resources;

/// How the cluster appears to clients.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    /// As a Redis Cluster, for cluster clients.
    #[default]
    Cluster,
    /// As one plain Redis server.
    Standalone,
}

/// Three small pods that vote in failovers while there are fewer than 3 or more than 32 shards.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Arbiters {
    /// Runs the arbiters, so that one or two shards fail over without the operator, even when a
    /// Kubernetes node crashes or is cut off. With more than 32 shards, they keep the traffic
    /// between nodes low. There are none with 3 to 32 shards, or without replicas.
    /// Defaults to `status.arbitersByDefault`, which is true for new clusters.
    /// `durability.mode` can enable them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// CPU and memory of each arbiter. Defaults to requests of 10m and 32Mi and a limit of 128Mi,
    /// and to a limit of 250m if `spec.resources` limits the CPU. With more than 32 shards, these
    /// are 200m, 128Mi, 512Mi and 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,
}

impl From<Mode> for ClientMode {
    fn from(mode: Mode) -> Self {
        match mode {
            Mode::Cluster => Self::Cluster,
            Mode::Standalone => Self::Standalone,
        }
    }
}
