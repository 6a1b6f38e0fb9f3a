//! Draining a Kubernetes node causes no client errors, and the disruption budget protects the last
//! copy of a shard.

use holdfast_e2e::api::API;
use holdfast_e2e::redis_nodes::primary;
use holdfast_e2e::world::WAIT_MAX;
use holdfast_e2e::{Load, Pod, World};
use serde_json::json;

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn a_drain_goes_unnoticed_and_leaves_a_last_copy_alone() {
    let world = World::on_three_nodes("drain");
    world.create("cache", "shards: 3");
    world.create("single", "shards: 1\nreplicasPerShard: 0");
    let (single, password) = (world.pods("single"), world.password("cache"));
    let kube_node = &single[0].node;
    let leaders = (0..3).filter_map(|shard| primary(&world, "cache", &password, shard));
    println!("{kube_node} leads {}", leaders.filter(|pod| pod.node == *kube_node).count());
    let loads = ["cache", "single"].map(|name| (name, Load::start(&world, name, 3)));
    let drain = |timeout| {
        let nodes = "--pod-selector=holdfast.dev/cluster";
        world.try_kubectl(&["drain", kube_node, nodes, "--delete-emptydir-data", timeout])
    };
    assert!(!drain("--timeout=6s").status.success(), "the budget has let the last copy go");
    assert_eq!(world.pods("single"), single);
    assert!(world.kubectl(&["get", "events"]).contains("set spec.replicasPerShard to 1"));
    world.change("single", json!({"replicasPerShard": 1}));
    assert!(drain("--timeout=120s").status.success());
    for (name, load) in loads {
        world.wait_whole(name, &world.password(name));
        assert!(world.pods(name).iter().all(|pod| pod.node != *kube_node));
        load.finish(&world, name, &[]).assert_unharmed();
    }
    world.kubectl(&["uncordon", kube_node]);
    world.end();
}

/// If an empty replacement replica were ready at once, the PDB would allow evicting the primary.
#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn an_empty_pod_is_no_copy_to_a_budget() {
    let world = World::new("budget");
    world.create("cache", "shards: 1");
    let leader = primary(&world, "cache", &world.password("cache"), 0).unwrap();
    let replica = world.pods("cache").into_iter().find(|pod| *pod != leader).unwrap();
    world.edit("cache", json!({"paused": true}));
    world.kubectl(&["wait", "rediscluster/cache", "--for=condition=Paused"]);
    let evict = |pod: &Pod| {
        let path = format!("/api/v1/namespaces/{}/pods/{}/eviction", world.namespace, pod.name);
        let eviction =
            json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod.name}});
        API.ask("POST", &path, "json", &eviction).unwrap().0 == 201
    };
    world.wait("the replica may go", WAIT_MAX, || evict(&replica).then_some(()));
    world.wait("the kubelet has asked its successor", WAIT_MAX, || {
        let events = world.kubectl(&["get", "events", "--field-selector=reason=Unhealthy"]);
        let pods = world.pods("cache");
        let runs =
            pods.iter().any(|pod| pod.runs && ![&leader.uid, &replica.uid].contains(&&pod.uid));
        (runs && events.contains("Readiness probe failed")).then_some(())
    });
    assert!(!evict(&leader), "the only copy was let go");
    world.change("cache", json!({"paused": false}));
    world.wait("the primary may go now", WAIT_MAX, || evict(&leader).then_some(()));
    world.end();
}
