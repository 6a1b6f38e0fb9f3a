//! The archiving agent's shutdown, and the command line on the store that it leaves.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use holdfast_testkit::eventually;
use holdfast_wire::backup_agent::{BackupJob, Job, Location, State, Task};

use crate::harness::Import;

/// An open cluster of two shards whose agent archives to `directory` in `store`.
pub(crate) fn archiving(store: &Path, directory: &str) -> Import {
    archiving_shards(2, store, directory)
}

fn archiving_shards(shards: usize, store: &Path, directory: &str) -> Import {
    let job = BackupJob {
        location: Location { url: store.display().to_string(), ..Location::default() },
        directory: directory.to_owned(),
        continuous: true,
        retention_ms: None,
    };
    let config = ["holdfast-log-marks", "yes"];
    let cluster = Import::start_with(shards, &config, Job::Backup(job));
    for node in &cluster.nodes {
        assert_eq!(node.ask("CONFIG SET holdfast-bootstrap no"), "OK");
    }
    cluster.until("the archive begins", |state| !state.windows.is_empty());
    cluster
}

/// Sets a key on each shard.
fn write(cluster: &Import, name: &str) {
    for (node, tag) in cluster.nodes.iter().zip(["b", "a"]) {
        assert_eq!(node.ask(&format!("SET {{{tag}}}{name} 1")), "OK");
    }
}

/// The output, or the error output.
pub(crate) fn run(verb: &str, store: &Path, options: &[&str]) -> Result<String, String> {
    let mut program = Command::new(env!("CARGO_BIN_EXE_holdfast-backup"));
    let done = program.arg(verb).arg(store).args(options).output().unwrap();
    let [output, errors] = [done.stdout, done.stderr].map(|text| String::from_utf8(text).unwrap());
    if done.status.success() { Ok(output) } else { Err(errors) }
}

pub(crate) fn stop_agent(cluster: &mut Import) {
    cluster.agent.signal("TERM");
    eventually("the agent exits", || !cluster.agent.is_running());
}

#[test]
fn the_last_writes_are_archived_whether_the_agent_or_the_nodes_stop_first() {
    for nodes in [0, 1, 2] {
        let store = tempfile::tempdir().unwrap();
        let mut cluster = archiving(store.path(), "cache.default.1");
        write(&cluster, "last");
        cluster.nodes[..nodes].iter().for_each(|node| node.signal("TERM"));
        stop_agent(&mut cluster);
        let summary = run("verify", store.path(), &[]).unwrap();
        assert!(summary.contains("has 2 keys"), "{nodes}: {summary}");
    }
}

#[test]
fn the_name_of_a_recreated_cluster_means_the_history_that_has_the_time_or_the_backup() {
    let (store, mut times) = (tempfile::tempdir().unwrap(), Vec::new());
    let store = store.path();
    for (directory, keys) in [("cache.default.2", &["a", "b"][..]), ("cache.default.1", &["a"])] {
        let mut cluster = archiving(store, directory);
        keys.iter().for_each(|key| write(&cluster, key));
        let task = Task { backup: format!("with{}.uid", keys.len()), verify: None };
        cluster.instructions.tasks.push(task);
        cluster.until("the backup ends", |state| state.tasks.values().any(|one| one.is_finished));
        cluster.instructions.keep.insert(format!("with{}.uid", keys.len()), true);
        let is_kept = |state: &State| state.backups.iter().flatten().any(|(_, one)| one.is_kept);
        cluster.until("the backup is kept", is_kept);
        times.push((jiff::Timestamp::now() + jiff::SignedDuration::from_secs(1)).to_string());
        stop_agent(&mut cluster);
    }
    let verify =
        |options: &[&str]| run("verify", store, &[&["--cluster", "cache"], options].concat());
    assert!(verify(&["--target-time", &times[0]]).unwrap().contains("has 4 keys"));
    assert!(verify(&["--target-time", &times[1]]).unwrap().contains("has 2 keys"));
    assert!(verify(&["--backup", "with2"]).unwrap().contains("has 4 keys"));
    for options in [&[][..], &["--target-time", "2020-01-01T00:00:00Z"]] {
        let error = verify(options).unwrap_err();
        assert!(error.contains("cache.default.1 (1 backups, archive from"), "{error}");
    }

    assert!(run("delete", store, &["--backup", "with2"]).unwrap_err().contains("is kept"));
    run("delete", store, &["--backup", "with2", "--force"]).unwrap();
    let listed = run("list", store, &[]).unwrap();
    assert!(listed.contains("with1") && !listed.contains("with2"), "{listed}");
    assert!(verify(&["--target-time", &times[0]]).unwrap().contains("has 4 keys"));
    let wrong = [("cache.default.1", "leave out"), ("cache.default.1/log", "has no backups")];
    for (directory, remedy) in wrong {
        assert!(run("list", &store.join(directory), &[]).unwrap_err().contains(remedy));
    }
}

#[test]
fn an_emptied_store_is_noticed_at_the_next_upload() {
    let store = tempfile::tempdir().unwrap();
    let mut cluster = archiving(store.path(), "cache.default.1");
    let (from_ms, _) =
        cluster.until("the store is read", |state| state.backups.is_some()).windows[0];
    std::fs::rename(store.path().join("cache.default.1"), store.path().join("gone")).unwrap();
    write(&cluster, "key");
    cluster.until("a new window begins", |state| state.windows.iter().any(|one| one.0 > from_ms));
    stop_agent(&mut cluster);
    assert!(run("verify", store.path(), &[]).unwrap().contains("has 2 keys"));
}

#[test]
fn the_list_marks_a_backup_whose_verification_has_failed() {
    let store = tempfile::tempdir().unwrap();
    let mut cluster = archiving(store.path(), "cache.default.1");
    let mut complete = |verify: Option<String>| {
        cluster.instructions.tasks = vec![Task { backup: "a.uid".to_owned(), verify }];
        cluster.until("the task ends", |state| state.tasks.values().any(|one| one.is_finished));
    };
    complete(None);
    let inside = |path| std::fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path());
    for part in inside(store.path().join("cache.default.1/snapshots")).flat_map(inside) {
        std::fs::write(part, "damaged").unwrap();
    }
    complete(Some("1".to_owned()));
    eventually("it is marked", || run("list", store.path(), &[]).unwrap().contains("  corrupt"));
}

#[test]
fn the_archive_of_a_quiet_cluster_advances_and_dates_the_next_write_exactly() {
    let store = tempfile::tempdir().unwrap();
    // Fewer primaries would need no lease.
    let mut cluster = archiving_shards(3, store.path(), "cache.default.1");
    assert_eq!(cluster.nodes[0].ask("SET {b}before 1"), "OK");
    let mut clients: Vec<_> = cluster.nodes.iter().map(|node| node.connect()).collect();
    let mut is_quiet =
        || clients.iter_mut().all(|it| it.text("INFO server").contains("holdfast_quiet:1"));
    eventually("the cluster is quiet", &mut is_quiet);
    let rate = cluster.agent.count_wake_ups();
    let time = jiff::Timestamp::now() + jiff::SignedDuration::from_secs(3);
    for _ in 0..5 {
        std::thread::sleep(Duration::from_secs(1));
        assert!(is_quiet());
    }
    assert!(rate() < 30, "the agent wakes {} times a second", rate());
    cluster.until("the archive advances", |it| it.archived_ms > Some(time.as_millisecond()));
    let last = jiff::Timestamp::now().to_string();
    assert_eq!(cluster.nodes[0].ask("SET {b}after 1"), "OK");
    stop_agent(&mut cluster);
    let verify = |options: &[&str]| run("verify", store.path(), options).unwrap();
    assert!(verify(&["--target-time", &time.to_string()]).contains("has 1 key"));
    assert!(verify(&["--target-time", &last]).contains("has 1 key"));
    assert!(verify(&[]).contains("has 2 keys"));
}
