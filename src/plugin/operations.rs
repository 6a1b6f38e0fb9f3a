//! The subcommands that change a cluster. Each edits the object and follows the operator's
//! progress.

use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::status::in_one_line;
use super::{PluginError, Session, api_error};
use crate::api::{
    ANNOTATION_APPROVED, ANNOTATION_FAILOVER, ANNOTATION_FENCED, ANNOTATION_REBALANCE,
    ANNOTATION_RESTART, PrimaryUpdate, RedisCluster, RedisClusterStatus,
};
use crate::resources::parse_pod_name;
use crate::runtime::terminal::Printer;
use crate::validate::{chosen_primaries, fenced_pods};

/// Time between two reads of the object.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// If the status does not change for this long after a request, the operator is probably down.
pub(super) const FIRST_STATUS_TIMEOUT: Duration = Duration::from_secs(30);

/// Attempts of an edit that conflicts with another write; the operator writes as well.
const EDITS: usize = 8;

/// How long a cluster must stay blocked to count. It may be so briefly while a pod is replaced.
pub(super) const BLOCKED_FOR: Duration = Duration::from_secs(10);

/// Makes a pod the primary of its shard.
pub(super) async fn failover(
    session: &Session,
    name: &str,
    pod: &str,
    timeout: Duration,
) -> Result<(), PluginError> {
    let cluster = session.cluster(name).await?;
    let status = cluster.status.clone().unwrap_or_default();
    if is_primary(&status, pod) {
        session.say(format!("{pod} is already the primary of its shard."));
        return Ok(());
    }
    let replicas = status.shard_status.iter().flat_map(|shard| &shard.replicas);
    let known: Vec<&str> = replicas.map(|replica| replica.pod.as_str()).collect();
    // The status lists only the first 100 shards.
    let is_cut = status.shard_status.len() < usize::from(cluster.spec.shards);
    if !known.contains(&pod) && !is_cut {
        let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
        let why = format!("{pod} is not a replica of {name}; its replicas are: {known}");
        return Err(PluginError::Refused(why));
    }
    annotate(session, name, ANNOTATION_FAILOVER, pod).await?;
    let wanted = format!("{pod} is the primary of its shard");
    follow(session, name, timeout, &wanted, |cluster, status| has_taken_over(cluster, status, pod))
        .await
}

/// If the status is truncated and omits the pod, relies on the operator's record of the choice.
fn has_taken_over(cluster: &RedisCluster, status: &RedisClusterStatus, pod: &str) -> bool {
    let mut replicas = status.shard_status.iter().flat_map(|shard| &shard.replicas);
    let is_chosen = chosen_primaries(cluster).contains(pod);
    !cluster.annotations().contains_key(ANNOTATION_FAILOVER)
        && (is_primary(status, pod) || is_chosen && replicas.all(|replica| replica.pod != pod))
}

fn is_primary(status: &RedisClusterStatus, pod: &str) -> bool {
    status.shard_status.iter().any(|shard| shard.primary == pod)
}

/// Replaces every pod, one at a time.
pub(super) async fn restart(
    session: &Session,
    name: &str,
    timeout: Duration,
) -> Result<(), PluginError> {
    let before = session.cluster(name).await?.status.unwrap_or_default().target_revision;
    annotate(session, name, ANNOTATION_RESTART, &Timestamp::now().to_string()).await?;
    follow(session, name, timeout, "all pods were restarted", |_, status| {
        // The revisions are those of the data pods. The arbiters restart after them.
        let is_pending = status.conditions.iter().any(|one| one.reason == "ArbitersPending");
        status.target_revision != before
            && is_uniform(status)
            && status.phase != "Updating"
            && !is_pending
    })
    .await
}

/// Requests an even distribution of the slots.
pub(super) async fn rebalance(
    session: &Session,
    name: &str,
    timeout: Duration,
) -> Result<(), PluginError> {
    annotate(session, name, ANNOTATION_REBALANCE, &Timestamp::now().to_string()).await?;
    follow(session, name, timeout, "the slots are evenly distributed", |cluster, _| {
        !cluster.annotations().contains_key(ANNOTATION_REBALANCE)
    })
    .await
}

/// Approves the switchovers of the pending update.
pub(super) async fn approve(
    session: &Session,
    name: &str,
    timeout: Duration,
) -> Result<(), PluginError> {
    let cluster = session.cluster(name).await?;
    let status = cluster.status.clone().unwrap_or_default();
    if cluster.spec.update.primary != PrimaryUpdate::Supervised {
        let why = format!("updates of {name} need no approval (spec.update.primary)");
        return Err(PluginError::Refused(why));
    }
    if is_uniform(&status) {
        session.say(format!("All pods of {name} are up to date; there is nothing to approve."));
        return Ok(());
    }
    annotate(session, name, ANNOTATION_APPROVED, &status.target_revision).await?;
    follow(session, name, timeout, "all pods are up to date", |_, status| is_uniform(status)).await
}

fn is_uniform(status: &RedisClusterStatus) -> bool {
    !status.target_revision.is_empty() && status.current_revision == status.target_revision
}

/// Sets `spec.paused`.
pub(super) async fn pause(session: &Session, name: &str, paused: bool) -> Result<(), PluginError> {
    edit(session, name, json!({"spec": {"paused": paused}})).await?;
    if paused {
        session.say(format!(
            "{name} is paused. The operator applies no changes and repairs no failures until you \
             resume it."
        ));
    } else {
        session.say(format!("{name} is resumed."));
    }
    Ok(())
}

/// Sets `spec.hibernate`.
pub(super) async fn hibernate(
    session: &Session,
    name: &str,
    hibernate: bool,
    timeout: Duration,
) -> Result<(), PluginError> {
    edit(session, name, json!({"spec": {"hibernate": hibernate}})).await?;
    let phase = if hibernate { "Hibernated" } else { "Ready" };
    follow(session, name, timeout, &format!("{name} is {phase}"), |cluster, status| {
        status.phase == phase && cluster.metadata.generation == Some(status.observed_generation)
    })
    .await?;
    let conditions = session.cluster(name).await?.status.unwrap_or_default().conditions;
    for condition in conditions.iter().filter(|one| hibernate && one.reason == "ArchiveIncomplete")
    {
        session.say(format!("Warning: {}.", condition.message));
    }
    Ok(())
}

/// Fences or unfences a pod.
pub(super) async fn fence(
    session: &Session,
    name: &str,
    pod: &str,
    desired: bool,
) -> Result<(), PluginError> {
    let mut edits_left = EDITS;
    loop {
        let cluster = session.cluster(name).await?;
        edits_left -= 1;
        if let Some(patch) = fence_edit(&cluster, pod, desired)? {
            match edit(session, name, patch).await {
                Err(PluginError::Api { source, .. }) if edits_left > 0 && is_conflict(&source) => {
                    continue;
                }
                result => result?,
            }
        }
        if !desired {
            session.say(format!("{pod} is no longer fenced."));
        } else if cluster.status.is_some_and(|status| is_primary(&status, pod)) {
            session.say(format!("{pod} is fenced and will switch over when a replica is ready."));
        } else {
            session.say(format!(
                "{pod} is fenced and will not be replaced or removed until you unfence it."
            ));
        }
        return Ok(());
    }
}

fn is_conflict(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.code == 409)
}

/// The patch that fences or unfences a pod. `None` if nothing would change.
fn fence_edit(
    cluster: &RedisCluster,
    pod: &str,
    desired: bool,
) -> Result<Option<Value>, PluginError> {
    let name = cluster.name_any();
    let mut fenced = fenced_pods(cluster);
    let changes = if desired { fenced.insert(pod.to_owned()) } else { fenced.remove(pod) };
    if !changes {
        return Ok(None);
    }
    let is_there = |(shard, ordinal): (u16, u16)| {
        shard < cluster.spec.shards && ordinal <= u16::from(cluster.spec.replicas_per_shard)
    };
    if desired && !parse_pod_name(&name, pod).is_some_and(is_there) {
        return Err(PluginError::Refused(format!("{name} has no data pod {pod}")));
    }
    let value = (!fenced.is_empty()).then(|| json!(fenced).to_string());
    // Somebody else may fence another pod at the same time.
    let version = &cluster.metadata.resource_version;
    let annotations = json!({ANNOTATION_FENCED: value});
    Ok(Some(json!({"metadata": {"resourceVersion": version, "annotations": annotations}})))
}

pub(super) async fn annotate(
    session: &Session,
    name: &str,
    key: &str,
    value: &str,
) -> Result<(), PluginError> {
    edit(session, name, json!({"metadata": {"annotations": {key: value}}})).await
}

pub(super) async fn edit(session: &Session, name: &str, patch: Value) -> Result<(), PluginError> {
    let params = PatchParams {
        field_manager: Some("kubectl-holdfast".to_owned()),
        ..PatchParams::default()
    };
    let edited = session.clusters().patch(name, &params, &Patch::Merge(&patch)).await;
    edited.map(drop).map_err(api_error(format!("edit the RedisCluster {name}")))
}

/// Shows the operator's progress until `is_done`. A zero timeout returns immediately.
pub(super) async fn follow(
    session: &Session,
    name: &str,
    timeout: Duration,
    wanted: &str,
    is_done: impl Fn(&RedisCluster, &RedisClusterStatus) -> bool,
) -> Result<(), PluginError> {
    if timeout.is_zero() {
        session.say(format!("Requested. Run kubectl holdfast status {name} to see the progress."));
        return Ok(());
    }
    let (began, mut printer) = (Instant::now(), Printer::default());
    let before = session.cluster(name).await?.status.unwrap_or_default();
    let (mut has_begun, mut moved_at) = (false, Instant::now());
    loop {
        let cluster = session.cluster(name).await?;
        let status = cluster.status.clone().unwrap_or_default();
        if is_done(&cluster, &status) {
            printer.finish();
            session.say(format!("Done after {:.1} s: {wanted}.", began.elapsed().as_secs_f64()));
            return Ok(());
        }
        has_begun |= status != before;
        if !matches!(status.phase.as_str(), "Blocked" | "Paused" | "Invalid") {
            moved_at = Instant::now();
        }
        let why = if cluster.spec.paused {
            Some(format!("{name} is paused; the request will run after kubectl holdfast resume"))
        } else if has_begun && moved_at.elapsed() >= BLOCKED_FOR {
            Some(format!("the operation is blocked: {}", in_one_line(&status)))
        } else if !has_begun && began.elapsed() >= FIRST_STATUS_TIMEOUT {
            Some("the operator has not responded; check that it is running".to_owned())
        } else if began.elapsed() >= timeout {
            Some("timed out waiting; the operator continues in the background".to_owned())
        } else {
            None
        };
        if let Some(why) = why {
            printer.finish();
            return Err(PluginError::Refused(why));
        }
        printer.show(&in_one_line(&status));
        sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::ANNOTATION_CHOSEN;

    #[test]
    fn a_fence_leaves_the_fences_of_others_alone() {
        let cluster = |fence: &str| -> RedisCluster {
            let annotations = json!({ANNOTATION_FENCED: fence});
            serde_json::from_value(json!({
                "apiVersion": "holdfast.dev/v1alpha1", "kind": "RedisCluster",
                "metadata": {"name": "cache", "resourceVersion": "7", "annotations": annotations},
                "spec": {"shards": 2},
            }))
            .unwrap()
        };
        let edit = |fence: &str, pod: &str, desired: bool| {
            let patch = fence_edit(&cluster(fence), pod, desired).unwrap()?;
            assert_eq!(patch["metadata"]["resourceVersion"], "7");
            Some(patch["metadata"]["annotations"][ANNOTATION_FENCED].clone())
        };
        let (one, both) = (r#"["cache-0-1"]"#, r#"["cache-0-1","cache-1-0"]"#);
        assert_eq!(edit(one, "cache-1-0", true), Some(json!(both)));
        assert_eq!(edit(both, "cache-1-0", true), None);
        assert_eq!(edit(both, "cache-1-0", false), Some(json!(one)));
        assert_eq!(edit(one, "cache-0-1", false), Some(Value::Null));
        for nobody in ["cache-2-0", "cache-0-2", "cache-0", "other-0-1"] {
            assert!(fence_edit(&cluster(one), nobody, true).is_err(), "{nobody}");
        }
    }

    /// A completed switchover beyond the 100th shard must not be reported as failed.
    #[test]
    fn a_pod_that_the_status_leaves_out_has_taken_over_when_the_operator_has_noted_it() {
        let is_done = |annotations: Value| {
            let cluster = json!({
                "apiVersion": "holdfast.dev/v1alpha1", "kind": "RedisCluster",
                "metadata": {"name": "cache", "annotations": annotations}, "spec": {"shards": 200},
            });
            let cluster = serde_json::from_value(cluster).unwrap();
            has_taken_over(&cluster, &RedisClusterStatus::default(), "cache-150-1")
        };
        assert!(is_done(json!({ANNOTATION_CHOSEN: "cache-3-0,cache-150-1"})));
        assert!(!is_done(json!({ANNOTATION_CHOSEN: "cache-3-0"})), "the order was taken back");
        assert!(!is_done(
            json!({ANNOTATION_CHOSEN: "cache-150-1", ANNOTATION_FAILOVER: "cache-150-1"})
        ));
    }
}
