//! The operator's resource use with many idle clusters, and while it creates a large one.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use serde_json::json;
use tokio::time::sleep;

use crate::fake_nodes::StandIns;
use crate::kept_volumes::until;
use crate::operator::{Operator, shipped};
use crate::{is_all_asked_for, set_spec, until_ready};

#[tokio::test(flavor = "multi_thread")]
async fn clusters_at_rest_cost_no_write_few_requests_and_little_memory() {
    // A reconcile runs every 15 s, and Secrets are read once a minute.
    let (count, rest_s) = if is_all_asked_for() { (100, 120) } else { (3, 20) };
    let (mut world, home) = (StandIns::start().await, tempfile::tempdir().unwrap());
    let (api, relay) = (world.api.clone(), Arc::default());
    let operator = Operator::start(world.client.clone(), &relay, home.path()).await;
    (0..count).for_each(|number| set_spec(&api, &format!("cache{number}"), json!({"shards": 3})));
    let took = until_ready(&api, || world.start_pods(3 * count)).await;
    relay.reads.store(0, Relaxed);
    relay.writes.store(0, Relaxed);
    world.observations.iter().for_each(|asked| asked.store(0, Relaxed));
    let began = Instant::now();
    sleep(Duration::from_secs(rest_s)).await;
    // The second observation shows that the reconcile of the first has ended.
    let is_reconciled = || world.observations.iter().all(|asked| asked.load(Relaxed) >= 2);
    until("a whole reconcile of each cluster", is_reconciled).await;
    let rest_s = began.elapsed().as_secs();
    let rate = relay.reads.load(Relaxed) as f64 / rest_s as f64 / count as f64;
    let writes = relay.writes.load(Relaxed);
    let [resident, own] = ["VmRSS", "RssAnon"].map(|name| operator.memory_mib(name));
    println!(
        "at rest: {count} clusters of six pods, Ready in {took:.1?}; in {rest_s} s {writes} \
         writes, {rate:.3} requests a second a cluster, {resident:.1} MiB resident, {own:.1} of \
         them not the program's file"
    );
    assert_eq!(writes, 0);
    if is_all_asked_for() {
        assert!(shipped().is_some(), "HOLDFAST_OPERATOR must name the image's program");
        assert!(rate <= 0.1 && resident <= 30.0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_largest_cluster_converges() {
    let shards = if is_all_asked_for() { 500 } else { 12 };
    // They are always asked for their full state.
    let arbiters = json!({"enabled": false});
    let (mut world, home) = (StandIns::start().await, tempfile::tempdir().unwrap());
    let api = world.api.clone();
    let operator = Operator::start(world.client.clone(), &Arc::default(), home.path()).await;
    set_spec(&api, "cache", json!({"shards": shards, "arbiters": arbiters}));
    let took = until_ready(&api, || world.start_pods(shards)).await;
    let peak = operator.memory_mib("VmHWM");
    println!("large: {shards} shards of two pods Ready in {took:.1?}, at most {peak:.0} MiB");

    // Only a node that cannot show its agreement makes the operator read all lists of peers.
    for (value, has_old_node) in [("100", false), ("200", true)] {
        world.observations.iter().for_each(|asked| asked.store(0, Relaxed));
        set_spec(
            &api,
            "cache",
            json!({"shards": shards, "arbiters": arbiters, "config": {"slowlog-max-len": value}}),
        );
        until_ready(&api, || world.start_pods(shards)).await;
        assert!(world.observations.iter().all(|asked| (asked.load(Relaxed) > 0) == has_old_node));
        world.clusters["cache"].downgrade_one();
    }
}
