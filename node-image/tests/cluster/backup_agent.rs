//! What a node offers the backup agent: observers, and the gate for a restore.

use holdfast_testkit::field;

use crate::client::Connection;
use crate::nodes::{Cluster, Server};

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
    let is_kept = || node.state().keys == 1;
    holdfast_testkit::eventually("a tick has counted the key", is_kept);
    node.assert_for(std::time::Duration::from_millis(300), "it does not expire", is_kept);
    assert_eq!(new.call(&load("IST k\r\n")).unwrap(), "OK");
    for request in ["GET k", "SET k w", "KEYS *", "FLUSHALL", "EVAL return 0", "EVAL_RO return 0"] {
        assert!(node.ask(request).starts_with("-LOADING"), "{request}");
    }
    assert_eq!(node.ask("HOLDFAST LOAD-END"), "OK");
    assert!(new.call(&load("DEL k\r\n")).unwrap().contains("serves clients"));
    assert_eq!(node.ask("GET k"), "v");
}

fn log_in(node: &Server, rules: &str) -> Connection {
    assert_eq!(node.ask(&format!("ACL SETUSER app reset on nopass {rules}")), "OK");
    let mut client = node.open();
    assert_eq!(client.text("AUTH app any"), "OK");
    client
}

#[test]
fn a_load_gives_a_user_no_more_than_its_rules_allow() {
    let cluster = Cluster::create(1, 0, &[]);
    let (node, load) = (&cluster.nodes[0], |bytes| ["HOLDFAST", "LOAD", bytes]);
    assert_eq!(node.ask("CONFIG SET holdfast-bootstrap yes"), "OK");
    let mut agent = node.open();
    assert_eq!(agent.text("HOLDFAST LOAD-BEGIN"), "OK");
    assert_eq!(agent.call(&load("SET k v\r\n")).unwrap(), "OK");
    for (rules, requests) in [
        ("~app:* +@all", &["LOAD-BEGIN", "LOAD x", "LOAD-DUMP 0 k", "LOAD-END"][..]),
        ("~* +@read +@write +@slow", &["LOAD-BEGIN", "LOAD x", "LOAD-DUMP 0 k", "LOAD-END"]),
        ("~* +@all -flushall -dump -scan", &["LOAD-BEGIN", "LOAD-DUMP 0 k", "LOAD-SCAN 0 0 -1"]),
        ("~* +@all -function", &["LOAD-BEGIN", "LOAD-CONTINUE"]),
    ] {
        let mut user = log_in(node, rules);
        for request in requests {
            let reply = user.text(&format!("HOLDFAST {request}"));
            assert!(reply.starts_with("-NOPERM"), "{rules}: {request}: {reply}");
        }
    }
    assert_eq!(agent.call(&load("RENAME k l\r\n")).unwrap(), "OK", "the load is undisturbed");

    let mut user = log_in(node, "~* +@all -del");
    for (request, reply) in
        [("SET k v\r\n", "OK"), ("DEL k\r\n", "-NOPERM"), ("DEBUG POPULATE 1\r\n", "-ERR the")]
    {
        assert_eq!(user.text("HOLDFAST LOAD-BEGIN"), "OK");
        assert!(user.call(&load(request)).unwrap().starts_with(reply), "{request}");
    }
}

#[test]
fn a_slot_import_gives_a_user_no_more_than_its_rules_allow() {
    let cluster = Cluster::create(2, 0, &[]);
    let (source, target) = (&cluster.nodes[0], &cluster.nodes[1]);
    // The key `b` is in this slot.
    let take_in = format!("HOLDFAST TAKEIN {} 3300 3300", source.id());
    assert!(log_in(target, "~app:* +@all").text(&take_in).starts_with("-NOPERM"));
    let mut user = log_in(target, "~* +@all -del");
    assert_eq!(user.text(&take_in), "OK");
    for (request, reply) in [
        ("SET b v\r\n", "OK"),
        ("DEL b\r\n", "-NOPERM"),
        ("SPUBLISH b message\r\n", "-NOPERM"),
        ("EVAL \"redis.call('del','b')\" 1 b\r\n", "-ERR the command is not allowed"),
    ] {
        let got = user.call(&["HOLDFAST", "FEED", request]).unwrap().replace("GENTLY", "OK");
        assert!(got.starts_with(reply), "{request}: {got}");
    }
}
