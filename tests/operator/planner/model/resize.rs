//! The `resize` subresource, and kubelets that enact a resize two ticks after its request.
//!
//! A pod's template holds what is enacted. The invariants: a resized pod's limit holds its resident
//! memory and every `maxmemory` of its shard, and a shard has one resize at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use holdfast::api::{LABEL_REVISION, quantity};
use holdfast::facts::{Observed, PodResources};
use holdfast::plan::{Resize, ResizeStage};
use serde_json::{Value, json};

use super::{Node, Pod, TICK_MS, World};

const RECORD: &str = "holdfast.dev/resources";

/// How Kubernetes responds to a resize.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Resizing {
    #[default]
    Works,
    /// As before version 1.33, where the kubelet reports no resources.
    Unsupported,
    /// By RBAC, a quota or validation.
    Refused,
    /// The kubelet reports this condition, and does nothing.
    Stuck(&'static str),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Resizes {
    pub(crate) kubernetes: Resizing,
    /// What each node has resident beyond its data.
    pub(crate) fragmentation_bytes: u64,
    /// The number of requests, refused or not.
    pub(crate) requests: usize,
    /// Requests that are not enacted yet and their time, by pod UID.
    pending: BTreeMap<String, (Value, i64)>,
    resized: BTreeSet<String>,
}

/// The container's resources, with the API server's default for requests.
fn enacted(pod: &Pod) -> Value {
    let mut resources = pod.template["spec"]["containers"][0]["resources"].clone();
    with_requests(&mut resources);
    resources
}

fn with_requests(resources: &mut Value) {
    for (name, limit) in resources["limits"].as_object().unwrap().clone() {
        resources["requests"].as_object_mut().unwrap().entry(name).or_insert(limit);
    }
}

fn limit_in(resources: &Value) -> Option<u64> {
    quantity::bytes(resources["limits"]["memory"].as_str()?)
}

impl World {
    /// The relabelling of a pod, and the request that its stage calls for.
    pub(super) fn resize(&mut self, Resize { stage, patch }: &Resize) -> Result<(), String> {
        self.patch_metadata(patch);
        let Some(Some(revision)) = patch.labels.get(LABEL_REVISION) else { return Ok(()) };
        let pod = self.pods.get_mut(&patch.name).filter(|pod| pod.uid == patch.uid);
        let pod = pod.ok_or("no such pod")?;
        pod.revision.clone_from(revision);
        let (shard, uid) = (pod.shard, pod.uid.clone());
        let ResizeStage::Request(resources) = stage else { return Ok(()) };
        self.resizes.requests += 1;
        if self.resizes.kubernetes == Resizing::Refused {
            return Err("403".into());
        }
        let mut others = self.pods.values().filter(|pod| pod.shard == shard && pod.uid != uid);
        if others.any(|pod| self.resizes.pending.contains_key(&pod.uid)) {
            self.violations.push(format!("two pods of shard {shard} are resized at once"));
        }
        self.resizes.pending.insert(uid, (json!(resources), self.now_ms));
        Ok(())
    }

    pub(super) fn resize_tick(&mut self) {
        for pod in self.pods.values_mut().filter(|_| self.resizes.kubernetes == Resizing::Works) {
            let is_due = |(_, at_ms): &(Value, i64)| self.now_ms >= at_ms + 2 * TICK_MS;
            if self.resizes.pending.get(&pod.uid).is_some_and(is_due) {
                let (resources, _) = self.resizes.pending.remove(&pod.uid).unwrap();
                Rc::make_mut(&mut pod.template)["spec"]["containers"][0]["resources"] = resources;
                self.resizes.resized.insert(pod.uid.clone());
            }
        }
        let mut violations = Vec::new();
        let is_watched =
            |pod: &Pod| pod.revision == "resizing" || self.resizes.resized.contains(&pod.uid);
        for (name, pod) in self.pods.iter().filter(|(_, pod)| is_watched(pod)) {
            let Some(limit) = limit_in(&enacted(pod)) else { continue };
            let resident = pod.node.map(|id| self.resident_bytes(&self.nodes[&id]));
            let of_shard = self.pods.iter().filter(|(_, other)| other.shard == pod.shard);
            let max = of_shard.map(|(other, _)| self.max_memory_of(other)).max().unwrap();
            if max > limit / 10 * 9 + 9 || resident > Some(limit) {
                violations.push(format!("{name} has {limit} bytes for {max} and {resident:?}"));
            }
        }
        self.violations.extend(violations);
    }

    fn max_memory_of(&self, pod: &str) -> u64 {
        let line = self.config_of(pod).lines().find_map(|line| line.strip_prefix("maxmemory "));
        line.map_or(u64::MAX, |bytes| bytes.parse().unwrap())
    }

    pub(super) fn resident_bytes(&self, node: &Node) -> u64 {
        self.bytes_of(&node.keyed) + self.resizes.fragmentation_bytes
    }

    /// The lower of the requested and the enacted limit.
    pub(super) fn limit_bytes(&self, pod: &Pod) -> Option<u64> {
        let default = || quantity::bytes(self.default_limit.as_ref()?);
        let enacted =
            limit_in(&pod.template["spec"]["containers"][0]["resources"]).or_else(default);
        let requested = self.resizes.pending.get(&pod.uid).and_then(|(all, _)| limit_in(all));
        enacted.into_iter().chain(requested).min()
    }

    pub(super) fn observe_resources(&self, observed: &mut Observed) {
        let condition = match self.resizes.kubernetes {
            Resizing::Unsupported => return,
            Resizing::Stuck(condition) => condition,
            Resizing::Works | Resizing::Refused => "InProgress",
        };
        for pod in self.pods.values() {
            let (enacted, pending) = (enacted(pod), self.resizes.pending.get(&pod.uid));
            if enacted["requests"] == json!({}) {
                continue;
            }
            let record = self.patched.get(&pod.uid).and_then(|live| live.annotations.get(RECORD));
            let amounts = |all: &Value| serde_json::from_value(all.clone()).unwrap();
            let resources = PodResources {
                record: record.cloned().unwrap_or_default(),
                requested: amounts(pending.map_or(&enacted, |(resources, _)| resources)),
                enacted: amounts(&enacted),
                pending: pending.map(|_| condition.to_owned()),
                is_infeasible: pending.is_some() && condition.starts_with("Infeasible"),
            };
            observed.pod_resources.insert(pod.uid.clone(), resources);
        }
    }
}
