//! A real gateway process in front of real nodes.

mod commands;
mod continuity;
mod crowd;
mod division;
mod isolation;
mod outages;
mod overload;
mod quiet;
mod slow_clients;
mod tls;

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;

use holdfast_testkit::{Connection, Process, eventually, programs};

use crate::nodes::{Cluster, PASSWORD, Server, free_port};

pub(crate) struct Gateway {
    pub(crate) process: Process,
    pub(crate) port: u16,
    admin_port: u16,
    _dir: tempfile::TempDir,
}

impl Gateway {
    /// Waits until it has a link to every node, although its only seed is the last one.
    pub(crate) fn start(cluster: &Cluster, extra: &[&str]) -> Self {
        let gateway = Self::launch(cluster.nodes.last().unwrap(), PASSWORD, extra);
        gateway.wait_for_links(cluster.nodes.len());
        gateway
    }

    fn launch(seed: &Server, password: &str, extra: &[&str]) -> Self {
        let (dir, port, admin_port) = (tempfile::tempdir().unwrap(), free_port(), free_port());
        let file = dir.path().join("password");
        std::fs::write(&file, password).unwrap();
        let mut process = Process::new(programs::node(), dir.path());
        process.add_args(&["gateway", "--nodes", &format!("127.0.0.1:{}", seed.bus_port)]);
        process.add_args(&["--bind", "127.0.0.1", "--port", &port.to_string()]);
        process.add_args(&["--admin-port", &admin_port.to_string()]);
        process.add_args(&["--control-password-file", file.to_str().unwrap()]);
        process.add_args(extra);
        process.spawn(&[]).unwrap();
        Self { process, port, admin_port, _dir: dir }
    }

    fn wait_for_links(&self, count: usize) {
        eventually("the gateway reaches every node", || {
            self.metric("links") == Some(count) && self.metric("slots_unserved") == Some(0)
        });
    }

    pub(crate) fn open(&self) -> Connection {
        Connection::open(self.port).unwrap()
    }

    fn get(&self, path: &str) -> String {
        let mut text = String::new();
        if let Ok(mut socket) = TcpStream::connect(("127.0.0.1", self.admin_port)) {
            write!(socket, "GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").unwrap();
            socket.read_to_string(&mut text).unwrap();
        }
        text
    }

    fn metric(&self, name: &str) -> Option<usize> {
        let name = format!("holdfast_gateway_{name} ");
        self.get("/metrics").lines().find_map(|line| line.strip_prefix(&name)?.parse().ok())
    }
}

impl Drop for Gateway {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("The gateway's log:\n{}", self.process.log());
        }
    }
}

/// The gateway's option to divide writes and transactions by slot.
const SPLIT: [&str; 2] = ["--split-transactions", "yes"];

/// Of three shards, `b` is on the first, `c` on the second and `a` on the third.
fn three_shards(replicas: usize, extra: &[&str]) -> (Cluster, Gateway) {
    let options = ["--cluster-require-full-coverage", "no", "--enable-debug-command", "yes"];
    let cluster = Cluster::create(3, replicas, &options);
    let gateway = Gateway::start(&cluster, extra);
    (cluster, gateway)
}

/// An expected reply that ends with `*` is a prefix.
#[track_caller]
fn run(client: &mut Connection, script: &[(&str, &str)]) {
    for (command, expected) in script {
        let reply = client.text(command);
        let is_prefix = expected.strip_suffix('*').is_some_and(|prefix| reply.starts_with(prefix));
        assert!(is_prefix || reply == *expected, "{command}: {reply}, and not {expected}");
    }
}

/// `None` if the gateway has closed the connection.
#[track_caller]
fn read_unless_closed(client: &mut Connection) -> Option<String> {
    let reply = client.read().map_err(|error| error.kind());
    assert!(!matches!(reply, Err(ErrorKind::WouldBlock | ErrorKind::TimedOut)), "it stays open");
    reply.ok()
}

/// Sends a blocking command, and waits until it is blocked on `node`.
fn block(gateway: &Gateway, node: &Server, command: &str) -> Connection {
    let mut client = gateway.open();
    let before = blocked(node);
    client.send(&command.split(' ').collect::<Vec<_>>()).unwrap();
    eventually("it blocks", || blocked(node) > before);
    client
}

fn blocked(node: &Server) -> usize {
    holdfast_testkit::field(&node.ask("INFO clients"), "blocked_clients").parse().unwrap()
}
