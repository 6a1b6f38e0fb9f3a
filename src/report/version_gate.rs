//! The condition `Blocked`, `status.version`, and the whole report behind a closed version gate.
//!
//! That report keeps every field that an operator reads back, so that the previous release can
//! continue with it.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::conditions::{Judgement, Verdict, merge, no};
use super::{Outcome, Report, count_shards, events, gitops, keep_volatile_figures, slot_counts};
use crate::api::RedisCluster;
use crate::conditions::ConditionType;
use crate::facts::Observed;
use crate::plan::Plan;
use crate::plan::topology::Topology;
use crate::plan::version_gate::{Gate, NODE_VERSION_MIN, known_versions};
use crate::validate::ValidatedCluster;

const UNSUPPORTED: &str = "UnsupportedNodeVersion";

/// When these are not healthy, they record something that no later observation shows.
const RECORDS: [ConditionType; 4] = [
    ConditionType::TLSReady,
    ConditionType::DataLost,
    ConditionType::Hibernated,
    ConditionType::ContinuousArchiving,
];

pub(super) fn version(observed: &Observed) -> String {
    Vec::from_iter(known_versions(observed)).join(",")
}

pub(super) fn blocked(gate: &Gate) -> Judgement {
    match gate {
        Gate::Open => no("SupportedNodeVersion", "the operator supports the nodes' version"),
        Gate::Unknown => no("NodeVersionUnknown", "not every node has reported its version yet"),
        Gate::Correcting => no("ImageCorrected", "the unsupported nodes are being replaced"),
        Gate::Closed { versions, is_correctable } => {
            let remedy = if *is_correctable {
                format!("Set spec.image to an image of {NODE_VERSION_MIN} or later")
            } else {
                format!(
                    "Go back to the operator of {NODE_VERSION_MIN}, wake the cluster if it is \
                     hibernated, update its nodes to {NODE_VERSION_MIN}, and then upgrade the \
                     operator again. docs/upgrade.md has the steps"
                )
            };
            let message = format!(
                "the cluster has nodes of version {versions}, and this operator needs \
                 {NODE_VERSION_MIN} or later, so it changes and repairs nothing. {remedy}"
            );
            (true, UNSUPPORTED, message)
        }
    }
}

/// The report for a `gate` that is closed.
pub(super) fn report(
    object: &RedisCluster,
    spec: &ValidatedCluster,
    observed: &Observed,
    plan: &Plan,
    outcome: &Outcome,
    gate: &Gate,
) -> Report {
    let is_correctable = matches!(gate, Gate::Closed { is_correctable: true, .. });
    let (message, standing) = (blocked(gate).2, object.status.clone().unwrap_or_default());
    let verdict = |kind, holds, reason| Verdict { kind, holds, reason, message: message.clone() };
    let mut ready = verdict(ConditionType::Ready, false, "Blocked");
    if let Some(deletion) = plan.waiting_on.first() {
        ready.message = deletion.to_string();
    }
    let summary = gitops::of_stalled(&ready);
    let mut verdicts = vec![ready, verdict(ConditionType::Blocked, true, UNSUPPORTED)];
    verdicts.extend(summary);
    verdicts
        .extend(is_correctable.then(|| verdict(ConditionType::UpdateBlocked, true, UNSUPPORTED)));

    let mut status = standing.clone();
    status.observed_generation = object.metadata.generation.unwrap_or_default();
    let phase = if observed.deleting { "Deleting" } else { "Blocked" };
    phase.clone_into(&mut status.phase);
    status.conditions =
        conditions(&standing.conditions, &verdicts, status.observed_generation, observed.at_ms);
    (status.version, status.operation) = (version(observed), None);
    (status.newer_node_image, status.indexing) = (String::new(), Vec::new());
    status.gateway = observed.gateway().map(crate::facts::GatewayFact::counts);
    status.backup.iter_mut().for_each(|backup| backup.archive_lag_seconds = None);
    status.standby.iter_mut().for_each(|standby| standby.lag_seconds = None);
    let topology = Topology::new(&spec.name, &standing.cluster_id, observed);
    status.slots = slot_counts(&topology);
    count_shards(spec, observed, &topology, &mut status);
    keep_volatile_figures(&standing, &mut status);

    let is_new = !ConditionType::Blocked.is_true(&standing.conditions);
    let mut events = Vec::from_iter(is_new.then(|| events::note(true, UNSUPPORTED, message)));
    events.extend(events::of_deletion(observed, outcome));
    Report { status, events }
}

/// The verdicts, and the other standing conditions with the status `Unknown`.
fn conditions(
    standing: &[Condition],
    verdicts: &[Verdict],
    generation: i64,
    at_ms: i64,
) -> Vec<Condition> {
    const UNKNOWN: &str = "Unknown";
    let of_kind = |kind: ConditionType| {
        if let Some(verdict) = verdicts.iter().find(|verdict| verdict.kind == kind) {
            return merge(standing, std::slice::from_ref(verdict), generation, at_ms).pop();
        }
        let old = kind.find(standing)?;
        let is_healthy = kind.healthy_status() == Some(old.status == "True");
        if old.status == UNKNOWN || RECORDS.contains(&kind) && !is_healthy {
            return Some(old.clone());
        }
        let message = "this is not checked while the condition Blocked is True".to_owned();
        let verdict = Verdict { kind, holds: false, reason: "NotChecked", message };
        let new = merge(&[], &[verdict], generation, at_ms).pop()?;
        Some(Condition { status: UNKNOWN.to_owned(), ..new })
    };
    ConditionType::ALL.into_iter().filter_map(of_kind).collect()
}
