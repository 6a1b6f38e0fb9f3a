//! The observe stage: collects the facts about one cluster in one pass.
//!
//! Most objects come from the watch caches. Secrets and Kubernetes nodes are read by name
//! (`kube.rs`). All Holdfast nodes are queried concurrently (`nodes.rs`).
//!
//! [`ClusterHistory`] holds what must outlive a pass, such as how long a node has been silent. It
//! is empty after a restart of the operator, so losing it may only delay an action, never allow
//! one.

mod add_ons;
mod backup;
pub(crate) mod connection;
mod gateway;
mod gateway_metrics;
mod history;
mod kube;
mod limit_range;
mod nodes;
mod obstacles;
mod ownership;
mod placement;
mod references;
mod resources;
mod set_state;
mod triage;
pub(crate) mod users;

pub(crate) use history::ClusterHistory;
pub(crate) use nodes::endpoint;
pub(crate) use ownership::taken_names;
pub(crate) use triage::is_urgent;

use std::sync::Arc;

use ::kube::ResourceExt;

use crate::api::{Carried, FINALIZER, RedisCluster, SecretKey, SecretPurpose};
use crate::facts::{NodeView, Observed, PodFact, VersionRecord};
use crate::runtime::cache::ClusterKey;
use crate::runtime::{OperatorContext, now_ms};
use crate::validate::StandbySettings;

/// How long after a node stops responding a failover may be in progress.
const FAILOVER_WINDOW_MS: u64 = 5000;

/// The result of one observation.
pub(crate) struct Observation {
    /// Which cluster.
    pub key: ClusterKey,
    /// The object, with its spec and its last status.
    pub object: Arc<RedisCluster>,
    /// The facts.
    pub observed: Observed,
    /// Password of the nodes' control ports; `None` until its Secret is there.
    pub control_password: Option<String>,
}

impl Observation {
    /// The highest fencing token that a node has seen.
    pub(crate) fn highest_token(&self) -> u64 {
        let states = self.observed.pods.iter().filter_map(|pod| pod.view.state());
        states.map(|state| state.fence_token).max().unwrap_or(0)
    }

    /// Nodes that did not answer.
    pub(crate) fn silent_nodes(&self) -> i64 {
        let silent = |pod: &&PodFact| matches!(pod.view, NodeView::Silent { .. });
        i64::try_from(self.observed.pods.iter().filter(silent).count()).unwrap_or(i64::MAX)
    }
}

/// Why there is nothing to plan on.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ObserveError {
    /// An API request failed.
    #[error("failed to read {what}: {source}")]
    Api {
        /// What was asked for.
        what: String,
        /// What the API server or the connection said.
        #[source]
        source: Box<::kube::Error>,
    },
    /// The API server did not answer.
    #[error("failed to read {what}: timed out")]
    Deadline {
        /// What was asked for.
        what: String,
    },
}

fn is_just_silent(pod: &PodFact) -> bool {
    matches!(pod.view, NodeView::Silent { for_ms: ..FAILOVER_WINDOW_MS })
}

fn fill_in_zones(observed: &mut Observed, history: &ClusterHistory) {
    let pods = observed.pods.iter_mut().chain(&mut observed.arbiters);
    for pod in pods.filter(|pod| pod.zone.is_empty()) {
        pod.zone = history.zones.get(&pod.machine).cloned().unwrap_or_default();
    }
}

async fn add_obstacles(
    ctx: &OperatorContext,
    key: &ClusterKey,
    history: &mut ClusterHistory,
    observed: &mut Observed,
    may_read: bool,
) {
    let stuck = obstacles::of_shards(ctx, key, observed);
    observed.obstacles = history.obstacles.refresh(ctx, key, stuck, may_read).await;
    let stuck = obstacles::of_arbiters(ctx, key, observed);
    observed.arbiter_obstacle =
        history.arbiter_obstacles.refresh(ctx, key, stuck, may_read).await.pop();
}

/// Observes everything that belongs to a cluster. `None` if the RedisCluster does not exist.
///
/// # Errors
/// When an API request fails. A silent node is a fact, not an error.
pub(crate) async fn observe(
    ctx: &OperatorContext,
    key: &ClusterKey,
    history: &mut ClusterHistory,
) -> Result<Option<Observation>, ObserveError> {
    let Some(object) = ctx.shelves.clusters.get(key, &key.name) else { return Ok(None) };
    history.belong_to(object.uid().unwrap_or_default());
    let deleted_at = object.metadata.deletion_timestamp.as_ref();
    let all_pods = ctx.shelves.pods.of(key);
    let mut observed = Observed {
        at_ms: now_ms(),
        created_at_ms: kube::created_at_ms(&*object),
        carried: Carried::from_status(object.status.as_ref()),
        versions: VersionRecord::of(object.status.as_ref()),
        deleting: deleted_at.is_some(),
        deleting_for_ms: deleted_at.map_or(0, |at| now_ms() - at.0.as_millisecond()),
        has_finalizer: object.finalizers().iter().any(|f| f == FINALIZER),
        is_openshift: ctx.is_openshift,
        stateful_sets: kube::stateful_sets(&ctx.shelves, key, &object),
        pods: kube::pods(&all_pods, key),
        arbiters: kube::arbiters(&all_pods, key),
        pod_resources: resources::of_pods(all_pods),
        volumes: kube::volumes(&ctx.shelves, key),
        objects: kube::objects(&ctx.shelves, key, &object),
        ..Observed::default()
    };
    observed.outdate_edited_pods();
    if ctx.shelves.take_written(key) {
        history.outdate_unwatched();
    }
    observed.has_limit_range = Box::pin(limit_range::limits_memory(ctx, key, &object)).await?;
    let passwords = kube::secrets(ctx, key, &object, history).await?;
    let control_password = passwords.of(SecretPurpose::Internal).map(references::control_password);
    for made in SecretPurpose::ALL {
        let digest = passwords.of(made).and_then(|text| references::digest(text.as_bytes()));
        let reference = SecretKey { name: made.secret_name(&key.name), key: made.key().to_owned() };
        observed.passwords.extend(digest.map(|digest| (reference, digest)));
    }
    observed.objects.extend(passwords.facts);
    references::observe(ctx, key, &object, history, &mut observed).await?;
    connection::observe(ctx, key, &object, history, &mut observed).await?;
    if let Some(password) = &control_password {
        nodes::ask_all(ctx, key, &mut observed, password, history).await;
    }
    observed.certificate = references::certificate(key, &object.spec, history, &observed);
    // Reads that can wait must not delay a failover, or a change of roles.
    let is_failing = observed.pods.iter().any(is_just_silent);
    let has_time = !is_failing && !StandbySettings::of(&object).is_switching(observed.at_ms);
    add_obstacles(ctx, key, history, &mut observed, has_time).await;
    if has_time {
        history.add_ons.refresh(ctx, key, &object).await;
        kube::learn_zones(ctx, &observed, history).await;
    }
    fill_in_zones(&mut observed, history);
    gateway::observe(ctx, key, &object, history, &mut observed, has_time).await;
    let gateways = history.gateway_metrics.read(ctx, key, has_time).await;
    history.client_events.extend(history.closed_clients.events(&observed, &gateways));
    observed.objects.extend_from_slice(&history.add_ons.facts);
    observed.objects.sort_by(|a, b| (a.kind, &a.name).cmp(&(b.kind, &b.name)));
    let ended = kube::ended_pods(&ctx.shelves, key);
    history.digest(&mut observed, ended);
    observed.machines = kube::kube_nodes(ctx, &observed).await;
    history.placement.observe(ctx, key, &object, &mut observed, has_time).await;
    let mut all = Observation { key: key.clone(), object, observed, control_password };
    all.observed.backups = history.backups.observe(ctx, &mut all, has_time).await;
    history.standby.observe_standby(ctx, &mut all, has_time, is_failing).await;
    all.observed.users = Box::pin(users::observe(ctx, &all, has_time)).await;
    Ok(Some(all))
}
