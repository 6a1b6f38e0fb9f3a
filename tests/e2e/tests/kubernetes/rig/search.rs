//! redisvl, langchain-redis and langgraph-checkpoint-redis get the same documents while the cluster
//! changes. `tests/compat/apps/search` runs them, and compares each answer with the exact one.

use std::io::{BufRead, BufReader, Read};
use std::process::{Command, Stdio};
use std::time::Duration;

use holdfast_e2e::redis_nodes::{connect, primary};
use holdfast_e2e::world::WAIT_MAX;
use holdfast_e2e::{World, address, in_repository};
use redis::cmd;
use serde_json::{Value, json};

use super::gateway::{gateway_url, installed};

const TIMEOUT: Duration = Duration::from_secs(20);

fn libraries(url: &str, args: &[&str]) -> Command {
    let mut command = Command::new(installed("search/bin/python"));
    command.arg(in_repository("tests/compat/apps/search/run.py")).args(args);
    command.env("REDIS_URL", url).stdout(Stdio::piped()).stderr(Stdio::inherit());
    command
}

/// What the queries have returned.
fn answers(url: &str, args: &[&str]) -> Value {
    let output = libraries(url, args).output().unwrap();
    assert!(output.status.success(), "run.py {args:?} has failed");
    serde_json::from_slice(&output.stdout).unwrap()
}

fn service_url(world: &World) -> String {
    let (ip, password) = (world.service_ip("cache"), world.password("cache"));
    format!("redis://default:{password}@{}", address(&ip, 6379))
}

/// The first `resources` cannot be applied in place. Unlike `podTemplate`, they leave the gateway
/// and its connections alone.
fn replace_every_pod(world: &World) {
    let before = world.pods("cache");
    world.change("cache", json!({"resources": {"requests": {"cpu": "60m"}}}));
    assert!(world.pods("cache").iter().zip(before).all(|(new, old)| new.uid != old.uid));
}

/// Fails unless the shard has taken a part of the keys.
fn primary_with_keys(world: &World, shard: u32) -> redis::Connection {
    let password = world.password("cache");
    let pod = world.wait("a primary", WAIT_MAX, || primary(world, "cache", &password, shard));
    let mut node = connect(&pod.ip, &password, TIMEOUT).unwrap();
    assert!(cmd("DBSIZE").query::<u64>(&mut node).unwrap() > 0);
    node
}

/// Checks the queries again and again while `change` runs. None may fail.
fn query_during(url: &str, change: impl FnOnce()) {
    let mut process =
        libraries(url, &["watch", "--sharded"]).stdin(Stdio::piped()).spawn().unwrap();
    let mut output = BufReader::new(process.stdout.take().unwrap());
    assert!(output.read_line(&mut String::new()).unwrap() > 0, "the first check has failed");
    change();
    drop(process.stdin.take());
    let mut rounds = String::new();
    output.read_to_string(&mut rounds).unwrap();
    assert!(process.wait().unwrap().success(), "a query has failed during the change");
    let rounds: u32 = rounds.trim().parse().unwrap();
    println!("{rounds} rounds of queries during the change");
    assert!(rounds > 0);
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT) and tests/compat/apps/install"]
fn the_search_libraries_work_in_standalone_mode_through_an_update_and_a_scale_out() {
    let world = World::on_rig("search-standalone");
    world.create("cache", "mode: Standalone\nshards: 1\nconfig: {search-timeout: 20000}");
    let url = service_url(&world);
    let first = answers(&url, &["load"]);
    replace_every_pod(&world);
    assert_eq!(answers(&url, &["check"]), first);

    world.change("cache", json!({"mode": "Cluster", "shards": 3, "gateway": {"replicas": 1, "splitTransactions": true}}));
    assert_eq!(answers(&gateway_url(&world), &["check", "--sharded"]), first);
    let mut node = primary_with_keys(&world, 2);
    let setting: (String, u32) =
        cmd("CONFIG").arg(&["GET", "search-timeout"]).query(&mut node).unwrap();
    assert_eq!(setting.1, 20_000);
    world.end();
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT) and tests/compat/apps/install"]
fn the_search_libraries_work_on_three_shards_through_an_update_and_a_scale_out() {
    let world = World::on_rig("search-shards");
    world.create("cache", "shards: 3\ngateway: {replicas: 1, splitTransactions: true}\nupdate: {maxParallelShards: 3}");
    let (gateway, service) = (gateway_url(&world), service_url(&world));
    let both = |action| {
        [answers(&gateway, &[action, "--sharded"]), answers(&service, &[action, "--cluster"])]
    };
    let first = both("load");

    query_during(&gateway, || replace_every_pod(&world));
    assert_eq!(both("check"), first);
    query_during(&gateway, || _ = world.change("cache", json!({"shards": 4})));
    assert_eq!(both("check"), first);
    primary_with_keys(&world, 3);
    world.end();
}
