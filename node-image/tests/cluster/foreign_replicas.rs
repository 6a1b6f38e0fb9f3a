//! A PSYNC client that is not a member of the shard weakens no safeguard of a slot migration.

use holdfast_testkit::cluster::Builder;

use crate::atomic_migration::{EXTRA, job, start_migration, wait_job};
use crate::nodes::{Cluster, Server, until};

const SETTINGS: &[&str] = &["--cluster-node-timeout", "60000", "--repl-diskless-sync-delay", "0"];

/// A Redis outside the cluster that replicates this node.
fn outsider(primary: &Server) -> Server {
    let port = primary.port.to_string();
    let args = ["--cluster-enabled", "no", "--save", "", "--replicaof", "127.0.0.1", &port];
    let outsider = Server::stock(&primary.dir, &args);
    wait_online(primary, &outsider);
    outsider
}

fn wait_online(primary: &Server, replica: &Server) {
    let line = format!("port={},state=online", replica.port);
    until("it is online", || primary.ask("INFO replication").contains(&line).then_some(()));
}

/// How often a node has run a command.
fn calls(node: &Server, command: &str) -> u64 {
    let stats = node.ask("INFO commandstats");
    let rest = stats.split_once(&format!("cmdstat_{command}:calls="));
    rest.map_or(0, |(_, rest)| rest.split(',').next().unwrap().parse().unwrap())
}

/// Stops the replica of the source or of the target, beside which an outsider keeps up.
fn slots_wait_for_the_replica_of(side: usize, own_key: &str) {
    let cluster = Cluster::create(3, 1, &[EXTRA, SETTINGS].concat());
    let primary = &cluster.nodes[side];
    let id = primary.id();
    let replica = cluster.nodes.iter().find(|node| node.state().primary_id == id).unwrap();
    let outsider = outsider(primary);
    replica.signal("STOP");
    assert_eq!(primary.ask(&format!("SET {own_key} 1")), "OK");
    assert_eq!(primary.ask("WAIT 1 4000"), "1", "WAIT counts the outsider, as in Redis");
    let notices = calls(&outsider, "replconf");
    start_migration(&cluster, 0, 2);
    until("the job has waited for the replica once in vain", || {
        // The source repeats its notice; the target is asked how its replicas stand.
        let has_waited = match side {
            0 => calls(&outsider, "replconf") >= notices + 2,
            _ => calls(primary, "holdfast|replicas") > 0,
        };
        assert!(!cluster.nodes[0].log().contains("transferring slot ownership"));
        has_waited.then_some(())
    });
    assert_eq!(job(&cluster, 0).0, "running");
    replica.signal("CONT");
    wait_job(&cluster, 0);
    assert_eq!(primary.ask("WAIT 2 4000"), "2");
    assert!(!outsider.log().contains("CRITICAL"), "{}", outsider.log());
}

#[test]
#[ignore = "needs Redis 7.0"]
fn the_source_binds_its_own_replica_although_an_outsider_follows_it() {
    slots_wait_for_the_replica_of(0, "b");
}

#[test]
#[ignore = "needs Redis 7.0"]
fn an_outsider_does_not_stand_in_for_the_replica_of_the_target() {
    slots_wait_for_the_replica_of(2, "a");
}

#[test]
#[ignore = "needs Redis 7.0 and Valkey 9"]
fn a_stock_replica_that_belongs_to_the_shard_counts_on_both_sides() {
    let allow = ["--cluster-allow-foreign-nodes", "yes"];
    let cluster = Cluster::create(3, 0, &[EXTRA, SETTINGS, &allow[..]].concat());
    let primary = &cluster.nodes[2];
    let strict = ["--save", "", "--propagation-error-behavior", "panic"];
    // Otherwise they leave for a primary without replicas after five seconds.
    let strict = [&strict[..], &["--cluster-allow-replica-migration", "no"]].concat();
    let named = ["--replica-announce-ip", "replica.invalid"];
    let redis = Server::stock(&primary.dir, &[&strict[..], &named].concat());
    let valkey = Server::valkey(&primary.dir, &strict);
    let mut builder = Builder::new(&cluster.nodes, Server::ask);
    for stock in [&valkey, &redis] {
        builder = builder.add_node(stock);
        builder.replicate(&[(stock, primary)]);
        wait_online(primary, stock);
        let line = format!("port={},", stock.port);
        until("it is a member", || primary.ask("HOLDFAST REPLICAS").contains(&line).then_some(()));
    }
    for (from, to) in [(0, 2), (2, 0)] {
        start_migration(&cluster, from, to);
        wait_job(&cluster, from);
    }
    for stock in [&valkey, &redis] {
        assert!(primary.ask("HOLDFAST REPLICAS").contains(&format!("port={},", stock.port)));
        assert!(!stock.log().contains("CRITICAL"), "{}", stock.log());
    }
}

#[test]
#[ignore = "needs Redis 7.0"]
fn an_outsider_is_no_successor_but_is_waited_for_at_shutdown() {
    let mut cluster = Cluster::create(3, 0, &[SETTINGS, &["--shutdown-timeout", "1"]].concat());
    let outsider = outsider(&cluster.nodes[0]);
    outsider.signal("STOP");
    assert_eq!(cluster.nodes[0].ask("SET b 1"), "OK");
    assert_eq!(cluster.nodes[0].state().synced_replicas, Vec::<String>::new());
    assert_eq!(cluster.nodes[0].terminate().0, Some(0));
    let log = cluster.nodes[0].log();
    assert!(log.contains("Lagging replica") && !log.contains("Switchover"), "{log}");
}
