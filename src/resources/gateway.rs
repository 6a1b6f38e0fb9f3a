//! The gateway's Deployment, Service, disruption budget and NetworkPolicy (ADR 54).
//!
//! Replacing a gateway pod closes its clients' connections. So the pod does not mount the nodes'
//! ConfigMap, and its template has only what concerns it. A release must not change the template
//! of an unchanged spec. Its `app.kubernetes.io/name` differs, so no Service of the nodes selects
//! it.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{
    ADMIN_PORT, BUS_PORT, Kind, Object, arbiters, client_ports, common_labels, config_map,
    metadata, network_policy, nodes_name, pod, selector_labels, service, with_extra,
};
use crate::api::{ANNOTATION_OPTIONS, Gateway, Spread, quantity};
use crate::validate::{PasswordSource, ValidatedCluster};

pub(super) const APP_NAME: &str = "holdfast-gateway";

/// The name of the container, and the first argument of its program.
pub(crate) const GATEWAY: &str = "gateway";

/// The default of the gateway's `--drain-delay`.
const DRAIN_SECONDS: u32 = 5;

/// How long its clients then have to finish, and how much later the pod is killed.
const FINISH_SECONDS: u32 = 20;
const SPARE_SECONDS: u32 = 10;

const DEFAULT_LIMIT_BYTES: u64 = 512 << 20;

/// The directive of `spec.config` that decides which clients may connect, on a gateway too.
const TLS_PROTOCOLS: &str = "tls-protocols";

/// The name of each of the gateway's objects.
pub(crate) fn gateway_name(cluster: &str) -> String {
    format!("{cluster}-{GATEWAY}")
}

/// Whether a pod of a cluster is one of its gateway's.
#[cfg(feature = "client")]
pub(crate) fn is_gateway_pod(pod: &impl kube::ResourceExt) -> bool {
    pod.labels().get("app.kubernetes.io/name").is_some_and(|name| name == APP_NAME)
}

/// The Deployment. `None` without `spec.gateway`.
pub fn gateway_deployment(cluster: &ValidatedCluster) -> Option<Object> {
    let (gateway, name) = (cluster.gateway()?, gateway_name(&cluster.name));
    let mut pod_labels = json!(cluster.pod_template.labels);
    for (key, value) in labels(cluster) {
        pod_labels[key] = json!(value);
    }
    let mut annotations = pod::annotations(cluster);
    annotations.remove(ANNOTATION_OPTIONS);
    if gateway.drain_seconds.is_some() {
        // Istio's classic sidecar would end 5 s after SIGTERM.
        let config = || format!("terminationDrainDuration: {}s", exit_seconds(gateway));
        annotations.entry("proxy.istio.io/config").or_insert_with(config);
    }
    let mut manifest = json!({
        "metadata": metadata(cluster, &name, &labels(cluster)),
        "spec": {
            "replicas": gateway.replicas,
            "revisionHistoryLimit": 2,
            "strategy": {
                "type": "RollingUpdate",
                "rollingUpdate": {"maxUnavailable": 0, "maxSurge": "25%"},
            },
            "selector": {"matchLabels": selector(cluster)},
            "template": {
                "metadata": {"labels": pod_labels, "annotations": annotations},
                "spec": pod_spec(cluster, gateway),
            },
        },
    });
    if let Some(seconds @ 1..) = gateway.drain_seconds {
        manifest["spec"]["minReadySeconds"] = json!(seconds);
    }
    Some(Object::new(Kind::Deployment, name, manifest))
}

/// The longest time from SIGTERM to the exit.
fn exit_seconds(gateway: &Gateway) -> u32 {
    gateway.drain_seconds.unwrap_or(DRAIN_SECONDS).saturating_add(FINISH_SECONDS)
}

/// The other objects.
pub(super) fn foundations(cluster: &ValidatedCluster) -> Vec<Object> {
    let Some(gateway) = cluster.gateway() else { return Vec::new() };
    let name = gateway_name(&cluster.name);
    let own = metadata(cluster, &name, &labels(cluster));
    let ports = client_ports(cluster).into_iter().map(|(name, port)| service::port(name, port));
    let service = json!({
        "metadata": with_extra(own.clone(), &gateway.service.metadata),
        "spec": {
            "type": gateway.service.kind,
            "selector": selector(cluster),
            "ports": ports.collect::<Value>(),
        },
    });
    let mut objects = vec![service::of_family(cluster, name.clone(), service)];
    objects.extend(network_policy::of_gateway(cluster, name.clone()));
    if cluster.budgets {
        let spec = json!({
            "maxUnavailable": 1,
            "selector": {"matchLabels": selector(cluster)},
            "unhealthyPodEvictionPolicy": "AlwaysAllow",
        });
        let budget = json!({"metadata": own, "spec": spec});
        objects.push(Object::new(Kind::PodDisruptionBudget, name, budget));
    }
    objects
}

fn selector(cluster: &ValidatedCluster) -> BTreeMap<&'static str, String> {
    let mut labels = selector_labels(cluster);
    labels.insert("app.kubernetes.io/name", APP_NAME.to_owned());
    labels
}

fn labels(cluster: &ValidatedCluster) -> BTreeMap<&'static str, String> {
    let mut labels = common_labels(cluster);
    labels.extend(selector(cluster));
    labels.insert("app.kubernetes.io/component", GATEWAY.to_owned());
    labels
}

fn pod_spec(cluster: &ValidatedCluster, gateway: &Gateway) -> Value {
    let mut bare = arbiters::without_data(cluster);
    // An update needs room for one more pod, which a required rule could deny forever.
    bare.scheduling.spread = Spread::default();
    [bare.requests, bare.limits] = resources(gateway);
    let mut spec = pod::spec(&bare, None);
    spec["affinity"] = pod::apart(&bare, &selector(cluster));
    spec["terminationGracePeriodSeconds"] =
        json!(exit_seconds(gateway).saturating_add(SPARE_SECONDS));
    let used = ["internal", "tls", "client", "client-tls", "metrics"];
    for list in ["/volumes", "/containers/0/volumeMounts", "/containers/0/ports"] {
        if let Some(Value::Array(items)) = spec.pointer_mut(list) {
            items.retain(|item| used.iter().any(|name| item["name"] == *name));
        }
    }
    let container = &mut spec["containers"][0];
    container["name"] = json!(GATEWAY);
    container["args"] = json!(arguments(&bare, gateway));
    container["env"] = json!([]);
    container["startupProbe"]["failureThreshold"] = json!(300);
    spec
}

/// Requests and limits. The defaults do not follow `spec.resources`, whose changes must not
/// replace a gateway pod.
fn resources(gateway: &Gateway) -> [BTreeMap<String, String>; 2] {
    let Some(set) = &gateway.resources else {
        let amount = |name: &str, amount: &str| (name.to_owned(), amount.to_owned());
        let limit = amount("memory", &quantity::of_bytes(DEFAULT_LIMIT_BYTES));
        return [[amount("cpu", "100m"), amount("memory", "64Mi")].into(), [limit].into()];
    };
    [&set.requests, &set.limits].map(|amounts| {
        amounts.iter().map(|(name, amount)| (name.clone(), quantity::text_of(amount))).collect()
    })
}

fn arguments(cluster: &ValidatedCluster, gateway: &Gateway) -> Vec<String> {
    let mut args = vec![GATEWAY.to_owned()];
    let mut add = |name: &str, value: &str| args.extend([format!("--{name}"), value.to_owned()]);
    add("nodes", &format!("{}.{}.svc:{BUS_PORT}", nodes_name(&cluster.name), cluster.namespace));
    add("request-timeout", &gateway.request_timeout_seconds.to_string());
    for (name, value) in [
        ("timeout", gateway.idle_timeout_seconds),
        ("maxclients", gateway.max_clients),
        ("drain-delay", gateway.drain_seconds),
        ("drain-timeout", gateway.drain_seconds.map(|_| exit_seconds(gateway))),
    ] {
        value.into_iter().for_each(|value| add(name, &value.to_string()));
    }
    if gateway.split_transactions == Some(true) {
        add("split-transactions", "yes");
    }
    if gateway.close_on_failure == Some(true) {
        add("close-on-failure", "yes");
    }
    config_map::client_directives(cluster, &mut add);
    if let Some(tls) = &cluster.tls {
        add("tls-cluster", if tls.bus { "yes" } else { "no" });
        if let Some(protocols) = cluster.config.live.get(TLS_PROTOCOLS) {
            add(TLS_PROTOCOLS, protocols);
        }
    }
    if cluster.password_sources.in_pods == PasswordSource::None {
        add("protected-mode", "no");
    }
    add("admin-port", &ADMIN_PORT.to_string());
    add("control-password-file", config_map::CONTROL_PASSWORD_FILE);
    // The other half is for the connections themselves, and for a buffer while it grows.
    let limit_bytes = cluster.memory_limit_bytes().unwrap_or(DEFAULT_LIMIT_BYTES);
    add("maxmemory", &(limit_bytes / 2).to_string());
    add("log-format", "json");
    args
}

#[cfg(test)]
mod tests;
