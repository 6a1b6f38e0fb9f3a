//! Who may speak with the nodes, and what clients are told to call them.
//!
//! Not known here: what enforces it.

use std::collections::BTreeMap;

use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What DNS takes as a name.
const DOMAIN: &str = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$";

/// How the nodes are reached.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Networking {
    /// What redirections and CLUSTER SLOTS call a node: `hostname`, the name of its pod below
    /// `<name>-nodes.<namespace>.svc.cluster.local`, for which a certificate can be made, or `ip`,
    /// the address of its pod, which also clients without this Kubernetes' DNS can use. A change
    /// reaches the nodes within some two minutes, without a restart. Default: `hostname` with
    /// `spec.tls`, else `ip`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint_type: Option<EndpointType>,
    /// The DNS domain of this Kubernetes, in which the pods' names end. A change replaces every
    /// pod, one at a time; with `tls.bus` it is refused. Default `cluster.local`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64), regex(pattern = DOMAIN))]
    pub cluster_domain: Option<String>,
    /// The family of the Services' addresses and of those behind the pods' names: `[IPv4]` or
    /// `[IPv6]`. It cannot be changed while the cluster exists. Default: this Kubernetes' first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = 1))]
    pub ip_families: Vec<IpFamily>,
    /// Who may connect to the pods, where the cluster's network enforces NetworkPolicies.
    #[serde(default)]
    pub network_policy: NetworkPolicySpec,
    /// A second address of each node, for clients outside of this Kubernetes. They are sent on to
    /// the second addresses of other nodes; clients inside see nothing of it. No restart.
    #[serde(default)]
    pub external: External,
}

/// A family of addresses.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum IpFamily {
    /// Version 4.
    IPv4,
    /// Version 6.
    IPv6,
}

impl Networking {
    /// The DNS domain of this Kubernetes.
    pub fn domain(&self) -> &str {
        self.cluster_domain.as_deref().unwrap_or("cluster.local")
    }

    /// Whether clients are led by names; `by_default` where nothing is wished for.
    pub fn tells_names(&self, by_default: bool) -> bool {
        self.endpoint_type.map_or(by_default, |wish| wish == EndpointType::Hostname)
    }
}

/// What clients are told a node by.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum EndpointType {
    /// The name of its pod.
    Hostname,
    /// The address of its pod.
    Ip,
}

/// How clients from outside reach the nodes.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct External {
    /// `NodePort`: a port of the machine on which the pod runs. `LoadBalancer`: a load balancer for
    /// each pod. Default `None`.
    #[serde(rename = "type", default)]
    pub kind: ExternalKind,
    /// Where clients look for the nodes by names: they are told `<pod>.<domain>` in the place of an
    /// address, for which you keep the DNS records and the certificate's names. Default: addresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 200), regex(pattern = DOMAIN))]
    pub domain: Option<String>,
    /// Annotations of the Services; `{pod}` in a value stands for the name of the pod, for example
    /// `external-dns.alpha.kubernetes.io/hostname: "{pod}.redis.example.com"`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub annotations: BTreeMap<String, String>,
}

/// The kind of Service that a pod gets for clients from outside.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ExternalKind {
    /// There is none.
    #[default]
    None,
    /// A port of the pod's machine.
    NodePort,
    /// A load balancer.
    LoadBalancer,
}

/// A NetworkPolicy for the pods.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct NetworkPolicySpec {
    /// A NetworkPolicy by which the cluster bus is open to the cluster's own nodes only, and the
    /// control port to the operator only. Policies add up: where another one of yours restricts the
    /// clients, name them in `clients`, too, or set this to false. Default true.
    #[serde(default = "super::yes")]
    pub enabled: bool,
    /// Who may use the ports for clients, as in the `from` of a NetworkPolicy; for example
    /// `podSelector: {matchLabels: {app: shop}}`. Default: everybody.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub clients: Vec<NetworkPolicyPeer>,
}

impl Default for NetworkPolicySpec {
    fn default() -> Self {
        Self { enabled: true, clients: Vec::new() }
    }
}
