//! After all pods are deleted at once, they form the same cluster again, with new addresses and
//! with every key on their volumes.

use std::time::Instant;

use holdfast_e2e::world::{DURABLE, WAIT_MAX};
use holdfast_e2e::{Load, World, rounds, summary};
use serde_json::json;

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn all_pods_deleted_at_once_form_the_same_cluster_again() {
    let world = World::new("all-pods");
    world.create("cache", DURABLE);
    let cluster_id = || world.object("cache").unwrap()["status"]["clusterId"].clone();
    let (password, first_id) = (world.password("cache"), cluster_id());
    let load = Load::start(&world, "cache", 3);
    let once = |_| {
        world.replace_all_pods(&["cache"]);
        let all_run = Instant::now();
        world.wait_whole("cache", &password);
        all_run.elapsed()
    };
    let times: Vec<_> = (0..rounds(1, 20)).map(once).collect();
    println!("Ready after the last pod ran: {}", summary(&times));
    assert_eq!(cluster_id(), first_id);
    // With the operator paused, the nodes must find each other by their DNS names.
    world.edit("cache", json!({"paused": true}));
    world.kubectl(&["wait", "rediscluster/cache", "--for=condition=Paused"]);
    world.replace_all_pods(&["cache"]);
    let all_run = Instant::now();
    world.wait("the nodes serve by themselves", WAIT_MAX, || {
        let are_ready = world.pods("cache").iter().all(|pod| pod.ready);
        (are_ready && load.has_written_since(all_run)).then_some(())
    });
    println!("without the operator: {:.1?}", all_run.elapsed());
    load.finish(&world, "cache", &[]).assert_kept();
    world.end();
}
