//! A restarted node resumes replication from its files. It needs no full sync, and never resumes at
//! a wrong offset.

use std::io::{BufRead, BufReader};
use std::process::Command;

use holdfast_testkit::{field, programs};

use super::servers::{Server, content, fill, until, wait_equal};

const FILE: &[&str] = &["--appendonly", "yes", "--appendfsync", "always"];

fn pair(root: &std::path::Path) -> (Server, Server) {
    let primary = Server::ours(root, FILE);
    let mut replica = Server::ours(root, FILE);
    fill(&primary, 0, 100);
    replica.add_args(&["--replicaof", &format!("127.0.0.1 {}", primary.port)]);
    replica.terminate();
    replica.restart();
    wait_up(&replica);
    wait_equal(&primary, &replica);
    until("the replica's file is whole", || {
        (replica.info("aof_rewrite_in_progress") == "0" && replica.info("aof_rewrites") != "0")
            .then_some(())
    });
    (primary, replica)
}

fn wait_up(replica: &Server) {
    until("the link is up", || (replica.info("master_link_status") == "up").then_some(()));
}

#[test]
fn a_replica_that_comes_back_gets_only_what_it_missed() {
    let root = tempfile::tempdir().unwrap();
    let (primary, mut replica) = pair(root.path());
    primary.ask("COPY number:3 there DB 1");
    for orderly in [true, false] {
        wait_equal(&primary, &replica);
        assert_eq!(primary.ask("CONFIG RESETSTAT"), "OK");
        if orderly {
            replica.terminate();
        } else {
            replica.kill();
        }
        fill(&primary, 100, 200);
        replica.restart();
        wait_up(&replica);
        wait_equal(&primary, &replica);
        assert_eq!(primary.info("sync_full"), "0", "{}", replica.log());
        assert_eq!(primary.info("sync_partial_ok"), "1");
    }
}

#[test]
fn a_primary_that_stopped_in_an_orderly_way_goes_on_under_its_id() {
    let root = tempfile::tempdir().unwrap();
    let (mut primary, replica) = pair(root.path());
    let id = primary.info("master_replid");
    primary.terminate();
    primary.restart();
    assert_eq!(primary.info("master_replid"), id);
    wait_up(&replica);
    fill(&primary, 100, 150);
    wait_equal(&primary, &replica);
    assert_eq!(primary.info("sync_full"), "0");
    // The next end is not orderly, and replicas may have seen more of this life than the file.
    primary.kill();
    primary.restart();
    assert_ne!(primary.info("master_replid"), id);
    assert_eq!(primary.info("master_replid2"), id);
}

#[test]
fn replicas_that_missed_something_get_it_from_the_log_that_the_file_kept() {
    let root = tempfile::tempdir().unwrap();
    let (mut primary, mut replica) = pair(root.path());
    replica.terminate();
    fill(&primary, 100, 200);
    primary.terminate();
    primary.restart();
    replica.restart();
    wait_up(&replica);
    wait_equal(&primary, &replica);
    assert_eq!(primary.info("sync_full"), "0");
}

#[test]
fn a_replica_that_missed_more_than_memory_keeps_gets_it_from_the_file() {
    let root = tempfile::tempdir().unwrap();
    let (primary, mut replica) = pair(root.path());
    assert_eq!(primary.ask("CONFIG SET repl-backlog-size 20000"), "OK");
    assert_eq!(primary.ask("CONFIG RESETSTAT"), "OK");
    replica.terminate();
    fill(&primary, 100, 2000);
    assert_eq!(primary.ask("COPY number:3 there DB 1"), "1");
    replica.restart();
    // Some of it is written while the replica reads the rest.
    fill(&primary, 2000, 2500);
    wait_up(&replica);
    wait_equal(&primary, &replica);
    assert_eq!(primary.info("sync_full"), "0", "{}", primary.log());
    assert_eq!(primary.info("sync_partial_ok"), "1");
}

#[test]
fn the_end_of_a_long_file_is_found_at_once_or_else_with_keepalives() {
    let root = tempfile::tempdir().unwrap();
    let options = "--appendonly yes --auto-aof-rewrite-percentage 0 --repl-backlog-size 20000";
    let mut primary = Server::ours(root.path(), &options.split(' ').collect::<Vec<_>>());
    let write = |server: &Server, count| {
        let (mut client, value) = (server.connect(), "x".repeat(1 << 20));
        (0..count).for_each(|_| assert_eq!(client.call(&["SET", "key", &value]).unwrap(), "OK"));
        server.info("master_repl_offset").parse::<u64>().unwrap() + 1
    };
    let (middle, id) = (write(&primary, 40), primary.info("master_replid"));
    write(&primary, 2);
    // The number of keepalives before the stream, and the megabytes that the server has read.
    let resume = |server: &Server, offset: u64| {
        let read_mb = || {
            let io = std::fs::read_to_string(format!("/proc/{}/io", server.pid().unwrap()));
            field(&io.unwrap(), "rchar").parse::<u64>().unwrap() >> 20
        };
        let (before, mut link) = (read_mb(), server.connect());
        link.send(&["PSYNC", &id, &offset.to_string()]).unwrap();
        let mut lines = BufReader::new(link.socket()).lines().map(Result::unwrap).peekable();
        let keepalives = std::iter::from_fn(|| lines.next_if(String::is_empty)).count();
        let start: Vec<_> = lines.take(4).collect();
        assert_eq!(start, ["+CONTINUE", "*3", "$3", "SET"]);
        (keepalives, read_mb() - before)
    };
    let (keepalives, read_mb) = resume(&primary, middle);
    assert!(keepalives == 0 && read_mb < 10, "{keepalives} keepalives, {read_mb} MB");
    primary.terminate();
    primary.restart();
    assert!(resume(&primary, middle).0 >= 4);
    write(&primary, 1);
    let later = write(&primary, 1);
    write(&primary, 2);
    assert!(resume(&primary, later).1 < 10);
}

/// A rewrite leaves an empty increment: the file has nothing of what was written before it.
#[test]
fn a_replica_that_missed_what_a_rewrite_has_replaced_gets_everything_again() {
    let root = tempfile::tempdir().unwrap();
    let (primary, mut replica) = pair(root.path());
    assert_eq!(primary.ask("CONFIG SET repl-backlog-size 20000"), "OK");
    assert_eq!(primary.ask("CONFIG RESETSTAT"), "OK");
    replica.terminate();
    fill(&primary, 100, 500);
    assert!(primary.ask("BGREWRITEAOF").starts_with("Background"));
    until("the rewrite is done", || (primary.info("aof_rewrites") != "0").then_some(()));
    replica.restart();
    wait_equal(&primary, &replica);
    assert_eq!(
        (primary.info("sync_full"), primary.info("sync_partial_ok")),
        ("1".into(), "0".into())
    );
}

#[test]
fn a_replica_that_does_not_read_for_a_while_takes_no_memory_and_no_full_synchronisation() {
    let root = tempfile::tempdir().unwrap();
    let (primary, replica) = pair(root.path());
    let limit = ["CONFIG", "SET", "client-output-buffer-limit", "replica 20mb 0 0"];
    assert_eq!(primary.connect().call(&limit).unwrap(), "OK");
    assert_eq!(primary.ask("CONFIG SET appendfsync everysec"), "OK");
    assert_eq!(primary.ask("CONFIG RESETSTAT"), "OK");
    replica.signal("STOP");
    let value = "x".repeat(200_000);
    let mut client = primary.connect();
    for n in 0..300 {
        assert_eq!(client.call(&["SET", &format!("large:{}", n % 20), &value]).unwrap(), "OK");
    }
    assert_eq!(primary.info("connected_slaves"), "1", "{}", primary.log());
    replica.signal("CONT");
    wait_equal(&primary, &replica);
    assert_eq!(
        (primary.info("sync_full"), primary.info("sync_partial_ok")),
        ("0".into(), "0".into())
    );
}

/// What the replica has and the primary's file has not was never durable at the primary. To go on
/// from there would leave both with different data for ever.
#[test]
fn a_replica_that_is_ahead_of_a_crashed_primary_is_never_continued() {
    let root = tempfile::tempdir().unwrap();
    let (mut primary, replica) = pair(root.path());
    fill(&primary, 100, 200);
    wait_equal(&primary, &replica);
    primary.kill();
    // The crash of a machine takes what was not synced.
    let path = primary.dir.join("appendonlydir/appendonly.aof.1.incr.aof");
    let file = std::fs::File::options().write(true).open(&path).unwrap();
    file.set_len(file.metadata().unwrap().len() - 100).unwrap();
    primary.restart();
    fill(&primary, 300, 400);
    wait_up(&replica);
    wait_equal(&primary, &replica);
    assert_eq!(primary.info("sync_full"), "1", "it had to get everything anew");
    assert_eq!(primary.info("sync_partial_ok"), "0");
}

#[test]
#[ignore = "needs redis-check-aof"]
fn redis_own_check_accepts_the_file_with_its_lines() {
    let root = tempfile::tempdir().unwrap();
    let mut server = Server::ours(root.path(), FILE);
    fill(&server, 0, 50);
    let mut client = server.connect();
    for args in ["SELECT 1", "MULTI", "INCR a", "RPUSH l 1 2", "EXEC"] {
        client.call(&args.split(' ').collect::<Vec<_>>()).unwrap();
    }
    let before = content(&server, 2);
    server.terminate();
    let manifest = server.dir.join("appendonlydir/appendonly.aof.manifest");
    let output = Command::new(programs::redis("redis-check-aof")).arg(&manifest).output().unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && said.contains("All AOF files and manifest are valid"));
    server.restart();
    assert_eq!(content(&server, 2), before);
}

/// The story: the start left such keys out and told nobody. Replicas kept them for ever.
#[test]
fn replicas_hear_of_keys_whose_time_ended_while_their_primary_was_away() {
    let root = tempfile::tempdir().unwrap();
    let mut primary =
        Server::ours(root.path(), &["--save", "3600 1", "--enable-debug-command", "yes"]);
    let replica = Server::ours(root.path(), &[]);
    assert!(replica.ask(&format!("REPLICAOF 127.0.0.1 {}", primary.port)).starts_with("OK"));
    until("the link is up", || (replica.info("master_link_status") == "up").then_some(()));
    for command in ["DEBUG SET-ACTIVE-EXPIRE 0", "SET stays 1", "SET goes 1 PX 5"] {
        assert_eq!(primary.ask(command), "OK");
    }
    until("both have come", || (replica.ask("DBSIZE") == "2").then_some(()));
    until("its time is over", || (replica.ask("EXISTS goes") == "0").then_some(()));
    primary.terminate();
    primary.restart();
    until("it has gone", || (replica.ask("DBSIZE") == "1").then_some(()));
    assert_eq!(primary.info("sync_full"), "0");
}
