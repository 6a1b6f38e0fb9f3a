//! The StatefulSet and the NetworkPolicy of a cluster's backup agent (ADR 46).
//!
//! A cluster has at most one agent: `NAME-bootstrap` until its data is loaded, and `NAME-backup`
//! after that. Only this pod mounts the credentials of the store and of an import's source.

mod job;

use std::collections::BTreeMap;

use holdfast_wire::backup_agent::Settings;
use holdfast_wire::id::ClusterId;
use serde_json::{Value, json};

use super::object::hash;
use super::{
    CLIENT_PORT, CONTROL_PORT, Kind, Object, TLS_PORT, arbiters, common_labels, metadata,
    network_policy, nodes_name, pod, selector_labels, with_extra,
};
use crate::api::quantity::{self, Amount};
use crate::api::{AgentPod, BootstrapStage, LABEL_REVISION, RedisBackup, Resources, SecretPurpose};
use crate::validate::ValidatedCluster;
use job::Mounts;

pub(super) const APP_NAME: &str = "holdfast-agent";

/// The agent's program in the node's image.
pub const AGENT_PROGRAM: &str = "/holdfast-backup";

/// The names of the StatefulSets for `spec.bootstrap` and for `spec.backup`.
pub fn agent_names(cluster: &str) -> [String; 2] {
    [format!("{cluster}-bootstrap"), format!("{cluster}-backup")]
}

/// The name of the StatefulSet that a cluster needs now, if any.
pub fn agent_name(cluster: &ValidatedCluster) -> Option<String> {
    let [bootstrap, backup] = agent_names(&cluster.name);
    match cluster.backups.stage {
        _ if cluster.hibernate => None,
        BootstrapStage::Completed => cluster.backups.backup.as_ref().map(|_| backup),
        _ => Some(bootstrap),
    }
}

/// A cluster's directory in its store. A cluster that is created again gets another.
pub fn backup_directory(cluster: &ValidatedCluster, cluster_id: &str) -> String {
    format!("{}.{}.{cluster_id:.8}", cluster.name, cluster.namespace)
}

/// The agent connects to the nodes as their replicas do.
pub(crate) fn agent_client_port(cluster: &ValidatedCluster) -> u16 {
    if cluster.tls.as_ref().is_some_and(|tls| tls.bus) { TLS_PORT } else { CLIENT_PORT }
}

/// The desired objects. `origin` is the RedisBackup that `spec.bootstrap.recovery` names. There is
/// no StatefulSet while that is not complete.
pub fn agent_objects(
    cluster: &ValidatedCluster,
    cluster_id: ClusterId,
    origin: Option<&RedisBackup>,
) -> Vec<Object> {
    let Some(name) = agent_name(cluster) else { return Vec::new() };
    let policy = network_policy::of_agent(cluster, name.clone());
    policy.into_iter().chain(stateful_set(cluster, &cluster_id.to_string(), origin, name)).collect()
}

fn stateful_set(
    cluster: &ValidatedCluster,
    cluster_id: &str,
    origin: Option<&RedisBackup>,
    name: String,
) -> Option<Object> {
    let mut mounts = Mounts::default();
    let (job, desired) = job::job(cluster, cluster_id, origin, &mut mounts)?;
    let (internal, port) = (SecretPurpose::Internal, agent_client_port(cluster));
    let tls = cluster.tls.as_ref().filter(|_| port == TLS_PORT);
    let settings = Settings {
        control_port: CONTROL_PORT,
        password_file: mounts.key("internal", &internal.secret_name(&cluster.name), internal.key()),
        cluster_id: cluster_id.to_owned(),
        seed: format!("{}.{}.svc:{port}", nodes_name(&cluster.name), cluster.namespace),
        tls_dir: tls.map(|tls| mounts.secret("tls", &tls.secret(&cluster.name))),
        job: Some(job),
    };
    let component = name.rsplit('-').next().unwrap_or_default();
    let own = [("app.kubernetes.io/name", APP_NAME), ("app.kubernetes.io/component", component)];
    let [selector, labels] =
        [selector_labels(cluster), common_labels(cluster)].map(|mut labels| {
            labels.extend(own.map(|(key, value)| (key, value.to_owned())));
            labels
        });
    let mut pod_labels = cluster.pod_template.labels.clone();
    pod_labels.extend(desired.labels.clone().unwrap_or_default());
    pod_labels.extend(labels.iter().map(|(key, value)| ((*key).to_owned(), value.clone())));
    let mut annotations = pod::annotations(cluster);
    annotations
        .extend(desired.annotations.iter().flatten().map(|(key, value)| (&**key, value.clone())));
    let mut template = json!({
        "metadata": {"labels": pod_labels, "annotations": annotations},
        "spec": pod_spec(cluster, &desired, &settings, mounts),
    });
    template["metadata"]["labels"][LABEL_REVISION] = json!(hash(&template));
    let manifest = json!({
        "metadata": with_extra(metadata(cluster, &name, &labels), &cluster.objects.stateful_set),
        "spec": {
            "serviceName": nodes_name(&cluster.name),
            "replicas": 1,
            "podManagementPolicy": "Parallel",
            // A rolling update would wait forever for a pod that cannot start.
            "updateStrategy": {"type": "OnDelete"},
            "revisionHistoryLimit": 2,
            "selector": {"matchLabels": selector},
            "template": template,
        },
    });
    Some(Object::new(Kind::StatefulSet, name, manifest))
}

/// A ResourceQuota may require the limits that the nodes have.
fn default_resources(cluster: &ValidatedCluster) -> Resources {
    let memory = cluster.memory_limit_bytes().map(|bytes| quantity::of_bytes(bytes.max(512 << 20)));
    let amounts = |cpu: Option<String>, memory: Option<String>| -> BTreeMap<_, _> {
        let both = [("cpu", cpu), ("memory", memory)].into_iter();
        both.filter_map(|(name, amount)| Some((name.to_owned(), Amount::Text(amount?)))).collect()
    };
    Resources {
        requests: amounts(Some("10m".to_owned()), Some("64Mi".to_owned())),
        limits: amounts(cluster.limits.get("cpu").cloned(), memory),
    }
}

fn pod_spec(
    cluster: &ValidatedCluster,
    desired: &AgentPod,
    settings: &Settings,
    mounts: Mounts,
) -> Value {
    let bare = arbiters::without_data(cluster);
    let mut spec = pod::spec(&bare, None);
    let node = spec["containers"][0].take();
    let resources = desired.resources.clone().unwrap_or_else(|| default_resources(cluster));
    let [requests, limits] = [resources.requests, resources.limits].map(|amounts| {
        amounts
            .into_iter()
            .map(|(name, amount)| (name, quantity::text_of(&amount)))
            .collect::<Value>()
    });
    spec["containers"] = json!([{
        "name": "agent",
        "image": node["image"],
        "imagePullPolicy": node["imagePullPolicy"],
        "command": [AGENT_PROGRAM],
        // Kubernetes would expand $(NAME) in a user's text.
        "args": ["agent", json!(settings).to_string().replace('$', "\\u0024")],
        "ports": [{"name": "control", "containerPort": CONTROL_PORT, "protocol": "TCP"}],
        "resources": {"requests": requests, "limits": limits},
        "securityContext": node["securityContext"],
        "volumeMounts": mounts.mounts,
    }]);
    spec["volumes"] = json!(mounts.volumes);
    spec["affinity"] = json!(bare.scheduling.affinity.unwrap_or_default());
    if let Some(account) = &desired.service_account_name {
        spec["serviceAccountName"] = json!(account);
    }
    // With these two, the pod of a lost Kubernetes node is replaced without its kubelet's answer.
    spec["terminationGracePeriodSeconds"] = json!(0);
    let brief = ["not-ready", "unreachable"].map(|taint| {
        let key = format!("node.kubernetes.io/{taint}");
        json!({"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 10})
    });
    spec["tolerations"] = brief
        .into_iter()
        .chain(cluster.scheduling.tolerations.iter().map(|one| json!(one)))
        .collect();
    spec
}
