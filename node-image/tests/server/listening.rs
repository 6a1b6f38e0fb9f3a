//! Listeners, and changes to them at run time.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;

use crate::harness::{Client, Node, eventually, info, text};

#[test]
fn the_port_moves_while_clients_stay_and_a_taken_one_changes_nothing() {
    let node = Node::start(&[]);
    let mut client = node.client();
    let port = holdfast_testkit::free_port();
    let free = TcpListener::bind(("127.0.0.1", port)).unwrap();
    let refused = client.ask(&format!("CONFIG SET maxmemory 1mb port {port}"));
    assert!(refused.contains("'port') - Unable to listen on this port"), "{refused}");
    assert_eq!(client.ask("CONFIG GET maxmemory"), "[maxmemory 0]");
    assert_eq!(node.client().ask("PING"), "PONG");
    holdfast_testkit::stop_listening(free);
    assert_eq!(client.ask(&format!("CONFIG SET port {port}")), "OK");
    assert_eq!(Client::connect(port).ask("PING"), "PONG");
    assert_eq!(client.ask("PING"), "PONG");
    assert!(std::net::TcpStream::connect(("127.0.0.1", node.port)).is_err());
    assert_eq!(client.ask("CONFIG SET bind no-such-name.invalid").get(..4), Some("-ERR"));
    assert_eq!(Client::connect(port).ask("PING"), "PONG");
}

#[test]
fn a_wider_bind_at_the_same_port_takes_the_place_of_the_narrow_one() {
    let node = Node::start(&[]);
    let mut client = node.client();
    assert_eq!(client.ask("CONFIG SET bind *"), "OK");
    assert_eq!(node.client().ask("PING"), "PONG");
    assert_eq!(client.ask("CONFIG SET bind 127.0.0.1"), "OK");
    assert_eq!(node.client().ask("PING"), "PONG");
}

#[test]
fn a_client_comes_by_the_file_system_also_where_nobody_comes_by_tcp() {
    let node = Node::start(&["--unixsocket", "door", "--unixsocketperm", "600"]);
    let path = node.path().join("door");
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(text(&node.client().call(&["CONFIG", "SET", "bind", ""])), "OK");
    assert!(std::net::TcpStream::connect(("127.0.0.1", node.port)).is_err());
    let mut local = UnixStream::connect(&path).unwrap();
    local.write_all(b"CLIENT LIST\r\n").unwrap();
    let mut reply = vec![0; 4096];
    let count = local.read(&mut reply).unwrap();
    let reply = String::from_utf8_lossy(&reply[..count]).into_owned();
    assert!(reply.contains("door:0") && reply.contains("flags=U"), "{reply}");
}

#[test]
fn the_socket_in_the_file_system_goes_with_the_node() {
    let mut node = Node::start(&["--unixsocket", "door", "--save", ""]);
    let path = node.path().join("door");
    assert_eq!(node.client().ask("PING"), "PONG");
    assert!(UnixStream::connect(&path).is_ok());
    assert_eq!(node.terminate(), Some(0));
    assert!(!path.exists());
}

#[test]
fn replication_comes_from_the_address_that_is_named() {
    let primary = Node::start(&[]);
    let replica = Node::start(&["--bind-source-addr", "127.0.0.2"]);
    replica.client().ask(&format!("REPLICAOF 127.0.0.1 {}", primary.port));
    let mut admin = primary.client();
    eventually("the replica is there", || info(&mut admin, "slave0").contains("ip=127.0.0.2"));
}
