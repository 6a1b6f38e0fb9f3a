//! Long slot migrations: links break meanwhile, and migrated keys are deleted at the rate limit.

use holdfast_wire::slot::key_slot;

use crate::client::{PLAIN, text, write_lists};
use crate::migration::{LISTS, check, job_state, wait_job};
use crate::nodes::{Cluster, Server, until};

const KEYS: u64 = 2000;

/// The first node has so many keys in slot 3300, and gives away so many bytes a second.
fn filled(rate: &str) -> Cluster {
    let cluster = Cluster::create(
        3,
        0,
        &["--holdfast-migration-rate", rate, "--enable-debug-command", "yes"],
    );
    let (mut source, value) = (cluster.nodes[0].open(), "v".repeat(1000));
    (0..KEYS).for_each(|n| assert_eq!(source.text(&format!("SET {{b}}{n} {value}")), "OK"));
    cluster
}

fn start_migration(cluster: &Cluster, from: usize, to: usize) {
    let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 4000 NODE {}", cluster.nodes[to].id());
    assert_eq!(cluster.nodes[from].control().text(&command), "OK");
}

fn keys_at(cluster: &Cluster, node: usize) -> u64 {
    cluster.nodes[node].ask("CLUSTER COUNTKEYSINSLOT 3300").parse().unwrap()
}

/// A number of INFO.
fn reported(node: &Server, field: &str) -> u64 {
    let info = node.ask("INFO");
    let value = info.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
    value.unwrap().parse().unwrap()
}

#[test]
fn a_move_goes_on_where_its_link_broke_and_no_change_is_run_twice() {
    let cluster = filled("1000000");
    let (source, target) = (&cluster.nodes[0], &cluster.nodes[2]);
    let writer = write_lists(PLAIN, &cluster.ports(), LISTS);
    assert_eq!(source.ask("DEBUG MIGRATION-HOLD 1"), "OK");
    start_migration(&cluster, 0, 2);
    for round in 1..=10 {
        until("more has moved", || (job_state(&cluster, 0).1 > round * 100).then_some(()));
        let id = until("the link carries", || {
            let clients = target.ask("CLIENT LIST");
            let link = clients.lines().find(|line| line.contains("cmd=holdfast|feed"))?;
            Some(link.split(' ').find_map(|token| token.strip_prefix("id="))?.to_owned())
        });
        assert_eq!(target.ask(&format!("CLIENT KILL ID {id}")), "1");
        let resumed = || source.log().matches("resumed after").count() as u64;
        until("it is resumed", || (resumed() >= round).then_some(()));
    }
    assert_eq!(source.ask("DEBUG MIGRATION-HOLD 0"), "OK");
    wait_job(&cluster, 0);
    check(&cluster.ports(), &writer.stop());
    assert_eq!(keys_at(&cluster, 2), KEYS);
    assert!(!source.log().contains("is restarting"), "{}", source.log());
}

#[test]
fn a_target_that_persists_by_snapshots_saves_the_keys_that_it_has_imported() {
    let cluster = Cluster::create(3, 0, &["--follow-config-file", "yes", "--save", "3600 1"]);
    let target = &cluster.nodes[2];
    assert_eq!(cluster.nodes[0].ask("SET b 1"), "OK");
    assert_eq!(reported(target, "rdb_saves"), 0);
    start_migration(&cluster, 0, 2);
    wait_job(&cluster, 0);
    until("the target has saved", || (reported(target, "rdb_saves") == 1).then_some(()));
    assert_eq!((keys_at(&cluster, 2), reported(target, "rdb_changes_since_last_save")), (1, 0));
}

#[test]
fn a_stream_is_resumed_behind_what_has_run_and_not_at_all_behind_half_a_feed() {
    let cluster = Cluster::create(3, 0, &[]);
    let (source, job) = (cluster.nodes[0].id(), "a".repeat(40));
    let [mut first, mut second, mut third] = [(); 3].map(|()| cluster.nodes[2].open());
    let (resume, feed) = (format!("HOLDFAST RESUME {job}"), "*2\r\n$4\r\nINCR\r\n$1\r\nb\r\n");
    assert!(first.text(&resume).starts_with("-ERR no such"));
    assert_eq!(first.text(&format!("HOLDFAST TAKEIN {source} 0 4000 JOB {job}")), "OK");
    first.request(&["HOLDFAST", "FEED", feed]).unwrap();
    assert_eq!(second.text(&resume), format!("1-{:08x}", crc32c::crc32c(feed.as_bytes())));
    assert!(first.request(&["HOLDFAST", "FEED", feed]).is_err(), "the former link has ended");
    second.request(&["HOLDFAST", "FEED", &format!("{feed}*1")]).unwrap();
    assert!(third.text(&resume).starts_with("-ERR no such"));
}

#[test]
fn a_target_throttles_its_source_only_while_clients_need_the_time() {
    let cluster = Cluster::create(3, 0, &[]);
    let (source, target) = (cluster.nodes[0].id(), &cluster.nodes[2]);
    let (mut link, mut client) = (target.open(), target.open());
    assert_eq!(link.text(&format!("HOLDFAST TAKEIN {source} 0 4000 JOB {}", "a".repeat(40))), "OK");
    let stream = "*2\r\n$4\r\nINCR\r\n$1\r\nb\r\n".repeat(500);
    let mut feed = || text(&link.request(&["HOLDFAST", "FEED", &stream]).unwrap());
    until("its link is no client to it", || (0..20).all(|_| feed() == "OK").then_some(()));
    until("it has noticed its client", || {
        client.request(&["EVAL", "for i = 1, 1e6 do end", "0"]).unwrap();
        (0..50).any(|_| feed() == "GENTLY").then_some(())
    });
    until("the client has fallen silent", || (feed() == "OK").then_some(()));
}

#[test]
fn a_stream_that_was_abandoned_is_not_resumed() {
    let cluster = Cluster::create(3, 0, &[]);
    let (source, job) = (cluster.nodes[0].id(), "a".repeat(40));
    let mut link = cluster.nodes[2].open();
    assert!(link.text("HOLDFAST ABANDON").starts_with("-ERR no slot import"));
    assert_eq!(link.text(&format!("HOLDFAST TAKEIN {source} 0 4000 JOB {job}")), "OK");
    assert_eq!(link.text("HOLDFAST ABANDON"), "OK");
    assert!(cluster.nodes[2].ask(&format!("HOLDFAST RESUME {job}")).starts_with("-ERR no such"));
}

/// The story: the end of the wait deleted what had come in the classic way meanwhile.
#[test]
fn a_move_that_waits_for_its_source_gives_way_to_a_classic_one() {
    let cluster = Cluster::create(3, 0, &[]);
    let (source, target) = (&cluster.nodes[0], &cluster.nodes[2]);
    assert_eq!(source.ask("SET b 1"), "OK");
    let take_in = format!("HOLDFAST TAKEIN {} 0 4000 JOB {}", source.id(), "a".repeat(40));
    assert_eq!(target.ask(&take_in), "OK");
    assert_eq!(target.ask(&format!("CLUSTER SETSLOT 3300 IMPORTING {}", source.id())), "OK");
    assert_eq!(source.ask(&format!("MIGRATE 127.0.0.1 {} b 0 5000", target.port)), "OK");
    assert_eq!(target.ask(&format!("CLUSTER SETSLOT 3300 NODE {}", target.id())), "OK");
    let has_ended = || target.state().migrations.iter().all(|job| job.state == "failed");
    until("the move has ended", || has_ended().then_some(()));
    assert_eq!(target.ask("GET b"), "1");
}

/// The slots have moved to the last node, and deleting them would take the first one hours.
fn left_behind() -> Cluster {
    let cluster = filled("0");
    let source = &cluster.nodes[0];
    assert_eq!(source.ask("DEBUG MIGRATION-HOLD 1"), "OK");
    start_migration(&cluster, 0, 2);
    until("all is sent", || source.log().contains("all keys sent").then_some(()));
    assert_eq!(source.ask("CONFIG SET holdfast-migration-rate 1"), "OK");
    assert_eq!(source.ask("DEBUG MIGRATION-HOLD 0"), "OK");
    let has_begun = || reported(source, "rdb_changes_since_last_save") > KEYS;
    until("the slots have left, and their first keys", || has_begun().then_some(()));
    assert!(source.ask("GET b").starts_with("-MOVED"));
    cluster
}

#[test]
fn keys_that_have_left_make_room_at_once_when_memory_is_short() {
    let cluster = left_behind();
    let source = &cluster.nodes[0];
    let limit = reported(source, "used_memory") - KEYS * 500;
    assert_eq!(source.ask(&format!("CONFIG SET maxmemory {limit}")), "OK");
    assert_eq!(source.ask("SET bar 1"), "OK");
    assert_eq!(job_state(&cluster, 0).0, "running", "the others keep to the rate");
}

#[test]
fn slots_that_come_back_do_not_wait_for_the_rate() {
    let cluster = left_behind();
    start_migration(&cluster, 2, 0);
    wait_job(&cluster, 2);
    assert_eq!(keys_at(&cluster, 0), KEYS);
}

#[test]
fn a_slow_job_does_not_move_slots_again_that_have_come_back() {
    let cluster = filled("0");
    let source = &cluster.nodes[0];
    let before = source.state().slots;
    assert_eq!(source.ask("DEBUG MIGRATION-HOLD 5"), "OK");
    start_migration(&cluster, 0, 2);
    until("the keys have left", || (keys_at(&cluster, 0) == 0).then_some(()));
    start_migration(&cluster, 2, 0);
    wait_job(&cluster, 2);
    until("it serves them", || (source.ask("STRLEN {b}0") == "1000").then_some(()));
    assert_eq!(source.ask("DEBUG MIGRATION-HOLD 0"), "OK");
    let has_ended = || source.state().migrations.iter().all(|job| job.state == "success");
    until("the first job ends", || has_ended().then_some(()));
    assert_eq!((source.state().slots, keys_at(&cluster, 0)), (before, KEYS));
}

#[test]
fn a_source_takes_no_write_after_the_handoff_while_its_bus_thread_stalls() {
    let cluster = filled("0");
    let writer = write_lists(PLAIN, &cluster.ports(), LISTS);
    assert_eq!(cluster.nodes[0].ask("DEBUG MIGRATION-HOLD 6"), "OK");
    writer.go_on();
    start_migration(&cluster, 0, 2);
    wait_job(&cluster, 0);
    writer.go_on();
    check(&cluster.ports(), &writer.stop());
}

/// The story: each command that read a value which the walk had not reached sent all of it again.
#[test]
fn a_value_that_is_read_again_and_again_goes_ahead_once() {
    let cluster = filled("1");
    let mut source = cluster.nodes[0].open();
    assert_eq!(source.text("SETRANGE a0 999999 x"), "1000000");
    // The walk goes by slots, and at this rate does not get past the first that has keys.
    assert!((3301..4000).contains(&key_slot(b"a0").0));
    start_migration(&cluster, 0, 2);
    until("the walk has begun", || (job_state(&cluster, 0).1 > 0).then_some(()));
    for _ in 0..50 {
        assert_eq!(source.text("BITOP AND {a0}:copy a0"), "1000000");
    }
    assert_eq!(source.text("CONFIG SET holdfast-migration-rate 0"), "OK");
    wait_job(&cluster, 0);
    let moved = cluster.nodes[0].state().migrations[0].bytes_moved;
    assert!(moved < 10_000_000, "{moved} bytes");
    assert_eq!(cluster.nodes[2].ask("GETRANGE {a0}:copy -1 -1"), "x");
}

#[test]
fn the_deletion_of_moved_keys_waits_for_a_backup_that_has_not_read_them() {
    let cluster =
        Cluster::create(2, 0, &["--rdbcompression", "no", "--enable-debug-command", "yes"]);
    let source = &cluster.nodes[0];
    assert_eq!(source.ask("DEBUG POPULATE 25000 {b} 4000"), "OK");
    let mut backup = source.open();
    backup.text("REPLCONF holdfast-observer 1 rdb-only 1 capa eof");
    assert!(backup.text("PSYNC ? -1").starts_with("FULLRESYNC"));
    start_migration(&cluster, 0, 1);
    until("the deletion begins", || (source.state().keys < 24_000).then_some(()));
    let is_kept = || source.state().keys > 0 && !source.log().contains("snapshot was aborted");
    source.assert_for(std::time::Duration::from_secs(1), "the backup goes on", is_kept);
    let left = source.state().keys;
    until("a few keys still go", || (source.state().keys < left).then_some(()));
    drop(backup);
    wait_job(&cluster, 0);
}
