//! The primary knows which clients a replica relays, and pops nothing for them while it is silent.

use holdfast_testkit::{eventually, field};

use super::client::Connection;
use super::nodes::Server;
use super::standalone::shard;

/// Blocks a worker through the replica, and waits until the primary lists it at its own address.
fn worker(primary: &Server, replica: &Server, line: &str) -> Connection {
    let mut worker = replica.open();
    worker.send(&line.split(' ').collect::<Vec<_>>()).unwrap();
    let address = format!(" addr={} ", worker.socket().local_addr().unwrap());
    let is_listed = |line: &str| line.contains(&address) && line.contains("flags=b");
    eventually("it blocks", || primary.ask("CLIENT LIST").lines().any(is_listed));
    worker
}

/// Stops the replica, and lets a second pass on the primary's clock.
fn silence(primary: &Server, replica: &Server) {
    replica.signal("STOP");
    primary.ask("BLPOP none 1");
}

#[test]
fn jobs_pass_over_the_workers_of_a_silent_replica_whose_connections_then_close() {
    let (cluster, _) = shard(&[]);
    let [primary, replica] = &cluster.nodes[..] else { unreachable!() };
    assert_eq!(primary.ask("XGROUP CREATE s g $ MKSTREAM"), "OK");
    let read = "XREADGROUP GROUP g c BLOCK 0 NOACK STREAMS s >";
    let lines = ["BRPOP l 0", "BLMOVE l m LEFT LEFT 0", "BZPOPMIN z 0", read];
    let _workers = lines.map(|line| worker(primary, replica, line));
    let mut direct = worker(primary, primary, "BLPOP l 0");
    silence(primary, replica);
    for push in ["RPUSH l first second", "ZADD z 1 job", "XADD s 1 f job"] {
        assert!(!primary.ask(push).starts_with('-'));
    }
    assert!(direct.read().unwrap().contains("first"));
    eventually("they are closed", || field(&primary.ask("INFO"), "blocked_clients") == "0");
    assert_eq!([primary.ask("LLEN l"), primary.ask("ZCARD z")], ["1"; 2]);
    assert!(primary.ask(read).contains("job"));
}

#[test]
fn a_worker_gets_its_job_once_the_replica_reports_again() {
    let (cluster, _) = shard(&["--cluster-node-timeout", "30000"]);
    let [primary, replica] = &cluster.nodes[..] else { unreachable!() };
    let mut worker = worker(primary, replica, "BRPOP l 0");
    silence(primary, replica);
    assert_eq!([primary.ask("RPUSH l job"), primary.ask("LLEN l")], ["1"; 2]);
    replica.signal("CONT");
    assert!(worker.read().unwrap().contains("job"));
}

#[test]
fn an_idle_worker_outlives_the_replication_link() {
    let (cluster, _) = shard(&[]);
    let [primary, replica] = &cluster.nodes[..] else { unreachable!() };
    let mut worker = worker(primary, replica, "BRPOP l 0");
    assert_eq!(primary.ask("CLIENT KILL TYPE replica"), "1");
    primary.ask("BLPOP none 6");
    assert_eq!(primary.ask("RPUSH l job"), "1");
    assert!(worker.read().unwrap().contains("job"));
}

#[test]
fn an_idle_client_outlives_the_workers_until_its_replica_has_failed() {
    let (cluster, _) = shard(&["--cluster-node-timeout", "30000"]);
    let [primary, replica] = &cluster.nodes[..] else { unreachable!() };
    let mut idle = worker(primary, replica, "BRPOP first 0");
    assert_eq!(primary.ask("RPUSH first job"), "1");
    assert!(idle.read().unwrap().contains("job"));
    let _worker = worker(primary, replica, "BRPOP l 0");
    silence(primary, replica);
    eventually("it is closed", || field(&primary.ask("INFO"), "blocked_clients") == "0");
    replica.signal("CONT");
    idle.send(&["PING"]).unwrap();
    assert_eq!(idle.read().unwrap(), "PONG");
}
