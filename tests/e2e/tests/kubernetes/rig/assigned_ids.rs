//! A cluster works under the two admission rules in which OpenShift differs: the platform assigns
//! user IDs, and a change of owner needs the permission to delete.
//!
//! Admission policies stand in for the `restricted-v2` security context constraint. The rig has the
//! plugin OwnerReferencesPermissionEnforcement.

use holdfast_e2e::world::{DURABLE, WAIT_MAX, text};
use holdfast_e2e::{Load, World};
use serde_json::{Value, json};

const USER: u32 = 1_000_680_000;

/// Policies that refuse a pod with any other user, and assign this one to a pod without a user.
fn policies(namespace: &str) -> String {
    let metadata = json!({"name": namespace, "labels": {"holdfast.dev/test": namespace}});
    let object = |kind: &str, spec: Value| {
        let version = "admissionregistration.k8s.io/v1";
        json!({"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec})
    };
    let pods = json!({
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": namespace}},
        "resourceRules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"],
            "resources": ["pods"]}],
    });
    let assign = format!(
        "Object{{spec: Object.spec{{securityContext: Object.spec.securityContext{{\
         runAsUser: {USER}, runAsGroup: 0, fsGroup: {USER}}}}}}}"
    );
    let is_unset = "!has(object.spec.securityContext.runAsUser) && \
                    !has(object.spec.securityContext.fsGroup)";
    let mutate = json!({
        "matchConstraints": pods, "reinvocationPolicy": "Never",
        "matchConditions": [{"name": "unset", "expression": is_unset}],
        "mutations": [{"patchType": "ApplyConfiguration",
            "applyConfiguration": {"expression": assign}}],
    });
    let is_assigned = format!(
        "object.spec.securityContext.runAsUser == {USER} && \
         object.spec.containers.all(c, !has(c.securityContext.runAsUser))"
    );
    let validate = json!({"matchConstraints": pods, "validations": [{"expression": is_assigned}]});
    let deny = json!({"policyName": namespace, "validationActions": ["Deny"]});
    let items = [
        object("MutatingAdmissionPolicy", mutate),
        object("MutatingAdmissionPolicyBinding", json!({"policyName": namespace})),
        object("ValidatingAdmissionPolicy", validate),
        object("ValidatingAdmissionPolicyBinding", deny),
    ];
    json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string()
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn a_cluster_with_storage_runs_under_an_assigned_user_and_its_protection_ends() {
    let world = World::on_rig("assigned-ids");
    world.apply(&policies(&world.namespace)).unwrap();
    world.wait("the policies are in force", WAIT_MAX, || {
        let fixed = r#"--overrides={"spec": {"securityContext": {"runAsUser": 65532}}}"#;
        let tried = world.try_kubectl(&["run", "a", "--image=a", "--dry-run=server", fixed]);
        text(&tried.stderr).contains("ValidatingAdmissionPolicy").then_some(())
    });
    let spec = DURABLE.replace("shards: 3", "shards: 1");
    world.create("cache", &format!("{spec}\npodTemplate: {{userIds: Platform}}"));
    let users = world.kubectl(&["get", "pods", "-o=jsonpath={..runAsUser}"]);
    assert!(users.contains(&USER.to_string()) && !users.contains("65532"), "{users}");
    let load = Load::start(&world, "cache", 1);
    world.change(
        "cache",
        json!({"deletionPolicy": "Protect", "podTemplate": {"labels": {"a": "b"}}}),
    );
    load.finish(&world, "cache", &[]).assert_unharmed();

    let kinds = "statefulset,service,configmap,secret,serviceaccount,networkpolicy,pdb";
    let ours = |output: &str| world.kubectl(&["get", kinds, "-l=holdfast.dev/cluster", output]);
    assert_eq!(ours("-o=jsonpath={..ownerReferences}"), "");
    world.kubectl(&["delete", "rediscluster", "cache", "--wait=false"]);
    world.edit("cache", json!({"deletionPolicy": "Delete"}));
    world.wait("nothing is left", WAIT_MAX, || {
        (world.object("cache").is_none() && ours("-o=name").is_empty()).then_some(())
    });
    let kinds = "mutatingadmissionpolicies,mutatingadmissionpolicybindings,\
                 validatingadmissionpolicies,validatingadmissionpolicybindings";
    world.kubectl(&["delete", kinds, &format!("-l=holdfast.dev/test={}", world.namespace)]);
    world.end();
}
