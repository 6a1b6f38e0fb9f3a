//! Work that fits one at a time also fits from many clients at once, and on a replica.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};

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
