//! Adapts a pod whose default user has no Secret: its password is in a file, or there is none.
//!
//! The differences are container arguments. The ConfigMap stays the same, because a container that
//! restarts during a switch reads it, and must find the file that its own pod mounts.

use serde_json::{Value, json};

use crate::validate::{PasswordSource, ValidatedCluster};

/// The volume with the default user's Secret.
pub(crate) const PASSWORD_VOLUME: &str = "default-user";

/// Changes a pod spec that was rendered for a password in a Secret, if there is no such Secret.
pub(super) fn adapt(cluster: &ValidatedCluster, spec: &mut Value) {
    let path = match &cluster.password_sources.in_pods {
        PasswordSource::File(path) => path.as_str(),
        PasswordSource::None => "",
        _ => return,
    };
    for list in ["/volumes", "/containers/0/volumeMounts"] {
        if let Some(Value::Array(items)) = spec.pointer_mut(list) {
            items.retain(|item| item["name"] != PASSWORD_VOLUME);
        }
    }
    if let Some(Value::Array(args)) = spec.pointer_mut("/containers/0/args") {
        args.extend(["--requirepass-file", path, "--masterauth-file", path].map(Value::from));
        if path.is_empty() {
            args.extend(["--protected-mode", "no"].map(Value::from));
        }
    }
    // For `holdfast-node cli`, which does not see the arguments.
    if let Some(Value::Array(env)) = spec.pointer_mut("/containers/0/env") {
        env.push(json!({"name": "HOLDFAST_PASSWORD_FILE", "value": path}));
    }
}
