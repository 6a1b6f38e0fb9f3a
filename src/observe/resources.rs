//! Observes the resources of the nodes' containers, and the progress of their resize.

use std::collections::BTreeMap;
use std::sync::Arc;

use ::kube::ResourceExt;
use k8s_openapi::api::core::v1::{Pod, ResourceRequirements};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

use super::kube::CONTAINER;
use crate::api::{ANNOTATION_RESOURCES, quantity};
use crate::facts::{Amounts, PodResources};
use crate::runtime::cache::entry::RESIZE_CONDITIONS;

/// The facts by pod uid.
pub(super) fn of_pods(pods: Vec<Arc<Pod>>) -> BTreeMap<String, PodResources> {
    pods.into_iter().filter_map(|pod| Some((pod.uid()?, of(&pod)?))).collect()
}

/// The memory limit that the kubelet reports for the node's container.
pub(super) fn enacted_limit_bytes(pod: &Pod) -> Option<u64> {
    quantity::bytes(&enacted(pod)?.limits.as_ref()?.get("memory")?.0)
}

/// `None` from a kubelet that cannot resize, and for a container without resources.
fn of(pod: &Pod) -> Option<PodResources> {
    let node = pod.spec.as_ref()?.containers.iter().find(|one| one.name == CONTAINER)?;
    let status = pod.status.as_ref()?;
    let mut conditions = status.conditions.iter().flatten();
    let condition = conditions.find(|one| RESIZE_CONDITIONS.contains(&one.type_.as_str()));
    // The status may still be about an earlier request.
    let is_stale = status.observed_generation.is_some()
        && status.observed_generation < pod.metadata.generation;
    let pending = match condition {
        _ if is_stale => Some("the kubelet has not seen the request".to_owned()),
        None => None,
        Some(condition) => Some(match (&condition.reason, &condition.message) {
            (Some(reason), Some(message)) => format!("{reason}: {message}"),
            (reason, _) => reason.clone().unwrap_or_else(|| "InProgress".to_owned()),
        }),
    };
    let reason = condition.and_then(|condition| condition.reason.as_deref());
    Some(PodResources {
        record: pod.annotations().get(ANNOTATION_RESOURCES).cloned().unwrap_or_default(),
        requested: amounts(node.resources.as_ref()?),
        enacted: amounts(enacted(pod)?),
        pending,
        is_infeasible: !is_stale && reason == Some("Infeasible"),
    })
}

fn enacted(pod: &Pod) -> Option<&ResourceRequirements> {
    let mut containers = pod.status.as_ref()?.container_statuses.iter().flatten();
    containers.find(|one| one.name == CONTAINER)?.resources.as_ref()
}

fn amounts(resources: &ResourceRequirements) -> Amounts {
    let texts = |list: &Option<BTreeMap<String, Quantity>>| {
        list.iter().flatten().map(|(name, amount)| (name.clone(), amount.0.clone())).collect()
    };
    Amounts { requests: texts(&resources.requests), limits: texts(&resources.limits) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_condition_counts_only_once_the_kubelet_has_seen_the_latest_request() {
        let pod = |seen: i64| -> Pod {
            let limit = |memory: &str| json!({"limits": {"memory": memory}});
            let node = json!({"name": "node", "image": "", "imageID": "", "ready": true,
                "restartCount": 0, "resources": limit("1Gi")});
            let condition = json!({"type": "PodResizePending", "status": "True",
                "reason": "Infeasible", "message": "too large"});
            let whole = json!({
                "metadata": {"generation": 3},
                "spec": {"containers": [{"name": "node", "resources": limit("2Gi")}]},
                "status": {"observedGeneration": seen, "conditions": [condition],
                    "containerStatuses": [node]},
            });
            serde_json::from_value(whole).unwrap()
        };
        assert_eq!(of(&pod(3)).unwrap().pending.unwrap(), "Infeasible: too large");
        assert!(of(&pod(2)).unwrap().pending.unwrap().contains("has not seen"));
        assert_eq!([2, 3].map(|seen| of(&pod(seen)).unwrap().is_infeasible), [false, true]);
        let fact = super::super::kube::pod_fact_in;
        let mut named = pod(3);
        (named.metadata.name, named.metadata.uid) = (Some("a-0-0".into()), Some("u".into()));
        assert_eq!(fact(&named, 0).unwrap().memory_limit_bytes, Some(1 << 30));
    }
}
