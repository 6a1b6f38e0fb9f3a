//! A standalone node records the requests and the clients that cluster mode would break.

use holdfast_testkit::Connection;
use holdfast_wire::traffic::Report;

use super::nodes::{Server, until};
use super::standalone::shard;

fn report_when(node: &Server, holds: impl Fn(&Report) -> bool) -> Report {
    until("the record is published", || {
        let json = node.control().text("HOLDFAST TRAFFIC");
        assert!(!json.contains("private"), "{json}");
        Some(serde_json::from_str::<Report>(&json).unwrap()).filter(&holds)
    })
}

/// The findings so far. The SWAPDB that marks the end is left out.
fn findings(node: &Server) -> Vec<String> {
    assert_eq!(node.ask("SWAPDB 8 9"), "OK");
    let report = report_when(node, |it| it.findings.iter().any(|it| it.command == "SWAPDB"));
    let found = report.findings.iter().filter(|it| it.command != "SWAPDB");
    let mut found: Vec<_> =
        found.map(|it| format!("{} {:?} {}", it.command, it.cause, it.count)).collect();
    found.sort();
    found
}

fn run(client: &mut Connection, requests: &str) {
    for request in requests.split("; ") {
        let reply = client.text(request);
        assert!(!reply.starts_with(['-', '!']), "{request}: {reply}");
    }
}

#[test]
fn requests_that_the_gateway_serves_on_several_shards_are_not_recorded() {
    let (cluster, _) = shard(&[]);
    let mut client = cluster.nodes[0].open();
    for requests in [
        "SET a 1; MSET a 1 {a}2 2; MGET a b; RENAME a {a}2; DEL a {a}2; KEYS *; FLUSHALL",
        "WATCH a; WATCH {a}2; MULTI; INCR a; INCR {a}2; PING; EXEC",
        "EVAL return(redis.call('get','{a}2')) 1 a; EVAL return(1) 0",
        "SORT list BY nosort; SORT {get}list STORE get",
    ] {
        run(&mut client, requests);
    }
    assert_eq!(findings(&cluster.nodes[0]), [""; 0]);
}

#[test]
fn each_kind_of_refused_request_is_counted_without_its_keys() {
    let (cluster, _) = shard(&[]);
    let mut client = cluster.nodes[0].open();
    for requests in [
        "SET a private; RENAME a private; RENAME private a; MSETNX a 1 b 2; BLPOP c d 0.01",
        "MULTI; SET a 1; INCR b; EXEC; MULTI; FLUSHDB; EXEC; DEL a b",
        "WATCH a; MULTI; MSET a 1 b 2; EXEC; WATCH a; WATCH b; UNWATCH",
        "EVAL return(1) 2 a b; EVAL return(redis.call('get','b')) 1 a",
        "EVAL return(redis.call('get','b')) 0; EVAL return(redis.call('dbsize')) 0",
        "SORT list BY private*; SORT_RO list GET private*",
    ] {
        run(&mut client, requests);
    }
    assert_eq!(client.call(&["EVAL", "#!lua flags=no-cluster\nreturn 1", "0"]).unwrap(), "1");
    let expected = [
        "BLPOP CrossSlot 1",
        "DEL CrossSlot 1",
        "EVAL AllShardsInScript 1",
        "EVAL CrossSlot 1",
        "EVAL NoClusterFlag 1",
        "EVAL UndeclaredSlot 2",
        "FLUSHDB AllShardsInTransaction 1",
        "INCR CrossSlotTransaction 1",
        "MSET CrossSlot 1",
        "MSET CrossSlotTransaction 1",
        "MSETNX CrossSlot 1",
        "RENAME CrossSlot 2",
        "SORT SortPattern 1",
        "SORT_RO SortPattern 1",
        "WATCH CrossSlot 1",
    ];
    assert_eq!(findings(&cluster.nodes[0]), expected);
}

#[test]
fn only_clients_that_use_data_are_recorded_and_a_former_primary_keeps_its_record() {
    let (cluster, _) = shard(&[]);
    let [old, new] = &cluster.nodes[..] else { unreachable!() };
    let mut client = old.open();
    run(&mut client, "PING; INFO");
    let probed = report_when(old, |it| it.is_primary);
    let later = report_when(old, |it| it.terms != probed.terms);
    assert!(later.direct_hosts.is_empty() && later.findings.is_empty(), "{later:?}");
    run(&mut client, "SET a 1; RENAME a b; WAIT 1 0");
    cluster.switch_over(1);
    let former = report_when(old, |it| !it.is_primary && !it.findings.is_empty());
    assert_eq!(former.direct_hosts.iter().map(|(host, _)| host).collect::<Vec<_>>(), ["127.0.0.1"]);
    let present = report_when(new, |it| it.is_primary);
    assert!(present.direct_hosts.is_empty() && present.findings.is_empty(), "{present:?}");
    assert!(present.terms[0].0 > probed.terms[0].1, "{present:?}");
}
