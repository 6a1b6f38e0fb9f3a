//! Slot migration when a replica may have to replace its primary at the same moment.

use std::time::{Duration, Instant};

use holdfast_wire::resp::Value;

use crate::atomic_migration::{
    EXTRA, MOVING, args_of, job, keys_below, pour, start_migration, wait_job,
};
use crate::client::{ClusterClient, Connection, text};
use crate::nodes::{Cluster, Server, TIMEOUT, until};

/// Place of the replica of that node.
fn replica_of(cluster: &Cluster, node: usize) -> usize {
    let id = cluster.nodes[node].id();
    cluster.nodes.iter().position(|one| one.state().primary_id == id).expect("a replica")
}

/// Five shards, the first of which has keys in the slots that are to move. With five voters three
/// can elect a successor without the target.
fn five_shards() -> (Cluster, Vec<String>) {
    let cluster = Cluster::create(5, 1, EXTRA);
    let keys = keys_below(MOVING, 300);
    let sets = keys.iter().map(|key| args_of(&format!("SET {key} value")));
    pour(cluster.nodes[0].port, &sets.collect::<Vec<_>>());
    (cluster, keys)
}

fn check(cluster: &Cluster, keys: &[String]) {
    let ports: Vec<u16> = cluster.nodes[1..].iter().map(|node| node.port).collect();
    let mut client = ClusterClient::new(&ports);
    for key in keys {
        let found: Value = client.call(&["GET", key], TIMEOUT).unwrap();
        assert_eq!(text(&found), "value", "{key}");
    }
}

#[test]
fn a_source_that_dies_for_good_while_the_claim_waits_for_the_disk_leaves_the_slots_to_the_target() {
    let (mut cluster, keys) = five_shards();
    let successor = replica_of(&cluster, 0);
    assert_eq!(cluster.nodes[2].ask("DEBUG MIGRATION-HOLD 4"), "OK");
    let mut looked_at = Instant::now();
    start_migration(&cluster, 0, 2);
    let unclaimed_at = until("the target claims", || {
        let previous = std::mem::replace(&mut looked_at, Instant::now());
        cluster.nodes[2].log().contains("Taking over 2000").then_some(previous)
    });
    cluster.nodes[0].kill();
    // The claim is on the disk after five seconds; an election takes one.
    let replica = &cluster.nodes[successor];
    let is_claimed = || unclaimed_at.elapsed() > Duration::from_secs(5);
    assert!(!is_claimed(), "the source was killed too late to show anything");
    let waits = || replica.state().slots.is_empty() || is_claimed();
    replica.assert_for(Duration::from_millis(2500), "it may not know whose the slots are", waits);
    until("the target has them", || {
        let slots = cluster.nodes[2].state().slots;
        slots.contains(&(0, MOVING - 1)).then_some(())
    });
    until("the others have the successor", || {
        (cluster.nodes[successor].state().slots == [(MOVING, 3276)]).then_some(())
    });
    check(&cluster, &keys);
    // The story: the dead source could not tell it to delete them, and they stayed for good.
    until("the successor has deleted what has moved", || {
        cluster.nodes[successor].log().contains("keys of slots that belong to other").then_some(())
    });
}

#[test]
fn a_source_that_dies_for_good_before_the_claim_is_made_leaves_all_slots_to_its_replica() {
    dies_before_the_claim(false);
}

/// The story: the target ran a script of minutes when the source died, and could not say that it
/// had taken nothing. Nobody served the source's slots meanwhile.
#[test]
fn a_target_that_is_busy_keeps_nobody_from_taking_a_dead_sources_place() {
    dies_before_the_claim(true);
}

/// Has a node run a script that does not end by itself.
fn keep_busy(node: &Server) {
    assert_eq!(node.ask("CONFIG SET busy-reply-threshold 50"), "OK");
    let mut looping = Connection::open_for(node.port, TIMEOUT).unwrap();
    std::thread::spawn(move || looping.request(&["EVAL", "while true do end", "0"]));
    until("it is busy", || node.ask("PING").starts_with("-BUSY").then_some(()));
}

/// Waits until the target rests with the order to take the slots. Where it is slow the source
/// serves them again for a moment, and is not bound.
fn wait_bound(source: &Server) {
    let attempts = || {
        let log = source.log();
        ["transferring slot ownership", "is not accepting data"]
            .map(|what| log.matches(what).count())
    };
    until("the source is bound", || {
        let before = attempts();
        std::thread::sleep(Duration::from_millis(200));
        (before == attempts() && before[0] > before[1]).then_some(())
    });
}

fn dies_before_the_claim(is_busy: bool) {
    let (mut cluster, keys) = five_shards();
    let successor = replica_of(&cluster, 0);
    assert_eq!(cluster.nodes[2].ask("DEBUG MIGRATION-HOLD 3"), "OK");
    start_migration(&cluster, 0, 2);
    wait_bound(&cluster.nodes[0]);
    if is_busy {
        keep_busy(&cluster.nodes[2]);
    }
    cluster.nodes[0].kill();
    until("the successor has all", || {
        (cluster.nodes[successor].state().slots == [(0, 3276)]).then_some(())
    });
    if is_busy {
        assert_eq!(cluster.nodes[2].ask("SCRIPT KILL"), "OK");
    }
    assert!(cluster.nodes[successor].log().contains("will not claim slots"), "it has asked");
    check(&cluster, &keys);
}

#[test]
fn slots_stay_where_they_are_until_the_replicas_of_both_sides_keep_up() {
    let long_timeout = ["--cluster-node-timeout", "60000"];
    let cluster = Cluster::create(3, 1, &[EXTRA, &long_timeout[..]].concat());
    let sets = keys_below(MOVING, 500).into_iter().map(|key| args_of(&format!("SET {key} value")));
    pour(cluster.nodes[0].port, &sets.collect::<Vec<_>>());
    // There and back again: once it is the target's replica that lags, once the source's.
    for (from, to) in [(0, 2), (2, 0)] {
        let slow = &cluster.nodes[replica_of(&cluster, 2)];
        slow.signal("STOP");
        start_migration(&cluster, from, to);
        until("keys have moved", || (job(&cluster, from).1 > 0).then_some(()));
        let runs = || job(&cluster, from).0 == "running";
        cluster.nodes[to].assert_for(Duration::from_secs(4), "the handoff waits", runs);
        assert_eq!(cluster.nodes[from].state().slots.first().map(|range| range.0), Some(0));
        slow.signal("CONT");
        wait_job(&cluster, from);
        assert_eq!(cluster.nodes[to].state().slots.first().map(|range| range.0), Some(0));
    }
}
