//! A cluster whose nodes listen only on the IPv6 loopback address.

use std::net::{Ipv6Addr, TcpStream};
use std::path::Path;

use holdfast_testkit::{Connection, Server, field, free_port};

use crate::nodes::{TIMEOUT, until};

struct Node {
    server: Server,
    bus_port: u16,
}

impl Node {
    fn start(root: &Path) -> Self {
        let bus_port = free_port();
        let args = ["--bind", "::1", "--cluster-enabled", "yes", "--cluster-announce-ip", "::1"];
        let mut server = Server::ours_at((free_port(), bus_port), root, &args);
        server.add_args(&["--cluster-allow-replica-migration", "no"]);
        let mut node = Self { server, bus_port };
        node.launch();
        node
    }

    fn launch(&mut self) {
        self.server.launch();
        until("the node serves", || self.ask("DBSIZE").parse::<u64>().ok());
    }

    /// The reply, or an empty text if the node does not listen.
    fn ask(&self, line: &str) -> String {
        let socket = TcpStream::connect((Ipv6Addr::LOCALHOST, self.server.port));
        let connection = socket.and_then(|socket| Connection::over(socket, TIMEOUT));
        connection.map_or_default(|mut connection| connection.text(line))
    }

    fn run(&self, line: &str) {
        assert_eq!(self.ask(line), "OK", "{line}");
    }

    fn wait_for(&self, line: &str, part: &str) {
        until(&format!("{line} has {part}"), || self.ask(line).contains(part).then_some(()));
    }
}

#[test]
#[ignore = "needs the IPv6 loopback address"]
fn a_cluster_forms_redirects_moves_slots_and_fails_over_on_ipv6_alone() {
    let root = tempfile::tempdir().unwrap();
    let mut nodes = [(); 4].map(|()| Node::start(root.path()));
    let ids = nodes.each_ref().map(|node| node.ask("CLUSTER MYID"));
    let ports = nodes.each_ref().map(|node| node.server.port);
    assert!(Connection::open(ports[0]).is_err(), "it listens on IPv4 too");
    for (at, range) in ["0 5000", "5001 10000", "10001 16383"].into_iter().enumerate() {
        nodes[at].run(&format!("CLUSTER ADDSLOTSRANGE {range}"));
        nodes[at].run(&format!("CLUSTER SET-CONFIG-EPOCH {}", at + 1));
    }
    for node in &nodes[1..] {
        node.run(&format!("CLUSTER MEET ::1 {} {}", ports[0], nodes[0].bus_port));
    }
    nodes.iter().for_each(|node| node.wait_for("CLUSTER INFO", "cluster_state:ok"));
    nodes[3].run(&format!("CLUSTER REPLICATE {}", ids[0]));
    nodes[3].wait_for("INFO replication", "master_link_status:up");
    assert_eq!(field(&nodes[3].ask("INFO replication"), "master_host"), "::1");

    // As in Redis, the address has no brackets. `foo` is in slot 12182.
    assert!(nodes[0].ask("GET foo").ends_with(&format!("MOVED 12182 ::1:{}", ports[2])));
    nodes[2].wait_for("SET foo bar", "OK");
    nodes[2].run(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 12182 12182 NODE {}", ids[0]));
    nodes[0].wait_for("GET foo", "bar");
    nodes[3].wait_for("DBSIZE", "1");
    for voter in &nodes[1..3] {
        voter.wait_for("CLUSTER NODES", &format!("slave {}", ids[0]));
    }

    nodes[0].server.kill();
    nodes[3].wait_for("GET foo", "bar");
    nodes[1].wait_for("GET foo", &format!("MOVED 12182 ::1:{}", ports[3]));
    // It finds its peers again through the addresses in nodes.conf.
    nodes[0].launch();
    nodes[0].wait_for("INFO replication", "master_link_status:up");
    assert_eq!(nodes[0].ask("DBSIZE"), "1");
}
