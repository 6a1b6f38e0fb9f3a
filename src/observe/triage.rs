//! Judges, without a request to the API server, whether clients wait for a cluster's reconcile.
//!
//! The answer only decides which reconcile comes first, so a wrong one costs nothing but time.

use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::slot::SLOTS;
use holdfast_wire::state::BootState;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::{ClusterHistory, kube, nodes, references};
use crate::api::{SecretPurpose, StandbyStage};
use crate::internal::facts::PodFact;
use crate::internal::validate::StandbySettings;
use crate::runtime::cache::ClusterKey;
use crate::runtime::{OperatorContext, now_ms};

/// A container that has exited within this time may have done so while no operator was the leader.
const RECENT_MS: i64 = 300_000;

/// Whether the cluster may need a failover, a new role label or a standby's change of roles.
pub(crate) async fn is_urgent(
    ctx: &OperatorContext,
    key: &ClusterKey,
    history: &ClusterHistory,
) -> bool {
    let Some(object) = ctx.shelves.clusters.get(key, &key.name) else { return false };
    let status = object.status.as_ref().filter(|it| it.formed && it.phase != "Creating");
    let Some(status) = status.filter(|_| !object.spec.hibernate) else { return false };
    let standby = StandbySettings::of(&object);
    let may_be_promoted = standby.stage() != StandbyStage::Primary
        && object.metadata.generation != Some(status.observed_generation);
    if status.slots.ok < SLOTS.into() || may_be_promoted || standby.is_switching(now_ms()) {
        return true;
    }
    let mut pods = kube::pods(&ctx.shelves.pods.of(key), key);
    let is_up = |pod: &PodFact| pod.ready && !pod.deleting;
    let all_seem_up = pods.iter().all(is_up);
    pods.retain(|pod| pod.role_label == "primary");
    if pods.len() < status.ready_shards as usize || !pods.iter().all(is_up) {
        return true;
    }
    for pod in &pods {
        let serves = serves(ctx, key, pod, control_password(history), all_seem_up);
        if timeout(nodes::SILENT_NODE_TIMEOUT, serves).await != Ok(true) {
            return true;
        }
    }
    false
}

fn control_password(history: &ClusterHistory) -> Option<String> {
    let secret = history.secret(SecretPurpose::Internal, Duration::MAX)?;
    let value = secret.data?.remove(SecretPurpose::Internal.key())?;
    String::from_utf8(value.0).ok().map(references::control_password)
}

/// Whether a primary still serves, and has seen no failure that the Services have yet to follow.
async fn serves(
    ctx: &OperatorContext,
    key: &ClusterKey,
    pod: &PodFact,
    password: Option<String>,
    all_seem_up: bool,
) -> bool {
    let Some(at) = nodes::endpoint(key, pod) else { return false };
    let Some(password) = password else {
        // A new leader has read no Secret yet.
        return pod.container.ended.iter().all(|end| now_ms() - end.finished_at_ms > RECENT_MS)
            && TcpStream::connect((at.address, at.port)).await.is_ok();
    };
    // In a task of its own, because an abandoned request would close the connection.
    let links = Arc::clone(&ctx.links);
    let answer = tokio::spawn(async move { nodes::ask(&links, &at, &password).await });
    let Ok(Ok((state, _))) = answer.await else { return false };
    state.boot == BootState::Ready
        && state.cluster_ok
        && state.primary_id.is_empty()
        && !(all_seem_up && state.peers.iter().any(|peer| peer.fail))
}
