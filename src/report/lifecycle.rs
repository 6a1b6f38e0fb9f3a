//! Reports hibernation and undone edits of StatefulSets.

use super::conditions::{Facts, Judgement, NEEDS_A_PERSON, no};
use super::events::{EventNote, note};
use crate::conditions::ConditionType;
use crate::plan::hibernation::{Stage, stage};
use crate::plan::{EditCause, SetChange, SetPatch};

const DOWN: &str = "the cluster is hibernated; set spec.hibernate to false to start it";

impl Facts<'_, '_> {
    fn stage(&self) -> Stage {
        stage(self.cluster, self.observed)
    }

    pub(super) fn hibernated(&self) -> Judgement {
        match self.stage() {
            Stage::Awake => no("NotHibernated", "spec.hibernate is false"),
            Stage::Preparing => no("Hibernating", "hibernation begins when other work is done"),
            Stage::Stopping => no("Hibernating", "the pods are being stopped"),
            Stage::Down => (true, "PodsStopped", DOWN.to_owned()),
            Stage::Waking => no("Waking", "the primaries are starting"),
        }
    }

    /// The conditions that would otherwise describe the missing pods as a failure.
    pub(super) fn while_hibernated(&self, kind: ConditionType) -> Option<Judgement> {
        use ConditionType::{Available, Degraded, Ready, SlotsCovered, TopologyConverged};
        let is_affected = matches!(kind, Ready | Available | Degraded | SlotsCovered)
            || matches!(
                kind,
                TopologyConverged | ConditionType::Reconciling | ConditionType::Durable
            );
        (is_affected && self.stage() == Stage::Down).then(|| no("Hibernated", DOWN))
    }

    /// The phase, unless hibernation is not involved or waits for a user.
    pub(super) fn hibernation_phase(&self) -> Option<&'static str> {
        match self.stage() {
            Stage::Down => Some("Hibernated"),
            _ if self.waiting(NEEDS_A_PERSON).is_some() => None,
            Stage::Awake => None,
            Stage::Preparing | Stage::Stopping => Some("Hibernating"),
            Stage::Waking => Some("Waking"),
        }
    }

    pub(super) fn is_hibernated(&self) -> bool {
        self.stage() == Stage::Down
    }

    /// The nodes are stopping for a hibernation, or have stopped.
    pub(super) fn is_stopping(&self) -> bool {
        matches!(self.stage(), Stage::Stopping | Stage::Down)
    }

    /// The operation, once no other one has to finish first.
    pub(super) fn hibernation_operation(&self) -> Option<&'static str> {
        match self.stage() {
            Stage::Stopping => Some("Hibernate"),
            Stage::Waking => Some("Wake"),
            Stage::Awake | Stage::Preparing | Stage::Down => None,
        }
    }
}

pub(super) fn event(SetPatch { name, change, .. }: &SetPatch) -> Option<EventNote> {
    Some(match change {
        SetChange::Reclaim { cause: EditCause::Edit(managers), .. } => {
            let by = if managers.is_empty() { "" } else { " by " };
            let text = format!(
                "undoing an edit of StatefulSet {name}{by}{}; edit the RedisCluster instead",
                managers.join(", ")
            );
            note(true, "EditUndone", text)
        }
        SetChange::Reclaim { cause: EditCause::Restart, .. } => {
            let text = format!(
                "restarting the pods of StatefulSet {name}, replicas first; kubectl holdfast \
                 restart does this for all shards"
            );
            note(false, "ShardRestarting", text)
        }
        SetChange::Scale(0) => {
            note(false, "Hibernating", format!("stopping the last pod of StatefulSet {name}"))
        }
        _ => return None,
    })
}
