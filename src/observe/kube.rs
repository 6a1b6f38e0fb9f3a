//! Reduces Kubernetes objects to the facts that the planner needs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ::kube::{Api, Resource, ResourceExt};
use futures::future::join_all;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{
    ContainerStateTerminated, ContainerStatus, Node, PersistentVolumeClaim, Pod, PodSpec, Secret,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use serde::Serialize;
use tokio::time::timeout;

use super::ownership::is_own;
use super::{ClusterHistory, ObserveError};
use crate::api::{
    ANNOTATION_APPLIED, ANNOTATION_OPTIONS, ANNOTATION_REFRESH, LABEL_REVISION, LABEL_ROLE,
    LABEL_SHARD, LABEL_TEMPLATE, LABEL_ZONE, RedisCluster,
};
use crate::api::{SecretPurpose, quantity};
use crate::facts::{
    ContainerFact, EndedContainer, MachineFact, MemoryResources, NodeView, ObjectFact, Observed,
    OomKill, PodFact, StatefulSetFact, VolumeFact,
};
use crate::resources::{
    AGAINST_PRUNING, Kind, arbiter_pod_name, arbiters_name, claim_name, pod_name,
};
use crate::runtime::OperatorContext;
use crate::runtime::cache::entry::{Cacheable, is_empty_data};
use crate::runtime::cache::{Caches, ClusterKey};
use crate::validate::PasswordSource;

/// Name of the node's container in its pod.
pub(super) const CONTAINER: &str = "node";

/// The taint which asserts that a Kubernetes node is powered off.
const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";

/// The timeout for reading a Secret, which a reconcile cannot do without.
pub(super) const SECRET_DEADLINE: Duration = Duration::from_secs(5);

/// The timeout for optional reads, such as a Kubernetes node.
pub(super) const BRIEF_DEADLINE: Duration = Duration::from_secs(1);

/// Time after which a Secret is read again.
const SECRET_AGE_MAX: Duration = Duration::from_mins(1);

pub(super) fn stateful_sets(
    caches: &Caches,
    key: &ClusterKey,
    object: &RedisCluster,
) -> Vec<StatefulSetFact> {
    let uid = object.uid().unwrap_or_default();
    let sets = caches.stateful_sets.of(key);
    let own = sets.iter().filter(|set| is_own(Kind::StatefulSet, set.as_ref(), object));
    own.filter_map(|set| stateful_set(set, &uid)).collect()
}

fn stateful_set(set: &StatefulSet, cluster_uid: &str) -> Option<StatefulSetFact> {
    let spec = set.spec.as_ref()?;
    let template_labels = spec.template.metadata.as_ref().and_then(|m| m.labels.as_ref());
    let status = set.status.as_ref().filter(|s| s.observed_generation == set.meta().generation);
    Some(StatefulSetFact {
        name: set.name_any(),
        shard: shard_of(set)?,
        uid: set.uid().unwrap_or_default(),
        replicas: u16::try_from(spec.replicas.unwrap_or(1)).unwrap_or(0),
        applied_hash: applied_hash(set),
        revision: template_labels.and_then(|l| l.get(LABEL_REVISION)).cloned().unwrap_or_default(),
        template: status.and_then(|status| status.update_revision.clone()).unwrap_or_default(),
        state: super::set_state::of(set),
        volume_size: spec
            .volume_claim_templates
            .as_ref()
            .and_then(|claims| claims.first()?.spec.as_ref()?.resources.as_ref()?.requests.as_ref())
            .and_then(|requests| requests.get("storage"))
            .map_or_default(|size| size.0.clone()),
        volume_class: (spec.volume_claim_templates.iter().flatten().next())
            .and_then(|claim| claim.spec.as_ref()?.storage_class_name.clone())
            .unwrap_or_default(),
        created_at_ms: created_at_ms(set),
        memory: memory(spec.template.spec.as_ref()),
        deleting: set.meta().deletion_timestamp.is_some() || is_left_behind(set, cluster_uid),
        has_owner: !set.owner_references().is_empty(),
    })
}

/// Whether it belongs to a just-deleted RedisCluster of this name and will be garbage-collected. If
/// adopted it would survive, with pods that run for the old cluster or with its passwords.
fn is_left_behind(owned: &impl ResourceExt, cluster_uid: &str) -> bool {
    let (owners, kind) = (owned.owner_references(), RedisCluster::kind(&()));
    let is_ours = |version: &str| version.starts_with(&*RedisCluster::group(&()));
    !owners.is_empty()
        && owners.iter().all(|o| o.kind == kind && is_ours(&o.api_version) && o.uid != cluster_uid)
}

pub(super) fn pods(all: &[Arc<Pod>], key: &ClusterKey) -> Vec<PodFact> {
    let mut pods: Vec<_> = all.iter().filter_map(|pod| pod_fact(pod)).collect();
    // A copy of a pod, as for debugging, has its labels too.
    pods.retain(|pod| pod.name == pod_name(&key.name, pod.shard, pod.ordinal));
    pods
}

pub(super) fn arbiters(all: &[Arc<Pod>], key: &ClusterKey) -> Vec<PodFact> {
    let others = all.iter().filter(|pod| shard_of(pod.as_ref()).is_none());
    let mut pods: Vec<_> = others.filter_map(|pod| pod_fact_in(pod, 0)).collect();
    pods.retain(|pod| pod.name == arbiter_pod_name(&key.name, pod.ordinal));
    pods
}

/// Pods that have gone since the last pass, as they were last seen.
pub(super) fn ended_pods(caches: &Caches, key: &ClusterKey) -> Vec<PodFact> {
    caches.take_ended(key).iter().filter_map(|pod| pod_fact(pod)).collect()
}

fn pod_fact(pod: &Pod) -> Option<PodFact> {
    pod_fact_in(pod, shard_of(pod)?)
}

pub(super) fn pod_fact_in(pod: &Pod, shard: u16) -> Option<PodFact> {
    let name = pod.name_any();
    let ordinal = name.rsplit('-').next()?.parse().ok()?;
    let status = pod.status.as_ref();
    let conditions = status.and_then(|s| s.conditions.as_deref()).unwrap_or_default();
    let containers = status.and_then(|s| s.container_statuses.as_deref()).unwrap_or_default();
    let options = pod.annotations().get(ANNOTATION_OPTIONS);
    // Native sidecars are init containers. One that has completed counts as ready.
    let all = || {
        containers.iter().chain(status.iter().flat_map(|s| &s.init_container_statuses).flatten())
    };
    let grace = pod.spec.as_ref().and_then(|s| s.termination_grace_period_seconds);
    let evictable = pod.annotations().get(crate::api::ANNOTATION_EVICTABLE_VOLUMES);
    let limit_bytes = memory(pod.spec.as_ref()).limit.as_deref().and_then(quantity::bytes);
    let enacted_bytes = super::resources::enacted_limit_bytes(pod);
    Some(PodFact {
        shard,
        ordinal,
        uid: pod.uid()?,
        ip: status.and_then(|s| s.pod_ip.clone()).unwrap_or_default(),
        machine: pod.spec.as_ref().and_then(|s| s.node_name.clone()).unwrap_or_default(),
        machine_ip: status.and_then(|s| s.host_ip.clone()).unwrap_or_default(),
        zone: pod.labels().get(LABEL_ZONE).cloned().unwrap_or_default(),
        options: options.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default(),
        memory_limit_bytes: limit_bytes.into_iter().chain(enacted_bytes).min(),
        revision: pod.labels().get(LABEL_REVISION).cloned().unwrap_or_default(),
        template: pod.labels().get(LABEL_TEMPLATE).cloned().unwrap_or_default(),
        role_label: pod.labels().get(LABEL_ROLE).cloned().unwrap_or_default(),
        refresh: pod.annotations().get(ANNOTATION_REFRESH).cloned().unwrap_or_default(),
        deleting: pod.metadata.deletion_timestamp.is_some(),
        ready: conditions.iter().any(|c| c.type_ == "Ready" && c.status == "True"),
        is_held_up: all().any(|c| c.name != CONTAINER && !c.ready),
        grace_seconds: grace
            .max(pod.metadata.deletion_grace_period_seconds)
            .map_or(0, i64::unsigned_abs),
        evictable_volumes: evictable.cloned().unwrap_or_default(),
        has_empty_dir: pod.spec.iter().flat_map(|s| s.volumes.iter().flatten()).any(is_empty_data),
        created_at_ms: created_at_ms(pod),
        container: containers.iter().find(|c| c.name == CONTAINER).map_or_default(container),
        oom_kills: all().flat_map(oom_kills).collect(),
        view: NodeView::NotAsked,
        incarnation: None,
        name,
    })
}

/// The memory of the node's container.
fn memory(pod: Option<&PodSpec>) -> MemoryResources {
    let node = pod.and_then(|pod| pod.containers.iter().find(|c| c.name == CONTAINER));
    let resources = node.and_then(|node| node.resources.as_ref());
    let of = |amounts: Option<&BTreeMap<String, Quantity>>| Some(amounts?.get("memory")?.0.clone());
    MemoryResources {
        request: of(resources.and_then(|resources| resources.requests.as_ref())),
        limit: of(resources.and_then(|resources| resources.limits.as_ref())),
    }
}

fn oom_kills(status: &ContainerStatus) -> impl Iterator<Item = OomKill> {
    let ends = status.last_state.iter().chain(&status.state).flat_map(|state| &state.terminated);
    let kills = ends.filter(|end| end.reason.as_deref() == Some("OOMKilled")).filter_map(ended);
    kills.map(|ended| OomKill { container: status.name.clone(), ended })
}

fn container(status: &ContainerStatus) -> ContainerFact {
    let state = status.state.as_ref();
    let running = state.and_then(|s| s.running.as_ref());
    let ended_now = state.and_then(|s| s.terminated.as_ref());
    let ended_before = status.last_state.as_ref().and_then(|s| s.terminated.as_ref());
    ContainerFact {
        running_id: running.and(status.container_id.clone()).unwrap_or_default(),
        ended: ended_now.and_then(ended).or_else(|| ended_before.and_then(ended)),
        restarts: u32::try_from(status.restart_count).unwrap_or(0),
        waiting_reason: state
            .and_then(|s| s.waiting.as_ref())
            .and_then(|w| w.reason.clone())
            .unwrap_or_default(),
    }
}

/// A termination without an ID or a time identifies no incarnation and proves nothing. The kubelet
/// reports one when it cannot find a container that it once saw running.
fn ended(terminated: &ContainerStateTerminated) -> Option<EndedContainer> {
    let id = terminated.container_id.clone().filter(|id| !id.is_empty())?;
    let finished_at_ms = terminated.finished_at.as_ref()?.0.as_millisecond();
    Some(EndedContainer { id, finished_at_ms })
}

pub(super) fn volumes(caches: &Caches, key: &ClusterKey) -> Vec<VolumeFact> {
    let mut claims: Vec<_> = caches.volumes.of(key).iter().filter_map(|c| volume(c)).collect();
    // A clone of a claim, as for a backup, has its labels too.
    claims.retain(|claim| claim.name == claim_name(&key.name, claim.shard, claim.ordinal));
    claims
}

fn volume(claim: &PersistentVolumeClaim) -> Option<VolumeFact> {
    let name = claim.name_any();
    Some(VolumeFact {
        shard: shard_of(claim)?,
        ordinal: name.rsplit('-').next()?.parse().ok()?,
        uid: claim.uid()?,
        requested_bytes: storage(
            claim.spec.as_ref().and_then(|s| s.resources.as_ref()?.requests.as_ref()),
        ),
        waits_for_restart: claim.status.as_ref().is_some_and(|status| {
            let conditions = status.conditions.iter().flatten();
            conditions
                .into_iter()
                .any(|c| c.type_ == "FileSystemResizePending" && c.status == "True")
        }),
        metadata: crate::api::Metadata {
            labels: claim.labels().clone(),
            annotations: claim.annotations().clone(),
        },
        capacity_bytes: storage(claim.status.as_ref().and_then(|s| s.capacity.as_ref())),
        class: claim.spec.as_ref().and_then(|s| s.storage_class_name.clone()).unwrap_or_default(),
        is_unbound: claim.spec.as_ref().is_some_and(|spec| {
            spec.volume_name.is_none()
                && spec.data_source.is_none()
                && spec.data_source_ref.is_none()
        }),
        deleting: claim.metadata.deletion_timestamp.is_some(),
        created_at_ms: created_at_ms(claim),
        name,
    })
}

/// Bytes of storage in a list of amounts; 0 where it has none.
fn storage(amounts: Option<&BTreeMap<String, Quantity>>) -> u64 {
    let size = amounts.and_then(|amounts| amounts.get("storage"));
    size.and_then(|size| quantity::bytes(&size.0)).unwrap_or_default()
}

pub(super) fn objects(
    caches: &Caches,
    key: &ClusterKey,
    cluster: &RedisCluster,
) -> Vec<ObjectFact> {
    fn own<K: Cacheable>(kind: Kind, all: Vec<Arc<K>>, cluster: &RedisCluster) -> Vec<ObjectFact> {
        let own = all.iter().filter(|object| is_own(kind, object.as_ref(), cluster));
        own.map(|object| fact(kind, object.as_ref())).collect()
    }
    let mut facts = own(Kind::ServiceAccount, caches.accounts.of(key), cluster);
    facts.extend(own(Kind::ConfigMap, caches.config_maps.of(key), cluster));
    facts.extend(own(Kind::Service, caches.services.of(key), cluster));
    facts.extend(own(Kind::NetworkPolicy, caches.network_policies.of(key), cluster));
    facts.extend(own(Kind::PodDisruptionBudget, caches.budgets.of(key), cluster));
    let others = [arbiters_name(&key.name), crate::resources::standby_agent_name(&key.name)];
    let names = crate::resources::agent_names(&key.name).into_iter().chain(others);
    let sets = names.filter_map(|name| caches.stateful_sets.get(key, &name));
    facts.extend(own(Kind::StatefulSet, sets.collect(), cluster));
    facts
}

pub(super) fn fact<K: ResourceExt + Serialize>(kind: Kind, object: &K) -> ObjectFact {
    ObjectFact {
        kind,
        name: object.name_any(),
        uid: object.uid().unwrap_or_default(),
        applied_hash: applied_hash(object),
        has_owner: !object.owner_references().is_empty(),
        is_left_behind: false,
        resists_pruning: AGAINST_PRUNING.iter().all(|(k, _)| object.annotations().contains_key(*k)),
        keys: Vec::new(),
        live: serde_json::to_value(object).unwrap_or_default(),
    }
}

/// A cluster's Secrets: facts for the planner, and values for connecting to the nodes.
pub(super) struct Passwords {
    /// What a plan may know.
    pub(super) facts: Vec<ObjectFact>,
    values: BTreeMap<SecretPurpose, String>,
}

impl Passwords {
    pub(super) fn of(&self, purpose: SecretPurpose) -> Option<String> {
        self.values.get(&purpose).cloned()
    }
}

/// Reads the Secrets by name: at once while one is missing or left behind, otherwise once a minute.
pub(super) async fn secrets(
    ctx: &OperatorContext,
    key: &ClusterKey,
    object: &RedisCluster,
    history: &mut ClusterHistory,
) -> Result<Passwords, ObserveError> {
    let api: Api<Secret> = Api::namespaced(ctx.client.clone(), &key.namespace);
    let mut passwords = Passwords { facts: Vec::new(), values: BTreeMap::new() };
    let uid = object.uid().unwrap_or_default();
    let generates = PasswordSource::of(&object.spec.auth.default_user) == PasswordSource::Generated;
    for purpose in SecretPurpose::ALL {
        if purpose == SecretPurpose::DefaultUser && !generates {
            continue;
        }
        let name = purpose.secret_name(&key.name);
        let secret = match history.secret(purpose, SECRET_AGE_MAX) {
            Some(secret) => Some(secret),
            None => {
                let secret =
                    within(SECRET_DEADLINE, &format!("Secret {name}"), api.get_opt(&name)).await?;
                history.keep_secret(purpose, secret.clone().filter(|s| !is_left_behind(s, &uid)));
                secret
            }
        };
        let Some(secret) = secret else { continue };
        passwords.facts.push(secret_fact(&secret, &uid));
        let value = secret.data.as_ref().and_then(|d| d.get(purpose.key()));
        if let Some(value) = value.and_then(|v| String::from_utf8(v.0.clone()).ok()) {
            passwords.values.insert(purpose, value);
        }
    }
    Ok(passwords)
}

/// What a plan may know of a Secret: everything but its values.
pub(super) fn secret_fact(secret: &Secret, cluster_uid: &str) -> ObjectFact {
    let keys = secret.data.iter().flatten().map(|(k, _)| k.clone()).collect();
    let bare = Secret { metadata: secret.metadata.clone(), ..Secret::default() };
    let is_left_behind = is_left_behind(secret, cluster_uid);
    ObjectFact { is_left_behind, keys, live: serde_json::Value::Null, ..fact(Kind::Secret, &bare) }
}

/// Reads the Kubernetes nodes of silent and departed pods, the only ones whose death may need
/// proof. An unreadable node is left out, which proves nothing.
pub(super) async fn kube_nodes(
    ctx: &OperatorContext,
    observed: &Observed,
) -> BTreeMap<String, MachineFact> {
    if !ctx.node_access {
        return BTreeMap::new();
    }
    let silent = observed.pods.iter().filter(|p| matches!(p.view, NodeView::Silent { .. }));
    let departed = observed.departed.iter().filter(|p| p.incarnation.is_some());
    let mut names: Vec<_> = silent.chain(departed).map(|p| p.machine.clone()).collect();
    names.retain(|name| !name.is_empty());
    names.sort();
    names.dedup();
    let asked = names.into_iter().map(|name| async move {
        match kube_node(ctx, &name).await {
            Ok(fact) => Some((name, fact)),
            Err(e) => {
                tracing::warn!(
                    machine = name, error = %e,
                    "Failed to read a Kubernetes node."
                );
                None
            }
        }
    });
    join_all(asked).await.into_iter().flatten().collect()
}

/// Before Kubernetes 1.35 a pod has no zone label, so its Kubernetes node is read, once.
pub(super) async fn learn_zones(
    ctx: &OperatorContext,
    observed: &Observed,
    history: &mut ClusterHistory,
) {
    if !ctx.node_access {
        return;
    }
    history.zones.retain(|kube_node, _| observed.all_pods().any(|pod| pod.machine == *kube_node));
    for pod in observed.all_pods().filter(|pod| pod.zone.is_empty() && !pod.machine.is_empty()) {
        if !history.zones.contains_key(&pod.machine) {
            let asked = within(BRIEF_DEADLINE, &pod.machine, node_named(ctx, &pod.machine));
            let Ok(node) = asked.await else { return };
            let zone = node.and_then(|node| node.labels().get(LABEL_ZONE).cloned());
            history.zones.insert(pod.machine.clone(), zone.unwrap_or_default());
        }
    }
}

pub(super) async fn node_named(ctx: &OperatorContext, name: &str) -> ::kube::Result<Option<Node>> {
    Api::all(ctx.client.clone()).get_opt(name).await
}

async fn kube_node(ctx: &OperatorContext, name: &str) -> Result<MachineFact, ObserveError> {
    let node = within(BRIEF_DEADLINE, &format!("Node {name}"), node_named(ctx, name)).await?;
    let taints = node.as_ref().and_then(|n| n.spec.as_ref()).and_then(|s| s.taints.as_ref());
    Ok(MachineFact {
        exists: node.is_some(),
        out_of_service: taints.into_iter().flatten().any(|t| t.key == OUT_OF_SERVICE),
    })
}

pub(super) async fn within<T>(
    deadline: Duration,
    what: &str,
    call: impl Future<Output = ::kube::Result<T>>,
) -> Result<T, ObserveError> {
    let what = || what.to_owned();
    match timeout(deadline, call).await {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(e)) => Err(ObserveError::Api { what: what(), source: Box::new(e) }),
        Err(_) => Err(ObserveError::Deadline { what: what() }),
    }
}

fn shard_of<K: ResourceExt>(object: &K) -> Option<u16> {
    object.labels().get(LABEL_SHARD)?.parse().ok()
}

/// Milliseconds since 1970, by the API server's clock, which gives whole seconds.
pub(super) fn created_at_ms<K: ResourceExt>(object: &K) -> i64 {
    object.creation_timestamp().map_or(0, |time| time.0.as_millisecond())
}

fn applied_hash<K: ResourceExt>(object: &K) -> String {
    object.annotations().get(ANNOTATION_APPLIED).cloned().unwrap_or_default()
}

#[cfg(test)]
mod tests;
