//! Validates `spec.podTemplate`.
//!
//! The API server rejects a whole StatefulSet for one bad name, which would block every other edit.
//! A name or path that the operator uses would break the node. Both are reported by field.

mod volumes;

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Container, EnvVar};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

use super::metadata::{check_maps, is_dns_label};
use super::{Faults, resources};
use crate::api::quantity::Amount;
use crate::api::{Carried, PodTemplate, RedisCluster, Resources, UserIds};
use volumes::{DATA, NODE_PATHS, check_mounts, check_volumes};

const PATH: &str = "spec.podTemplate";

/// Deprecated annotations, which Kubernetes refuses unless they agree with the security context.
const PROFILES: [&str; 2] =
    ["container.apparmor.security.beta.kubernetes.io/", "seccomp.security.alpha.kubernetes.io/"];

/// The variables that the node's arguments refer to.
const OWN_VARIABLES: [&str; 4] = ["POD_NAME", "POD_NAMESPACE", "POD_IP", "POD_UID"];

const BAD_VARIABLE: &str = "a variable name must contain only letters, digits, '-', '_' or '.', and not start with a digit";

pub(super) fn check(desired: &PodTemplate, faults: &mut Faults) -> PodTemplate {
    check_maps(PATH, &desired.labels, &desired.annotations, faults);
    for key in desired.annotations.keys().filter(|key| PROFILES.iter().any(|p| key.starts_with(p)))
    {
        let why = "is not allowed; set the profile in securityContext instead";
        faults.add(format!("{PATH}.annotations.{key}"), why);
    }
    check_env(PATH, &desired.env, &OWN_VARIABLES, faults);
    let mut volumes = check_volumes(&desired.volumes, faults);
    check_mounts(PATH, &desired.volume_mounts, &volumes, &NODE_PATHS, faults);
    volumes.push(DATA);
    let mut containers = Vec::new();
    for (at, sidecar) in desired.sidecars.iter().enumerate() {
        let path = format!("{PATH}.sidecars[{at}]");
        check_name(&path, &sidecar.name, &["node"], &mut containers, faults);
        if let Some(name) = sidecar.env.keys().find(|name| !is_variable(name)) {
            faults.add(format!("{path}.env.{name}"), BAD_VARIABLE);
        }
        resources(&format!("{path}.resources"), &sidecar.resources, faults);
        let reserved: &[&str] = if sidecar.reads_data { &["/data"] } else { &[] };
        check_mounts(&path, &sidecar.volume_mounts, &volumes, reserved, faults);
    }
    for (at, container) in desired.init_containers.iter().enumerate() {
        let path = format!("{PATH}.initContainers[{at}]");
        check_name(&path, &container.name, &["node"], &mut containers, faults);
        check_init_container(&path, container, &volumes, faults);
    }
    for (field, probe) in
        [("startupProbe", desired.startup_probe), ("livenessProbe", desired.liveness_probe)]
    {
        if probe.and_then(|probe| probe.success_threshold).is_some_and(|count| count != 1) {
            faults.add(format!("{PATH}.{field}.successThreshold"), "must be 1");
        }
    }
    desired.clone()
}

/// The spec's choice, or else that of the template version with which the cluster was created.
pub(super) fn user_ids(object: &RedisCluster) -> UserIds {
    let by_version = match Carried::from_status(object.status.as_ref()).template_version {
        Some(Carried::PLATFORM_IDS_VERSION) => UserIds::Platform,
        _ => UserIds::Fixed,
    };
    object.spec.pod_template.user_ids.unwrap_or(by_version)
}

/// Checks the name of a container or a volume, and adds it to `taken`.
fn check_name<'a>(
    path: &str,
    name: &'a str,
    reserved: &[&str],
    taken: &mut Vec<&'a str>,
    faults: &mut Faults,
) {
    let path = format!("{path}.name");
    if reserved.contains(&name) {
        faults.add(path, format!("{name:?} is reserved for the operator; choose another name"));
    } else if taken.contains(&name) {
        faults.add(path, format!("duplicate name {name:?}"));
    } else if !is_dns_label(name) {
        faults.add(path, "must be at most 63 lowercase letters, digits or inner dashes");
    }
    taken.push(name);
}

fn check_init_container(path: &str, container: &Container, volumes: &[&str], faults: &mut Faults) {
    if container.image.as_ref().is_none_or(String::is_empty) {
        faults.add(format!("{path}.image"), "is required");
    }
    check_env(path, container.env.as_deref().unwrap_or_default(), &[], faults);
    let mounts = container.volume_mounts.as_deref().unwrap_or_default();
    check_mounts(path, mounts, volumes, &[], faults);
    let amounts = |all: Option<BTreeMap<String, Quantity>>| {
        all.into_iter().flatten().map(|(name, amount)| (name, Amount::Text(amount.0))).collect()
    };
    let given = container.resources.clone().unwrap_or_default();
    let given = Resources { requests: amounts(given.requests), limits: amounts(given.limits) };
    resources(&format!("{path}.resources"), &given, faults);
}

fn check_env(container: &str, env: &[EnvVar], reserved: &[&str], faults: &mut Faults) {
    for (at, EnvVar { name, value, value_from }) in env.iter().enumerate() {
        let path = format!("{container}.env[{at}]");
        if reserved.contains(&name.as_str()) {
            faults.add(format!("{path}.name"), format!("the operator sets {name}; remove it"));
        } else if env.iter().take(at).any(|other| other.name == *name) {
            faults.add(format!("{path}.name"), format!("duplicate name {name:?}"));
        } else if !is_variable(name) {
            faults.add(format!("{path}.name"), BAD_VARIABLE);
        } else if value.as_ref().is_some_and(|value| !value.is_empty()) && value_from.is_some() {
            faults.add(path, "set only one of value and valueFrom");
        }
    }
}

fn is_variable(name: &str) -> bool {
    name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
        && name.chars().next().is_some_and(|c| !c.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn faults(desired: serde_json::Value) -> Vec<String> {
        let mut faults = Faults::default();
        check(&serde_json::from_value(desired).unwrap(), &mut faults);
        faults.0.into_iter().map(|fault| fault.path).collect()
    }

    #[test]
    fn a_collision_with_the_operators_names_and_paths_is_named_by_its_field() {
        let volumes = json!([{"name": "a", "emptyDir": {}}]);
        let at = |path: &str| json!([{"name": "a", "mountPath": path}]);
        let mounted = |path| faults(json!({"volumes": volumes, "volumeMounts": at(path)}));
        for path in ["/data", "//data/x/", "/etc", "/", "/x/../data", "x", "/etc/holdfast-tls"] {
            assert_eq!(mounted(path), ["spec.podTemplate.volumeMounts[0].mountPath"], "{path}");
        }
        assert!(mounted("/database").is_empty() && mounted("/etc/holdfast-own").is_empty());
        let init = |name: &str| json!([{"name": name, "image": "b"}]);
        let reader = json!({"name": "a", "image": "b", "readsData": true,
            "volumeMounts": at("/data")});
        for (field, desired) in [
            ("volumes[0].name", json!({"volumes": [{"name": "tls", "emptyDir": {}}]})),
            ("volumes[0]", json!({"volumes": [{"name": "a"}]})),
            ("volumeMounts[0].name", json!({"volumeMounts": at("/a")})),
            ("env[0].name", json!({"env": [{"name": "POD_IP", "value": "a"}]})),
            ("env[1].name", json!({"env": [{"name": "A"}, {"name": "A"}]})),
            ("initContainers[0].name", json!({"initContainers": init("node")})),
            ("initContainers[0].name", json!({"initContainers": init("a"), "sidecars": init("a")})),
            ("initContainers[0].image", json!({"initContainers": [{"name": "a"}]})),
            (
                "sidecars[0].volumeMounts[0].mountPath",
                json!({"volumes": volumes, "sidecars": [reader]}),
            ),
            ("livenessProbe.successThreshold", json!({"livenessProbe": {"successThreshold": 2}})),
        ] {
            assert_eq!(faults(desired), [format!("spec.podTemplate.{field}")]);
        }
    }

    #[test]
    fn what_kubernetes_would_refuse_is_named_by_its_field() {
        let fine = json!({
            "labels": {"team": "shop", "example.org/tier": "", "a.b-c_D": "1.2-x"},
            "annotations": {"sidecar.istio.io/inject": "any text, and more"},
            "sidecars": [{"name": "a", "image": "b", "env": {"_A.b-1": "=", "PATH": ""}}],
        });
        assert_eq!(faults(fine), Vec::<String>::new());
        let apparmor = "container.apparmor.security.beta.kubernetes.io/node";
        for (field, requested) in [
            ("labels.team", json!({"labels": {"team": "my shop"}})),
            ("labels.my team", json!({"labels": {"my team": "shop"}})),
            ("labels.-a", json!({"labels": {"-a": "shop"}})),
            ("labels.Up.org/a", json!({"labels": {"Up.org/a": "shop"}})),
            ("annotations.a/b/c", json!({"annotations": {"a/b/c": "x"}})),
            ("annotations.holdfast.dev/x", json!({"annotations": {"holdfast.dev/x": "x"}})),
            (&format!("annotations.{apparmor}"), json!({"annotations": {apparmor: "unconfined"}})),
            ("sidecars[0].name", json!({"sidecars": [{"name": "node", "image": "b"}]})),
            (
                "sidecars[0].env.1A",
                json!({"sidecars": [{"name": "a", "image": "b", "env": {"1A": "x"}}]}),
            ),
        ] {
            assert_eq!(faults(requested), [format!("spec.podTemplate.{field}")]);
        }
    }
}
