//! Many large requests and replies at once: all are served, and no process exceeds its limit.

use std::sync::Barrier;
use std::time::Duration;

use holdfast_testkit::{Connection, Process, eventually, field};
use holdfast_wire::resp::Value;
use holdfast_wire::resp::request::encode;

use super::{Gateway, SPLIT, three_shards};
use crate::nodes::Cluster;

pub(super) const MIB: usize = 1 << 20;

/// Nodes with the settings that the operator derives from a memory limit.
pub(super) fn limited_cluster(shards: usize, replicas: usize, limit: usize) -> Cluster {
    let most = limit / 4 * 3;
    let line =
        format!("--holdfast-memory-limit {limit} --maxmemory {most} --maxmemory-clients 10%");
    Cluster::create(shards, replicas, &line.split(' ').collect::<Vec<_>>())
}

#[track_caller]
pub(super) fn assert_peak_below(process: &Process, limit: usize) {
    let peak = (process.status("VmHWM").unwrap() - process.status("RssFile").unwrap()) as usize;
    println!("{} of {} MiB", peak / 1024, limit / MIB);
    assert!(peak * 1024 < limit, "{peak} KiB were resident");
}

/// So many clients send these requests at once, and get replies with so many bytes of strings.
fn wave(port: u16, clients: usize, requests: &[Vec<&str>], bytes: usize) {
    fn size(value: &Value) -> usize {
        assert!(!matches!(value, Value::Error(_)), "{}", holdfast_testkit::text(value));
        match value {
            Value::Bulk(bytes) => bytes.len(),
            other => other.as_array().map_or(0, |all| all.iter().map(size).sum()),
        }
    }
    let encoded: Vec<u8> = requests.iter().flat_map(|args| encode(args)).collect();
    let start = Barrier::new(clients);
    let run = |mut client: Connection| {
        start.wait();
        client.write(&encoded).unwrap();
        // The replies pile up meanwhile.
        std::thread::sleep(Duration::from_millis(100));
        assert_eq!(requests.iter().map(|_| size(&client.receive().unwrap())).sum::<usize>(), bytes);
    };
    let clients: Vec<_> = (0..clients).map(|_| Connection::open(port).unwrap()).collect();
    std::thread::scope(|scope| clients.into_iter().for_each(|one| _ = scope.spawn(|| run(one))));
}

/// Each kind of work that the gateway must hold whole, with values of so many bytes.
fn waves_of_each_kind(gateway: &Gateway, clients: usize, bytes: usize) {
    let (value, port) = ("v".repeat(bytes), gateway.port);
    wave(port, clients, &vec![vec!["SET", "a", &value]; 2], 0);
    wave(port, clients, &[vec!["MSET", "b", &value, "c", &value]], 0);
    wave(port, clients, &vec![vec!["MGET", "a", "b", "c"]; 2], 6 * bytes);
    wave(port, clients, &[vec!["GET", "a"], vec!["GET", "b"], vec!["GET", "c"]], 3 * bytes);
    let transaction = [vec!["MULTI"], vec!["SET", "a", &value], vec!["GET", "a"], vec!["EXEC"]];
    wave(port, clients, &transaction, bytes);
    assert_eq!(gateway.open().call(&["SET", &value, "1"]).unwrap(), "OK");
    wave(port, clients, &[vec!["KEYS", "*"]], bytes + 3);
    assert_eq!(gateway.open().call(&["DEL", &value]).unwrap(), "1");
    let keys: Vec<String> = (0..bytes / 1000).map(|n| format!("absent:{n}")).collect();
    let mget = ["MGET"].into_iter().chain(keys.iter().map(String::as_str));
    wave(port, clients, &[mget.collect()], 0);
    assert_eq!(gateway.metric("evicted_clients_total"), Some(0));
}

#[test]
fn clients_wait_for_the_gateways_memory() {
    let (_cluster, gateway) = three_shards(0, &[SPLIT, ["--maxmemory", "24mb"]].concat());
    waves_of_each_kind(&gateway, 16, MIB);
    assert_peak_below(&gateway.process, 48 * MIB);
}

#[test]
fn replies_that_nodes_send_while_the_gateway_stalls_close_no_client() {
    let (cluster, gateway) = three_shards(0, &[SPLIT, ["--maxmemory", "12mb"]].concat());
    let value = "v".repeat(MIB / 2);
    wave(gateway.port, 1, &[vec!["MSET", "a", &value, "b", &value, "c", &value]], 0);
    let mut clients: Vec<_> = (0..60).map(|_| gateway.open()).collect();
    // This opens their streams, and lets the kernel enlarge the links' buffers.
    clients.iter_mut().for_each(|one| assert!(one.text("MGET a b c").len() > 3 * value.len()));
    eventually("memory is ample", || gateway.metric("buffer_bytes") < Some(MIB / 2));
    cluster.nodes.iter().for_each(|node| assert_eq!(node.ask("CLIENT PAUSE 200"), "OK"));
    clients.iter_mut().for_each(|one| one.send(&["MGET", "a", "b", "c"]).unwrap());
    std::thread::sleep(Duration::from_millis(100));
    gateway.process.signal("STOP");
    for node in cluster.nodes.iter().cycle().take(60) {
        assert_eq!(node.ask("PING"), "PONG");
    }
    gateway.process.signal("CONT");
    std::thread::scope(|scope| {
        for one in &mut clients {
            scope.spawn(|| assert!(one.read().unwrap().len() > 3 * value.len()));
        }
    });
}

#[test]
#[ignore = "slow"]
fn a_small_gateway_serves_large_values_and_messages_to_many_clients() {
    let (_cluster, gateway) = three_shards(0, &[SPLIT, ["--maxmemory", "64mb"]].concat());
    for (clients, bytes) in [(300, 300_000), (50, 3 * MIB), (8, 9 * MIB)] {
        waves_of_each_kind(&gateway, clients, bytes);
    }
    let mut subscribers: Vec<Connection> = (0..100).map(|_| gateway.open()).collect();
    subscribers.iter_mut().for_each(|one| _ = one.text("SUBSCRIBE news"));
    let message = "m".repeat(3 * MIB);
    assert_eq!(gateway.open().call(&["PUBLISH", "news", &message]).unwrap(), "100");
    std::thread::scope(|scope| {
        for one in &mut subscribers {
            scope.spawn(|| assert!(one.read().unwrap().len() > message.len()));
        }
    });
    assert_peak_below(&gateway.process, 128 * MIB);
}

#[test]
fn what_can_never_fit_the_gateway_gets_an_error_that_says_so() {
    let (_cluster, gateway) = three_shards(0, &[SPLIT, ["--maxmemory", "4mb"]].concat());
    let (mut client, value) = (gateway.open(), "v".repeat(MIB));
    let assert_says = |reply: String, start: &str| {
        assert!(
            reply.starts_with(start) && reply.contains("gateway's memory limit"),
            "{reply:.200}"
        );
    };
    assert_says(client.call(&["MSET", "a", &value, "b", &value]).unwrap(), "-OOM The request");
    assert_says(client.text(&format!("DEL {}", "a b ".repeat(10_000))), "-OOM The request");
    assert_eq!(client.text("MULTI"), "OK");
    assert_eq!(client.call(&["SET", "a", &value]).unwrap(), "QUEUED");
    assert_says(client.call(&["SET", "a", &value]).unwrap(), "-OOM The request");
    assert!(client.text("EXEC").starts_with("-EXECABORT"));
    assert_eq!(client.text("EXISTS a b"), "0");
    assert_eq!(client.call(&["MSET", "a", &value, "{a}2", &value]).unwrap(), "OK");
    assert_says(client.text("MGET a b a a"), "-OOM The reply");
    let mut client = gateway.open();
    client.write(b"MULTI\r\nGET a\r\nGET a\r\nGETDEL a\r\nEXEC\r\n").unwrap();
    assert_says((0..5).map(|_| client.read().unwrap()).last().unwrap(), "-UNKNOWN");
}

#[test]
fn a_stalled_upload_delays_no_other() {
    let (_cluster, gateway) = three_shards(0, &["--maxmemory", "16mb"]);
    let value = "v".repeat(2 * MIB);
    let request = encode(&["SET", "a", &value]);
    let (start, rest) = request.split_at(request.len() - 10);
    let mut stalled = [gateway.open(), gateway.open()];
    stalled.iter_mut().for_each(|client| client.write(start).unwrap());
    eventually("both are held", || gateway.metric("buffer_bytes") > Some(4 * MIB));
    wave(gateway.port, 4, &[vec!["SET", "b", &value]], 0);
    for client in &mut stalled {
        client.write(rest).unwrap();
        assert_eq!(client.read().unwrap(), "OK");
    }
}

/// Connects until a client is refused. Returns the others, and the error.
fn fill(port: u16) -> (Vec<std::net::TcpStream>, String) {
    let mut clients = Vec::new();
    loop {
        let mut client = Connection::open(port).unwrap();
        let reply = client.text("GET a");
        if reply.starts_with(['-', '!']) || clients.len() == 900 {
            return (clients, reply);
        }
        clients.push(client.socket().try_clone().unwrap());
    }
}

#[test]
fn small_clients_are_refused_when_they_no_longer_fit_and_none_is_closed() {
    let cluster = limited_cluster(1, 0, 64 * MIB);
    let (node, mut admin) = (&cluster.nodes[0], cluster.nodes[0].open());
    assert_eq!(admin.text("CONFIG SET maxmemory 4mb"), "OK");
    let gateway = Gateway::start(&cluster, &[]);
    let small = Gateway::start(&cluster, &["--maxmemory", "2mb"]);
    for (port, who) in [(node.port, "node"), (gateway.port, "node"), (small.port, "gateway")] {
        let (clients, error) = fill(port);
        assert!(error.starts_with(&format!("-OOM The {who} has no memory for another")), "{error}");
        let mut number = |name| field(&admin.text("INFO"), name).parse::<usize>();
        assert!(clients.len() > 300 && number("evicted_clients") == Ok(0), "{}", clients.len());
        assert!(number("mem_clients_normal").unwrap() < clients.len() * 3072);
        drop(clients);
        eventually("they are gone", || number("connected_clients") == Ok(1));
    }
}

/// A node that is three quarters full, with clients that connect directly and through a gateway.
fn waves_on_a_full_node(limit: usize, clients: usize, sizes: &[usize]) {
    let cluster = limited_cluster(1, 0, limit);
    let (node, gateway) = (&cluster.nodes[0], Gateway::start(&cluster, &["--maxmemory", "256mb"]));
    let (mut admin, filler) = (node.open(), "f".repeat(100_000));
    for number in 0..limit * 9 / 16 / 115_000 {
        assert_eq!(admin.call(&["SET", &number.to_string(), &filler]).unwrap(), "OK");
    }
    for (port, bytes) in
        sizes.iter().flat_map(|bytes| [(node.port, *bytes), (gateway.port, *bytes)])
    {
        let value = "v".repeat(bytes);
        let third = &value[..bytes / 3];
        wave(port, clients, &[vec!["SET", "a", &value]], 0);
        wave(port, clients, &[vec!["GET", "a"]], bytes);
        assert_eq!(admin.text("DEL a"), "1");
        wave(port, clients, &[vec!["HSET", "h", "1", third, "2", third, "3", third]], 0);
        wave(port, clients, &[vec!["HVALS", "h"]], 3 * third.len());
        assert_eq!(admin.text("DEL h"), "1");
    }
    assert_eq!(field(&node.ask("INFO stats"), "evicted_clients"), "0");
    assert_peak_below(node, limit);
}

#[test]
fn clients_wait_for_the_nodes_memory() {
    waves_on_a_full_node(64 * MIB, 12, &[2 * MIB]);
}

#[test]
#[ignore = "slow"]
fn fifty_clients_with_large_values_are_all_served_by_a_small_node() {
    waves_on_a_full_node(128 * MIB, 50, &[MIB, 6 * MIB]);
    waves_on_a_full_node(256 * MIB, 50, &[3 * MIB, 10 * MIB]);
}

#[test]
fn a_client_that_a_node_closes_for_memory_gets_the_reason() {
    let cluster = limited_cluster(1, 0, 64 * MIB);
    let (node, gateway) = (&cluster.nodes[0], Gateway::start(&cluster, &[]));
    assert_eq!(node.ask("SETRANGE a 5999999 x"), "6000000");
    for port in [node.port, gateway.port] {
        let (mut writer, mut reader) =
            (Connection::open(port).unwrap(), Connection::open(port).unwrap());
        // The connection may close before all is written.
        let _ = writer.send(&["SET", "b", &"v".repeat(6_000_000)]);
        for (reply, code) in [(writer.read().unwrap(), "-OOM"), (reader.text("GET a"), "-UNKNOWN")]
        {
            assert!(
                reply.starts_with(code) && reply.contains("raise maxmemory-clients"),
                "{reply}"
            );
        }
    }
}
