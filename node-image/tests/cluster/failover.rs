//! When a primary fails, its replica takes over.

use std::time::Duration;

use crate::client::ClusterClient;
use crate::nodes::{Cluster, Server, until};
use holdfast_wire::state::BootState;

fn write(client: &mut ClusterClient, from: usize, to: usize) {
    for n in from..to {
        let (key, value) = (format!("key:{n}"), format!("value:{n}"));
        let reply = client.call(&["SET", &key, &value], Duration::from_secs(30)).unwrap();
        assert_eq!(crate::client::text(&reply), "OK", "SET {key}");
    }
}

fn missing(client: &mut ClusterClient, count: usize) -> Vec<usize> {
    (0..count)
        .filter(|n| {
            let key = format!("key:{n}");
            let reply = client.call(&["GET", &key], Duration::from_secs(30)).unwrap();
            crate::client::text(&reply) != format!("value:{n}")
        })
        .collect()
}

/// Every primary's replica has everything that the primary has now.
fn wait_replicated(cluster: &Cluster) {
    let primaries: Vec<_> = cluster.nodes.iter().map(|node| node.state()).collect();
    until("the replicas have everything", || {
        let has_all = |node: &Server| {
            let replica = node.state();
            let primary = primaries.iter().find(|s| s.node_id == replica.primary_id);
            primary.is_none_or(|primary| replica.offset >= primary.offset)
        };
        cluster.nodes.iter().all(has_all).then_some(())
    });
}

#[test]
fn a_killed_primary_is_replaced_by_its_replica_with_every_key() {
    let mut cluster = Cluster::create(3, 1, &[]);
    let ports = cluster.ports();
    let mut client = ClusterClient::new(&ports);
    write(&mut client, 0, 600);
    wait_replicated(&cluster);
    let dead = cluster.nodes[0].id();
    let successor = cluster.nodes.iter().position(|n| n.state().primary_id == dead).unwrap();
    cluster.nodes[0].kill();
    until("the replica is promoted", || {
        cluster.nodes[successor].ask("ROLE").starts_with("[master").then_some(())
    });
    let mut client = ClusterClient::new(&ports[1..]);
    write(&mut client, 600, 700);
    assert_eq!(missing(&mut client, 700), Vec::<usize>::new());

    // The dead one comes back, empty, and follows its heir.
    cluster.nodes[0].restart();
    let successor_id = cluster.nodes[successor].id();
    until("the old primary follows the new one", || {
        let state = cluster.nodes[0].state();
        (state.primary_id == successor_id && state.link_up).then_some(())
    });
    cluster.wait_ok();
    assert_eq!(missing(&mut client, 700), Vec::<usize>::new());
}

#[test]
fn a_failover_by_hand_loses_nothing_and_swaps_the_roles() {
    let cluster = Cluster::create(3, 1, &[]);
    let mut client = ClusterClient::new(&cluster.ports());
    write(&mut client, 0, 300);
    let primary = cluster.nodes[1].id();
    let successor = cluster.nodes.iter().find(|n| n.state().primary_id == primary).unwrap();
    assert_eq!(successor.ask("CLUSTER FAILOVER"), "OK");
    until("the roles are swapped", || {
        (cluster.nodes[1].state().primary_id == successor.id()).then_some(())
    });
    write(&mut client, 300, 400);
    assert_eq!(missing(&mut client, 400), Vec::<usize>::new());
}

/// A node that ends in its first sync has the keys of the shard that it left on its disk. They
/// are worth nothing, while a replica that never moved may go on from its disk.
#[test]
fn what_a_disk_holds_of_another_shard_is_no_copy() {
    let mut cluster = Cluster::create(3, 1, &["--appendonly", "yes"]);
    let mut client = ClusterClient::new(&cluster.ports());
    write(&mut client, 0, 300);
    wait_replicated(&cluster);
    let ids: Vec<String> = cluster.nodes.iter().map(Server::id).collect();
    let replica_of = |of: usize| cluster.nodes.iter().position(|n| n.state().primary_id == ids[of]);
    let (recruit, successor, loyal) = (replica_of(0), replica_of(1), replica_of(2));
    let (recruit, successor, loyal) = (recruit.unwrap(), successor.unwrap(), loyal.unwrap());
    for lost in [successor, 1, loyal, 2] {
        cluster.nodes[lost].kill();
    }
    assert_eq!(cluster.nodes[recruit].ask(&format!("CLUSTER REPLICATE {}", ids[1])), "OK");
    cluster.nodes[recruit].kill();
    for (at, answer) in [(recruit, "ERR This replica has no copy"), (loyal, "OK")] {
        cluster.nodes[at].restart();
        until("the data is there", || (cluster.nodes[at].state().keys > 0).then_some(()));
        std::thread::sleep(Duration::from_millis(500));
        let said = cluster.nodes[at].ask("CLUSTER FAILOVER FORCE");
        assert!(said.contains(answer), "{said}");
    }
}

/// The story: a replica got everything by a full sync, took its primary's place, and died before it
/// had written a file of that. Its next life found the file from before, served it, and everybody
/// else got that in the place of the real data.
#[test]
fn a_primary_that_dies_before_its_file_holds_the_data_does_not_bring_older_data_back() {
    let mut cluster = Cluster::create(3, 1, &["--appendonly", "yes"]);
    let mut client = ClusterClient::new(&cluster.ports());
    write(&mut client, 0, 100);
    wait_replicated(&cluster);
    let ids: Vec<String> = cluster.nodes[..2].iter().map(Server::id).collect();
    let successor = cluster.nodes.iter().position(|n| n.state().primary_id == ids[0]).unwrap();
    let says = |at: usize, fact: &str| cluster.nodes[at].ask("INFO").contains(fact);
    // It gets everything anew from each, and has a file of the first one's.
    for (id, delay) in [(&ids[1], "0"), (&ids[0], "10000000")] {
        cluster.nodes[successor].ask(&format!("CONFIG SET rdb-key-save-delay {delay}"));
        assert_eq!(cluster.nodes[successor].ask(&format!("CLUSTER REPLICATE {id}")), "OK");
        until("it has everything", || cluster.nodes[successor].state().link_up.then_some(()));
        let writes = format!("aof_rewrite_in_progress:{}", u8::from(delay != "0"));
        // The operator hands nothing over to it meanwhile.
        let reports = || cluster.nodes[successor].state().owes_file == (delay != "0");
        until(&writes, || (says(successor, &writes) && reports()).then_some(()));
    }
    cluster.switch_over(successor);
    until("it is followed", || says(0, "master_link_status:up").then_some(()));
    for at in [successor, 0] {
        cluster.nodes[at].kill();
    }
    cluster.nodes[successor].restart();
    until("it knows", || (cluster.nodes[successor].state().boot == BootState::Lame).then_some(()));
    cluster.nodes[successor].kill();
    cluster.nodes[successor].restart();
    until("it still does", || {
        (cluster.nodes[successor].state().boot == BootState::Lame).then_some(())
    });
    cluster.nodes[0].restart();
    // On a slow machine it has been elected by now.
    let said = cluster.nodes[0].ask("CLUSTER FAILOVER TAKEOVER");
    assert!(said == "OK" || said.ends_with("to a replica"), "{said}");
    until("all is served", || {
        let is_ok = |node: &Server| node.ask("CLUSTER INFO").contains("cluster_state:ok");
        cluster.nodes.iter().all(is_ok).then_some(())
    });
    let mut client = ClusterClient::new(&cluster.ports());
    assert_eq!(missing(&mut client, 100), Vec::<usize>::new());
}

#[test]
fn a_node_serves_the_first_request_after_its_takeover() {
    let mut cluster = Cluster::create(1, 1, &[]);
    wait_replicated(&cluster);
    cluster.nodes[0].kill();
    let requests = b"CLUSTER FAILOVER TAKEOVER\r\nSET key value\r\n";
    assert_eq!(cluster.nodes[1].open().pipeline(requests, 2), ["OK", "OK"]);
}

#[test]
fn the_log_calls_a_failed_node_by_its_human_name() {
    let mut cluster = Cluster::create(3, 0, &["--cluster-announce-human-nodename", "ada"]);
    let called = format!("{} (ada)", cluster.nodes[2].id());
    cluster.nodes[2].kill();
    until("it is called so", || cluster.nodes[0].log().contains(&called).then_some(()));
}
