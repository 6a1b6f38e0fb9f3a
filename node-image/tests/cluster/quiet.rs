//! A cluster without clients becomes quiet, and no client can tell.

use std::time::Duration;

use holdfast_testkit::{Connection, eventually};

use super::arbiters::add_arbiters;
use super::nodes::{Cluster, Server};

fn is_quiet(client: &mut Connection) -> bool {
    client.call(&["INFO", "server"]).unwrap().contains("holdfast_quiet:1")
}

pub(crate) fn until_quiet(cluster: &Cluster) {
    until_all_are_quiet(cluster.nodes.iter().map(Server::open).collect());
}

/// A new connection for each question would keep the nodes active.
pub(crate) fn until_all_are_quiet(mut clients: Vec<Connection>) {
    eventually("the cluster is quiet", || clients.iter_mut().all(is_quiet));
}

#[test]
fn a_quiet_durable_shard_sleeps_keeps_its_copies_and_serves_at_once() {
    let options = "--holdfast-min-copies 2 --holdfast-log-marks yes \
                   --repl-ping-replica-period 2 --repl-timeout 5";
    let (cluster, arbiters) = super::durable_mode::shard(&options.split(' ').collect::<Vec<_>>());
    let primary = &cluster.nodes[0];
    until_quiet(&cluster);
    let nodes = cluster.nodes.iter().chain(&arbiters.nodes);
    let rates: Vec<_> = nodes.map(|node| node.count_wake_ups()).collect();
    // Longer than `repl-timeout`, and than durable mode waits for a lease.
    std::thread::sleep(Duration::from_secs(7));
    let rate: u64 = rates.iter().map(|rate| rate()).sum();
    assert!(rate < 150, "{rate} wake-ups a second; an active cluster has 400");
    assert_eq!(primary.state().durability.copies, 2);
    let info = primary.ask("INFO");
    assert!(info.contains("paused_reason:none") && info.contains("sync_partial_ok:0"), "{info}");
    // As `nc -N` does, the client closes its side before the lease is back.
    let mut client = primary.open();
    client.write(b"GET old\r\nSET key after\r\n").unwrap();
    client.socket().shutdown(std::net::Shutdown::Write).unwrap();
    assert_eq!([client.read().unwrap(), client.read().unwrap()], ["1", "OK"]);
    assert!(!is_quiet(&mut primary.open()));
}

#[test]
fn a_quiet_primary_expires_keys_and_runs_what_needs_a_lease() {
    let cluster = Cluster::create(1, 1, &["--notify-keyspace-events", "Ex"]);
    let _arbiters = add_arbiters(&cluster);
    let (mut client, mut listener) = (cluster.nodes[0].open(), cluster.nodes[0].open());
    eventually("it writes", || client.text("FT.CREATE index SCHEMA field TAG") == "OK");
    listener.text("SUBSCRIBE __keyevent@0__:expired");
    until_quiet(&cluster);
    let script =
        "redis.call('SET', KEYS[1], 1, 'EX', 12) return redis.call('FT.SEARCH', 'index', '*')[1]";
    client.send(&["EVAL", script, "1", "session"]).unwrap();
    assert_eq!(client.read().unwrap(), "0");
    listener.socket().set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    assert!(listener.read().unwrap().contains("session"));
}

#[test]
fn a_quiet_primary_that_stops_is_replaced_and_acknowledges_nothing_afterwards() {
    let cluster = Cluster::create(3, 1, &["--cluster-node-timeout", "60000"]);
    let (primary, replica) = (&cluster.nodes[0], &cluster.nodes[3]);
    let mut client = primary.open();
    until_quiet(&cluster);
    primary.signal("STOP");
    eventually("the replica takes over", || replica.ask("ROLE").contains("master"));
    client.send(&["SET", "{bar}key", "stale"]).unwrap();
    primary.signal("CONT");
    assert_ne!(client.read().unwrap_or_default(), "OK");
    eventually("it serves", || replica.ask("SET {bar}key after NX") == "OK");
}
