//! Work that fits one at a time also fits from many clients at once, and on a replica.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::{Duration, Instant};

use holdfast_wire::resp::request::encode;

use super::account::{fill, repeat};
use super::container::{assert_converges, assert_within_limit, limited, limited_with, replicate};
use super::number;
use crate::harness::{Client, Node, text};

/// So many clients send these requests, which the node finds together. None may fail.
fn burst(node: &Node, clients: usize, requests: &[Vec<&str>]) {
    let encoded: Vec<u8> = requests.iter().flat_map(|args| encode(args)).collect();
    let run = |mut client: Client| {
        client.send_raw(&encoded);
        for request in requests {
            let reply = text(&client.receive());
            assert!(!reply.starts_with('-'), "{}: {reply}", request[0]);
        }
    };
    let clients: Vec<_> = (0..clients).map(|_| node.client()).collect();
    let mut sleeper = node.client();
    sleeper.send(&["DEBUG", "SLEEP", "0.3"]);
    std::thread::scope(|scope| clients.into_iter().for_each(|one| _ = scope.spawn(|| run(one))));
}

#[test]
fn many_small_writes_at_once_stay_within_the_limit() {
    let node = limited_with("noeviction", &["--appendonly", "yes", "--maxmemory-clients", "10%"]);
    fill(&mut node.client(), 40);
    let value = "v".repeat(20_000);
    burst(&node, 400, &vec![vec!["SET", "a", &value]; 3]);
    assert_eq!(node.client().ask("CLIENT PAUSE 1000 WRITE"), "OK");
    burst(&node, 400, &vec![vec!["SET", "a", &value]; 3]);
    assert_within_limit(&node, "the bursts");
}

#[test]
fn clients_wait_with_many_arguments_with_transactions_and_for_any_large_reply() {
    let node = limited_with("noeviction", &["--maxmemory-clients", "10%"]);
    let (members, value) = (vec!["a-member"; 15_000], "v".repeat(300_000));
    repeat(&mut node.client(), 100, "'SADD','set',m");
    burst(&node, 30, &[[&["SADD", "other"], &members[..]].concat()]);
    let set = vec!["SET", "a", &value];
    burst(&node, 30, &[vec!["MULTI"], set.clone(), set, vec!["EXEC"]]);
    burst(&node, 30, &[vec!["SUNION", "set"]]);
    assert_eq!(number(&mut node.client(), "evicted_clients"), 0);
}

#[test]
fn a_replica_frees_replaced_values_as_early_as_its_primary() {
    let (node, replica) = (limited("noeviction"), limited("noeviction"));
    let mut client = node.client();
    fill(&mut client, 36);
    repeat(&mut client, 200, "'SADD','a',m");
    replicate(&replica, &node);
    replica.freeze(true);
    (0..40).for_each(|_| assert_eq!(client.ask("SUNIONSTORE b a"), "200"));
    replica.freeze(false);
    assert_converges(&replica, &node);
    assert_within_limit(&replica, "the replica");
}

#[test]
fn a_short_reply_does_not_double_the_buffer_of_a_long_one() {
    let node = Node::start(&["--maxmemory-clients", "400kb"]);
    let mut client = node.client();
    client.send_raw(
        b"MULTI\r\nEVAL \"return string.rep('x', 250000)\" 0\r\nTIME\r\nTIME\r\nEXEC\r\n",
    );
    assert!([(); 5].map(|()| text(&client.receive()))[4].len() > 250_000);
}

#[test]
fn no_client_is_closed_for_an_estimate() {
    let node = limited_with("noeviction", &["--maxmemory-clients", "10%"]);
    let (mut subscriber, mut client, value) = (node.client(), node.client(), "v".repeat(100_000));
    for channel in 0..10 {
        subscriber.call(&["SUBSCRIBE", &format!("{channel}{value}")]);
    }
    assert_eq!(client.ask(&format!("HSET h body {value}{}", " f 1".repeat(200))), "2");
    assert_eq!(number(&mut client, "evicted_clients"), 0);
}

#[test]
fn a_write_that_waits_for_a_copy_runs_although_its_client_has_closed_its_side() {
    let node = Node::start(&[]);
    let mut socket = TcpStream::connect(("127.0.0.1", node.port)).unwrap();
    socket.write_all(b"SETRANGE a 19999999 x\r\nCOPY a b\r\nAPPEND b x\r\n").unwrap();
    socket.shutdown(Shutdown::Write).unwrap();
    let mut replies = String::new();
    socket.read_to_string(&mut replies).unwrap();
    assert_eq!(replies, ":20000000\r\n:1\r\n:20000001\r\n");
}

#[test]
fn clients_that_stop_within_a_request_make_way_for_those_that_wait() {
    let (node, value) = (Node::start(&["--maxmemory-clients", "3mb"]), "v".repeat(600_000));
    let (mut client, mut dead) = (node.client(), [(); 4].map(|()| node.client()));
    for one in &mut dead {
        one.send_raw(&encode(&["SET", "a", &value])[..1000]);
        assert_eq!(client.ask("PING"), "PONG");
    }
    assert_eq!(text(&client.call(&["SET", "a", &value])), "OK");
    assert_eq!(number(&mut client, "evicted_clients"), 4);
}

#[test]
fn a_slow_command_closes_no_client_that_is_within_a_request() {
    let node = Node::start(&["--maxmemory-clients", "3mb", "--enable-debug-command", "yes"]);
    let request = encode(&["SET", "a", &"v".repeat(600_000)]);
    let (mut client, mut writers) = (node.client(), [(); 6].map(|()| node.client()));
    for one in &mut writers {
        one.send_raw(&request[..1000]);
        assert_eq!(client.ask("PING"), "PONG");
    }
    assert_eq!(client.ask("DEBUG SLEEP 5"), "OK");
    assert_eq!(number(&mut client, "evicted_clients"), 0);
    for one in &mut writers {
        one.send_raw(&request[1000..]);
        assert_eq!(text(&one.receive()), "OK");
    }
}

#[test]
fn io_threads_read_little_ahead_of_clients_that_wait() {
    let node = limited_with("noeviction", &["--io-threads", "3", "--maxmemory-clients", "10%"]);
    burst(&node, 200, &vec![vec!["SET", "a", &"v".repeat(20_000)]; 5]);
}

#[test]
fn many_pipelines_of_small_reads_wait_for_the_replies_before_them() {
    let node = limited_with("noeviction", &["--appendonly", "yes", "--maxmemory-clients", "10%"]);
    assert_eq!(node.client().ask("SETRANGE a 3999 x"), "4000");
    burst(&node, 500, &[vec![vec!["INCR", "b"]], vec![vec!["GET", "a"]; 10]].concat());
}

#[test]
fn large_queries_run_one_at_a_time() {
    let node = limited("allkeys-lru");
    let mut client = node.client();
    assert_eq!(client.ask("FT.CREATE i PREFIX 1 d SCHEMA g TAG"), "OK");
    repeat(&mut client, 2000, "'HSET','d'..i,'g',i%10");
    fill(&mut client, 42);
    let tags = (5..10_000).map(|tag| tag.to_string()).collect::<Vec<_>>().join("|");
    let line = format!("FT.AGGREGATE i -@g:{{{tags}}} GROUPBY 1 @g TIMEOUT 0");
    burst(&node, 32, &[line.split(' ').collect()]);
    assert_within_limit(&node, "the queries");
}

#[test]
fn every_reader_of_a_stream_gets_a_large_entry() {
    let node = limited_with("noeviction", &["--maxmemory-clients", "10%"]);
    let mut readers = [(); 200].map(|()| node.client());
    for line in ["XREAD BLOCK 0 STREAMS s $", "XREADGROUP GROUP # c NOACK BLOCK 0 STREAMS s >"] {
        for (group, reader) in readers.iter_mut().enumerate() {
            reader.ask(&format!("XGROUP DESTROY s {group}"));
            assert_eq!(reader.ask(&format!("XGROUP CREATE s {group} $ MKSTREAM")), "OK");
            reader.send(&line.replace('#', &group.to_string()).split(' ').collect::<Vec<_>>());
        }
        node.wait_for_blocked(readers.len());
        node.client().call(&["XADD", "s", "*", "f", &"v".repeat(200_000)]);
        readers.iter_mut().for_each(|one| assert!(text(&one.receive()).len() > 200_000));
    }
    assert_within_limit(&node, "the readers");
}

#[test]
fn readers_get_a_large_entry_although_their_timeout_passes_and_their_stream_is_deleted() {
    let node = limited_with("noeviction", &["--maxmemory-clients", "10%"]);
    let (mut readers, mut writer) = ([(); 100].map(|()| node.client()), node.client());
    let add = "redis.call('XADD',KEYS[1],'*','f',string.rep('v',200000))";
    readers.iter_mut().for_each(|one| one.send(&["XREAD", "BLOCK", "3000", "STREAMS", "s", "$"]));
    node.wait_for_blocked(readers.len());
    let requests = [&["EVAL", add, "1", "s"][..], &["DEBUG", "SLEEP", "3"], &["DEL", "s"]];
    writer.send_raw(&requests.map(encode).concat());
    readers.iter_mut().for_each(|one| assert!(text(&one.receive()).len() > 200_000));
    assert_eq!(requests.map(|_| text(&writer.receive()))[2], "1");
}

#[test]
fn a_publisher_is_not_closed_for_the_buffers_of_its_subscribers() {
    let node = Node::start(&["--maxmemory-clients", "2mb"]);
    let mut subscribers = [(); 20].map(|()| node.client());
    subscribers.iter_mut().for_each(|one| _ = one.ask("SUBSCRIBE c"));
    assert_eq!(text(&node.client().call(&["PUBLISH", "c", &"v".repeat(200_000)])), "20");
}

#[test]
#[ignore = "slow"]
fn many_clients_that_do_not_read_stop_the_line_only_once() {
    let node =
        limited_with("noeviction", &["--appendonly", "yes", "--maxmemory-clients", "9600kb"]);
    let (mut client, mut stuck) = (node.client(), [(); 50].map(|()| node.client()));
    assert_eq!(client.ask("SETRANGE a 1048575 x"), "1048576");
    stuck.iter_mut().for_each(|one| one.send_raw(&encode(&["GET", "a"]).repeat(20)));
    // Their sockets fill meanwhile.
    std::thread::sleep(Duration::from_millis(500));
    let began = Instant::now();
    assert_eq!(client.call(&["GET", "a"]).as_bytes().map(<[u8]>::len), Some(1 << 20));
    assert!(began.elapsed() < Duration::from_secs(15));
}
