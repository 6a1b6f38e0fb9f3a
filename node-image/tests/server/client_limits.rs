//! Resource limits per client and for all clients together.

use holdfast_wire::resp::request::encode;

use crate::harness::{Client, Node, eventually, info, text};

fn named(node: &Node, name: &str) -> Client {
    let mut client = node.client();
    assert_eq!(client.ask(&format!("CLIENT SETNAME {name}")), "OK");
    client
}

#[test]
fn the_largest_client_goes_when_all_together_cost_too_much() {
    let node = Node::start(&["--maxmemory-clients", "1000000"]);
    let (mut admin, mut small) = (named(&node, "admin"), named(&node, "small"));
    let mut large = named(&node, "large");
    small.send_raw(format!("*1\r\n$400000\r\n{}", "x".repeat(200_000)).as_bytes());
    assert!(admin.ask("CLIENT LIST").contains("name=small"));
    large.send_raw(format!("*1\r\n$2000000\r\n{}", "x".repeat(900_000)).as_bytes());
    eventually("it is gone", || !admin.ask("CLIENT LIST").contains("name=large"));
    assert!(admin.ask("CLIENT LIST").contains("name=small"));
    assert_eq!(info(&mut admin, "evicted_clients"), "1");
    // A lower bound takes hold at once.
    assert_eq!(admin.ask("CLIENT NO-EVICT ON"), "OK");
    assert_eq!(admin.ask("CONFIG SET maxmemory-clients 100000"), "OK");
    eventually("the next is gone", || !admin.ask("CLIENT LIST").contains("name=small"));
}

#[test]
fn transactions_and_subscriptions_count_too_and_no_evict_saves_from_it() {
    let node = Node::start(&["--maxmemory-clients", "300000"]);
    let (mut admin, mut saved) = (node.client(), named(&node, "saved"));
    admin.ask("CLIENT NO-EVICT ON");
    saved.ask("CLIENT NO-EVICT ON");
    saved.ask("MULTI");
    let value = "x".repeat(50_000);
    for _ in 0..10 {
        assert_eq!(text(&saved.call(&["SET", "k", &value])), "QUEUED");
    }
    assert!(saved.try_ask("EXEC").is_some());
    let mut listener = node.client();
    let mut count = 0;
    while listener.try_ask(&format!("SUBSCRIBE channel-{count}")).is_some() {
        count += 1;
        assert!(count < 10_000, "subscriptions cost nothing");
    }
    assert_eq!(admin.ask("PUBSUB CHANNELS"), "[]");
}

#[test]
fn a_reply_over_the_limit_is_not_sent_and_not_even_made_whole() {
    let node = Node::start(&[]);
    let (mut client, mut other) = (node.client(), node.client());
    client.ask("HSET h f v");
    let limit = "normal 1000000 0 0";
    assert_eq!(text(&other.call(&["CONFIG", "SET", "client-output-buffer-limit", limit])), "OK");
    assert_eq!(client.try_ask("HRANDFIELD h -999999999"), None);
    assert_eq!(other.ask("PING"), "PONG");
    // A transaction is carried out to its end although nobody gets the reply.
    let value = "x".repeat(600_000);
    other.call(&["SET", "large", &value]);
    let mut client = node.client();
    for line in ["MULTI", "GET large", "GET large", "SET after done"] {
        client.ask(line);
    }
    assert_eq!(client.try_ask("EXEC"), None);
    assert_eq!(other.ask("GET after"), "done");
}

/// One request asked for 680 GB, which was made before anybody looked at its size.
#[test]
fn no_single_reply_makes_the_node_grow_beyond_what_a_client_may_be_owed() {
    let node = Node::start(&["--client-output-buffer-limit", "normal 20000000 0 0"]);
    let (mut admin, value) = (node.client(), "x".repeat(10_000));
    admin.call(&["SADD", "s", &value]);
    admin.call(&["ZADD", "z", "1", &value]);
    admin.call(&["SET", "k", &value]);
    let mut many_gets = vec!["k"; 20_000];
    many_gets.insert(0, "MGET");
    let script = "return #redis.call('srandmember', 's', -67108864)";
    let requests: [&[&str]; 3] = [
        &["SRANDMEMBER", "s", "-67108864"],
        &["ZRANDMEMBER", "z", "-67108864", "WITHSCORES"],
        &many_gets,
    ];
    for request in requests {
        let mut client = node.client();
        // What it asks for behind that is not done any more.
        client.send_raw(&[encode(request), encode(&["SET", "after", "done"])].concat());
        assert_eq!(client.try_receive(), None, "{}", request[0]);
    }
    assert_eq!(admin.ask("GET after"), "nil");
    assert_eq!(info(&mut admin, "client_output_buffer_limit_disconnections"), "3");
    assert!(node.status("VmHWM") < 150_000, "{} kB", node.status("VmHWM"));
    let said = text(&admin.call(&["EVAL", script, "0"]));
    assert!(said.contains("exceeds the memory limit for scripts"), "{said}");
}

/// Nobody could connect any more, not even to take it back.
#[test]
fn a_bound_that_nobody_fits_into_locks_nobody_out() {
    let node = Node::start(&[]);
    let mut client = node.client();
    assert_eq!(client.ask("CONFIG SET maxmemory-clients 1000"), "OK");
    let limits = ["CONFIG", "SET", "client-output-buffer-limit", "normal 64 0 0"];
    assert_eq!(text(&client.call(&limits)), "OK");
    let value = "v".repeat(100);
    client.call(&["SET", "k", &value]);
    assert_eq!(client.ask("GET k"), value);
    assert_eq!(node.client().ask("CONFIG SET maxmemory-clients 0"), "OK");
}

/// A cache that is nearly full: less is free than `maxmemory-clients` allows.
fn nearly_full_cache() -> (Node, Client) {
    let node = Node::start(&["--maxmemory", "20mb", "--maxmemory-policy", "allkeys-lru"]);
    let (mut client, value) = (node.client(), "x".repeat(50_000));
    assert_eq!(client.ask("CONFIG SET maxmemory-clients 10%"), "OK");
    for n in 0.. {
        if info(&mut client, "used_memory").parse::<usize>().unwrap() > (20 << 20) - 400_000 {
            break;
        }
        client.call(&["SET", &format!("k{n}"), &value]);
    }
    (node, client)
}

#[test]
fn slow_subscribers_and_tracking_clients_are_disconnected_before_any_key_is_evicted() {
    let (node, mut client) = nearly_full_cache();
    let long = "n".repeat(20_000);
    let cases: [(&str, &[&str]); 3] = [
        ("SUBSCRIBE news", &["PUBLISH", "news", &long]),
        ("PSUBSCRIBE n*", &["PUBLISH", "news", &long]),
        ("CLIENT TRACKING ON BCAST", &["INCR", &long]),
    ];
    for (done, (listen, write)) in cases.into_iter().enumerate() {
        let mut slow = node.client();
        slow.ask("HELLO 3");
        slow.ask(listen);
        let gone = (done + 1).to_string();
        let is_gone = (0..200).any(|_| {
            (0..20).for_each(|_| drop(client.call(write)));
            info(&mut client, "evicted_clients") == gone
        });
        assert!(is_gone, "{listen}");
        assert_eq!(info(&mut client, "evicted_keys"), "0", "{listen}");
    }
}

#[test]
fn one_script_cannot_queue_more_for_subscribers_than_clients_may_cost() {
    let (node, mut client) = nearly_full_cache();
    let mut subscribers: Vec<Client> = (0..10).map(|_| node.client()).collect();
    subscribers.iter_mut().for_each(|subscriber| drop(subscriber.ask("SUBSCRIBE news")));
    let before = node.status("VmHWM");
    let script = "for i = 1, 200 do redis.call('PUBLISH', 'news', ARGV[1]) end";
    client.call(&["EVAL", script, "0", &"n".repeat(50_000)]);
    let grown_kb = node.status("VmHWM") - before;
    assert!(grown_kb < 50_000, "{grown_kb} kB of 100 MB of messages");
    assert_eq!(info(&mut client, "evicted_clients"), "10");
}

#[test]
fn a_transaction_obeys_the_query_buffer_limit() {
    let node = Node::start(&["--client-query-buffer-limit", "1mb"]);
    let (mut admin, line) = (node.client(), format!("SET k {}", "x".repeat(100_000)));
    let mut client = node.client();
    // Only what is queued at one time counts.
    for _ in 0..3 {
        client.ask("MULTI");
        (0..8).for_each(|_| assert_eq!(client.ask(&line), "QUEUED"));
        assert!(client.ask("EXEC").starts_with("[OK"));
    }
    admin.ask("DEL k");
    client.ask("MULTI");
    let queued = (0..100).take_while(|_| client.try_ask(&line).is_some()).count();
    assert!((8..=10).contains(&queued), "{queued}");
    // Short commands cost far more in the queue than on the wire.
    let mut client = node.client();
    client.send_raw(format!("MULTI\r\n{}", "GET k\r\n".repeat(20_000)).as_bytes());
    assert!(std::iter::from_fn(|| client.try_receive()).count() < 20_000);
    assert_eq!(info(&mut admin, "client_query_buffer_limit_disconnections"), "2");
    assert_eq!(admin.ask("EXISTS k"), "0");
}

#[test]
fn the_names_of_watched_and_awaited_keys_count() {
    let node = Node::start(&["--maxmemory-clients", "1mb"]);
    let (mut admin, mut watcher, mut waiter) = (node.client(), node.client(), node.client());
    let long = "k".repeat(10_000);
    assert!((0..200).any(|n| watcher.try_ask(&format!("WATCH {long}{n}")).is_none()));
    let keys: Vec<String> = (0..5000).map(|n| format!("k{n}")).collect();
    assert!(waiter.ask(&format!("BLPOP {} 0", keys.join(" "))).starts_with("-OOM"));
    assert_eq!(info(&mut admin, "evicted_clients"), "2");
}

#[test]
fn the_tracking_table_gets_no_more_than_clients_may_cost() {
    let node = Node::start(&["--maxmemory-clients", "200000"]);
    let (mut admin, mut reader) = (node.client(), node.client());
    reader.ask("CLIENT TRACKING ON");
    (0..2000).for_each(|n| assert_eq!(reader.ask(&format!("GET absent-{n}")), "nil"));
    let mut number = |field: &str| info(&mut admin, field).parse::<usize>().unwrap();
    eventually("it has shrunk", || number("tracking_total_keys") < 1000);
    assert!(number("tracking_total_keys") > 100);
}

#[test]
fn pipelines_whose_replies_exceed_the_limit_wait_until_they_are_read() {
    let node = Node::start(&["--maxmemory-clients", "8mb"]);
    let (mut admin, value) = (node.client(), "x".repeat(10_000));
    admin.call(&["SET", "k", &value]);
    let mut readers: Vec<Client> = (0..20).map(|_| node.client()).collect();
    readers.iter_mut().for_each(|reader| reader.send_raw(&b"GET k\r\n".repeat(1500)));
    for reader in &mut readers {
        assert!((0..1500).all(|_| reader.try_receive().is_some()));
    }
    assert_eq!(info(&mut admin, "evicted_clients"), "0");
}

#[test]
fn a_client_may_send_more_than_the_limit_before_it_reads() {
    let node = Node::start(&["--maxmemory-clients", "24mb"]);
    let (mut client, value) = (node.client(), "x".repeat(10_000));
    client.call(&["SET", "k", &value]);
    // These replies overfill the socket.
    client.send_raw(&b"GET k\r\n".repeat(600));
    let write = format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$10000\r\n{value}\r\n");
    client.send_raw(write.repeat(4000).as_bytes());
    assert!((0..4600).all(|_| client.try_receive().is_some()));
}

#[test]
fn a_client_is_not_idle_while_the_node_is_busy() {
    let node = Node::start(&["--timeout", "1", "--enable-debug-command", "yes"]);
    let mut client = node.client();
    assert_eq!(client.ask("DEBUG SLEEP 2.2"), "OK");
    assert_eq!(client.ask("PING"), "PONG");
    eventually("it is idle", || info(&mut node.client(), "connected_clients") == "1");
}
