//! Validates the labels and annotations that a spec adds to generated objects.
//!
//! The API server rejects a whole object for one bad label, which would block every other edit. So
//! such errors are found here and reported by field.

use std::collections::BTreeMap;

use super::Faults;
use crate::api::{ClientService, Gateway, Metadata, RedisClusterSpec};

/// The operator and Kubernetes select on these labels.
pub(super) const OWN_LABELS: [&str; 4] = [
    "app.kubernetes.io/name",
    "app.kubernetes.io/instance",
    "app.kubernetes.io/component",
    "app.kubernetes.io/managed-by",
];

/// `deletionPolicy` sets and removes these annotations.
const OWN_ANNOTATIONS: [&str; 2] =
    ["argocd.argoproj.io/compare-options", "argocd.argoproj.io/sync-options"];

/// Kubernetes' length limit for a label value, and for a key without its prefix.
const SEGMENT_MAX: usize = 63;

/// The settings of the Services, the StatefulSets and the gateway's Deployment.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ObjectSettings {
    /// The Service for clients.
    pub service: ClientService,
    /// The headless Service.
    pub headless_service: Metadata,
    /// Each shard's StatefulSet.
    pub stateful_set: Metadata,
    /// `spec.gateway`.
    pub gateway: Option<Gateway>,
    /// `spec.sentinel.masterName`, if Sentinel is enabled.
    pub sentinel_master_name: Option<String>,
}

/// Its only floating-point numbers are resource amounts from JSON, which has no NaN.
impl Eq for ObjectSettings {}

pub(super) fn check(spec: &RedisClusterSpec, faults: &mut Faults) -> ObjectSettings {
    let networking = &spec.networking;
    let settings = ObjectSettings {
        service: networking.service.clone().unwrap_or_default(),
        headless_service: networking.headless_service.clone().unwrap_or_default(),
        stateful_set: spec.stateful_set.clone().unwrap_or_default(),
        gateway: super::gateway::check(spec, faults),
        sentinel_master_name: super::gateway::master_name(spec, faults),
    };
    let gateway = spec.gateway.clone().unwrap_or_default();
    for (path, metadata) in [
        ("spec.networking.service", &settings.service.metadata),
        ("spec.networking.headlessService", &settings.headless_service),
        ("spec.statefulSet", &settings.stateful_set),
        ("spec.gateway.service", &gateway.service.metadata),
    ] {
        check_maps(path, &metadata.labels, &metadata.annotations, faults);
        for key in OWN_ANNOTATIONS.iter().filter(|key| metadata.annotations.contains_key(**key)) {
            let why = "is managed by the operator; use spec.deletionPolicy: Protect instead";
            faults.add(format!("{path}.annotations.{key}"), why);
        }
    }
    check_maps("spec.networking.external", &networking.external.labels, &BTreeMap::new(), faults);
    if let Some(storage) = &spec.storage {
        check_maps("spec.storage", &storage.metadata.labels, &storage.metadata.annotations, faults);
    }
    settings
}

/// Checks the fields `labels` and `annotations` below `path`.
pub(super) fn check_maps(
    path: &str,
    labels: &BTreeMap<String, String>,
    annotations: &BTreeMap<String, String>,
    faults: &mut Faults,
) {
    for (field, keys) in [("labels", labels), ("annotations", annotations)] {
        for key in keys.keys() {
            if let Some(why) = key_error(key) {
                faults.add(format!("{path}.{field}.{key}"), why);
            }
        }
    }
    for (key, value) in labels {
        if !value.is_empty() && !is_name_segment(value) {
            let why = "a label value must be at most 63 letters, digits, '-', '_' or '.', and \
                       start and end with a letter or digit; use an annotation for other text";
            faults.add(format!("{path}.labels.{key}"), why);
        }
    }
}

fn key_error(key: &str) -> Option<&'static str> {
    if key.starts_with("holdfast.dev/") || OWN_LABELS.contains(&key) {
        return Some("is reserved for the operator; choose another key");
    }
    let (prefix, name) = key.rsplit_once('/').unwrap_or(("example.org", key));
    let is_domain = prefix.len() <= 253 && prefix.split('.').all(is_dns_label);
    (!(is_domain && is_name_segment(name))).then_some(
        "is not a valid key: use an optional DNS prefix and at most 63 letters, digits, '-', '_' \
         or '.'",
    )
}

/// Whether the text may name a Secret, a ServiceAccount or a claim.
pub(super) fn is_dns_name(text: &str) -> bool {
    let is_part = |part: &str| {
        !part.is_empty()
            && part.trim_matches('-') == part
            && part.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-')
    };
    text.len() <= 253 && text.split('.').all(is_part)
}

/// Whether the text may name a container or a volume.
pub(super) fn is_dns_label(text: &str) -> bool {
    is_name_segment(text) && !text.contains(|c: char| c.is_ascii_uppercase() || "_.".contains(c))
}

fn is_name_segment(text: &str) -> bool {
    let ends = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
    text.len() <= SEGMENT_MAX
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
        && ends(text.chars().next())
        && ends(text.chars().next_back())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_operators_keys_are_refused_on_every_object() {
        let fine = json!({"app.kubernetes.io/part-of": "shop"});
        let spec = json!({
            "shards": 1,
            "networking": {
                "service": {"labels": {"holdfast.dev/cluster": "other"}},
                "headlessService": {"annotations": {OWN_ANNOTATIONS[1]: "Prune=false"}},
                "external": {"labels": {"a": "not a word"}},
            },
            "statefulSet": {"labels": fine},
            "storage": {"size": "1Gi", "labels": {"app.kubernetes.io/name": "other"}},
        });
        let mut faults = Faults::default();
        check(&serde_json::from_value(spec).unwrap(), &mut faults);
        assert_eq!(
            faults.0.iter().map(|fault| &fault.path).collect::<Vec<_>>(),
            [
                "spec.networking.service.labels.holdfast.dev/cluster",
                "spec.networking.headlessService.annotations.argocd.argoproj.io/sync-options",
                "spec.networking.external.labels.a",
                "spec.storage.labels.app.kubernetes.io/name",
            ]
        );
    }
}
