//! One Service per pod, for clients outside Kubernetes.
//!
//! ```text
//!   external client ──> node port or load balancer ──> pod:6381 ──> MOVED to another Service
//! ```
//!
//! A redirected client must reach one specific node, so a shared Service would not work. Traffic
//! stays on the pod's Kubernetes node, which preserves the client's address. `plan/external.rs`
//! announces the assigned addresses.

use serde_json::json;

use super::{EXTERNAL_PORT, Object, common_labels, metadata, pod_name, selector_labels};
use crate::api::ExternalKind;
use crate::validate::ValidatedCluster;

/// The label that Kubernetes puts on a StatefulSet's pods.
pub(super) const POD_NAME: &str = "statefulset.kubernetes.io/pod-name";

/// Name of a pod's Service.
pub(crate) fn service_name(pod: &str) -> String {
    format!("{pod}-external")
}

/// The pod of such a Service; `None` for any other Service.
pub(crate) fn pod_of(service: &str) -> Option<&str> {
    service.strip_suffix("-external")
}

/// The external Services of a shard, if the spec asks for them.
pub(super) fn of_shard(cluster: &ValidatedCluster, shard: u16) -> Vec<Object> {
    if cluster.external.kind == ExternalKind::None {
        return Vec::new();
    }
    let pods = 0..=cluster.replicas_per_shard;
    pods.map(|ordinal| service(cluster, &pod_name(&cluster.name, shard, ordinal))).collect()
}

fn service(cluster: &ValidatedCluster, pod: &str) -> Object {
    let name = service_name(pod);
    let mut selector = selector_labels(cluster);
    selector.insert(POD_NAME, pod.to_owned());
    let mut metadata = metadata(cluster, &name, &common_labels(cluster));
    for (name, value) in &cluster.external.annotations {
        metadata["annotations"][name] = json!(value.replace("{pod}", pod));
    }
    for (name, value) in &cluster.external.labels {
        metadata["labels"][name] = json!(value);
    }
    let manifest = json!({
        "metadata": metadata,
        "spec": {
            "type": match cluster.external.kind {
                ExternalKind::LoadBalancer => "LoadBalancer",
                ExternalKind::NodePort | ExternalKind::None => "NodePort",
            },
            "externalTrafficPolicy": "Local",
            // A node that is not ready may still serve, and returns its own error when it cannot.
            "publishNotReadyAddresses": true,
            "selector": selector,
            "ports": [{
                "name": "external",
                "port": EXTERNAL_PORT,
                "targetPort": EXTERNAL_PORT,
                "protocol": "TCP",
            }],
        },
    });
    super::service::of_family(cluster, name, manifest)
}
