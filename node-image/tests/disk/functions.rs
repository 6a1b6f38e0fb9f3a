//! Function libraries are data: they are persisted, replicated and readable by Redis tools.

use std::process::Command;

use holdfast_testkit::{programs, text};

use holdfast_store::rdb::{Writer, WriterOptions};

use super::servers::{Server, Start, content, until};

fn load(server: &Server, name: &str, body: &str) {
    let source =
        format!("#!lua name={name}\nredis.register_function('{name}', function(keys) {body} end)");
    assert_eq!(server.connect().call(&["FUNCTION", "LOAD", "REPLACE", &source]).unwrap(), name);
}

/// Names, functions and sources, in an order that does not depend on the server.
fn libraries(server: &Server) -> Vec<String> {
    let all = server.ask("FUNCTION LIST WITHCODE");
    let mut all: Vec<String> = all.split("library_name").map(str::to_owned).collect();
    all.iter_mut().for_each(|one| one.truncate(one.trim_end_matches(['[', ']', ',', ' ']).len()));
    all.sort_unstable();
    all
}

fn wait_alike(a: &Server, b: &Server) {
    until("both have the same libraries", || (libraries(a) == libraries(b)).then_some(()));
}

#[test]
fn libraries_survive_kill_9_in_the_append_only_file_and_its_rewrite() {
    let root = tempfile::tempdir().unwrap();
    let always = ["--appendonly", "yes", "--appendfsync", "always"];
    let mut server = Server::ours(root.path(), &always);
    load(&server, "gone", "return 1");
    load(&server, "kept", "return redis.call('incr', keys[1])");
    load(&server, "changed", "return 1");
    load(&server, "changed", "return 2");
    assert_eq!(server.ask("FUNCTION DELETE gone"), "OK");
    assert_eq!(server.ask("FCALL kept 1 n"), "1");
    let check = |server: &Server, called: &str| {
        assert_eq!(server.ask("FUNCTION LIST LIBRARYNAME gone"), "[]");
        assert_eq!(server.ask("FCALL changed 0"), "2");
        assert_eq!(server.ask("FCALL kept 1 n"), called);
        assert_eq!(server.ask("FLUSHALL"), "OK");
        assert_eq!(server.ask("FCALL changed 0"), "2", "FLUSHALL leaves libraries alone");
        server.ask(&format!("SET n {called}"));
    };
    server.kill();
    server.restart();
    check(&server, "2");
    assert!(server.ask("BGREWRITEAOF").starts_with("Background"));
    until("it is rewritten", || (server.info("aof_rewrites") == "1").then_some(()));
    load(&server, "later", "return 3");
    let before = libraries(&server);
    server.kill();
    server.restart();
    assert_eq!(libraries(&server), before);
    check(&server, "3");
    assert_eq!(server.ask("FUNCTION FLUSH"), "OK");
    server.kill();
    server.restart();
    assert_eq!(server.ask("FUNCTION LIST"), "[]");
}

#[test]
fn libraries_in_a_snapshot_are_read_by_us() {
    exchange_libraries_in_snapshots(Server::ours);
}

#[test]
#[ignore = "needs Redis 7.0"]
fn libraries_in_a_snapshot_are_read_by_us_and_by_a_stock_server_and_back() {
    exchange_libraries_in_snapshots(Server::stock);
}

fn exchange_libraries_in_snapshots(start_other: Start) {
    let root = tempfile::tempdir().unwrap();
    let mut ours = Server::ours(root.path(), &[]);
    load(&ours, "one", "return 1");
    load(&ours, "two", &format!("return {}", "'a long text' .. ".repeat(50) + "'x'"));
    ours.ask("SET key value");
    let (before, keys) = (libraries(&ours), content(&ours, 1));
    assert_eq!(ours.ask("SAVE"), "OK");
    let mut other = start_other(root.path(), &[]);
    other.kill();
    std::fs::copy(ours.dir.join("dump.rdb"), other.dir.join("dump.rdb")).unwrap();
    other.restart();
    assert_eq!((libraries(&other), content(&other, 1)), (before.clone(), keys.clone()));
    assert_eq!(other.ask("FCALL one 0"), "1");
    assert_eq!(ours.ask("FUNCTION DELETE one"), "OK");
    assert_eq!(other.ask("BGSAVE"), "Background saving started");
    until("it is saved", || (other.info("rdb_bgsave_in_progress") == "0").then_some(()));
    ours.kill();
    std::fs::copy(other.dir.join("dump.rdb"), ours.dir.join("dump.rdb")).unwrap();
    ours.restart();
    assert_eq!((libraries(&ours), content(&ours, 1)), (before, keys));
    assert_eq!(ours.ask("FCALL one 0"), "1");
}

/// Full sync and stream, from either kind of primary to either kind of replica.
fn check_pair(primary: &Server, replica: &Server) {
    load(primary, "before", "return redis.call('incr', keys[1])");
    load(replica, "foreign", "return 0");
    assert!(replica.ask(&format!("REPLICAOF 127.0.0.1 {}", primary.port)).starts_with("OK"));
    until("the link is up", || (replica.info("master_link_status") == "up").then_some(()));
    wait_alike(primary, replica);
    load(primary, "during", "return 5");
    wait_alike(primary, replica);
    assert_eq!(primary.ask("FCALL before 1 n"), "1");
    until("the effect comes", || (replica.ask("GET n") == "1").then_some(()));
    assert!(replica.ask("FCALL before 1 n").starts_with("-READONLY"));
    assert!(replica.ask("FUNCTION DELETE during").starts_with("-READONLY"));
    assert!(replica.ask("FUNCTION FLUSH").starts_with("-READONLY"));
    assert_eq!(primary.ask("FUNCTION DELETE before"), "OK");
    wait_alike(primary, replica);
    assert_eq!(primary.ask("FUNCTION FLUSH"), "OK");
    wait_alike(primary, replica);
    assert_eq!(replica.ask("FUNCTION LIST"), "[]");
}

const EAGER: &[&str] = &["--repl-diskless-sync-delay", "0"];

#[test]
fn our_replica_has_our_primarys_libraries() {
    let root = tempfile::tempdir().unwrap();
    check_pair(&Server::ours(root.path(), &[]), &Server::ours(root.path(), &[]));
}

#[test]
#[ignore = "needs Redis 7.0"]
fn our_replica_has_a_stock_primarys_libraries() {
    let root = tempfile::tempdir().unwrap();
    check_pair(&Server::stock(root.path(), EAGER), &Server::ours(root.path(), &[]));
}

#[test]
#[ignore = "needs Redis 7.0"]
fn a_stock_replica_has_our_primarys_libraries() {
    let root = tempfile::tempdir().unwrap();
    check_pair(&Server::ours(root.path(), &[]), &Server::stock(root.path(), EAGER));
}

#[test]
fn a_payload_goes_to_another_node_and_back() {
    exchange_payloads(Server::ours);
}

#[test]
#[ignore = "needs Redis 7.0"]
fn a_payload_goes_from_us_to_a_stock_server_and_back() {
    exchange_payloads(Server::stock);
}

#[test]
fn a_payload_of_a_newer_version_is_propagated_in_one_that_older_nodes_read() {
    let root = tempfile::tempdir().unwrap();
    let server = Server::ours(root.path(), &["--appendonly", "yes"]);
    load(&server, "one", "return 1");
    let dumped = server.connect().request(&["FUNCTION", "DUMP"]).unwrap();
    let own = dumped.as_bytes().unwrap();
    let newer = [&own[..own.len() - 10], &[15], &[0; 9]].concat();
    let restore = [&b"FUNCTION"[..], b"RESTORE", &newer, b"REPLACE"];
    assert_eq!(text(&server.connect().request(&restore).unwrap()), "OK");
    let files = std::fs::read_dir(server.dir.join("appendonlydir")).unwrap();
    let logged: Vec<u8> =
        files.flat_map(|one| std::fs::read(one.unwrap().path()).unwrap()).collect();
    assert!(logged.windows(own.len()).any(|bytes| bytes == own));
}

fn exchange_payloads(start_other: Start) {
    let root = tempfile::tempdir().unwrap();
    let (ours, other) = (Server::ours(root.path(), &[]), start_other(root.path(), &[]));
    load(&ours, "one", "return 1");
    load(&ours, "two", "return 2");
    for (from, to) in [(&ours, &other), (&other, &ours)] {
        let payload = from.connect().request(&["FUNCTION", "DUMP"]).unwrap();
        let restore = [&b"FUNCTION"[..], b"RESTORE", payload.as_bytes().unwrap()];
        assert_eq!(text(&to.connect().request(&restore).unwrap()), "OK");
        assert_eq!(libraries(to), libraries(from));
        assert_eq!(from.ask("FUNCTION FLUSH"), "OK");
    }
}

#[test]
fn a_snapshot_with_a_library_that_fails_leaves_none_of_its_libraries() {
    let root = tempfile::tempdir().unwrap();
    let mut server = Server::ours(root.path(), &["--enable-debug-command", "yes"]);
    load(&server, "mine", "return 1");
    let before = libraries(&server);
    let mut writer = Writer::new(WriterOptions::default());
    writer.library(b"#!lua name=good\nredis.register_function('good', function() end)");
    writer.library(b"#!lua name=bad\nredis.register_function('bad', nil)");
    writer.finish();
    std::fs::write(server.dir.join("dump.rdb"), writer.take()).unwrap();
    let said = server.ask("DEBUG RELOAD NOSAVE");
    assert!(said.contains("second argument to redis.register_function"), "{said}");
    assert_eq!(libraries(&server), before);
    assert_eq!(server.ask("FCALL mine 0"), "1");
    server.kill();
    server.launch();
    assert_eq!(server.exit_code(), Some(1));
    assert!(server.log().contains("failed to load a function library:"), "{}", server.log());
}

#[test]
#[ignore = "needs Redis 7.0"]
fn a_replica_keeps_what_it_has_when_a_library_of_its_new_primary_fails() {
    let root = tempfile::tempdir().unwrap();
    let stock = Server::stock(root.path(), EAGER);
    // A library that stock servers take and we do not: it registers more than fits our bound.
    let long = "x".repeat(1 << 20);
    let source = format!(
        "#!lua name=large\nlocal d = '{long}' for i = 1, 80 do redis.register_function{{\
         function_name = 'f' .. i, callback = function() end, description = d}} end"
    );
    assert_eq!(stock.connect().call(&["FUNCTION", "LOAD", &source]).unwrap(), "large");
    stock.ask("SET key of-the-primary");
    let replica = Server::ours(root.path(), &[]);
    load(&replica, "mine", "return 1");
    replica.ask("SET key mine");
    let before = libraries(&replica);
    assert!(replica.ask(&format!("REPLICAOF 127.0.0.1 {}", stock.port)).starts_with("OK"));
    until("it says why", || {
        replica.log().contains("a function library from the primary").then_some(())
    });
    assert_eq!(libraries(&replica), before);
    assert_eq!(replica.ask("GET key"), "mine");
    // Once the primary has no such library, the next attempt succeeds.
    assert_eq!(stock.ask("FUNCTION FLUSH"), "OK");
    until("it follows", || (replica.info("master_link_status") == "up").then_some(()));
    assert_eq!(replica.ask("FUNCTION LIST"), "[]");
    assert_eq!(replica.ask("GET key"), "of-the-primary");
}

#[test]
#[ignore = "needs redis-cli"]
fn tools_can_have_the_functions_without_the_keys() {
    let root = tempfile::tempdir().unwrap();
    let server = Server::ours(root.path(), &["--enable-debug-command", "yes"]);
    load(&server, "lib", "return 1");
    server.ask("SET key value");
    let file = server.dir.join("dump.rdb");
    for (option, keys) in [("--functions-rdb", "0"), ("--rdb", "1")] {
        load(&server, "lib", "return 1");
        server.ask("SET key value");
        let port = server.port.to_string();
        let said = Command::new(programs::redis("redis-cli"))
            .args(["-p", &port, option])
            .arg(&file)
            .output();
        let said = String::from_utf8_lossy(&said.unwrap().stderr).into_owned();
        assert!(said.contains("Transfer finished with success"), "{said}");
        assert_eq!(server.ask("FUNCTION FLUSH"), "OK");
        assert_eq!(server.ask("DEBUG RELOAD NOSAVE"), "OK");
        assert_eq!([server.ask("FCALL lib 0"), server.ask("DBSIZE")], ["1", keys]);
    }
    let refused = server.ask("REPLCONF rdb-filter-only keys");
    assert_eq!(refused, "-ERR Unsupported rdb-filter-only option: keys");
}
