//! A replica that has synced is ready only once it has the writes that were made meanwhile.

use std::io::{Read, Write};
use std::net::TcpStream;

use holdfast_testkit::{eventually, free_port};

use crate::nodes::{Cluster, Server};

#[test]
fn a_replica_that_is_far_behind_after_its_sync_is_not_ready() {
    let ports = [free_port(), free_port()];
    let start = |root: &_, port: u16| Server::node(root, &["--admin-port", &port.to_string()]);
    let cluster = Cluster::create_of(|root| ports.map(|port| start(root, port)).into(), 1);
    let readiness = || {
        let (mut stream, mut text) =
            (TcpStream::connect(("127.0.0.1", ports[1])).unwrap(), String::new());
        write!(stream, "GET /readyz HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").unwrap();
        stream.read_to_string(&mut text).unwrap();
        text.split_once("\r\n\r\n").unwrap().1.to_owned()
    };
    let (mut primary, replica) = (cluster.nodes[0].open(), &cluster.nodes[1]);
    // No probe has seen it in sync yet, so the pause stands for a long backlog.
    assert_eq!(replica.ask("CLIENT PAUSE 60000 WRITE"), "OK");
    for _ in 0..30 {
        assert_eq!(primary.call(&["SET", "key", &"x".repeat(1 << 20)]).unwrap(), "OK");
    }
    let lags = || replica.state().lag_bytes > 29 << 20;
    eventually("it knows its lag", lags);
    // The probes read a copy of that state, which the bus thread renews several times a second.
    replica.assert_for(std::time::Duration::from_secs(1), "the lag stays", lags);
    assert!(readiness().starts_with("the replica is catching up"), "{}", readiness());
    assert_eq!(replica.ask("CLIENT UNPAUSE"), "OK");
    eventually("it is ready", || readiness() == "ok\n");
}
