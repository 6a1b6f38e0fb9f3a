//! Undoes manual edits of a StatefulSet, and treats `kubectl rollout restart` as a shard's restart.
//!
//! An edit is recognized by `metadata.managedFields`: another manager owns a part of the spec, or
//! the operator no longer owns a field that it applied. Values are never compared. API defaults and
//! the changes of mutating webhooks have no manager, so they cause no writes (invariant S6).
//!
//! Server-side apply removes only fields that the applier owns. So an edit is undone in two writes:
//!
//! 1. [`SetChange::Reclaim`] gives the whole spec to the operator, and lists the pods to replace.
//! 2. The ordinary apply restores the spec. The rolling update then replaces the listed pods.

use std::collections::BTreeSet;

use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::set_patch::{EditCause, RECLAIMED, SetChange};
use super::waiting::WaitingFor;
use super::{Context, Plan};
use crate::api::FIELD_MANAGER;
use crate::facts::{PodFact, StatefulSetFact};
use crate::resources::Object;

const RESTARTED_AT: &str = "f:kubectl.kubernetes.io/restartedAt";

/// Returns true if the StatefulSet must not be applied in this reconcile.
pub(super) fn undo(
    context: &Context<'_>,
    set: &StatefulSetFact,
    desired: &Object,
    plan: &mut Plan,
) -> bool {
    let own = set.state.managers.iter().find(|entry| is_own(entry));
    let lacks_fields = set.applied_hash == desired.hash
        && own.is_some_and(|own| {
            !covers(&spec_of(own)["f:template"], &desired.manifest["spec"]["template"])
        });
    let is_edited = lacks_fields || editors(set).next().is_some();
    if !is_edited && (set.state.replace.is_empty() || set.applied_hash != desired.hash) {
        return false;
    }
    if set.template.is_empty() {
        let message = "waiting for Kubernetes to process an edit of the StatefulSet".to_owned();
        plan.wait(WaitingFor::Update, &set.name, message);
    } else if is_edited {
        plan.steps.push(reclaim(context, set, own, lacks_fields).on(set));
    } else if are_replaced(context, set) {
        plan.steps.push(SetChange::ForgetEdits.on(set));
    }
    is_edited
}

/// Whether a new pod would be created from an edited template.
pub(super) fn is_pending(set: &StatefulSetFact) -> bool {
    set.applied_hash == RECLAIMED || editors(set).next().is_some()
}

fn reclaim(
    context: &Context<'_>,
    set: &StatefulSetFact,
    own: Option<&Value>,
    lacks_fields: bool,
) -> SetChange {
    let templates = || editors(set).map(|entry| &spec_of(entry)["f:template"]);
    let restarts = |fields: &Value| fields["f:metadata"]["f:annotations"][RESTARTED_AT].is_object();
    let names = editors(set).filter_map(|entry| entry["manager"].as_str().map(str::to_owned));
    let is_recent = own.is_none() || !predates_healing(context, set);
    let cause = match own {
        None => EditCause::Restore,
        Some(_) if is_recent && templates().any(restarts) => EditCause::Restart,
        Some(_) => EditCause::Edit(names.collect()),
    };
    let pods = || context.observed.pods.iter().filter(|pod| pod.shard == set.shard);
    let is_listed = |pod: &&PodFact| cause == EditCause::Restart || set.must_replace(pod);
    let mut replace: BTreeSet<_> = pods().filter(is_listed).map(|pod| pod.uid.clone()).collect();
    if is_recent && (lacks_fields || templates().any(Value::is_object)) {
        // A pod may be created from the edited template at any moment until the next apply.
        replace.insert(set.template.clone());
        // There may have been several edits while no operator ran.
        let applied_at_ms = own.and_then(time_ms).unwrap_or_default();
        let newer = pods().filter(|pod| pod.created_at_ms >= applied_at_ms);
        replace.extend(newer.map(|pod| pod.template.clone()).filter(|name| !name.is_empty()));
    }
    let version = set.state.version.clone();
    SetChange::Reclaim { version, managers: with_one_manager(&set.state.managers), replace, cause }
}

/// Whether the edits were made under an operator that ignored them. They are undone, but replace
/// no pod.
fn predates_healing(context: &Context<'_>, set: &StatefulSetFact) -> bool {
    let Some(since_ms) = context.observed.carried.healing_since_ms else { return true };
    let last_edit_ms = editors(set).map(|entry| time_ms(entry).unwrap_or(i64::MAX)).max();
    last_edit_ms.is_some_and(|at_ms| at_ms < since_ms)
}

fn time_ms(entry: &Value) -> Option<i64> {
    Some(entry["time"].as_str()?.parse::<Timestamp>().ok()?.as_millisecond())
}

fn are_replaced(context: &Context<'_>, set: &StatefulSetFact) -> bool {
    let is_new = |pod: &PodFact| !pod.deleting && !set.must_replace(pod);
    (0..set.replicas).all(|ordinal| context.pod(set.shard, ordinal).is_some_and(is_new))
}

fn is_own(entry: &Value) -> bool {
    entry["manager"] == FIELD_MANAGER && entry["operation"] == "Apply"
}

fn spec_of(entry: &Value) -> &Value {
    &entry["fieldsV1"]["f:spec"]
}

/// The other managers of the spec.
fn editors(set: &StatefulSetFact) -> impl Iterator<Item = &Value> {
    let managers = set.state.managers.iter();
    managers.filter(|entry| entry["manager"] != FIELD_MANAGER && spec_of(entry).is_object())
}

/// Moves every field of the spec into the operator's entry. Others keep their labels and
/// annotations.
fn with_one_manager(managers: &[Value]) -> Vec<Value> {
    let mut own = managers.iter().find(|entry| is_own(entry)).cloned().unwrap_or_else(|| {
        json!({
            "manager": FIELD_MANAGER, "operation": "Apply", "apiVersion": "apps/v1",
            "fieldsType": "FieldsV1",
        })
    });
    let mut all = Vec::new();
    for mut entry in managers.iter().filter(|entry| !is_own(entry)).cloned() {
        let Some(fields) = entry["fieldsV1"].as_object_mut() else { continue };
        if let Some(spec) = fields.remove("f:spec") {
            merge(&mut own["fieldsV1"]["f:spec"], &spec);
        }
        if !fields.is_empty() {
            all.push(entry);
        }
    }
    all.push(own);
    all
}

fn merge(into: &mut Value, fields: &Value) {
    if !into.is_object() {
        *into = json!({});
    }
    for (name, inner) in fields.as_object().into_iter().flatten() {
        merge(&mut into[name], inner);
    }
}

/// Whether a `FieldsV1` set includes every field of `desired`. A set without members stands for a
/// whole value.
fn covers(fields: &Value, desired: &Value) -> bool {
    let members = || fields.as_object().into_iter().flatten().filter(|(name, _)| *name != ".");
    match desired {
        _ if fields.is_null() => is_blank(desired),
        _ if members().next().is_none() => true,
        Value::Object(desired) => {
            desired.iter().all(|(name, value)| covers(&fields[format!("f:{name}")], value))
        }
        Value::Array(items) => items
            .iter()
            .all(|item| members().any(|(key, fields)| selects(key, item) && covers(fields, item))),
        _ => true,
    }
}

/// Whether a list key such as `k:{"name":"node"}` fits the item. A key also has defaulted fields.
fn selects(key: &str, item: &Value) -> bool {
    let key = key.strip_prefix("k:").and_then(|key| serde_json::from_str::<Value>(key).ok());
    let mut fields = key.iter().filter_map(Value::as_object).flatten();
    fields.all(|(name, value)| item.get(name).is_none_or(|own| own == value))
}

/// Whether the API server may omit the value.
fn is_blank(value: &Value) -> bool {
    match value {
        Value::Object(fields) => fields.values().all(is_blank),
        Value::Array(items) => items.is_empty(),
        other => other.is_null() || other == "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_field_is_noticed_and_defaults_and_atomic_values_are_not() {
        let desired = json!({"affinity": null, "nodeSelector": {"pool": "a"}, "containers": [{
            "name": "node", "resources": {"limits": {}}, "ports": [{"containerPort": 1}],
            "livenessProbe": {"periodSeconds": 1},
        }]});
        let node = r#"k:{"name":"node"}"#;
        let port = r#"k:{"containerPort":1,"protocol":"TCP"}"#;
        let mut fields = json!({"f:nodeSelector": {}, "f:containers": {node: {
            ".": {}, "f:name": {}, "f:ports": {port: {".": {}, "f:containerPort": {}}},
            "f:livenessProbe": {"f:periodSeconds": {}},
        }}});
        assert!(covers(&fields, &desired));
        fields["f:containers"][node].as_object_mut().unwrap().remove("f:livenessProbe");
        assert!(!covers(&fields, &desired));
    }

    fn entry(manager: &str, operation: &str, fields: Value) -> Value {
        json!({"manager": manager, "operation": operation, "fieldsV1": fields})
    }

    #[test]
    fn other_managers_lose_the_spec_and_keep_their_labels() {
        let managers = [
            entry(FIELD_MANAGER, "Apply", json!({"f:spec": {"f:template": {"f:a": {}}}})),
            entry("scale", "Update", json!({"f:spec": {"f:replicas": {}}})),
            entry(
                "edit",
                "Update",
                json!({"f:metadata": {}, "f:spec": {"f:template": {"f:b": {}}}}),
            ),
        ];
        let spec = json!({"f:replicas": {}, "f:template": {"f:a": {}, "f:b": {}}});
        let expected = [
            entry("edit", "Update", json!({"f:metadata": {}})),
            entry(FIELD_MANAGER, "Apply", json!({"f:spec": spec})),
        ];
        assert_eq!(with_one_manager(&managers), expected);
    }
}
