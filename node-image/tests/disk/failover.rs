//! FAILOVER, and what clients see when standalone nodes change roles.

use super::servers::{Connection, Server, until, wait_equal};

fn follow(replica: &Server, primary: &Server) {
    assert!(replica.ask(&format!("REPLICAOF 127.0.0.1 {}", primary.port)).starts_with("OK"));
    until("the replica is in step", || {
        let offset = primary.info("master_repl_offset");
        primary.info("slave0").contains(&format!("state=online,offset={offset},")).then_some(())
    });
}

/// A writer that never rests: it stops at the first refusal and tells how much was acknowledged.
fn count_up(port: u16) -> std::thread::JoinHandle<u64> {
    std::thread::spawn(move || {
        let mut client = Connection::open(port).unwrap();
        let mut last = 0;
        while let Ok(reply) = client.call(&["INCR", "counter"])
            && let Ok(number) = reply.parse()
        {
            last = number;
        }
        last
    })
}

fn check_exchange(old: &Server, new: &Server) {
    follow(new, old);
    let writer = count_up(old.port);
    until("there are writes", || (old.ask("EXISTS counter") == "1").then_some(()));
    assert_eq!(old.ask("FAILOVER"), "OK");
    until("the roles are exchanged", || {
        let over = old.info("master_failover_state") == "no-failover";
        (over && old.info("master_link_status") == "up").then_some(())
    });
    let acknowledged = writer.join().unwrap();
    assert_eq!((old.info("role"), new.info("role")), ("slave".into(), "master".into()));
    assert_eq!(new.ask("GET counter"), acknowledged.to_string());
    assert_eq!(new.info("sync_full"), "0", "the old primary goes on from where it was");
    assert!(!new.ask("SET after 1").starts_with('-'));
    wait_equal(old, new);
}

#[test]
fn a_replica_takes_over_without_a_lost_write() {
    let root = tempfile::tempdir().unwrap();
    check_exchange(&Server::ours(root.path(), &[]), &Server::ours(root.path(), &[]));
}

#[test]
#[ignore = "needs Redis 7.0"]
fn a_stock_replica_takes_over_from_our_primary_and_gives_the_place_back() {
    let root = tempfile::tempdir().unwrap();
    let (ours, stock) = (Server::ours(root.path(), &[]), Server::stock(root.path(), &[]));
    check_exchange(&ours, &stock);
    assert_eq!(stock.ask("FAILOVER"), "OK");
    until("ours is the primary again", || (ours.info("role") == "master").then_some(()));
    until("the stock one follows", || (stock.info("master_link_status") == "up").then_some(()));
    assert_eq!(ours.ask("SET back 1"), "OK");
    wait_equal(&ours, &stock);
}

#[test]
fn a_failover_that_the_replica_refuses_leaves_everything_as_it_was() {
    let root = tempfile::tempdir().unwrap();
    let (primary, replica) = (Server::ours(root.path(), &[]), Server::ours(root.path(), &[]));
    follow(&replica, &primary);
    assert_eq!(replica.ask("ACL SETUSER default -psync"), "OK");
    replica.signal("STOP");
    // It cannot answer yet, so that the attempt lasts as long as it takes to look at it.
    let command = format!("FAILOVER TO 127.0.0.1 {} FORCE TIMEOUT 100", replica.port);
    assert_eq!(primary.ask(&command), "OK");
    until("the replica is asked", || {
        (primary.info("master_failover_state") == "failover-in-progress").then_some(())
    });
    // The write waits for the end of the attempt and then runs: it once met a replica for a moment.
    let mut client = primary.connect();
    client.send(&["SET", "a", "1"]).unwrap();
    until("the write waits", || (primary.info("blocked_clients") == "1").then_some(()));
    replica.signal("CONT");
    assert_eq!(client.read().unwrap(), "OK");
    assert_eq!((primary.info("role"), replica.info("role")), ("master".into(), "slave".into()));
    assert!(primary.log().contains("Failover target rejected psync request"));
    assert_eq!(primary.ask("FAILOVER ABORT"), "-ERR No failover in progress.");
}

/// Redis issue 2473: a client that waited for a list of the primary took elements from the replica
/// that the node had become, which then had other data than its new primary.
#[test]
fn who_waits_for_a_key_is_let_go_when_the_node_follows_another() {
    let root = tempfile::tempdir().unwrap();
    let (primary, node) = (Server::ours(root.path(), &[]), Server::ours(root.path(), &[]));
    let mut waiting = node.connect();
    waiting.send(&["BLPOP", "list", "0"]).unwrap();
    until("it waits", || (node.info("blocked_clients") == "1").then_some(()));
    follow(&node, &primary);
    assert!(waiting.read().unwrap().starts_with("-UNBLOCKED "));
    assert!(waiting.read().is_err(), "the connection ends");
    assert_eq!(primary.ask("RPUSH list a b"), "2");
    wait_equal(&primary, &node);
    assert_eq!(node.ask("LLEN list"), "2");
}

#[test]
fn a_write_is_reported_durable_here_and_on_a_replica() {
    let root = tempfile::tempdir().unwrap();
    let durable = ["--appendonly", "yes"];
    let (primary, replica) =
        (Server::ours(root.path(), &durable), Server::ours(root.path(), &durable));
    follow(&replica, &primary);
    let mut client = primary.connect();
    assert_eq!(client.call(&["SET", "a", "1"]).unwrap(), "OK");
    assert_eq!(client.call(&["WAITAOF", "1", "1", "20000"]).unwrap(), "[1, 1]");
    assert_eq!(replica.ask("CONFIG SET appendonly no"), "OK");
    assert_eq!(client.call(&["SET", "a", "2"]).unwrap(), "OK");
    assert_eq!(client.call(&["WAITAOF", "1", "1", "1500"]).unwrap(), "[1, 0]");
}

#[test]
fn the_link_to_the_primary_is_shown_and_ended_like_a_client() {
    let root = tempfile::tempdir().unwrap();
    let (primary, replica) = (Server::ours(root.path(), &[]), Server::ours(root.path(), &[]));
    follow(&replica, &primary);
    let listed = replica.ask("CLIENT LIST TYPE master");
    assert!(listed.contains(&format!("addr=127.0.0.1:{} ", primary.port)), "{listed}");
    assert!(listed.contains("flags=M"), "{listed}");
    let partial = primary.info("sync_partial_ok");
    assert_eq!(replica.ask(&format!("CLIENT KILL 127.0.0.1:{}", primary.port)), "OK");
    until("it comes back and goes on", || {
        (primary.info("sync_partial_ok") != partial).then_some(())
    });
}

#[test]
fn a_paused_replica_takes_the_stream_in_and_applies_it_when_the_pause_is_over() {
    let root = tempfile::tempdir().unwrap();
    let (primary, replica) = (Server::ours(root.path(), &[]), Server::ours(root.path(), &[]));
    follow(&replica, &primary);
    assert_eq!(replica.ask("CLIENT PAUSE 100000 WRITE"), "OK");
    assert_eq!(primary.ask("SET a 1"), "OK");
    let offset = primary.info("master_repl_offset");
    until("it has come", || (replica.info("slave_read_repl_offset") == offset).then_some(()));
    assert_ne!(replica.info("slave_repl_offset"), offset);
    assert_eq!(replica.ask("GET a"), "(nil)");
    assert_eq!(replica.ask("CLIENT UNPAUSE"), "OK");
    until("it is applied", || (replica.ask("GET a") == "1").then_some(()));
}
