//! Advances the stage of a restore or an import (ADR 47).
//!
//! ```text
//!   Pending ── converged and empty ──> Loading ── the agent is done ──> Opening ──> Completed
//! ```
//!
//! `backup.rs` acts on a stage only after it is stored in the status.

use super::topology::Topology;
use super::{Plan, Step, WaitingFor, convergence};
use crate::api::BootstrapStage::{self, Completed, Loading, Opening, Pending};
use crate::facts::Observed;
use crate::resources::{Kind, agent_name};
use crate::validate::ValidatedCluster;

/// The next stage, if it is due.
pub(super) fn next(
    cluster: &ValidatedCluster,
    observed: &Observed,
    cluster_id: &str,
    plan: &Plan,
) -> Option<BootstrapStage> {
    let agent = observed.backups.state()?;
    // Secrets do not count as a difference, but clients must not be admitted without them.
    let writes_secret = |step: &Step| matches!(step, Step::Apply(_) | Step::ApplyConnection(_));
    let has_converged = || {
        let topology = Topology::new(&cluster.name, cluster_id, observed);
        convergence::difference(cluster, observed, &topology, plan, &[]).is_none()
            && !plan.steps.iter().any(writes_secret)
    };
    let is_loaded = agent.load.is_finished && agent.load.failure.is_none();
    match cluster.backups.stage {
        Pending if !has_keys(observed) && has_converged() => Some(Loading),
        Loading if is_loaded && what_delays_opening(cluster, observed, plan).is_none() => {
            Some(Opening)
        }
        Opening if agent.is_open => Some(Completed),
        // Data was lost or no longer fits. The agent waits for this stage before it starts again.
        Opening if agent.load.failure.is_some() => Some(Loading),
        _ => None,
    }
}

pub(crate) fn has_keys(observed: &Observed) -> bool {
    observed.pods.iter().filter_map(|pod| pod.view.state()).any(|node| node.keys > 0)
}

/// The agent checks that the data fits before it opens the nodes, so they need their `maxmemory`.
/// And what an outdated agent has loaded may not be what the spec asks for.
pub(crate) fn what_delays_opening(
    cluster: &ValidatedCluster,
    observed: &Observed,
    plan: &Plan,
) -> Option<&'static str> {
    let is_config = |step: &Step| matches!(step, Step::Apply(one) if one.kind == Kind::ConfigMap);
    if plan.steps.iter().any(is_config)
        || plan.waiting_on.iter().any(|wait| wait.reason == WaitingFor::MountedFiles)
    {
        return Some("waiting for the nodes to load their changed configuration");
    }
    plan.edits(observed, &agent_name(cluster)?).then_some("starting again with the edited spec")
}
