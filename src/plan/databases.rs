//! Lowers `spec.databases` in cluster mode without stranding a key.
//!
//! ```text
//!   every pod reports no key beyond it ──> the nodes apply it, or refuse ──> the pods restart
//!                      ^                                          │ a client was faster
//!                      └────────── the former number ─────────────┘
//! ```
//!
//! A node does not start with keys in a database that it lacks. So no pod is replaced until every
//! node has applied the lower number, after which clients cannot write there.

use holdfast_wire::state::{ClientMode, NodeState};

use super::WaitingFor;
use super::mode::{first_pod, has_only_current_files};
use super::tls::directive;
use crate::facts::Observed;
use crate::validate::ValidatedCluster;

/// `spec.databases` to apply in this stage of the mode, and what a lower number waits for.
pub(super) fn for_nodes(
    cluster: &ValidatedCluster,
    stage: ClientMode,
    observed: &Observed,
) -> (Option<u16>, Option<(WaitingFor, String)>) {
    let desired = cluster.databases.unwrap_or(1);
    let written = directive(observed, "cluster-databases");
    let written = written.and_then(|count| count.parse().ok()).unwrap_or(1);
    // In the stage `transition`, other keys lead back to standalone mode instead.
    let needs = |state: &NodeState| match stage {
        ClientMode::Cluster => state.highest_database.saturating_add(1),
        _ => 1,
    };
    let states = observed.pods.iter().filter_map(|pod| pod.view.state());
    let counts = states.map(|state| needs(state).max(state.cluster_databases));
    let former = counts.fold(written, u16::max);
    if stage == ClientMode::Standalone || former <= desired {
        return (cluster.databases, None);
    }
    if cluster.mode == ClientMode::Standalone {
        return (Some(former), None);
    }
    if let Some(pod) = first_pod(observed, |state| state.highest_database >= desired) {
        let message = format!(
            "spec.databases cannot be lowered to {desired} while database {} has keys; move or \
             delete the keys of databases {desired} and above (INFO keyspace on {} lists its \
             own), or set spec.databases back to {former}",
            pod.view.state().map_or(0, |state| state.highest_database),
            pod.name
        );
        return (Some(former), Some((WaitingFor::DatabasesInUse, message)));
    }
    let waiting = |why| Some((WaitingFor::Update, format!("lowering spec.databases: {why}")));
    if written > desired && !has_only_current_files(observed) {
        return (Some(former), waiting("waiting until every pod runs and is in sync"));
    }
    (cluster.databases, waiting("waiting for the nodes to load their configuration"))
}

/// True while a node in cluster mode accepts keys that it could not load after a restart.
pub(super) fn stops_rollout(cluster: &ValidatedCluster, observed: &Observed) -> bool {
    let has_more = |state: &NodeState| state.cluster_databases > cluster.databases.unwrap_or(1);
    cluster.mode != ClientMode::Standalone && first_pod(observed, has_more).is_some()
}
