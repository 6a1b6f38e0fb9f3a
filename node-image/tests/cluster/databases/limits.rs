//! A node with fewer databases refuses keys and loses none.

use std::path::Path;

use holdfast_testkit::{eventually, field};

use super::{FOUR, Writer, content, run};
use crate::atomic_migration::{MOVING, job, start_migration};
use crate::nodes::{Cluster, Server, until};

#[test]
fn a_target_with_fewer_databases_gets_the_slots_only_once_it_has_enough() {
    let start = |root: &Path| {
        vec![Server::node(root, &FOUR), Server::node(root, &["--cluster-databases", "2"])]
    };
    let cluster = Cluster::create_of(start, 0);
    let (source, target) = (&cluster.nodes[0], &cluster.nodes[1]);
    let writer = Writer::new(source.port);
    start_migration(&cluster, 0, 1);
    eventually("the job fails", || job(&cluster, 0).0 == "failed");
    eventually("the target is empty", || target.state().keys == 0);
    let expected = content([source]);
    assert_eq!(expected, writer.expected);
    let command = |node: &Server, line: String| {
        assert_eq!(node.control().text(&format!("HOLDFAST {line} 0 {}", MOVING - 1)), "OK");
    };
    command(target, format!("SETSLOTS IMPORTING {}", source.id()));
    command(source, format!("SETSLOTS MIGRATING {}", target.id()));
    command(source, format!("MOVEKEYS {}", target.id()));
    eventually("it fails", || {
        source.state().open_slots.is_some_and(|open| open.move_error.contains("database 2"))
    });
    assert_eq!(target.ask("CONFIG SET cluster-databases 4"), "OK");
    until("the slots are empty", || {
        command(source, format!("MOVEKEYS {}", target.id()));
        source.state().open_slots.filter(|open| open.drained == [(0, MOVING - 1)])
    });
    command(target, format!("SETSLOTS NODE {}", target.id()));
    assert_eq!(content([source, target]), expected);
}

/// `redis-cli --cluster reshard` sees only database 0, and assigns the slot on the target first.
#[test]
fn keys_that_a_reshard_overlooks_are_kept_and_reported() {
    let id = "a".repeat(40);
    let cluster = Cluster::create(3, 0, &[&FOUR[..], &["--holdfast-cluster-id", &id]].concat());
    let (source, target) = (&cluster.nodes[0], &cluster.nodes[1]);
    run(&mut source.open(), &[("SELECT 2", "OK"), ("SET b 1", "OK")]);
    assert_eq!(target.ask(&format!("CLUSTER SETSLOT 3300 IMPORTING {}", source.id())), "OK");
    assert_eq!(source.ask(&format!("CLUSTER SETSLOT 3300 MIGRATING {}", target.id())), "OK");
    assert_eq!(target.ask(&format!("CLUSTER SETSLOT 3300 NODE {}", target.id())), "OK");
    until("it is reported", || {
        source.state().open_slots.filter(|it| it.misplaced == [(3300, 3300)])
    });
    run(&mut source.open(), &[("SELECT 2", "OK"), ("CLUSTER COUNTKEYSINSLOT 3300", "1")]);
}

#[test]
fn the_number_falls_only_below_empty_databases_and_files_with_more_are_refused() {
    let mut cluster = Cluster::create(1, 0, &[&FOUR[..], &["--appendonly", "yes"]].concat());
    let node = &mut cluster.nodes[0];
    let mut client = node.open();
    run(&mut client, &[("SELECT 3", "OK"), ("SET a 1", "OK")]);
    assert!(node.ask("CONFIG SET cluster-databases 3").contains("database 3 has keys"));
    assert_eq!((node.state().cluster_databases, node.state().highest_database), (4, 3));
    node.terminate();
    node.add_args(&["--cluster-databases", "3"]);
    node.launch();
    assert_eq!(node.exit_code(), Some(1));
    assert!(node.log().contains("raise `cluster-databases`"));
    node.add_args(&FOUR);
    node.restart();
    let mut client = node.open();
    run(&mut client, &[("SELECT 3", "OK")]);
    eventually("it serves", || client.text("MOVE a 1") == "1");
    assert_eq!(node.ask("CONFIG SET cluster-databases 2"), "OK");
    assert!(client.read().is_err(), "it could still write to database 3");
    run(&mut node.open(), &[("SELECT 2", "-ERR DB index"), ("SELECT 1", "OK"), ("GET a", "1")]);
}

#[test]
fn a_replica_with_fewer_databases_keeps_the_keys_until_it_can_serve_them() {
    let start = |root: &Path| vec![Server::node(root, &FOUR), Server::node(root, &[])];
    let cluster = Cluster::create_of(start, 1);
    let writer = Writer::new(cluster.nodes[0].port);
    let replica = &cluster.nodes[1];
    cluster.switch_over(1);
    run(&mut replica.open(), &[("SELECT 1", "-ERR SELECT is not allowed in cluster mode")]);
    assert_eq!(replica.ask("CONFIG SET cluster-databases 4"), "OK");
    assert_eq!(content([replica]), writer.expected);
}

#[test]
fn unused_databases_take_almost_no_memory() {
    let root = tempfile::tempdir().unwrap();
    let used = |count: &str| {
        let node = Server::node(root.path(), &["--cluster-databases", count]);
        field(&node.ask("INFO memory"), "used_memory").parse::<u64>().unwrap()
    };
    assert!(used("256") < used("1") + 256 * 1024);
}
