//! The resources of a pod's node container: those in its spec, and those that the kubelet reports.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Observed, PodFact};

/// Requests and limits, as Kubernetes quantities by the name of the resource.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Amounts {
    pub requests: BTreeMap<String, String>,
    pub limits: BTreeMap<String, String>,
}

/// Known only for a pod whose kubelet can resize it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PodResources {
    /// The annotation `holdfast.dev/resources`, or empty.
    pub record: String,
    /// What the pod's spec asks for.
    pub requested: Amounts,
    /// What the container has.
    pub enacted: Amounts,
    /// Why the kubelet has not finished a resize, as `Reason: message`.
    pub pending: Option<String>,
    /// That reason is `Infeasible`, so the kubelet never will.
    #[serde(skip)]
    pub is_infeasible: bool,
}

impl Observed {
    pub(crate) fn resources_of(&self, pod: &PodFact) -> Option<&PodResources> {
        self.pod_resources.get(&pod.uid)
    }
}
