//! The StatefulSet and the NetworkPolicy of a cluster's backup agent (ADR 46).
//!
//! A cluster has `NAME-bootstrap` until its data is loaded, and `NAME-backup` after that. A standby
//! also has `NAME-standby`. Only these pods mount the credentials of a store or a source.

mod job;

use std::collections::BTreeMap;

use holdfast_wire::backup_agent::{Job, RecoveryJob, Settings};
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
pub(crate) const AGENT_PROGRAM: &str = "/holdfast-backup";

/// On SIGTERM, the agent of `spec.backup` spends up to 20 s on finishing its archive.
const GRACE_SECONDS: u32 = 30;

/// The names of the StatefulSets for `spec.bootstrap` and for `spec.backup`.
pub(crate) fn agent_names(cluster: &str) -> [String; 2] {
    [format!("{cluster}-bootstrap"), format!("{cluster}-backup")]
}

/// The name of the StatefulSet that the spec asks for, if any.
pub fn agent_name(cluster: &ValidatedCluster) -> Option<String> {
    agent_name_with_nodes(cluster).filter(|_| !cluster.hibernate)
}

/// The same while the cluster has nodes. The archive goes on until a hibernation has stopped them.
pub(crate) fn agent_name_with_nodes(cluster: &ValidatedCluster) -> Option<String> {
    let [bootstrap, backup] = agent_names(&cluster.name);
    match cluster.backups.stage {
        BootstrapStage::Completed if cluster.standby.lacks_first_copy() => None,
        BootstrapStage::Completed => cluster.backups.backup.as_ref().map(|_| backup),
        _ => (!cluster.hibernate).then_some(bootstrap),
    }
}

/// A cluster's directory in its store. A cluster that is created again gets another.
pub(crate) fn backup_directory(cluster: &ValidatedCluster, cluster_id: &str) -> String {
    format!("{}.{}.{cluster_id:.8}", cluster.name, cluster.namespace)
}

/// The agent connects to the nodes as their replicas do.
pub(crate) fn agent_client_port(cluster: &ValidatedCluster) -> u16 {
    if cluster.tls.as_ref().is_some_and(|tls| tls.bus) { TLS_PORT } else { CLIENT_PORT }
}

/// The desired objects. `origin` is the RedisBackup that `spec.bootstrap.recovery` names. There is
/// no StatefulSet while that is not complete.
pub(crate) fn agent_objects(
    cluster: &ValidatedCluster,
    cluster_id: ClusterId,
    origin: Option<&RedisBackup>,
) -> Vec<Object> {
    let Some(name) = agent_name_with_nodes(cluster) else { return Vec::new() };
    let id = cluster_id.to_string();
    let mut mounts = Mounts::default();
    let set = job::job(cluster, &id, origin, &mut mounts).map(|(job, pod)| {
        let work = Settings { job: Some(job), cluster_id: id, ..Settings::default() };
        stateful_set(cluster, name.clone(), work, &pod, mounts)
    });
    network_policy::of_agent(cluster, name).into_iter().chain(set).collect()
}

/// The name of the StatefulSet for `spec.standby`.
pub(crate) fn standby_agent_name(cluster: &str) -> String {
    format!("{cluster}-standby")
}

/// The objects of the agent that follows a source, while the cluster needs one.
pub(crate) fn standby_agent_objects(cluster: &ValidatedCluster, id: ClusterId) -> Vec<Object> {
    let settings = &cluster.standby;
    let Some(spec) = settings.followed().filter(|_| !cluster.hibernate) else { return Vec::new() };
    let (name, mut mounts) = (standby_agent_name(&cluster.name), Mounts::default());
    let standby = Some(job::standby(spec, settings.delay_ms().unwrap_or(0), &mut mounts));
    let work = Settings { standby, cluster_id: id.to_string(), ..Settings::default() };
    let pod = spec.pod.clone().unwrap_or_default();
    let set = stateful_set(cluster, name.clone(), work, &pod, mounts);
    network_policy::of_agent(cluster, name).into_iter().chain([set]).collect()
}

/// `work` has the cluster ID and the job, and `mounts` the job's volumes.
fn stateful_set(
    cluster: &ValidatedCluster,
    name: String,
    work: Settings,
    desired: &AgentPod,
    mut mounts: Mounts,
) -> Object {
    let (internal, port) = (SecretPurpose::Internal, agent_client_port(cluster));
    let tls = cluster.tls.as_ref().filter(|_| port == TLS_PORT);
    let settings = Settings {
        control_port: CONTROL_PORT,
        password_file: mounts.key("internal", &internal.secret_name(&cluster.name), internal.key()),
        seed: format!("{}.{}.svc:{port}", nodes_name(&cluster.name), cluster.namespace),
        tls_dir: tls.map(|tls| mounts.secret("tls", &tls.secret(&cluster.name))),
        ..work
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
        "spec": pod_spec(cluster, desired, &settings, mounts),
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
    Object::new(Kind::StatefulSet, name, manifest)
}

/// A ResourceQuota may require the limits that the nodes have.
fn default_resources(cluster: &ValidatedCluster, holds_shard: bool) -> Resources {
    const BASE_BYTES: u64 = 64 << 20;
    let limit = cluster.memory_limit_bytes().map(|bytes| bytes.max(512 << 20));
    // The kubelet first evicts the pod that exceeds its request by the most.
    let request = if holds_shard {
        let of_nodes = || quantity::bytes(cluster.requests.get("memory")?);
        let shard = cluster.room_bytes().or_else(of_nodes).unwrap_or(0);
        let mebibytes = shard.saturating_add(BASE_BYTES).max(256 << 20) >> 20;
        quantity::of_bytes((mebibytes << 20).min(limit.unwrap_or(u64::MAX)))
    } else {
        "64Mi".to_owned()
    };
    let amounts = |cpu: Option<String>, memory: Option<String>| -> BTreeMap<_, _> {
        let both = [("cpu", cpu), ("memory", memory)].into_iter();
        both.filter_map(|(name, amount)| Some((name.to_owned(), Amount::Text(amount?)))).collect()
    };
    Resources {
        requests: amounts(Some("10m".to_owned()), Some(request)),
        limits: amounts(cluster.limits.get("cpu").cloned(), limit.map(quantity::of_bytes)),
    }
}

fn pod_spec(
    cluster: &ValidatedCluster,
    desired: &AgentPod,
    settings: &Settings,
    mounts: Mounts,
) -> Value {
    let job = settings.job.as_ref();
    let holds_shard = matches!(job, Some(Job::Recovery(RecoveryJob { backup: None, .. })))
        || settings.standby.as_ref().is_some_and(|standby| standby.archive.is_some());
    // Kubernetes would expand $(NAME) in a user's text.
    let mut args = vec!["agent".to_owned(), json!(settings).to_string().replace('$', "\\u0024")];
    if settings.standby.is_some() || settings.job.as_ref().is_some_and(job::needs_revision_1) {
        args.extend(["--needs-revision", "1"].map(str::to_owned));
    }
    let bare = arbiters::without_data(cluster);
    let mut spec = pod::spec(&bare, None);
    let node = spec["containers"][0].take();
    let resources =
        desired.resources.clone().unwrap_or_else(|| default_resources(cluster, holds_shard));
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
        "args": args,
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
    let archives = matches!(job, Some(Job::Backup(_)));
    spec["terminationGracePeriodSeconds"] = json!(if archives { GRACE_SECONDS } else { 0 });
    // The pod of a lost Kubernetes node is evicted soon. The planner ends its grace period.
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

#[cfg(test)]
mod tests;
