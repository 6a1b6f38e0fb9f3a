//! Reconcile: the five calls.
//!
//! observe -> validate -> plan -> act -> report. Not known here: what any of them does, and when
//! the next pass comes (`controller/clusters.rs`).

use crate::act::{self, ActError, Told};
use crate::observe::{self, Memory, ObserveError};
use crate::plan::{Plan, plan, rescue};
use crate::report::{report, report_invalid};
use crate::runtime::World;
use crate::runtime::cache::ClusterKey;
use crate::validate::sift;

/// Why a pass ended early. What was done until then stays; the next pass goes on from there.
#[derive(Debug, thiserror::Error)]
pub enum ReconcileError {
    /// The world could not be looked at.
    #[error(transparent)]
    Observe(#[from] ObserveError),
    /// The status could not be written.
    #[error(transparent)]
    Report(#[from] ActError),
}

/// What a pass came to.
#[derive(Debug, Default)]
pub struct Pass {
    /// Nodes that did not answer.
    pub silent_nodes: i64,
    /// The status says that something is under way, as while nodes have yet to agree.
    pub is_under_way: bool,
    /// What was planned.
    pub plan: Plan,
}

/// One pass over one cluster; `None` when there is no such object.
pub async fn reconcile(
    world: &World,
    key: &ClusterKey,
    memory: &mut Memory,
    told: &mut Told,
) -> Result<Option<Pass>, ReconcileError> {
    let Some(mut seen) = observe::observe(world, key, memory).await? else { return Ok(None) };
    let (cluster, faults) = sift(&seen.object, &world.defaults);
    let (plan, faults) = match world.shelves.fault_of(key) {
        Some(unreadable) => (Plan::default(), vec![unreadable]),
        None if faults.is_empty() => {
            let first = plan(&cluster, &seen.observed);
            let is_outdated = observe::check_names(world, &mut seen, &first).await;
            (if is_outdated { plan(&cluster, &seen.observed) } else { first }, faults)
        }
        None => (rescue(&cluster, &seen.observed), faults),
    };
    let outcome = act::act(world, &seen, &plan).await;
    let reported = if faults.is_empty() {
        report(&seen.object, &cluster, &seen.observed, &plan, &outcome)
    } else {
        report_invalid(&seen.object, &cluster, &seen.observed, &plan, &faults, &outcome)
    };
    let is_under_way = faults.is_empty() && reported.status.operation.is_some();
    act::tell(world, &seen, &outcome.done, reported, told).await?;
    Ok(Some(Pass { silent_nodes: seen.silent_nodes(), is_under_way, plan }))
}
