//! What a node offers the backup agent: observers, and the gate for a restore.

use holdfast_testkit::field;

use crate::nodes::Cluster;

#[test]
fn observers_that_read_nothing_neither_delay_writers_nor_fill_the_node() {
    let cluster =
        Cluster::create(1, 0, &["--holdfast-log-marks", "yes", "--repl-backlog-size", "1mb"]);
    let (node, value) = (&cluster.nodes[0], "x".repeat(1 << 20));
    let mut client = node.open();
    client.text("CONFIG SET rdbcompression no");
    let mut overwrite = || {
        (0..150).for_each(|key| {
            assert_eq!(client.call(&["SET", &key.to_string(), &value]).unwrap(), "OK");
        });
    };
    overwrite();
    let (mut snapshot, mut stream, info) = (node.open(), node.open(), node.ask("INFO replication"));
    snapshot.text("REPLCONF holdfast-observer 1 rdb-only 1 capa eof");
    assert!(snapshot.text("PSYNC ? -1").starts_with("FULLRESYNC"));
    let resume =
        format!("PSYNC {} {}", field(&info, "master_replid"), field(&info, "master_repl_offset"));
    stream.text("REPLCONF holdfast-observer 1");
    assert_eq!(stream.text(&resume), "CONTINUE");
    assert_eq!(field(&node.ask("INFO replication"), "connected_slaves"), "0");
    // A replica would hold these writes for `repl-timeout`, which exceeds the client's timeout.
    overwrite();
    assert!(node.log().contains("snapshot was aborted"));
    assert!(
        field(&node.ask("INFO memory"), "mem_clients_slaves").parse::<u64>().unwrap() < 12 << 20
    );
    let mut late = node.open();
    late.text("REPLCONF holdfast-observer 1");
    assert!(late.text(&resume).starts_with("-NOHISTORY"));
}

#[test]
fn a_closed_node_keeps_expired_keys_and_obeys_only_the_newest_loader() {
    let cluster = Cluster::create(1, 0, &[]);
    assert_eq!(cluster.nodes[0].ask("CONFIG SET holdfast-bootstrap yes"), "OK");
    let (node, load) = (&cluster.nodes[0], |bytes| ["HOLDFAST", "LOAD", bytes]);
    let (mut old, mut new) = (node.open(), node.open());
    assert_eq!([old.text("HOLDFAST LOAD-BEGIN"), new.text("HOLDFAST LOAD-BEGIN")], ["OK"; 2]);
    assert!(old.call(&load("SET k old\r\n")).unwrap().contains("not loading"));
    assert_eq!(new.call(&load("SET k v PXAT 1\r\nPERS")).unwrap(), "OK");
    std::thread::sleep(std::time::Duration::from_millis(300));
    assert_eq!(new.call(&load("IST k\r\n")).unwrap(), "OK");
    for request in ["GET k", "SET k w", "KEYS *", "FLUSHALL", "EVAL return 0", "EVAL_RO return 0"] {
        assert!(node.ask(request).starts_with("-LOADING"), "{request}");
    }
    assert_eq!(node.ask("HOLDFAST LOAD-END"), "OK");
    assert!(new.call(&load("DEL k\r\n")).unwrap().contains("serves clients"));
    assert_eq!(node.ask("GET k"), "v");
}
