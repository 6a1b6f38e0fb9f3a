//! Durable mode with copies in memory: one failure loses nothing, and more are recorded.

use std::time::Duration;

use holdfast_testkit::eventually;

use super::arbiters::add_arbiters;
use super::durable_mode::{await_copies, send};
use super::nodes::{Cluster, Server};

const AOF: &[&str] = &["--appendonly", "yes"];

/// A primary with one key, its replica, and their arbiters.
fn shard(extra: &[&str]) -> (Cluster, Cluster) {
    let cluster =
        Cluster::create(1, 1, &[&["--holdfast-durability", "replicated"], extra].concat());
    let arbiters = add_arbiters(&cluster);
    eventually("a write is committed", || cluster.nodes[0].ask("SET old 1") == "OK");
    await_copies(&cluster.nodes[0], "2");
    (cluster, arbiters)
}

fn has_recorded_loss(node: &Server) -> bool {
    node.info("holdfast_loss_id") != "0"
}

/// Waits until one of the two serves with both copies, and returns it.
fn recovered(nodes: [&Server; 2]) -> &Server {
    let serves = |node: &&Server| {
        node.info("holdfast_in_sync_copies") == "2" && node.info("cluster_state") == "ok"
    };
    eventually("both copies are in sync", || nodes.iter().any(serves));
    nodes.into_iter().find(serves).unwrap()
}

/// Leaves the primary as the only member, with a key that the running replica lacks.
fn outdate(primary: &mut Server, replica: &Server) {
    replica.signal("STOP");
    // More than the sockets take, so that the end of the stream dies with the primary.
    let value = "x".repeat(1 << 20);
    (0..32).for_each(|_| assert_eq!(primary.ask(&format!("SET filler {value}")), "OK"));
    assert_eq!([primary.ask("SET new 1"), primary.info("holdfast_in_sync_copies")], ["OK", "1"]);
    primary.kill();
    replica.signal("CONT");
}

#[test]
fn a_write_waits_for_the_replica_and_survives_the_primary_without_any_file() {
    let (mut cluster, _arbiters) = shard(&["--holdfast-min-copies", "2"]);
    let [primary, replica] = &mut cluster.nodes[..] else { unreachable!() };
    assert_eq!(primary.info("holdfast_durability"), "replicated");
    replica.signal("STOP");
    let reply = send(primary, "SET unknown 1").read();
    assert!(reply.iter().all(|text| text.contains("NOREPLICAS")), "{reply:?}");
    replica.signal("CONT");
    eventually("writes go on", || primary.ask("SET new 1") == "OK");
    primary.kill();
    primary.restart();
    let serving = recovered([primary, replica]);
    assert_eq!((serving.id(), serving.ask("GET new")), (replica.id(), "1".to_owned()));
    assert!(!has_recorded_loss(serving));
}

#[test]
fn a_shard_whose_processes_all_crash_goes_on_from_the_longest_log_and_records_that() {
    for loses_tail in [false, true] {
        let (mut cluster, _arbiters) = shard(AOF);
        let [primary, replica] = &mut cluster.nodes[..] else { unreachable!() };
        let file = primary.dir.join("appendonlydir/appendonly.aof.1.incr.aof");
        let before = file.metadata().unwrap().len();
        assert_eq!(primary.open().pipeline(b"SET new 1\r\nWAITAOF 0 1 0\r\n", 2)[0], "OK");
        [&primary, &replica].iter().for_each(|node| node.signal("STOP"));
        primary.kill();
        replica.kill();
        if loses_tail {
            std::fs::File::options().write(true).open(file).unwrap().set_len(before).unwrap();
        }
        primary.restart();
        replica.restart();
        let serving = recovered([primary, replica]);
        assert_eq!([serving.ask("GET old"), serving.ask("GET new")], ["1", "1"]);
        assert!(has_recorded_loss(serving));
    }
}

#[test]
fn a_clean_shutdown_keeps_the_copy_for_one_start() {
    for files in [AOF, &["--save", "3600 1"]] {
        let options = [&["--holdfast-durability", "replicated"], files].concat();
        let mut cluster = Cluster::create(1, 0, &options);
        let node = &mut cluster.nodes[0];
        await_copies(node, "1");
        assert_eq!(node.ask("SET key 1"), "OK");
        node.terminate();
        node.restart();
        eventually("it serves", || node.ask("GET key") == "1");
        assert!(!has_recorded_loss(node));
        node.kill();
        node.restart();
        eventually("it serves", || node.ask("GET key") == "1");
        assert!(has_recorded_loss(node));
    }
}

#[test]
fn a_restarted_primary_waits_for_a_member_that_has_not_connected() {
    let (mut cluster, _arbiters) = shard(&["--save", "3600 1", "--holdfast-min-copies", "2"]);
    let [primary, replica] = &mut cluster.nodes[..] else { unreachable!() };
    replica.terminate();
    primary.terminate();
    primary.restart();
    // It answers on the bus, but gets no stream.
    replica.add_args(&["--masterauth", "wrong", "--masteruser", "nobody"]);
    replica.restart();
    eventually("writes are refused", || {
        let reply = send(primary, "SET new 1").read().unwrap_or_default();
        assert_ne!(reply, "OK");
        reply.contains("NOREPLICAS")
    });
}

#[test]
fn an_outdated_replica_waits_for_the_last_member_and_its_files() {
    for (files, survivors) in [(AOF, "1"), (&[][..], "0")] {
        let (mut cluster, _arbiters) = shard(files);
        let [primary, replica] = &mut cluster.nodes[..] else { unreachable!() };
        outdate(primary, replica);
        let is_replica = || !replica.state().primary_id.is_empty();
        replica.assert_for(Duration::from_secs(2), "it is not promoted", is_replica);
        primary.restart();
        let serving = recovered([primary, replica]);
        assert_eq!([serving.ask("EXISTS old"), serving.ask("EXISTS new")], ["1", survivors]);
        assert!(has_recorded_loss(serving));
    }
}

#[test]
fn an_emergency_takeover_needs_no_other_node_and_is_recorded() {
    let (mut cluster, mut arbiters) = shard(&[]);
    let [primary, replica] = &mut cluster.nodes[..] else { unreachable!() };
    arbiters.nodes.iter_mut().for_each(|node| node.kill());
    primary.kill();
    assert_eq!(replica.ask("CLUSTER FAILOVER TAKEOVER"), "OK");
    assert!(replica.state().primary_id.is_empty() && has_recorded_loss(replica));
    arbiters.nodes.iter_mut().for_each(|node| node.restart());
    eventually("it serves", || replica.ask("GET old") == "1");
}

#[test]
fn after_a_change_to_sync_a_crash_of_both_copies_is_no_loss() {
    let (mut cluster, _arbiters) = shard(AOF);
    let [primary, replica] = &mut cluster.nodes[..] else { unreachable!() };
    for node in [&primary, &replica] {
        assert_eq!(node.ask("CONFIG SET appendfsync always holdfast-durability sync"), "OK");
        assert_eq!(primary.ask("INCR count").parse::<u8>().map(drop), Ok(()));
    }
    for node in [&primary, &replica] {
        let is_saved =
            || std::fs::read_to_string(node.dir.join("nodes.conf")).unwrap().contains(" copy:");
        eventually("the copy is on disk", || {
            node.info("holdfast_durability") == "sync" && is_saved()
        });
    }
    [&primary, &replica].iter().for_each(|node| node.signal("STOP"));
    primary.kill();
    replica.kill();
    primary.restart();
    replica.restart();
    let serving = recovered([primary, replica]);
    assert_eq!(serving.ask("GET count"), "2");
    assert!(!has_recorded_loss(serving));
}
