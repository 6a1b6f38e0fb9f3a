//! External clients, which reach each node at a different address than its peers do.

use holdfast_wire::slot::key_slot;

use crate::client::{ClusterClient, Connection, text};
use crate::nodes::{Cluster, TIMEOUT, free_port, until};

/// A client that came in by the outer door is sent to other outer doors, whatever it asks; one that
/// came in by the inner one sees nothing of them.
#[test]
fn who_came_from_outside_is_sent_on_to_addresses_outside() {
    let cluster = Cluster::create(3, 0, &[]);
    let listeners: Vec<u16> = cluster.nodes.iter().map(|_| free_port()).collect();
    for (node, listener) in cluster.nodes.iter().zip(&listeners) {
        assert_eq!(
            node.control().text(&format!("HOLDFAST EXTERNAL localhost:{listener} {listener}")),
            "OK"
        );
    }
    let (first, listener) = (&cluster.nodes[0], listeners[0]);
    let ask = |port: u16, line: &str| Connection::open(port).unwrap().text(line);
    until("every outer address is known", || {
        let slots = ask(listener, "CLUSTER SLOTS");
        listeners
            .iter()
            .all(|listener| slots.contains(&format!("localhost, {listener}")))
            .then_some(())
    });
    // "foo" lies at the third node.
    let slot = key_slot(b"foo");
    assert!(ask(listener, "GET foo").contains(&format!("MOVED {slot} localhost:{}", listeners[2])));
    assert!(ask(listener, "CLUSTER NODES").contains(&format!("localhost:{}@", listeners[2])));
    assert!(ask(listener, "CLUSTER SHARDS").contains(&format!("port, {}", listeners[2])));
    let inside = cluster.nodes[2].port;
    assert!(first.ask("GET foo").contains(&format!("MOVED {slot} 127.0.0.1:{inside}")));
    for view in ["CLUSTER SLOTS", "CLUSTER NODES", "CLUSTER SHARDS"] {
        assert!(!first.ask(view).contains("localhost"), "{view}");
    }
    let mut client = ClusterClient::new(&listeners);
    for n in 0..50 {
        let key = format!("key:{n}");
        client.call(&["SET", &key, "1"], TIMEOUT).unwrap();
        assert_eq!(text(&client.call(&["GET", &key], TIMEOUT).unwrap()), "1");
    }
    // An address that is taken back is told to nobody any more.
    assert_eq!(cluster.nodes[2].control().text("HOLDFAST EXTERNAL -"), "OK");
    until("the third node has no outer address", || {
        ask(listener, "GET foo").contains(&format!("127.0.0.1:{inside}")).then_some(())
    });
}
