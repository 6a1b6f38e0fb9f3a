//! Redundancy returns without a person after a drain, and after the loss of a Kubernetes node with
//! local volumes.

use std::time::{Duration, Instant};

use holdfast_e2e::redis_nodes::primary;
use holdfast_e2e::rig::do_to_node;
use holdfast_e2e::world::run;
use holdfast_e2e::{Load, World};

const HEALING: Duration = Duration::from_secs(180);

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn primaries_spread_again_after_a_drain() {
    let world = World::on_rig("respread");
    world.create("cache", "shards: 3");
    let (password, load) = (world.password("cache"), Load::start(&world, "cache", 3));
    let pods = "--pod-selector=holdfast.dev/cluster=cache";
    world.kubectl(&["drain", "node3", pods, "--delete-emptydir-data", "--timeout=120s"]);
    world.wait_whole("cache", &password);
    world.wait_for_condition("cache", "MajorityAtRisk", "True NodeHoldsMajority");
    let before = world.pods("cache");
    world.kubectl(&["uncordon", "node3"]);
    world.wait("the primaries are spread", HEALING, || {
        world.condition("cache", "MajorityAtRisk").starts_with("False").then_some(())
    });
    world.wait_whole("cache", &password);
    let primaries = (0..3).filter_map(|shard| primary(&world, "cache", &password, shard));
    let mut kube_nodes: Vec<String> = primaries.map(|pod| pod.node).collect();
    kube_nodes.sort();
    assert_eq!(kube_nodes, ["node1", "node2", "node3"]);
    assert_eq!(world.pods("cache").iter().filter(|pod| !before.contains(pod)).count(), 1);
    load.finish(&world, "cache", &[]).assert_kept();
    world.end();
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn pods_and_local_volumes_of_a_lost_node_are_replaced() {
    let world = World::on_rig("lost-node");
    let spec = "shards: 3\nstorage: {size: 1Gi}\npersistence: {mode: aof}\n\
                failover: {lostNode: {gracePeriodSeconds: 10}}";
    world.create("cache", spec);
    let (password, before) = (world.password("cache"), world.pods("cache"));
    let claims = || world.kubectl(&["get", "pvc", "-o=jsonpath={.items[*].metadata.uid}"]);
    let claims_before = claims();
    // Losing the operator too would only add the time that its Lease takes to expire.
    let nodes = "-o=jsonpath={.items[*].spec.nodeName}";
    let operators = run("kubectl", &["get", "pod", "-n", "holdfast-system", nodes], None);
    let lost = &before.iter().find(|pod| !operators.contains(&pod.node)).unwrap().node;

    let began = Instant::now();
    do_to_node("crash", lost);
    world.wait_for_condition("cache", "PodsStranded", "True ReplacementScheduled");
    let stranded = world.condition("cache", "PodsStranded");
    assert!(stranded.contains(&format!("Kubernetes node {lost} is not ready")), "{stranded}");
    // Writes that the crash itself may lose are not the subject here.
    let load = Load::start(&world, "cache", 3);
    world.wait("every pod runs elsewhere", HEALING, || {
        let pods = world.pods("cache");
        (pods.len() == 6 && pods.iter().all(|pod| pod.ready && pod.node != *lost)).then_some(())
    });
    world.wait_whole("cache", &password);
    println!("redundancy returned {:.0?} after the crash", began.elapsed());
    let replaced = claims().split(' ').filter(|uid| !claims_before.contains(uid)).count();
    assert_eq!(replaced, before.iter().filter(|pod| pod.node == *lost).count());

    do_to_node("restart", lost);
    world.kubectl(&["wait", "node", lost, "--for=condition=Ready", "--timeout=120s"]);
    world.wait_whole("cache", &password);
    load.finish(&world, "cache", &[]).assert_kept();
    world.end();
}
