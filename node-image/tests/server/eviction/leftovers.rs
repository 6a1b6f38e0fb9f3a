//! What requests leave behind is bounded, also where `maxmemory` does not refuse them.

use super::account::{fill, repeat};
use super::container::{assert_within_limit, limited};
use super::number;
use crate::harness::{Client, Node, text};

fn full() -> (Node, Client) {
    let node = limited("noeviction");
    let mut client = node.client();
    fill(&mut client, 42);
    (node, client)
}

#[test]
fn growth_that_redis_allows_above_maxmemory_ends_below_the_limit() {
    for line in [
        "RENAME other# #@",
        "XAUTOCLAIM log g #@ 0 0",
        "XREADGROUP GROUP g #@ STREAMS log 0",
        "SCRIPT LOAD return'#@'",
        "EVAL redis.call('DEL','log')redis.call('MSET',ARGV[1],1,'log',1) 0 #@",
    ] {
        let (node, mut client) = full();
        assert_eq!(client.ask("XGROUP CREATE log g 0 MKSTREAM"), "OK");
        let long = line.replace('@', &"x".repeat(20_000));
        let mut replies = (1..2000).map(|n| client.ask(&long.replace('#', &n.to_string())));
        assert!(replies.any(|reply| reply.starts_with("-OOM")), "{line}");
        assert_eq!(client.ask("DEL log"), "1", "deletions work, and no script stops half way");
        assert_within_limit(&node, line);
    }
}

#[test]
fn caches_and_logs_keep_little_of_long_requests() {
    let ((node, mut client), long) = (full(), "x".repeat(200_000));
    assert_eq!(client.ask("CONFIG SET slowlog-log-slower-than 0"), "OK");
    assert_eq!(client.ask(&format!("CLIENT SETNAME {long}")), "OK");
    for n in 0..130 {
        assert!(client.ask(&format!("AUTH {n}{long} password")).starts_with("-WRONGPASS"));
        assert_eq!(client.ask(&format!("EVAL return#'{n:03}{long}' 0")), "200003");
    }
    assert_within_limit(&node, "the requests");
}

#[test]
fn too_many_keys_or_channels_to_wait_for_are_refused() {
    let (node, mut client) = full();
    let names = (1..100_000).map(|n| n.to_string()).collect::<Vec<_>>().join(" ");
    for command in ["WATCH", "SUBSCRIBE", "PSUBSCRIBE", "BLPOP"] {
        assert!(client.ask(&format!("{command} {names} 1")).starts_with("-OOM"), "{command}");
    }
    assert_within_limit(&node, "the requests");
}

#[test]
fn a_request_that_no_other_limit_bounds_ends_its_connection_and_not_the_node() {
    let (_node, mut client) = full();
    client.send_raw(&[&b"*2\r\n$4\r\nECHO\r\n$40000000\r\n"[..], &vec![0; 1 << 20]].concat());
    assert!(text(&client.receive()).starts_with("-OOM The node closed this connection"));
}

#[test]
fn a_transaction_removes_nothing_if_its_many_small_replies_would_close_its_client() {
    let (_node, mut client) = full();
    repeat(&mut client, 200, "'RPUSH','list',m");
    assert_eq!(client.ask("CONFIG SET maxmemory-clients 1mb"), "OK");
    let before = number(&mut client, "rdb_changes_since_last_save");
    for line in ["GETDEL other#", "LPOP list"] {
        client.ask("MULTI");
        (1..200).for_each(|n| assert_eq!(client.ask(&line.replace('#', &n.to_string())), "QUEUED"));
        assert!(client.ask("EXEC").contains("because of: OOM The reply"), "{line}");
    }
    assert_eq!(number(&mut client, "rdb_changes_since_last_save"), before);
}

#[test]
fn queries_that_expand_beyond_the_free_memory_are_refused() {
    let node = limited("noeviction");
    let mut client = node.client();
    assert_eq!(client.ask("FT.CREATE i PREFIX 1 d SCHEMA t TEXT"), "OK");
    assert_eq!(text(&client.call(&["HSET", "d", "t", &"ab ".repeat(400_000)])), "1");
    assert_eq!(client.ask("FT.SEARCH i ab LIMIT 0 0"), "[1]");
    fill(&mut client, 42);
    let repeated = format!("{} PARAMS 2 a {}", ["$a"; 150].join("|"), "x".repeat(100_000));
    for query in [&repeated, "ab HIGHLIGHT SUMMARIZE"] {
        let reply = client.ask(&format!("FT.SEARCH i {query} DIALECT 2 TIMEOUT 0"));
        assert!(reply.starts_with("-OOM"), "{reply:.99}");
    }
    assert_within_limit(&node, "the queries");
}
