//! RDB snapshots: written while serving, and read by Holdfast and Redis.

use std::process::Command;

use holdfast_testkit::programs;

use super::check::check;
use super::servers::{Server, Start, content, fill, until};

fn dump(server: &Server) -> std::path::PathBuf {
    server.dir.join("dump.rdb")
}

/// Asserts that a server's snapshot file is valid.
type Check = fn(&Server);

fn our_check(server: &Server) {
    let (is_valid, said) = check(&["check-rdb"], &dump(server));
    assert!(is_valid, "{said}");
}

fn redis_check(server: &Server) {
    let output =
        Command::new(programs::redis("redis-check-rdb")).arg(dump(server)).output().unwrap();
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success() && said.contains("RDB looks OK"), "{said}");
}

#[test]
fn what_save_wrote_is_loaded_by_us() {
    exchange_snapshots(Server::ours, our_check);
}

#[test]
#[ignore = "needs Redis 7.0"]
fn what_save_wrote_is_loaded_by_us_and_by_a_stock_server_and_back() {
    exchange_snapshots(Server::stock, redis_check);
}

fn exchange_snapshots(start_other: Start, assert_checked: Check) {
    let root = tempfile::tempdir().unwrap();
    let mut ours = Server::ours(root.path(), &[]);
    fill(&ours, 0, 1000);
    assert_eq!(ours.ask("COPY string:1 other DB 1"), "1");
    ours.connect().call(&["SET", "long", &"abc".repeat(100_000)]).unwrap();
    let before = content(&ours, 2);
    assert_eq!(ours.ask("SAVE"), "OK");
    assert_checked(&ours);
    ours.kill();
    ours.restart();
    assert_eq!(content(&ours, 2), before);

    let mut other = start_other(root.path(), &[]);
    other.kill();
    std::fs::copy(dump(&ours), dump(&other)).unwrap();
    other.restart();
    assert_eq!(content(&other, 2), before);
    fill(&other, 1000, 1100);
    assert_eq!(other.ask("SAVE"), "OK");
    let after = content(&other, 2);
    ours.kill();
    std::fs::copy(dump(&other), dump(&ours)).unwrap();
    ours.restart();
    assert_eq!(content(&ours, 2), after);
}

#[test]
fn bgsave_holds_the_moment_of_its_begin_although_writes_go_on() {
    save_under_writes(our_check);
}

#[test]
#[ignore = "needs redis-check-rdb"]
fn redis_accepts_a_snapshot_taken_under_writes() {
    save_under_writes(redis_check);
}

fn save_under_writes(assert_checked: Check) {
    let root = tempfile::tempdir().unwrap();
    let mut server = Server::ours(root.path(), &[]);
    fill(&server, 0, 5000);
    let before = content(&server, 2);
    let mut client = server.connect();
    // In one write, so that nothing comes between.
    let mut requests = holdfast_wire::resp::request::encode(&["BGSAVE"]);
    for n in 0..5000 {
        let key = format!("string:{n}");
        requests.extend(holdfast_wire::resp::request::encode(&["SET", &key, "later"]));
        requests.extend(holdfast_wire::resp::request::encode(&["DEL", &format!("number:{n}")]));
    }
    requests.extend(holdfast_wire::resp::request::encode(&["DEL", "list:1", "hash:1"]));
    client.pipeline(&requests, 10_002);
    until("the snapshot is saved", || (server.info("rdb_saves") == "1").then_some(()));
    assert_checked(&server);
    server.kill();
    server.restart();
    assert_eq!(content(&server, 2), before);
}

#[test]
fn a_save_point_saves_by_itself() {
    reach_a_save_point(our_check);
}

#[test]
#[ignore = "needs redis-check-rdb"]
fn redis_accepts_the_snapshot_of_a_save_point() {
    reach_a_save_point(redis_check);
}

fn reach_a_save_point(assert_checked: Check) {
    let root = tempfile::tempdir().unwrap();
    let server = Server::ours(root.path(), &["--save", "1 10"]);
    fill(&server, 0, 10);
    until("it is saved", || dump(&server).exists().then_some(()));
    assert_checked(&server);
}

#[test]
fn a_snapshot_with_what_we_cannot_hold_ends_the_start_with_its_key() {
    let root = tempfile::tempdir().unwrap();
    let mut ours = Server::ours(root.path(), &[]);
    ours.kill();
    // A value of a module.
    std::fs::write(
        dump(&ours),
        b"REDIS0010\xfe\x00\x07\x04tags\x81\xbd\xe7\x2d\xa3\xbb\x1e\xb4\x00",
    )
    .unwrap();
    ours.launch();
    assert_eq!(ours.exit_code(), Some(1));
    let log = ours.log();
    assert!(log.contains("'tags'") && log.contains("value type: module value"), "{log}");
}

#[test]
fn a_flipped_bit_in_the_snapshot_ends_the_start() {
    let root = tempfile::tempdir().unwrap();
    let mut server = Server::ours(root.path(), &[]);
    fill(&server, 0, 100);
    assert_eq!(server.ask("SAVE"), "OK");
    server.kill();
    let mut bytes = std::fs::read(dump(&server)).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(dump(&server), bytes).unwrap();
    server.launch();
    assert_eq!(server.exit_code(), Some(1), "{}", server.log());
}

#[test]
fn writes_are_refused_after_a_snapshot_failed_and_allowed_after_one_succeeds() {
    let root = tempfile::tempdir().unwrap();
    let server = Server::ours(root.path(), &["--save", "3600 1"]);
    server.ask("SET a 1");
    let blocker = dump(&server);
    // A directory of that name cannot be replaced by a file, whoever runs the test.
    std::fs::create_dir(&blocker).unwrap();
    assert!(server.ask("BGSAVE").starts_with("Background"));
    until("the failure is known", || {
        (server.info("rdb_last_bgsave_status") == "err").then_some(())
    });
    assert!(server.ask("SET a 2").starts_with("-MISCONF Redis is configured to save RDB"));
    assert_eq!(server.ask("GET a"), "1");
    std::fs::remove_dir(&blocker).unwrap();
    server.ask("BGSAVE");
    until("writes are allowed again", || (server.ask("SET a 2") == "OK").then_some(()));
}

/// FLUSHALL gives up a running save. Its thread went on for a moment with the file that the next
/// save had begun under the same name, and then deleted it.
#[test]
fn a_save_that_was_given_up_leaves_the_next_one_alone() {
    save_after_an_aborted_save(our_check);
}

#[test]
#[ignore = "needs redis-check-rdb"]
fn redis_accepts_the_snapshot_after_an_aborted_save() {
    save_after_an_aborted_save(redis_check);
}

fn save_after_an_aborted_save(assert_checked: Check) {
    let root = tempfile::tempdir().unwrap();
    let server = Server::ours(root.path(), &["--enable-debug-command", "yes"]);
    assert_eq!(server.ask("DEBUG POPULATE 2000"), "OK");
    assert_eq!(server.ask("CONFIG SET rdb-key-save-delay 1000"), "OK");
    assert!(server.ask("BGSAVE").contains("started"));
    assert_eq!(server.ask("FLUSHALL"), "OK");
    assert_eq!(server.ask("DEBUG POPULATE 200 new"), "OK");
    assert!(server.ask("BGSAVE").contains("started"));
    until("it is saved", || (server.info("rdb_bgsave_in_progress") == "0").then_some(()));
    assert_eq!(server.info("rdb_last_bgsave_status"), "ok", "{}", server.log());
    assert_eq!(server.info("rdb_changes_since_last_save"), "0");
    assert_checked(&server);
    assert_eq!(server.ask("DEBUG RELOAD NOSAVE"), "OK");
    assert_eq!(server.ask("DBSIZE"), "200");
}

#[test]
fn keys_whose_time_was_over_are_not_loaded_and_counted() {
    let root = tempfile::tempdir().unwrap();
    let mut server = Server::ours(root.path(), &["--enable-debug-command", "yes"]);
    assert_eq!(server.ask("DEBUG SET-ACTIVE-EXPIRE 0"), "OK");
    assert_eq!(server.ask("SET stays 1"), "OK");
    assert_eq!(server.ask("SET goes 1 PX 1"), "OK");
    until("its time is over", || (server.ask("EXISTS goes stays") == "1").then_some(()));
    assert_eq!(server.ask("SET gone 1 PX 200"), "OK");
    assert_eq!(server.ask("SAVE"), "OK");
    server.kill();
    std::thread::sleep(std::time::Duration::from_millis(250));
    server.restart();
    assert_eq!(server.info("rdb_last_load_keys_expired"), "1");
    assert_eq!(server.info("rdb_last_load_keys_loaded"), "1");
}

/// The story: hot keys were evicted as readily as cold ones after each restart and each failover.
#[test]
fn how_often_keys_are_used_outlives_a_restart_and_reaches_replicas() {
    carry_access_frequencies(Server::ours);
}

#[test]
#[ignore = "needs Redis 7.0"]
fn how_often_keys_are_used_outlives_a_restart_and_reaches_replicas_and_stock_servers() {
    carry_access_frequencies(Server::stock);
}

fn carry_access_frequencies(start_other: Start) {
    const COUNTS: &[&str] =
        &["--maxmemory-policy", "allkeys-lfu", "--lfu-log-factor", "0", "--lfu-decay-time", "0"];
    let root = tempfile::tempdir().unwrap();
    let mut ours = Server::ours(root.path(), COUNTS);
    ours.ask("MSET hot h cold c");
    let gets = holdfast_wire::resp::request::encode(&["GET", "hot"]).repeat(100);
    ours.connect().pipeline(&gets, 100);
    assert_eq!(ours.ask("SAVE"), "OK");
    let used = |server: &Server| (server.ask("OBJECT FREQ hot"), server.ask("OBJECT FREQ cold"));
    let before = used(&ours);
    assert_eq!(before, ("105".to_owned(), "5".to_owned()));
    ours.kill();
    ours.restart();
    assert_eq!(used(&ours), before);

    let replica = Server::ours(root.path(), COUNTS);
    replica.ask(&format!("REPLICAOF 127.0.0.1 {}", ours.port));
    until("the replica has the data", || (replica.ask("DBSIZE") == "2").then_some(()));
    assert_eq!(used(&replica), before);

    let mut other = start_other(root.path(), COUNTS);
    other.kill();
    std::fs::copy(dump(&ours), dump(&other)).unwrap();
    other.restart();
    assert_eq!(used(&other), before);
}

#[test]
fn a_snapshot_reports_how_far_it_is_and_is_given_up_when_a_client_says_so() {
    let root = tempfile::tempdir().unwrap();
    let server = Server::ours(root.path(), &["--rdb-key-save-delay", "100000"]);
    fill(&server, 0, 1000);
    assert!(server.ask("BGSAVE CANCEL").contains("not in progress"));
    assert_eq!(server.ask("BGSAVE"), "Background saving started");
    assert_eq!(server.info("current_save_keys_total"), server.ask("DBSIZE"));
    until("keys are on their way", || {
        (server.info("current_save_keys_processed") != "0").then_some(())
    });
    assert_ne!(server.info("current_fork_perc"), "0.00");
    assert_eq!(server.ask("BGSAVE CANCEL"), "Background saving cancelled");
    assert_eq!(server.info("rdb_bgsave_in_progress"), "0");
    assert_eq!(server.info("rdb_last_bgsave_status"), "ok");
    assert_eq!(server.info("current_save_keys_total"), "0");
    assert_eq!(server.ask("CONFIG SET rdb-key-save-delay 0"), "OK");
    until("nothing is left of the file", || {
        let mut names =
            std::fs::read_dir(&server.dir).unwrap().map(|file| file.unwrap().file_name());
        (!names.any(|name| name.to_string_lossy().contains("dump"))).then_some(())
    });
}

#[test]
fn a_newer_snapshot_with_search_indexes_loads_with_a_warning() {
    let root = tempfile::tempdir().unwrap();
    let mut server = Server::ours(root.path(), &[]);
    server.kill();
    let indexes = b"\xf7\x81\x7e\xdf\xe2\x9d\xd7\xb1\xd0\x02\x02\x01\x05\x03idx\x00";
    let hash = b"\xf2\x00\x01\x01f\xfe\x00\x20\x01k\x00\x01v";
    let file = [&b"REDIS0015"[..], indexes, hash, b"\xff", &[0; 8]].concat();
    std::fs::write(server.dir.join("dump.rdb"), file).unwrap();
    server.restart();
    until("it has loaded", || (server.ask("HGETALL k") == "[f, v]").then_some(()));
    assert!(server.log().contains("skipped the search indexes"), "{}", server.log());
}

#[test]
fn the_file_of_a_last_save_that_was_killed_is_removed_by_the_next_container() {
    let root = tempfile::tempdir().unwrap();
    let mut server = Server::ours(root.path(), &[]);
    let dir = server.dir.clone();
    let script = r#"echo part >"$0/temp-$$.rdb" && exec "$@""#;
    server.spawn(&["sh", "-c", script, dir.to_str().unwrap()]).unwrap();
    server.wait_ready();
    assert!(!dir.join(format!("temp-{}.rdb", server.pid().unwrap())).exists());
}
