//! Changes `spec.mode` on running nodes, and routes the client Service around a failed pod.
//!
//! ```text
//!   cluster <──> transition <──> standalone
//! ```
//!
//! The ConfigMap holds the stage, and moves on when every node reports it. In `transition` a node
//! has all databases, but clients can use only those of cluster mode. So "the others are empty"
//! stays true once it is observed there. Shards are added only after every node is in cluster mode
//! (ADR 43).

use std::borrow::Cow;

use holdfast_wire::state::ClientMode::{self, Cluster, Standalone, Transition};
use holdfast_wire::state::NodeState;

use super::tls::directive;
use super::topology::{Leader, Member, Topology, member};
use super::{Waiting, WaitingFor};
use crate::facts::{Observed, PodFact};
use crate::validate::ValidatedCluster;

/// The spec to apply now, and what a change of the mode or of the databases waits for.
pub(crate) fn for_nodes<'a>(
    cluster: &'a ValidatedCluster,
    observed: &Observed,
) -> (Cow<'a, ValidatedCluster>, Option<Waiting>) {
    let current = current_stage(cluster.mode, observed);
    let (databases, lowering) = super::databases::for_nodes(cluster, current, observed);
    let (mode, wait) = next_stage(cluster.mode, databases.unwrap_or(1), observed);
    let shards = if mode == Cluster && wait.is_none() { cluster.shards } else { 1 };
    let wait = wait.or(lowering);
    if mode == Cluster && wait.is_none() && databases == cluster.databases {
        return (Cow::Borrowed(cluster), None);
    }
    let service_pod = primary_beside_failed_pod(cluster, observed).filter(|_| mode != Cluster);
    let now = ValidatedCluster { shards, mode, service_pod, databases, ..cluster.clone() };
    let about = cluster.name.clone();
    (Cow::Owned(now), wait.map(|(reason, message)| Waiting { reason, about, message }))
}

pub(super) fn first_pod(
    observed: &Observed,
    test: impl Fn(&NodeState) -> bool,
) -> Option<&PodFact> {
    observed.pods.iter().find(|pod| pod.view.state().is_some_and(&test))
}

/// The ConfigMap's stage. If that was deleted, the nodes' own.
fn current_stage(target: ClientMode, observed: &Observed) -> ClientMode {
    if observed.pods.is_empty() && !observed.carried.formed {
        return target;
    }
    if directive(observed, "cluster-enabled").is_some() {
        return ClientMode::named(
            directive(observed, "holdfast-mode").as_deref().unwrap_or_default(),
        );
    }
    let mut states = observed.pods.iter().filter_map(|pod| pod.view.state());
    states.next().map_or(target, |state| state.mode)
}

/// Describes keys in a database that cluster mode would not have, and the remedies.
fn unserved_keys(databases: u16, observed: &Observed) -> Option<String> {
    let pod = first_pod(observed, |state| state.highest_database >= databases)?;
    let others = if databases == 1 { "0".to_owned() } else { format!("0 to {}", databases - 1) };
    Some(format!(
        "spec.mode cannot become Cluster while databases other than {others} have keys; set \
         spec.databases above {} to keep them, move or delete those keys (INFO keyspace on {} \
         lists them), or set spec.mode back to Standalone",
        pod.view.state()?.highest_database,
        pod.name
    ))
}

fn next_stage(
    target: ClientMode,
    databases: u16,
    observed: &Observed,
) -> (ClientMode, Option<(WaitingFor, String)>) {
    let current = current_stage(target, observed);
    let waiting = |mode, why: String| {
        (mode, Some((WaitingFor::ModeChange, format!("changing spec.mode: {why}"))))
    };
    let has_one_shard = observed.stateful_sets.iter().all(|set| set.shard == 0)
        && observed.pods.iter().all(|pod| pod.shard == 0);
    if target == Cluster && !has_one_shard {
        return (Cluster, None);
    }
    let with_keys = unserved_keys(databases, observed);
    if let Some(message) = with_keys.clone().filter(|_| has_one_shard) {
        return (Standalone, (target == Cluster).then_some((WaitingFor::DatabasesInUse, message)));
    }
    // Retained volumes can bring back several shards, which only cluster mode serves and merges.
    let owns_slots = |pod: &PodFact| pod.view.state().is_some_and(|state| !state.slots.is_empty());
    let is_split = observed.pods.iter().any(|pod| pod.shard > 0 && owns_slots(pod));
    if current != Cluster && is_split && with_keys.is_none() {
        return waiting(
            Cluster,
            "the volumes have several shards, which are merged first".to_owned(),
        );
    }
    let next = if current == Transition { target } else { Transition };
    let way_back = (target == Standalone && current != target).then_some(next);
    let behind = first_behind(observed, current, way_back);
    if current == target {
        return behind.map_or((current, None), |why| waiting(current, why));
    }
    // A retained volume with several databases does not load in cluster mode. The other shards are
    // then empty, but cannot be removed before it does.
    let is_stuck = !observed.carried.formed
        && !is_split
        && observed.pods.iter().all(|pod| pod.shard == 0 || pod.view.state().is_some())
        && observed.pods.iter().any(super::restore::fails_to_start);
    if current == Cluster && !has_one_shard && !is_stuck {
        return waiting(current, "waiting until the other shards are removed".to_owned());
    }
    // A pod without a process reads the ConfigMap when it starts.
    let is_silent =
        |pod: &&PodFact| pod.view.state().is_none() && !pod.container.running_id.is_empty();
    let silent = observed.pods.iter().find(is_silent);
    if let Some(why) = behind.or(silent.map(|pod| format!("waiting until {} responds", pod.name))) {
        return waiting(current, why);
    }
    if target == Cluster && !has_only_current_files(observed) {
        return waiting(current, "waiting until every pod runs and is in sync".to_owned());
    }
    waiting(next, format!("the nodes will enter the stage {}", next.as_str()))
}

/// Describes a node that is not in the stage `current` yet. One that has refused to leave
/// `way_back` must not hold up the return to it.
fn first_behind(
    observed: &Observed,
    current: ClientMode,
    way_back: Option<ClientMode>,
) -> Option<String> {
    let pod = first_pod(observed, |state| {
        let mode = state.mode;
        mode != current && (Some(mode) != way_back || state.config_fault.is_empty())
    })?;
    Some(match pod.view.state().map_or("", |state| &state.config_fault) {
        "" => format!("waiting for {} to load its configuration", pod.name),
        fault => format!("{} failed to change: {fault}", pod.name),
    })
}

/// False while a volume may have keys in other databases. Its node could not start in cluster mode.
pub(super) fn has_only_current_files(observed: &Observed) -> bool {
    let is_current =
        |node: &Member<'_>| node.is_durable() && (node.is_serving_primary() || node.is_synced());
    let members = observed.pods.iter().filter_map(|pod| member(pod, observed));
    let current = members.filter(is_current).count();
    let desired = observed.stateful_sets.iter().map(|set| usize::from(set.replicas)).sum();
    current >= observed.pods.len().max(desired).max(1)
}

/// The primary's pod, while Kubernetes still sends clients to a pod that has failed. It takes about
/// a minute to notice a crashed Kubernetes node.
fn primary_beside_failed_pod(cluster: &ValidatedCluster, observed: &Observed) -> Option<String> {
    let topology = Topology::new(&cluster.name, observed.carried.cluster_id.as_ref()?, observed);
    let has_failed = |pod: &PodFact| {
        let mut failed = topology.heard.values().filter(|node| node.fail);
        pod.ready && !pod.deleting && failed.any(|node| node.position == Some((0, pod.ordinal)))
    };
    let is_needed = observed.pods.iter().any(|pod| pod.view.state().is_none() && has_failed(pod));
    match topology.leader(0) {
        Leader::Member(leader) if is_needed && leader.is_serving_primary() && leader.pod.ready => {
            Some(leader.pod.name.clone())
        }
        _ => None,
    }
}
