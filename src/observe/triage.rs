//! Judges, without a request to the API server, whether clients wait for a cluster's reconcile.
//!
//! The answer only decides which reconcile comes first, so a wrong one costs nothing but time.

use std::sync::Arc;
use std::time::Duration;

use ::kube::ResourceExt;
use holdfast_wire::slot::SLOTS;
use holdfast_wire::state::{BootState, ClientMode};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::{ClusterHistory, kube, nodes, references};
use crate::api::{ANNOTATION_CUTOVER, BootstrapStage, SecretPurpose, StandbyStage};
use crate::facts::PodFact;
use crate::runtime::cache::ClusterKey;
use crate::runtime::{OperatorContext, now_ms};
use crate::validate::{StandbySettings, bootstrap_stage};

/// Generous, because a busy operator must not take every cluster for urgent.
const TIMEOUT: Duration = Duration::from_millis(500);

/// A container that has exited within this time may have done so while no operator was the leader.
/// A cluster counts as new for as long.
const RECENT_MS: i64 = 300_000;

/// Whether the cluster may need a failover, a new role label, a cutover or a change of roles.
pub(crate) async fn is_urgent(
    ctx: &OperatorContext,
    key: &ClusterKey,
    history: &ClusterHistory,
) -> bool {
    let Some(object) = ctx.shelves.clusters.get(key, &key.name) else { return false };
    let cutover = object.annotations().get(ANNOTATION_CUTOVER).filter(|it| !it.is_empty());
    if cutover.is_some() && bootstrap_stage(&object) != BootstrapStage::Completed {
        return true;
    }
    // A cluster that never becomes Ready may serve all the same.
    let is_new =
        object.creation_timestamp().is_some_and(|at| now_ms() - at.0.as_millisecond() < RECENT_MS);
    let status =
        object.status.as_ref().filter(|it| it.formed && !(is_new && it.phase == "Creating"));
    let Some(status) = status.filter(|_| !object.spec.hibernate) else { return false };
    let standby = StandbySettings::of(&object);
    let may_be_promoted = standby.stage() != StandbyStage::Primary
        && object.metadata.generation != Some(status.observed_generation);
    if status.slots.ok < SLOTS.into() || may_be_promoted || standby.is_switching(now_ms()) {
        return true;
    }
    let mut pods = kube::pods(&ctx.shelves.pods.of(key), key);
    let is_up = |pod: &PodFact| pod.ready && !pod.deleting;
    let may_reroute = pods.iter().all(is_up) && !is_rerouted(ctx, key);
    pods.retain(|pod| pod.role_label == "primary" && is_up(pod));
    // A failed pod keeps its label beside its successor.
    let shards: Vec<_> = pods.chunk_by(|one, other| one.shard == other.shard).collect();
    if shards.len() < status.ready_shards as usize {
        return true;
    }
    for labelled in shards {
        let mut answers = Vec::new();
        for pod in labelled {
            let serves = serves(ctx, key, pod, control_password(history), may_reroute);
            answers.extend(timeout(TIMEOUT, serves).await.ok().flatten());
        }
        if answers != [true] {
            return true;
        }
    }
    false
}

/// Whether the client Service already selects a single pod, because another one has failed.
fn is_rerouted(ctx: &OperatorContext, key: &ClusterKey) -> bool {
    let service = ctx.shelves.services.get(key, &key.name);
    let selector = service.as_ref().and_then(|service| service.spec.as_ref()?.selector.as_ref());
    selector.is_some_and(|labels| labels.contains_key("statefulset.kubernetes.io/pod-name"))
}

fn control_password(history: &ClusterHistory) -> Option<String> {
    let secret = history.secret(SecretPurpose::Internal, Duration::MAX)?;
    let value = secret.data?.remove(SecretPurpose::Internal.key())?;
    String::from_utf8(value.0).ok().map(references::control_password)
}

/// Whether a primary still serves, and has seen no failure that the Services have yet to follow.
/// `None` if it is silent.
async fn serves(
    ctx: &OperatorContext,
    key: &ClusterKey,
    pod: &PodFact,
    password: Option<String>,
    may_reroute: bool,
) -> Option<bool> {
    let at = nodes::endpoint(key, pod)?;
    let Some(password) = password else {
        // A new leader has read no Secret yet.
        TcpStream::connect((at.address, at.port)).await.ok()?;
        return Some(pod.container.ended.iter().all(|it| now_ms() - it.finished_at_ms > RECENT_MS));
    };
    // In a task of its own, because an abandoned request would close the connection.
    let links = Arc::clone(&ctx.links);
    let answer = tokio::spawn(async move { nodes::ask(&links, &at, &password, false).await });
    let state = answer.await.ok()?.ok()?;
    let must_reroute = may_reroute
        && state.mode != ClientMode::Cluster
        && state.peers.iter().any(|peer| peer.fail);
    let is_primary = state.boot == BootState::Ready && state.primary_id.is_empty();
    Some(is_primary && state.cluster_ok && !must_reroute)
}
