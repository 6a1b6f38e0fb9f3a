//! The facts about a cluster's backups and its agent.

use std::sync::Arc;

use holdfast_wire::backup_agent::State;

use super::Obstacle;
use crate::api::RedisBackup;

/// See the module.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BackupFacts {
    /// The cluster's RedisBackups, oldest first.
    pub objects: Vec<Arc<RedisBackup>>,
    /// The RedisBackup that `spec.bootstrap.recovery` names.
    pub origin: Option<Arc<RedisBackup>>,
    /// The pod of the agent that the cluster needs now.
    pub agent: Option<AgentFact>,
    /// Why that pod does not run.
    pub obstacle: Option<Obstacle>,
    /// For how long the cluster has had no data pods, as far as this operator remembers.
    pub without_nodes_ms: u64,
}

/// The pod of a backup agent.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AgentFact {
    /// Its name.
    pub name: String,
    /// Its uid.
    pub uid: String,
    /// Its IP address, or empty.
    pub ip: String,
    /// Its StatefulSet has another template. It is then not asked.
    pub is_outdated: bool,
    /// Its last answer, unless that is more than half a minute old.
    pub state: Option<State>,
    /// The answer is from this observation.
    pub is_fresh: bool,
    /// It has a deletion timestamp.
    pub is_deleting: bool,
    /// It is being deleted, and its kubelet does not act.
    pub is_stranded: bool,
    /// Its program has exited because it does not know an argument.
    pub rejects_arguments: bool,
}

impl BackupFacts {
    pub(crate) fn state(&self) -> Option<&State> {
        self.agent.as_ref()?.state.as_ref()
    }

    /// Why there is no state.
    pub(crate) fn silence(&self) -> String {
        match &self.obstacle {
            _ if self.agent.as_ref().is_some_and(|agent| agent.rejects_arguments) => {
                too_old("encryptionSecret and import.once")
            }
            Some(obstacle) if obstacle.reason.contains(crate::resources::AGENT_PROGRAM) => {
                "the node image has no backup agent; update it with kubectl holdfast restart"
                    .to_owned()
            }
            Some(obstacle) => obstacle.to_string(),
            None => "waiting for the agent's pod to start and respond".to_owned(),
        }
    }
}

/// The message for a feature that the agent of 0.2.0 lacks.
pub(crate) fn too_old(feature: &str) -> String {
    format!(
        "the node image is too old for {feature}; update it with spec.image or kubectl holdfast \
         restart"
    )
}
