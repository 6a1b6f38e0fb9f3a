//! A cluster node's AOF is disabled and later enabled again, so its old files are stale. Also
//! covers the first snapshot of a node without an AOF.

use super::data_marker::one_node;
use super::first_base::synchronise;
use super::servers::{Server, until};

/// As the operator's nodes with snapshots, none of whose save points a test reaches.
const SAVES_RARELY: &[&str] = &["--follow-config-file", "yes", "--save", "3600 1"];

/// A node whose file has `k` as `old`, and that keeps none any more.
fn switched_off(root: &std::path::Path) -> Server {
    let server = one_node(root, &["--appendonly", "yes"]);
    assert_eq!(server.ask("SET k old"), "OK");
    assert_eq!(server.ask("CONFIG SET appendonly no"), "OK");
    // INFO tells its size as long as it is written.
    until("the file is closed", || server.info("aof_current_size").is_empty().then_some(()));
    server
}

/// An orderly end, so that nothing is lost but by the switch; the next start keeps a file again.
fn next_incarnation(server: &mut Server) {
    server.terminate();
    server.restart();
}

/// The story: the old file was found again, and everybody else got it in the place of newer data.
#[test]
fn a_file_that_misses_a_write_is_not_found_by_the_next_start() {
    let root = tempfile::tempdir().unwrap();
    let mut server = switched_off(root.path());
    assert_eq!(server.ask("SET k new"), "OK");
    next_incarnation(&mut server);
    until("it refuses", || server.ask("GET k").starts_with("-CLUSTERDOWN").then_some(()));
}

#[test]
fn a_file_that_misses_nothing_is_found_by_the_next_start() {
    let root = tempfile::tempdir().unwrap();
    let mut server = switched_off(root.path());
    next_incarnation(&mut server);
    until("it serves", || (server.ask("GET k") == "old").then_some(()));
}

/// As an operator switches it: by a new process. That one served a snapshot from before the file,
/// or had no data at all.
#[test]
fn a_file_that_is_switched_off_by_a_restart_still_counts_until_it_misses_a_write() {
    let root = tempfile::tempdir().unwrap();
    let mut server = one_node(root.path(), &["--appendonly", "yes"]);
    for (value, then) in [("oldest", "SAVE"), ("old", "PING")] {
        assert_eq!(server.ask(&format!("SET k {value}")), "OK");
        server.ask(then);
    }
    let with = |server: &mut Server, value: &str| {
        server.add_args(&["--appendonly", value]);
        next_incarnation(server);
    };
    for value in ["no", "no", "yes", "no"] {
        with(&mut server, value);
        until("it serves", || (server.ask("GET k") == "old").then_some(()));
    }
    assert_eq!(server.ask("SET k new"), "OK");
    for value in ["no", "yes"] {
        with(&mut server, value);
        until("it refuses", || server.ask("GET k").starts_with("-CLUSTERDOWN").then_some(()));
    }
}

/// The story: the mark that hides an old file from a start hid the newer snapshot beside it, too.
#[test]
fn a_snapshot_that_is_newer_than_the_file_is_what_the_next_start_begins_with() {
    let root = tempfile::tempdir().unwrap();
    let mut server = switched_off(root.path());
    assert_eq!(server.ask("SET k new"), "OK");
    assert_eq!(server.ask("SAVE"), "OK");
    next_incarnation(&mut server);
    until("it serves", || (server.ask("GET k") == "new").then_some(()));
    assert_eq!(server.ask("SET k newest"), "OK");
    next_incarnation(&mut server);
    until("it serves", || (server.ask("GET k") == "newest").then_some(()));
}

/// The story: until the first save point, up to an hour later, a crash left nothing at all.
#[test]
fn a_node_that_follows_its_file_saves_at_once_when_snapshots_take_over() {
    let root = tempfile::tempdir().unwrap();
    let mut server = one_node(root.path(), &["--appendonly", "yes", "--follow-config-file", "yes"]);
    assert_eq!(server.ask("SET k old"), "OK");
    let switch = ["CONFIG", "SET", "appendonly", "no", "save", "3600 1"];
    assert_eq!(server.try_ask(&switch).unwrap(), "OK");
    until("it has saved", || (server.info("rdb_changes_since_last_save") == "0").then_some(()));
    assert_eq!(server.ask("SET other 1"), "OK");
    server.kill();
    server.add_args(&["--appendonly", "no"]);
    server.restart();
    until("it serves", || (server.ask("GET k") == "old").then_some(()));
}

/// The story: an update is faster than a mounted file, so it is mostly a new process that switches.
#[test]
fn it_saves_at_once_when_it_starts_from_a_file_that_it_shall_not_keep() {
    let root = tempfile::tempdir().unwrap();
    let mut server = one_node(root.path(), &["--appendonly", "yes", "--follow-config-file", "yes"]);
    assert_eq!(server.ask("SET k old"), "OK");
    server.add_args(&["--appendonly", "no", "--save", "3600 1"]);
    next_incarnation(&mut server);
    until("it has saved", || (server.info("rdb_saves") == "1").then_some(()));
    until("it serves", || (server.ask("SET other 1") == "OK").then_some(()));
    server.kill();
    server.restart();
    until("it serves again", || (server.ask("GET k") == "old").then_some(()));
}

/// The story: a full synchronisation is no change, so without writes no save point was reached.
#[test]
fn it_saves_at_once_when_it_has_got_all_its_data_from_another() {
    let root = tempfile::tempdir().unwrap();
    let primary = Server::ours(root.path(), &[]);
    assert_eq!(primary.ask("SET k sent"), "OK");
    let mut replica = Server::ours(root.path(), SAVES_RARELY);
    synchronise(&replica, &primary);
    until("it has saved", || (replica.info("rdb_saves") == "1").then_some(()));
    replica.kill();
    replica.restart();
    until("it serves", || (replica.ask("GET k") == "sent").then_some(()));
}

/// Every replica begins so. With an empty snapshot it would not be lame after its next crash.
#[test]
fn a_synchronisation_without_keys_is_saved_only_where_an_older_snapshot_lies() {
    let root = tempfile::tempdir().unwrap();
    let primary = Server::ours(root.path(), &[]);
    let [new, used] = [false, true].map(|has_saved| {
        let replica = Server::ours(root.path(), SAVES_RARELY);
        if has_saved {
            assert_eq!([replica.ask("SET k old"), replica.ask("SAVE")], ["OK", "OK"]);
        }
        synchronise(&replica, &primary);
        replica
    });
    until("the later one has saved", || (used.info("rdb_saves") == "2").then_some(()));
    assert_eq!([new.info("rdb_bgsave_in_progress"), new.info("rdb_saves")], ["0", "0"]);
}

/// A snapshot that was begun before the switch is older than the file, though it comes later.
#[test]
fn a_snapshot_that_is_older_than_the_file_takes_nothing_from_it() {
    let root = tempfile::tempdir().unwrap();
    let mut server = one_node(root.path(), &["--appendonly", "yes"]);
    assert_eq!(server.ask("SET k oldest"), "OK");
    assert_eq!(server.ask("CONFIG SET rdb-key-save-delay 1000000"), "OK");
    assert_eq!(server.ask("BGSAVE"), "Background saving started");
    assert_eq!(server.ask("SET k old"), "OK");
    assert_eq!(server.ask("CONFIG SET appendonly no"), "OK");
    until("the file is closed", || server.info("aof_current_size").is_empty().then_some(()));
    until("it is saved", || (server.info("rdb_saves") == "1").then_some(()));
    next_incarnation(&mut server);
    until("it serves", || (server.ask("GET k") == "old").then_some(()));
}
