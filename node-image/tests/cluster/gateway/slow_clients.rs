//! Clients that lag get everything once and in order, or their connection closes.

use std::io::{Read, Write};
use std::time::Duration;

use holdfast_testkit::{Connection, eventually};
use holdfast_wire::resp::request::encode;

use super::continuity::move_slots;
use super::{Gateway, run, three_shards};
use crate::standalone::shard;

/// A subscriber that reads only at the end, and its publisher.
struct Channel {
    subscriber: Connection,
    publisher: Connection,
    count: usize,
}

impl Channel {
    fn open(gateway: &Gateway) -> Self {
        let mut subscriber = gateway.open();
        assert_eq!(subscriber.text("SUBSCRIBE news"), "[subscribe, news, 1]");
        Self { subscriber, publisher: gateway.open(), count: 0 }
    }

    /// Each has 100 kB. The sockets hold fewer than 50.
    fn publish(&mut self, messages: usize) {
        for _ in 0..messages {
            let line = format!("PUBLISH news {}{}", self.count, "x".repeat(100_000));
            assert!(self.publisher.text(&line).parse::<u8>().is_ok());
            self.count += 1;
        }
    }

    /// True if all messages came, and false if the connection closed at the first that is missing.
    fn is_whole(&mut self) -> bool {
        (0..self.count).all(|number| {
            let Some(message) = super::read_unless_closed(&mut self.subscriber) else {
                return false;
            };
            assert_eq!(message.trim_end_matches(['x', ']']), format!("[message, news, {number}"));
            true
        })
    }
}

#[test]
fn a_backlog_outlives_the_restart_of_its_node_with_and_without_a_last_snapshot() {
    for save in ["", "3600 1"] {
        let (mut cluster, _) = shard(&["--save", save]);
        let gateway = Gateway::start(&cluster, &[]);
        let (mut channel, mut reader) = (Channel::open(&gateway), gateway.open());
        assert_eq!(reader.text("SETRANGE large 6999999 x"), "7000000");
        reader.write(b"GET large\r\nINCR n\r\n").unwrap();
        for primary in &mut cluster.nodes[..2] {
            channel.publish(70);
            assert_eq!(channel.publisher.text("CONFIG SET rdb-key-save-delay 2000000"), "OK");
            eventually("it is in sync", || primary.ask("WAIT 1 100") == "1");
            assert_eq!(primary.terminate().0, Some(0));
            assert_eq!(channel.publisher.text("CONFIG SET rdb-key-save-delay 0"), "OK");
            primary.restart();
            eventually("it follows", || primary.state().link_up);
            gateway.wait_for_links(2);
        }
        channel.publish(1);
        assert!(channel.is_whole());
        assert!(reader.read().unwrap().ends_with('x'));
        assert_eq!(reader.read().unwrap(), "1");
    }
}

#[test]
fn a_backlog_keeps_its_order_when_its_slots_leave_and_come_back() {
    let (cluster, gateway) = three_shards(1, &[]);
    let mut channel = Channel::open(&gateway);
    channel.publish(60);
    for primary in [3, 0] {
        cluster.switch_over(primary);
        channel.publish(8);
    }
    let owner = format!(":{}", cluster.nodes[0].port);
    eventually("the target knows the owner", || cluster.nodes[1].ask("GET b").ends_with(&owner));
    move_slots(&cluster, (0, 1), "0 9");
    channel.publish(8);
    channel.subscriber.send(&["UNSUBSCRIBE"]).unwrap();
    assert!(channel.is_whole());
    assert_eq!(channel.subscriber.read().unwrap(), "[unsubscribe, news, 0]");
}

#[test]
fn a_node_waits_for_a_reader_whose_backlog_does_not_fit_into_the_gateway() {
    let (cluster, _) = shard(&[]);
    let gateway = Gateway::start(&cluster, &["--maxmemory", "4mb"]);
    let mut channel = Channel::open(&gateway);
    channel.publish(100);
    cluster.nodes[0].signal("TERM");
    eventually("it has flushed", || cluster.nodes[0].log().contains("ready to exit"));
    let is_linked = || gateway.metric("links") == Some(2);
    cluster.nodes[1].assert_for(Duration::from_secs(3), "it waits", is_linked);
    channel.publish(1);
    assert!(channel.is_whole());
    gateway.wait_for_links(1);
}

#[test]
fn the_crash_of_a_primary_closes_a_subscriber_and_that_of_a_replica_does_not() {
    let (mut cluster, gateway) = three_shards(1, &[]);
    let mut channel = Channel::open(&gateway);
    channel.publish(70);
    cluster.nodes[4].kill();
    gateway.wait_for_links(5);
    assert_eq!(gateway.metric("subscription_gaps_total"), Some(0));
    cluster.nodes[0].kill();
    eventually("the gateway notices", || gateway.metric("links") == Some(4));
    assert!(!channel.is_whole());
    assert_eq!(gateway.metric("subscription_gaps_total"), Some(1));
}

#[test]
fn a_node_that_has_published_before_it_had_the_subscription_closes_the_subscriber() {
    let (mut cluster, gateway) = three_shards(1, &[]);
    let mut channel = Channel::open(&gateway);
    assert_eq!(cluster.nodes[4].terminate().0, Some(0));
    gateway.process.signal("STOP");
    cluster.nodes[4].restart();
    assert_eq!(cluster.nodes[4].ask("PUBLISH news missed"), "0");
    gateway.process.signal("CONT");
    assert_eq!(super::read_unless_closed(&mut channel.subscriber), None);
}

#[test]
fn pipelined_subscriptions_reach_a_node_together_and_fail_one_by_one() {
    let (cluster, gateway) = three_shards(0, &[]);
    let mut client = gateway.open();
    run(&mut client, &[("ACL SETUSER u on nopass +@all &c*", "OK"), ("AUTH u x", "OK")]);
    for (verb, counts) in
        [("subscribe", (1..=500).collect::<Vec<_>>()), ("unsubscribe", (0..500).rev().collect())]
    {
        let requests: Vec<u8> = (0..500).flat_map(|n| encode(&[verb, &format!("c{n}")])).collect();
        let expected =
            counts.iter().enumerate().map(|(n, count)| format!("[{verb}, c{n}, {count}]"));
        assert_eq!(client.pipeline(&requests, 500), expected.collect::<Vec<_>>());
        let calls = format!("cmdstat_{verb}:calls=1,");
        assert!(cluster.nodes[1].ask("INFO commandstats").contains(&calls));
    }
    let requests = ["c1", "denied", "c2"].map(|name| encode(&["SUBSCRIBE", name])).concat();
    let replies = client.pipeline(&requests, 3);
    assert_eq!(
        [&replies[0], &replies[1][..7], &replies[2]],
        ["[subscribe, c1, 1]", "-NOPERM", "[subscribe, c2, 2]"]
    );
}

#[test]
fn a_draining_gateway_answers_every_write_of_a_client_that_lags_and_keeps_sending() {
    let (cluster, gateway) = three_shards(0, &["--drain-delay", "0"]);
    let (mut client, node) = (gateway.open(), &cluster.nodes[2]);
    assert_eq!(client.text("SETRANGE {a}large 9999 x"), "10000");
    client.write(&b"GET {a}large\r\nINCR a\r\n".repeat(100)).unwrap();
    eventually("they have run", || node.ask("GET a") == "100");
    gateway.process.signal("TERM");
    node.assert_for(Duration::from_secs(12), "it stays", || gateway.metric("clients") == Some(1));
    for number in 1..=100 {
        client.write(b"INCR a\r\n").unwrap();
        assert!(client.read().unwrap().ends_with('x'));
        assert_eq!(client.read().unwrap(), number.to_string());
    }
    assert_eq!((super::read_unless_closed(&mut client), node.ask("GET a")), (None, "100".into()));
}

#[test]
fn pipelines_wait_in_the_gateway_while_their_node_pauses() {
    let (cluster, gateway) = three_shards(0, &[]);
    let mut admin = gateway.open();
    assert_eq!(admin.text("CONFIG SET maxmemory-clients 4mb"), "OK");
    assert_eq!(cluster.nodes[2].ask("CLIENT PAUSE 60000 WRITE"), "OK");
    let pipeline = encode(&["SET", "a", &"x".repeat(1000)]).repeat(50);
    let mut clients: Vec<_> = (0..200).map(|_| gateway.open()).collect();
    clients.iter_mut().for_each(|client| client.write(&pipeline).unwrap());
    eventually("all are read", || gateway.metric("requests_total") > Some(10_000));
    assert_eq!(admin.text("CLIENT UNPAUSE"), "OK");
    clients.iter_mut().for_each(|client| assert_eq!(client.pipeline(b"", 50), ["OK"; 50]));
}

#[test]
fn neither_a_blocked_client_nor_one_that_does_not_read_holds_back_the_pipelines_of_others() {
    let (cluster, gateway) = three_shards(0, &[]);
    let (node, mut stuck) = (&cluster.nodes[2], gateway.open());
    assert_eq!(stuck.text("SETRANGE a 9999999 x"), "10000000");
    assert_eq!(stuck.text("CONFIG SET maxmemory-clients 32mb"), "OK");
    let key = format!("{{a}}{}", "x".repeat(2 << 20));
    let _worker = super::block(&gateway, node, &format!("BLPOP {key} 0"));
    stuck.send(&["MGET", "a", &key]).unwrap();
    eventually("it has run", || node.ask("INFO commandstats").contains("cmdstat_mget"));
    assert_eq!(node.ask("CLIENT PAUSE 60000 WRITE"), "OK");
    let pipeline = encode(&["SET", "a", &"x".repeat(1000)]).repeat(20);
    let mut writers = Vec::new();
    eventually("a whole pipeline reaches the node", || {
        stuck.send(&["PING"]).unwrap();
        writers.push(gateway.open());
        writers.last_mut().unwrap().write(&pipeline).unwrap();
        std::thread::sleep(Duration::from_millis(200));
        node.ask("CLIENT LIST").contains(&format!(" qbuf={} ", pipeline.len()))
    });
}

#[test]
fn the_idle_timeout_spares_a_client_that_reads_slowly() {
    let (_cluster, gateway) = three_shards(0, &["--timeout", "4"]);
    let mut socket = std::net::TcpStream::connect(("127.0.0.1", gateway.port)).unwrap();
    socket.write_all(b"SETRANGE a 19999999 x\r\nGET a\r\n").unwrap();
    let mut reply = vec![0; 20_000_000];
    let (start, rest) = reply.split_at_mut(1_200_000);
    for part in start.chunks_mut(20_000) {
        socket.read_exact(part).unwrap();
        std::thread::sleep(Duration::from_millis(100));
    }
    socket.read_exact(rest).unwrap();
}

#[test]
fn the_idle_timeout_closes_a_client_that_has_stopped_reading() {
    let (_cluster, gateway) = three_shards(0, &["--timeout", "2"]);
    let mut client = gateway.open();
    client.write(b"SETRANGE a 9999999 x\r\nGET a\r\n").unwrap();
    eventually("it is read", || gateway.metric("requests_total") == Some(2));
    eventually("it is closed", || gateway.metric("clients") == Some(0));
}
