//! What a node must remember after a restart, and what it must forget.

use std::io::{Read, Write};
use std::net::TcpStream;

use holdfast_testkit::{Process, TIMEOUT, programs};
use holdfast_wire::state::BootState;

use crate::client::Connection;
use crate::nodes::{Cluster, Server, free_port, until};

fn slots_to(node: &Server) {
    assert_eq!(node.ask("CLUSTER ADDSLOTSRANGE 0 16383"), "OK");
    until("the cluster is ok", || (node.info("cluster_state") == "ok").then_some(()));
}

fn status_of(port: u16, path: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer.split(' ').nth(1).unwrap_or("").to_owned()
}

#[test]
fn a_fencing_token_is_refused_by_the_next_incarnation_of_a_node_that_saw_a_higher_one() {
    let root = tempfile::tempdir().unwrap();
    let mut node = Server::node(root.path(), &[]);
    assert_eq!(node.control().text("HOLDFAST FENCE 7"), "OK");
    node.kill();
    node.restart();
    assert_eq!(node.state().fence_token, 7);
    let mut old = node.control();
    assert!(old.text("HOLDFAST FENCE 6").starts_with("-FENCED"));
    assert!(old.text("CLUSTER BUMPEPOCH").starts_with("-FENCED"));
    let mut leader = node.control();
    assert_eq!(leader.text("HOLDFAST FENCE 7"), "OK");
    assert_eq!(leader.text("HOLDFAST FENCE 8"), "OK");
    assert!(!leader.text("CLUSTER BUMPEPOCH").starts_with('-'));
}

#[test]
fn a_node_reports_its_keys_as_soon_as_it_has_loaded_them() {
    let root = tempfile::tempdir().unwrap();
    let mut node = Server::node(root.path(), &["--appendonly", "yes", "--hz", "1"]);
    slots_to(&node);
    assert_eq!(node.ask("SET foo 1"), "OK");
    node.kill();
    node.restart();
    let state =
        until("it is ready", || Some(node.state()).filter(|it| it.boot == BootState::Ready));
    assert_eq!(state.keys, 1);
}

#[test]
fn a_second_process_over_the_directory_of_a_node_ends_and_says_why() {
    let root = tempfile::tempdir().unwrap();
    let mut node = Server::node(root.path(), &[]);
    let (port, bus_port) = (free_port().to_string(), free_port().to_string());
    let dir = node.dir.display().to_string();
    let mut second = Process::new(programs::node(), root.path());
    second.add_args(&["--cluster-enabled", "yes", "--port", &port, "--cluster-port", &bus_port]);
    second.add_args(&["--bind", "127.0.0.1", "--dir", &dir]);
    second.spawn(&[]).unwrap();
    let (status, said) = (second.wait_for(TIMEOUT).expect("it exits"), second.log());
    assert_eq!(status.code(), Some(1), "{said}");
    assert!(said.contains(&format!("the data directory {dir} is in use")), "{said}");
    // The lock ends with its process, however that ends.
    node.kill();
    node.restart();
}

#[test]
fn a_fencing_token_that_cannot_be_written_is_not_granted() {
    let root = tempfile::tempdir().unwrap();
    let node = Server::node(root.path(), &[]);
    // A directory in its place cannot be replaced by a file.
    std::fs::create_dir(node.dir.join("fence-token")).unwrap();
    let mut leader = node.control();
    assert!(leader.text("HOLDFAST FENCE 7").starts_with("-ERR the fencing token"));
    assert!(leader.text("CLUSTER BUMPEPOCH").starts_with("-FENCED"));
    std::fs::remove_dir(node.dir.join("fence-token")).unwrap();
    assert_eq!(leader.text("HOLDFAST FENCE 7"), "OK");
}

#[test]
fn a_migration_whose_source_exits_leaves_the_slot_served_and_can_be_started_again() {
    let mut cluster = Cluster::create(3, 0, &["--enable-debug-command", "yes"]);
    let target = cluster.nodes[1].id();
    let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 5 5 NODE {target}");
    assert_eq!(cluster.nodes[0].ask("DEBUG MIGRATION-HOLD 1"), "OK");
    assert_eq!(cluster.nodes[0].ask(&command), "OK");
    cluster.nodes[0].kill();
    cluster.nodes[0].restart();
    // Jobs do not outlive the process, and nothing half done does either (docs/adr/0008).
    assert!(cluster.nodes[0].state().migrations.is_empty());
    until("it is served again", || (cluster.nodes[0].info("cluster_state") == "ok").then_some(()));
    until("it is taken", || (cluster.nodes[0].ask(&command) == "OK").then_some(()));
    until("the other node owns it", || {
        let jobs = cluster.nodes[0].state().migrations;
        jobs.iter().any(|job| job.outgoing && job.state == "success").then_some(())
    });
}

#[test]
fn a_replica_that_was_reset_comes_back_empty() {
    let mut cluster = Cluster::create(3, 1, &["--appendonly", "yes"]);
    let keys: Vec<String> = (0..50).map(|n| format!("SET {{foo}}:{n} value")).collect();
    keys.iter().for_each(|set| assert_eq!(cluster.nodes[2].ask(set), "OK"));
    let primary = cluster.nodes[2].id();
    let is_its_replica = |node: &&mut Server| node.state().primary_id == primary;
    let replica = cluster.nodes.iter_mut().find(is_its_replica).unwrap();
    until("the replica has all", || (replica.ask("DBSIZE") == "50").then_some(()));
    assert_eq!(replica.ask("CLUSTER RESET HARD"), "OK");
    until("the replica is empty", || (replica.ask("DBSIZE") == "0").then_some(()));
    let (code, _) = replica.terminate();
    assert_eq!(code, Some(0));
    replica.restart();
    assert_eq!(replica.ask("DBSIZE"), "0");
}

#[test]
fn a_node_that_lost_its_data_says_so_everywhere_and_serves_nothing() {
    let root = tempfile::tempdir().unwrap();
    let admin = free_port();
    let port = admin.to_string();
    let reads = ["--cluster-allow-reads-when-down", "yes"];
    let extra = ["--admin-port", &port, "--save", "", "--appendonly", "no"];
    let mut node = Server::node(root.path(), &[&extra[..], &reads].concat());
    slots_to(&node);
    assert_eq!(node.ask("SET foo bar"), "OK");
    until("it is ready", || (status_of(admin, "/readyz") == "200").then_some(()));
    node.kill();
    node.restart();
    until("it says so", || (node.state().boot == BootState::Lame).then_some(()));
    until("it is not ready", || (status_of(admin, "/readyz") == "503").then_some(()));
    assert_eq!(status_of(admin, "/livez"), "200");
    for command in ["GET foo", "SET foo baz", "EXISTS foo"] {
        let answer = node.ask(command);
        assert!(answer.starts_with("-CLUSTERDOWN"), "{command}: {answer}");
    }
    assert_eq!(node.info("cluster_state"), "fail");
    assert_eq!(node.info("holdfast_lame"), "1");
    // Nothing of that changes when the wait after a start is over.
    let refuses = || node.ask("GET foo").starts_with("-CLUSTERDOWN");
    node.assert_for(std::time::Duration::from_millis(2500), "it serves nothing", refuses);
    assert_eq!((node.info("cluster_state").as_str(), node.state().boot), ("fail", BootState::Lame));
    assert_eq!(status_of(admin, "/readyz"), "503");
}

#[test]
fn the_keys_of_a_slot_that_was_lost_go_in_slices_and_on_the_replica_too() {
    let cluster = Cluster::create(3, 1, &[]);
    let (loser, winner) = (&cluster.nodes[2], &cluster.nodes[0]);
    let mut connection = loser.open();
    for n in 0..200 {
        let mut args = vec!["MSET".to_owned()];
        (0..200).for_each(|m| args.extend([format!("{{foo}}:{n}:{m}"), "value".to_owned()]));
        connection.request(&args).unwrap();
    }
    let id = loser.id();
    let replica = cluster.nodes.iter().find(|node| node.state().primary_id == id).unwrap();
    until("the replica has all", || (replica.ask("DBSIZE") == "40000").then_some(()));
    assert_eq!(loser.ask("CONFIG RESETSTAT"), "OK");
    // A claim with a higher epoch, against which nothing can be said. The epoch comes first: with
    // the old one the owner's next heartbeat would take the slot back.
    assert!(winner.ask("CLUSTER BUMPEPOCH").starts_with("BUMPED"));
    assert_eq!(winner.ask(&format!("CLUSTER SETSLOT 12182 NODE {}", winner.id())), "OK");
    let mut probe: Connection = loser.open();
    until("the keys are gone", || {
        assert_eq!(probe.text("PING"), "PONG");
        (probe.text("DBSIZE") == "0").then_some(())
    });
    until("the replica's are gone", || (replica.ask("DBSIZE") == "0").then_some(()));
    // DBSIZE counts nothing of what belongs to others; the log tells when it is really gone.
    until("all are deleted", || loser.log().contains("Deleted 40000 keys").then_some(()));
    assert!(loser.ask("GET {foo}:1:1").starts_with("-MOVED 12182"));
}
