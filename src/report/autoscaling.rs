//! Computes the selector of the scale subresource, which pauses an autoscaler (ADR 41).
//!
//! A HorizontalPodAutoscaler multiplies the usage ratio by the number of selected pods, so the
//! selector matches one pod for each shard: its primary. While the operator's own work distorts the
//! metrics, it matches no pod, and the autoscaler leaves `spec.shards` alone.
//!
//! Waiting never pauses. If new pods cannot be scheduled or a scale-in is held back, the autoscaler
//! must be able to choose another count.

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use super::conditions::Facts;
use super::{Outcome, date};
use crate::api::{
    AutoscalingPause, LABEL_CLUSTER, LABEL_ROLE, RedisCluster, RedisClusterStatus, is_of_autoscaler,
};
use crate::plan::{Step, WaitingFor};

/// metrics-server's figures cover 15 s and are up to 15 s old. Freeing memory takes a while too.
const SETTLE_SECONDS: u16 = 60;

/// No pod has this label.
const PAUSED: &str = "holdfast.dev/autoscaling=paused";

/// Sets `status.selector` and `status.autoscalingPause`.
pub(super) fn write(
    object: &RedisCluster,
    facts: &Facts<'_, '_>,
    outcome: &Outcome,
    status: &mut RedisClusterStatus,
) {
    let standing = object.status.as_ref().and_then(|status| status.autoscaling_pause.clone());
    // After a migration or a restart, that takes a whole CPU for longer than the cause itself.
    let mut builds = facts.topology.owners().filter_map(|it| facts.observed.index_build(it.state));
    let is_indexing = standing.is_some() && builds.next().is_some();
    let indexing = is_indexing.then_some("search indexes are being built");
    status.autoscaling_pause = match distortion(facts, outcome).or(indexing) {
        Some(cause) => Some(AutoscalingPause { cause: cause.to_owned(), until: String::new() }),
        None => standing.and_then(|pause| settle(object, pause, facts.observed.at_ms)),
    };
    status.selector = format!("{LABEL_CLUSTER}={},{LABEL_ROLE}=primary", facts.cluster.name);
    if status.autoscaling_pause.is_some() {
        status.selector += &format!(",{PAUSED}");
    }
}

/// Why the primaries' metrics do not show the clients' load.
fn distortion(facts: &Facts<'_, '_>, outcome: &Outcome) -> Option<&'static str> {
    let did = |test: fn(&Step) -> bool| outcome.done.iter().any(test);
    if !facts.formed {
        None
    } else if did(|step| matches!(step, Step::MigrateSlots { .. }))
        || facts.topology.members.values().any(|member| member.is_migrating())
        || facts.waiting(&[WaitingFor::SlotSizes]).is_some()
    {
        Some("slots are being migrated")
    } else if did(|step| matches!(step, Step::DeletePod { .. } | Step::Failover { .. })) {
        Some("a pod or a primary is being replaced")
    } else if facts.observed.carried.formed && !facts.topology.is_covered() {
        Some("some slots are not served")
    } else if facts.standby.as_ref().is_some_and(|standby| standby.judgement.1 == "Copying") {
        Some("the standby is copying its source")
    } else {
        None
    }
}

/// The pause after its cause has ended; `None` once it is over.
fn settle(object: &RedisCluster, pause: AutoscalingPause, now_ms: i64) -> Option<AutoscalingPause> {
    let is_autoscaled = object.managed_fields().iter().any(is_of_autoscaler);
    let default = if is_autoscaled { SETTLE_SECONDS } else { 0 };
    let seconds = object.spec.autoscaling.settle_seconds.unwrap_or(default);
    let latest_ms = now_ms / 1000 * 1000 + i64::from(seconds) * 1000;
    let until_ms = pause.until.parse().map_or(latest_ms, Timestamp::as_millisecond).min(latest_ms);
    (until_ms > now_ms).then(|| AutoscalingPause { until: date(until_ms), ..pause })
}
