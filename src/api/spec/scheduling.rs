//! Where the pods may run, and how far from each other.
//!
//! Not known here: what Kubernetes makes of it.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Affinity, Toleration, TopologySpreadConstraint};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Where the pods may run.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Scheduling {
    /// How the pods are spread over machines and zones. A change reaches a pod when it is made
    /// anew.
    #[serde(default)]
    pub spread: Spread,
    /// Labels that a Kubernetes node must have. Default: none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub node_selector: BTreeMap<String, String>,
    /// Taints that are tolerated. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub tolerations: Vec<Toleration>,
    /// As in a pod; it counts beside what `spread` says. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub affinity: Option<Affinity>,
    /// As in a pod; one without a `labelSelector` counts the pods of this cluster. Default: evenly
    /// over machines where there is a choice.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub topology_spread_constraints: Vec<TopologySpreadConstraint>,
    /// PriorityClass of the pods: who goes first when a machine is full. Default: the cluster's
    /// default class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub priority_class_name: Option<String>,
}

/// How pods are spread, so that what fails takes as little as possible along.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Spread {
    /// Over Kubernetes nodes. `Required`: a pod waits rather than share a machine with another of
    /// its shard. Default `Preferred`.
    #[serde(default)]
    pub node: Spreading,
    /// Over zones, by the label `topology.kubernetes.io/zone`. `Required`: a pod waits rather
    /// than share a zone with another of its shard. Default `Preferred`.
    #[serde(default)]
    pub zone: Spreading,
}

/// How much it matters.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Spreading {
    /// Where there is a choice.
    #[default]
    Preferred,
    /// In any case.
    Required,
}
