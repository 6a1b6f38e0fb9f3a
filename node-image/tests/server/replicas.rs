//! What a connection may do after it has requested the replication stream.

use std::time::Duration;

use crate::harness::{Client, Node, eventually, info};

/// Turns a connection into a replica's, in step with the node.
pub(crate) fn follow(node: &Node, client: &mut Client) {
    let mut admin = node.client();
    let (id, offset) = (info(&mut admin, "master_replid"), info(&mut admin, "master_repl_offset"));
    let next = offset.parse::<u64>().unwrap() + 1;
    let said = client.ask(&format!("PSYNC {id} {next}"));
    assert!(said.starts_with("CONTINUE"), "{said}");
}

/// The error with which a replica of this user is cut off when it says this.
fn refusal(node: &Node, user: &str, line: &str) -> String {
    let (mut admin, mut replica) = (node.client(), node.client());
    assert_eq!(replica.ask(&format!("AUTH {user} x")), "OK");
    follow(node, &mut replica);
    admin.ask("CONFIG RESETSTAT");
    replica.send_raw(format!("{line}\r\n").as_bytes());
    assert_eq!(replica.try_receive(), None, "{line}");
    assert_eq!(admin.ask("DBSIZE"), "0");
    admin.ask("INFO errorstats")
}

#[test]
fn a_replica_has_its_users_rights_and_no_more() {
    let node = Node::start(&["--repl-ping-replica-period", "3600"]);
    let (mut admin, mut replica) = (node.client(), node.client());
    admin.ask("ACL SETUSER copier on nopass +psync +replconf +get ~mine");
    for line in ["SET mine 1", "CONFIG GET *", "ACL LIST", "FLUSHALL", "PING", "GET other"] {
        assert!(refusal(&node, "copier", line).contains("errorstat_NOPERM"), "{line}");
    }
    // A user that is deleted takes its replicas along.
    assert_eq!(replica.ask("AUTH copier x"), "OK");
    follow(&node, &mut replica);
    assert_eq!(admin.ask("ACL DELUSER copier"), "1");
    assert_eq!(replica.try_receive(), None);
}

#[test]
fn a_replica_does_not_interact_with_the_keyspace_and_gets_no_reply_into_its_stream() {
    let node = Node::start(&["--repl-ping-replica-period", "3600"]);
    for line in ["SET k 1", "GET k", "FLUSHALL", "EVAL return 0", "PUBLISH a b", "PFCOUNT k"] {
        assert!(refusal(&node, "default", line).contains("errorstat_ERR"), "{line}");
    }
    assert!(!refusal(&node, "default", "PING").contains("errorstat_"));
}

#[test]
fn a_pause_stops_a_replica_except_for_what_it_reports() {
    let node = Node::start(&["--repl-ping-replica-period", "3600"]);
    let (mut admin, mut reports, mut asks) = (node.client(), node.client(), node.client());
    follow(&node, &mut reports);
    follow(&node, &mut asks);
    assert_eq!(admin.ask("CLIENT PAUSE 100000 ALL"), "OK");
    // Each is cut off as soon as its request has run, since that has a reply.
    asks.send(&["PING"]);
    reports.send(&["REPLCONF", "capa", "eof"]);
    assert_eq!(reports.try_receive(), None);
    assert!(asks.is_silent_for(Duration::from_millis(200)));
    assert_eq!(admin.ask("CLIENT UNPAUSE"), "OK");
    assert_eq!(asks.try_receive(), None);
}

#[test]
fn a_script_that_has_written_goes_on_writing_when_its_last_replica_goes() {
    let node = Node::start(&["--min-replicas-to-write", "1", "--busy-reply-threshold", "10"]);
    let (mut admin, mut client, mut replica) = (node.client(), node.client(), node.client());
    follow(&node, &mut replica);
    let script = "redis.call('incr', 'k') \
                  repeat until redis.call('info', 'replication'):find('connected_slaves:0') \
                  return redis.call('incr', 'k')";
    client.send(&["EVAL", script, "0"]);
    eventually("it runs", || admin.ask("PING").starts_with("-BUSY"));
    drop(replica);
    eventually("it has ended", || admin.ask("GET k") == "2");
}

#[test]
fn acknowledgements_are_heard_while_much_of_the_stream_waits() {
    let node = Node::start(&[]);
    let (mut admin, mut replica) = (node.client(), node.client());
    follow(&node, &mut replica);
    let value = "x".repeat(500_000);
    for _ in 0..60 {
        admin.call(&["SET", "k", &value]);
    }
    replica.send(&["REPLCONF", "ACK", "12345678"]);
    eventually("it is heard", || info(&mut admin, "slave0").contains("offset=12345678"));
}

/// A primary that cannot save needs a replica more than others; it answers PING by saying so.
#[test]
fn a_primary_that_cannot_save_is_followed_all_the_same() {
    let primary = Node::start(&["--save", "3600 1"]);
    let mut client = primary.client();
    client.ask("SET k v");
    // A directory of that name cannot be replaced by a file.
    std::fs::create_dir(primary.path().join("dump.rdb")).unwrap();
    client.ask("BGSAVE");
    eventually("it cannot save", || client.ask("PING").starts_with("-MISCONF"));
    let replica = Node::start(&["--replicaof", "127.0.0.1", &primary.port.to_string()]);
    let mut at_replica = replica.client();
    eventually("it follows", || at_replica.ask("GET k") == "v");
}
