//! The append-only file: what was acknowledged is there after a crash.

use std::io::Write;

use super::servers::{Server, Start, content, fill, until};

const ALWAYS: &[&str] = &["--appendonly", "yes", "--appendfsync", "always"];

fn increment(server: &Server, seq: u32) -> std::path::PathBuf {
    server.dir.join(format!("appendonlydir/appendonly.aof.{seq}.incr.aof"))
}

#[test]
fn every_acknowledged_write_is_there_after_kill_9() {
    let root = tempfile::tempdir().unwrap();
    let mut server = Server::ours(root.path(), ALWAYS);
    for round in 0..3 {
        fill(&server, round * 200, round * 200 + 200);
        server.ask(&format!("SET last {round}"));
        let before = content(&server, 2);
        server.kill();
        server.restart();
        assert_eq!(content(&server, 2), before);
    }
}

#[test]
fn databases_transactions_and_relative_expiries_come_back_as_they_were() {
    let root = tempfile::tempdir().unwrap();
    let mut server = Server::ours(root.path(), ALWAYS);
    let mut client = server.connect();
    for args in [
        "SELECT 1",
        "SET there x EX 1000",
        "MULTI",
        "INCR a",
        "RPUSH l 1 2 3",
        "EXEC",
        "SELECT 0",
        "SET here y PX 100000",
        "SET gone z PX 1",
        "LPOP nothing",
        "COPY here copy DB 1",
    ] {
        let args: Vec<&str> = args.split(' ').collect();
        let reply = client.call(&args).unwrap();
        assert!(!reply.starts_with('-'), "{args:?}: {reply}");
    }
    until("the short one is over", || (server.ask("EXISTS gone") == "0").then_some(()));
    let before = content(&server, 2);
    server.kill();
    server.restart();
    assert_eq!(content(&server, 2), before);
}

#[test]
fn a_torn_tail_is_cut_and_said_and_writing_goes_on_behind_it() {
    let root = tempfile::tempdir().unwrap();
    let mut server = Server::ours(root.path(), ALWAYS);
    server.ask("SET a 1");
    server.kill();
    let mut file = std::fs::File::options().append(true).open(increment(&server, 1)).unwrap();
    file.write_all(b"*3\r\n$3\r\nSET\r\n$1\r\nb\r\n$10\r\nhal").unwrap();
    server.restart();
    assert_eq!(server.ask("GET a"), "1");
    assert_eq!(server.ask("EXISTS b"), "0");
    assert!(server.log().contains("truncating it at offset"), "{}", server.log());
    server.ask("SET c 3");
    server.kill();
    server.restart();
    assert_eq!(server.ask("MGET a c"), "[1, 3]");
}

#[test]
fn damage_in_the_middle_ends_the_start_with_its_offset() {
    let root = tempfile::tempdir().unwrap();
    let mut server = Server::ours(root.path(), ALWAYS);
    for n in 0..20 {
        server.ask(&format!("SET key{n} value"));
    }
    server.kill();
    let path = increment(&server, 1);
    let mut bytes = std::fs::read(&path).unwrap();
    // The header of an argument in the middle.
    let at = (bytes.len() / 2..bytes.len()).find(|at| bytes[*at] == b'$').unwrap();
    bytes[at] = b'!';
    std::fs::write(&path, bytes).unwrap();
    server.launch();
    assert_eq!(server.exit_code(), Some(1));
    assert!(server.log().contains("Bad file format"), "{}", server.log());
    assert!(server.log().contains("at offset"), "{}", server.log());
}

#[test]
fn a_rewrite_shrinks_the_file_while_writes_go_on_and_loses_none() {
    let root = tempfile::tempdir().unwrap();
    let mut server = Server::ours(root.path(), &["--appendonly", "yes"]);
    fill(&server, 0, 3000);
    for _ in 0..500 {
        server.ask("INCR counter");
    }
    for round in 0..3 {
        assert!(server.ask("BGREWRITEAOF").starts_with("Background"));
        fill(&server, 3000 + round * 200, 3200 + round * 200);
        until("the rewrite is done", || {
            (server.info("aof_rewrites") == (round + 1).to_string()).then_some(())
        });
    }
    assert_eq!(server.info("aof_last_bgrewrite_status"), "ok");
    let names: Vec<String> = std::fs::read_dir(server.dir.join("appendonlydir"))
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    assert_eq!(names.len(), 3, "manifest, base and increment: {names:?}");
    let before = content(&server, 2);
    server.terminate();
    server.restart();
    assert_eq!(content(&server, 2), before);
}

#[test]
fn the_files_load_after_a_failed_rewrite_that_followed_an_entry_without_effect() {
    for blocked in ["appendonly.aof.2.incr.aof", "appendonly.aof.2.base.rdb"] {
        let root = tempfile::tempdir().unwrap();
        let mut server = Server::ours(root.path(), &["--appendonly", "yes"]);
        let replica = Server::ours(root.path(), &[]);
        crate::first_base::synchronise(&replica, &server);
        server.ask("SET before 1");
        // It is in the replication stream, but not in the file.
        server.ask("PUBLISH channel message");
        let obstacle = server.dir.join("appendonlydir").join(blocked);
        std::fs::create_dir(&obstacle).unwrap();
        assert!(server.ask("BGREWRITEAOF").starts_with("Background"));
        until("it fails", || (server.info("aof_last_bgrewrite_status") == "err").then_some(()));
        assert_eq!(server.ask("SET after 1"), "OK");
        server.kill();
        std::fs::remove_dir(&obstacle).unwrap();
        server.restart();
        assert_eq!(server.ask("EXISTS before after"), "2", "{blocked}");
    }
}

#[test]
#[ignore = "needs Redis 7.0"]
fn a_stock_server_loads_our_files_and_we_load_its_files() {
    let root = tempfile::tempdir().unwrap();
    let mut ours = Server::ours(root.path(), ALWAYS);
    fill(&ours, 0, 500);
    ours.ask("BGREWRITEAOF");
    until("the rewrite is done", || (ours.info("aof_rewrites") == "1").then_some(()));
    fill(&ours, 500, 600);
    let before = content(&ours, 2);
    ours.terminate();
    let mut stock = Server::stock(root.path(), &[]);
    stock.terminate();
    let copy = |from: &Server, to: &Server| {
        let target = to.dir.join("appendonlydir");
        drop(std::fs::remove_dir_all(&target));
        std::fs::create_dir_all(&target).unwrap();
        for entry in std::fs::read_dir(from.dir.join("appendonlydir")).unwrap() {
            let entry = entry.unwrap();
            std::fs::copy(entry.path(), target.join(entry.file_name())).unwrap();
        }
    };
    copy(&ours, &stock);
    stock.add_args(&["--appendonly", "yes"]);
    stock.restart();
    assert_eq!(content(&stock, 2), before);
    fill(&stock, 600, 700);
    let after = content(&stock, 2);
    stock.terminate();
    copy(&stock, &ours);
    ours.restart();
    assert_eq!(content(&ours, 2), after);
}

#[test]
fn switched_on_while_running_it_holds_everything_from_then_on() {
    let root = tempfile::tempdir().unwrap();
    let mut server = Server::ours(root.path(), &[]);
    fill(&server, 0, 300);
    assert_eq!(server.ask("CONFIG SET appendonly yes"), "OK");
    until("the first base is written", || (server.info("aof_rewrites") == "1").then_some(()));
    assert_eq!(server.ask("CONFIG SET appendfsync always"), "OK");
    fill(&server, 300, 400);
    let before = content(&server, 2);
    server.kill();
    server.add_args(&["--appendonly", "yes"]);
    server.restart();
    assert_eq!(content(&server, 2), before);
}

#[test]
fn while_it_loads_the_node_says_so_and_serves_nothing() {
    let root = tempfile::tempdir().unwrap();
    let mut server = Server::ours(root.path(), &["--appendonly", "yes"]);
    fill(&server, 0, 40_000);
    server.terminate();
    server.launch();
    let mut seen = false;
    until("it is loaded", || {
        let mut client = super::servers::Connection::open(server.port).ok()?;
        let reply = client.call(&["GET", "string:1"]).ok()?;
        seen |= reply.starts_with("-LOADING");
        (!reply.starts_with('-')).then_some(())
    });
    assert!(seen, "the load was too short to see");
    assert_eq!(server.ask("GET number:39999"), "39999");
}

/// Lets the next increment be a device that refuses something.
fn next_increment_is(server: &Server, device: &str) {
    std::os::unix::fs::symlink(device, increment(server, 2)).unwrap();
    assert!(server.ask("BGREWRITEAOF").starts_with("Background"));
}

#[test]
fn a_full_disk_refuses_writes_and_goes_on_reading() {
    let root = tempfile::tempdir().unwrap();
    let server = Server::ours(root.path(), &["--appendonly", "yes"]);
    server.ask("SET a 1");
    next_increment_is(&server, "/dev/full");
    let refusal = "-MISCONF Errors writing to the AOF file: No space left on device";
    until("the increment is there", || (server.info("aof_rewrites") != "0").then_some(()));
    let reply = server.connect().call(&["SET", "b", "2"]);
    assert!(reply.is_err(), "acknowledged: {reply:?}");
    assert!(server.ask("SET b 2").starts_with(refusal));
    assert_eq!(server.ask("GET a"), "1");
    assert_eq!(server.info("aof_last_write_status"), "err");
}

#[test]
fn after_a_failed_fsync_nothing_is_acknowledged_and_the_node_ends() {
    let root = tempfile::tempdir().unwrap();
    let mut server = Server::ours(root.path(), ALWAYS);
    server.ask("SET a 1");
    // It takes every byte, and cannot be synced.
    next_increment_is(&server, "/dev/null");
    until("the increment is there", || (server.info("aof_rewrites") != "0").then_some(()));
    let reply = server.connect().call(&["SET", "b", "2"]);
    assert!(reply.is_err(), "acknowledged: {reply:?}");
    assert_eq!(server.exit_code(), Some(1), "{}", server.log());
    assert!(server.log().contains("failed to sync the append only file"), "{}", server.log());
}

#[test]
fn a_file_that_somebody_deleted_is_written_again_before_writes_go_on() {
    let root = tempfile::tempdir().unwrap();
    let mut server = Server::ours(root.path(), ALWAYS);
    fill(&server, 0, 100);
    std::fs::remove_dir_all(server.dir.join("appendonlydir")).unwrap();
    // Its answer would say that it is durable.
    let reply = server.connect().call(&["SET", "on-its-way", "1"]);
    assert!(reply.is_err(), "{reply:?}");
    assert_eq!(server.ask("GET number:3"), "3", "reads go on");
    until("writes go on", || (server.ask("SET after 1") == "OK").then_some(()));
    let before = content(&server, 2);
    server.kill();
    server.restart();
    assert_eq!(content(&server, 2), before);
}

/// `aof-use-rdb-preamble no`, with times by which redis-check-aof can cut the file back.
#[test]
fn a_base_of_commands_is_read_by_us() {
    read_a_base_of_commands(Server::ours);
}

#[test]
#[ignore = "needs Redis 7.0"]
fn a_base_of_commands_is_read_by_us_and_by_a_stock_server() {
    read_a_base_of_commands(Server::stock);
}

fn read_a_base_of_commands(start_other: Start) {
    let root = tempfile::tempdir().unwrap();
    let plain = ["--appendonly", "yes", "--aof-use-rdb-preamble", "no"];
    let mut ours =
        Server::ours(root.path(), &[&plain[..], &["--aof-timestamp-enabled", "yes"]].concat());
    fill(&ours, 0, 300);
    let before = content(&ours, 2);
    assert!(ours.ask("BGREWRITEAOF").contains("started"));
    until("it is rewritten", || (ours.info("aof_rewrites") == "1").then_some(()));
    assert_eq!(ours.ask("SET later 1"), "OK");
    let folder = ours.dir.join("appendonlydir");
    for name in ["appendonly.aof.2.base.aof", "appendonly.aof.2.incr.aof"] {
        // The reply to `later` does not wait for the disk.
        until(&format!("{name} has a time"), || {
            let bytes = std::fs::read(folder.join(name)).unwrap();
            bytes.windows(4).any(|chunk| chunk == b"#TS:").then_some(())
        });
    }
    ours.terminate();
    ours.restart();
    assert_eq!(ours.ask("DEL later"), "1");
    assert_eq!(content(&ours, 2), before);
    ours.terminate();
    let mut other = start_other(root.path(), &["--appendonly", "yes"]);
    other.kill();
    // It may not have come as far as to make one.
    let _ = std::fs::remove_dir_all(other.dir.join("appendonlydir"));
    std::fs::rename(&folder, other.dir.join("appendonlydir")).unwrap();
    other.restart();
    assert_eq!(content(&other, 2), before);
}
