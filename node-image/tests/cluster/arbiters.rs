//! Three arbiters let one or two shards fail over, and clients never see them.

use holdfast_testkit::eventually;

use super::nodes::{Cluster, Server};

/// Starts three arbiters and makes them the voters of a cluster.
pub(crate) fn add_arbiters(cluster: &Cluster) -> Cluster {
    let start = |root: &std::path::Path| {
        (0..3).map(|_| Server::node(root, &["--holdfast-arbiter", "yes"])).collect()
    };
    let arbiters = Cluster::unjoined(start);
    let mut command = "HOLDFAST VOTERS".to_owned();
    for arbiter in &arbiters.nodes {
        let meet = format!("CLUSTER MEET 127.0.0.1 {} {}", arbiter.port, arbiter.bus_port);
        for node in &cluster.nodes {
            assert_eq!(node.control().text(&meet), "OK");
        }
        command += &format!(" {}", arbiter.state().node_id);
    }
    eventually("the arbiters are known", || cluster.nodes[0].control().text(&command) == "OK");
    let first = arbiters.nodes[0].state().node_id.parse().unwrap();
    for node in cluster.nodes.iter().chain(&arbiters.nodes) {
        eventually("the arbiters vote", || {
            let voters = node.state().voting.voters;
            !voters.is_changing() && voters.newest().has_arbiter(first)
        });
    }
    arbiters
}

fn accepts_writes(node: &Server) {
    eventually("a write is acknowledged", || node.ask("SET {bar}key after") == "OK");
}

#[test]
fn two_shards_fail_over_with_a_restarted_arbiter_and_without_another() {
    let mut cluster = Cluster::create(2, 1, &[]);
    let mut arbiters = add_arbiters(&cluster);
    assert_eq!(cluster.nodes[0].ask("SET {bar}kept before"), "OK");
    eventually("it is replicated", || cluster.nodes[2].ask("DBSIZE") == "1");
    arbiters.nodes[0].kill();
    arbiters.nodes[0].restart();
    arbiters.nodes[1].kill();
    cluster.nodes[0].kill();
    accepts_writes(&cluster.nodes[2]);
    assert_eq!(cluster.nodes[2].ask("GET {bar}kept"), "before");
}

#[test]
fn a_stopped_primary_is_replaced_and_acknowledges_nothing_when_it_continues() {
    let cluster = Cluster::create(1, 1, &[]);
    let _arbiters = add_arbiters(&cluster);
    let [primary, replica] = &cluster.nodes[..] else { unreachable!() };
    accepts_writes(primary);
    let mut client = primary.open();
    assert_eq!(client.text("WAIT 1 0"), "1");
    primary.signal("STOP");
    accepts_writes(replica);
    client.send(&["SET", "{bar}key", "stale"]).unwrap();
    primary.signal("CONT");
    assert_ne!(client.read().unwrap_or_default(), "OK");
    assert_eq!(replica.ask("GET {bar}key"), "after");
}

#[test]
fn clients_do_not_see_arbiters_and_cannot_use_them() {
    let cluster = Cluster::create(1, 1, &[]);
    let arbiters = add_arbiters(&cluster);
    let (node, arbiter) = (&cluster.nodes[0], &arbiters.nodes[0]);
    let id = arbiter.state().node_id;
    for view in ["NODES", "SHARDS", "SLOTS", "LINKS"] {
        assert!(!node.ask(&format!("CLUSTER {view}")).contains(&id), "{view}");
    }
    assert_eq!(node.info("cluster_known_nodes"), "2");
    assert!(arbiter.open().read().unwrap().contains("serves no clients"));
    assert!(cluster.nodes[1].ask(&format!("CLUSTER REPLICATE {id}")).starts_with("-ERR"));
    assert!(node.ask("HOLDFAST VOTERS PRIMARIES").starts_with("-ERR"));
}

#[test]
fn new_arbiters_take_over_after_all_were_lost() {
    let cluster = Cluster::create(1, 1, &[]);
    drop(add_arbiters(&cluster));
    let primary = &cluster.nodes[0];
    eventually("the lease is missing", || primary.info("holdfast_lease") == "missing");
    let _arbiters = add_arbiters(&cluster);
    accepts_writes(primary);
}

#[test]
fn an_abandoned_primary_acknowledges_nothing_and_rejoins_without_erasing_later_writes() {
    let mut cluster = Cluster::create(1, 1, &["--appendonly", "yes"]);
    let arbiters = add_arbiters(&cluster);
    let [survivor, lost] = &mut cluster.nodes[..] else { unreachable!() };
    let [supersede, forget] = ["HOLDFAST SUPERSEDE", "CLUSTER FORGET"]
        .map(|name| format!("{name} {}", lost.state().node_id));
    // The survivor never hears of this election.
    survivor.kill();
    accepts_writes(lost);
    drop(arbiters);
    lost.kill();
    survivor.restart();
    for command in [&supersede, &supersede, &forget, "HOLDFAST VOTERS PRIMARIES"] {
        assert_eq!(survivor.control().text(command), "OK");
    }
    eventually("it serves", || survivor.ask("SET later kept") == "OK");
    lost.restart();
    // Longer than a restarted primary waits before it serves.
    for _ in 0..30 {
        assert_ne!(lost.ask("SET later stale"), "OK");
        std::thread::sleep(std::time::Duration::from_millis(100));
    }
    let meet = format!("CLUSTER MEET 127.0.0.1 {} {}", lost.port, lost.bus_port);
    assert_eq!(survivor.control().text(&meet), "OK");
    eventually("it replicates", || lost.state().link_up);
    assert_eq!(survivor.ask("GET later"), "kept");
}
