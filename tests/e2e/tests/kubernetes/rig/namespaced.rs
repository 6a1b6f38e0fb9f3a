//! The chart's namespaced Roles are enough for a cluster's whole lifecycle, including volume
//! expansion. Someone with permissions in only one namespace can install a second release there.

use holdfast_e2e::world::{OPERATORS, helm, run};
use holdfast_e2e::{Load, World, in_repository, other_tag};
use serde_json::{Value, json};

/// All other tests run with the `clusterWide` permissions.
#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn the_rights_of_one_namespace_do_for_a_cluster_s_whole_lifecycle() {
    let world = World::on_rig("namespaced");
    while_watching_only(&world.namespace, || run_a_whole_lifecycle(&world));
    world.end();
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn a_second_release_needs_permissions_only_in_its_namespace() {
    let world = World::on_rig("second");
    world.kubectl(&["create", "rolebinding", "team", "--clusterrole=cluster-admin", "--user=team"]);
    let first: Value = helm(&["get", "values", "holdfast", "-o", "json"]).parse().unwrap();
    let tag = first["image"]["tag"].as_str().unwrap();
    let values = format!("--set=crds.install=false,replicas=1,image.tag={tag},nodeImage.tag={tag}");
    let as_team = |args: &[&str]| {
        run("helm", &[args, &["--kube-as-user=team", "-n", &world.namespace]].concat(), None)
    };
    while_watching_only(OPERATORS, || {
        as_team(&["install", "holdfast", &in_repository("charts/holdfast"), "--wait", &values]);
        world.create("cache", "shards: 1");
        as_team(&["uninstall", "holdfast", "--wait"]);
        assert!(world.is_ready("cache"));
    });
    world.end();
}

/// Restricts the first release to one namespace for the duration of `test`.
pub(super) fn while_watching_only(namespace: &str, test: impl FnOnce() + std::panic::UnwindSafe) {
    let chart = in_repository("charts/holdfast");
    let install = |values: &str| {
        helm(&["upgrade", "holdfast", &chart, "--wait", "--reuse-values", "--set-json", values]);
        run("kubectl", &["-n", OPERATORS, "rollout", "status", "deployment/holdfast"], None);
    };
    install(&format!(r#"clusterWide=false,watchNamespaces=["{namespace}"]"#));
    // The tests that follow need their operator back, however this one ends.
    let outcome = std::panic::catch_unwind(test);
    install("clusterWide=true,watchNamespaces=[]");
    outcome.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
}

fn run_a_whole_lifecycle(world: &World) {
    assert!(!helm(&["get", "manifest", "holdfast"]).contains("kind: ClusterRoleBinding"));
    helm(&["test", "holdfast"]);
    world.kubectl(&["create", "secret", "generic", "app", "--from-literal=password=not-told-3f9a"]);
    world.create("cache", "shards: 2\nstorage: {size: 1Gi, retention: {whenDeleted: Delete}}");
    let load = Load::start(world, "cache", 2);
    let user = json!({"name": "app", "rules": "+get ~*",
        "passwordSecretRefs": [{"name": "app", "key": "password"}]});
    let more = json!({"shards": 1, "image": {"tag": other_tag()}, "storage": {"size": "2Gi"},
        "auth": {"users": [user]}, "networking": {"external": {"type": "NodePort"}}});
    world.change("cache", more);
    let less = json!({"external": {"type": "None"}, "networkPolicy": {"enabled": false}});
    world.change("cache", json!({ "networking": less }));
    load.finish(world, "cache", &[]).assert_unharmed();
    world.kubectl(&["delete", "rediscluster", "cache", "--timeout=120s"]);
    assert_eq!(world.kubectl(&["get", "pods,pvc", "-l=holdfast.dev/shard", "-o=name"]), "");
    world.wait("the arbiters are collected", holdfast_e2e::world::WAIT_MAX, || {
        world.kubectl(&["get", "pods,pvc", "-o=name"]).is_empty().then_some(())
    });
    let operators = "--selector=app.kubernetes.io/component=operator";
    let logs = run("kubectl", &["-n", OPERATORS, "logs", operators, "--tail=-1"], None);
    assert!(logs.contains("cache") && !logs.contains("forbidden"), "{logs}");
}
