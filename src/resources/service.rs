//! Two Services: a headless one for the nodes' DNS names, and one for clients.

use serde_json::{Value, json};

use super::{
    ADMIN_PORT, BUS_PORT, CONTROL_PORT, Kind, Object, client_ports, common_labels, metadata,
    selector_labels,
};
use crate::validate::ValidatedCluster;

/// Name of the headless Service, the domain of the nodes' names, and of what else is about
/// all nodes.
pub fn nodes_name(cluster: &str) -> String {
    format!("{cluster}-nodes")
}

fn port(name: &str, port: u16) -> Value {
    json!({"name": name, "port": port, "targetPort": name, "protocol": "TCP"})
}

/// A name for each pod. A node is looked for by its name before it is ready, since it becomes
/// ready only after it has been found.
pub(super) fn nodes(cluster: &ValidatedCluster) -> Object {
    let name = nodes_name(&cluster.name);
    let mut ports = client_ports(cluster);
    ports.extend([("bus", BUS_PORT), ("control", CONTROL_PORT), ("metrics", ADMIN_PORT)]);
    let ports: Vec<Value> = ports.into_iter().map(|(name, number)| port(name, number)).collect();
    let manifest = json!({
        "metadata": metadata(cluster, &name, &common_labels(cluster)),
        "spec": {
            "clusterIP": "None",
            "publishNotReadyAddresses": true,
            "selector": selector_labels(cluster),
            "ports": ports,
        },
    });
    of_family(cluster, name, manifest)
}

/// One address to begin with: any ready node tells a client about all others.
pub(super) fn clients(cluster: &ValidatedCluster) -> Object {
    let ports = client_ports(cluster).into_iter();
    let ports: Vec<Value> = ports.map(|(name, number)| port(name, number)).collect();
    let manifest = json!({
        "metadata": metadata(cluster, &cluster.name, &common_labels(cluster)),
        "spec": {
            "type": "ClusterIP",
            "selector": selector_labels(cluster),
            "ports": ports,
        },
    });
    of_family(cluster, cluster.name.clone(), manifest)
}

/// Completes a Service by the desired family of addresses.
pub(super) fn of_family(cluster: &ValidatedCluster, name: String, mut manifest: Value) -> Object {
    if !cluster.ip_families.is_empty() {
        manifest["spec"]["ipFamilies"] = json!(cluster.ip_families);
    }
    Object::new(Kind::Service, name, manifest)
}
