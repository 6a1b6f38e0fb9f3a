//! Validates an object before it is stored: its name, the schema and rules of a custom type, and
//! the immutable fields of built-in types.

use serde_json::Value;

use crate::defaults::secret_value;
use crate::failure::{Failure, FieldError};
use crate::object::{self, at, text};
use crate::resource::ResourceType;
use crate::schema;

/// Optimistic locking: a version or uid that is given must be the live one.
pub(super) fn check_version(of: &ResourceType, given: &Value, live: &Value) -> Result<(), Failure> {
    let conflict = |message: String| Failure::Conflict {
        resource: of.qualified_plural(),
        name: object::name(live).to_owned(),
        message,
    };
    let version = text(given, &["metadata", "resourceVersion"]);
    if !version.is_empty() && version != text(live, &["metadata", "resourceVersion"]) {
        return Err(conflict(
            "the object has been modified; please apply your changes to the latest version and \
             try again"
                .into(),
        ));
    }
    let uid = object::uid(given);
    if !uid.is_empty() && uid != object::uid(live) {
        return Err(conflict(format!(
            "Precondition failed: UID in precondition: {uid}, UID in object meta: {}",
            object::uid(live)
        )));
    }
    Ok(())
}

/// A UID refers to an existing object, so a request that names one never creates an object.
pub(super) fn check_unborn(of: &ResourceType, given: &Value) -> Result<(), Failure> {
    let uid = object::uid(given);
    if uid.is_empty() {
        return Ok(());
    }
    Err(Failure::Conflict {
        resource: of.qualified_plural(),
        name: object::name(given).to_owned(),
        message: format!(
            "uid mismatch: the provided object specified uid {uid}, and no existing object was found"
        ),
    })
}

/// Refuses an object with every error that it has.
pub(super) fn validate(
    of: &ResourceType,
    object: &Value,
    live: Option<&Value>,
) -> Result<(), Failure> {
    let mut errors = Vec::new();
    check_name(of, object::name(object), &mut errors);
    if of.custom {
        if let Some(schema) = &of.schema {
            let mut found = schema::validate(schema, object, "");
            // Validation ratcheting: what was stored under an older schema does not block an edit.
            if let Some(live) = live.filter(|_| !found.is_empty()) {
                let stored = schema::validate(schema, live, "");
                found.retain(|error| !stored.contains(error));
            }
            errors.extend(found);
        }
        // As in Kubernetes, rules are evaluated only for objects that pass the schema.
        if errors.is_empty() {
            check_rules(of, object, live, &mut errors);
        }
    }
    if !of.custom && of.kind == "Secret" {
        check_base64(object, &mut errors);
    }
    if let Some(live) = live {
        check_immutable(of, object, live, &mut errors);
    }
    if errors.is_empty() {
        return Ok(());
    }
    let (kind, name) = (of.qualified_kind(), object::name(object).to_owned());
    Err(Failure::Invalid { kind, name, errors })
}

/// The message must not quote the value.
fn check_base64(secret: &Value, errors: &mut Vec<FieldError>) {
    for (key, value) in secret["data"].as_object().into_iter().flatten() {
        if !value.is_null() && value.as_str().and_then(secret_value).is_none() {
            let message = "must be base64; put plain text into stringData";
            errors.push(FieldError::broken_rule(format!("data[{key}]"), message));
        }
    }
}

fn check_name(of: &ResourceType, name: &str, errors: &mut Vec<FieldError>) {
    let label = |part: &str| {
        !part.is_empty()
            && !part.starts_with('-')
            && !part.ends_with('-')
            && part.bytes().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == b'-')
    };
    if !name.split('.').all(label) || name.len() > 253 {
        let detail = "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric \
                      characters, '-' or '.', and must start and end with an alphanumeric \
                      character";
        errors.push(FieldError::invalid("metadata.name", &name.into(), detail));
    } else if matches!(of.kind.as_str(), "Service" | "Namespace") && name.len() > 63 {
        errors.push(FieldError::invalid(
            "metadata.name",
            &name.into(),
            "must be no more than 63 bytes",
        ));
    }
}

fn check_rules(
    of: &ResourceType,
    object: &Value,
    live: Option<&Value>,
    errors: &mut Vec<FieldError>,
) {
    for rule in &of.rules {
        let path: Vec<&str> = rule.path.iter().map(String::as_str).collect();
        let Some(new) = at(object, &path) else { continue };
        let old = live.and_then(|live| at(live, &path));
        if !(rule.holds)(new, old) {
            errors.push(FieldError::broken_rule(rule.field.clone(), &rule.message));
        }
    }
}

fn check_immutable(of: &ResourceType, object: &Value, live: &Value, errors: &mut Vec<FieldError>) {
    const STATEFUL_SET_MUTABLE: [&str; 7] = [
        "replicas",
        "ordinals",
        "template",
        "updateStrategy",
        "revisionHistoryLimit",
        "persistentVolumeClaimRetentionPolicy",
        "minReadySeconds",
    ];
    let [finalizers, former] =
        [object, live].map(|o| object::items(o, &["metadata", "finalizers"]));
    if object::is_terminating(live) && finalizers.iter().any(|name| !former.contains(name)) {
        let why = "no new finalizers can be added if the object is being deleted";
        errors.push(FieldError::forbidden("metadata.finalizers", why));
    }
    match of.kind.as_str() {
        "StatefulSet" => {
            let fixed = |set: &Value| {
                let mut spec = set.get("spec").cloned().unwrap_or_default();
                for field in STATEFUL_SET_MUTABLE {
                    object::remove(&mut spec, &[field]);
                }
                spec
            };
            if fixed(object) != fixed(live) {
                errors.push(FieldError::forbidden(
                    "spec",
                    "updates to statefulset spec for fields other than 'replicas', 'ordinals', \
                     'template', 'updateStrategy', 'revisionHistoryLimit', \
                     'persistentVolumeClaimRetentionPolicy' and 'minReadySeconds' are forbidden",
                ));
            }
        }
        "ConfigMap" | "Secret" if live.get("immutable") == Some(&Value::Bool(true)) => {
            for field in ["data", "binaryData", "immutable"] {
                if object.get(field) != live.get(field) {
                    errors.push(FieldError::forbidden(
                        field,
                        "field is immutable when `immutable` is set",
                    ));
                }
            }
        }
        _ => {}
    }
}
