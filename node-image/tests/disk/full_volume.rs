//! A full volume shows in the node's state, metrics and readiness until there is space again.

use std::io::{Read, Write};
use std::net::TcpStream;

use holdfast_wire::state::NodeState;

use super::faulty_disk::{FaultyDisk, Note};
use super::servers::{Connection, Server, free_port, until};

const FULL: &str = "No space left on device";

/// A cluster of one node that holds the key `a`.
struct Node {
    server: Server,
    disk: FaultyDisk,
    admin: u16,
    control: u16,
    _root: tempfile::TempDir,
}

impl Node {
    fn start(args: &str) -> Self {
        let root = tempfile::tempdir().unwrap();
        let (admin, control) = (free_port(), free_port());
        let password = root.path().join("password");
        std::fs::write(&password, "secret").unwrap();
        let args = format!(
            "--cluster-enabled yes --admin-port {admin} --control-port {control} \
             --control-password-file {} {args}",
            password.display()
        );
        let (disk, server) = FaultyDisk::with_server(root.path(), &args);
        assert_eq!(server.ask("CLUSTER ADDSLOTSRANGE 0 16383"), "OK");
        let node = Self { server, disk, admin, control, _root: root };
        node.await_health();
        node
    }

    /// The status code and the body.
    fn get(&self, path: &str) -> String {
        let mut stream = TcpStream::connect(("127.0.0.1", self.admin)).unwrap();
        write!(stream, "GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).unwrap();
        format!("{} {}", &text[9..12], text.split_once("\r\n\r\n").unwrap().1.trim_end())
    }

    fn metric(&self, name: &str) -> u64 {
        let (text, start) = (self.get("/metrics"), format!("{name} "));
        text.lines().find_map(|line| line.strip_prefix(&start)).expect(name).parse().unwrap()
    }

    fn state(&self) -> NodeState {
        let mut control = Connection::open(self.control).unwrap();
        assert_eq!(control.call(&["AUTH", "holdfast", "secret"]).unwrap(), "OK");
        serde_json::from_str(&control.call(&["HOLDFAST", "STATE"]).unwrap()).unwrap()
    }

    fn await_fault(&self, what: &str, refuses_writes: bool) {
        let is_it = |fault: &String| fault.contains(what) && fault.contains(FULL);
        until("the state has the fault", || Some(self.state().disk_fault).filter(is_it));
        let ready = self.get("/readyz");
        assert!(ready.starts_with("200 degraded: ") && ready.contains(FULL), "{ready}");
        let writes = self.get("/readyz/writes");
        assert_eq!(writes.starts_with("503 writes are refused"), refuses_writes, "{writes}");
        assert_eq!(self.metric("holdfast_disk_fault"), 1);
        assert_eq!(self.metric("holdfast_disk_writes_refused"), u64::from(refuses_writes));
        assert_eq!(self.server.ask("SET a 1").starts_with("-MISCONF"), refuses_writes);
        assert_eq!(self.server.ask("GET a"), "1");
    }

    fn await_health(&self) {
        until("it takes writes", || (self.server.ask("SET a 1") == "OK").then_some(()));
        until("it is ready", || (self.get("/readyz") == "200 ok").then_some(()));
        assert_eq!(self.state().disk_fault, "");
        assert_eq!(self.get("/readyz/writes"), "200 ok");
        assert_eq!(self.metric("holdfast_disk_fault"), 0);
        assert_eq!(self.metric("holdfast_disk_writes_refused"), 0);
    }
}

#[test]
fn a_full_append_only_file_is_reported_until_there_is_space() {
    let node = Node::start("--appendonly yes");
    node.disk.set(Note::IsFull, true);
    let mut writer = node.server.connect();
    writer.send(&["SET", "b", "1"]).unwrap();
    node.await_fault("cannot persist writes", true);
    node.disk.set(Note::IsFull, false);
    node.await_health();
}

#[test]
fn a_failed_snapshot_is_reported_whether_or_not_it_stops_writes() {
    let node = Node::start("--save 3600 1 --stop-writes-on-bgsave-error yes");
    node.disk.set(Note::IsFull, true);
    node.server.ask("BGSAVE");
    node.await_fault("snapshot", true);
    assert_eq!(node.server.ask("CONFIG SET stop-writes-on-bgsave-error no"), "OK");
    until("it takes writes", || (node.get("/readyz/writes") == "200 ok").then_some(()));
    node.await_fault("snapshot", false);
    node.disk.set(Note::IsFull, false);
    until("it saves", || (node.server.ask("SAVE") == "OK").then_some(()));
    node.await_health();
}

#[test]
fn a_failed_write_of_nodes_conf_is_reported_until_it_succeeds() {
    let node = Node::start("");
    node.disk.set(Note::IsFull, true);
    assert!(node.server.ask("CLUSTER SAVECONFIG").starts_with('-'));
    node.await_fault("nodes.conf", false);
    node.disk.set(Note::IsFull, false);
    node.await_health();
    assert_eq!(node.state().volume.unwrap().rewrite_bytes, 0, "it has no persistence");
}

#[test]
fn the_space_of_the_volume_and_the_size_of_the_next_snapshot_are_reported() {
    let node = Node::start("--save 3600 1");
    let volume = until("it has measured", || node.state().volume);
    let found = rustix::fs::statvfs(&node.server.dir).unwrap();
    assert_eq!(volume.capacity_bytes, found.f_blocks * found.f_frsize);
    assert!((1..volume.capacity_bytes).contains(&volume.available_bytes), "{volume:?}");
    assert_eq!(node.metric("holdfast_volume_capacity_bytes"), volume.capacity_bytes);
    assert!(node.metric("holdfast_volume_available_bytes") < volume.capacity_bytes);
    let estimate = || node.state().volume.unwrap().rewrite_bytes;
    node.server.ask("SETRANGE zeros 1000000 x");
    until("new data counts in full", || (estimate() > 1_000_000).then_some(()));
    node.server.ask("BGSAVE");
    until("the snapshot shows how it compresses", || (estimate() < 100_000).then_some(()));
}
