//! Keeps the operator away from a cluster whose nodes are too old for it.
//!
//! A release works beside the one before it, and no further back. This is the only place that
//! compares a node's version. The evidence, best first:
//!
//! 1. The version in a node's reply.
//! 2. `status.version`, while a pod is silent or there is none.
//! 3. The tag in the StatefulSets, if there is nothing else. The operator of 0.4.0 empties
//!    `status.version` when no node responds, as in a hibernation.
//!
//! Without evidence the gate is open, because a cluster must be able to wake and heal.
//!
//! An old node in a cluster that is new, or has passed the gate before, came from a wrong image.
//! The gate then opens as soon as the spec asks for other pods, so that the mistake can be undone.

use std::collections::BTreeSet;

use holdfast_wire::state::{BootState, NodeState};

use super::rollout::{delete, template_is_current};
use super::{Context, Plan, Target, backup, is_paused_or_deleted, plan_ungated, users};
use crate::facts::{NodeView, Observed, PodFact};
use crate::resources::{arbiter_revision, revision};
use crate::validate::{ValidatedCluster, parse_version};

/// The oldest release whose nodes this operator manages: the one before its own.
pub(crate) const NODE_VERSION_MIN: &str = "0.4.0";

/// What the nodes' versions allow.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Gate {
    /// Every node has shown a supported version, now or earlier.
    Open,
    /// No node is known to be too old, but some have not responded yet.
    Unknown,
    /// The spec no longer asks for the pods that a wrong image has brought.
    Correcting,
    /// Nothing may change.
    Closed {
        /// The unsupported versions, separated by commas.
        versions: String,
        /// Correcting the image opens the gate.
        is_correctable: bool,
    },
}

pub(crate) fn judge(spec: &ValidatedCluster, observed: &Observed) -> Gate {
    let closed = |versions: BTreeSet<&str>, is_correctable| Gate::Closed {
        versions: Vec::from_iter(versions).join(","),
        is_correctable,
    };
    let states = observed.all_pods().filter_map(|pod| pod.view.state());
    let mut old: BTreeSet<_> = states.map(|it| &*it.version).filter(|it| is_too_old(it)).collect();
    let is_new = observed.carried.cluster_id.is_some() && !observed.carried.formed;
    if !is_new && !observed.versions.has_passed {
        let mut known = known_versions(observed);
        if known.is_empty() {
            known.extend(observed.stateful_sets.iter().filter_map(|set| tag(&set.state.image)));
        }
        old.extend(known.into_iter().filter(|version| is_too_old(version)));
        if !old.is_empty() {
            return closed(old, false);
        }
    }
    if !old.is_empty() {
        if asks_for_old_pod(spec, observed) { closed(old, true) } else { Gate::Correcting }
    } else if observed.versions.has_passed || has_every_reply(observed) {
        Gate::Open
    } else {
        Gate::Unknown
    }
}

/// Whether the pod's node would reject `holdfast-durability replicated`.
pub(super) fn lacks_replicated_mode(pod: &PodFact) -> bool {
    let version = pod.view.state().and_then(|state| parse_version(&state.version));
    version.is_some() && version < parse_version("0.5.0")
}

/// The versions for `status.version`. Silence does not clear a cluster of an old one.
pub(crate) fn known_versions(observed: &Observed) -> BTreeSet<&str> {
    let states = observed.pods.iter().filter_map(|pod| pod.view.state());
    let mut versions: BTreeSet<_> = states.map(|state| &*state.version).collect();
    let recorded = observed.versions.reported.split_terminator(',');
    if versions.is_empty() {
        versions.extend(recorded);
    } else if !observed.versions.has_passed && !has_every_reply(observed) {
        versions.extend(recorded.filter(|version| is_too_old(version)));
    }
    versions
}

/// The plan behind a closed gate: a deletion, and a status for each request that has to wait.
pub(super) fn hold(spec: &ValidatedCluster, observed: &Observed) -> Plan {
    const WHY: &str = "has nodes of an unsupported version; see its condition Blocked";
    let mut plan = Plan::default();
    is_paused_or_deleted(spec, observed, &mut plan);
    users::hold(observed, WHY, &mut plan);
    backup::hold(observed, WHY, &mut plan);
    plan
}

/// Deletes the old pods that hold no last copy, and sends their nodes no command meanwhile. The
/// ordinary rolling update replaces an old node that has become a primary.
pub(super) fn correct(spec: &ValidatedCluster, observed: &Observed) -> Plan {
    let is_spare = |pod: &&PodFact| {
        pod.view.state().is_some_and(|state| is_old(pod) && holds_no_last_copy(state, observed))
            && !spec.fenced.contains(&pod.name)
    };
    let spare: Vec<_> = observed.pods.iter().filter(is_spare).collect();
    if spare.is_empty() || spec.paused || observed.deleting {
        return plan_ungated(spec, observed);
    }
    let observed = &with_old_nodes_silent(observed);
    let (target, mut plan) = (Target::of(spec, observed), plan_ungated(spec, observed));
    if let Some(context) = Context::new(target.cluster(), observed) {
        let due = spare.iter().filter(|it| !it.deleting && template_is_current(&context, it.shard));
        plan.steps.extend(due.map(|pod| delete(pod, "its node's version is not supported")));
    }
    plan
}

/// The programs of 0.2.0 report 0.1.0. A text that is no version proves nothing.
fn is_too_old(version: &str) -> bool {
    parse_version(version).is_some_and(|version| Some(version) < parse_version(NODE_VERSION_MIN))
}

fn is_old(pod: &PodFact) -> bool {
    pod.view.state().is_some_and(|state| is_too_old(&state.version))
}

fn tag(image: &str) -> Option<&str> {
    let name = image.split('@').next()?;
    Some(name.rsplit_once(':')?.1)
}

fn has_every_reply(observed: &Observed) -> bool {
    !observed.pods.is_empty() && observed.pods.iter().all(|pod| pod.view.state().is_some())
}

/// Whether an old node's pod is up to date, so that its replacement would be old too.
fn asks_for_old_pod(spec: &ValidatedCluster, observed: &Observed) -> bool {
    let target = Target::of(spec, &with_old_nodes_silent(observed));
    let cluster_id = observed.carried.cluster_id.as_ref().and_then(|id| id.parse().ok());
    let (cluster, cluster_id) = (target.cluster(), cluster_id.unwrap_or(spec.new_cluster_id));
    let has_old = |pods: &[PodFact], desired: String| {
        pods.iter().any(|pod| is_old(pod) && pod.revision == desired)
    };
    has_old(&observed.pods, revision(cluster, cluster_id))
        || has_old(&observed.arbiters, arbiter_revision(cluster, cluster_id))
}

/// Their replies lack fields, and the defaults would mislead the planner.
fn with_old_nodes_silent(observed: &Observed) -> Observed {
    let mut observed = observed.clone();
    for pod in observed.pods.iter_mut().chain(&mut observed.arbiters).filter(|pod| is_old(pod)) {
        pod.view = NodeView::Silent { for_ms: 0 };
    }
    observed
}

fn holds_no_last_copy(state: &NodeState, observed: &Observed) -> bool {
    let mut others =
        observed.pods.iter().filter(|it| !it.deleting).filter_map(|it| it.view.state());
    state.stays_out
        || state.slots.is_empty() && state.keys == 0 && state.primary_id.is_empty()
        || others.any(|other| other.node_id == state.primary_id && other.boot == BootState::Ready)
}
