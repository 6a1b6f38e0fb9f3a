//! Applies `spec.podTemplate` to a rendered pod.
//!
//! Only fields that are set change the pod, so a spec without them keeps its revision. Lists are
//! appended to the operator's own. Security contexts and probes are merged field by field, so that
//! whatever the user does not mention stays `restricted`.

use serde::Serialize;
use serde_json::{Value, json};

use super::super::stateful_set;
use super::without_privileges;
use crate::api::{Sidecar, UserIds};
use crate::validate::ValidatedCluster;

/// The user of the node's process, as in its image.
const USER: i64 = 65532;

/// Completes a pod's spec that has only the node's container.
pub(super) fn apply(cluster: &ValidatedCluster, spec: &mut Value) {
    let desired = &cluster.pod_template;
    let context = pod_security_context(cluster);
    let node = &mut spec["containers"][0];
    append(node, "env", &desired.env);
    append(node, "envFrom", &desired.env_from);
    append(node, "volumeMounts", &desired.volume_mounts);
    let probes = json!({
        "startupProbe": desired.startup_probe,
        "livenessProbe": desired.liveness_probe,
        "readinessProbe": desired.readiness_probe,
    });
    merge(node, &probes);
    node["securityContext"] =
        security_context(&context, &json!(desired.container_security_context));
    let sidecars: Vec<Value> = desired.sidecars.iter().map(|one| sidecar(one, &context)).collect();
    append(spec, "containers", &sidecars);
    let mut init: Vec<Value> = desired.init_containers.iter().map(|one| json!(one)).collect();
    for container in &mut init {
        container["securityContext"] = security_context(&context, &container["securityContext"]);
    }
    append(spec, "initContainers", &init);
    append(spec, "volumes", &desired.volumes);
    let fields = json!({
        "securityContext": context,
        "serviceAccountName": desired.service_account_name,
        "automountServiceAccountToken": desired.automount_service_account_token,
        "terminationGracePeriodSeconds": desired.termination_grace_period_seconds,
        "runtimeClassName": desired.runtime_class_name,
    });
    merge(spec, &fields);
}

fn pod_security_context(cluster: &ValidatedCluster) -> Value {
    let desired = cluster.pod_template.security_context.as_ref();
    let user = desired.and_then(|desired| desired.run_as_user).unwrap_or(USER);
    let mut context = json!({
        "runAsNonRoot": user != 0,
        "fsGroupChangePolicy": "OnRootMismatch",
        "seccompProfile": {"type": "RuntimeDefault"},
    });
    if cluster.user_ids == UserIds::Fixed {
        // A new fsGroup makes the kubelet hand an existing volume's files to the new user.
        merge(&mut context, &json!({"runAsUser": user, "runAsGroup": user, "fsGroup": user}));
    }
    merge(&mut context, &json!(desired));
    context
}

/// A container's security context. Its defaults repeat the pod's, which they would override, and
/// give way where Kubernetes would refuse them together with the user's fields.
fn security_context(pod: &Value, desired: &Value) -> Value {
    let mut context = without_privileges();
    context["runAsNonRoot"] = json!(pod["runAsNonRoot"] == true && desired["runAsUser"] != 0);
    context["seccompProfile"] = pod["seccompProfile"].clone();
    context["allowPrivilegeEscalation"] = json!(desired["privileged"] == true);
    if let Some(profile) = desired.get("seccompProfile") {
        context["seccompProfile"] = profile.clone();
    }
    merge(&mut context, desired);
    context
}

fn sidecar(desired: &Sidecar, pod_context: &Value) -> Value {
    let env: Vec<Value> =
        desired.env.iter().map(|(name, value)| json!({"name": name, "value": value})).collect();
    let mut container = json!({
        "name": desired.name,
        "image": desired.image,
        "env": env,
        "resources": desired.resources,
        "securityContext": security_context(pod_context, &json!(desired.security_context)),
    });
    append(&mut container, "command", &desired.command);
    append(&mut container, "args", &desired.args);
    append(&mut container, "envFrom", &desired.env_from);
    if desired.reads_data {
        container["volumeMounts"] =
            json!([{"name": stateful_set::VOLUME, "mountPath": "/data", "readOnly": true}]);
    }
    append(&mut container, "volumeMounts", &desired.volume_mounts);
    container
}

/// Appends to a list, which is created only if there are items.
fn append(object: &mut Value, field: &str, items: &[impl Serialize]) {
    for item in items {
        match &mut object[field] {
            Value::Array(list) => list.push(json!(item)),
            absent => *absent = json!([item]),
        }
    }
}

/// Overwrites the fields of `base` that `over` sets, at any depth.
fn merge(base: &mut Value, over: &Value) {
    for (name, value) in over.as_object().into_iter().flatten().filter(|(_, v)| !v.is_null()) {
        match &mut base[name] {
            inner if inner.is_object() => merge(inner, value),
            leaf => leaf.clone_from(value),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::tests::cluster;

    fn pod(template: Value) -> Value {
        super::super::spec(&cluster(json!({"shards": 1, "podTemplate": template})), None)
    }

    #[test]
    fn lists_follow_the_operators_own_and_probes_keep_their_paths() {
        let mount = json!({"name": "extra", "mountPath": "/extra"});
        let pod = pod(json!({
            "env": [{"name": "WHERE", "value": "$(POD_IP)"}],
            "volumes": [{"name": "extra", "emptyDir": {"sizeLimit": 1000.5}}],
            "volumeMounts": [mount],
            "sidecars": [{"name": "a", "image": "a", "readsData": true, "volumeMounts": [mount]}],
            "readinessProbe": {"periodSeconds": 7},
        }));
        let last = |list: &Value| list.as_array().unwrap().last().unwrap().clone();
        let node = &pod["containers"][0];
        assert_eq!(node["env"][0]["name"], "POD_NAME");
        assert_eq!(last(&node["env"])["name"], "WHERE");
        assert_eq!(last(&node["volumeMounts"]), mount);
        assert_eq!(pod["containers"][1]["volumeMounts"][1], mount);
        assert_eq!(last(&pod["volumes"])["emptyDir"]["sizeLimit"], "1000.5");
        assert_eq!(node["readinessProbe"]["periodSeconds"], 7);
        assert_eq!(node["readinessProbe"]["httpGet"]["path"], "/readyz");
    }

    #[test]
    fn what_a_security_context_does_not_mention_stays_restricted() {
        let pod = pod(json!({
            "securityContext": {"runAsUser": 1000, "supplementalGroups": [7]},
            "containerSecurityContext": {"capabilities": {"add": ["NET_BIND_SERVICE"]}},
            "initContainers": [{"name": "a", "image": "a"}],
        }));
        let context = &pod["securityContext"];
        assert_eq!((&context["fsGroup"], &context["runAsNonRoot"]), (&json!(1000), &json!(true)));
        let capabilities = &pod["containers"][0]["securityContext"]["capabilities"];
        assert_eq!(*capabilities, json!({"add": ["NET_BIND_SERVICE"], "drop": ["ALL"]}));
        assert_eq!(pod["initContainers"][0]["securityContext"], without_privileges());
    }

    #[test]
    fn defaults_give_way_to_what_the_user_asks_for() {
        let profile = json!({"type": "Localhost", "localhostProfile": "own.json"});
        let root = json!({"runAsUser": 0, "privileged": true,
            "seccompProfile": {"type": "Unconfined"}});
        let pod = pod(json!({
            "securityContext": {"seccompProfile": profile},
            "initContainers": [{"name": "a", "image": "a", "securityContext": root}],
        }));
        let [node, init] = ["containers", "initContainers"].map(|l| &pod[l][0]["securityContext"]);
        assert_eq!((&node["seccompProfile"], &node["runAsNonRoot"]), (&profile, &json!(true)));
        assert_eq!(init["seccompProfile"], root["seccompProfile"]);
        assert!(init["runAsNonRoot"] == false && init["allowPrivilegeEscalation"] == true);
    }

    #[test]
    fn no_id_is_fixed_where_the_platform_assigns_them() {
        let pod = pod(json!({"userIds": "Platform"})).to_string();
        assert!(!pod.contains("65532") && !pod.contains(r#""runAsNonRoot":false"#), "{pod}");
    }
}
