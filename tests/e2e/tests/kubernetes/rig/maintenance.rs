//! Volume expansion and switchover under load restart no pod, and `kubectl holdfast` reports the
//! cluster correctly.

use std::time::Duration;

use holdfast_e2e::context::command;
use holdfast_e2e::world::run;
use holdfast_e2e::{Load, World, in_repository, program};

/// Runs the plugin that cargo has built beside this test.
fn holdfast(world: &World, args: &[&str]) -> String {
    let mut all = vec!["--namespace", &world.namespace];
    all.extend_from_slice(args);
    run(&program("kubectl-holdfast"), &all, None)
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn volumes_grow_and_primaries_change_roles_while_clients_write() {
    let world = World::on_rig("day-two");
    world.create("cache", "shards: 3\nstorage: {size: 1Gi}\npersistence: {mode: aof}");
    let uids = || -> Vec<String> { world.pods("cache").into_iter().map(|pod| pod.uid).collect() };
    let before = uids();
    let load = Load::start(&world, "cache", 3);

    let larger = r#"{"spec":{"storage":{"size":"2Gi"}}}"#;
    world.kubectl(&["patch", "rediscluster", "cache", "--type=merge", "-p", larger]);
    world.wait_ready("cache", Duration::from_secs(120));
    let sizes = "jsonpath={.items[*].status.capacity.storage}";
    assert_eq!(world.kubectl(&["get", "pvc", "-o", sizes]), ["2Gi"; 6].join(" "));

    let shown = holdfast(&world, &["status", "cache"]);
    assert!(shown.starts_with("cache  Ready  3/3 shards, 6/6 nodes"), "{shown}");
    let replica = shown.lines().find(|line| line.starts_with("1 ")).expect("there is a shard 1");
    let replica = if replica.contains("cache-1-0   cache-1-1") { "cache-1-1" } else { "cache-1-0" };
    println!("{}", holdfast(&world, &["failover", "cache", replica]));
    // The other shards learn the old primary's new role from its next heartbeat.
    world.wait("verify finds that all nodes agree", Duration::from_secs(20), || {
        let mut verify = command(&program("kubectl-holdfast"));
        verify.args(["--namespace", &world.namespace, "verify", "cache"]);
        verify.status().unwrap().success().then_some(())
    });
    println!("{}", holdfast(&world, &["plan", "cache", "--shards", "5"]));
    println!("{}", holdfast(&world, &["rebalance", "cache", "--dry-run"]));
    let logs = holdfast(&world, &["logs", "cache", "--tail", "200"]);
    assert!(logs.contains("cache-0-0 INFO  Ready to accept connections"), "{logs}");
    // The keys are in different shards, so the client must follow redirects.
    for key in ["a", "b", "c"] {
        assert_eq!(holdfast(&world, &["cli", "cache", "--", "SET", key, "two words"]).trim(), "OK");
        assert_eq!(holdfast(&world, &["cli", "cache", "--", "GET", key]).trim(), "two words");
    }

    let as_json = holdfast(&world, &["cli", "cache", "-o", "json", "--", "MGET", "a", "{a}b"]);
    assert_eq!(as_json.trim(), r#"["two words",null]"#);
    let next =
        holdfast(&world, &["plan", "cache", "-f", &in_repository("crds/samples/cache.yaml")]);
    assert!(next.contains("6 replaced") && next.contains("refused: spec.storage"), "{next}");

    assert_eq!(uids(), before, "a pod was replaced");
    let outcome = load.finish(&world, "cache", &[]);
    println!("{outcome}");
    assert_eq!(outcome.lost, 0, "{outcome}");
    world.end();
}
