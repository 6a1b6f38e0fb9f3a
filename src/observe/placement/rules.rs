//! Evaluates node selectors, node affinity and taints as the scheduler does.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Node, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, Taint, Toleration,
};
use kube::ResourceExt;

use crate::api::Scheduling;
use crate::facts::HostHealth;
use crate::resources::HOSTNAME_LABEL;

/// The only key that `matchFields` allows.
pub(super) const NAME_FIELD: &str = "metadata.name";

fn taints(node: &Node) -> impl Iterator<Item = &Taint> {
    node.spec.iter().flat_map(|spec| spec.taints.iter().flatten())
}

pub(super) fn health(node: &Node) -> HostHealth {
    let mut conditions = node.status.iter().flat_map(|status| status.conditions.iter().flatten());
    if taints(node).any(|taint| taint.key == "node.kubernetes.io/out-of-service") {
        HostHealth::OutOfService
    } else if conditions.any(|c| c.type_ == "Ready" && c.status != "True") {
        HostHealth::NotReady
    } else if node.spec.as_ref().is_some_and(|spec| spec.unschedulable == Some(true)) {
        HostHealth::Cordoned
    } else {
        HostHealth::Ready
    }
}

/// Whether a pod with these rules may be scheduled on the node, if it has enough free capacity.
pub(super) fn accepts(node: &Node, scheduling: &Scheduling) -> bool {
    let affinity = scheduling.affinity.as_ref().and_then(|all| all.node_affinity.as_ref());
    let required =
        affinity.and_then(|a| a.required_during_scheduling_ignored_during_execution.as_ref());
    let is_tolerated = |taint: &Taint| {
        taint.effect == "PreferNoSchedule"
            || scheduling.tolerations.iter().any(|toleration| tolerates(toleration, taint))
    };
    let labels = node.labels();
    health(node) == HostHealth::Ready
        && taints(node).all(is_tolerated)
        && scheduling.node_selector.iter().all(|(key, value)| labels.get(key) == Some(value))
        && required.is_none_or(|required| selects(required, &node.name_any(), labels))
}

fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    let text = |field: &Option<String>| field.clone().unwrap_or_default();
    let (key, effect) = (text(&toleration.key), text(&toleration.effect));
    (key.is_empty() || key == taint.key)
        && (effect.is_empty() || effect == taint.effect)
        && (text(&toleration.operator) == "Exists" || text(&toleration.value) == text(&taint.value))
}

pub(super) fn selects(
    selector: &NodeSelector,
    name: &str,
    labels: &BTreeMap<String, String>,
) -> bool {
    selector.node_selector_terms.iter().any(|term| {
        let expressions = term.match_expressions.iter().flatten();
        let by_label = expressions.map(|rule| holds(rule, labels.get(&rule.key).map(|v| &**v)));
        let by_name = term.match_fields.iter().flatten().map(|rule| holds(rule, Some(name)));
        // An empty term selects nothing.
        by_label.chain(by_name).reduce(|all, one| all && one).unwrap_or(false)
    })
}

fn holds(rule: &NodeSelectorRequirement, value: Option<&str>) -> bool {
    let values = rule.values.as_deref().unwrap_or_default();
    let is_listed = value.is_some_and(|value| values.iter().any(|listed| listed == value));
    let numbers = || Some((value?.parse::<i64>().ok()?, values.first()?.parse::<i64>().ok()?));
    match rule.operator.as_str() {
        "In" => is_listed,
        "NotIn" => !is_listed,
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        "Gt" => numbers().is_some_and(|(value, bound)| value > bound),
        "Lt" => numbers().is_some_and(|(value, bound)| value < bound),
        _ => false,
    }
}

/// The label and value that tie a volume to a single Kubernetes node. `None` for a volume that a
/// zone or several nodes can mount. CSI drivers for local disks have labels of their own, whose
/// value is the name of the node that the volume was provisioned for. A volume that is tied by
/// the node's name has [`NAME_FIELD`] in place of a label.
pub(super) fn only_node(
    affinity: &NodeSelector,
    provisioned_for: Option<&str>,
) -> Option<(String, String)> {
    let [NodeSelectorTerm { match_expressions, match_fields }] = &affinity.node_selector_terms[..]
    else {
        return None;
    };
    match_fields.iter().chain(match_expressions).flatten().find_map(|rule| {
        let [value] = rule.values.as_deref()? else { return None };
        let names_node =
            [HOSTNAME_LABEL, NAME_FIELD].contains(&&*rule.key) || provisioned_for == Some(value);
        (rule.operator == "In" && names_node).then(|| (rule.key.clone(), value.clone()))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    fn selector(key: &str, operator: &str, values: &[&str]) -> Value {
        let rule = json!({"key": key, "operator": operator, "values": values});
        json!({"nodeSelectorTerms": [{"matchExpressions": [rule]}]})
    }

    #[test]
    fn only_a_volume_of_one_kubernetes_node_is_local() {
        let is_local = |key, values: &[&str]| {
            only_node(&from_value(selector(key, "In", values)).unwrap(), Some("a.example"))
                .is_some()
        };
        assert!(is_local(HOSTNAME_LABEL, &["a"]));
        assert!(is_local("topology.topolvm.io/node", &["a.example"]));
        assert!(!is_local("topology.kubernetes.io/zone", &["zone-a"]));
        assert!(!is_local(HOSTNAME_LABEL, &["a", "b"]));
    }

    #[test]
    fn a_volume_that_is_pinned_by_the_node_name_is_local() {
        let only = |operator: &str| {
            let rule = json!({"key": NAME_FIELD, "operator": operator, "values": ["a"]});
            let affinity = json!({"nodeSelectorTerms": [{"matchFields": [rule]}]});
            only_node(&from_value(affinity).unwrap(), None)
        };
        assert_eq!(only("In"), Some((NAME_FIELD.to_owned(), "a".to_owned())));
        assert_eq!(only("NotIn"), None);
    }

    #[test]
    fn a_node_accepts_pods_by_its_labels_taints_and_health() {
        let check = |spec: Value, scheduling: Value| {
            let metadata = json!({"name": "a", "labels": {"pool": "memory", "cores": "8"}});
            let node = from_value(json!({"metadata": metadata, "spec": spec})).unwrap();
            accepts(&node, &from_value(scheduling).unwrap())
        };
        let required = |key, operator, value| {
            let when = "requiredDuringSchedulingIgnoredDuringExecution";
            json!({"affinity": {"nodeAffinity": {when: selector(key, operator, &[value])}}})
        };
        let tainted = || json!({"taints": [{"key": "gpu", "value": "1", "effect": "NoSchedule"}]});
        assert!(check(json!({}), json!({"nodeSelector": {"pool": "memory"}})));
        assert!(!check(json!({}), json!({"nodeSelector": {"pool": "disk"}})));
        assert!(!check(json!({"unschedulable": true}), json!({})));
        assert!(!check(tainted(), json!({"tolerations": [{"key": "gpu", "value": "2"}]})));
        assert!(check(tainted(), json!({"tolerations": [{"key": "gpu", "operator": "Exists"}]})));
        assert!(check(json!({}), required("cores", "Gt", "4")));
        assert!(!check(json!({}), required("pool", "NotIn", "memory")));
    }
}
