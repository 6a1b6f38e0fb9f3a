//! Mirrors events from `events.k8s.io` into the core group.
//!
//! Kubernetes stores one object and serves it in both groups. Here the newer form is stored and
//! copied to the core group, which `kubectl get events` and `kubectl describe` read. Core events
//! are not copied back.

use serde_json::{Value, json};

use crate::object::{self, at, text};
use crate::resource::TypeId;

/// True for the group that is mirrored.
pub(crate) fn is_mirrored(of: &TypeId) -> bool {
    of.group == "events.k8s.io" && of.plural == "events"
}

/// The type that events are mirrored to.
pub(crate) fn mirror() -> TypeId {
    TypeId::new("", "events")
}

/// The equivalent event in the core group.
pub(crate) fn to_core(event: &Value) -> Value {
    let first = [text(event, &["eventTime"]), text(event, &["metadata", "creationTimestamp"])];
    let first = first.into_iter().find(|at| !at.is_empty()).unwrap_or("");
    let last = match text(event, &["series", "lastObservedTime"]) {
        "" => first,
        last => last,
    };
    // The core group's times have whole seconds.
    let seconds = |at: &str| object::parse_rfc3339(at).map(object::rfc3339);
    let reporter = text(event, &["reportingController"]);
    let mut core = json!({
        "apiVersion": "v1", "kind": "Event", "metadata": event.get("metadata"),
        "involvedObject": event.get("regarding"), "reason": event.get("reason"),
        "message": event.get("note"), "type": event.get("type"), "action": event.get("action"),
        "source": {"component": reporter}, "reportingComponent": reporter,
        "reportingInstance": event.get("reportingInstance"),
        "eventTime": event.get("eventTime"), "series": event.get("series"),
        "related": event.get("related"), "firstTimestamp": seconds(first),
        "lastTimestamp": seconds(last),
        "count": at(event, &["series", "count"]).cloned().unwrap_or(json!(1)),
    });
    if let Some(map) = core.as_object_mut() {
        map.retain(|_, value| !value.is_null());
    }
    core
}
