//! Observes a cluster's RedisBackups and its agents.

use std::time::{Duration, Instant};

use holdfast_wire::backup_agent::State;
use k8s_openapi::api::core::v1::Pod;

use super::Observation;
use super::kube::pod_fact_in;
use super::obstacles::{Obstacles, Suspect};
use crate::api::{BootstrapStage, LABEL_REVISION};
use crate::facts::{AgentFact, BackupFacts, ObstacleKind};
use crate::resources::{Kind, agent_names, standby_agent_name};
use crate::runtime::{OperatorContext, agent};
use crate::validate::bootstrap_stage;

/// One lost request does not change the conditions.
const STATE_AGE_MAX: Duration = Duration::from_secs(30);

/// How long after its grace period a pod may still be confirmed as terminated.
const CONFIRMATION_MS: i64 = 5000;

/// How long the agent of a standby may take to answer while writers wait for a promotion.
const BRIEF_TIMEOUT: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct BackupHistory {
    /// The last answer, with its pod's uid.
    answer: Option<(String, Instant, State)>,
    obstacles: Obstacles,
}

impl BackupHistory {
    /// The agent is asked only if `has_time`, so that it cannot delay a failover. A pod that will
    /// be replaced is never asked, and so gets no mandate to delete from the store.
    pub(super) async fn observe(
        &mut self,
        ctx: &OperatorContext,
        observation: &mut Observation,
        has_time: bool,
    ) -> BackupFacts {
        let Observation { key, object, .. } = observation;
        let cache = &ctx.shelves.backups;
        let mut facts = BackupFacts { objects: cache.of(key), ..BackupFacts::default() };
        facts.objects.sort_by_key(|backup| backup.metadata.creation_timestamp.clone());
        // The search covers all clusters, so it ends with the restore.
        if bootstrap_stage(object) != BootstrapStage::Completed
            && let Some(name) = object
                .spec
                .bootstrap
                .as_ref()
                .and_then(|one| one.recovery.as_ref()?.backup.as_ref())
        {
            let mut neighbours =
                cache.clusters().into_iter().filter(|one| one.namespace == key.namespace);
            facts.origin = neighbours.find_map(|cluster| cache.get(&cluster, name));
        }
        let [bootstrap, backup] = agent_names(&key.name);
        let name =
            if bootstrap_stage(object) == BootstrapStage::Completed { backup } else { bootstrap };
        let timeout = has_time.then_some(Duration::MAX);
        let BackupFacts { agent, obstacle, .. } =
            self.agent(ctx, observation, &name, has_time, timeout).await;
        BackupFacts { agent, obstacle, ..facts }
    }

    /// The agent of a standby is asked during a promotion too, but briefly: it may need
    /// instructions to reach the token.
    pub(super) async fn observe_standby(
        &mut self,
        ctx: &OperatorContext,
        observation: &mut Observation,
        has_time: bool,
        is_failing: bool,
    ) {
        let name = standby_agent_name(&observation.key.name);
        if observation.observed.object(Kind::StatefulSet, &name).is_none() {
            return;
        }
        let timeout = (!is_failing).then_some(if has_time { Duration::MAX } else { BRIEF_TIMEOUT });
        observation.observed.standby_agent =
            self.agent(ctx, observation, &name, has_time, timeout).await;
    }

    /// The pod of the StatefulSet `name`, and its obstacle. Without a timeout it is not asked.
    async fn agent(
        &mut self,
        ctx: &OperatorContext,
        observation: &mut Observation,
        name: &str,
        has_time: bool,
        timeout: Option<Duration>,
    ) -> BackupFacts {
        let Observation { key, object, observed, control_password } = observation;
        let mut facts = BackupFacts::default();
        let set = observed.object(Kind::StatefulSet, name);
        let live = ctx.shelves.pods.get(key, &format!("{name}-0"));
        let pod = live.as_ref().and_then(|pod| pod_fact_in(pod, 0));
        let suspect = match &pod {
            Some(pod) if pod.ready => None,
            Some(pod) => Suspect::of_pod(ctx, key, pod),
            None => {
                set.map(|set| Suspect::new(ObstacleKind::PodRefused, "StatefulSet", name, &set.uid))
            }
        };
        facts.obstacle =
            self.obstacles.refresh(ctx, key, suspect.into_iter().collect(), has_time).await.pop();
        let Some((pod, live)) = pod.zip(live).filter(|(pod, _)| set.is_some() || pod.deleting)
        else {
            return facts;
        };
        let is_outdated = set.is_some_and(|set| {
            set.live["spec"]["template"]["metadata"]["labels"][LABEL_REVISION] != pod.revision
        });
        // Before a hibernation, its last answers have the end of the archive.
        let is_last = object.spec.hibernate && set.is_none();
        let is_current = !is_outdated && (!pod.deleting || is_last);
        let mut is_fresh = false;
        if let Some(password) = control_password
            && let Some(timeout) = timeout
            && (pod.ready || is_last)
            && is_current
            && let Ok(Ok(state)) =
                tokio::time::timeout(timeout, agent::exchange(&pod.ip, password, None)).await
        {
            (self.answer, is_fresh) = (Some((pod.uid.clone(), Instant::now(), state)), true);
        }
        self.answer
            .take_if(|(uid, at, _)| !is_current || *uid != pod.uid || at.elapsed() > STATE_AGE_MAX);
        let state = self.answer.as_ref().map(|(.., state)| state.clone());
        if is_stranded(&live, observed.at_ms) {
            observed.placement.overdue_pods.insert(pod.uid.clone());
        }
        facts.agent = Some(AgentFact {
            name: pod.name,
            uid: pod.uid,
            ip: pod.ip,
            is_outdated: is_outdated && !pod.deleting,
            state,
            is_fresh: is_fresh && !pod.deleting,
        });
        facts
    }
}

/// Kubernetes marks the pods of a lost Kubernetes node as not ready before it evicts them, and
/// their containers still seem to run. The agent has no readiness probe that could do the same.
fn is_stranded(pod: &Pod, now_ms: i64) -> bool {
    let Some(deadline) = &pod.metadata.deletion_timestamp else { return false };
    let deadline_ms = deadline.0.as_millisecond();
    let deleted_ms = deadline_ms - pod.metadata.deletion_grace_period_seconds.unwrap_or(0) * 1000;
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let unready = conditions.find(|one| one.type_ == "Ready" && one.status != "True");
    let unready_ms =
        unready.and_then(|one| Some(one.last_transition_time.as_ref()?.0.as_millisecond()));
    let mut containers = pod.status.iter().flat_map(|one| one.container_statuses.iter().flatten());
    let is_lost = unready_ms.is_some_and(|ms| ms + CONFIRMATION_MS <= deleted_ms)
        && containers.any(|container| container.ready);
    // After a forced deletion, only a finalizer is left.
    deleted_ms < deadline_ms && (is_lost || now_ms >= deadline_ms + CONFIRMATION_MS)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::api::ms_of;

    #[test]
    fn only_a_pod_whose_kubelet_is_gone_loses_its_grace_period() {
        let time = |second: u8| format!("2026-05-01T00:00:{second:02}Z");
        // It is deleted at second 20.
        let is = |unready_at, seems_ready: bool, now| {
            let at = time(unready_at);
            let pod = json!({
                "metadata": {"deletionTimestamp": time(50), "deletionGracePeriodSeconds": 30},
                "status": {
                    "conditions": [{"type": "Ready", "status": "False", "lastTransitionTime": at}],
                    "containerStatuses": [{"name": "agent", "ready": seems_ready}],
                },
            });
            is_stranded(&serde_json::from_value(pod).unwrap(), ms_of(&time(now)).unwrap())
        };
        assert!(is(10, true, 20), "evicted from a lost Kubernetes node");
        assert!(!is(20, true, 49) && !is(10, false, 49), "its kubelet is stopping it");
        assert!(is(20, true, 55), "overdue");
    }
}
