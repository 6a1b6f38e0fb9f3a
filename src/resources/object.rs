//! A rendered object that is ready to be applied, and the kinds that it can have.

use kube::core::{ApiResource, GroupVersionKind};
use serde_json::{Value, json};

use crate::api::ANNOTATION_APPLIED;
use crate::validate::fnv64;

/// The kinds that the operator renders.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// `v1` ServiceAccount.
    ServiceAccount,
    /// `v1` Secret.
    Secret,
    /// `v1` ConfigMap.
    ConfigMap,
    /// `v1` Service.
    Service,
    /// `networking.k8s.io/v1` NetworkPolicy.
    NetworkPolicy,
    /// `policy/v1` PodDisruptionBudget.
    PodDisruptionBudget,
    /// `apps/v1` StatefulSet.
    StatefulSet,
    /// `apps/v1` Deployment.
    Deployment,
    /// `cert-manager.io/v1` Certificate.
    Certificate,
    /// `monitoring.coreos.com/v1` PodMonitor.
    PodMonitor,
}

impl Kind {
    /// `apiVersion` of the kind.
    pub(crate) fn api_version(self) -> &'static str {
        match self {
            Self::ServiceAccount | Self::Secret | Self::ConfigMap | Self::Service => "v1",
            Self::NetworkPolicy => "networking.k8s.io/v1",
            Self::PodDisruptionBudget => "policy/v1",
            Self::StatefulSet | Self::Deployment => "apps/v1",
            Self::Certificate => "cert-manager.io/v1",
            Self::PodMonitor => "monitoring.coreos.com/v1",
        }
    }

    /// `kind` as Kubernetes names it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::ServiceAccount => "ServiceAccount",
            Self::Secret => "Secret",
            Self::ConfigMap => "ConfigMap",
            Self::Service => "Service",
            Self::NetworkPolicy => "NetworkPolicy",
            Self::PodDisruptionBudget => "PodDisruptionBudget",
            Self::StatefulSet => "StatefulSet",
            Self::Deployment => "Deployment",
            Self::Certificate => "Certificate",
            Self::PodMonitor => "PodMonitor",
        }
    }

    /// The add-on that provides this kind, or `None` for a built-in kind.
    pub(crate) fn comes_with(self) -> Option<&'static str> {
        match self {
            Self::Certificate => Some("cert-manager"),
            Self::PodMonitor => Some("the Prometheus operator"),
            _ => None,
        }
    }

    /// The `ApiResource` for requests about this kind.
    pub(crate) fn resource(self) -> ApiResource {
        let (group, version) = self.api_version().split_once('/').unwrap_or(("", "v1"));
        let gvk = GroupVersionKind::gvk(group, version, self.as_str());
        ApiResource::from_gvk_with_plural(&gvk, self.plural())
    }

    /// The plural in a path of the API.
    pub(crate) fn plural(self) -> &'static str {
        match self {
            Self::ServiceAccount => "serviceaccounts",
            Self::Secret => "secrets",
            Self::ConfigMap => "configmaps",
            Self::Service => "services",
            Self::NetworkPolicy => "networkpolicies",
            Self::PodDisruptionBudget => "poddisruptionbudgets",
            Self::StatefulSet => "statefulsets",
            Self::Deployment => "deployments",
            Self::Certificate => "certificates",
            Self::PodMonitor => "podmonitors",
        }
    }
}

/// One rendered object: the whole manifest, with namespace, owner, labels and hash.
#[derive(Clone, Debug, PartialEq)]
pub struct Object {
    /// Its kind.
    pub kind: Kind,
    /// Its name.
    pub name: String,
    /// Hash over the manifest; also in its annotation `holdfast.dev/applied`.
    pub hash: String,
    /// The manifest for server-side apply.
    pub manifest: Value,
}

impl Object {
    /// Completes a manifest: kind, version and the annotation with the hash.
    pub(super) fn new(kind: Kind, name: String, mut manifest: Value) -> Self {
        if let Some(fields) = manifest.as_object_mut() {
            fields.insert("apiVersion".to_owned(), kind.api_version().into());
            fields.insert("kind".to_owned(), kind.as_str().into());
        }
        let hash = hash(&manifest);
        if let Some(metadata) = manifest.get_mut("metadata").and_then(Value::as_object_mut) {
            let annotations = metadata.entry("annotations").or_insert_with(|| json!({}));
            annotations[ANNOTATION_APPLIED] = hash.as_str().into();
        }
        Self { kind, name, hash, manifest }
    }
}

/// Hash of a value, the same whatever the order of its keys: 16 hexadecimal digits.
pub(super) fn hash(value: &Value) -> String {
    let mut text = String::new();
    write_sorted(value, &mut text);
    format!("{:016x}", fnv64(text.as_bytes()))
}

fn write_sorted(value: &Value, text: &mut String) {
    match value {
        Value::Object(fields) => {
            let mut sorted: Vec<(&String, &Value)> = fields.iter().collect();
            sorted.sort_unstable_by_key(|(key, _)| *key);
            text.push('{');
            for (key, field) in sorted {
                write_string(key, text);
                text.push(':');
                write_sorted(field, text);
                text.push(',');
            }
            text.push('}');
        }
        Value::Array(items) => {
            text.push('[');
            for item in items {
                write_sorted(item, text);
                text.push(',');
            }
            text.push(']');
        }
        Value::String(string) => write_string(string, text),
        leaf => text.push_str(&leaf.to_string()),
    }
}

/// Writes a JSON string. Few need escaping, and the serializer would be much of a reconcile's time.
fn write_string(string: &str, text: &mut String) {
    let mut rest = string.as_bytes();
    while let [first, tail @ ..] = rest {
        if matches!(first, ..b' ' | b'"' | b'\\') {
            return text.push_str(&Value::from(string).to_string());
        }
        rest = tail;
    }
    text.push('"');
    text.push_str(string);
    text.push('"');
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Object(fields) => fields.is_empty(),
        Value::Array(items) => items.is_empty(),
        other => other.is_null(),
    }
}

/// Whether `live` contains everything in `desired`. Fields that others added are ignored, but
/// fields that they changed are not.
pub fn is_within(desired: &Value, live: &Value) -> bool {
    match (desired, live) {
        (Value::Object(desired), Value::Object(live)) => {
            desired.iter().all(|(key, desired)| match live.get(key) {
                Some(live) => is_within(desired, live),
                // The API server leaves out what is empty.
                None => is_empty(desired),
            })
        }
        (Value::Array(desired), Value::Array(live)) => {
            desired.len() == live.len()
                && desired.iter().zip(live).all(|(desired, live)| is_within(desired, live))
        }
        (desired, live) => desired == live,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Any difference would change revisions, and so replace pods.
    #[test]
    fn strings_are_hashed_as_their_json() {
        for character in ('\0'..='\u{ff}').chain(['\u{2028}', char::MAX]) {
            let (string, mut text) = (format!("a{character}"), String::new());
            write_string(&string, &mut text);
            assert_eq!(text, json!(string).to_string());
        }
    }
}
