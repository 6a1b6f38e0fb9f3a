//! Renders the Kubernetes objects of a cluster, one kind per file. Pure.
//!
//! Each object is a manifest for server-side apply, with only the fields that the operator owns.
//! The same spec always gives the same bytes. Their hash is stored in an annotation, which tells
//! the planner whether the desired object has changed.

pub mod accounts;
mod agent;
mod arbiters;
mod certificate;
mod config_map;
mod connection;
mod external;
mod gateway;
mod network_policy;
mod object;
mod password_source;
pub(crate) mod persistence;
mod pod;
mod pod_disruption_budget;
mod pod_monitor;
mod secret;
mod service;
mod service_account;
mod stateful_set;
mod users;

pub use agent::agent_name;
pub(crate) use agent::{
    AGENT_PROGRAM, agent_client_port, agent_name_with_nodes, agent_names, agent_objects,
    backup_directory, standby_agent_name, standby_agent_objects,
};
pub(crate) use arbiters::{arbiter_objects, arbiters_name};
pub use arbiters::{arbiter_pod_name, arbiter_revision};
pub use certificate::CertificatePolicy;
pub(crate) use config_map::lacks_tls;
pub(crate) use config_map::{
    backlog_in, config_map_with_term, directive_in, io_threads, revision_in,
};
pub use config_map::{configuration, max_memory_in};
pub(crate) use connection::{Connection, connection, connection_name};
pub(crate) use external::{pod_of as pod_of_external, service_name as external_name};
pub use gateway::gateway_deployment;
pub(crate) use gateway::gateway_name;
#[cfg(feature = "client")]
pub(crate) use gateway::{GATEWAY, is_gateway_pod};
pub use object::{Kind, Object, is_within};
#[cfg(feature = "client")]
pub(crate) use password_source::PASSWORD_VOLUME;
pub(crate) use pod::GRACE_SECONDS;
pub use pod::revision;
pub use secret::secret;
pub(crate) use service::{is_optional_service, nodes_name, replicas_name, sentinel_name};
pub use stateful_set::stateful_set;
pub(crate) use stateful_set::stateful_set_at;
#[cfg(feature = "client")]
pub(crate) use users::KEYS as USERS_KEYS;
pub use users::PasswordRecord;
pub(crate) use users::{
    PasswordDigest, users_in, users_name, users_text, users_with, with_former_digests,
};

use std::collections::BTreeMap;

use holdfast_wire::id::ClusterId;
use serde_json::{Value, json};

use crate::api::{DeletionPolicy, LABEL_CLUSTER, LABEL_SHARD, Metadata, SecretPurpose};
use crate::validate::ValidatedCluster;

/// The version of these templates. A cluster records the version that its pods were created with. A
/// change that would restart pods needs a new version alongside the old one.
pub(crate) const TEMPLATE_VERSION: u32 = 1;

pub(crate) const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";

/// Port for clients.
pub const CLIENT_PORT: u16 = 6379;
/// Port for clients that speak TLS.
pub(crate) const TLS_PORT: u16 = 6380;
/// Port for clients from outside; it speaks TLS where the cluster has TLS.
pub(crate) const EXTERNAL_PORT: u16 = 6381;
/// Port for reads from any node in standalone mode.
pub(crate) const READ_PORT: u16 = 6382;
/// The same with TLS.
pub(crate) const TLS_READ_PORT: u16 = 6383;
/// Port for Sentinel clients, with or without TLS.
pub(crate) const SENTINEL_PORT: u16 = 26379;
/// Port of the cluster bus.
pub const BUS_PORT: u16 = 16379;
/// Port for the operator.
pub const CONTROL_PORT: u16 = 16380;
/// Port for probes and metrics.
pub(crate) const ADMIN_PORT: u16 = 9121;

/// The client ports by their names: with TLS, without it, or both.
fn client_ports(cluster: &ValidatedCluster) -> Vec<(&'static str, u16)> {
    let plain = cluster.tls.as_ref().is_none_or(|tls| tls.plaintext_port);
    let mut ports = Vec::new();
    ports.extend(plain.then_some(("client", CLIENT_PORT)));
    ports.extend(cluster.tls.is_some().then_some(("client-tls", TLS_PORT)));
    ports
}

/// The read port that goes with a client port.
fn read_port(client_port: u16) -> u16 {
    if client_port == TLS_PORT { TLS_READ_PORT } else { READ_PORT }
}

/// All objects except Secrets, workloads and the arbiters' own, in the order to apply them:
/// identity, network, configuration, budgets. `shards` maps each shard to its number of pods.
pub(crate) fn foundations(
    cluster: &ValidatedCluster,
    cluster_id: ClusterId,
    shards: &BTreeMap<u16, u16>,
) -> Vec<Object> {
    let mut objects = vec![
        service_account::service_account(cluster),
        service::nodes(cluster),
        service::clients(cluster),
        config_map::config_map(cluster, cluster_id),
    ];
    objects.extend(service::by_role(cluster));
    objects.extend(service::sentinel(cluster));
    objects.extend(gateway::foundations(cluster));
    objects.extend(certificate::certificate(cluster));
    objects.extend(pod_monitor::pod_monitor(cluster));
    objects.extend(network_policy::network_policy(cluster));
    objects.extend(shards.keys().flat_map(|shard| external::of_shard(cluster, *shard)));
    if cluster.budgets {
        let budget = |(shard, pods)| pod_disruption_budget::of_shard(cluster, shard, pods);
        objects.extend(shards.clone().into_iter().map(budget));
    }
    objects
}

/// Name of a shard's StatefulSet and budget.
pub(crate) fn shard_name(cluster: &str, shard: u16) -> String {
    format!("{cluster}-{shard}")
}

/// Name of a pod.
pub fn pod_name(cluster: &str, shard: u16, ordinal: u16) -> String {
    format!("{cluster}-{shard}-{ordinal}")
}

/// Shard and ordinal of a pod of this cluster; `None` for any other name.
pub(crate) fn parse_pod_name(cluster: &str, pod: &str) -> Option<(u16, u16)> {
    let rest = pod.strip_prefix(cluster)?.strip_prefix('-')?;
    let (shard, ordinal) = rest.split_once('-')?;
    let number = |text: &str| text.parse().ok().filter(|number: &u16| number.to_string() == text);
    Some((number(shard)?, number(ordinal)?))
}

/// Name of a pod's volume claim.
pub(crate) fn claim_name(cluster: &str, shard: u16, ordinal: u16) -> String {
    format!("{}-{}", stateful_set::VOLUME, pod_name(cluster, shard, ordinal))
}

/// Whether a cluster of this name can have an object of this kind and name.
pub(crate) fn is_child_name(cluster: &str, kind: Kind, name: &str) -> bool {
    match kind {
        Kind::ServiceAccount => name == service_account::name(cluster),
        Kind::ConfigMap => name == config_map::name(cluster),
        Kind::Secret => {
            name == users_name(cluster)
                || name == connection_name(cluster)
                || SecretPurpose::ALL.iter().any(|purpose| name == purpose.secret_name(cluster))
        }
        Kind::Service => {
            let pod = pod_of_external(name).and_then(|pod| parse_pod_name(cluster, pod));
            name == cluster
                || name == nodes_name(cluster)
                || pod.is_some()
                || is_optional_service(cluster, name)
        }
        Kind::Deployment => name == gateway_name(cluster),
        Kind::NetworkPolicy | Kind::PodDisruptionBudget if name == gateway_name(cluster) => true,
        Kind::NetworkPolicy | Kind::StatefulSet
            if agent_names(cluster).iter().any(|own| own == name)
                || name == standby_agent_name(cluster) =>
        {
            true
        }
        Kind::NetworkPolicy => name == nodes_name(cluster) || name == arbiters_name(cluster),
        Kind::Certificate | Kind::PodMonitor => name == nodes_name(cluster),
        Kind::PodDisruptionBudget | Kind::StatefulSet => {
            parse_pod_name(cluster, &format!("{name}-0")).is_some()
                || name == arbiters_name(cluster)
        }
    }
}

/// Labels of everything that belongs to a cluster.
fn common_labels(cluster: &ValidatedCluster) -> BTreeMap<&'static str, String> {
    BTreeMap::from([
        ("app.kubernetes.io/name", "holdfast".to_owned()),
        ("app.kubernetes.io/instance", cluster.name.clone()),
        ("app.kubernetes.io/component", "node".to_owned()),
        ("app.kubernetes.io/managed-by", "holdfast".to_owned()),
        (LABEL_CLUSTER, cluster.name.clone()),
    ])
}

/// The labels that select this cluster's pods. They must never change, because a StatefulSet's
/// selector is immutable.
fn selector_labels(cluster: &ValidatedCluster) -> BTreeMap<&'static str, String> {
    BTreeMap::from([
        ("app.kubernetes.io/name", "holdfast".to_owned()),
        (LABEL_CLUSTER, cluster.name.clone()),
    ])
}

fn with_shard(
    mut labels: BTreeMap<&'static str, String>,
    shard: u16,
) -> BTreeMap<&'static str, String> {
    labels.insert(LABEL_SHARD, shard.to_string());
    labels
}

/// The owner references that get an object garbage-collected with its RedisCluster.
pub fn owners(name: &str, uid: &str) -> Value {
    json!([{
        "apiVersion": "holdfast.dev/v1alpha1",
        "kind": "RedisCluster",
        "name": name,
        "uid": uid,
        "controller": true,
        "blockOwnerDeletion": true,
    }])
}

/// Annotations for objects without an owner. Argo CD tracks by `app.kubernetes.io/instance`, and
/// would prune them as objects removed from Git if an application has the cluster's name.
pub const AGAINST_PRUNING: [(&str, &str); 2] = [
    ("argocd.argoproj.io/compare-options", "IgnoreExtraneous"),
    ("argocd.argoproj.io/sync-options", "Prune=false,Delete=false"),
];

/// The `metadata` patch that sets or removes an object's owner. The owner and the annotations
/// change in one write, so that the object can never be pruned in between.
pub fn ownership_patch(owners: Option<Value>) -> Value {
    let annotations = AGAINST_PRUNING.map(|(key, value)| (key, owners.is_none().then_some(value)));
    json!({"ownerReferences": owners, "annotations": BTreeMap::from(annotations)})
}

/// `metadata` with name, namespace, labels and the owner; a protected cluster's has none (ADR 27).
fn metadata(
    cluster: &ValidatedCluster,
    name: &str,
    labels: &BTreeMap<&'static str, String>,
) -> Value {
    let mut metadata = json!({"name": name, "namespace": cluster.namespace, "labels": labels});
    if cluster.deletion_policy == DeletionPolicy::Protect {
        metadata["annotations"] = json!(BTreeMap::from(AGAINST_PRUNING));
    } else {
        metadata["ownerReferences"] = owners(&cluster.name, &cluster.uid);
    }
    metadata
}

/// Adds the spec's labels and annotations to rendered `metadata`.
fn with_extra(mut metadata: Value, extra: &Metadata) -> Value {
    for (field, entries) in [("labels", &extra.labels), ("annotations", &extra.annotations)] {
        for (key, value) in entries {
            metadata[field][key] = json!(value);
        }
    }
    metadata
}

#[cfg(test)]
mod tests;
