//! Reads the Kubernetes nodes and PersistentVolumes that decide where a pod can run.
//!
//! Neither kind is watched. They are read for pods that have not responded for a while, and for a
//! settled cluster whose primaries are crowded. A failed read leaves the fact unknown.

mod rules;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use ::kube::api::ListParams;
use ::kube::{Api, ResourceExt};
use k8s_openapi::api::core::v1::{Node, NodeSelector, PersistentVolume, Pod};

use super::kube::{BRIEF_DEADLINE, node_named, within};
use crate::api::{Failback, LABEL_ZONE, RedisCluster, Scheduling, SpreadAttempt};
use crate::facts::{
    Domain, Host, HostHealth, Observed, Placement, PlacementHistory, PodFact, VolumeFact, Voters,
};
use crate::runtime::OperatorContext;
use crate::runtime::cache::ClusterKey;

/// A pod that is younger than this is expected not to respond.
const STARTING_MS: i64 = 5000;

/// How long after its deadline a pod may still exist, allowing for the kubelet and clock skew.
const OVERDUE_MS: i64 = 15_000;

/// Time after which a Kubernetes node's health is read again, and after which it is not used.
const HEALTH_REFRESH: Duration = Duration::from_secs(2);
const HEALTH_AGE_MAX: Duration = Duration::from_secs(10);

/// Time after which the Kubernetes nodes are listed again.
const HOSTS_REFRESH: Duration = Duration::from_secs(30);

/// How long such a list serves other clusters too. A cluster takes longer to settle, so it never
/// gets a list from before its pods last moved.
const HOSTS_SHARED: Duration = Duration::from_secs(10);

/// No read is started once a reconcile has spent this long here.
const BUDGET: Duration = Duration::from_secs(1);

/// Node objects are large, so they are listed in pages and only a sample is kept.
const PAGE_SIZE: u32 = 50;
const PAGES_MAX: usize = 10;
const HOSTS_PER_ZONE: usize = 16;

/// The claim's annotation with the Kubernetes node that its volume was provisioned for.
const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";

type Labels = BTreeMap<String, String>;

/// When the Kubernetes nodes were listed, and the result unless that failed.
type HostList = (Instant, Option<Arc<BTreeMap<String, Labels>>>);

/// What was read in earlier reconciles.
#[derive(Default)]
pub(super) struct PlacementCache {
    /// The node affinity of each bound volume, by the uid of its claim. `None` if it has none.
    affinities: BTreeMap<String, Option<NodeSelector>>,
    /// By label selector or name: the Kubernetes node's name, its health and when it was read.
    health: BTreeMap<String, (String, HostHealth, Instant)>,
    hosts: Option<HostList>,
    /// The recent lists of all clusters, by what they ask of a Kubernetes node.
    shared: Arc<Mutex<BTreeMap<String, HostList>>>,
    history: PlacementHistory,
}

/// One reconcile's access to the API server.
struct Reader<'a> {
    ctx: &'a OperatorContext,
    key: &'a ClusterKey,
    /// `None` if nothing may be read.
    until: Option<Instant>,
}

impl Reader<'_> {
    async fn read<T>(
        &self,
        what: &str,
        call: impl Future<Output = ::kube::Result<T>>,
    ) -> Option<T> {
        self.until.filter(|until| Instant::now() < *until)?;
        let result = within(BRIEF_DEADLINE, what, call).await;
        if let Err(error) = &result {
            tracing::warn!(%error, "Failed to read placement facts.");
        }
        result.ok()
    }

    fn nodes(&self) -> Api<Node> {
        Api::all(self.ctx.client.clone())
    }

    fn selected_node(&self, claim: &VolumeFact) -> Option<String> {
        let live = self.ctx.shelves.volumes.get(self.key, &claim.name)?;
        live.annotations().get(SELECTED_NODE).cloned()
    }
}

impl PlacementCache {
    pub(super) fn for_another_cluster(&self) -> Self {
        Self { shared: Arc::clone(&self.shared), ..Self::default() }
    }

    /// Sets `observed.placement`. Without `may_read`, only cached facts are used.
    pub(super) async fn observe(
        &mut self,
        ctx: &OperatorContext,
        key: &ClusterKey,
        object: &RedisCluster,
        observed: &mut Observed,
        may_read: bool,
    ) {
        let until = (may_read && ctx.node_access).then(|| Instant::now() + BUDGET);
        let reader = Reader { ctx, key, until };
        self.affinities.retain(|uid, _| observed.volumes.iter().any(|claim| claim.uid == *uid));
        self.health.retain(|_, (_, _, at)| at.elapsed() < HEALTH_AGE_MAX);
        let mut placement = Placement::default();
        for pod in observed.pods.iter().filter(|pod| pod.view.state().is_none()) {
            if observed.at_ms - pod.created_at_ms >= STARTING_MS {
                self.observe_stuck(&reader, pod, observed, &mut placement).await;
            }
        }
        if object.spec.failover.failback == Failback::Auto && observed.is_settled() {
            placement.hosts = self.hosts(&reader, &object.spec.scheduling, observed).await;
            let uid = SpreadAttempt::of(object).map(|attempt| attempt.pod_uid);
            let moving = observed.pods.iter().find(|pod| Some(&pod.uid) == uid.as_ref());
            for pod in observed.pods.iter().filter(|p| moving.is_some_and(|m| m.shard == p.shard)) {
                self.health.remove(&pod.machine);
                placement.health.extend(self.health_by_name(&reader, &pod.machine).await);
            }
        } else {
            self.hosts = None;
        }
        observed.placement = placement;
        self.history.update(observed);
        observed.placement.history = self.history.clone();
    }

    async fn observe_stuck(
        &mut self,
        reader: &Reader<'_>,
        pod: &PodFact,
        observed: &Observed,
        placement: &mut Placement,
    ) {
        let Some(live) = reader.ctx.shelves.pods.get(reader.key, &pod.name) else { return };
        // The deletion timestamp is the end of the termination grace period.
        let deadline = live.metadata.deletion_timestamp.as_ref().map(|at| at.0.as_millisecond());
        if deadline.is_some_and(|at| observed.at_ms - at >= OVERDUE_MS) {
            placement.overdue_pods.insert(pod.uid.clone());
        }
        if live.metadata.deletion_grace_period_seconds == Some(0) && !live.finalizers().is_empty() {
            placement.finalizing_pods.insert(pod.uid.clone());
        }
        if !pod.machine.is_empty() {
            placement.health.extend(self.health_by_name(reader, &pod.machine).await);
        }
        let Some(claim) = observed.claim_of(pod) else { return };
        self.read_affinity(reader, claim).await;
        let selected = reader.selected_node(claim);
        let Some(affinity) = self.affinities.get(&claim.uid) else {
            if has_volume_conflict(&live) && !reader.ctx.node_access {
                let host = selected.unwrap_or_default();
                placement.conflicting_volumes.insert(claim.uid.clone(), host);
            }
            return;
        };
        let label = affinity.as_ref().and_then(|a| rules::only_node(a, selected.as_deref()));
        let Some((label, value)) = label else { return };
        if !pod.machine.is_empty() {
            placement.local_volumes.insert(claim.uid.clone(), pod.machine.clone());
        } else if let Some((name, health)) = self.health_by_label(reader, &label, &value).await {
            let name = selected.filter(|_| health == HostHealth::Deleted).unwrap_or(name);
            placement.local_volumes.insert(claim.uid.clone(), name.clone());
            placement.health.entry(name).or_insert(health);
        }
    }

    fn is_due(&self, id: &str) -> bool {
        self.health.get(id).is_none_or(|(_, _, at)| at.elapsed() >= HEALTH_REFRESH)
    }

    async fn health_by_name(
        &mut self,
        reader: &Reader<'_>,
        name: &str,
    ) -> Option<(String, HostHealth)> {
        if self.is_due(name)
            && let Some(node) = reader.read(name, node_named(reader.ctx, name)).await
        {
            let health = node.as_ref().map_or(HostHealth::Deleted, rules::health);
            self.health.insert(name.to_owned(), (name.to_owned(), health, Instant::now()));
        }
        self.health.get(name).map(|(name, health, _)| (name.clone(), *health))
    }

    /// A volume names its Kubernetes node by a label, whose value need not be the node's name.
    async fn health_by_label(
        &mut self,
        reader: &Reader<'_>,
        label: &str,
        value: &str,
    ) -> Option<(String, HostHealth)> {
        if label == rules::NAME_FIELD {
            return self.health_by_name(reader, value).await;
        }
        let selector = format!("{label}={value}");
        let params = ListParams::default().labels(&selector);
        if self.is_due(&selector)
            && let Some(list) = reader.read(&selector, reader.nodes().list(&params)).await
        {
            // A reinstalled machine can have a second Node object. The healthy one counts.
            let found = list.items.iter().map(|node| (node.name_any(), rules::health(node)));
            let is_lost = |health| !matches!(health, HostHealth::Ready | HostHealth::Cordoned);
            let best = found.min_by_key(|(_, health)| is_lost(*health));
            let (name, health) = best.unwrap_or((value.to_owned(), HostHealth::Deleted));
            self.health.insert(selector.clone(), (name, health, Instant::now()));
        }
        self.health.get(&selector).map(|(name, health, _)| (name.clone(), *health))
    }

    async fn read_affinity(&mut self, reader: &Reader<'_>, claim: &VolumeFact) {
        if self.affinities.contains_key(&claim.uid) {
            return;
        }
        let live = reader.ctx.shelves.volumes.get(reader.key, &claim.name);
        let live = live.filter(|live| live.uid().as_ref() == Some(&claim.uid));
        let Some(name) = live.and_then(|live| live.spec.as_ref()?.volume_name.clone()) else {
            return;
        };
        let volumes: Api<PersistentVolume> = Api::all(reader.ctx.client.clone());
        if let Some(Some(volume)) = reader.read(&name, volumes.get_opt(&name)).await {
            let required = volume.spec.and_then(|spec| spec.node_affinity?.required);
            self.affinities.insert(claim.uid.clone(), required);
        }
    }

    /// The Kubernetes nodes that accept the cluster's pods, while its primaries are crowded.
    async fn hosts(
        &mut self,
        reader: &Reader<'_>,
        scheduling: &Scheduling,
        observed: &Observed,
    ) -> Option<Vec<Host>> {
        let votes = |pod: &&PodFact| {
            pod.view.state().is_some_and(|s| s.primary_id.is_empty() && !s.slots.is_empty())
        };
        let mut pods: Vec<&PodFact> = observed.arbiters.iter().collect();
        if pods.is_empty() {
            pods.extend(observed.pods.iter().filter(votes));
        }
        let crowded = |domain| Voters::new(domain, &pods, pods.len()).crowded().next();
        let labels = scheduling.node_selector.iter().map(|(key, value)| format!("{key}={value}"));
        let mut selector: Vec<String> = labels.collect();
        if crowded(Domain::Node).is_none() {
            // In a Kubernetes cluster with one zone, this list is empty and cheap.
            selector.push(format!("{LABEL_ZONE}!={}", crowded(Domain::Zone)?));
        }
        reader.until?;
        if self.hosts.as_ref().is_none_or(|(at, _)| at.elapsed() >= HOSTS_REFRESH) {
            self.hosts = Some(self.shared_list(reader, &selector.join(","), scheduling).await);
        }
        // A failed list offers no Kubernetes node, so nothing moves on a guess.
        let listed = self.hosts.as_ref()?.1.clone().unwrap_or_default();
        for claim in observed.volumes.iter().filter(|_| !listed.is_empty()) {
            self.read_affinity(reader, claim).await;
        }
        let host = |(name, labels): (String, Labels)| {
            let mountable = self.affinities.iter().filter(|(_, affinity)| {
                affinity.as_ref().is_none_or(|affinity| rules::selects(affinity, &name, &labels))
            });
            let claims: BTreeSet<String> = mountable.map(|(uid, _)| uid.clone()).collect();
            Host { zone: labels.get(LABEL_ZONE).cloned().unwrap_or_default(), claims, name }
        };
        Some(Arc::unwrap_or_clone(listed).into_iter().map(host).collect())
    }

    /// The API server reads every Kubernetes node for each list, and those grow with the fleet.
    async fn shared_list(
        &self,
        reader: &Reader<'_>,
        selector: &str,
        scheduling: &Scheduling,
    ) -> HostList {
        let shared = || self.shared.lock().unwrap_or_else(PoisonError::into_inner);
        let is_usable = |(at, hosts): &HostList| hosts.is_some() && at.elapsed() < HOSTS_SHARED;
        let key = format!("{selector} {scheduling:?}");
        if let Some(list) = shared().get(&key).cloned().filter(is_usable) {
            return list;
        }
        let list = (Instant::now(), list_hosts(reader, selector, scheduling).await.map(Arc::new));
        shared().retain(|_, list| is_usable(list));
        shared().insert(key, list.clone());
        list
    }
}

async fn list_hosts(
    reader: &Reader<'_>,
    selector: &str,
    scheduling: &Scheduling,
) -> Option<BTreeMap<String, Labels>> {
    let mut params = ListParams::default().labels(selector).limit(PAGE_SIZE);
    let mut hosts: BTreeMap<String, Labels> = BTreeMap::new();
    for _ in 0..PAGES_MAX {
        let Some(page) = reader.read("Nodes", reader.nodes().list(&params)).await else {
            return (!hosts.is_empty()).then_some(hosts);
        };
        for node in page.items.iter().filter(|node| rules::accepts(node, scheduling)) {
            let zone = node.labels().get(LABEL_ZONE);
            if hosts.values().filter(|other| other.get(LABEL_ZONE) == zone).count() < HOSTS_PER_ZONE
            {
                hosts.insert(node.name_any(), node.labels().clone());
            }
        }
        params.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
        if params.continue_token.is_none() {
            break;
        }
    }
    Some(hosts)
}

/// Whether the scheduler blames the volume. Its wording depends on the Kubernetes version.
fn has_volume_conflict(pod: &Pod) -> bool {
    let conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let unscheduled = conditions.filter(|c| c.type_ == "PodScheduled" && c.status == "False");
    unscheduled.filter_map(|c| c.message.as_deref()).any(|message| {
        message.contains("volume node affinity conflict")
            || message.contains("PersistentVolume's node affinity")
    })
}
