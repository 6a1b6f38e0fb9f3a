//! The rows that shards send each other stay within each node's memory limit.

use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;

use holdfast_testkit::Connection;
use holdfast_wire::slot::key_slot;

use super::run;
use crate::nodes::Cluster;

const LIMIT_KIB: u64 = 128 << 10;
/// Queries take turns, and each may wait for the memory of every shard.
const TURN_MAX: Duration = Duration::from_mins(1);

/// Three shards. Each has so many documents, with a field of so many bytes.
fn limited_cluster(documents: usize, bytes: usize) -> Cluster {
    let limits = ["--holdfast-memory-limit", "128mb", "--maxmemory", "96mb"];
    let cluster = Cluster::create(3, 0, &limits);
    run(&cluster.nodes[0], &[("FT.CREATE i SCHEMA t TEXT", "OK")]);
    for node in &cluster.nodes {
        let (first, last) = node.state().slots[0];
        let tag = (0..100)
            .find(|tag: &u32| (first..=last).contains(&key_slot(tag.to_string().as_bytes()).0));
        let (tag, mut client) = (tag.unwrap(), node.connect());
        let blob = "x".repeat(bytes);
        for n in 0..documents {
            assert_eq!(client.text(&format!("HSET {n}{{{tag}}} t word blob {blob}")), "2");
        }
    }
    cluster
}

fn assert_within_limit(cluster: &Cluster, when: &str) {
    for node in &cluster.nodes {
        let peak_kib = node.status("VmHWM").unwrap() - node.status("RssFile").unwrap();
        assert!(peak_kib < LIMIT_KIB, "{when}: {peak_kib} KiB were resident");
    }
}

#[test]
fn large_results_are_answered_or_refused_on_full_shards() {
    let cluster = limited_cluster(14_500, 6000);
    let ask = |node: usize, rows: usize| {
        let mut client = Connection::open_for(cluster.nodes[node % 3].port, TURN_MAX).unwrap();
        let reply = client.text(&format!("FT.SEARCH i word LIMIT 0 {rows} TIMEOUT 0"));
        let is_whole = reply.starts_with("[43500, ") && reply.matches("blob").count() == rows;
        let is_refused = reply.starts_with('-') && reply.contains("rows of this query");
        assert!(is_whole || is_refused, "{reply:.200}");
        is_whole
    };
    assert_eq!([300, 600, 1000, 1500].map(|rows| ask(0, rows)), [true, false, false, false]);
    assert_within_limit(&cluster, "one query at a time");
    std::thread::scope(|scope| {
        for client in 0..9 {
            scope.spawn(move || [350, 1000].map(|rows| ask(client, rows)));
        }
    });
    assert_within_limit(&cluster, "queries on all nodes");
    assert!(ask(0, 300));
}

#[test]
#[ignore = "slow"]
fn large_queries_of_all_nodes_take_turns_also_when_their_clients_leave() {
    let cluster = limited_cluster(14_500, 6000);
    let port = |client: usize| cluster.nodes[client % 3].port;
    let ask = |client: usize| {
        let mut client = Connection::open_for(port(client), TURN_MAX).unwrap();
        let reply = client.text("FT.SEARCH i word LIMIT 0 250 TIMEOUT 0");
        assert_eq!(reply.matches("blob").count(), 250, "{reply:.200}");
    };
    std::thread::scope(|scope| (0..45).for_each(|client| _ = scope.spawn(move || ask(client))));
    assert_within_limit(&cluster, "a backlog on all nodes");

    let requests = "FT.SEARCH i word LIMIT 0 80 TIMEOUT 0\r\n".repeat(8);
    let connect = |client| TcpStream::connect(("127.0.0.1", port(client))).unwrap();
    let idle: Vec<_> = (0..120).map(connect).collect();
    idle.iter().for_each(|mut client| client.write_all(requests.as_bytes()).unwrap());
    // With an unread reply, closing resets the connection.
    idle.iter().for_each(|client| _ = client.peek(&mut [0]));
    drop(idle);
    (0..3).for_each(ask);
    assert_within_limit(&cluster, "clients that do not read");
}

#[test]
fn a_long_name_is_not_sent_for_more_rows_than_fit() {
    let (cluster, name) = (limited_cluster(20_000, 1), "n".repeat(4000));
    let query = format!("FT.AGGREGATE i * APPLY 1 AS {name} SORTBY 1 @{name} MAX");
    let ask = |rows: usize| cluster.nodes[0].ask(&format!("{query} {rows}"));
    let reply = ask(20_000);
    assert_within_limit(&cluster, "the query");
    assert!(reply.starts_with("-ERR The rows of this query"), "{reply:.200}");
    assert_eq!(ask(100).matches(&name).count(), 100);
}
