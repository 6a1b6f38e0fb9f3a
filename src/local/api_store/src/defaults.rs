//! Server-side defaults of built-in types.
//!
//! Only the defaults that clients and controllers here read back are filled in. Custom types take
//! theirs from the schema.

use base64::prelude::*;
use serde_json::{Value, json};

use crate::object::{at, set, text};

/// Fills in what is absent.
pub(crate) fn fill(kind: &str, object: &mut Value) {
    match kind {
        "Pod" => pod(object, &["spec"]),
        "StatefulSet" => stateful_set(object),
        "Deployment" => {
            absent(object, &["spec", "replicas"], json!(1));
            pod(object, &["spec", "template", "spec"]);
        }
        "Service" => service(object),
        "PersistentVolumeClaim" => absent(object, &["spec", "volumeMode"], json!("Filesystem")),
        "Namespace" => absent(object, &["spec", "finalizers"], json!(["kubernetes"])),
        "Secret" => {
            absent(object, &["type"], json!("Opaque"));
            secret(object);
        }
        _ => {}
    }
}

fn absent(object: &mut Value, path: &[&str], value: Value) {
    if at(object, path).is_none_or(Value::is_null) {
        set(object, path, value);
    }
}

fn pod(object: &mut Value, spec: &[&str]) {
    let below = |key: &'static str| -> Vec<&str> {
        spec.iter().copied().chain(std::iter::once(key)).collect()
    };
    absent(object, &below("restartPolicy"), json!("Always"));
    absent(object, &below("terminationGracePeriodSeconds"), json!(30));
    absent(object, &below("dnsPolicy"), json!("ClusterFirst"));
    absent(object, &below("schedulerName"), json!("default-scheduler"));
    absent(object, &below("securityContext"), json!({}));
    for list in ["containers", "initContainers"] {
        let containers = spec
            .iter()
            .try_fold(&mut *object, |here, key| here.get_mut(*key))
            .and_then(|spec| spec.get_mut(list))
            .and_then(Value::as_array_mut);
        containers.into_iter().flatten().for_each(container);
    }
}

fn container(container: &mut Value) {
    let image = text(container, &["image"]);
    let name = image.rsplit('/').next().unwrap_or(image);
    let latest = !image.contains('@') && (!name.contains(':') || name.ends_with(":latest"));
    let policy = if latest { "Always" } else { "IfNotPresent" };
    absent(container, &["imagePullPolicy"], json!(policy));
    absent(container, &["resources"], json!({}));
    absent(container, &["terminationMessagePath"], json!("/dev/termination-log"));
    absent(container, &["terminationMessagePolicy"], json!("File"));
    let ports = container.get_mut("ports").and_then(Value::as_array_mut);
    for port in ports.into_iter().flatten() {
        absent(port, &["protocol"], json!("TCP"));
    }
    for probe in ["startupProbe", "livenessProbe", "readinessProbe"] {
        let Some(probe) = container.get_mut(probe).filter(|p| p.is_object()) else { continue };
        absent(probe, &["timeoutSeconds"], json!(1));
        absent(probe, &["periodSeconds"], json!(10));
        absent(probe, &["successThreshold"], json!(1));
        absent(probe, &["failureThreshold"], json!(3));
        if probe.get("httpGet").is_some() {
            absent(probe, &["httpGet", "scheme"], json!("HTTP"));
        }
    }
}

fn stateful_set(object: &mut Value) {
    absent(object, &["spec", "replicas"], json!(1));
    absent(object, &["spec", "podManagementPolicy"], json!("OrderedReady"));
    absent(object, &["spec", "revisionHistoryLimit"], json!(10));
    absent(object, &["spec", "updateStrategy", "type"], json!("RollingUpdate"));
    let retention = json!({"whenDeleted": "Retain", "whenScaled": "Retain"});
    absent(object, &["spec", "persistentVolumeClaimRetentionPolicy"], retention);
    pod(object, &["spec", "template", "spec"]);
    let claims = object.pointer_mut("/spec/volumeClaimTemplates").and_then(Value::as_array_mut);
    for claim in claims.into_iter().flatten() {
        absent(claim, &["apiVersion"], json!("v1"));
        absent(claim, &["kind"], json!("PersistentVolumeClaim"));
        absent(claim, &["spec", "volumeMode"], json!("Filesystem"));
        absent(claim, &["status", "phase"], json!("Pending"));
    }
}

fn service(object: &mut Value) {
    absent(object, &["spec", "type"], json!("ClusterIP"));
    absent(object, &["spec", "sessionAffinity"], json!("None"));
    absent(object, &["spec", "internalTrafficPolicy"], json!("Cluster"));
    let ports = object.pointer_mut("/spec/ports").and_then(Value::as_array_mut);
    for port in ports.into_iter().flatten() {
        absent(port, &["protocol"], json!("TCP"));
        if let Some(number) = port.get("port").cloned() {
            absent(port, &["targetPort"], number);
        }
    }
}

/// `data` loses its line breaks, which clients do not expect. `stringData` is write-only: it ends
/// up in `data`, encoded.
fn secret(object: &mut Value) {
    let data = object.get_mut("data").and_then(Value::as_object_mut);
    for value in data.into_iter().flat_map(|data| data.values_mut()) {
        if let Some(bytes) = value.as_str().and_then(secret_value) {
            *value = BASE64_STANDARD.encode(bytes).into();
        }
    }
    let Some(Value::Object(plain)) = crate::object::remove(object, &["stringData"]) else { return };
    for (key, value) in plain {
        let encoded = BASE64_STANDARD.encode(value.as_str().unwrap_or(""));
        set(object, &["data", &key], encoded.into());
    }
}

/// Decodes a value in a Secret's `data`. Kubernetes allows line breaks, as `base64` writes them.
pub fn secret_value(text: &str) -> Option<Vec<u8>> {
    BASE64_STANDARD.decode(text.replace(char::is_whitespace, "")).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn string_data_of_a_secret_becomes_data() {
        let mut secret = json!({"stringData": {"password": "foo"}});
        fill("Secret", &mut secret);
        assert_eq!(secret, json!({"type": "Opaque", "data": {"password": "Zm9v"}}));
    }
}
