//! Observes a cluster's RedisBackups and its backup agent.

use std::time::{Duration, Instant};

use holdfast_wire::backup_agent::State;

use super::Observation;
use super::kube::pod_fact_in;
use super::obstacles::{Obstacles, Suspect};
use crate::api::{BootstrapStage, LABEL_REVISION};
use crate::facts::{AgentFact, BackupFacts, ObstacleKind};
use crate::resources::{Kind, agent_names};
use crate::runtime::{OperatorContext, agent};
use crate::validate::bootstrap_stage;

/// One lost request does not change the conditions.
const STATE_AGE_MAX: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct BackupHistory {
    /// The last answer, with its pod's uid.
    answer: Option<(String, Instant, State)>,
    obstacles: Obstacles,
}

impl BackupHistory {
    /// The agent is asked only if `has_time`, so that it cannot delay a failover.
    pub(super) async fn observe(
        &mut self,
        ctx: &OperatorContext,
        observation: &Observation,
        has_time: bool,
    ) -> BackupFacts {
        let (Observation { key, object, observed, .. }, cache) =
            (observation, &ctx.shelves.backups);
        let mut facts = BackupFacts { objects: cache.of(key), ..BackupFacts::default() };
        facts.objects.sort_by_key(|backup| backup.metadata.creation_timestamp.clone());
        if let Some(name) =
            object.spec.bootstrap.as_ref().and_then(|one| one.recovery.as_ref()?.backup.as_ref())
        {
            let mut neighbours =
                cache.clusters().into_iter().filter(|one| one.namespace == key.namespace);
            facts.origin = neighbours.find_map(|cluster| cache.get(&cluster, name));
        }
        let [bootstrap, backup] = agent_names(&key.name);
        let name =
            if bootstrap_stage(object) == BootstrapStage::Completed { backup } else { bootstrap };
        let set =
            observed.objects.iter().find(|one| one.kind == Kind::StatefulSet && one.name == name);
        let Some(set) = set else { return facts };
        let pod =
            ctx.shelves.pods.get(key, &format!("{name}-0")).and_then(|pod| pod_fact_in(&pod, 0));
        let suspect = match &pod {
            Some(pod) if pod.ready => None,
            Some(pod) => Suspect::of_pod(ctx, key, pod),
            None => Some(Suspect::new(ObstacleKind::PodRefused, "StatefulSet", &name, &set.uid)),
        };
        facts.obstacle =
            self.obstacles.refresh(ctx, key, suspect.into_iter().collect(), has_time).await.pop();
        let Some(pod) = pod.filter(|pod| !pod.deleting) else { return facts };
        let is_outdated =
            set.live["spec"]["template"]["metadata"]["labels"][LABEL_REVISION] != pod.revision;
        let mut is_fresh = false;
        if let Some(password) = &observation.control_password
            && has_time
            && pod.ready
            && !is_outdated
            && let Ok(state) = agent::exchange(&pod.ip, password, None).await
        {
            (self.answer, is_fresh) = (Some((pod.uid.clone(), Instant::now(), state)), true);
        }
        self.answer
            .take_if(|(uid, at, _)| is_outdated || *uid != pod.uid || at.elapsed() > STATE_AGE_MAX);
        let state = self.answer.as_ref().map(|(.., state)| state.clone());
        facts.agent = Some(AgentFact {
            name: pod.name,
            uid: pod.uid,
            ip: pod.ip,
            is_outdated,
            state,
            is_fresh,
        });
        facts
    }
}
