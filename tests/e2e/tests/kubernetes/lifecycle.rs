//! Hibernation, a restore with running pods, and manual edits of a StatefulSet lose no write.

use holdfast_e2e::world::{DURABLE, WAIT_MAX, run};
use holdfast_e2e::{Load, World, program};
use serde_json::{Value, json};

fn get(world: &World, what: &[&str]) -> Value {
    world.kubectl(&[&["get", "-o=json"], what].concat()).parse().unwrap()
}

fn events(world: &World) -> String {
    let of_cluster = "--field-selector=involvedObject.kind=RedisCluster";
    world.kubectl(&["get", "events", of_cluster, "-o=custom-columns=:.reason,:.message"])
}

fn hibernate_and_wake(world: &World, spec: &str, edit: Value) {
    let plugin = |args: &[&str]| {
        let all = [args, &["-n", &world.namespace, "--timeout=170"]].concat();
        run(&program("kubectl-holdfast"), &all, None)
    };
    let claims = || world.kubectl(&["get", "pvc", "-o=jsonpath={.items[*].metadata.uid}"]);
    world.create("cache", spec);
    let (before, load) = (claims(), Load::start(world, "cache", 3));
    plugin(&["failover", "cache", "cache-0-1"]);
    load.go_on(world);
    plugin(&["hibernate", "cache"]);
    assert!(world.pods("cache").is_empty());
    assert!(world.condition("cache", "Hibernated").starts_with("True"));
    assert!(world.condition("cache", "Ready").starts_with("False Hibernated"));
    let unsafe_edit = r#"-p={"spec":{"persistence":{"mode":"none"}}}"#;
    let refused = world.try_kubectl(&["patch", "rediscluster/cache", "--type=merge", unsafe_edit]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("spec.hibernate"));
    world.edit("cache", edit);
    plugin(&["wake", "cache"]);
    load.go_on(world);
    let outcome = load.finish(world, "cache", &[]);
    println!("{outcome}");
    outcome.assert_kept();
    assert_eq!(claims(), before);
    assert!(world.condition("cache", "DataLost").starts_with("False"));
    let events = events(world);
    assert!(!events.contains("Lost") && !events.contains("PrimaryDead"), "{events}");
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn a_hibernated_cluster_wakes_with_every_write() {
    let world = World::new("hibernate");
    hibernate_and_wake(&world, DURABLE, json!({"config": {"maxclients": 500}}));
    world.end();
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn a_hibernated_cluster_wakes_from_snapshots_with_every_write() {
    let world = World::new("hibernate-rdb");
    let spec = "shards: 3\nstorage: {size: 1Gi}\npersistence: {mode: snapshot}";
    hibernate_and_wake(&world, spec, json!({"podDisruptionBudget": {"enabled": false}}));
    world.end();
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn a_restore_with_statefulsets_keeps_the_writes_that_its_pods_accepted() {
    restore("restore", false);
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn a_restore_with_statefulsets_gets_new_arbiters() {
    restore("restore-arbiters", true);
}

fn restore(test: &str, arbiters: bool) {
    let world = World::new(test);
    let spec = "shards: 2\nstorage: {size: 1Gi}\npersistence: {mode: aof}";
    world.create("cache", &format!("{spec}\narbiters: {{enabled: {arbiters}}}"));
    let load = Load::start(&world, "cache", 2);
    load.go_on(&world);
    let kinds = "secret,configmap,serviceaccount,service,statefulset";
    let mut saved = get(&world, &[kinds, "-l=holdfast.dev/cluster=cache"])["items"].take();
    let saved = saved.as_array_mut().unwrap();
    saved.push(world.object("cache").unwrap());
    world.kubectl(&["delete", "rediscluster", "cache", "--cascade=foreground"]);
    for object in saved {
        // Only the operator can make the restored arbiters the voters.
        if object["kind"] == "RedisCluster" && !arbiters {
            load.go_on(&world);
        }
        let old = object["metadata"].take();
        for kept in ["name", "labels", "annotations"] {
            object["metadata"][kept] = old[kept].clone();
        }
        object.as_object_mut().unwrap().remove("status");
        let create = ["-n", &world.namespace, "create", "-f", "-"];
        run("kubectl", &create, Some(&object.to_string()));
    }
    world.wait_ready("cache", WAIT_MAX);
    load.go_on(&world);
    let outcome = load.finish(&world, "cache", &[]);
    println!("{outcome}");
    outcome.assert_kept();
    world.end();
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn edits_of_a_statefulset_are_undone_and_rollout_restart_restarts_the_shard() {
    let world = World::new("set-edits");
    world.create("cache", "shards: 1");
    let set = || get(&world, &["statefulset/cache-0"]);
    let uids = || world.pods("cache").into_iter().map(|pod| pod.uid).collect::<Vec<_>>();
    let (spec, first, load) = (set()["spec"].take(), uids(), Load::start(&world, "cache", 1));
    let undone = || world.wait("it is undone", WAIT_MAX, || (set()["spec"] == spec).then_some(()));
    let patch = |kind: &str, patch: Value| {
        world.kubectl(&["patch", "statefulset/cache-0", kind, "-p", &patch.to_string()]);
    };
    let added = json!({
        "containers": [{"name": "extra", "image": "none"}],
        "volumes": [{"name": "extra", "emptyDir": {}}],
    });
    let rolling = json!({"type": "RollingUpdate", "rollingUpdate": {"partition": 9}});
    let probe = "/spec/template/spec/containers/0/livenessProbe";
    for (kind, edit) in [
        ("--type=strategic", json!({"spec": {"template": {"spec": added}}})),
        ("--type=merge", json!({"spec": {"updateStrategy": rolling, "minReadySeconds": 5}})),
        ("--type=json", json!([{"op": "remove", "path": probe}])),
    ] {
        patch(kind, edit);
        undone();
    }
    assert_eq!(uids(), first, "no pod was created from an edited template");

    // While the operator is paused, a pod is created from an edited template.
    world.edit("cache", json!({"paused": true}));
    world.wait_for_condition("cache", "Paused", "True");
    world.kubectl(&["set", "env", "statefulset/cache-0", "EDITED=yes"]);
    world.kubectl(&["delete", "pod", "-l=holdfast.dev/role=replica"]);
    let is_edited = || get(&world, &["pods"]).to_string().contains("EDITED");
    world.wait("a pod has the edit", WAIT_MAX, || is_edited().then_some(()));
    world.change("cache", json!({"paused": false}));
    undone();
    assert!(!is_edited() && uids().iter().any(|uid| first.contains(uid)));

    let before = uids();
    world.kubectl(&["rollout", "restart", "statefulset/cache-0"]);
    world.wait("both pods are new", WAIT_MAX, || {
        (uids().iter().all(|uid| !before.contains(uid)) && world.is_ready("cache")).then_some(())
    });
    world.kubectl(&["scale", "statefulset/cache-0", "--replicas=3"]);
    undone();
    world.wait_whole("cache", &world.password("cache"));
    load.finish(&world, "cache", &[]).assert_kept();
    let events = events(&world);
    assert!(events.contains("by kubectl-set") && events.contains("ShardRestarting"), "{events}");
    let generation = set()["metadata"]["generation"].take();
    (0..2).for_each(|_| world.reconcile("cache"));
    assert_eq!(set()["metadata"]["generation"], generation);
    assert_eq!(self::events(&world).matches("undoing").count(), events.matches("undoing").count());
    world.end();
}
