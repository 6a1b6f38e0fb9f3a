//! An unresponsive DNS server delays only the command that needs it.

use super::faulty_disk::{FaultyDisk, Note};
use super::servers::{Server, until};

#[test]
fn clients_are_served_while_host_names_are_looked_up() {
    let root = tempfile::tempdir().unwrap();
    let primary = Server::ours(root.path(), &[]);
    let (system, server) = FaultyDisk::with_server(root.path(), "");
    assert_eq!(server.ask("SET moved 1"), "OK");
    system.set(Note::HangsLookups, true);
    let served_beside = |lookups: usize| {
        until("the lookup hangs", || (system.get(Note::Hanging) == lookups).then_some(()));
        assert_eq!(server.ask("PING"), "PONG");
    };

    let (mut migrator, port) = (server.connect(), primary.port.to_string());
    migrator.send(&["MIGRATE", "target.test", &port, "moved", "0", "40000"]).unwrap();
    served_beside(1);
    let mut binder = server.connect();
    binder.send(&["CONFIG", "SET", "bind", "own.test"]).unwrap();
    served_beside(2);
    system.set(Note::HangsLookups, false);
    assert_eq!(migrator.read().unwrap(), "OK");
    assert_eq!(binder.read().unwrap(), "OK");

    system.set(Note::HangsLookups, true);
    assert_eq!(server.ask(&format!("REPLICAOF primary.test {port}")), "OK");
    served_beside(1);
    system.set(Note::HangsLookups, false);
    until("it has the primary's data", || (server.ask("GET moved") == "1").then_some(()));
}
