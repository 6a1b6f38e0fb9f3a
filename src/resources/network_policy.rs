//! The NetworkPolicy, which limits ingress to the pods.
//!
//! ```text
//!   client ports   spec.networking.networkPolicy.clients, and the cluster's own nodes
//!   bus            the cluster's own nodes and gateways
//!   control        the operator, by its label from the chart; the port also needs a password
//!   metrics        any source, for Prometheus and the kubelet's probes
//!   mesh tunnels   those who may use the client ports, and the operator
//! ```
//!
//! A mesh's tunnel leads to every port of the pod. It is never open to more peers than the client
//! ports are, apart from the operator, so that it cannot void `clients`.
//!
//! Egress is not restricted: nodes resolve names, and may replicate a primary elsewhere.

use holdfast_wire::state::ClientMode;
use serde_json::{Value, json};

use super::{
    ADMIN_PORT, BUS_PORT, CONTROL_PORT, EXTERNAL_PORT, Kind, Object, SENTINEL_PORT, client_ports,
    common_labels, metadata, read_port, selector_labels,
};
use crate::api::{ExternalKind, LABEL_CLUSTER};
use crate::validate::ValidatedCluster;

/// The inbound ports of Linkerd's proxy and of Istio's ambient mode.
const TUNNEL_PORTS: [u16; 2] = [4143, 15008];

/// `None` unless the spec asks for it.
pub(super) fn network_policy(cluster: &ValidatedCluster) -> Option<Object> {
    let clients = cluster.clients.as_ref()?;
    let own_pods = json!({"podSelector": {"matchLabels": selector_labels(cluster)}});
    let mut for_clients: Vec<u16> =
        client_ports(cluster).into_iter().map(|(_, port)| port).collect();
    if cluster.mode != ClientMode::Cluster {
        for_clients.extend(client_ports(cluster).into_iter().map(|(_, port)| read_port(port)));
    }
    for_clients.extend(cluster.sentinel().map(|_| SENTINEL_PORT));
    for_clients.extend(TUNNEL_PORTS);
    let between_nodes: Vec<u16> = for_clients.iter().copied().chain([BUS_PORT]).collect();
    for_clients.extend((cluster.external.kind != ExternalKind::None).then_some(EXTERNAL_PORT));
    let name = format!("{}-nodes", cluster.name);
    let manifest = json!({
        "metadata": metadata(cluster, &name, &common_labels(cluster)),
        "spec": {
            "podSelector": {"matchLabels": selector_labels(cluster)},
            "policyTypes": ["Ingress"],
            "ingress": [
                rule(&for_clients, &json!(clients)),
                rule(&between_nodes, &json!([own_pods])),
                control(cluster),
                rule(&[ADMIN_PORT], &json!([])),
            ],
        },
    });
    Some(Object::new(Kind::NetworkPolicy, name, manifest))
}

/// Protects the arbiters, and lets them reach the bus of the nodes. Policies add up, so the nodes'
/// own policy stays as it is.
pub(super) fn of_arbiters(cluster: &ValidatedCluster, name: String) -> Option<Object> {
    cluster.clients.as_ref()?;
    let members = nodes_and(cluster, super::arbiters::APP_NAME);
    let bus = rule(&[&[BUS_PORT], &TUNNEL_PORTS[..]].concat(), &json!([{"podSelector": members}]));
    let manifest = json!({
        "metadata": metadata(cluster, &name, &common_labels(cluster)),
        "spec": {
            "podSelector": members,
            "policyTypes": ["Ingress"],
            "ingress": [bus, control(cluster), rule(&[ADMIN_PORT], &json!([]))],
        },
    });
    Some(Object::new(Kind::NetworkPolicy, name, manifest))
}

/// Protects the gateway like a node's client ports, and lets it reach the bus of the nodes.
pub(super) fn of_gateway(cluster: &ValidatedCluster, name: String) -> Option<Object> {
    let clients = cluster.clients.as_ref()?;
    let members = nodes_and(cluster, super::gateway::APP_NAME);
    let ports = client_ports(cluster).into_iter().map(|(_, port)| port);
    let ingress = [
        rule(&ports.chain(TUNNEL_PORTS).collect::<Vec<_>>(), &json!(clients)),
        rule(&[&[BUS_PORT], &TUNNEL_PORTS[..]].concat(), &json!([{"podSelector": members}])),
        rule(&[ADMIN_PORT], &json!([])),
    ];
    let manifest = json!({
        "metadata": metadata(cluster, &name, &common_labels(cluster)),
        "spec": {"podSelector": members, "policyTypes": ["Ingress"], "ingress": ingress},
    });
    Some(Object::new(Kind::NetworkPolicy, name, manifest))
}

/// Protects the backup agent, and lets it reach the nodes whatever `clients` says.
pub(super) fn of_agent(cluster: &ValidatedCluster, name: String) -> Option<Object> {
    cluster.clients.as_ref()?;
    let (members, port) =
        (nodes_and(cluster, super::agent::APP_NAME), super::agent_client_port(cluster));
    let ports = [[port, read_port(port)], TUNNEL_PORTS].concat();
    let ingress = [rule(&ports, &json!([{"podSelector": members}])), control(cluster)];
    let manifest = json!({
        "metadata": metadata(cluster, &name, &common_labels(cluster)),
        "spec": {"podSelector": members, "policyTypes": ["Ingress"], "ingress": ingress},
    });
    Some(Object::new(Kind::NetworkPolicy, name, manifest))
}

/// Selects the data pods, and the cluster's pods of another application name.
pub(super) fn nodes_and(cluster: &ValidatedCluster, app_name: &str) -> Value {
    let names = ["holdfast", app_name];
    json!({
        "matchLabels": {LABEL_CLUSTER: cluster.name},
        "matchExpressions": [{"key": "app.kubernetes.io/name", "operator": "In", "values": names}],
    })
}

fn control(cluster: &ValidatedCluster) -> Value {
    let operator = cluster.operator_namespace.as_ref().map(|namespace| {
        json!({
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": namespace}},
            // Applications share its namespace by default. Its other labels depend on the release.
            "podSelector": {"matchLabels": {"app.kubernetes.io/component": "operator"}},
        })
    });
    match operator {
        Some(peer) => rule(&[&[CONTROL_PORT], &TUNNEL_PORTS[..]].concat(), &json!([peer])),
        None => rule(&[CONTROL_PORT], &json!([])),
    }
}

/// An ingress rule for these ports and peers. No peers means any source.
fn rule(ports: &[u16], from: &Value) -> Value {
    let ports: Vec<Value> =
        ports.iter().map(|port| json!({"port": port, "protocol": "TCP"})).collect();
    let mut rule = json!({ "ports": ports });
    if let (Some(fields), false) = (rule.as_object_mut(), from.as_array().is_none_or(Vec::is_empty))
    {
        fields.insert("from".to_owned(), from.clone());
    }
    rule
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::tests::cluster;

    #[test]
    fn mesh_tunnels_admit_the_listed_clients_and_never_everybody() {
        let shop = json!({"podSelector": {"matchLabels": {"app": "shop"}}});
        let policy = json!({"networkPolicy": {"clients": [shop]}});
        let mut cluster = cluster(json!({"shards": 1, "networking": policy}));
        for namespace in [Some("ops".to_owned()), None] {
            cluster.operator_namespace = namespace;
            let policy = network_policy(&cluster).unwrap().manifest;
            for port in [4143, 15008] {
                let entry = json!({"port": port, "protocol": "TCP"});
                let rules = policy["spec"]["ingress"].as_array().unwrap().iter();
                let open = rules.filter(|rule| rule["ports"].as_array().unwrap().contains(&entry));
                let peers: Vec<&Value> = open.map(|rule| &rule["from"][0]).collect();
                assert!(peers.contains(&&shop) && peers.iter().all(|peer| peer.is_object()));
                assert_eq!(peers.len(), 2 + cluster.operator_namespace.iter().count());
            }
        }
    }
}
