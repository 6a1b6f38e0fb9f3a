//! Spec fields for pod placement and spreading.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Affinity, Toleration, TopologySpreadConstraint};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Pod placement.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Scheduling {
    /// Anti-affinity between the pods of a shard. A change does not restart running pods; it
    /// applies when a pod is next recreated.
    #[serde(default)]
    pub spread: Spread,
    /// The pods' node selector. A change triggers a rolling restart.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub node_selector: BTreeMap<String, String>,
    /// The pods' tolerations. A change triggers a rolling restart.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub tolerations: Vec<Toleration>,
    /// The pods' affinity rules, in addition to those from `spread`. A change triggers a rolling
    /// restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub affinity: Option<Affinity>,
    /// The pods' topology spread constraints. A constraint without a `labelSelector` selects this
    /// cluster's pods. A change triggers a rolling restart. Defaults to a best-effort spread over
    /// Kubernetes nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub topology_spread_constraints: Vec<TopologySpreadConstraint>,
    /// The pods' PriorityClass. A change triggers a rolling restart. Defaults to the Kubernetes
    /// cluster's default class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub priority_class_name: Option<String>,
}

/// Anti-affinity between the pods of a shard.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Spread {
    /// Anti-affinity across Kubernetes nodes. With `Required`, a pod stays Pending rather than
    /// share a Kubernetes node with another pod of its shard. Defaults to `Preferred`.
    #[serde(default)]
    pub node: Spreading,
    /// Anti-affinity across zones (`topology.kubernetes.io/zone`). With `Required`, a pod stays
    /// Pending rather than share a zone with another pod of its shard. Defaults to `Preferred`.
    #[serde(default)]
    pub zone: Spreading,
}

/// How strictly an anti-affinity rule is enforced.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Spreading {
    /// Best effort.
    #[default]
    Preferred,
    /// Mandatory.
    Required,
}
