//! Function libraries reach a shard before it serves the slots that MIGRATESLOTS brings.

use std::time::Duration;

use crate::atomic_migration::{EXTRA, job, start_migration, wait_job};
use crate::client::{Connection, text};
use crate::nodes::{Cluster, Server, until};

/// Loads a library whose only function gives `answer`.
fn load(node: &Server, library: &str, function: &str, answer: &str) {
    let code = format!(
        "#!lua name={library}\nredis.register_function{{function_name='{function}', \
         callback=function() return '{answer}' end, flags={{'no-writes'}}}}"
    );
    assert_eq!(
        text(&node.open().request(&["FUNCTION", "LOAD", "REPLACE", &code]).unwrap()),
        library
    );
}

fn call(node: &Server, function: &str) -> String {
    node.ask(&format!("FCALL_RO {function} 0"))
}

#[test]
fn the_target_gets_the_libraries_that_it_lacks_and_keeps_its_own() {
    let durable = ["--appendonly", "yes", "--appendfsync", "always"];
    let mut cluster = Cluster::create(3, 0, &[EXTRA, &durable[..]].concat());
    let (source, target) = (&cluster.nodes[0], &cluster.nodes[2]);
    load(source, "lacking", "lacking", "source");
    load(source, "versioned", "versioned", "source");
    load(target, "versioned", "versioned", "target");
    load(source, "clashing", "taken", "source");
    load(target, "own", "taken", "target");
    // The slots have no keys.
    start_migration(&cluster, 0, 2);
    wait_job(&cluster, 0);
    for library in ["versioned", "clashing"] {
        assert!(source.log().contains(&format!("library '{library}' is not copied")));
    }
    cluster.nodes[2].kill();
    cluster.nodes[2].restart();
    cluster.wait_ok();
    let answers = ["lacking", "versioned", "taken"].map(|name| call(&cluster.nodes[2], name));
    assert_eq!(answers, ["source", "target", "target"]);
}

#[test]
fn libraries_that_change_during_a_move_reach_the_target_and_its_replica() {
    let long_timeout = ["--cluster-node-timeout", "60000"];
    let cluster = Cluster::create(3, 1, &[EXTRA, &long_timeout[..]].concat());
    let (source, target) = (&cluster.nodes[0], &cluster.nodes[2]);
    let id = target.id();
    let replica = cluster.nodes.iter().find(|node| node.state().primary_id == id).unwrap();
    let has_replica = format!("slave {id}");
    until("the source knows the replica", || {
        source.ask("CLUSTER NODES").contains(&has_replica).then_some(())
    });
    for name in ["replaced", "deleted", "adopted"] {
        load(source, name, name, "old");
    }
    replica.signal("STOP");
    start_migration(&cluster, 0, 2);
    until("the libraries are copied", || (call(target, "replaced") == "old").then_some(()));
    load(target, "adopted", "adopted", "target");
    for name in ["replaced", "adopted", "added"] {
        load(source, name, name, "new");
    }
    assert_eq!(source.ask("FUNCTION DELETE deleted"), "OK");
    assert_eq!(job(&cluster, 0).0, "running");
    replica.signal("CONT");
    wait_job(&cluster, 0);
    let answers = |node| ["replaced", "deleted", "adopted", "added"].map(|name| call(node, name));
    let expected = ["new", "-ERR Function not found", "target", "new"];
    assert_eq!(answers(target), expected);
    until("the replica has them", || (answers(replica) == expected).then_some(()));
}

#[test]
fn a_change_of_libraries_waits_while_the_slots_are_closed() {
    let cluster = Cluster::create(3, 0, EXTRA);
    let source = &cluster.nodes[0];
    load(source, "library", "function", "source");
    assert_eq!(source.ask("DEBUG MIGRATION-HOLD 2"), "OK");
    start_migration(&cluster, 0, 2);
    // A slow target reopens the slots for a moment, and lets the command through.
    let mut waiting = until("the command waits", || {
        let mut client = Connection::open_for(source.port, Duration::from_millis(500)).unwrap();
        let has_timed_out = client.text("FUNCTION DELETE other").starts_with('!');
        let is_blocked = source.ask("INFO clients").contains("blocked_clients:1");
        (has_timed_out && is_blocked).then_some(client)
    });
    assert_eq!(call(source, "function"), "source");
    assert_eq!(source.ask("DEBUG MIGRATION-HOLD 0"), "OK");
    wait_job(&cluster, 0);
    assert_eq!(waiting.read().unwrap(), "-ERR Library not found");
}

#[test]
fn a_target_that_forbids_functions_gets_the_slots_and_one_that_is_full_does_not() {
    let cluster = Cluster::create(3, 0, EXTRA);
    let (source, target) = (&cluster.nodes[0], &cluster.nodes[2]);
    load(source, "library", "function", "source");
    assert_eq!(target.ask("CONFIG SET maxmemory 1"), "OK");
    start_migration(&cluster, 0, 2);
    until("the job fails", || (job(&cluster, 0).0 == "failed").then_some(()));
    assert!(job(&cluster, 0).2.contains("OOM"), "{:?}", job(&cluster, 0));
    assert_eq!(target.ask("CONFIG SET maxmemory 0"), "OK");
    assert_eq!(target.ask("ACL SETUSER default -function"), "OK");
    start_migration(&cluster, 0, 2);
    wait_job(&cluster, 0);
    assert!(source.log().contains("Load them there with FUNCTION LOAD"));
}

#[test]
fn libraries_move_while_an_import_or_a_standby_keeps_clients_out() {
    for directive in ["holdfast-bootstrap yes", "holdfast-standby first"] {
        let cluster = Cluster::create(3, 0, EXTRA);
        load(&cluster.nodes[0], "library", "function", "source");
        for node in &cluster.nodes {
            assert_eq!(node.ask(&format!("CONFIG SET {directive}")), "OK");
        }
        start_migration(&cluster, 0, 2);
        wait_job(&cluster, 0);
        assert!(cluster.nodes[2].ask("FUNCTION FLUSH").starts_with('-'));
        assert!(cluster.nodes[2].ask("FUNCTION LIST").contains("library"));
    }
}
