//! What the cluster is to be like after this reconcile, on its way to the spec.
//!
//! Five kinds of edits would lose data or fail writes if they were applied at once: the source of
//! the password, TLS, the mode, durability and memory. The target has the stage of each that is
//! safe now, and all other fields as in the spec. The concerns and the report both read it.

use super::{Waiting, WaitingFor, durability, memory, mode, passwords, tls};
use crate::facts::Observed;
use crate::validate::ValidatedCluster;

pub(crate) struct Target {
    /// The target, but with the memory settings of the spec. The status names its revision.
    pub(crate) with_desired_memory: ValidatedCluster,
    pub(crate) memory: memory::Settings,
    /// What the next stages of the mode and of durability wait for.
    pub(super) waiting_on: Vec<Waiting>,
}

impl Target {
    /// Each stage depends on the pod revision that the earlier ones give.
    pub(crate) fn of(spec: &ValidatedCluster, observed: &Observed) -> Self {
        let cluster = passwords::with_recorded_source(spec, observed);
        let cluster = tls::for_pods(&cluster, observed);
        let (cluster, mode_wait) = mode::for_nodes(&cluster, observed);
        let (cluster, durability_wait) = durability::for_nodes(&cluster, observed);
        Self {
            memory: memory::settings(&cluster, observed),
            with_desired_memory: cluster.into_owned(),
            waiting_on: mode_wait.into_iter().chain(durability_wait).collect(),
        }
    }

    pub(crate) fn cluster(&self) -> &ValidatedCluster {
        &self.memory.cluster
    }

    /// Why the memory settings of the spec cannot be reached without the user.
    pub(super) fn lack_of_room(&self) -> Option<Waiting> {
        let message = self.memory.held_back.clone().filter(|_| self.memory.is_blocked)?;
        Some(Waiting { reason: WaitingFor::NoRoom, about: self.cluster().name.clone(), message })
    }
}
