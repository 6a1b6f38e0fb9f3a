//! A node that an operator manages keeps, reports and moves the keys that a manual reshard leaves.

use std::time::{Duration, Instant};

use holdfast_wire::state::OpenSlots;

use crate::client::{PLAIN, write_lists};
use crate::migration::{LISTS, check};
use crate::nodes::{Cluster, Server, until};

/// The slot of the key `b`, which the first node owns.
const SLOT: (u16, u16) = (3300, 3300);

fn managed(replicas: usize) -> Cluster {
    let id = "a".repeat(40);
    let options = ["--holdfast-cluster-id", &id, "--enable-debug-command", "yes"];
    Cluster::create(3, replicas, &options)
}

fn until_reported(node: &Server, what: &str, holds: impl Fn(&OpenSlots) -> bool) -> OpenSlots {
    until(what, || node.state().open_slots.filter(&holds))
}

fn idle_ms(node: &Server) -> u64 {
    until("it reports", || node.state().open_slots?.manual_idle_ms)
}

fn migrate_slot(source: &Server, target: &Server) {
    let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3300 3300 NODE {}", target.id());
    assert_eq!(source.ask(&command), "OK");
}

fn until_job_fails(source: &Server) -> String {
    until("the job ends", || {
        let job = source.state().migrations.pop().filter(|job| job.state != "running")?;
        assert_eq!(job.state, "failed");
        Some(job.error)
    })
}

#[test]
fn keys_of_a_slot_that_is_taken_by_hand_are_reported_and_no_migration_deletes_them() {
    let cluster = managed(0);
    let (former, taker) = (&cluster.nodes[0], &cluster.nodes[1]);
    assert_eq!(former.ask("SET b 1"), "OK");
    assert_eq!(taker.ask(&format!("CLUSTER SETSLOT 3300 IMPORTING {}", former.id())), "OK");
    assert_eq!(taker.ask(&format!("CLUSTER SETSLOT 3300 NODE {}", taker.id())), "OK");
    until_reported(former, "the key is reported", |open| open.misplaced == [SLOT]);
    let (later, earlier) = (idle_ms(taker), idle_ms(former));
    assert!(later < earlier, "SETSLOT is noted as later than the ADDSLOTS of the creation");
    migrate_slot(taker, former);
    assert!(until_job_fails(taker).contains("slot 3300 has keys here"));
    assert_eq!(former.ask("CLUSTER COUNTKEYSINSLOT 3300"), "1");
}

#[test]
fn keys_that_migrate_brings_into_an_interrupted_slot_migration_are_not_deleted_with_it() {
    let cluster = managed(0);
    let (source, target) = (&cluster.nodes[0], &cluster.nodes[1]);
    assert_eq!(source.ask("SET b 1"), "OK");
    assert_eq!(source.ask("DEBUG MIGRATION-HOLD 1"), "OK");
    migrate_slot(source, target);
    until("the copy has begun", || {
        let jobs = target.state().migrations;
        jobs.iter().any(|job| job.bytes_moved > 0).then_some(())
    });
    assert_eq!(target.ask(&format!("CLUSTER SETSLOT 3300 IMPORTING {}", source.id())), "OK");
    assert_eq!(source.ask("DEBUG MIGRATION-HOLD 0"), "OK");
    until_job_fails(source);
    let mut connection = source.open();
    let port = target.port.to_string();
    connection.request(&["MIGRATE", "127.0.0.1", &port, "b", "0", "60000"]).unwrap();
    until_reported(target, "the key is reported", |open| open.misplaced == [SLOT]);
    assert_eq!(target.ask("CLUSTER SETSLOT 3300 STABLE"), "OK");
    let report = until_reported(target, "the slot is closed", |open| open.importing.is_empty());
    assert_eq!(report.misplaced, [SLOT]);
}

#[test]
fn movekeys_empties_open_slots_under_writes() {
    let cluster = managed(1);
    let (source, target) = (&cluster.nodes[0], &cluster.nodes[1]);
    let began = Instant::now();
    let writer = write_lists(PLAIN, &cluster.ports(), LISTS);
    until("there are keys", || (source.ask("DBSIZE").parse::<u32>().unwrap() > 50).then_some(()));
    let command = |node: &Server, line: String| {
        assert_eq!(node.control().text(&format!("HOLDFAST {line} 0 3999")), "OK");
    };
    command(target, format!("SETSLOTS IMPORTING {}", source.id()));
    command(source, format!("SETSLOTS MIGRATING {}", target.id()));
    until("the slots are empty", || {
        command(source, format!("MOVEKEYS {}", target.id()));
        source.state().open_slots.filter(|open| open.drained == [(0, 3999)])
    });
    command(target, format!("SETSLOTS NODE {}", target.id()));
    until_reported(source, "the slots are closed", OpenSlots::is_empty);
    let elapsed_ms = began.elapsed().as_millis() as u64;
    assert!(idle_ms(source) >= elapsed_ms, "the operator's commands are not a person's");
    check(&cluster.ports(), &writer.stop());
}

#[test]
fn after_a_crash_only_keys_that_a_manual_reshard_left_are_reported() {
    let mut cluster = managed(0);
    let (former, taker) = (&cluster.nodes[0], &cluster.nodes[1]);
    // `b` is migrated after the snapshot; the slot of `f` is taken by hand.
    for command in ["SET b 1", "SET f 1", "SAVE"] {
        assert_eq!(former.ask(command), "OK");
    }
    migrate_slot(former, taker);
    until("it has moved", || (taker.ask("DEL b") == "1").then_some(()));
    assert_eq!(taker.ask(&format!("CLUSTER SETSLOT 3168 IMPORTING {}", former.id())), "OK");
    assert_eq!(taker.ask(&format!("CLUSTER SETSLOT 3168 NODE {}", taker.id())), "OK");
    until("nodes.conf has forgotten the migration", || {
        let conf = std::fs::read_to_string(former.dir.join("nodes.conf")).ok()?;
        (conf.contains("misplaced 3168-3168") && !conf.contains("strays")).then_some(())
    });
    cluster.nodes[0].kill();
    cluster.nodes[0].restart();
    let former = &cluster.nodes[0];
    assert_eq!(until_reported(former, "it reports", |_| true).misplaced, [(3168, 3168)]);
    until("the stale key is deleted", || {
        (former.ask("CLUSTER COUNTKEYSINSLOT 3300") == "0").then_some(())
    });
}

#[test]
fn a_key_that_is_deleted_after_a_failed_batch_is_deleted_on_the_target() {
    let cluster = managed(0);
    let (source, target) = (&cluster.nodes[0], &cluster.nodes[1]);
    let command = |node: &Server, line: String| {
        assert_eq!(node.control().text(&format!("HOLDFAST {line} 3168 3300")), "OK");
    };
    assert_eq!(source.ask("SET b 1"), "OK");
    assert_eq!(source.ask("SET f 1"), "OK");
    // The target accepts `b` and refuses `f`.
    assert_eq!(target.ask(&format!("CLUSTER SETSLOT 3300 IMPORTING {}", source.id())), "OK");
    command(source, format!("SETSLOTS MIGRATING {}", target.id()));
    command(source, format!("MOVEKEYS {}", target.id()));
    until_reported(source, "the batch fails", |open| !open.move_error.is_empty());
    assert_eq!(target.ask("CLUSTER COUNTKEYSINSLOT 3300"), "1");
    assert_eq!(source.ask("DEL b"), "1");
    command(target, format!("SETSLOTS IMPORTING {}", source.id()));
    until("the slots are empty", || {
        command(source, format!("MOVEKEYS {}", target.id()));
        source.state().open_slots.filter(|open| open.drained == [(3168, 3300)])
    });
    assert_eq!(target.ask("CLUSTER COUNTKEYSINSLOT 3300"), "0");
    assert_eq!(target.ask("CLUSTER COUNTKEYSINSLOT 3168"), "1");
}

#[test]
fn a_node_that_is_loading_gives_away_no_slots_and_no_keys() {
    let id = "a".repeat(40);
    let options = ["--holdfast-cluster-id", &id, "--key-load-delay", "20000"];
    let mut cluster = Cluster::create(3, 0, &options);
    let (target_id, mut client) = (cluster.nodes[1].id(), cluster.nodes[0].open());
    (0..2000).for_each(|n| assert_eq!(client.text(&format!("SET {{b}}{n} 1")), "OK"));
    assert_eq!(client.text("SAVE"), "OK");
    let importing = format!("CLUSTER SETSLOT 3300 IMPORTING {}", cluster.nodes[0].id());
    assert_eq!(cluster.nodes[1].ask(&importing), "OK");
    cluster.nodes[0].kill();
    cluster.nodes[0].launch();
    let (source, target) = (&cluster.nodes[0], &cluster.nodes[1]);
    until("it loads", || source.ask("PING").starts_with("-LOADING").then_some(()));
    let send = |node: &Server, line: String| node.control().text(&line);

    let reply = send(source, format!("HOLDFAST SETSLOTS NODE {target_id} 0 0"));
    assert!(reply.starts_with("-ERR") && reply.contains("keys"), "{reply}");
    assert!(send(source, "CLUSTER RESET".to_owned()).contains("keys"));
    until("the command is accepted", || {
        let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 0 NODE {target_id}");
        (send(source, line) == "OK").then_some(())
    });
    let job =
        until("it ends", || source.state().migrations.pop().filter(|it| it.state != "running"));
    assert!(job.error.contains("still loading"), "{job:?}");

    for command in ["SETSLOTS MIGRATING", "MOVEKEYS"] {
        assert_eq!(send(source, format!("HOLDFAST {command} {target_id} 3300 3300")), "OK");
    }
    std::thread::sleep(Duration::from_millis(500));
    assert_eq!(source.ask("CONFIG SET key-load-delay 0"), "OK");
    until("it has loaded", || (source.ask("PING") == "PONG").then_some(()));
    let counts = [source, target].map(|node| node.ask("CLUSTER COUNTKEYSINSLOT 3300"));
    assert_eq!(counts, ["2000", "0"]);
}
