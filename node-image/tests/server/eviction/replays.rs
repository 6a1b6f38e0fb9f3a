//! What a primary has accepted also fits on its replica, and in a restart. A load by the backup
//! agent fails before it passes the limit.

use holdfast_wire::resp::request::encode;

use super::account::repeat;
use super::container::{
    assert_converges, assert_within_limit, digest, limited_in, limited_with, replicate,
};
use super::number;
use crate::harness::{Client, Node, eventually, text};

const LOGGED: [&str; 4] = ["--appendonly", "yes", "--auto-aof-rewrite-percentage", "0"];

fn script(client: &mut Client, source: &str) {
    assert_eq!(text(&client.call(&["EVAL", &format!("{source} return 1"), "0"])), "1");
}

/// The primary has no limit, so that it does not decide how fragmented the others get.
#[test]
#[ignore = "slow"]
fn results_that_replace_scattered_keys_fit_a_replica_and_a_restart() {
    let mut node = Node::start(&[&LOGGED[..], &["--enable-debug-command", "yes"]].concat());
    let (replica, mut client) = (limited_with("noeviction", &[]), node.client());
    script(&mut client, "for i=1,8000 do redis.call('ZADD','a',i,redis.sha1hex(i)..'x') end");
    for part in 0..40 {
        let call = format!("redis.call('SETRANGE','{part}:'..i,999,'x')");
        script(&mut client, &format!("for i=0,899 do {call} end"));
    }
    replicate(&replica, &node);
    replica.freeze(true);
    for part in 0..44 {
        let call = "redis.call('DEL',p..':'..i)";
        script(&mut client, &format!("for p=0,39 do for i={part},899,45 do {call} end end"));
        assert_eq!(client.ask(&format!("ZUNIONSTORE b{part} 1 a")), "8000");
    }
    assert!(number(&mut client, "used_memory") < 48 << 20);
    replica.freeze(false);
    assert_converges(&replica, &node);
    assert_within_limit(&replica, "the replica");
    assert_eq!(number(&mut client, "sync_full"), 1);
    let expected = digest(&node);
    node.terminate();
    let again = limited_in(node.dir, "noeviction", &LOGGED);
    assert_within_limit(&again, "the restart");
    assert_eq!([digest(&replica), digest(&again)], [expected.clone(), expected]);
}

#[test]
fn a_replica_that_saves_waits_with_a_change_of_a_large_string() {
    let [node, replica] = [(); 2].map(|()| limited_with("noeviction", &[]));
    let (mut client, mut reader) = (node.client(), replica.client());
    repeat(&mut client, 3500, "'APPEND','a',m");
    replicate(&replica, &node);
    assert_eq!(reader.ask("CONFIG SET rdb-key-save-delay 500000"), "OK");
    assert!(reader.ask("BGSAVE").contains("started"));
    client.ask("SETRANGE a 0 new");
    eventually("it is applied", || reader.ask("GETRANGE a 0 2") == "new");
    eventually("it has saved", || number(&mut reader, "rdb_bgsave_in_progress") == 0);
    // The transaction begins in another database.
    assert_eq!([client.ask("SELECT 1"), client.ask("SET b 1")], ["OK"; 2]);
    assert!(reader.ask("BGSAVE").contains("started"));
    let other = "redis.call('SET','b',2) redis.call('SELECT',0)";
    script(&mut client, &format!("{other} redis.call('SETRANGE','a',0,'two')"));
    eventually("it is applied", || reader.ask("GETRANGE a 0 2") == "two");
    assert_within_limit(&replica, "the replica");
}

#[test]
fn a_load_waits_with_the_next_part_of_a_string_that_is_being_saved() {
    let node = limited_with("noeviction", &["--rdb-key-save-delay", "500000"]);
    let (mut agent, part) = (node.client(), "x".repeat(250_000));
    assert_eq!(agent.ask("CONFIG SET holdfast-bootstrap yes"), "OK");
    assert_eq!(agent.ask("HOLDFAST LOAD-BEGIN"), "OK");
    let request = String::from_utf8(encode(&["APPEND", "a", &part])).unwrap();
    let (start, rest) = request.split_at(1000);
    for count in 0..141 {
        assert_eq!(text(&agent.call(&["HOLDFAST", "LOAD", start])), "OK");
        assert!(count < 140 || agent.ask("BGSAVE").contains("started"));
        assert_eq!(text(&agent.call(&["HOLDFAST", "LOAD", rest])), "OK");
    }
    assert!(agent.ask("HOLDFAST LOAD-DUMP 0 a").starts_with("-OOM"), "no copy of it fits");
    assert_within_limit(&node, "the load");
}

#[test]
fn a_load_fails_at_a_short_request_whose_result_would_pass_the_limit() {
    let node = limited_with("noeviction", &[]);
    let mut agent = node.client();
    assert_eq!(agent.ask("CONFIG SET holdfast-bootstrap yes"), "OK");
    for line in [
        "SETRANGE b 39999999 x",
        "SETBIT b 319999999 1",
        "BITOP NOT b a",
        "CMS.INITBYDIM b 2000000 10",
        // Its second layer is too large. The reply reports that only for the item.
        "BF.INSERT b CAPACITY 1000 ERROR 0.001 EXPANSION 30000 ITEMS",
    ] {
        let items = (0..1100).filter(|_| line.ends_with("ITEMS")).map(|item| format!(" {item}"));
        let request = format!("{line}{}\r\n", items.collect::<String>());
        assert_eq!(agent.ask("HOLDFAST LOAD-BEGIN"), "OK");
        eventually("the memory is free", || number(&mut agent, "used_memory") < 20 << 20);
        assert_eq!(text(&agent.call(&["HOLDFAST", "LOAD", "SETRANGE a 34999999 x\r\n"])), "OK");
        let reply = text(&agent.call(&["HOLDFAST", "LOAD", &request]));
        assert!(reply.contains("exceed the memory limit of 64 MiB"), "{line}: {reply}");
        assert_within_limit(&node, line);
    }
}

/// The primary has no limit, and so accepts what it would before its own backfill.
#[test]
fn an_index_of_a_replica_makes_way_for_keys_and_is_built_again() {
    let (node, replica) = (Node::start(&[]), limited_with("noeviction", &[]));
    let (mut client, mut reader) = (node.client(), replica.client());
    replicate(&replica, &node);
    let vector = "v VECTOR FLAT 6 TYPE FLOAT32 DIM 2500 DISTANCE_METRIC L2";
    for name in ["a", "b"] {
        assert_eq!(client.ask(&format!("FT.CREATE {name} PREFIX 1 d SCHEMA {vector}")), "OK");
    }
    for (count, call) in [(12, "'HSET','d#:'..i,'v',ARGV[1]"), (30, "'RPUSH','list',m")] {
        for part in 0..count {
            repeat(&mut client, 100, &call.replace('#', &part.to_string()));
            assert_converges(&replica, &node);
        }
    }
    assert_within_limit(&replica, "the replica");
    assert_eq!(client.ask("DEL list"), "1");
    for line in ["FT.SEARCH a * LIMIT 0 0", "FT.SEARCH b * LIMIT 0 0"] {
        eventually("it is complete", || reader.ask(line) == "[1200]");
    }
}

#[test]
fn a_large_filter_is_in_memory_once_during_a_full_sync() {
    let [node, replica] = [(); 2].map(|()| limited_with("noeviction", &[]));
    let mut client = node.client();
    assert_eq!(client.ask("BF.RESERVE a 0.001 21000000"), "OK");
    script(&mut client, "for i=1,5000 do redis.call('BF.ADD','a',i) end");
    replicate(&replica, &node);
    assert_within_limit(&replica, "the replica");
}

#[test]
fn sketches_are_created_only_while_their_empty_pages_fit() {
    let node = limited_with("allkeys-random", &[]);
    let mut client = node.client();
    repeat(&mut client, 40_000, "'SETRANGE',i,999,'x'");
    let create = |key: &usize| client.ask(&format!("CMS.INITBYDIM s{key} 100000 10")) == "OK";
    let keys: Vec<usize> = (0..8).filter(create).collect();
    assert!(!keys.is_empty());
    let calls = keys.iter().map(|key| format!("redis.pcall('CMS.INCRBY','s{key}',i,1) "));
    script(&mut client, &format!("for i=1,300 do {} end", calls.collect::<String>()));
    assert_within_limit(&node, "the filled sketches");
}
