//! The arbiters' StatefulSet, disruption budget and NetworkPolicy (ADR 42).
//!
//! An arbiter's pod is a node's pod without data, passwords and sidecars. It reads the same
//! ConfigMap, so it follows changes of TLS and of the timeouts. Its `app.kubernetes.io/name`
//! differs, so no Service of the cluster selects it. It has no DNS name: it finds the nodes.

use std::collections::BTreeMap;

use holdfast_wire::id::ClusterId;
use holdfast_wire::voters::ARBITERS;
use serde_json::{Value, json};

use super::object::hash;
use super::{
    Kind, Object, common_labels, config_map, metadata, network_policy, nodes_name, pod,
    selector_labels, with_extra,
};
use crate::api::{ANNOTATION_EVICTABLE_VOLUMES, LABEL_REVISION, PodTemplate};
use crate::validate::ValidatedCluster;

pub(super) const APP_NAME: &str = "holdfast-arbiter";

/// The directives in which an arbiter differs from the ConfigMap.
const ARGUMENTS: [(&str, &str); 12] = [
    ("holdfast-arbiter", "yes"),
    ("cluster-announce-human-nodename", "$(POD_NAME)"),
    ("cluster-announce-ip", "$(POD_IP)"),
    ("holdfast-pod-uid", "$(POD_UID)"),
    ("holdfast-mode", "cluster"),
    ("appendonly", "no"),
    ("save", ""),
    ("maxmemory", "0"),
    ("requirepass-file", ""),
    ("masterauth-file", ""),
    ("users-file", ""),
    ("repl-backlog-size", "16kb"),
];

/// Name of the arbiters' StatefulSet, budget and NetworkPolicy.
pub(crate) fn arbiters_name(cluster: &str) -> String {
    format!("{cluster}-arbiter")
}

/// Name of an arbiter's pod.
pub fn arbiter_pod_name(cluster: &str, ordinal: u16) -> String {
    format!("{}-{ordinal}", arbiters_name(cluster))
}

/// The desired revision of the arbiters' pods.
pub fn arbiter_revision(cluster: &ValidatedCluster, cluster_id: ClusterId) -> String {
    let added = &cluster.pod_template;
    let at_start = config_map::at_start(cluster, cluster_id);
    hash(&json!([pod_spec(cluster), at_start, cluster.restart, added.labels, added.annotations]))
}

/// The arbiters' objects, with the StatefulSet last.
pub(crate) fn arbiter_objects(cluster: &ValidatedCluster, cluster_id: ClusterId) -> Vec<Object> {
    let name = arbiters_name(&cluster.name);
    let own = metadata(cluster, &name, &labels(cluster));
    let selector = json!({"matchLabels": as_arbiter(selector_labels(cluster))});
    // An arbiter that is not ready does not vote, and must not block a drain.
    let budget = json!({
        "metadata": own,
        "spec": {
            "maxUnavailable": 1,
            "selector": selector,
            "unhealthyPodEvictionPolicy": "AlwaysAllow",
        },
    });
    let set = json!({
        "metadata": with_extra(own, &cluster.objects.stateful_set),
        "spec": {
            "serviceName": nodes_name(&cluster.name),
            "replicas": ARBITERS,
            "podManagementPolicy": "Parallel",
            "updateStrategy": {"type": "OnDelete"},
            "revisionHistoryLimit": 2,
            "selector": selector,
            "template": template(cluster, cluster_id),
        },
    });
    let mut objects = Vec::from_iter(network_policy::of_arbiters(cluster, name.clone()));
    if cluster.budgets {
        objects.push(Object::new(Kind::PodDisruptionBudget, name.clone(), budget));
    }
    objects.push(Object::new(Kind::StatefulSet, name, set));
    objects
}

fn as_arbiter(mut labels: BTreeMap<&'static str, String>) -> BTreeMap<&'static str, String> {
    labels.insert("app.kubernetes.io/name", APP_NAME.to_owned());
    labels
}

fn labels(cluster: &ValidatedCluster) -> BTreeMap<&'static str, String> {
    let mut labels = as_arbiter(common_labels(cluster));
    labels.insert("app.kubernetes.io/component", "arbiter".to_owned());
    labels
}

fn template(cluster: &ValidatedCluster, cluster_id: ClusterId) -> Value {
    let mut all = json!(labels(cluster));
    all[LABEL_REVISION] = json!(arbiter_revision(cluster, cluster_id));
    for (key, value) in &cluster.pod_template.labels {
        all[key] = json!(value);
    }
    let mut annotations = pod::annotations(cluster);
    annotations.entry(ANNOTATION_EVICTABLE_VOLUMES).or_insert("data".to_owned());
    json!({"metadata": {"labels": all, "annotations": annotations}, "spec": pod_spec(cluster)})
}

/// The settings of the data pods that also apply to the other pods of the cluster.
pub(super) fn without_data(cluster: &ValidatedCluster) -> ValidatedCluster {
    let desired = &cluster.pod_template;
    let pod_template = PodTemplate {
        security_context: desired.security_context.clone(),
        container_security_context: desired.container_security_context.clone(),
        service_account_name: desired.service_account_name.clone(),
        automount_service_account_token: desired.automount_service_account_token,
        runtime_class_name: desired.runtime_class_name.clone(),
        ..PodTemplate::default()
    };
    let mut bare = ValidatedCluster { pod_template, storage: None, ..cluster.clone() };
    // Rules about other pods were written for the data pods.
    if let Some(affinity) = &mut bare.scheduling.affinity {
        (affinity.pod_affinity, affinity.pod_anti_affinity) = (None, None);
    }
    bare
}

fn pod_spec(cluster: &ValidatedCluster) -> Value {
    let [requests, limits] = cluster.arbiter_sizing.resources.clone().unwrap_or_else(|| {
        let amount = |name: &str, amount: &str| (name.to_owned(), amount.to_owned());
        let [cpu, memory, cpu_max, memory_max] = if cluster.arbiter_sizing.is_large {
            ["200m", "128Mi", "1", "512Mi"]
        } else {
            ["10m", "32Mi", "250m", "128Mi"]
        };
        // A ResourceQuota may require a CPU limit.
        let limit = cluster.limits.contains_key("cpu").then(|| amount("cpu", cpu_max));
        let limits = limit.into_iter().chain([amount("memory", memory_max)]).collect();
        [[amount("cpu", cpu), amount("memory", memory)].into(), limits]
    });
    let bare = ValidatedCluster { requests, limits, ..without_data(cluster) };
    let mut spec = pod::spec(&bare, None);
    spec["affinity"] = pod::apart(&bare, &as_arbiter(selector_labels(cluster)));
    let unused = ["default-user", "users", "client", "client-tls", "HOLDFAST_PASSWORD_FILE"];
    for list in
        ["/volumes", "/containers/0/volumeMounts", "/containers/0/ports", "/containers/0/env"]
    {
        if let Some(Value::Array(items)) = spec.pointer_mut(list) {
            items.retain(|item| unused.iter().all(|name| item["name"] != *name));
        }
    }
    let mut args = vec![format!("/etc/holdfast/{}", config_map::KEY)];
    args.extend(ARGUMENTS.iter().flat_map(|(name, value)| [format!("--{name}"), (*value).into()]));
    spec["containers"][0]["args"] = json!(args);
    spec
}
