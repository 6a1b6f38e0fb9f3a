//! The end of the archive when all pods of a cluster with replicas terminate, in awkward orders.

use std::net::TcpListener;
use std::thread::sleep;
use std::time::Duration;

use holdfast_node::base::clock::unix_ms;
use holdfast_store::random::Random;
use holdfast_testkit::eventually;

use crate::archive::run;
use crate::standby::archive::{MARKS, archiving};
use crate::standby::pair::{Agent, Cluster, Node};

/// Three primaries, and a replica of the first.
fn start() -> (Cluster, Agent) {
    let mut cluster = Cluster::form('a', (3, 0), &MARKS);
    cluster.add_node(Some(0));
    archive_writes(cluster)
}

/// Starts the agent, and writes a key to each of three shards.
fn archive_writes(cluster: Cluster) -> (Cluster, Agent) {
    let agent = archiving(&cluster);
    // The next mark, which would complete the second of the last writes, is far off.
    sleep(Duration::from_millis(1050 - unix_ms() % 1000));
    for key in ["b", "c", "a"] {
        assert_eq!(cluster.ask(&format!("SET {key} 1")), "OK");
    }
    (cluster, agent)
}

fn assert_archived(cluster: &Cluster, mut agent: Agent, keys: usize) {
    eventually("the agent exits", || !agent.process.is_running());
    let summary = run("verify", &cluster.root.path().join("store"), &[]).unwrap();
    assert!(summary.contains(&format!("has {keys} keys")), "{summary}\n{}", agent.process.log());
}

fn terminate(cluster: &Cluster, nodes: &[usize]) {
    nodes.iter().for_each(|index| cluster.nodes[*index].server.signal("TERM"));
}

/// Terminates the first primary, and writes a key to its successor.
fn switch_over(cluster: &Cluster) -> &Node {
    terminate(cluster, &[0]);
    let successor = &cluster.nodes[3];
    eventually("the replica is promoted", || successor.ask("SET {b}late 1") == "OK");
    successor
}

#[test]
fn a_switchover_that_finds_no_voters_is_awaited() {
    let (mut cluster, agent) = start();
    terminate(&cluster, &[1, 2]);
    for node in &mut cluster.nodes[1..3] {
        eventually("the voter exits", || !node.server.is_running());
    }
    terminate(&cluster, &[0]);
    agent.process.signal("TERM");
    assert_archived(&cluster, agent, 3);
}

#[test]
fn a_successor_is_read_although_the_cluster_is_down() {
    let (cluster, agent) = start();
    agent.process.signal("STOP");
    let successor = switch_over(&cluster);
    for node in &cluster.nodes[1..3] {
        node.connect().send(&["SHUTDOWN", "NOW"]).unwrap();
    }
    eventually("the cluster is down", || successor.state().is_some_and(|one| !one.cluster_ok));
    agent.process.signal("CONT");
    let follows = format!("Archiving 127.0.0.1:{} ", successor.server.port);
    eventually("the agent follows the successor", || agent.process.log().contains(&follows));
    terminate(&cluster, &[3]);
    agent.process.signal("TERM");
    assert_archived(&cluster, agent, 4);
}

#[test]
fn a_successor_waits_for_an_agent_that_is_slow_to_find_it() {
    let (cluster, agent) = start();
    agent.process.signal("STOP");
    switch_over(&cluster).connect().send(&["SHUTDOWN"]).unwrap();
    // Longer than a node waits for an agent that is connected.
    sleep(Duration::from_secs(4));
    agent.process.signal("CONT");
    terminate(&cluster, &[1, 2]);
    agent.process.signal("TERM");
    assert_archived(&cluster, agent, 4);
}

#[test]
fn a_replica_awaits_the_election_that_it_has_begun() {
    let (mut cluster, agent) = start();
    cluster.nodes[1..3].iter().for_each(|voter| voter.server.signal("STOP"));
    terminate(&cluster, &[0]);
    let replica = &mut cluster.nodes[3].server;
    eventually("it asks for votes", || replica.log().contains("manual failover can start"));
    replica.signal("TERM");
    sleep(Duration::from_secs(1));
    assert!(replica.is_running());
    cluster.nodes[1..3].iter().for_each(|voter| voter.server.signal("CONT"));
    terminate(&cluster, &[1, 2]);
    agent.process.signal("TERM");
    assert_archived(&cluster, agent, 3);
}

/// `HOLDFAST_SEEDS` tries more orders.
#[test]
fn the_pods_may_terminate_in_any_sequence() {
    for seed in 0..std::env::var("HOLDFAST_SEEDS").map_or(1, |count| count.parse().unwrap()) {
        println!("seed {seed}");
        let mut random = Random::new(seed);
        let (cluster, agent) = archive_writes(Cluster::form('a', (3, 1), &MARKS));
        let mut running: Vec<_> = cluster.nodes.iter().map(|node| &*node.server).collect();
        running.push(&agent.process);
        let spacing_ms = [3, 20, 300][seed as usize % 3];
        while !running.is_empty() {
            running.swap_remove(random.below(running.len() as u64) as usize).signal("TERM");
            sleep(Duration::from_millis(random.below(spacing_ms)));
        }
        assert_archived(&cluster, agent, 3);
    }
}

#[test]
fn a_primary_that_the_agent_has_never_seen_leaves_no_gap() {
    let (cluster, agent) = start();
    agent.process.signal("STOP");
    for (index, key) in [(3, "{b}first"), (0, "{b}second")] {
        cluster.await_sync(index);
        cluster.fail_over(index, &[]);
        eventually("it writes", || cluster.nodes[index].ask(&format!("SET {key} 1")) == "OK");
    }
    // A new chain would lack a whole second.
    sleep(Duration::from_secs(2));
    agent.process.signal("CONT");
    let written_ms = unix_ms() as i64;
    let state = agent.until("it goes on", |state| state.archived_ms > Some(written_ms));
    assert_eq!(state.windows.len(), 1, "{state:?}");
    agent.process.signal("TERM");
    assert_archived(&cluster, agent, 5);
}

#[test]
fn a_successor_is_read_while_the_search_for_nodes_meets_pods_that_are_gone() {
    let (mut cluster, mut agent) = start();
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    agent.instructions.seeds = vec![silent.local_addr().unwrap().to_string(); 5];
    agent.until("the agent has the seeds", |_| true);
    terminate(&cluster, &[1]);
    eventually("a source of the topology exits", || !cluster.nodes[1].server.is_running());
    switch_over(&cluster);
    terminate(&cluster, &[2, 3]);
    agent.process.signal("TERM");
    assert_archived(&cluster, agent, 4);
}
