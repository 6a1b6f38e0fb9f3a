//! A standby hides expired keys and does not delete them. They must still leave with their slot.

use holdfast_wire::standby::first_term;

use crate::atomic_migration::wait_job;
use crate::nodes::{Cluster, Server, until};

/// The first node has an expired key and a live one in slot 3300.
fn standby() -> Cluster {
    let id = "a".repeat(40);
    let options = ["--holdfast-cluster-id", &id, "--enable-debug-command", "yes"];
    let cluster = Cluster::create(3, 0, &options);
    let source = &cluster.nodes[0];
    for command in ["DEBUG SET-ACTIVE-EXPIRE 0", "SET {b}live 1", "SET {b}expired 1 PX 50"] {
        assert_eq!(source.ask(command), "OK");
    }
    assert_eq!(source.ask("DEBUG SLEEP 0.1"), "OK");
    assert_eq!(source.ask(&format!("CONFIG SET holdfast-standby {}", first_term(&id))), "OK");
    assert_eq!(source.state().keys, 2);
    cluster
}

#[test]
fn a_slot_migration_leaves_no_expired_key_behind() {
    let cluster = standby();
    let (source, target) = (&cluster.nodes[0], &cluster.nodes[1]);
    let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3300 3300 NODE {}", target.id());
    assert_eq!(source.control().text(&command), "OK");
    wait_job(&cluster, 0);
    until("the source is empty", || (source.state().keys == 0).then_some(()));
    assert_eq!(target.ask("GET {b}live"), "1");
}

#[test]
fn movekeys_drains_a_slot_with_an_expired_key() {
    let cluster = standby();
    let (source, target) = (&cluster.nodes[0], &cluster.nodes[1]);
    let send = |node: &Server, line: String| {
        assert_eq!(node.control().text(&format!("HOLDFAST {line} 3300 3300")), "OK");
    };
    send(target, format!("SETSLOTS IMPORTING {}", source.id()));
    send(source, format!("SETSLOTS MIGRATING {}", target.id()));
    until("the slot is empty", || {
        send(source, format!("MOVEKEYS {}", target.id()));
        source.state().open_slots.filter(|open| open.drained == [(3300, 3300)])
    });
    send(target, format!("SETSLOTS NODE {}", target.id()));
    until("the target serves the slot", || (target.ask("GET {b}live") == "1").then_some(()));
    until("the other key is hidden", || (target.ask("EXISTS {b}expired") == "0").then_some(()));
}
