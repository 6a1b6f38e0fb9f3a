//! CONFIG SET on nodes that the operator manages.

use holdfast_testkit::eventually;

use super::nodes::{Cluster, Server, free_port};

const CLUSTER_ID: &str = "0123456789abcdef0123456789abcdef01234567";

fn has(node: &Server, name: &str, value: &str) -> bool {
    node.ask(&format!("CONFIG GET {name}")).ends_with(&format!(" {value}]"))
}

fn saved(node: &Server) -> String {
    std::fs::read_to_string(node.dir.join("overrides.json")).unwrap_or_default()
}

#[test]
fn a_value_reaches_the_replica_and_outlives_restarts_and_a_damaged_file() {
    let managed = ["--follow-config-file", "yes", "--holdfast-cluster-id", CLUSTER_ID];
    let mut cluster = Cluster::create(1, 1, &[&managed[..], &["--appendonly", "yes"]].concat());
    let [primary, replica] = &mut cluster.nodes[..] else { unreachable!() };
    assert_eq!(primary.ask("CONFIG SET notify-keyspace-events Egx"), "OK");
    eventually("it is saved", || saved(replica).contains("gxE"));
    replica.kill();
    std::fs::write(replica.dir.join("overrides.json"), "{\"noti").unwrap();
    replica.restart();
    eventually("it is sent again", || saved(replica).contains("gxE"));
    primary.kill();
    replica.restart();
    assert!(has(replica, "notify-keyspace-events", "gxE"));
    assert!(!replica.log().contains("AOF background was scheduled"), "a start needs no rewrite");
}

#[test]
fn what_the_spec_decides_is_refused_and_ends_an_override() {
    let root = tempfile::tempdir().unwrap();
    let (file, next) = (root.path().join("node.conf"), root.path().join("next"));
    let write = |lines: &str| {
        std::fs::write(&next, format!("holdfast-cluster-id {CLUSTER_ID}\n{lines}")).unwrap();
        std::fs::rename(&next, &file).unwrap();
    };
    write("maxmemory-policy noeviction\nnotify-keyspace-events Ex");
    let node = Server::following(root.path(), &file, (free_port(), free_port()));
    for (change, reply) in [
        ("holdfast-min-copies 2", "spec.durability"),
        ("timeout 7 maxmemory 1", "spec.maxMemory"),
        ("maxmemory-policy allkeys-lru", "spec.config.maxmemory-policy"),
        ("notify-keyspace-events Eg", "spec.config.notify-keyspace-events"),
        ("notify-keyspace-events EA maxmemory 0 hz 20", "OK"),
    ] {
        assert!(node.ask(&format!("CONFIG SET {change}")).contains(reply), "{change}");
    }
    assert!(has(&node, "timeout", "0") && has(&node, "hz", "20"));
    write("hz 10");
    eventually("the file wins", || has(&node, "hz", "10"));
    eventually("the other stays", || saved(&node) == r#"{"notify-keyspace-events":"AE"}"#);
    assert!(has(&node, "notify-keyspace-events", "AE"));
}
