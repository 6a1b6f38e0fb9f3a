//! The conditions `Reconciling` and `Stalled`, which kstatus reads for Flux and other tools.
//!
//! They summarize the others. Unlike `Ready`, they also cover the delivery of the configuration and
//! the passwords, so that a deployment does not count as finished before the nodes have them.

use k8s_openapi::jiff::Timestamp;

use super::conditions::{Facts, Judgement, NEEDS_A_PERSON, Verdict, no};
use crate::api::RedisClusterStatus;
use crate::conditions::ConditionType;
use crate::plan::{WaitingFor, gateway};

/// As for a Deployment. Until then, an autoscaler, a reboot or another controller may end a wait.
const DEADLINE_MS: i64 = 600_000;

/// A node that has exited this often, and still does not start, will not start by itself.
const RESTARTS_MAX: u32 = 3;

/// The waits that the operator cannot end, each with the condition and status that tell its age.
const EXTERNAL: [(WaitingFor, ConditionType, &str); 7] = [
    (WaitingFor::LostNodeBlocked, ConditionType::PodsStranded, "True"),
    (WaitingFor::ProofOfDeath, ConditionType::Available, "False"),
    (WaitingFor::InSyncCopy, ConditionType::Ready, "False"),
    (WaitingFor::Secret, ConditionType::Ready, "False"),
    (WaitingFor::SlotRepairBlocked, ConditionType::Ready, "False"),
    (WaitingFor::UnreachableNode, ConditionType::TopologyConverged, "False"),
    (WaitingFor::Arbiters, ConditionType::QuorumSize, "False"),
];

const DELIVERIES: [ConditionType; 2] =
    [ConditionType::ConfigApplied, ConditionType::CredentialsApplied];

const NOT_RECONCILING: &str = "the operator has nothing to apply, or cannot proceed";

impl Facts<'_, '_> {
    pub(super) fn reconciling(&self) -> Judgement {
        let parts = std::iter::once(ConditionType::Ready).chain(DELIVERIES);
        match parts.map(|kind| self.judge(kind)).find(|verdict| !verdict.holds) {
            Some(verdict) if !self.stalled().0 => (true, "Converging", verdict.message),
            _ => no("NotReconciling", NOT_RECONCILING),
        }
    }

    /// The cause, if the operation has been waiting too long for something outside the operator.
    pub(super) fn overdue_wait(&self, standing: &RedisClusterStatus) -> Option<String> {
        let is_advancing = self.plan.moves_slots()
            || self.is_stopping()
            || self.waiting(&[WaitingFor::LostNode]).is_some();
        // An edit may be the remedy, and starts a new operation.
        let is_edited = standing.observed_generation != self.cluster.generation;
        self.operation_kind().filter(|_| !is_advancing && !is_edited)?;
        let began: Timestamp = standing.operation.as_ref()?.started_at.parse().ok()?;
        let crashing = self.observed.pods.iter().chain(&self.observed.arbiters).find(|pod| {
            let container = &pod.container;
            !container.waiting_reason.is_empty()
                && container.restarts >= RESTARTS_MAX
                && container.ended.iter().any(|run| run.finished_at_ms > began.as_millisecond())
        });
        if let Some(pod) = crashing {
            let (name, namespace) = (&pod.name, &self.cluster.namespace);
            let mut others = self.topology.owners().filter(|one| one.pod.shard == pod.shard);
            let other = others.find(|one| one.is_serving_primary() && one.is_durable());
            let remedy = other.map_or(String::new(), |other| {
                let other = &other.pod.name;
                format!(
                    ". If a file is damaged, delete the claim and the pod: {other} has the data"
                )
            });
            let is_arbiter = self.observed.arbiters.iter().any(|one| one.uid == pod.uid);
            let remedy =
                if is_arbiter { ". If a file is damaged, delete the pod" } else { &remedy };
            return Some(format!(
                "the node in {name} keeps exiting; for the cause, run kubectl logs -n {namespace} \
                 {name}{remedy}"
            ));
        }
        let has_lasted = |kind: ConditionType, status: &str| {
            standing.conditions.iter().any(|old| {
                let since_ms = old.last_transition_time.0.max(began).as_millisecond();
                (&*old.type_, &*old.status) == (kind.as_str(), status)
                    && self.observed.at_ms - since_ms >= DEADLINE_MS
            })
        };
        let mut waits = EXTERNAL.into_iter().filter(|(_, kind, status)| has_lasted(*kind, status));
        let wait = waits.find_map(|(reason, ..)| self.waiting(&[reason])).map(ToString::to_string);
        let gateway = gateway::what_is_missing(self.cluster, self.observed)
            .filter(|_| self.observed.gateway().is_some_and(|live| live.obstacle().is_some()));
        let wait = wait.or(gateway.filter(|_| has_lasted(ConditionType::Ready, "False")));
        let obstacle = self.observed.obstacles.first().map(ToString::to_string);
        let obstacle = obstacle.filter(|_| has_lasted(ConditionType::PodsBlocked, "True"));
        obstacle.into_iter().chain(wait).reduce(|obstacle, wait| format!("{obstacle}; {wait}"))
    }

    pub(super) fn stalled(&self) -> Judgement {
        if self.difference.is_some() && self.waiting(NEEDS_A_PERSON).is_some()
            || self.bootstrap_blocker().is_some()
        {
            return (true, "Blocked", self.judge(ConditionType::Ready).message);
        }
        if let Some(message) = &self.overdue {
            return (true, "NoProgress", message.clone());
        }
        let is_refused =
            |verdict: &Verdict| matches!(verdict.reason, "OptionRefused" | "RuleRefused");
        match DELIVERIES.into_iter().map(|kind| self.judge(kind)).find(is_refused) {
            Some(verdict) => (true, "SettingRefused", verdict.message),
            None => no("NotStalled", "the operator needs nothing from you"),
        }
    }
}

/// Both conditions for an invalid spec or a closed version gate, given the `Ready` condition.
pub(super) fn of_stalled(ready: &Verdict) -> [Verdict; 2] {
    let (kind, message) = (ConditionType::Reconciling, NOT_RECONCILING.to_owned());
    let reconciling = Verdict { kind, holds: false, reason: "NotReconciling", message };
    let (kind, message) = (ConditionType::Stalled, ready.message.clone());
    [reconciling, Verdict { kind, holds: true, reason: ready.reason, message }]
}
