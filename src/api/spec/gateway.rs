//! Spec fields for clients that know nothing about shards or failovers: the gateway and Sentinel.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Metadata, Resources, ServiceType};

/// Pods that present the cluster as one Redis server.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Gateway {
    /// Number of gateway pods, from 1 to 100. Defaults to 2.
    #[serde(default = "replicas")]
    #[schemars(range(min = 1, max = 100))]
    pub replicas: u16,
    /// CPU and memory of each gateway pod. Client buffers may use half of the memory limit, or
    /// 256Mi without one. A change replaces the gateway's pods. Defaults to requests of 100m and
    /// 64Mi, and a memory limit of 512Mi.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,
    /// Type, labels and annotations of the Service `<name>-gateway`. Applied without a restart.
    #[serde(default)]
    pub service: GatewayService,
    /// Seconds that a request waits for its shard to have a primary, from 1 to 300. It then fails
    /// with CLUSTERDOWN. A change replaces the gateway's pods. Defaults to 15.
    #[serde(default = "request_timeout_seconds")]
    #[schemars(range(min = 1, max = 300))]
    pub request_timeout_seconds: u16,
    /// Seconds after which an idle client is closed, unless it is blocked or subscribed. A change
    /// replaces the gateway's pods. Defaults to 0, which is never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 604_800))]
    pub idle_timeout_seconds: Option<u32>,
    /// Connections that each pod accepts, if its memory allows. A change replaces the gateway's
    /// pods. Defaults to 20000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    pub max_clients: Option<u32>,
    /// Seconds that a load balancer needs to add or remove a pod. A stopping pod serves that long,
    /// and an update waits that long for each new one. A change replaces the gateway's pods. By
    /// default, a stopping pod serves for 5 seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 500))]
    pub drain_seconds: Option<u32>,
    /// Divides MSET, DEL and transactions without WATCH by slot, instead of refusing them. They are
    /// then atomic only within a slot. A change replaces the gateway's pods. Defaults to false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub split_transactions: Option<bool>,
    /// Closes a connection instead of answering UNKNOWN or CLUSTERDOWN, on which the workers of job
    /// queues exit. A client that retries may then repeat a write. A change replaces the gateway's
    /// pods. Defaults to false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub close_on_failure: Option<bool>,
}

/// The Service of the gateway.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct GatewayService {
    /// `ClusterIP`, `NodePort` or `LoadBalancer`. Clients need no route to the pods. Defaults to
    /// `ClusterIP`.
    #[serde(rename = "type", default)]
    pub kind: ServiceType,
    /// Its labels and annotations.
    #[serde(flatten)]
    pub metadata: Metadata,
}

/// The Sentinel protocol, which the nodes serve themselves.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct SentinelSpec {
    /// Serves Sentinel clients on port 26379 of the Service `<name>-sentinel`. Requires `mode:
    /// Standalone`. Defaults to false.
    #[serde(default)]
    pub enabled: bool,
    /// The name under which clients ask for the primary: up to 128 letters, digits, `.`, `_` and
    /// `-`. Defaults to `mymaster`.
    #[serde(default = "master_name")]
    #[schemars(length(min = 1, max = 128), regex(pattern = r"^[A-Za-z0-9._-]+$"))]
    pub master_name: String,
}

impl Default for Gateway {
    fn default() -> Self {
        Self {
            replicas: replicas(),
            resources: None,
            service: GatewayService::default(),
            request_timeout_seconds: request_timeout_seconds(),
            idle_timeout_seconds: None,
            max_clients: None,
            drain_seconds: None,
            split_transactions: None,
            close_on_failure: None,
        }
    }
}

impl Default for SentinelSpec {
    fn default() -> Self {
        Self { enabled: false, master_name: master_name() }
    }
}

fn replicas() -> u16 {
    2
}

fn request_timeout_seconds() -> u16 {
    15
}

fn master_name() -> String {
    "mymaster".to_owned()
}
