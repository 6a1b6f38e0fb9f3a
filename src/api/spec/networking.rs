//! Spec fields for networking: who may connect, and which addresses the nodes announce.

use std::collections::BTreeMap;

use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::pod_template::NAME;
use super::{ClientService, Metadata};

/// How clients reach the nodes.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Networking {
    /// Whether redirects and CLUSTER SLOTS name a node by hostname or by IP address. `hostname`
    /// uses `<pod>.<name>-nodes.<namespace>.svc.<clusterDomain>`, which a certificate can cover.
    /// `ip` uses the pod IP, which works without cluster DNS. Takes effect within 10 s without
    /// a restart. Defaults to `hostname` with `spec.tls` and `ip` without.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint_type: Option<EndpointType>,
    /// DNS domain of the Kubernetes cluster. A change triggers a rolling restart. Immutable with
    /// `tls.bus`. Defaults to `cluster.local`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64), regex(pattern = NAME))]
    pub cluster_domain: Option<String>,
    /// IP families of the Services and of the pods' DNS records: `[IPv4]`, `[IPv6]`, or both for
    /// dual stack, with the primary one first. Immutable. Defaults to the Kubernetes cluster's
    /// primary family.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = 2))]
    pub ip_families: Vec<IpFamily>,
    /// A NetworkPolicy for the pods. It has an effect only if the network plugin enforces
    /// NetworkPolicies.
    #[serde(default)]
    pub network_policy: NetworkPolicySpec,
    /// Access from outside Kubernetes, through one Service per pod. External clients are redirected
    /// to external addresses; internal clients are unaffected. Applied without a restart.
    #[serde(default)]
    pub external: External,
    /// Type, labels and annotations of the client Service `<name>`. Applied without a restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<ClientService>,
    /// Labels and annotations of the headless Service `<name>-nodes`. Applied without a restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub headless_service: Option<Metadata>,
    /// In standalone mode, the Service `<name>-replicas` prefers the replicas in its client's zone
    /// (`trafficDistribution`). Applied without a restart. Defaults to false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefer_same_zone_reads: Option<bool>,
}

/// An IP family.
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
        self.endpoint_type.map_or(by_default, |requested| requested == EndpointType::Hostname)
    }
}

/// Whether redirects and CLUSTER SLOTS name a node by hostname or by IP address. `hostname` uses
/// `<pod>.<name>-nodes.<namespace>.svc.<clusterDomain>`, which a certificate can cover. `ip` uses
/// the pod IP, which works without cluster DNS. Takes effect within 10 s without a restart.
/// Defaults to `hostname` with `spec.tls` and `ip` without.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum EndpointType {
    /// The pod's DNS name.
    Hostname,
    /// The pod's IP address.
    Ip,
}

/// Access from outside Kubernetes.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct External {
    /// Type of the per-pod Services: `NodePort`, `LoadBalancer`, or `None` for no external access.
    /// Defaults to `None`.
    #[serde(rename = "type", default)]
    pub kind: ExternalKind,
    /// If set, nodes announce `<pod>.<domain>` to external clients instead of the Service's
    /// address. You manage the DNS records and add the names to the certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 200), regex(pattern = NAME))]
    pub domain: Option<String>,
    /// Annotations for the per-pod Services. `{pod}` in a value is replaced by the pod name, for
    /// example `external-dns.alpha.kubernetes.io/hostname: "{pod}.redis.example.com"`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub annotations: BTreeMap<String, String>,
    /// Extra labels for the per-pod Services.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub labels: BTreeMap<String, String>,
}

/// The type of Service that exposes a pod to external clients.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ExternalKind {
    /// No external access.
    #[default]
    None,
    /// A port on the pod's Kubernetes node.
    NodePort,
    /// A load balancer.
    LoadBalancer,
}

/// A NetworkPolicy for the pods.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct NetworkPolicySpec {
    /// Creates a NetworkPolicy that restricts the cluster bus to this cluster's pods and the
    /// control port to the operator. Policies are additive: if one of your own restricts client
    /// access, repeat the restriction in `clients` or set this to false. Defaults to true.
    #[serde(default = "super::yes")]
    pub enabled: bool,
    /// Peers that may connect to the client ports, in the format of a NetworkPolicy's `from`, for
    /// example `podSelector: {matchLabels: {app: shop}}`. By default all peers may.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub clients: Vec<NetworkPolicyPeer>,
}

impl Default for NetworkPolicySpec {
    fn default() -> Self {
        Self { enabled: true, clients: Vec::new() }
    }
}
