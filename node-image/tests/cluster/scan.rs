//! CLUSTERSCAN and CLUSTER FLUSHSLOT.

use std::collections::BTreeSet;

use holdfast_wire::resp::Value;

use crate::client::{ClusterClient, text};
use crate::nodes::{Cluster, TIMEOUT};

/// Walks the whole cluster as a client does that knows nothing but how to route a key.
fn walk(client: &mut ClusterClient, options: &[&str]) -> Vec<String> {
    let (mut cursor, mut found) = ("0".to_owned(), Vec::new());
    loop {
        let args = [&["CLUSTERSCAN", cursor.as_str()], options].concat();
        let Value::Array(reply) = client.call(&args, TIMEOUT).unwrap() else { panic!("no reply") };
        let Value::Array(keys) = &reply[1] else { panic!("no keys") };
        found.extend(keys.iter().map(text));
        cursor = text(&reply[0]);
        if cursor == "0" {
            return found;
        }
    }
}

#[test]
fn a_walk_over_the_cluster_finds_every_key_at_its_node() {
    let cluster = Cluster::create(3, 0, &[]);
    let mut client = ClusterClient::new(&cluster.ports());
    let keys: BTreeSet<String> = (0..500).map(|n| format!("key:{n}")).collect();
    for key in &keys {
        client.call(&["SET", key, "1"], TIMEOUT).unwrap();
    }
    for count in ["1", "10", "1000"] {
        let found = walk(&mut client, &["COUNT", count]);
        assert_eq!(found.len(), keys.len(), "nothing moves, so nothing comes twice");
        assert_eq!(found.into_iter().collect::<BTreeSet<_>>(), keys);
    }
    assert_eq!(walk(&mut client, &["MATCH", "key:77"]), ["key:77"]);
    // "foo" lies in slot 12182, at the third node.
    let foo: Vec<String> = (0..9).map(|n| format!("{{foo}}{n}")).collect();
    foo.iter().for_each(|key| drop(client.call(&["SET", key, "1"], TIMEOUT).unwrap()));
    let mut found = walk(&mut client, &["SLOT", "12182", "COUNT", "2"]);
    found.sort();
    assert_eq!(found, foo);
    assert_eq!(cluster.nodes[2].ask("CLUSTER FLUSHSLOT 12182"), "OK");
    assert_eq!(walk(&mut client, &["SLOT", "12182"]), [""; 0]);
    assert_eq!(walk(&mut client, &["COUNT", "100"]).len(), keys.len());
}
