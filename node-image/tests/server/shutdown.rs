//! SHUTDOWN and signals: what a node does before it exits, and when it refuses to exit.

use crate::harness::{Node, eventually, info};

/// A directory stands where the snapshot would be written.
fn spoil_the_snapshot(node: &Node) {
    std::fs::create_dir(node.path().join("dump.rdb")).unwrap();
}

#[test]
fn a_node_that_cannot_save_stays_and_says_so() {
    let mut node = Node::start(&["--save", "900 1"]);
    spoil_the_snapshot(&node);
    let mut client = node.client();
    client.ask("SET k v");
    assert_eq!(client.ask("SHUTDOWN"), "-ERR Errors trying to SHUTDOWN. Check logs.");
    assert_eq!(client.ask("GET k"), "v");
    client.send(&["SHUTDOWN", "NOSAVE"]);
    assert_eq!(node.wait(), Some(0));
}

#[test]
fn a_signal_is_called_off_when_saving_fails_unless_it_is_meant_with_force() {
    let mut node = Node::start(&["--save", "900 1"]);
    spoil_the_snapshot(&node);
    let mut client = node.client();
    client.ask("SET k v");
    node.signal();
    node.wait_for_log("Errors trying to shut down");
    assert_eq!(client.ask("GET k"), "v");
    assert_eq!(client.ask("CONFIG SET shutdown-on-sigterm force"), "OK");
    assert_eq!(node.terminate(), Some(0));
}

#[test]
fn a_signal_that_waits_is_called_off() {
    let mut node = Node::start(&["--enable-debug-command", "yes"]);
    let mut client = node.client();
    assert_eq!(client.ask("SHUTDOWN ABORT"), "-ERR No shutdown in progress.");
    client.ask("DEBUG PAUSE-CRON 1");
    node.signal();
    eventually("the signal has come", || client.ask("SHUTDOWN ABORT") == "OK");
    client.ask("DEBUG PAUSE-CRON 0");
    assert_eq!(client.ask("PING"), "PONG");
    assert!(node.is_running());
}

#[test]
fn a_primary_waits_for_its_replica_and_abort_calls_that_off() {
    let node = Node::start(&["--save", ""]);
    let (mut admin, mut replica, mut asker) = (node.client(), node.client(), node.client());
    crate::replicas::follow(&node, &mut replica);
    admin.ask("SET k v");
    asker.send(&["SHUTDOWN"]);
    eventually("it waits", || !info(&mut admin, "shutdown_in_milliseconds").is_empty());
    assert_eq!(info(&mut admin, "blocked_clients"), "1");
    assert_eq!(admin.ask("SHUTDOWN ABORT"), "OK");
    let said = crate::harness::text(&asker.receive());
    assert_eq!(said, "-ERR Errors trying to SHUTDOWN. Check logs.");
    assert_eq!(admin.ask("SET k w"), "OK");
}

#[test]
fn a_primary_ends_when_its_replica_has_everything() {
    let mut node = Node::start(&["--save", ""]);
    let (mut admin, mut replica) = (node.client(), node.client());
    crate::replicas::follow(&node, &mut replica);
    admin.ask("SET k v");
    admin.send(&["SHUTDOWN"]);
    node.wait_for_blocked(1);
    assert!(node.is_running());
    replica.send(&["REPLCONF", "ACK", "100000000"]);
    assert_eq!(node.wait(), Some(0));
}

#[test]
fn flushall_leaves_nothing_in_the_snapshot_that_could_come_back() {
    let mut node = Node::start(&["--save", "900 1"]);
    let mut client = node.client();
    client.ask("SET k v");
    assert_eq!(client.ask("SAVE"), "OK");
    let full = std::fs::metadata(node.path().join("dump.rdb")).unwrap().len();
    assert_eq!(client.ask("FLUSHALL"), "OK");
    assert_eq!(info(&mut client, "rdb_changes_since_last_save"), "0");
    assert!(std::fs::metadata(node.path().join("dump.rdb")).unwrap().len() < full);
    client.send(&["SHUTDOWN", "NOSAVE"]);
    assert_eq!(node.wait(), Some(0));
}

#[test]
fn what_a_client_wrote_on_a_replica_goes_when_its_time_is_over() {
    let primary = Node::start(&[]);
    let replica = Node::start(&["--replica-read-only", "no"]);
    let mut client = replica.client();
    client.ask(&format!("REPLICAOF 127.0.0.1 {}", primary.port));
    eventually("the link is up", || info(&mut client, "master_link_status") == "up");
    assert_eq!(client.ask("SET own v PX 1"), "OK");
    assert_eq!(primary.client().ask("SET theirs v PX 100000"), "OK");
    eventually("it has gone", || info(&mut client, "expired_keys") == "1");
    eventually("the primary's is there", || client.ask("DBSIZE") == "1");
}
