//! Promise: a million keys of mixed types, written by redis-py's cluster client and checksummed on
//! its side, and every write acknowledged meanwhile, survive 3 -> 5 -> 3 -> 10 -> 3 shards.

use std::time::{Duration, Instant};

use holdfast_e2e::load::beside_control;
use holdfast_e2e::redis_nodes::keys_on_primaries;
use holdfast_e2e::world::run;
use holdfast_e2e::{World, rounds, summary};
use serde_json::json;

/// Pods that request nothing stand still whenever the operator works.
const WISH: &str = "shards: 3\nreplicasPerShard: 1\nresources: {requests: {cpu: 150m}}";

#[test]
fn a_million_keys_survive_scaling_out_and_in_under_writes() {
    let Some(world) = World::new("million") else { return };
    let keys = std::env::var("HOLDFAST_E2E_KEYS").unwrap_or_else(|_| "1000000".to_owned());
    // Where all nodes share two processors, pauses are measured at a pace that leaves some free.
    let pace = std::env::var("HOLDFAST_E2E_BANDWIDTH");
    let pace = pace.map(|bytes| format!("\nrebalance: {{bandwidthPerSecond: {bytes}}}"));
    world.create("cache", &format!("{WISH}{}", pace.unwrap_or_default()));
    let password = world.password("cache");
    let host = format!("cache.{}.svc", world.namespace);
    let python = std::env::var("HOLDFAST_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/million_keys.py");
    let million = |verb: &str| {
        let start = Instant::now();
        let said = run(&python, &[script, verb, &host, &password, &keys], None);
        println!("{verb}: {} in {:.0?}", said.trim(), start.elapsed());
        said
    };
    let filled = million("fill");
    world.create("control", WISH);
    let pauses: Vec<Duration> = (0..rounds(1, 10)).map(|_| out_and_in(&world, 5)).collect();
    println!("3-5-3, longest gap beyond the control's: {}", summary(&pauses));
    out_and_in(&world, 10);
    assert_eq!(filled, million("check"), "the checksum of all keys and values");
    let found = keys_on_primaries(&world, "cache", &password);
    let twice = found.values().filter(|copies| **copies != 1).count();
    assert_eq!(twice, 0, "keys on more than one primary");
    let ours = found.keys().filter(|key| key.starts_with("m:")).count();
    assert_eq!(ours.to_string(), keys);
    world.end();
}

/// Gives the longest gap beyond the control's.
fn out_and_in(world: &World, shards: u32) -> Duration {
    let scale = |shards| world.change("cache", json!({ "shards": shards }));
    let (took, [outcome, control]) = beside_control(world, 6, || [shards, 3].map(scale));
    let share = 100 * outcome.acknowledged / control.acknowledged;
    println!("3-{shards}-3 in {took:.0?}, {share} % of the control's writes");
    outcome.assert_kept();
    assert!(share >= 70);
    outcome.longest_gap().saturating_sub(control.longest_gap())
}
