//! When Kubernetes does not run a cluster's pods, the status gives Kubernetes' own reason.

use holdfast_e2e::World;
use holdfast_e2e::world::{WAIT_MAX, manifest};
use serde_json::json;

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn a_pod_that_is_refused_unscheduled_or_not_started_is_explained() {
    let world = World::new("causes");
    let limits = json!([{"type": "Container", "max": {"memory": "1Gi"}}]);
    let range = json!({"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "range"},
        "spec": {"limits": limits}});
    world.apply(&range.to_string()).unwrap();
    let cases = [
        ("range", "resources: {limits: {memory: 2Gi}}", "PodRefused", "maximum memory usage"),
        ("priority", "scheduling: {priorityClassName: none}", "PodRefused", "no PriorityClass"),
        ("class", "storage: {size: 1gb, storageClassName: none}", "VolumeUnavailable", "not found"),
        ("selector", "scheduling: {nodeSelector: {disk: none}}", "Unschedulable", "selector"),
        ("image", "image: {tag: none, pullPolicy: Never}", "ContainerNotRunning", "ErrImage"),
    ];
    for (name, spec, ..) in cases {
        world.apply(&manifest(name, &format!("shards: 1\nreplicasPerShard: 0\n{spec}"))).unwrap();
    }
    for (name, _, reason, text) in cases {
        world.wait_for_condition(name, "PodsBlocked", &format!("True {reason}"));
        let ready = world.condition(name, "Ready");
        println!("{name}: {ready}");
        assert!(ready.starts_with("False") && ready.contains(text), "{ready}");
    }
    // A size may be lowered, in both kinds of unit.
    for size in ["1000m", "1023MiB", "1G", "1048575kb", "1073741823", "2GB"] {
        let spec = "shards: 1\nreplicasPerShard: 0\nstorage: {storageClassName: none, size: ";
        world.apply(&manifest("class", &format!("{spec}{size}}}"))).unwrap();
    }
    world.end();
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn a_scale_out_that_a_quota_refuses_is_explained_and_can_be_taken_back() {
    let world = World::new("quota");
    world.kubectl(&["create", "quota", "few", "--hard=pods=3"]);
    world.create("cache", "shards: 1");
    world.edit("cache", json!({"shards": 3}));
    world.wait_for_condition("cache", "PodsBlocked", "True PodRefused");
    assert!(world.condition("cache", "Ready").contains("exceeded quota: few"));
    world.edit("cache", json!({"shards": 1}));
    world.wait_ready("cache", WAIT_MAX);
    let of_shards = ["get", "statefulsets", "-l=holdfast.dev/shard", "-o=name"];
    assert_eq!(world.kubectl(&of_shards), "statefulset.apps/cache-0\n");
    world.wait_for_condition("cache", "QuorumSize", "False ArbitersBlocked");
    assert!(world.condition("cache", "QuorumSize").contains("exceeded quota: few"));
    world.end();
}
