//! Eviction: which keys are evicted, who is notified, and which writes are refused.

mod account;
mod bursts;
mod container;
mod large_keys;
mod large_scripts;
mod leftovers;
mod libraries;
mod payloads;
mod replays;
mod shapes;
mod sizes;

use holdfast_testkit::field;
use holdfast_wire::resp::value::Value;

use crate::harness::{Client, Node, eventually, info, text};

const KEYS: usize = 4_000;

fn number(client: &mut Client, field: &str) -> i64 {
    info(client, field).parse().unwrap_or_else(|_| panic!("no number: {field}"))
}

/// Writes keys in one go; the replies must be these.
fn fill(client: &mut Client, prefix: &str, count: usize, options: &[&str]) {
    let value = "v".repeat(100);
    for batch in 0..count.div_ceil(500) {
        let keys = batch * 500..(batch * 500 + 500).min(count);
        for n in keys.clone() {
            let key = format!("{prefix}:{n}");
            let mut args = vec!["SET", &key, &value];
            args.extend(options);
            client.send(&args);
        }
        for _ in keys {
            assert_eq!(text(&client.receive()), "OK");
        }
    }
}

/// Allows so many bytes beyond what is used now.
fn limit(client: &mut Client, more: i64) -> i64 {
    let max = number(client, "used_memory") - number(client, "mem_not_counted_for_evict") + more;
    assert_eq!(client.ask(&format!("CONFIG SET maxmemory {max}")), "OK");
    max
}

#[test]
fn memory_stays_below_the_limit_whatever_the_policy() {
    for cluster in ["no", "yes"] {
        let node = Node::start(&["--cluster-enabled", cluster, "--latency-tracking", "no"]);
        let mut client = node.client();
        if cluster == "yes" {
            client.ask("CLUSTER ADDSLOTSRANGE 0 16383");
            eventually("it serves", || client.ask("CLUSTER INFO").contains("cluster_state:ok"));
        }
        let policies =
            ["allkeys-lru", "allkeys-lfu", "allkeys-random", "volatile-lru", "volatile-ttl"];
        for policy in policies {
            client.ask("CONFIG SET maxmemory 0");
            client.ask("FLUSHALL");
            client.ask(&format!("CONFIG SET maxmemory-policy {policy}"));
            fill(&mut client, "warm", 100, &["EX", "1000"]);
            let max = limit(&mut client, 200_000);
            let before = number(&mut client, "evicted_keys");
            fill(&mut client, "k", KEYS, &["EX", "1000"]);
            let counted = number(&mut client, "used_memory")
                - number(&mut client, "mem_not_counted_for_evict");
            // The reply to INFO itself is in a buffer of the client.
            assert!(counted <= max + 20_000, "{policy}: {counted} of {max}");
            // One reply has both counts, because the next request may evict another key.
            let counts = client.ask("INFO stats keyspace");
            let gone = field(&counts, "evicted_keys").parse::<i64>().unwrap() - before;
            let left: i64 =
                field(&counts, "db0").split(['=', ',']).nth(1).unwrap().parse().unwrap();
            assert_eq!(left + gone, KEYS as i64 + 100, "{policy}");
            assert!(left > 200, "{policy}: {left} are left");
        }
    }
}

#[test]
fn only_keys_that_expire_go_where_the_policy_says_so_and_writes_are_refused_after_them() {
    let node = Node::start(&["--maxmemory-policy", "volatile-random"]);
    let mut client = node.client();
    fill(&mut client, "stays", 1_000, &[]);
    fill(&mut client, "goes", 1_000, &["EX", "1000"]);
    let used = number(&mut client, "used_memory");
    client.ask(&format!("CONFIG SET maxmemory {}", used / 2));
    eventually("what may go is gone", || client.ask("DBSIZE") == "1000");
    let oom = "-OOM command not allowed when used memory > 'maxmemory'.";
    assert_eq!(client.ask("SET more 1"), oom);
    assert_eq!(client.ask("EXISTS stays:7"), "1");
    assert_eq!(client.ask("DEL stays:7"), "1");
    // A transaction would take memory too.
    assert_eq!(client.ask("MULTI"), "OK");
    assert_eq!(client.ask("GET stays:1"), oom);
    assert!(client.ask("EXEC").starts_with("-EXECABORT"));
    // A script is stopped at its first command that needs memory, and not before.
    let script = "return {redis.call('exists','stays:1'), redis.pcall('set','a','b')['err']}";
    let said = text(&client.call(&["EVAL", script, "0"]));
    assert!(said.starts_with("[1 OOM command not allowed"), "{said}");
    let allowed = "#!lua flags=allow-oom\nreturn redis.call('set', 'a', 'b')";
    assert_eq!(text(&client.call(&["EVAL", allowed, "0"])), "OK");
    assert_eq!(client.ask("CONFIG SET maxmemory 0"), "OK");
    assert_eq!(client.ask("SET more 1"), "OK");
}

#[test]
fn what_went_is_gone_on_the_replica_and_in_the_file_too() {
    let always = ["--appendonly", "yes", "--latency-tracking", "no"];
    let mut primary = Node::start(&always);
    let replica = Node::start(&["--maxmemory", "1", "--maxmemory-policy", "allkeys-lru"]);
    let (mut client, mut copy) = (primary.client(), replica.client());
    copy.ask(&format!("REPLICAOF 127.0.0.1 {}", primary.port));
    eventually("it follows", || info(&mut copy, "master_link_status") == "up");
    client.ask("CONFIG SET maxmemory-policy allkeys-lru");
    fill(&mut client, "k", 1_000, &[]);
    limit(&mut client, 0);
    fill(&mut client, "k2", 3_000, &[]);
    client.ask("CONFIG SET maxmemory 0");
    let left = client.ask("DBSIZE");
    assert!(left.parse::<i64>().unwrap() < 3_000);
    // The replica's own limit of one byte makes nothing go.
    eventually("both have the same keys", || copy.ask("DBSIZE") == left);
    assert_eq!(info(&mut copy, "evicted_keys"), "0");
    let digest = client.ask("DEBUG DIGEST");
    assert_eq!(copy.ask("DEBUG DIGEST"), digest);
    assert_eq!(primary.terminate(), Some(0));
    let dir = std::mem::replace(&mut primary.dir, tempfile::tempdir().unwrap());
    let restarted = Node::start_in(dir, &always);
    let mut client = restarted.client();
    eventually("it has loaded what was left", || client.ask("DBSIZE") == left);
}

#[test]
fn who_has_read_a_key_hears_of_its_end_before_the_reply_that_came_after_it() {
    let node = Node::start(&["--notify-keyspace-events", "Ee"]);
    let (mut reader, mut ears) = (node.client(), node.client());
    ears.ask("SUBSCRIBE __keyevent@0__:evicted");
    reader.ask("HELLO 3");
    reader.ask("CLIENT TRACKING ON");
    let mut admin = node.client();
    for line in [
        "CONFIG SET maxmemory-policy volatile-random",
        "SET stays 1",
        "SET goes 1 EX 1000",
        "DEBUG PAUSE-CRON 1",
    ] {
        admin.ask(line);
    }
    reader.ask("MGET stays goes");
    reader.send(&["MULTI"]);
    assert_eq!(text(&reader.receive()), "OK");
    for args in [vec!["CONFIG", "SET", "maxmemory", "1"], vec!["GET", "stays"]] {
        reader.send(&args);
        assert_eq!(text(&reader.receive()), "QUEUED");
    }
    reader.send(&["EXEC"]);
    assert_eq!(text(&reader.receive()), "[OK 1]");
    reader.send(&["PING"]);
    match reader.receive() {
        Value::Push(args) => {
            let args: Vec<String> = args.iter().map(text).collect();
            assert_eq!(args, ["invalidate", "[goes]"]);
        }
        other => panic!("not a push: {other:?}"),
    }
    assert_eq!(text(&reader.receive()), "PONG");
    assert_eq!(text(&ears.receive()), "[message __keyevent@0__:evicted goes]");
}

#[test]
fn large_values_count_until_they_are_freed_and_making_room_waits_for_it() {
    let node = Node::start(&["--maxmemory-policy", "allkeys-lru", "--latency-tracking", "no"]);
    let mut client = node.client();
    let base = number(&mut client, "used_memory");
    for set in 0..20 {
        let key = format!("set:{set}");
        let members: Vec<String> = (0..5_000).map(|n| format!("member:{n}")).collect();
        let mut args = vec!["SADD", &key];
        args.extend(members.iter().map(String::as_str));
        assert_eq!(text(&client.call(&args)), "5000");
    }
    let used = number(&mut client, "used_memory");
    let half = base + (used - base) / 2;
    client.ask(&format!("CONFIG SET maxmemory {half}"));
    eventually("there is room", || number(&mut client, "used_memory") < half + 100_000);
    let left: i64 = client.ask("DBSIZE").parse().unwrap();
    assert!((7..=11).contains(&left), "{left} of 20 are left");
    client.ask("CONFIG RESETSTAT");
    client.ask("FLUSHALL ASYNC");
    eventually("all is freed", || number(&mut client, "lazyfree_pending_objects") == 0);
    assert!(number(&mut client, "lazyfreed_objects") >= left);
    let bound = base + (used - base) / 10;
    eventually("memory is back", || number(&mut client, "used_memory") < bound);
}

#[test]
fn buffers_of_clients_count_and_those_of_replicas_do_not() {
    let node = Node::start(&["--maxmemory-policy", "allkeys-lru", "--latency-tracking", "no"]);
    let mut client = node.client();
    fill(&mut client, "k", 1_000, &[]);
    limit(&mut client, 500_000);
    let mut greedy = node.client();
    greedy.send_raw(format!("*1\r\n$2000000\r\n{}", "x".repeat(1_000_000)).as_bytes());
    eventually("keys have made room", || number(&mut client, "evicted_keys") > 500);
    drop(greedy);
    eventually("it has gone", || number(&mut client, "connected_clients") == 1);
    client.ask("CONFIG SET maxmemory 0");
    client.ask("CONFIG RESETSTAT");
    let mut replica = node.client();
    replica.send(&["SYNC"]);
    eventually("it is there", || number(&mut client, "connected_slaves") == 1);
    fill(&mut client, "k", 1_000, &[]);
    limit(&mut client, 200_000);
    // What the replica does not read is kept for it, and makes nothing go.
    for _ in 0..20 {
        fill(&mut client, "k", 1_000, &[]);
    }
    assert_eq!(number(&mut client, "evicted_keys"), 0);
    assert_eq!(client.ask("DBSIZE"), "1000");
}
