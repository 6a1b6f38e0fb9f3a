//! Resizes a pod in place, where its revision is outdated only by CPU and memory (ADR 57).
//!
//! A revision is a hash, and Kubernetes rewrites quantities. So each pod is annotated with the
//! resources that its revision was made from, and that record also tracks a resize:
//!
//! ```text
//!   label revision A    record A
//!   label `resizing`    record B, attempts 0    a lower limit waits for the node
//!   label `resizing`    record B, attempts n    requested, and waiting for the kubelet
//!   label revision B    record B                the kubelet reports the new resources
//! ```
//!
//! No spec has the revision `resizing`, so such a pod is outdated even if the edit is undone.
//! `rollout.rs` chooses the pod, and replaces one that cannot be resized. `memory.rs` moves
//! `maxmemory`: up after the limits, and down before them.

use std::collections::BTreeMap;

use holdfast_wire::state::NodeState;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::memory::{config_map, is_below};
use super::{Context, MetadataPatch, Plan, Step};
use crate::api::{ANNOTATION_RESOURCES, LABEL_REVISION, LABEL_TEMPLATE, quantity};
use crate::facts::{Amounts, Observed, PodFact, PodResources};
use crate::resources::{io_threads, max_memory_in, revision, revision_in};
use crate::validate::ValidatedCluster;

/// The revision label of a pod from the beginning of a resize to its end.
const RESIZING: &str = "resizing";

/// Requests that the API server may refuse before the pod is replaced, and the time between them.
const ATTEMPTS_MAX: u32 = 3;
const ATTEMPT_MS: u64 = 2000;

/// How long the node gets to shrink, and then the kubelet to enact the request. Also the time
/// between further requests for a pod that cannot be replaced.
const TIMEOUT_MS: u64 = 60_000;

/// The annotation `holdfast.dev/resources`.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Record {
    revision: String,
    /// As the spec of that revision has them.
    resources: Amounts,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    resize: Option<Progress>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Progress {
    attempts: u32,
    /// The time of the last attempt, or of the beginning.
    at_ms: i64,
}

/// One stage of a resize, with the patch of the pod that records it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resize {
    pub stage: ResizeStage,
    pub patch: MetadataPatch,
}

/// The rows of the table above.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ResizeStage {
    Record,
    Begin,
    /// After the patch, asks the pod's `resize` subresource for these resources.
    Request(Amounts),
    Finish,
}

impl std::fmt::Display for Resize {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.stage {
            ResizeStage::Record | ResizeStage::Begin => self.patch.describe(f),
            ResizeStage::Request(_) => write!(f, "resize pod {}", self.patch.name),
            ResizeStage::Finish => write!(f, "finish the resize of pod {}", self.patch.name),
        }
    }
}

/// What an outdated pod needs.
pub(super) enum Verdict {
    /// The resize goes on, with this step if there is one. The text describes it.
    Resize(Option<Step>, String),
    /// Only its resources are outdated, but it must be replaced for this reason.
    Replace(String),
    /// Likewise, because the API server refuses. The step asks once more, if that is due.
    Refused(Option<Step>),
}

/// Annotates the up-to-date pods, so that a later edit can resize them.
pub(super) fn record(context: &Context<'_>, plan: &mut Plan) {
    let desired = record_text(context, None);
    let pods = context.observed.pods.iter();
    for pod in pods.filter(|pod| pod.revision == context.revision && !pod.deleting) {
        if context.observed.resources_of(pod).is_some_and(|live| live.record != desired) {
            plan.steps.push(step(ResizeStage::Record, pod, &[], desired.clone()));
        }
    }
}

pub(super) fn has_begun(pod: &PodFact) -> bool {
    pod.revision == RESIZING
}

/// Whether the kubelet may yet enact an earlier request, which the pod no longer shows.
pub(super) fn is_unsettled(observed: &Observed, pod: &PodFact) -> bool {
    has_begun(pod) && observed.resources_of(pod).is_some_and(|live| live.pending.is_some())
}

/// Whether a resize is to lower the memory limit of one of the pods. This ignores the timeouts,
/// so that the answer stays the same while a pod can be neither resized nor replaced.
pub(super) fn any_shrinks_in_place(
    cluster: &ValidatedCluster,
    observed: &Observed,
    pods: &[&PodFact],
) -> bool {
    let mut pods = pods.iter().filter(|pod| shrinks(cluster, observed, pod)).peekable();
    pods.peek().is_some()
        && Context::new(cluster, observed).is_some_and(|context| {
            let mut records = pods.filter_map(|pod| recorded(&context, pod));
            context.storage.remaining == 0
                && records.any(|(.., former)| obstacle(&former, cluster).is_none())
        })
}

/// Whether the kubelet reports a higher memory limit for the pod's container than the spec has.
fn shrinks(cluster: &ValidatedCluster, observed: &Observed, pod: &PodFact) -> bool {
    observed.resources_of(pod).is_some_and(|live| {
        let enacted = live.enacted.limits.get("memory");
        is_below(cluster.memory_limit_bytes(), enacted.and_then(|limit| quantity::bytes(limit)))
    })
}

/// Whether resizes, as far as is known now, bring every pod up to date.
pub(crate) fn is_enough(cluster: &ValidatedCluster, observed: &Observed) -> bool {
    Context::new(cluster, observed).is_some_and(|context| {
        let mut outdated = observed.pods.iter().filter(|pod| pod.revision != context.revision);
        outdated.all(|pod| matches!(next(&context, pod), Some(Verdict::Resize(..))))
    })
}

/// Why the pod may not get a lower memory limit yet, whether it is resized or replaced. A replica
/// ignores its own `maxmemory`, and holds whatever its primary accepts. So this has no timeout.
pub(super) fn why_limit_stays(context: &Context<'_>, pod: &PodFact) -> Option<String> {
    if !is_below(context.cluster.memory_limit_bytes(), pod.memory_limit_bytes) {
        return None;
    }
    let max_bytes = context.cluster.max_memory_bytes;
    let config = config_map(context.observed).filter(|live| max_memory_in(live) == max_bytes);
    // A node that refuses one directive applies the others.
    let is_behind = |state: &NodeState| {
        config.is_none_or(|config| state.config_revision != revision_in(config))
            || state.config_fault.contains("maxmemory:")
    };
    let mut of_shard = context.observed.pods.iter().filter(|other| other.shard == pod.shard);
    let behind = of_shard.find(|other| other.view.state().map_or(other.ready, is_behind))?;
    Some(format!("the lower memory limit waits until {} has applied its maxmemory", behind.name))
}

/// `None` if the pod is outdated by more than its resources, or if that is unknown. A step is safe
/// only if [`why_limit_stays`] has no objection.
pub(super) fn next(context: &Context<'_>, pod: &PodFact) -> Option<Verdict> {
    let (cluster, observed) = (context.cluster, context.observed);
    if context.storage.remaining > 0 {
        return None;
    }
    let (live, record, former) = recorded(context, pod)?;
    if let Some(why) = obstacle(&former, cluster) {
        return Some(Verdict::Replace(why.to_owned()));
    }
    let desired = effective(&amounts(cluster));
    let is_requested = includes(&live.requested, &desired);
    if is_requested && live.pending.is_none() && includes(&live.enacted, &desired) {
        // The StatefulSet counts the pod as updated by the name that it gives to the new template.
        let set = context.stateful_set(pod.shard).filter(|set| !set.template.is_empty());
        let step = set.map(|set| {
            let labels = [(LABEL_REVISION, &*context.revision), (LABEL_TEMPLATE, &*set.template)];
            step(ResizeStage::Finish, pod, &labels, record_text(context, None))
        });
        return Some(Verdict::Resize(step, "the pod has its new resources".to_owned()));
    }
    let progress = record.resize.filter(|_| record.revision == context.revision);
    let attempts = progress.map_or(0, |progress| progress.attempts);
    let waited_ms = progress.map_or(0, |progress| observed.at_ms.abs_diff(progress.at_ms));
    let mark = |attempts| {
        let text = record_text(context, Some(Progress { attempts, at_ms: observed.at_ms }));
        let stage =
            if attempts == 0 { ResizeStage::Begin } else { ResizeStage::Request(desired.clone()) };
        step(stage, pod, &[(LABEL_REVISION, RESIZING)], text)
    };
    let wait = |why: String| match waited_ms {
        TIMEOUT_MS.. => Verdict::Replace(why),
        _ => Verdict::Resize(progress.is_none().then(|| mark(0)), format!("resizing: {why}")),
    };
    if is_requested {
        return Some(match live.pending {
            Some(why) if live.is_infeasible => Verdict::Replace(why),
            why => wait(why.unwrap_or_else(|| "the kubelet has not applied it".to_owned())),
        });
    }
    if let Some(limit_bytes) = cluster.memory_limit_bytes()
        && shrinks(cluster, observed, pod)
    {
        let resident_bytes = pod.view.state()?.resident_bytes;
        // Above this mark, a node reduces its maxmemory, and would evict keys that fit.
        let halfway_bytes = limit_bytes.midpoint(cluster.max_memory_bytes.unwrap_or(0));
        if resident_bytes > halfway_bytes.max(limit_bytes / 8 * 7) {
            let why = "the node's resident memory is too close to the new limit";
            return Some(wait(why.to_owned()));
        }
    }
    let is_due = attempts == 0 || waited_ms >= ATTEMPT_MS;
    Some(if attempts > ATTEMPTS_MAX || is_due && attempts == ATTEMPTS_MAX {
        Verdict::Refused((waited_ms >= TIMEOUT_MS).then(|| mark(ATTEMPTS_MAX + 1)))
    } else {
        let step = is_due.then(|| mark(attempts + 1));
        Verdict::Resize(step, "resizing: requesting the new resources".to_owned())
    })
}

/// Why a pod that is outdated only by its resources is replaced.
pub(super) fn failure(context: &Context<'_>, pod: &PodFact) -> Option<String> {
    let why = match next(context, pod)? {
        Verdict::Resize(..) => return None,
        Verdict::Replace(why) => why,
        Verdict::Refused(_) => "Kubernetes refuses the request; see the StepFailed events".into(),
    };
    Some(format!("it cannot be resized: {why}"))
}

/// Why pods cannot go from one spec's resources to the other's without a restart.
pub(crate) fn obstacle(former: &ValidatedCluster, next: &ValidatedCluster) -> Option<&'static str> {
    let [old, new] = [former, next].map(|cluster| effective(&amounts(cluster)));
    let lists = [(&old.requests, &new.requests), (&old.limits, &new.limits)];
    let is_fixed = |name: &&String| !["cpu", "memory"].contains(&name.as_str());
    let added = &next.pod_template;
    // Other containers count too, and then the API server decides.
    let is_alone = added.sidecars.is_empty() && added.init_containers.is_empty();
    if lists.iter().any(|(old, new)| old.keys().any(|name| !new.contains_key(name))) {
        Some("a request or a limit is removed")
    } else if lists.iter().any(|(old, new)| new.keys().filter(is_fixed).any(|n| !same(n, old, new)))
    {
        Some("a resource other than CPU and memory changes")
    } else if old.requests.is_empty() || is_alone && is_guaranteed(&old) != is_guaranteed(&new) {
        Some("the QoS class changes")
    } else if io_threads(former) != io_threads(next) {
        Some("the CPU request changes io-threads, which a node reads only at startup")
    } else if json!(added).to_string().contains("\"resourceFieldRef\"") {
        Some("spec.podTemplate passes resources to a container through resourceFieldRef")
    } else {
        None
    }
}

/// The pod's facts, its record and the spec that it was made for, if that differs from this one in
/// nothing but its resources.
fn recorded(
    context: &Context<'_>,
    pod: &PodFact,
) -> Option<(PodResources, Record, ValidatedCluster)> {
    let live = context.observed.resources_of(pod)?;
    let record: Record = serde_json::from_str(&live.record).ok()?;
    let spec_with = |Amounts { requests, limits }| ValidatedCluster {
        requests,
        limits,
        ..context.cluster.clone()
    };
    let is_valid = (has_begun(pod) || pod.revision == record.revision)
        && revision(&spec_with(record.resources.clone()), context.cluster_id) == record.revision;
    // The record of a resize is its target, and what that adds may never have been granted.
    let mut former = effective(&record.resources);
    former.requests.retain(|name, _| live.requested.requests.contains_key(name));
    former.limits.retain(|name, _| live.requested.limits.contains_key(name));
    is_valid.then(|| (live.clone(), record, spec_with(former)))
}

fn record_text(context: &Context<'_>, resize: Option<Progress>) -> String {
    let (revision, resources) = (context.revision.clone(), amounts(context.cluster));
    json!(Record { revision, resources, resize }).to_string()
}

fn step(stage: ResizeStage, pod: &PodFact, labels: &[(&str, &str)], record: String) -> Step {
    let labels = labels.iter().map(|&(name, value)| (name.to_owned(), Some(value.to_owned())));
    let patch = MetadataPatch {
        is_claim: false,
        name: pod.name.clone(),
        uid: pod.uid.clone(),
        labels: labels.collect(),
        annotations: [(ANNOTATION_RESOURCES.to_owned(), Some(record))].into(),
    };
    Step::Resize(Box::new(Resize { stage, patch }))
}

fn amounts(cluster: &ValidatedCluster) -> Amounts {
    Amounts { requests: cluster.requests.clone(), limits: cluster.limits.clone() }
}

/// What a new pod would get: a limit stands in for a missing request.
pub(crate) fn effective(Amounts { requests, limits }: &Amounts) -> Amounts {
    let requests = limits.clone().into_iter().chain(requests.clone()).collect();
    Amounts { requests, limits: limits.clone() }
}

fn is_guaranteed(amounts: &Amounts) -> bool {
    ["cpu", "memory"].iter().all(|name| same(name, &amounts.requests, &amounts.limits))
}

/// A pod may have more than is desired, from a LimitRange.
fn includes(live: &Amounts, desired: &Amounts) -> bool {
    let lists = [(&live.requests, &desired.requests), (&live.limits, &desired.limits)];
    lists.iter().all(|(live, desired)| desired.keys().all(|name| same(name, live, desired)))
}

/// Whether both lists have the same amount of a resource, however it is written.
fn same(name: &str, one: &BTreeMap<String, String>, other: &BTreeMap<String, String>) -> bool {
    let value = |list: &BTreeMap<String, String>| match name {
        "cpu" => quantity::thousandths(list.get(name)?),
        _ => quantity::bytes(list.get(name)?).map(u128::from),
    };
    value(one).is_some() && value(one) == value(other)
}
