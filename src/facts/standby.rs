//! Reads the agent of a standby, whose StatefulSet is among the observed objects.

use serde::Deserialize;

use super::{AgentFact, BackupFacts, Observed, Obstacle, ObstacleKind};
use crate::internal::resources::{Kind, standby_agent_name};

/// The field that the observe stage adds to the live StatefulSet: `pod`, an [`AgentFact`], and
/// `obstacle`, the object and Kubernetes' reason why that pod does not run.
pub(crate) const STANDBY_AGENT: &str = "agent";

impl Observed {
    /// The agent and its obstacle, in the form that those of the backups have.
    pub(crate) fn standby_agent(&self, cluster: &str) -> BackupFacts {
        let name = standby_agent_name(cluster);
        let set = self.objects.iter().find(|one| one.kind == Kind::StatefulSet && one.name == name);
        let Some(added) = set.map(|set| &set.live[STANDBY_AGENT]) else {
            return BackupFacts::default();
        };
        let kind = ObstacleKind::ContainerNotRunning;
        let obstacle = <(String, String)>::deserialize(&added["obstacle"]).ok();
        BackupFacts {
            agent: AgentFact::deserialize(&added["pod"]).ok(),
            obstacle: obstacle.map(|(about, reason)| Obstacle { kind, about, reason }),
            ..BackupFacts::default()
        }
    }
}
