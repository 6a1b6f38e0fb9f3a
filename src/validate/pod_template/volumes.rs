//! Validates extra volumes and mounts. They must not replace or hide the node's own.

use std::path::{Component, Path};

use k8s_openapi::api::core::v1::{Volume, VolumeMount};
use serde_json::{Map, json};

use super::{Faults, check_name};

/// The volume with the node's data, which other containers may mount too.
pub(super) const DATA: &str = "data";

/// The names of the operator's volumes, whether or not a pod has them yet.
const OWN_VOLUMES: [&str; 6] = [DATA, "config", "default-user", "users", "internal", "tls"];

/// The paths that the node's container uses.
pub(super) const NODE_PATHS: [&str; 5] =
    ["/data", "/etc/holdfast", "/etc/holdfast-secrets", "/etc/holdfast-tls", "/holdfast-node"];

/// Returns the names of the volumes.
pub(super) fn check_volumes<'a>(volumes: &'a [Volume], faults: &mut Faults) -> Vec<&'a str> {
    let mut names = Vec::new();
    for (at, volume) in volumes.iter().enumerate() {
        let path = format!("spec.podTemplate.volumes[{at}]");
        check_name(&path, &volume.name, &OWN_VOLUMES, &mut names, faults);
        // Kubernetes would make a volume whose source the schema has pruned an emptyDir.
        if json!(volume).as_object().map(Map::len) != Some(2) {
            faults.add(path, "must have exactly one source, such as secret, csi or emptyDir");
        }
    }
    names
}

/// Checks a container's mounts against the volumes that it may use and the paths that it has.
pub(super) fn check_mounts(
    container: &str,
    mounts: &[VolumeMount],
    volumes: &[&str],
    reserved: &[&str],
    faults: &mut Faults,
) {
    for (at, mount) in mounts.iter().enumerate() {
        let path = format!("{container}.volumeMounts[{at}]");
        if !volumes.contains(&mount.name.as_str()) {
            let why = format!("spec.podTemplate.volumes has no volume named {:?}", mount.name);
            faults.add(format!("{path}.name"), why);
        }
        let location = Path::new(&mount.mount_path);
        let overlaps =
            |own: &&&str| location.starts_with(own) || Path::new(own).starts_with(location);
        let why =
            if !location.has_root() || location.components().any(|c| c == Component::ParentDir) {
                "must be an absolute path without '..'".to_owned()
            } else if let Some(own) = reserved.iter().find(overlaps) {
                format!("overlaps {own}, which the operator uses; choose another path")
            } else if mounts.iter().take(at).any(|other| Path::new(&other.mount_path) == location) {
                "is already used by another mount".to_owned()
            } else {
                continue;
            };
        faults.add(format!("{path}.mountPath"), why);
    }
}
