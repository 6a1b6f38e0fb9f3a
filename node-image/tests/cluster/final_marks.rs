//! However a shard shuts down, the backup agent can read every acknowledged write and a final mark.

use std::time::Duration;

use holdfast_testkit::{eventually, text};
use holdfast_wire::log_mark::{Position, StreamMark};
use holdfast_wire::resp::Value;
use holdfast_wire::resp::request::encode;

use crate::client::Connection;
use crate::nodes::{Cluster, Server};

const MARKS: [&str; 2] = ["--holdfast-log-marks", "yes"];

/// Reads the stream as the agent does.
struct Observer {
    link: Connection,
    offset: u64,
    /// The key of each SET, and `mark` or `final` for each mark.
    seen: Vec<String>,
}

impl Observer {
    fn of(node: &Server) -> Self {
        let position: Position = serde_json::from_str(&node.ask("HOLDFAST POSITION")).unwrap();
        Self::at(node, &position.stream, position.offset)
    }

    fn at(node: &Server, stream: &str, offset: u64) -> Self {
        let mut link = Connection::open(node.port).unwrap();
        assert_eq!(link.text("REPLCONF holdfast-observer 1"), "OK");
        assert_eq!(link.text(&format!("PSYNC {stream} {}", offset + 1)), "CONTINUE");
        Self { link, offset, seen: Vec::new() }
    }

    /// Reads up to an entry of `seen`. False if the stream ends first.
    fn read_to(&mut self, wanted: &str) -> bool {
        while let Ok(Value::Array(args)) = self.link.receive() {
            let args: Vec<String> = args.iter().map(text).collect();
            self.offset += encode(&args).len() as u64;
            let entry = match &args[..] {
                [set, key, ..] if set.eq_ignore_ascii_case("set") => key,
                [_, _, _, name, json] if name == "holdfast-mark" => {
                    let mark: StreamMark = serde_json::from_str(json).unwrap();
                    if mark.is_final { "final" } else { "mark" }
                }
                _ => continue,
            };
            self.seen.push(entry.to_owned());
            if entry == wanted {
                return true;
            }
        }
        false
    }

    fn acknowledge(&mut self) {
        self.link.send(&["REPLCONF", "ACK", &self.offset.to_string()]).unwrap();
    }
}

/// Writes more than the sockets hold, and then the key `last`.
fn write_much(node: &Server) {
    let (mut client, value) = (node.open(), "x".repeat(1 << 20));
    for _ in 0..12 {
        assert_eq!(client.call(&["SET", "large", &value]).unwrap(), "OK");
    }
    assert_eq!(client.text("SET last 1"), "OK");
}

fn shard(replicas: usize, extra: &[&str]) -> Cluster {
    Cluster::create(1, replicas, &[&MARKS[..], &["--repl-backlog-size", "32mb"], extra].concat())
}

/// Waits until only the observers keep a node from exiting.
fn until_it_waits(node: &Server) {
    eventually("it waits for the agent", || node.log().contains("Waiting for the backup agent"));
}

fn has_warned(node: &Server) -> bool {
    node.log().contains("has not acknowledged")
}

#[test]
fn a_primary_ends_its_stream_with_a_final_mark_and_waits_for_a_slow_observer() {
    let durable = ["--appendonly", "yes", "--appendfsync", "always"];
    let durable = [&durable[..], &["--holdfast-durability", "sync", "--holdfast-min-copies", "1"]];
    for extra in [&[][..], &["--save", "3600 1"], &durable.concat()] {
        let mut cluster = shard(0, extra);
        let node = &mut cluster.nodes[0];
        eventually("it accepts writes", || node.ask("SET first 1") == "OK");
        let (mut observer, mut late) = (Observer::of(node), node.open());
        write_much(node);
        node.signal("TERM");
        until_it_waits(node);
        assert!(observer.read_to("last") && observer.read_to("final"), "{extra:?}");
        late.send(&["SET", "late", "1"]).unwrap();
        eventually("the write waits", || node.ask("INFO clients").contains("blocked_clients:1"));
        assert!(node.is_running(), "it waits for the acknowledgement");
        observer.acknowledge();
        assert_eq!(node.exit_code(), Some(0));
        assert!(!has_warned(node) && !late.read().is_ok_and(|reply| reply == "OK"));
        assert!(!observer.read_to("late"));
        assert_eq!(observer.seen.last().unwrap(), "final");
    }
}

#[test]
fn an_observer_that_never_acknowledges_delays_the_exit_only_briefly() {
    let mut cluster = shard(0, &[]);
    let node = &mut cluster.nodes[0];
    assert_eq!(node.ask("CONFIG SET holdfast-mode standalone"), "OK");
    let mut observer = Observer::of(node);
    let (code, took) = node.terminate();
    assert!(code == Some(0) && took < Duration::from_secs(5), "{code:?} after {took:?}");
    assert!(has_warned(node) && observer.read_to("final"));
}

#[test]
fn a_primary_without_an_observer_does_not_wait() {
    let mut cluster = shard(0, &[]);
    assert_eq!(cluster.nodes[0].terminate().0, Some(0));
    assert!(!has_warned(&cluster.nodes[0]));
}

#[test]
fn an_ordinary_mark_precedes_the_first_write_after_a_failed_shutdown() {
    let cluster = shard(0, &[]);
    let node = &cluster.nodes[0];
    let mut observer = Observer::of(node);
    std::fs::create_dir(node.dir.join("dump.rdb")).unwrap();
    let replies = node.open().pipeline(b"SHUTDOWN SAVE\r\nSET after 1\r\n", 2);
    assert!(replies[0].contains("Errors trying to SHUTDOWN") && replies[1] == "OK", "{replies:?}");
    assert!(observer.read_to("final") && observer.read_to("after"));
    assert_eq!(observer.seen[observer.seen.len() - 2], "mark");
}

#[test]
fn a_primary_whose_replica_is_terminating_too_writes_the_final_mark() {
    let mut cluster = shard(1, &[]);
    let mut observer = Observer::of(&cluster.nodes[0]);
    assert_eq!(cluster.nodes[0].ask("SET last 1"), "OK");
    cluster.nodes[1].signal("TERM");
    eventually("the replica shuts down", || cluster.nodes[1].log().contains("shutdown"));
    cluster.nodes[0].signal("TERM");
    assert!(observer.read_to("last") && observer.read_to("final"));
    observer.acknowledge();
    assert_eq!(cluster.nodes[0].exit_code(), Some(0));
}

#[test]
fn after_a_switchover_both_streams_can_be_read_although_both_nodes_terminate() {
    let mut cluster = shard(1, &[]);
    let [old, new] = &mut cluster.nodes[..] else { unreachable!() };
    let mut first = Observer::of(old);
    write_much(old);
    assert_eq!(old.ask("WAIT 1 4000"), "1");
    old.signal("TERM");
    eventually("the replica is promoted", || new.ask("SET promoted 1") == "OK");
    new.signal("TERM");
    // The new primary defers its shutdown for as long as the old one waits for its observer.
    until_it_waits(old);
    assert!(first.read_to("last"));
    until_it_waits(new);
    // The agent finds the new primary only now.
    let position: Position = serde_json::from_str(&new.ask("HOLDFAST POSITION")).unwrap();
    let fork = position.fork.unwrap().1;
    let mut second = Observer::at(new, &position.stream, fork);
    assert!(second.read_to("promoted") && second.read_to("final"));
    second.acknowledge();
    assert!(!first.read_to("final"), "the old primary had a successor");
    assert_eq!(first.offset, fork);
    assert_eq!([old.exit_code(), new.exit_code()], [Some(0); 2]);
}

#[test]
fn the_final_mark_does_not_wait_for_a_snapshot() {
    let cluster = shard(0, &["--save", "3600 1", "--rdb-key-save-delay", "60000000"]);
    let node = &cluster.nodes[0];
    let mut observer = Observer::of(node);
    assert_eq!(node.ask("SET last 1"), "OK");
    node.signal("TERM");
    assert!(observer.read_to("last") && observer.read_to("final"));
    assert!(!node.log().contains("DB saved on disk"));
}

#[test]
fn the_final_mark_does_not_wait_for_a_lagging_replica() {
    let cluster = shard(0, &["--shutdown-timeout", "60", "--rdb-key-save-delay", "60000000"]);
    let node = &cluster.nodes[0];
    let (mut observer, mut replica) = (Observer::of(node), node.open());
    assert_eq!(node.ask("SET last 1"), "OK");
    replica.send(&["PSYNC", "?", "-1"]).unwrap();
    eventually("it has a replica", || node.ask("INFO replication").contains("connected_slaves:1"));
    node.signal("TERM");
    assert!(observer.read_to("last") && observer.read_to("final"));
    assert_eq!([node.ask("SHUTDOWN ABORT"), node.ask("SET after 1")], ["OK"; 2]);
    assert!(observer.read_to("after"));
    assert_eq!(observer.seen[observer.seen.len() - 2], "mark");
}
