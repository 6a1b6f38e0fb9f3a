//! The pod template of a node.
//!
//! By default it satisfies the `restricted` Pod Security Standard. Its revision is a hash of
//! everything that needs a restart to take effect, including such parts of the configuration. The
//! planner replaces pods of an older revision.

mod settings;

use std::collections::BTreeMap;

use holdfast_wire::id::ClusterId;
use serde_json::{Value, json};

use super::HOSTNAME_LABEL;
use super::object::hash;
use super::{
    ADMIN_PORT, BUS_PORT, CONTROL_PORT, client_ports, common_labels, config_map, selector_labels,
    service, service_account, stateful_set, users, with_shard,
};
use crate::api::{
    ANNOTATION_OPTIONS, LABEL_REVISION, LABEL_ZONE, PullPolicy, SecretPurpose, Spreading,
};
use crate::validate::ValidatedCluster;

/// How long a deleted pod has to switch over and exit before the kubelet kills it, by default.
pub(crate) const GRACE_SECONDS: u64 = 60;

/// The desired pod revision of this cluster, as 16 hexadecimal digits. Settings that a running node
/// can apply are not part of it.
pub fn revision(cluster: &ValidatedCluster, cluster_id: ClusterId) -> String {
    let mut parts = vec![spec(cluster, None), json!(config_map::at_start(cluster, cluster_id))];
    // Only fields that are set: a new operator must not replace pods of clusters that omit them.
    if !cluster.restart.is_empty() {
        parts.push(json!(cluster.restart));
    }
    let added = &cluster.pod_template;
    if !added.labels.is_empty() || !added.annotations.is_empty() {
        parts.push(json!([added.labels, added.annotations]));
    }
    let scheduling = &cluster.scheduling;
    if scheduling.affinity.is_some() || !scheduling.topology_spread_constraints.is_empty() {
        parts.push(json!([scheduling.affinity, scheduling.topology_spread_constraints]));
    }
    hash(&Value::Array(parts))
}

pub(super) fn template(cluster: &ValidatedCluster, revision: &str, shard: u16) -> Value {
    let mut labels = with_shard(common_labels(cluster), shard);
    labels.insert(LABEL_REVISION, revision.to_owned());
    let mut labels = json!(labels);
    if let Some(all) = labels.as_object_mut() {
        all.extend(cluster.pod_template.labels.iter().map(|(k, v)| (k.clone(), json!(v))));
    }
    let mut template = json!({"metadata": {"labels": labels, "annotations": annotations(cluster)}});
    template["spec"] = spec(cluster, Some(shard));
    template
}

/// The pod's annotations. The bus and the control port bypass service meshes, because a proxy
/// accepts connections on behalf of a dead node and so hides its failure.
pub(super) fn annotations(cluster: &ValidatedCluster) -> BTreeMap<&str, String> {
    let (inbound, outbound) = (format!("{BUS_PORT},{CONTROL_PORT}"), BUS_PORT.to_string());
    let mut all = BTreeMap::from([
        ("traffic.sidecar.istio.io/excludeInboundPorts", inbound.clone()),
        ("traffic.sidecar.istio.io/excludeOutboundPorts", outbound.clone()),
        ("config.linkerd.io/skip-inbound-ports", inbound),
        ("config.linkerd.io/skip-outbound-ports", outbound),
    ]);
    if !cluster.config.at_start.is_empty() {
        all.insert(ANNOTATION_OPTIONS, json!(cluster.config.at_start).to_string());
    }
    let desired = cluster.pod_template.annotations.iter();
    all.extend(desired.map(|(name, value)| (name.as_str(), value.clone())));
    all
}

pub(super) fn spec(cluster: &ValidatedCluster, shard: Option<u16>) -> Value {
    let pull_secrets: Vec<Value> =
        cluster.pull_secrets.iter().map(|name| json!({"name": name})).collect();
    let mut spec = json!({
        "serviceAccountName": service_account::name(&cluster.name),
        "automountServiceAccountToken": false,
        "enableServiceLinks": false,
        "terminationGracePeriodSeconds": GRACE_SECONDS,
    });
    spec["containers"] = vec![container(cluster)].into();
    spec["volumes"] = volumes(cluster);
    settings::apply(cluster, &mut spec);
    super::password_source::adapt(cluster, &mut spec);
    let Some(fields) = spec.as_object_mut() else { return spec };
    if !pull_secrets.is_empty() {
        fields.insert("imagePullSecrets".to_owned(), json!(pull_secrets));
    }
    if !cluster.scheduling.node_selector.is_empty() {
        fields.insert("nodeSelector".to_owned(), json!(cluster.scheduling.node_selector));
    }
    if !cluster.scheduling.tolerations.is_empty() {
        fields.insert("tolerations".to_owned(), json!(cluster.scheduling.tolerations));
    }
    if let Some(class) = &cluster.scheduling.priority_class_name {
        fields.insert("priorityClassName".to_owned(), json!(class));
    }
    if let Some(shard) = shard {
        fields.insert(
            "affinity".to_owned(),
            apart(cluster, &with_shard(selector_labels(cluster), shard)),
        );
        fields.insert("topologySpreadConstraints".to_owned(), spread_evenly(cluster));
    }
    spec
}

/// Spreads the pods with these labels over Kubernetes nodes and zones, so that one failure loses
/// only one of them.
pub(super) fn apart(cluster: &ValidatedCluster, labels: &BTreeMap<&str, String>) -> Value {
    let selector = json!({"matchLabels": labels});
    let term = |key: &str| json!({"labelSelector": selector, "topologyKey": key});
    let domains = [
        (HOSTNAME_LABEL, cluster.scheduling.spread.node, 100),
        (LABEL_ZONE, cluster.scheduling.spread.zone, 50),
    ];
    let required: Vec<Value> = domains
        .iter()
        .filter(|(_, desired, _)| *desired == Spreading::Required)
        .map(|(key, _, _)| term(key))
        .collect();
    let preferred: Vec<Value> = domains
        .iter()
        .filter(|(_, desired, _)| *desired == Spreading::Preferred)
        .map(|(key, _, weight)| json!({"weight": weight, "podAffinityTerm": term(key)}))
        .collect();
    let mut affinity = json!(cluster.scheduling.affinity);
    for (when, mut terms) in [("required", required), ("preferred", preferred)] {
        if !terms.is_empty() {
            let field = format!("{when}DuringSchedulingIgnoredDuringExecution");
            let desired = &mut affinity["podAntiAffinity"][field];
            terms.extend(desired.as_array().into_iter().flatten().cloned());
            *desired = json!(terms);
        }
    }
    affinity
}

/// Spreads the cluster's pods evenly over Kubernetes nodes, so that none has most primaries. Not
/// over zones: the scheduler would skip every node without a zone, and spread nothing there.
fn spread_evenly(cluster: &ValidatedCluster) -> Value {
    let desired = cluster.scheduling.topology_spread_constraints.iter();
    let mut all: Vec<Value> = desired.map(|constraint| json!(constraint)).collect();
    if all.is_empty() {
        let when = "ScheduleAnyway";
        all.push(json!({"maxSkew": 1, "topologyKey": HOSTNAME_LABEL, "whenUnsatisfiable": when}));
    }
    for constraint in all.iter_mut().filter(|constraint| constraint["labelSelector"].is_null()) {
        constraint["labelSelector"] = json!({"matchLabels": selector_labels(cluster)});
    }
    json!(all)
}

fn without_privileges() -> Value {
    json!({
        "allowPrivilegeEscalation": false,
        "readOnlyRootFilesystem": true,
        "runAsNonRoot": true,
        "capabilities": {"drop": ["ALL"]},
        "seccompProfile": {"type": "RuntimeDefault"},
    })
}

fn container(cluster: &ValidatedCluster) -> Value {
    let mut ports = client_ports(cluster);
    ports.extend([("bus", BUS_PORT), ("control", CONTROL_PORT), ("metrics", ADMIN_PORT)]);
    let port = |(name, port)| json!({"name": name, "containerPort": port, "protocol": "TCP"});
    let ports: Vec<Value> = ports.into_iter().map(port).collect();
    let hostname = format!(
        "$(POD_NAME).{}.$(POD_NAMESPACE).svc.{}",
        service::nodes_name(&cluster.name),
        cluster.cluster_domain
    );
    json!({
        "name": "node",
        "image": cluster.image,
        "imagePullPolicy": match cluster.pull_policy {
            PullPolicy::Always => "Always",
            PullPolicy::IfNotPresent => "IfNotPresent",
            PullPolicy::Never => "Never",
        },
        "args": [
            format!("/etc/holdfast/{}", config_map::KEY),
            "--cluster-announce-hostname", hostname,
            "--cluster-announce-ip", "$(POD_IP)",
            "--holdfast-pod-uid", "$(POD_UID)",
        ],
        "env": [
            from_field("POD_NAME", "metadata.name"),
            from_field("POD_NAMESPACE", "metadata.namespace"),
            from_field("POD_IP", "status.podIP"),
            from_field("POD_UID", "metadata.uid"),
        ],
        "ports": ports,
        // A node gets up to a day to load its data. /livez and /readyz apply only after that.
        "startupProbe": probe("/startupz", 1, 86_400, 5),
        "livenessProbe": probe("/livez", 10, 6, 5),
        "readinessProbe": probe("/readyz", 2, 2, 2),
        "resources": {"requests": cluster.requests, "limits": cluster.limits},
        "volumeMounts": mounts(cluster),
    })
}

fn mounts(cluster: &ValidatedCluster) -> Value {
    let read_only =
        |name: &str, path: &str| json!({"name": name, "mountPath": path, "readOnly": true});
    let mut mounts = vec![
        read_only("config", "/etc/holdfast"),
        read_only("default-user", "/etc/holdfast-secrets/default-user"),
        read_only("users", "/etc/holdfast-secrets/users"),
        read_only("internal", "/etc/holdfast-secrets/internal"),
        json!({"name": stateful_set::VOLUME, "mountPath": "/data"}),
    ];
    if cluster.tls.is_some() {
        mounts.push(read_only("tls", "/etc/holdfast-tls"));
    }
    json!(mounts)
}

fn from_field(name: &str, path: &str) -> Value {
    json!({"name": name, "valueFrom": {"fieldRef": {"apiVersion": "v1", "fieldPath": path}}})
}

fn probe(path: &str, period_s: u32, failures: u32, timeout_s: u32) -> Value {
    json!({
        "httpGet": {"path": path, "port": "metrics", "scheme": "HTTP"},
        "periodSeconds": period_s,
        "failureThreshold": failures,
        "timeoutSeconds": timeout_s,
    })
}

fn volumes(cluster: &ValidatedCluster) -> Value {
    let password = cluster.password();
    let mut volumes = vec![
        json!({"name": "config", "configMap": {"name": config_map::name(&cluster.name)}}),
        json!({"name": "default-user", "secret": {
            "secretName": password.name,
            "defaultMode": 0o440,
            "items": [{"key": password.key, "path": "password"}],
        }}),
        // The Secret may be created after the pod, which then sees it without a restart.
        json!({"name": "users", "secret": {
            "secretName": users::users_name(&cluster.name),
            "defaultMode": 0o440,
            "optional": true,
        }}),
        json!({"name": "internal", "secret": {
            "secretName": SecretPurpose::Internal.secret_name(&cluster.name),
            "defaultMode": 0o440,
        }}),
    ];
    if let Some(tls) = &cluster.tls {
        let secret = json!({"secretName": tls.secret(&cluster.name), "defaultMode": 0o440});
        volumes.push(json!({"name": "tls", "secret": secret}));
    }
    if cluster.storage.is_none() {
        volumes.push(json!({"name": stateful_set::VOLUME, "emptyDir": {}}));
    }
    json!(volumes)
}
