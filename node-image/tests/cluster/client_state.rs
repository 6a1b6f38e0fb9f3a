//! What a client holds from one node is valid on the next: cursors, scripts and stream state.

use std::collections::BTreeSet;

use crate::atomic_migration::{EXTRA, start_migration, wait_job};
use crate::client::text;
use crate::nodes::{Cluster, Server, until};

/// A key in slot 0.
const KEY: &str = "{06S}";

/// Runs one step of a scan, and returns the next cursor.
fn step(node: &Server, scan: &str, cursor: &str, found: &mut Vec<String>) -> String {
    let line = format!("{scan} {cursor} COUNT 300 MATCH *-*");
    let reply = node.open().request(&line.split(' ').collect::<Vec<_>>()).unwrap();
    let [cursor, names] = reply.as_array().unwrap() else { panic!("{reply:?}") };
    found.extend(names.as_array().unwrap().iter().map(text).filter(|name| name.contains('-')));
    text(cursor)
}

fn switch_over(cluster: &Cluster) {
    cluster.wait_ok();
    cluster.switch_over(1);
    until("it accepts writes", || {
        (cluster.nodes[1].ask(&format!("SET {KEY} 1")) == "OK").then_some(())
    });
}

#[test]
fn a_scan_misses_nothing_across_a_failover_and_repeats_nothing_with_a_shared_seed() {
    let id = "a".repeat(40);
    for options in [&[][..], &["--hash-seed", "shared"], &["--holdfast-cluster-id", &id]] {
        let cluster = Cluster::create(1, 1, options);
        let fill = "for i = 1, 1000 do local k = KEYS[1] redis.call('set', k .. -i, 1)
            redis.call('hset', k .. 'h', -i, 1) redis.call('sadd', k .. 's', -i)
            redis.call('zadd', k .. 'z', 1, -i) end return 1";
        assert_eq!(cluster.nodes[0].open().call(&["EVAL", fill, "1", KEY]).unwrap(), "1");
        let begun = ["SCAN", "HSCAN #h", "SSCAN #s", "ZSCAN #z"].map(|scan| {
            let (scan, mut found) = (scan.replace('#', KEY), Vec::new());
            (step(&cluster.nodes[0], &scan, "0", &mut found), scan, found)
        });
        switch_over(&cluster);
        for (mut cursor, scan, mut found) in begun {
            assert_ne!(cursor, "0", "{scan}");
            while cursor != "0" && found.len() < 5000 {
                cursor = step(&cluster.nodes[1], &scan, &cursor, &mut found);
            }
            assert_eq!(BTreeSet::from_iter(&found).len(), 1000, "{scan} {options:?}");
            assert_eq!(found.len() > 1020, options.is_empty(), "{scan}: {}", found.len());
        }
    }
}

#[test]
fn a_loaded_script_survives_a_restart_of_the_replica_and_a_failover() {
    let mut cluster = Cluster::create(1, 1, &[]);
    let load = |code| cluster.nodes[0].open().call(&["SCRIPT", "LOAD", code]).unwrap();
    let wait_for = |node: &Server, sha: &str, exists: &str| {
        until(exists, || (node.ask(&format!("SCRIPT EXISTS {sha}")) == exists).then_some(()));
    };
    let flushed = load("return 6");
    wait_for(&cluster.nodes[1], &flushed, "[1]");
    assert_eq!(cluster.nodes[0].ask("SCRIPT FLUSH"), "OK");
    wait_for(&cluster.nodes[1], &flushed, "[0]");
    let sha = load("return 7");
    wait_for(&cluster.nodes[1], &sha, "[1]");
    cluster.nodes[1].kill();
    cluster.nodes[1].restart();
    wait_for(&cluster.nodes[1], &sha, "[1]");
    switch_over(&cluster);
    assert_eq!(cluster.nodes[1].ask(&format!("EVALSHA {sha} 1 {KEY}")), "7");
}

#[test]
fn a_stream_moves_with_its_idempotency_records_and_released_entries() {
    let cluster = Cluster::create(2, 0, EXTRA);
    let ask = |at: usize, line: &str| cluster.nodes[at].ask(&line.replace('#', KEY));
    let id = ask(0, "XADD # IDMP producer message * f v");
    ask(0, "XGROUP CREATE # g 0");
    ask(0, "XREADGROUP GROUP g c STREAMS # >");
    assert_eq!(ask(0, &format!("XNACK # g FAIL IDS 1 {id}")), "1");
    start_migration(&cluster, 0, 1);
    wait_job(&cluster, 0);
    assert_eq!(ask(1, "XADD # IDMP producer message * f v"), id);
    assert!(ask(1, "XREADGROUP GROUP g d CLAIM 9999999 STREAMS # >").contains(&id));
}

#[test]
fn a_node_announces_the_zone_that_the_operator_sets() {
    let cluster = Cluster::create(1, 0, &[]);
    let node = &cluster.nodes[0];
    assert_eq!(node.control().text("HOLDFAST ZONE east-1"), "OK");
    until("INFO has it", || {
        node.ask("INFO server").contains("availability_zone:east-1").then_some(())
    });
    assert!(node.ask("HELLO 2").contains("availability_zone, east-1"));
    assert_eq!(node.state().zone, "east-1");
}
