//! A gateway's connections outlive switchovers, restarts, resharding and failovers.

use std::time::{Duration, Instant};

use holdfast_testkit::writer::Writer;
use holdfast_testkit::{Connection, eventually, until};
use holdfast_wire::resp::request::encode;

use super::{Gateway, SPLIT, block, blocked, run, three_shards};
use crate::nodes::Cluster;
use crate::standalone::shard;

const KEYS: [&str; 3] = ["a", "b", "c"];

/// Increments three counters in pipelines on one connection, and publishes the number of each
/// round. A reply that is not the next number is a lost, repeated or overtaken write.
struct Counter {
    writer: Writer<u64>,
    subscriber: Connection,
}

impl Counter {
    fn start(gateway: &Gateway) -> Self {
        let (mut client, mut subscriber) = (gateway.open(), gateway.open());
        assert_eq!(subscriber.text("SUBSCRIBE rounds"), "[subscribe, rounds, 1]");
        let step = move |round: u64| {
            let keys = KEYS.repeat(4);
            let mut requests: Vec<u8> =
                keys.iter().flat_map(|key| encode(&["INCR", key])).collect();
            requests.extend(encode(&["MGET", "a", "b", "c"]));
            requests.extend(encode(&["PUBLISH", "rounds", &round.to_string()]));
            let mut expected: Vec<_> =
                (0..12).map(|n| (4 * round + n / 3 + 1).to_string()).collect();
            expected.extend([format!("[{0}, {0}, {0}]", 4 * round + 4), "1".to_owned()]);
            assert_eq!(client.pipeline(&requests, 14), expected);
            Some(round)
        };
        let writer = Writer::start(Duration::from_millis(2), step).in_rounds_of(4);
        writer.go_on();
        Self { writer, subscriber }
    }

    fn finish(mut self) {
        for round in self.writer.finish() {
            assert_eq!(self.subscriber.read().unwrap(), format!("[message, rounds, {round}]"));
        }
    }
}

pub(super) fn move_slots(cluster: &Cluster, (from, to): (usize, usize), range: &str) {
    let (source, target) = (&cluster.nodes[from], cluster.nodes[to].id());
    let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {range} NODE {target}");
    // A job outlives its handoff, and its slots may have come back meanwhile.
    eventually("its last job has ended", || {
        source.state().migrations.iter().all(|job| job.state != "running")
    });
    let before = source.state().slots;
    assert_eq!(source.control().text(&command), "OK");
    eventually("the slots have moved", || source.state().slots != before);
}

#[test]
fn a_rolling_restart_and_a_reshard_cost_no_error_and_no_message() {
    let (mut cluster, gateway) = three_shards(1, &[]);
    let mut worker = block(&gateway, &cluster.nodes[0], "BLPOP {b}jobs 0");
    let mut reader = block(&gateway, &cluster.nodes[0], "XREAD BLOCK 0 STREAMS {b}log $");
    let counter = Counter::start(&gateway);
    move_slots(&cluster, (0, 1), "3000 4000");
    for primary in &mut cluster.nodes[..3] {
        assert_eq!(primary.terminate().0, Some(0));
        counter.writer.go_on();
        primary.restart();
        eventually("it follows", || primary.state().link_up);
    }
    gateway.wait_for_links(6);
    cluster.switch_over(1);
    counter.finish();
    run(&mut gateway.open(), &[("RPUSH {b}jobs job", "1"), ("XADD {b}log 1-1 f v", "1-1")]);
    assert_eq!(worker.read().unwrap(), "[{b}jobs, job]");
    assert_eq!(reader.read().unwrap(), "[[{b}log, [[1-1, [f, v]]]]]");
}

#[test]
fn a_wait_for_replicas_continues_with_the_rest_of_its_timeout() {
    let (cluster, gateway) = three_shards(1, &[]);
    let mut monitor = cluster.nodes[3].open();
    assert_eq!(monitor.text("MONITOR"), "OK");
    let _client = block(&gateway, &cluster.nodes[0], "WAIT 2 600000");
    std::thread::sleep(Duration::from_millis(300));
    cluster.switch_over(3);
    let line = until("it is repeated", || monitor.read().ok().filter(|it| it.contains("WAIT")));
    let left_ms: u64 = line.rsplit('"').nth(1).unwrap().parse().unwrap();
    assert!((300_000..599_800).contains(&left_ms), "{line}");
}

#[test]
fn a_slot_that_moves_key_by_key_costs_no_error() {
    let (cluster, gateway) = three_shards(0, &[]);
    let (counter, [source, target, _]) = (Counter::start(&gateway), &cluster.nodes[..]) else {
        unreachable!()
    };
    assert_eq!(target.ask(&format!("CLUSTER SETSLOT 3300 IMPORTING {}", source.id())), "OK");
    assert_eq!(source.ask(&format!("CLUSTER SETSLOT 3300 MIGRATING {}", target.id())), "OK");
    assert_eq!(source.ask(&format!("MIGRATE 127.0.0.1 {} b 0 20000", target.port)), "OK");
    counter.writer.go_on();
    for node in [target, source] {
        assert_eq!(node.ask(&format!("CLUSTER SETSLOT 3300 NODE {}", target.id())), "OK");
    }
    counter.finish();
}

#[test]
fn a_standalone_cluster_switches_over_and_becomes_sharded_under_its_clients() {
    let (cluster, _) = shard(&[]);
    let gateway = Gateway::start(&cluster, &[]);
    let (counter, mut client) = (Counter::start(&gateway), gateway.open());
    run(&mut client, &[("MSETNX x 1 y 2", "1"), ("SELECT 3", "OK"), ("SET x 3", "OK")]);
    cluster.switch_over(1);
    run(&mut client, &[("GETDEL x", "3"), ("SELECT 0", "OK"), ("GET x", "1")]);
    // The replica must have emptied database 3 too. The 0 is for the write before the switchover.
    run(&mut client, &[("WAIT 1 0", "0"), ("WAIT 1 0", "1")]);
    for mode in ["transition", "cluster"] {
        assert_eq!(client.text(&format!("CONFIG SET holdfast-mode {mode}")), "OK");
        counter.writer.go_on();
    }
    run(&mut client, &[("MGET x y", "[1, 2]"), ("MSETNX p 1 q 2", "-CROSSSLOT*")]);
    counter.finish();
}

#[test]
fn a_crash_fails_only_the_write_in_flight_and_closes_no_connection() {
    let (mut cluster, gateway) = three_shards(1, &[]);
    let [mut writer, mut reader, mut watcher, mut mixed] = [(); 4].map(|()| gateway.open());
    run(&mut writer, &[("INCR a", "1"), ("WAIT 1 0", "1"), ("SET {a}x 1", "OK")]);
    assert_eq!(watcher.text("WATCH a"), "OK");
    let mut worker = block(&gateway, &cluster.nodes[2], "BLPOP {a}jobs 0");
    assert_eq!(cluster.nodes[2].ask("CLIENT PAUSE 60000 ALL"), "OK");
    writer.send(&["INCR", "a"]).unwrap();
    reader.write(b"GET a\r\nLLEN {a}q\r\n").unwrap();
    // Sent again, this read might see the write that follows it.
    mixed.write(b"LLEN {a}q\r\nDEL {a}q\r\nLLEN {a}q\r\n").unwrap();
    eventually("all are sent", || gateway.metric("requests_total") == Some(11));
    cluster.nodes[2].kill();
    assert!(writer.read().unwrap().starts_with("-UNKNOWN"));
    assert_eq!([reader.read().unwrap(), reader.read().unwrap()], ["1", "0"]);
    let replies = [(); 3].map(|()| mixed.read().unwrap().split(' ').next().unwrap().to_owned());
    assert_eq!(replies, ["-UNKNOWN", "-UNKNOWN", "0"]);
    run(&mut writer, &[("INCR a", "2"), ("RPUSH {a}jobs job", "1")]);
    assert_eq!(worker.read().unwrap(), "[{a}jobs, job]");
    run(
        &mut watcher,
        &[("WATCH {a}x", "OK"), ("MULTI", "OK"), ("INCR a", "QUEUED"), ("EXEC", "(nil)")],
    );
    run(
        &mut watcher,
        &[("SET {a}x 2", "OK"), ("MULTI", "OK"), ("INCR a", "QUEUED"), ("EXEC", "[3]")],
    );
    // The replicas cannot vouch for a write that the crash may have lost.
    cluster.nodes[2].restart();
    run(&mut writer, &[("WAIT 1 0", "0"), ("WAIT 1 0", "1")]);
}

#[test]
fn a_frozen_primary_is_replaced_under_waiting_requests() {
    let (cluster, gateway) = three_shards(1, &[]);
    let mut client = gateway.open();
    run(&mut client, &[("INCR b", "1"), ("WAIT 1 0", "1")]);
    cluster.nodes[0].signal("STOP");
    eventually("the gateway notices", || gateway.metric("links") < Some(6));
    run(&mut client, &[("PING", "PONG"), ("INCR b", "2")]);
    cluster.nodes[0].signal("CONT");
    gateway.wait_for_links(6);
    assert_eq!(client.text("INCR b"), "3");
}

#[test]
fn commands_for_a_shard_that_is_down_fail_in_time_and_the_others_go_on() {
    let (mut cluster, gateway) = three_shards(0, &[SPLIT, ["--request-timeout", "2"]].concat());
    let mut waiting = gateway.open();
    let start = Instant::now();
    cluster.nodes[0].kill();
    eventually("the gateway notices", || gateway.metric("links") == Some(2));
    waiting.send(&["MSET", "a", "0", "b", "0"]).unwrap();
    run(&mut gateway.open(), &[("PING", "PONG"), ("MSET a 1 c 2", "OK"), ("INFO", "# Server*")]);
    let reply = waiting.read().unwrap();
    assert!(reply.starts_with("-CLUSTERDOWN") && reply.contains("for 2 s"), "{reply}");
    assert!(start.elapsed() >= Duration::from_secs(2));
    run(
        &mut waiting,
        &[("GET a", "1"), ("DBSIZE", "-CLUSTERDOWN*"), ("FLUSHALL", "-CLUSTERDOWN*")],
    );
    assert_eq!(waiting.text("GET c"), "2");
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    eventually("the gateway notices", || gateway.metric("links") == Some(0));
    run(&mut waiting, &[("SELECT 1", "-CLUSTERDOWN*"), ("PING", "!*")]);
}

#[test]
fn a_client_or_gateway_that_has_gone_takes_no_job() {
    let (cluster, gateway) = three_shards(0, &[]);
    let node = &cluster.nodes[2];
    drop(block(&gateway, node, "BLPOP a 0"));
    eventually("the command ends", || blocked(node) == 0);
    let _worker = block(&gateway, node, "BLPOP a 0");
    gateway.process.signal("STOP");
    node.assert_for(Duration::from_millis(1500), "it waits", || node.ask("LLEN a") == "0");
    assert_eq!(node.ask("RPUSH a job"), "1");
    eventually("the node gives the gateway up", || blocked(node) == 0);
    assert_eq!(node.ask("LLEN a"), "1");
}

#[test]
fn a_draining_gateway_lets_a_transaction_finish_and_then_exits() {
    let (cluster, mut gateway) = three_shards(0, &["--drain-delay", "0"]);
    let (mut idle, mut busy) = (gateway.open(), gateway.open());
    assert_eq!(idle.text("PING"), "PONG");
    run(&mut busy, &[("MULTI", "OK"), ("INCR a", "QUEUED")]);
    let mut worker = block(&gateway, &cluster.nodes[0], "BLPOP b 0");
    assert!(gateway.get("/readyz").starts_with("HTTP/1.1 200"));
    gateway.process.signal("TERM");
    assert!(idle.read().is_err() && worker.read().is_err());
    until("it is unready", || gateway.get("/readyz").starts_with("HTTP/1.1 503").then_some(()));
    assert_eq!(busy.text("EXEC"), "[1]");
    drop((idle, busy, worker));
    let status = gateway.process.wait_for(Duration::from_secs(20));
    assert_eq!(status.unwrap().code(), Some(0));
}
