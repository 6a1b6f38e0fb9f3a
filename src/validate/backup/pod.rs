//! Checks the settings of an agent's pod, for which Kubernetes would refuse the pod.

use super::object_name;
use crate::api::AgentPod;
use crate::validate::metadata::{OWN_LABELS, check_maps};
use crate::validate::{Faults, resources};

pub(in crate::validate) fn check(path: &str, pod: Option<&AgentPod>, faults: &mut Faults) {
    let Some(pod) = pod else { return };
    // The operator's values replace these, and release 0.2.0 accepted them.
    let mut labels = pod.labels.clone().unwrap_or_default();
    labels.retain(|key, _| !OWN_LABELS.contains(&key.as_str()));
    check_maps(path, &labels, &pod.annotations.clone().unwrap_or_default(), faults);
    let account = pod.service_account_name.as_deref().filter(|name| !name.is_empty());
    object_name(&format!("{path}.serviceAccountName"), account, faults);
    let Some(desired) = &pod.resources else { return };
    resources(&format!("{path}.resources"), desired, faults);
    for (field, amounts) in [("requests", &desired.requests), ("limits", &desired.limits)] {
        for name in amounts.keys().filter(|name| !is_resource(name)) {
            let message = "is not a resource; use cpu, memory or ephemeral-storage";
            faults.add(format!("{path}.resources.{field}.{name}"), message);
        }
    }
}

fn is_resource(name: &str) -> bool {
    ["cpu", "memory", "ephemeral-storage"].contains(&name)
        || name.starts_with("hugepages-")
        || name.contains('/')
}
