//! Client ports that open and close at run time.

use crate::harness::Net;
use crate::{Event, Ports};

#[test]
fn peers_learn_a_changed_port_without_waiting_for_a_ping() {
    let mut net = Net::cluster(3, 1);
    let (id, plain) = (net.id(0), net.node(0).config().ports.plain);
    let stages = [(plain, 6380, false), (plain, 6380, true), (0, 6380, true), (plain, 0, false)];
    for (plain, tls, tls_cluster) in stages {
        let ports = Ports { plain, tls };
        for at in 0..6 {
            let config = crate::Config { ports, tls_cluster, ..net.node(at).config().clone() };
            net.feed(at, Event::Reconfigured(Box::new(config)));
        }
        net.run(20);
        for node in net.nodes().filter(|node| node.id() != id) {
            assert_eq!(node.ports_of(&node.peers[&id]), ports);
        }
    }
}
