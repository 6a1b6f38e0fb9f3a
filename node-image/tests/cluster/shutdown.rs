//! On SIGTERM a primary switches over before it exits, and the last copy of a shard can wait.

use std::time::Duration;

use crate::client::{PLAIN, assert_kept, write_lists};
use crate::nodes::{Cluster, Server, until};

#[test]
fn a_primary_that_is_asked_to_exit_switches_over_first_and_no_acknowledged_write_is_lost() {
    let mut cluster = Cluster::create(3, 1, &[]);
    let leaving = cluster.nodes[0].id();
    let successor = cluster.nodes.iter().position(|n| n.state().primary_id == leaving).unwrap();
    let writer = write_lists(PLAIN, &cluster.ports(), 1000).in_rounds_of(101);
    writer.go_on();
    let (code, _) = cluster.nodes[0].terminate();
    assert_eq!(code, Some(0), "{}", cluster.nodes[0].log());
    assert!(
        cluster.nodes[successor].ask("ROLE").starts_with("[master"),
        "handed over before the end"
    );
    assert!(assert_kept(&cluster.ports()[1..], &writer.stop()) > 100);
}

#[test]
fn a_node_without_slots_ends_at_once() {
    let root = tempfile::tempdir().unwrap();
    let mut node = Server::node(root.path(), &[]);
    let (code, took) = node.terminate();
    assert_eq!(code, Some(0), "{}", node.log());
    assert!(took < Duration::from_secs(4), "{took:?}");
}

#[test]
fn a_second_signal_ends_a_node_whose_switchover_does_not_come_to_an_end() {
    let mut cluster = Cluster::create(3, 1, &[]);
    let leaving = cluster.nodes[0].id();
    let successor = cluster.nodes.iter().position(|n| n.state().primary_id == leaving).unwrap();
    let successor_id = cluster.nodes[successor].id();
    cluster.nodes[successor].kill();
    let (code, took) = cluster.nodes[0].terminate();
    // Nobody is left who could take over: the end must not wait for ever.
    assert!(code.is_some() && took < Duration::from_secs(12), "{code:?} after {took:?}");
    until("the others miss both", || {
        let peers = cluster.nodes[1].state().peers;
        let gone = |id: &str| peers.iter().any(|p| p.node_id == id && (p.fail || p.pfail));
        (gone(&leaving) && gone(&successor_id)).then_some(())
    });
}

/// The story: all pods were deleted at once. A replica that had closed its file went on with the
/// stream, was handed over to, and came back as the primary without the last writes.
#[test]
fn a_replica_that_has_closed_its_file_is_no_switchover_target() {
    let mut cluster =
        Cluster::create(3, 1, &["--appendonly", "yes", "--enable-debug-command", "yes"]);
    let leaving = cluster.nodes[0].id();
    let successor = cluster.nodes.iter().position(|n| n.state().primary_id == leaving).unwrap();
    assert_eq!(cluster.nodes[0].ask("SET b early"), "OK");
    let has_file = || cluster.nodes[successor].ask("INFO").contains("aof_rewrite_in_progress:0");
    until("the replica has it", || (cluster.nodes[successor].state().keys == 1).then_some(()));
    until("its file is whole", || has_file().then_some(()));
    // Its disk keeps it for long enough to be elected.
    assert_eq!(cluster.nodes[successor].ask("DEBUG AOF-FLUSH-SLEEP 2000000"), "OK");
    assert_eq!(cluster.nodes[0].ask("SET b later"), "OK");
    cluster.nodes[successor].signal("TERM");
    until("it is about to end", || {
        cluster.nodes[successor].log().contains("shutdown").then_some(())
    });
    // Clients wait for its disk; the control port does not.
    let has_closed = || cluster.nodes[successor].state().has_copy == Some(false);
    until("it has closed its file", || has_closed().then_some(()));
    assert_eq!(cluster.nodes[0].ask("SET b last"), "OK");
    cluster.nodes[0].terminate();
    until("the replica has ended", || (!cluster.nodes[successor].is_running()).then_some(()));
    cluster.nodes[successor].restart();
    cluster.nodes[0].restart();
    let served = until("one of them serves", || {
        [0, successor]
            .map(|at| cluster.nodes[at].ask("GET b"))
            .into_iter()
            .find(|a| !a.starts_with('-'))
    });
    assert_eq!(served, "last");
}

#[test]
fn a_replica_that_is_terminated_within_a_switchover_does_not_exit_as_the_primary() {
    let args = ["--holdfast-log-marks", "yes", "--cluster-node-timeout", "120000"];
    let mut cluster = Cluster::create(3, 1, &args);
    let id = cluster.nodes[0].id();
    let at = cluster.nodes.iter().position(|node| node.state().primary_id == id).unwrap();
    cluster.until_it_can_take_over(at);
    let (replica, voters) = (&cluster.nodes[at], &cluster.nodes[1..3]);
    voters.iter().for_each(|node| node.signal("STOP"));
    assert_eq!(replica.command("CLUSTER FAILOVER"), "OK");
    until("it asks for votes", || replica.log().contains("failover can start").then_some(()));
    replica.signal("TERM");
    replica.assert_for(Duration::from_millis(200), "it runs", || replica.pid().is_some());
    voters.iter().for_each(|node| node.signal("CONT"));
    assert_eq!(cluster.nodes[at].exit_code(), Some(0));
    assert!(cluster.nodes[at].log().contains("Switchover complete"), "{}", cluster.nodes[at].log());
    until("the shard accepts writes", || (cluster.nodes[0].ask("SET b 1") == "OK").then_some(()));
}

const WAITING: [&str; 4] = ["--save", "", "--holdfast-last-copy-timeout", "600"];

/// A cluster with the key `b` on its first node, and the index of that node's replica.
fn with_a_key() -> (Cluster, usize) {
    let cluster = Cluster::create(3, 1, &WAITING);
    let id = cluster.nodes[0].id();
    let replica = cluster.nodes.iter().position(|node| node.state().primary_id == id).unwrap();
    assert_eq!(cluster.nodes[0].ask("SET b kept"), "OK");
    until("the replica has it", || (cluster.nodes[replica].state().keys == 1).then_some(()));
    cluster.until_it_can_take_over(replica);
    (cluster, replica)
}

fn until_it_waits(node: &Server) {
    until("it waits for another copy", || node.state().awaits_successor.then_some(()));
}

#[test]
fn a_primary_with_the_last_copy_serves_until_a_replica_has_synced_and_taken_over() {
    let (mut cluster, replica) = with_a_key();
    cluster.nodes[replica].kill();
    cluster.nodes[0].signal("TERM");
    until_it_waits(&cluster.nodes[0]);
    assert_eq!(cluster.nodes[0].ask("APPEND b !"), "5");
    cluster.nodes[replica].restart();
    assert_eq!(cluster.nodes[0].exit_code(), Some(0));
    assert_eq!(cluster.nodes[replica].ask("GET b"), "kept!");
}

#[test]
fn one_of_two_copies_that_are_terminated_together_stays() {
    let (mut cluster, replica) = with_a_key();
    // With a client, a former primary redirects for long enough to be switched back to.
    let _clients = [0, replica].map(|at| cluster.nodes[at].open());
    cluster.nodes[0].signal("TERM");
    until("the switchover", || cluster.nodes[replica].state().primary_id.is_empty().then_some(()));
    cluster.nodes[replica].signal("TERM");
    let left = until("one has exited", || {
        let gone = [0, replica].into_iter().find(|at| !cluster.nodes[*at].is_running())?;
        Some(replica - gone)
    });
    until_it_waits(&cluster.nodes[left]);
    until("it serves", || (cluster.nodes[left].ask("GET b") == "kept").then_some(()));
    assert_eq!(cluster.nodes[left].command("HOLDFAST RELEASE"), "OK");
    assert_eq!(cluster.nodes[left].exit_code(), Some(0));
}

#[test]
fn a_replica_that_has_lost_its_primary_stays_to_be_elected() {
    let (mut cluster, replica) = with_a_key();
    cluster.nodes[1..3].iter().for_each(|voter| voter.signal("STOP"));
    cluster.nodes[0].kill();
    until("its link is down", || (!cluster.nodes[replica].state().link_up).then_some(()));
    cluster.nodes[replica].signal("TERM");
    until_it_waits(&cluster.nodes[replica]);
    cluster.nodes[1..3].iter().for_each(|voter| voter.signal("CONT"));
    until("it serves", || (cluster.nodes[replica].ask("GET b") == "kept").then_some(()));
}

#[test]
fn the_wait_for_another_copy_ends_at_its_timeout_and_does_not_apply_to_sigint() {
    let mut cluster = Cluster::create(3, 0, &WAITING);
    cluster.nodes[0].signal("INT");
    assert_eq!(cluster.nodes[0].exit_code(), Some(0));
    let mut cluster = Cluster::create(3, 0, &["--save", "", "--holdfast-last-copy-timeout", "1"]);
    let (code, took) = cluster.nodes[0].terminate();
    assert!(code == Some(0) && took >= Duration::from_millis(900), "{code:?} after {took:?}");
}
