//! Clients that block on, cache or watch keys are notified when the slot leaves the node.

use crate::atomic_migration::EXTRA;
use crate::client::Connection;
use crate::migration::wait_job;
use crate::nodes::{Cluster, Server, until};

/// The slot of `{b}`, which belongs to the first node.
const SLOT: u16 = 3300;

fn block(node: &Server, before: Option<&str>, request: &str) -> Connection {
    let (mut connection, earlier) = (node.open(), blocked(node));
    if let Some(before) = before {
        assert_eq!(connection.text(before), "OK");
    }
    connection.send(&request.split_whitespace().collect::<Vec<_>>()).unwrap();
    until("it waits", || (blocked(node) > earlier).then_some(()));
    connection
}

fn blocked(node: &Server) -> usize {
    let info = node.ask("INFO clients");
    info.lines().find_map(|line| line.strip_prefix("blocked_clients:")).unwrap().parse().unwrap()
}

/// A client that tracks, and the connection that gets its invalidations.
struct Cache {
    _reader: Connection,
    listener: Connection,
}

impl Cache {
    /// It has read that `{b}absent` does not exist.
    fn new(node: &Server, mode: &str) -> Self {
        let (mut reader, mut listener) = (node.open(), node.open());
        let id = listener.text("CLIENT ID");
        listener.text("SUBSCRIBE __redis__:invalidate");
        assert_eq!(reader.text(&format!("CLIENT TRACKING ON REDIRECT {id} {mode}")), "OK");
        assert_eq!(reader.text("READONLY"), "OK");
        until("it reads", || (reader.text("GET {b}absent") == "(nil)").then_some(()));
        Self { _reader: reader, listener }
    }

    fn expect(&mut self, keys: &str) {
        assert_eq!(
            self.listener.read().unwrap(),
            format!("[message, __redis__:invalidate, {keys}]")
        );
    }
}

fn watch_absent(node: &Server) -> Connection {
    let mut watcher = node.open();
    assert_eq!([watcher.text("WATCH {b}absent"), watcher.text("MULTI")], ["OK", "OK"]);
    watcher
}

#[test]
fn a_classic_migration_redirects_waiters_and_invalidates_absent_keys() {
    let cluster = Cluster::create(3, 0, EXTRA);
    let (source, target) = (&cluster.nodes[0], &cluster.nodes[2]);
    assert_eq!(source.ask("XGROUP CREATE {b}s g $ MKSTREAM"), "OK");
    let group = "XREADGROUP GROUP g c BLOCK 0 STREAMS {b}s >";
    let readers = [group, group, "XREAD BLOCK 0 STREAMS {b}s $"].map(|r| block(source, None, r));
    let poppers = ["BLPOP {b}l 0", "BZPOPMIN {b}z 0"].map(|pop| block(source, None, pop));
    let (mut cache, mut watcher) = (Cache::new(source, ""), watch_absent(source));
    assert_eq!(target.ask(&format!("CLUSTER SETSLOT {SLOT} IMPORTING {}", source.id())), "OK");
    assert_eq!(source.ask(&format!("CLUSTER SETSLOT {SLOT} MIGRATING {}", target.id())), "OK");
    cache.expect("[{b}absent]");
    assert_eq!(watcher.text("EXEC"), "(nil)");
    assert_eq!(source.ask(&format!("MIGRATE 127.0.0.1 {} {{b}}s 0 5000", target.port)), "OK");
    let there = format!("{SLOT} 127.0.0.1:{}", target.port);
    for mut reader in readers {
        assert_eq!(reader.read().unwrap(), format!("-ASK {there}"));
    }
    // Who has followed ASK stays at the target, whatever else happens to the routing there.
    let mut reader = block(target, Some("ASKING"), group);
    assert_eq!(target.ask(&format!("CLUSTER SETSLOT 0 IMPORTING {}", source.id())), "OK");
    for node in [target, source] {
        assert_eq!(node.ask(&format!("CLUSTER SETSLOT {SLOT} NODE {}", target.id())), "OK");
    }
    for mut popper in poppers {
        assert_eq!(popper.read().unwrap(), format!("-MOVED {there}"));
    }
    assert_eq!(target.ask("XADD {b}s 1 f v"), "1-0");
    assert_eq!(reader.read().unwrap(), "[[{b}s, [[1-0, [f, v]]]]]");
}

#[test]
fn migrateslots_reaches_the_clients_of_the_source_and_of_its_replica() {
    let cluster = Cluster::create(3, 1, EXTRA);
    let (source, target) = (&cluster.nodes[0], &cluster.nodes[2]);
    let id = source.id();
    let replica = cluster.nodes.iter().find(|node| node.state().primary_id == id).unwrap();
    let mut caches = [source, replica].map(|node| Cache::new(node, ""));
    let mut broadcast = Cache::new(source, "BCAST");
    let mut watcher = replica.open();
    for request in ["READONLY", "WATCH {b}absent", "MULTI"] {
        assert_eq!(watcher.text(request), "OK");
    }
    let read = "XREAD BLOCK 0 STREAMS {b}s $";
    let readers = [source, replica].map(|node| block(node, Some("READONLY"), read));
    let move_slot = |slot: u16| {
        let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {}", target.id());
        assert_eq!(source.ask(&command), "OK");
        wait_job(&cluster, 0);
    };
    move_slot(0);
    broadcast.expect("(nil)");
    let is_known = || replica.ask("CLUSTER NODES").contains(" 1-5460").then_some(());
    until("the replica knows that another slot has left", is_known);
    assert_eq!(caches[1].listener.text("PING"), "[pong, ]", "its key is still good");
    assert_eq!([blocked(source), blocked(replica)], [1, 1]);
    move_slot(SLOT);
    for cache in &mut caches {
        cache.expect("[{b}absent]");
    }
    for mut reader in readers {
        assert_eq!(reader.read().unwrap(), format!("-MOVED {SLOT} 127.0.0.1:{}", target.port));
    }
    assert_eq!(watcher.text("EXEC"), "(nil)");
}

#[test]
fn a_slot_that_is_given_up_invalidates_absent_keys() {
    let cluster = Cluster::create(3, 0, &["--cluster-require-full-coverage", "no"]);
    let node = &cluster.nodes[0];
    for command in [format!("CLUSTER DELSLOTS {SLOT}"), "CLUSTER RESET".to_owned()] {
        node.ask(&format!("CLUSTER ADDSLOTS {SLOT}"));
        let (mut cache, mut watcher) = (Cache::new(node, ""), watch_absent(node));
        let mut popper = block(node, None, "BLPOP {b}l 0");
        assert_eq!(node.ask(&command), "OK");
        cache.expect("[{b}absent]");
        assert!(popper.read().unwrap().starts_with("-CLUSTERDOWN"), "{command}");
        assert_eq!(watcher.text("EXEC"), "(nil)", "{command}");
    }
}
