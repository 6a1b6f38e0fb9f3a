//! A replica acknowledges nothing that it cannot apply.

use std::time::{Duration, Instant};

use holdfast_testkit::{Server, eventually};

fn pair(root: &std::path::Path, options: &[&str]) -> (Server, Server) {
    let primary = Server::ours(root, &["--repl-diskless-sync-delay", "0"]);
    let replica = Server::ours(root, options);
    replica.ask(&format!("REPLICAOF 127.0.0.1 {}", primary.port));
    primary.ask("SET before 1");
    eventually("it is in sync", || replica.ask("GET before") == "1");
    (primary, replica)
}

#[test]
fn a_failed_write_stops_the_acknowledgements_and_full_syncs_back_off() {
    for writes in [&["COPY before odd DB 5"][..], &["MULTI", "SET a 1", "COPY a odd DB 5", "EXEC"]]
    {
        let root = tempfile::tempdir().unwrap();
        let (primary, replica) = pair(root.path(), &["--databases", "2"]);
        let (mut client, began) = (primary.connect(), Instant::now());
        writes.iter().for_each(|line| _ = client.text(line));
        assert_eq!(["SET later 1", "WAIT 1 200"].map(|line| client.text(line)), ["OK", "0"]);
        eventually("the delay doubles", || replica.log().contains("starts in 2 s"));
        assert_eq!(replica.ask("MGET before later"), "[1, (nil)]");
        assert!(replica.info("master_sync_error").contains("database"));
        assert_eq!(["SELECT 5", "DEL odd"].map(|line| client.text(line)), ["OK", "1"]);
        eventually("it recovers", || replica.ask("GET later") == "1");
        assert!(began.elapsed() > Duration::from_millis(2900));
    }
}

#[test]
fn the_log_can_hide_the_key_of_a_failed_write() {
    let root = tempfile::tempdir().unwrap();
    let options = ["--databases", "2", "--hide-user-data-from-log", "yes"];
    let (primary, replica) = pair(root.path(), &options);
    primary.ask("SET confidential 1");
    primary.ask("MOVE confidential 5");
    eventually("it is logged", || replica.log().contains("failed to apply"));
    assert!(!replica.log().contains("confidential"), "{}", replica.log());
}

#[test]
fn a_writable_replica_does_not_apply_writes_to_another_database() {
    let root = tempfile::tempdir().unwrap();
    let (primary, replica) = pair(root.path(), &["--databases", "2", "--replica-read-only", "no"]);
    let mut client = primary.connect();
    assert_eq!(["SELECT 5", "SET before 5"].map(|line| client.text(line)), ["OK", "OK"]);
    eventually("it refuses", || replica.log().contains("failed to apply 'SELECT 5'"));
    assert_eq!(replica.ask("GET before"), "1");
}

#[test]
#[ignore = "needs Redis 7.0"]
fn a_replica_without_the_server_table_does_not_acknowledge_a_library_that_uses_it() {
    let root = tempfile::tempdir().unwrap();
    let primary = Server::ours(root.path(), &["--repl-diskless-sync-delay", "0"]);
    let replica = Server::stock(root.path(), &[]);
    replica.ask(&format!("REPLICAOF 127.0.0.1 {}", primary.port));
    let mut client = primary.connect();
    client.text("SET before 1");
    eventually("it is in sync", || client.text("WAIT 1 100") == "1");
    let code = "#!lua name=l\nserver.register_function('f', function() end)";
    assert_eq!(client.call(&["FUNCTION", "LOAD", code]).unwrap(), "l");
    assert_eq!(client.text("WAIT 1 1500"), "0");
}
