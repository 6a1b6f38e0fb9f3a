//! The PodMonitor for the Prometheus operator, with the labels that the alerts and the dashboard
//! use.

use serde_json::json;

use super::{
    Kind, Object, common_labels, gateway, metadata, network_policy, nodes_name, selector_labels,
};
use crate::api::{LABEL_CLUSTER, LABEL_SHARD};
use crate::validate::ValidatedCluster;

/// `None` unless the spec asks for it.
pub(super) fn pod_monitor(cluster: &ValidatedCluster) -> Option<Object> {
    if !cluster.pod_monitor.enabled {
        return None;
    }
    let name = nodes_name(&cluster.name);
    let mut metadata = metadata(cluster, &name, &common_labels(cluster));
    for (label, value) in &cluster.pod_monitor.labels {
        metadata["labels"][label] = json!(value);
    }
    let selector = match cluster.gateway() {
        Some(_) => network_policy::nodes_and(cluster, gateway::APP_NAME),
        None => json!({"matchLabels": selector_labels(cluster)}),
    };
    let spec = json!({
        "selector": selector,
        "podTargetLabels": [LABEL_CLUSTER, LABEL_SHARD],
        "podMetricsEndpoints": [{"port": "metrics", "path": "/metrics"}],
    });
    Some(Object::new(Kind::PodMonitor, name, json!({"metadata": metadata, "spec": spec})))
}
