//! Caches of the clusters' Kubernetes objects, kept current by watches.
//!
//! ```text
//!   watch of a kind ──event──> cache (cluster -> name -> object) ──> wake the cluster's task
//! ```
//!
//! Reconciling an idle cluster therefore lists nothing, and a change triggers a reconcile as soon
//! as its event arrives. A cache may lag, so every deletion names a uid and fails if the object has
//! been replaced. After a broken watch, the new list replaces a cache atomically. Secrets are not
//! watched: `observe/kube.rs` reads them by name.

pub(crate) mod entry;
mod parse;
mod users;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::StreamExt;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Service, ServiceAccount};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{ApiResource, DynamicObject};
use kube::runtime::watcher::{self, Event};
use kube::runtime::{WatchStreamExt, watcher as watch_stream};
use kube::{Api, Client, Resource, ResourceExt};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::watch;

use crate::api::{LABEL_CLUSTER, RedisBackup, RedisCluster};
use crate::validate::InvalidSpec;
use entry::{Cacheable, Entry, version_of};

/// The released log target, which `--log-level` filters may name.
const LOG: &str = "holdfast::observe::watch";

/// Which cluster: namespace and name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ClusterKey {
    /// Its namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
}

/// The objects of one kind, by cluster and name.
pub(crate) struct Cache<K> {
    held: Mutex<Contents<K>>,
}

/// Entries are shared, so that they are unpacked without the lock.
type ByName<K> = BTreeMap<String, Arc<Entry<K>>>;

struct Contents<K> {
    current: BTreeMap<ClusterKey, ByName<K>>,
    /// The list that is being received; it replaces `current` when it is complete.
    incoming: BTreeMap<ClusterKey, ByName<K>>,
    /// The resource version of the last deletion that each watch has reported, by namespace.
    deleted: BTreeMap<Option<String>, u64>,
}

impl<K> Default for Cache<K> {
    fn default() -> Self {
        let held = Contents {
            current: BTreeMap::new(),
            incoming: BTreeMap::new(),
            deleted: BTreeMap::new(),
        };
        Self { held: Mutex::new(held) }
    }
}

impl<K: Cacheable> Cache<K> {
    /// All objects of a cluster, ordered by name.
    pub(crate) fn of(&self, cluster: &ClusterKey) -> Vec<Arc<K>> {
        let entries: Vec<_> = self
            .lock()
            .current
            .get(cluster)
            .into_iter()
            .flat_map(BTreeMap::values)
            .cloned()
            .collect();
        entries.iter().filter_map(|entry| entry.object()).collect()
    }

    /// One object of a cluster.
    pub(crate) fn get(&self, cluster: &ClusterKey, name: &str) -> Option<Arc<K>> {
        let entry = Arc::clone(self.lock().current.get(cluster)?.get(name)?);
        entry.object()
    }

    pub(crate) fn count(&self, cluster: &ClusterKey) -> usize {
        self.lock().current.get(cluster).map_or(0, BTreeMap::len)
    }

    /// Clusters that have an object here.
    pub(crate) fn clusters(&self) -> Vec<ClusterKey> {
        self.lock().current.keys().cloned().collect()
    }

    /// Caches an object from an API response, unless the watch has reported a later deletion. That
    /// deletion may be this object's, and would not be reported again.
    pub(crate) fn put(&self, cluster: &ClusterKey, object: K) {
        let mut held = self.lock();
        let deleted =
            held.deleted.get(&Some(cluster.namespace.clone())).or(held.deleted.get(&None));
        if deleted.zip(version_of(&object)).is_none_or(|(deleted, answered)| *deleted < answered) {
            keep_newer(held.current.entry(cluster.clone()).or_default(), object);
        }
    }

    /// Applies an event from the watch of one namespace, or of all, and returns the clusters that
    /// it affects.
    fn take_in(
        &self,
        event: Event<K>,
        namespace: Option<&str>,
        key_of: impl Fn(&K) -> Option<ClusterKey>,
    ) -> Vec<ClusterKey> {
        let is_watched = |key: &ClusterKey| namespace.is_none_or(|name| name == key.namespace);
        let mut held = self.lock();
        match event {
            Event::Apply(object) => {
                let Some(key) = key_of(&object) else { return Vec::new() };
                let is_news = keep_newer(held.current.entry(key.clone()).or_default(), object);
                if is_news { vec![key] } else { Vec::new() }
            }
            Event::Delete(object) => {
                held.deleted.extend(version_of(&object).map(|at| (namespace.map(Into::into), at)));
                let Some(key) = key_of(&object) else { return Vec::new() };
                if let Some(by_name) = held.current.get_mut(&key) {
                    by_name.remove(&object.name_any());
                    if by_name.is_empty() {
                        held.current.remove(&key);
                    }
                }
                vec![key]
            }
            Event::Init => {
                // Versions go back when etcd is restored.
                held.deleted.remove(&namespace.map(Into::into));
                held.incoming.retain(|key, _| !is_watched(key));
                Vec::new()
            }
            Event::InitApply(object) => {
                if let Some(key) = key_of(&object) {
                    let name = object.name_any();
                    held.incoming.entry(key).or_default().insert(name, Entry::new(object).into());
                }
                Vec::new()
            }
            Event::InitDone => {
                let Contents { current, incoming, .. } = &mut *held;
                let before = current.extract_if(.., |key, _| is_watched(key));
                let mut keys: BTreeSet<_> = before.map(|(key, _)| key).collect();
                for (key, listed) in incoming.extract_if(.., |key, _| is_watched(key)) {
                    keys.insert(key.clone());
                    current.insert(key, listed);
                }
                keys.into_iter().collect()
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Contents<K>> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Stores the object and returns true, unless the cache already has this version or a newer one. An
/// event may be older than a response that we cached ourselves, or be its echo.
fn keep_newer<K: Cacheable>(by_name: &mut ByName<K>, object: K) -> bool {
    let name = object.name_any();
    let is_known = by_name.get(&name).is_some_and(|kept| kept.is_as_new_as(&object));
    if !is_known {
        by_name.insert(name, Entry::new(object).into());
    }
    !is_known
}

/// Everything that is watched.
#[derive(Default)]
pub(crate) struct Caches {
    /// The RedisClusters.
    pub clusters: Cache<RedisCluster>,
    /// The RedisClusters that cannot be parsed, with the field at fault.
    faults: Mutex<BTreeMap<ClusterKey, InvalidSpec>>,
    /// RedisBackups, by the cluster that they name.
    pub backups: Cache<RedisBackup>,
    pub(crate) users: users::UserCache,
    /// StatefulSets of clusters.
    pub stateful_sets: Cache<StatefulSet>,
    /// Deployments of gateways.
    pub(crate) deployments: Cache<Deployment>,
    /// Pods of clusters.
    pub pods: Cache<Pod>,
    /// The last that was known of pods that are gone, by cluster and uid.
    pub ended_pods: Mutex<BTreeMap<ClusterKey, Vec<Arc<Pod>>>>,
    /// Services of clusters.
    pub services: Cache<Service>,
    /// ConfigMaps of clusters.
    pub config_maps: Cache<ConfigMap>,
    /// ServiceAccounts of clusters.
    pub accounts: Cache<ServiceAccount>,
    /// NetworkPolicies of clusters.
    pub network_policies: Cache<NetworkPolicy>,
    /// PodDisruptionBudgets of clusters.
    pub budgets: Cache<PodDisruptionBudget>,
    /// Volume claims of clusters.
    pub volumes: Cache<PersistentVolumeClaim>,
    /// Clusters with an unwatched object that was written since it was last read.
    written: Mutex<BTreeSet<ClusterKey>>,
}

/// The page size of a list. All objects of a page are in memory at once, unstripped.
const LIST_PAGE: u32 = 25;

/// Seconds after which the API server ends a watch, which then resumes where it was. On a quiet
/// cluster that end is the only sign that the connection is alive.
pub(crate) const WATCH_SECONDS: u32 = 20;

fn watch_config() -> watcher::Config {
    watcher::Config::default().page_size(LIST_PAGE).timeout(WATCH_SECONDS)
}

/// Pods that are gone and still remembered, per cluster.
const ENDED_PODS_MAX: usize = 64;

impl Caches {
    /// The field that keeps a RedisCluster from being parsed. Its cached spec is a placeholder.
    pub(crate) fn fault_of(&self, key: &ClusterKey) -> Option<InvalidSpec> {
        self.faults.lock().unwrap_or_else(PoisonError::into_inner).get(key).cloned()
    }

    fn note_fault(&self, key: ClusterKey, fault: Option<InvalidSpec>) {
        let mut faults = self.faults.lock().unwrap_or_else(PoisonError::into_inner);
        match fault {
            Some(fault) => faults.insert(key, fault),
            None => faults.remove(&key),
        };
    }

    fn remember_ended(&self, key: &ClusterKey, pod: Pod) {
        let mut ended = self.ended_pods.lock().unwrap_or_else(PoisonError::into_inner);
        let pods = ended.entry(key.clone()).or_default();
        pods.push(Arc::new(pod));
        let surplus = pods.len().saturating_sub(ENDED_PODS_MAX);
        pods.drain(..surplus);
    }

    /// Records that the operator has written an unwatched object of this cluster.
    pub(crate) fn note_written(&self, key: &ClusterKey) {
        let mut written = self.written.lock().unwrap_or_else(PoisonError::into_inner);
        written.insert(key.clone());
    }

    /// Whether such a write was recorded since the last call.
    pub(crate) fn take_written(&self, key: &ClusterKey) -> bool {
        self.written.lock().unwrap_or_else(PoisonError::into_inner).remove(key)
    }

    /// Takes the pods of a cluster that have gone since this was last asked.
    pub(crate) fn take_ended(&self, key: &ClusterKey) -> Vec<Arc<Pod>> {
        let mut ended = self.ended_pods.lock().unwrap_or_else(PoisonError::into_inner);
        ended.remove(key).unwrap_or_default()
    }
}

/// How long to wait for an optional initial list.
const FIRST_LIST_DEADLINE: Duration = Duration::from_secs(3);

/// Signals that the initial lists of one namespace, or of all, are complete.
#[derive(Clone)]
pub(crate) struct FirstLists {
    namespace: Option<String>,
    /// The lists that must be complete before any reconcile.
    needed: Vec<watch::Receiver<bool>>,
    /// Optional lists, awaited only briefly. An older chart's Role may forbid them, and clusters
    /// are reconciled anyway.
    welcome: Vec<watch::Receiver<bool>>,
}

impl FirstLists {
    /// Whether these lists include the objects of this cluster.
    pub(crate) fn cover(&self, key: &ClusterKey) -> bool {
        self.namespace.as_ref().is_none_or(|namespace| *namespace == key.namespace)
    }

    /// Waits until the lists are complete. Never returns if a required watch ends first.
    pub(crate) async fn complete(self) {
        for mut list in self.needed {
            if list.wait_for(|complete| *complete).await.is_err() {
                std::future::pending::<()>().await;
            }
        }
        for mut list in self.welcome {
            // A missing permission is reported when the operator tries to use it.
            drop(
                tokio::time::timeout(FIRST_LIST_DEADLINE, list.wait_for(|complete| *complete))
                    .await,
            );
        }
    }
}

/// Starts all watches of one namespace, or of all. They end when the tasks in `tasks` are dropped.
pub(crate) fn start(
    client: &Client,
    namespace: Option<&str>,
    caches: &Arc<Caches>,
    wake: &UnboundedSender<ClusterKey>,
    tasks: &mut tokio::task::JoinSet<()>,
) -> FirstLists {
    let watching = Watching { client, namespace, caches, wake };
    let needed = vec![
        watching.clusters(tasks),
        watching.objects(tasks, |s| &s.stateful_sets),
        watching.objects_then(tasks, |s| &s.pods, |s, key, pod| s.remember_ended(key, pod)),
        watching.objects(tasks, |s| &s.services),
        watching.objects(tasks, |s| &s.config_maps),
        watching.objects(tasks, |s| &s.accounts),
        watching.objects(tasks, |s| &s.budgets),
        watching.objects(tasks, |s| &s.volumes),
    ];
    // Nothing waits for these lists, because their CRDs may not be installed.
    drop(watching.objects(tasks, |s| &s.backups));
    caches.users.follow(namespace, watching.objects(tasks, |s| &s.users.objects));
    let welcome = vec![
        watching.objects(tasks, |s| &s.network_policies),
        watching.objects(tasks, |s| &s.deployments),
    ];
    FirstLists { namespace: namespace.map(str::to_owned), needed, welcome }
}

struct Watching<'a> {
    client: &'a Client,
    namespace: Option<&'a str>,
    caches: &'a Arc<Caches>,
    wake: &'a UnboundedSender<ClusterKey>,
}

impl Watching<'_> {
    fn api<K>(&self) -> Api<K>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>,
    {
        match self.namespace {
            Some(namespace) => Api::namespaced(self.client.clone(), namespace),
            None => Api::all(self.client.clone()),
        }
    }

    fn objects<K>(
        &self,
        tasks: &mut tokio::task::JoinSet<()>,
        cache: fn(&Caches) -> &Cache<K>,
    ) -> watch::Receiver<bool>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>,
        K: Cacheable + Clone + Debug + Send + Sync + 'static,
    {
        self.objects_then(tasks, cache, |_, _, _| ())
    }

    /// Watches a kind whose objects name their cluster.
    fn objects_then<K>(
        &self,
        tasks: &mut tokio::task::JoinSet<()>,
        cache: fn(&Caches) -> &Cache<K>,
        when_gone: fn(&Caches, &ClusterKey, K),
    ) -> watch::Receiver<bool>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>,
        K: Cacheable + Clone + Debug + Send + Sync + 'static,
    {
        let (complete, is_complete) = watch::channel(false);
        let (caches, wake) = (Arc::clone(self.caches), self.wake.clone());
        let config =
            if K::IS_LABELLED { watch_config().labels(LABEL_CLUSTER) } else { watch_config() };
        let api = self.api::<K>();
        let namespace = self.namespace.map(str::to_owned);
        tasks.spawn(async move {
            let mut events = watch_stream(api, config).default_backoff().boxed();
            while let Some(event) = events.next().await {
                let event = match event {
                    Ok(event) => event,
                    Err(e) => {
                        let kind = K::kind(&());
                        tracing::warn!(
                            target: LOG, %kind, error = %e,
                            "A watch failed; restarting it."
                        );
                        continue;
                    }
                };
                if let Event::Delete(object) = &event
                    && let Some(key) = by_label(object)
                {
                    when_gone(&caches, &key, object.clone());
                }
                let listed = matches!(event, Event::InitDone);
                let changed = cache(&caches).take_in(event, namespace.as_deref(), by_label);
                if listed {
                    complete.send_replace(true);
                }
                for key in changed {
                    // The receiver is gone only when the operator ends.
                    let _ = wake.send(key);
                }
            }
        });
        is_complete
    }

    /// Watches RedisClusters. An object that cannot be read must not hide the others.
    fn clusters(&self, tasks: &mut tokio::task::JoinSet<()>) -> watch::Receiver<bool> {
        let (complete, is_complete) = watch::channel(false);
        let (caches, wake) = (Arc::clone(self.caches), self.wake.clone());
        let resource = ApiResource::erase::<RedisCluster>(&());
        let api: Api<DynamicObject> = match self.namespace {
            Some(namespace) => Api::namespaced_with(self.client.clone(), namespace, &resource),
            None => Api::all_with(self.client.clone(), &resource),
        };
        let namespace = self.namespace.map(str::to_owned);
        tasks.spawn(async move {
            let mut events = watch_stream(api, watch_config()).default_backoff().boxed();
            while let Some(event) = events.next().await {
                let event = match event {
                    Ok(event) => event,
                    Err(e) => {
                        tracing::warn!(target: LOG,
                            kind = "RedisCluster",
                            error = %e,
                            "A watch failed; restarting it."
                        );
                        continue;
                    }
                };
                let Some(event) = readable(event, &caches) else { continue };
                let listed = matches!(event, Event::InitDone);
                for key in caches.clusters.take_in(event, namespace.as_deref(), by_name) {
                    // The receiver is gone only when the operator ends.
                    let _ = wake.send(key);
                }
                if listed {
                    complete.send_replace(true);
                }
            }
        });
        is_complete
    }
}

fn readable(event: Event<DynamicObject>, caches: &Caches) -> Option<Event<RedisCluster>> {
    let keep = |raw: DynamicObject| {
        let name = raw.name_any();
        let reading = match parse::read(raw) {
            Ok(reading) => reading,
            Err(error) => {
                tracing::warn!(
                    target: LOG, name, error = error.to_string(),
                    "Failed to parse a RedisCluster; skipping it."
                );
                return None;
            }
        };
        let object = reading.object;
        caches.note_fault(by_name(&object)?, reading.fault);
        Some(object)
    };
    Some(match event {
        Event::Apply(raw) => Event::Apply(keep(raw)?),
        Event::InitApply(raw) => Event::InitApply(keep(raw)?),
        Event::Delete(raw) => {
            let object = keep(raw)?;
            caches.note_fault(by_name(&object)?, None);
            Event::Delete(object)
        }
        Event::Init => Event::Init,
        Event::InitDone => Event::InitDone,
    })
}

fn by_label<K: Cacheable>(object: &K) -> Option<ClusterKey> {
    let name = object.cluster_name()?.clone();
    Some(ClusterKey { namespace: object.namespace()?, name })
}

fn by_name(object: &RedisCluster) -> Option<ClusterKey> {
    Some(ClusterKey { namespace: object.namespace()?, name: object.name_any() })
}

#[cfg(test)]
mod tests;
