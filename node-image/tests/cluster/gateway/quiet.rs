//! A gateway in front of idle nodes becomes quiet, and no client can tell.

use std::time::Duration;

use holdfast_testkit::eventually;

use super::{Gateway, block, read_unless_closed, run, three_shards};
use crate::quiet::until_quiet;

#[test]
fn a_quiet_gateway_sleeps_with_idle_clients_and_notices_a_stopped_primary() {
    let (cluster, gateway) = three_shards(1, &[]);
    let active = Gateway::start(&cluster, &["--dynamic-hz", "no"]);
    let (mut pooled, mut subscriber) = (gateway.open(), gateway.open());
    run(&mut pooled, &[("SET a 1", "OK"), ("SET b 1", "OK"), ("SET c 1", "OK")]);
    run(&mut subscriber, &[("SUBSCRIBE news", "[subscribe, news, 1]")]);
    let mut worker = block(&gateway, &cluster.nodes[0], "BLPOP {b}jobs 0");
    until_quiet(&cluster);
    let rates = [&gateway, &active].map(|it| it.process.count_wake_ups());
    run(&mut pooled, &[("PING", "PONG")]);
    std::thread::sleep(Duration::from_secs(3));
    let rates = rates.map(|rate| rate());
    assert!(rates[0] < rates[1] / 2, "{rates:?} wake-ups a second, quiet and active");

    cluster.nodes[0].signal("STOP");
    eventually("the gateway notices", || gateway.metric("links") == Some(5));
    run(&mut pooled, &[("RPUSH {b}jobs job", "1")]);
    assert_eq!(worker.read().unwrap(), "[{b}jobs, job]");
    assert_eq!(read_unless_closed(&mut subscriber), None);
}

#[test]
fn the_buffers_of_idle_clients_return_to_the_kernel() {
    let (_cluster, gateway) = three_shards(0, &[]);
    let resident_kib = || gateway.process.status("RssAnon").unwrap();
    let (mut clients, value) = ([(); 500].map(|()| gateway.open()), "v".repeat(20_000));
    clients.iter_mut().for_each(|client| run(client, &[("PING", "PONG")]));
    let before = resident_kib();
    for client in &mut clients {
        assert_eq!(client.call(&["SET", "a", &value]).unwrap(), "OK");
        assert!(client.text("GET a") == value);
    }
    let peak = resident_kib();
    assert!(peak > before + 8000, "{before} KiB, and then {peak}");
    eventually("the pages are returned", || resident_kib() < before + (peak - before) / 4);
}
