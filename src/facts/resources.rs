//! The resources of a pod's node container: those in its spec, and those that the kubelet reports.
//!
//! [`PodFact`] cannot grow, so the observe stage adds them to the live ConfigMap, by pod uid.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Observed, PodFact};
use crate::internal::resources::Kind;

/// The field of the live ConfigMap.
pub(crate) const POD_RESOURCES: &str = "podResources";

/// Requests and limits, as Kubernetes quantities by the name of the resource.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Amounts {
    pub(crate) requests: BTreeMap<String, String>,
    pub(crate) limits: BTreeMap<String, String>,
}

/// Known only for a pod whose kubelet can resize it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct PodResources {
    /// The annotation `holdfast.dev/resources`, or empty.
    pub(crate) record: String,
    /// What the pod's spec asks for.
    pub(crate) requested: Amounts,
    /// What the container has.
    pub(crate) enacted: Amounts,
    /// Why the kubelet has not finished a resize, as `Reason: message`.
    pub(crate) pending: Option<String>,
}

impl Observed {
    pub(crate) fn resources_of(&self, pod: &PodFact) -> Option<PodResources> {
        let config_map = self.objects.iter().find(|fact| fact.kind == Kind::ConfigMap)?;
        PodResources::deserialize(config_map.live[POD_RESOURCES].get(&pod.uid)?).ok()
    }
}
