//! The Services: a headless one for the nodes' DNS names, one for clients, and in standalone mode
//! one for each role and one for Sentinel.

use std::collections::BTreeMap;

use holdfast_wire::state::ClientMode;
use serde_json::{Value, json};

use super::{
    ADMIN_PORT, BUS_PORT, CONTROL_PORT, Kind, Object, SENTINEL_PORT, client_ports, common_labels,
    gateway_name, metadata, read_port, selector_labels, with_extra,
};
use crate::api::LABEL_ROLE;
use crate::validate::ValidatedCluster;

/// The name of the headless Service, which is the nodes' DNS subdomain. Other objects that apply to
/// all nodes have the same name.
pub(crate) fn nodes_name(cluster: &str) -> String {
    format!("{cluster}-nodes")
}

pub(super) fn port(name: &str, port: u16) -> Value {
    json!({"name": name, "port": port, "targetPort": name, "protocol": "TCP"})
}

/// A port that the pods do not declare, because that would replace them.
fn undeclared_port(name: &str, port: u16) -> Value {
    json!({"name": name, "port": port, "targetPort": port, "protocol": "TCP"})
}

/// The headless Service, which gives each pod a DNS name. Unready pods are published too, because a
/// node becomes ready only after its peers have found it.
pub(super) fn nodes(cluster: &ValidatedCluster) -> Object {
    let name = nodes_name(&cluster.name);
    let mut ports = client_ports(cluster);
    ports.extend([("bus", BUS_PORT), ("control", CONTROL_PORT), ("metrics", ADMIN_PORT)]);
    let mut ports: Vec<_> = ports.into_iter().map(|(name, number)| port(name, number)).collect();
    // Istio encrypts traffic to a pod's own address only on the ports that are listed here.
    if cluster.mode != ClientMode::Cluster {
        let for_reads = |(name, port)| undeclared_port(&format!("read-{name}"), read_port(port));
        ports.extend(client_ports(cluster).into_iter().map(for_reads));
    }
    ports.extend(cluster.sentinel().map(|_| undeclared_port("sentinel", SENTINEL_PORT)));
    let metadata = metadata(cluster, &name, &common_labels(cluster));
    let manifest = json!({
        "metadata": with_extra(metadata, &cluster.objects.headless_service),
        "spec": {
            "clusterIP": "None",
            "publishNotReadyAddresses": true,
            "selector": selector_labels(cluster),
            "ports": ports,
        },
    });
    of_family(cluster, name, manifest)
}

/// The Service that clients connect to. Any ready node tells them about all the others, or in
/// standalone mode relays them to the primary. So it works without the operator.
pub(super) fn clients(cluster: &ValidatedCluster) -> Object {
    let ports = client_ports(cluster).into_iter();
    let ports: Vec<Value> = ports.map(|(name, number)| port(name, number)).collect();
    let metadata = metadata(cluster, &cluster.name, &common_labels(cluster));
    let manifest = json!({
        "metadata": with_extra(metadata, &cluster.objects.service.metadata),
        "spec": {
            "type": cluster.objects.service.kind,
            "selector": serving_pods(cluster),
            "ports": ports,
        },
    });
    of_family(cluster, cluster.name.clone(), manifest)
}

fn serving_pods(cluster: &ValidatedCluster) -> BTreeMap<&'static str, String> {
    let mut selector = selector_labels(cluster);
    selector.extend(cluster.service_pod.clone().map(|pod| (super::external::POD_NAME, pod)));
    selector
}

pub(crate) fn sentinel_name(cluster: &str) -> String {
    format!("{cluster}-sentinel")
}

/// The Service for Sentinel clients.
pub(super) fn sentinel(cluster: &ValidatedCluster) -> Option<Object> {
    cluster.sentinel()?;
    let (name, mut labels) = (sentinel_name(&cluster.name), common_labels(cluster));
    labels.insert("app.kubernetes.io/component", "sentinel".to_owned());
    let port = undeclared_port("sentinel", SENTINEL_PORT);
    let manifest = json!({
        "metadata": metadata(cluster, &name, &labels),
        "spec": {"selector": serving_pods(cluster), "ports": [port]},
    });
    Some(of_family(cluster, name, manifest))
}

/// The name of the Service that serves reads from replicas.
pub(crate) fn replicas_name(cluster: &str) -> String {
    format!("{cluster}-replicas")
}

fn primary_name(cluster: &str) -> String {
    format!("{cluster}-primary")
}

/// Whether this is the name of a Service of a role, of the gateway or of Sentinel.
pub(crate) fn is_optional_service(cluster: &str, name: &str) -> bool {
    [replicas_name, primary_name, gateway_name, sentinel_name].iter().any(|of| of(cluster) == name)
}

/// The Services that select by the role label. A stale label is harmless: a replica relays to the
/// primary, and a primary serves its read port.
pub(super) fn by_role(cluster: &ValidatedCluster) -> Vec<Object> {
    if cluster.mode == ClientMode::Cluster {
        return Vec::new();
    }
    let service = |name: String, role: &str, target: fn(u16) -> u16| {
        let port = |(name, port)| json!({"name": name, "port": port, "targetPort": target(port), "protocol": "TCP"});
        let ports: Vec<Value> = client_ports(cluster).into_iter().map(port).collect();
        let mut selector = selector_labels(cluster);
        selector.insert(LABEL_ROLE, role.to_owned());
        let mut manifest = json!({
            "metadata": metadata(cluster, &name, &common_labels(cluster)),
            "spec": {"selector": selector, "ports": ports},
        });
        if role == "replica" && cluster.prefers_same_zone_reads {
            // Kubernetes 1.31 does not know the later name, PreferSameZone.
            manifest["spec"]["trafficDistribution"] = json!("PreferClose");
        }
        of_family(cluster, name, manifest)
    };
    vec![
        service(primary_name(&cluster.name), "primary", |port| port),
        service(replicas_name(&cluster.name), "replica", read_port),
    ]
}

/// Completes a Service with the desired IP families.
pub(super) fn of_family(cluster: &ValidatedCluster, name: String, mut manifest: Value) -> Object {
    if !cluster.ip_families.is_empty() {
        manifest["spec"]["ipFamilies"] = json!(cluster.ip_families);
    }
    if cluster.ip_families.len() > 1 {
        manifest["spec"]["ipFamilyPolicy"] = json!("RequireDualStack");
    }
    Object::new(Kind::Service, name, manifest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::tests::cluster;

    #[test]
    fn only_two_ip_families_ask_for_dual_stack() {
        let policy = |families| {
            let cluster = cluster(json!({"shards": 1, "networking": {"ipFamilies": families}}));
            [nodes(&cluster), clients(&cluster)]
                .map(|one| one.manifest["spec"]["ipFamilyPolicy"].clone())
        };
        assert_eq!(policy(json!(["IPv6"])), [Value::Null, Value::Null]);
        assert_eq!(policy(json!(["IPv6", "IPv4"])), ["RequireDualStack"; 2]);
    }
}
