//! While a shard is down, clients see only what their libraries handle.

use std::time::{Duration, Instant};

use holdfast_testkit::eventually;

use super::{SPLIT, block, read_unless_closed, run, three_shards};

#[test]
fn a_frozen_shard_delays_neither_a_command_without_data_nor_a_timeout() {
    let (cluster, gateway) = three_shards(0, &["--request-timeout", "300"]);
    let script = [
        ("PING", "PONG"),
        ("CLIENT SETNAME web", "OK"),
        ("INFO", "# Server"),
        ("SUBSCRIBE news", "[subscribe, news, 1]"),
    ];
    let mut clients = script.map(|_| gateway.open());
    // A pop that waits for the first write lease counts as blocked too.
    assert_eq!(cluster.nodes[0].ask("DEL b"), "0");
    let mut worker = block(&gateway, &cluster.nodes[0], "BLPOP b 2");
    // These replies follow the node's report of the wait.
    clients.iter_mut().for_each(|client| run(client, &[("PING", "PONG")]));
    cluster.nodes[0].signal("STOP");
    for (client, (command, _)) in clients.iter_mut().zip(script) {
        client.write(format!("{command}\r\n").as_bytes()).unwrap();
    }
    for (client, (command, reply)) in clients.iter_mut().zip(script) {
        assert!(client.read().unwrap().starts_with(reply), "{command}");
    }
    assert_eq!(worker.read().unwrap(), "(nil)");
    cluster.nodes[0].signal("CONT");
    run(&mut worker, &[("RPUSH b job", "1"), ("LLEN b", "1")]);
}

#[test]
fn a_blocked_client_of_a_dead_shard_gets_its_own_timeout_or_is_closed() {
    let (mut cluster, gateway) = three_shards(0, &["--request-timeout", "4"]);
    let mut endless = block(&gateway, &cluster.nodes[2], "BLPOP a 0");
    cluster.nodes[2].kill();
    eventually("the gateway notices", || gateway.metric("links") == Some(2));
    for line in
        ["BRPOP a 1.2", "BLMPOP 1.2 1 a LEFT", "XREADGROUP GROUP block 9 BLOCK 1200 STREAMS a >"]
    {
        let start = Instant::now();
        assert_eq!(gateway.open().text(line), "(nil)");
        assert!(start.elapsed() > Duration::from_millis(1100), "{line}");
    }
    assert_eq!(read_unless_closed(&mut endless), None);
}

#[test]
fn an_unknown_outcome_closes_a_blocked_client_and_on_request_any_other() {
    for (closes, request) in [("no", ["BLPOP", "a", "0"]), ("yes", ["DEL", "a", "b"])] {
        let (mut cluster, gateway) =
            three_shards(0, &[SPLIT, ["--close-on-failure", closes]].concat());
        let mut worker = gateway.open();
        assert_eq!(cluster.nodes[2].ask("CLIENT PAUSE 60000 WRITE"), "OK");
        worker.send(&request).unwrap();
        eventually("it arrives", || super::blocked(&cluster.nodes[2]) == 1);
        cluster.nodes[2].kill();
        assert_eq!(read_unless_closed(&mut worker), None);
    }
}

#[test]
fn a_long_outage_does_not_make_a_client_reconnect_in_a_tight_loop() {
    let options = ["--close-on-failure", "yes", "--request-timeout", "2"];
    let (mut cluster, gateway) = three_shards(0, &options);
    cluster.nodes[2].kill();
    for attempt in 0..3 {
        let (start, mut client) = (Instant::now(), gateway.open());
        client.send(&["GET", "a"]).unwrap();
        assert_eq!(read_unless_closed(&mut client), None);
        assert!(start.elapsed() > Duration::from_millis(900), "attempt {attempt}");
    }
}
