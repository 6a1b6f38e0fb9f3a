//! What requests leave behind is bounded, also where `maxmemory` does not refuse them.

use super::account::{fill, repeat};
use super::container::{assert_within_limit, limited};
use super::number;
use crate::harness::{Client, Node, eventually, text};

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
fn an_exhausted_node_renews_and_releases_locks() {
    let (_node, mut client) = full();
    let library = "#!lua name=a\nredis.register_function{function_name='free', \
        flags={'allow-oom'}, callback=function() return redis.call('DEL','lock') end}";
    assert_eq!(text(&client.call(&["FUNCTION", "LOAD", library])), "a");
    assert_eq!([client.ask("SET lock 1 EX 900"), client.ask("MSET a 1 b 1")], ["OK"; 2]);
    assert_eq!(client.ask("CONFIG SET maxmemory 30mb holdfast-memory-limit 44mb"), "OK");
    eventually("it applies", || number(&mut client, "holdfast_memory_limit") == 44 << 20);
    for (line, expected) in [
        ("EXPIRE a 900", "-OOM"),
        ("EXPIRE lock 900", "1"),
        ("EVAL redis.call('EXPIRE','lock',900)redis.call('EXPIRE','a',900) 0", "-OOM"),
        ("EVAL return(redis.call('PEXPIRE','lock',900000)) 0", "1"),
        ("EVAL redis.call('DEL','a')redis.call('SET','c',1) 0", "-OOM"),
        ("EVAL redis.call('DEL','a')redis.call('GET'..ARGV[1],'c',1) 0 SET", "-OOM"),
        ("EVAL redis.call('DEL','a')pcall(redis.call,'SET','c',1) 0", "-OOM"),
        ("EVAL redis.call('GETDEL','a')redis.call('EXPIRE','b',900) 0", "-OOM"),
        ("EVAL redis.call('DEL','a')redis[ARGV[1]]('SET','c',1) 0 call", "-OOM"),
        ("EVAL return(redis.call('DEL','a')+redis.call('DEL','b')) 0", "2"),
        ("EVAL redis.call('DEL','a');(redis)[ARGV[1]]('SET','c',1) 0 call", "-OOM"),
        ("FCALL free 0", "1"),
    ] {
        let reply = client.ask(line);
        assert!(reply.starts_with(expected), "{line}: {reply}");
    }
}

#[test]
fn a_publisher_that_matches_its_own_message_too_often_is_closed() {
    let (node, mut client) = full();
    client.ask("HELLO 3");
    (0..200).for_each(|n| _ = client.ask(&format!("PSUBSCRIBE [c{n}]")));
    client.send(&["PUBLISH", "c", &"v".repeat(200_000)]);
    eventually("it is closed", || number(&mut node.client(), "pubsub_patterns") == 0);
    assert_within_limit(&node, "the messages");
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
    let node = limited("noeviction");
    let mut client = node.client();
    fill(&mut client, 2);
    assert_eq!(client.ask("RPUSH short 1"), "1");
    for call in ["'RPUSH','list',m", "'ZADD','zset',0,m", "'HSET','hash',i,m"] {
        repeat(&mut client, 200, call);
    }
    assert_eq!(client.ask("CONFIG SET maxmemory-clients 1mb"), "OK");
    let before = number(&mut client, "rdb_changes_since_last_save");
    for line in [
        "GETDEL other#",
        "SET other# 1 GET",
        "LPOP list",
        "BRPOP short list 0",
        "LMPOP 2 none list RIGHT",
        "ZMPOP 1 zset MIN COUNT 1",
        "HGETDEL hash FIELDS 1 #",
    ] {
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
