//! A slow, flooding or large client affects no other, and the gateway's memory stays bounded.

use std::io::Write;

use holdfast_testkit::eventually;
use holdfast_wire::resp::request::encode;

use super::{SPLIT, run, three_shards};

const MB: usize = 1 << 20;

#[test]
fn replies_that_are_not_read_stay_out_of_the_gateway() {
    let (_cluster, gateway) = three_shards(0, &[SPLIT, ["--maxmemory", "8mb"]].concat());
    let (mut slow, mut other) = (gateway.open(), gateway.open());
    assert_eq!(other.text(&format!("SETRANGE a {} x", 20 * MB - 1)), (20 * MB).to_string());
    assert_eq!(other.text(&format!("SETRANGE b {} y", 20 * MB - 1)), (20 * MB).to_string());
    slow.write(&[encode(&["GET", "a"]), encode(&["GET", "b"]), encode(&["PING"])].concat())
        .unwrap();
    eventually("the buffers fill", || gateway.metric("buffer_bytes") > Some(MB / 2));
    run(&mut other, &[("MSET {a}x 1 {b}x 2", "OK"), ("MGET {a}x {b}x", "[1, 2]")]);
    for last in ['x', 'y'] {
        let value = slow.read().unwrap();
        assert!(value.len() == 20 * MB && value.ends_with(last));
    }
    assert_eq!(slow.read().unwrap(), "PONG");
}

#[test]
fn a_pipeline_that_is_written_whole_before_any_read_completes() {
    let (_cluster, gateway) = three_shards(0, &SPLIT);
    let (mut client, value) = (gateway.open(), "v".repeat(8000));
    let requests = (0..2500).flat_map(|n| encode(&["SET", &format!("k{}", n % 50), &value, "GET"]));
    client.write(&requests.collect::<Vec<u8>>()).unwrap();
    assert_eq!((0..2500).filter(|_| client.read().unwrap() == value).count(), 2450);
    let large = "w".repeat(5 * MB);
    assert_eq!(client.call(&["MSET", "a", &large, "b", &large]).unwrap(), "OK");
    assert_eq!(client.text("MGET b a"), format!("[{large}, {large}]"));
}

#[test]
fn the_client_that_exhausts_the_memory_is_the_one_that_is_closed() {
    let (_cluster, gateway) = three_shards(0, &["--maxmemory", "8mb"]);
    let (flooding, mut other) = (gateway.open(), gateway.open());
    assert_eq!(other.text("SETRANGE a 999 x"), "1000");
    let requests = encode(&["GET", "a"]).repeat(10_000);
    assert!((0..500).any(|_| flooding.socket().write_all(&requests).is_err()));
    assert_eq!(other.text("STRLEN a"), "1000");
    let mut large = gateway.open();
    let _ = large.send(&["SET", "a", &"v".repeat(10 * MB)]);
    let reply = large.read().unwrap();
    assert!(reply.starts_with("-OOM") && reply.contains("raise the gateway's memory"), "{reply}");
    eventually("both are counted", || gateway.metric("evicted_clients_total") == Some(2));
    assert!(gateway.metric("buffer_bytes") < Some(MB));
}

#[test]
fn a_subscriber_that_does_not_read_meets_the_nodes_output_limit() {
    let (_cluster, gateway) = three_shards(0, &[]);
    let (mut subscriber, mut client) = (gateway.open(), gateway.open());
    let limit = ["CONFIG", "SET", "client-output-buffer-limit", "pubsub 1mb 0 0"];
    assert_eq!(client.call(&limit).unwrap(), "OK");
    assert_eq!(subscriber.text("SUBSCRIBE news"), "[subscribe, news, 1]");
    let message = "m".repeat(50_000);
    assert!((0..2000).any(|_| client.call(&["PUBLISH", "news", &message]).unwrap() == "0"));
    assert!(gateway.metric("buffer_bytes") < Some(4 * MB));
    eventually("it is closed", || gateway.metric("clients") == Some(1));
}

#[test]
fn bad_input_ends_only_its_own_connection_after_the_earlier_replies() {
    let (_cluster, gateway) = three_shards(0, &[]);
    let mut client = gateway.open();
    client.write(b"SET a 1\r\n\r\n*1\r\n$x\r\nINCR a\r\n").unwrap();
    assert_eq!(client.read().unwrap(), "OK");
    assert_eq!(client.read().unwrap(), "-ERR Protocol error: invalid bulk length");
    assert!(client.read().is_err());
    let mut leaving = gateway.open();
    leaving.write(b"INCR a\r\nINCR b\r\n").unwrap();
    leaving.socket().shutdown(std::net::Shutdown::Write).unwrap();
    assert_eq!([leaving.read().unwrap(), leaving.read().unwrap()], ["2", "1"]);
    assert!(leaving.read().is_err());
}
