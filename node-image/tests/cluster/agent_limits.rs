//! The limits for clients do not apply to the backup agent, and still apply to everybody else.

use std::time::{Duration, UNIX_EPOCH};

use holdfast_node::config::Config;
use holdfast_node::config::secrets::peer_password;
use holdfast_testkit::{Connection, field};
use holdfast_wire::resp::request::encode;
use tempfile::TempDir;

use crate::nodes::{PASSWORD, Server, until};

const LARGE_BYTES: usize = 12 << 20;

fn start(args: &str) -> (TempDir, Server) {
    let root = tempfile::tempdir().unwrap();
    let file = root.path().join("password").display().to_string();
    std::fs::write(&file, "secret").unwrap();
    let mut all = vec!["--requirepass-file", &file, "--masterauth-file", &file];
    all.extend(["--rdbcompression", "no"].into_iter().chain(args.split(' ')));
    let node = Server::node(root.path(), &all);
    assert_eq!(node.control().text("CLUSTER ADDSLOTSRANGE 0 16383"), "OK");
    until("it serves", || node.state().cluster_ok.then_some(()));
    (root, node)
}

fn log_in(node: &Server, password: &str) -> Connection {
    let mut connection = Connection::open(node.port).unwrap();
    assert_eq!(connection.text(&format!("AUTH default {password}")), "OK");
    connection
}

fn agent(node: &Server) -> Connection {
    let mut config = Config::default();
    config.peer_secret = Some(PASSWORD.to_owned());
    log_in(node, &peer_password(&config, UNIX_EPOCH.elapsed().unwrap().as_millis() as i64).unwrap())
}

/// Compression leaves it large.
fn large_value() -> Vec<u8> {
    let mut bytes = vec![0; LARGE_BYTES];
    getrandom::fill(&mut bytes).unwrap();
    bytes
}

#[test]
fn a_load_ignores_every_limit_for_clients() {
    let (_root, node) = start(
        "--maxmemory 32mb --maxmemory-clients 1mb --timeout 1 --proto-max-bulk-len 1mb \
         --client-query-buffer-limit 1mb --client-output-buffer-limit normal 1mb 0 0 \
         --min-replicas-to-write 1 --rename-command WAIT other",
    );
    let (mut agent, mut idle) = (agent(&node), log_in(&node, "secret"));
    assert_eq!(agent.text("CONFIG SET holdfast-bootstrap yes"), "OK");
    assert_eq!(agent.text("HOLDFAST LOAD-BEGIN"), "OK");
    agent
        .send(&[b"HOLDFAST", &b"LOAD"[..], &encode(&[b"SET", &b"k"[..], &large_value()])])
        .unwrap();
    assert_eq!(agent.read().unwrap(), "OK");
    agent.write(&encode(&["HOLDFAST", "LOAD-DUMP", "0", "k"]).repeat(8)).unwrap();
    // This one has been idle for less time than the agent.
    let closed = log_in(&node, "secret").receive().unwrap_err();
    assert_eq!(closed.kind(), std::io::ErrorKind::UnexpectedEof);
    let mut client = log_in(&node, "secret");
    let used: usize = field(&client.text("INFO memory"), "used_memory").parse().unwrap();
    assert!(used < 5 * LARGE_BYTES, "unread replies take {used} bytes");
    for _ in 0..8 {
        let reply = agent.receive().unwrap();
        assert!(reply.as_array().unwrap()[0].as_bytes().unwrap().len() > LARGE_BYTES);
    }
    assert_eq!(agent.text("WAIT 0 1"), "0");
    assert!(idle.text("PING").starts_with('!'));

    assert_eq!(agent.text("HOLDFAST LOAD-END"), "OK");
    assert!(log_in(&node, "secret").text("WAIT 0 1").starts_with("-ERR unknown"));
    assert!(log_in(&node, "secret").text("SET a 1").starts_with("-NOREPLICAS"));
    assert!(log_in(&node, "secret").text("GET k").starts_with('!'));
    assert_eq!([agent.text("RESET"), agent.text("AUTH secret")], ["RESET", "OK"]);
    assert!(agent.text("GET k").starts_with('!'));
}

#[test]
fn a_snapshot_and_a_stream_ignore_the_output_limit_of_replicas() {
    let (_root, node) =
        start("--repl-backlog-size 1mb --client-output-buffer-limit replica 2mb 0 0");
    let (mut client, mut stream, mut snapshot) =
        (log_in(&node, "secret"), agent(&node), agent(&node));
    let info = client.text("INFO replication");
    let (id, offset) = (field(&info, "master_replid"), field(&info, "master_repl_offset"));
    stream.text("REPLCONF holdfast-observer 1");
    let next = offset.parse::<u64>().unwrap() + 1;
    assert_eq!(stream.text(&format!("PSYNC {id} {next}")), "CONTINUE");
    client.request(&[b"SET", &b"k"[..], &large_value()]).unwrap();
    until("the stream has the write", || {
        let request = stream.receive().unwrap();
        (request.as_array()?.get(2)?.as_bytes()?.len() == LARGE_BYTES).then_some(())
    });
    snapshot.text("REPLCONF holdfast-observer 1 rdb-only 1 capa eof");
    snapshot.send(&["PSYNC", "?", "-1"]).unwrap();
    snapshot.socket().peek(&mut [0]).unwrap();
    let is_up = || log_in(&node, "secret").text("PING") == "PONG";
    node.assert_for(Duration::from_secs(2), "the limits are checked each second", is_up);
    std::io::Read::read_exact(&mut snapshot.socket(), &mut vec![0; LARGE_BYTES]).unwrap();
    assert_eq!(field(&client.text("INFO stats"), "client_output_buffer_limit_disconnections"), "0");
}

#[test]
fn only_the_agent_connects_beyond_maxclients() {
    const FULL: &str = "-ERR max number of clients reached";
    let (_root, node) = start("--maxclients 2");
    let _all = [log_in(&node, "secret"), log_in(&node, "secret")];
    assert_eq!(agent(&node).text("PING"), "PONG");
    for first in ["AUTH secret", "AUTH wrong", "HELLO 3 AUTH default secret", "GET k"] {
        let mut client = Connection::open(node.port).unwrap();
        assert_eq!(client.text(first), FULL);
        assert!(client.text("PING").starts_with('!'));
    }
    let mut silent: Vec<_> = (0..40).map(|_| Connection::open(node.port).unwrap()).collect();
    for client in silent.iter_mut().rev() {
        assert_eq!(client.read().unwrap(), FULL);
    }
    assert_eq!(agent(&node).text("PING"), "PONG");
}
