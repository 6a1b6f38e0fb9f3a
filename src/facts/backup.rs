//! The facts about a cluster's backups and its agent.

use std::sync::Arc;

use holdfast_wire::backup_agent::State;
use serde::{Deserialize, Serialize};

use super::{Observed, Obstacle};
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
}

/// The pod of a backup agent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct AgentFact {
    /// Its name.
    pub name: String,
    /// Its uid.
    pub uid: String,
    /// Its IP address, or empty.
    pub ip: String,
    /// Its StatefulSet has another template, and it is not being deleted yet. It is then not asked.
    pub is_outdated: bool,
    /// Its last answer, unless that is more than half a minute old.
    pub state: Option<State>,
    /// The answer is from this observation, and the pod is not being deleted.
    pub is_fresh: bool,
}

impl Observed {
    /// The agent's pod, if it is being deleted and its kubelet does not act.
    pub(crate) fn stranded_agent(&self) -> Option<&AgentFact> {
        self.backups.agent.as_ref().filter(|agent| self.placement.overdue_pods.contains(&agent.uid))
    }
}

impl BackupFacts {
    pub(crate) fn state(&self) -> Option<&State> {
        self.agent.as_ref()?.state.as_ref()
    }

    /// Why there is no state.
    pub(crate) fn silence(&self) -> String {
        match &self.obstacle {
            Some(obstacle) => obstacle.to_string(),
            None => "waiting for the agent's pod to start and respond".to_owned(),
        }
    }
}
