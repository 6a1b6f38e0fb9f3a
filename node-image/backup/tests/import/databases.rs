//! Databases other than 0 reach a sharded cluster by import and by restore.

use holdfast_testkit::content::{self, assert_same};
use holdfast_testkit::programs;
use holdfast_wire::backup_agent::{Cutover, Job, Location, RecoveryJob, Task};

use crate::archive::{archiving, stop_agent};
use crate::every_write::follow;
use crate::harness::{Import, Source};
use crate::stream::source_cluster;

/// Sets the keys that this node serves, among 100 in database 1.
fn fill(node: &holdfast_testkit::Server, prefix: &str) {
    let mut client = node.connect();
    assert_eq!(client.text("SELECT 1"), "OK");
    let is_set = |key: &u32| client.text(&format!("SET {prefix}{key} in-1")) == "OK";
    assert!((0..100).filter(is_set).count() > 10);
}

fn check_sharded_source(start: impl Fn(&[&str]) -> Source) {
    let shards = source_cluster(|args| start(&[args, &["--cluster-databases", "2"]].concat()));
    shards.iter().for_each(|shard| fill(shard, "k"));
    let mut import = follow(&shards[0], 3);
    let flushed = shards[0].connect().pipeline(b"SELECT 1\r\nFLUSHDB\r\n", 2);
    assert_eq!(flushed, ["OK"; 2]);
    shards.iter().for_each(|shard| fill(shard, "later"));
    assert_eq!(shards[1].connect().pipeline(b"SET a 0\r\nMOVE a 1\r\n", 2), ["OK", "1"]);
    let verdict = import.cut_over(Cutover { full: true, ..Cutover::default() });
    assert!(verdict.is_ok() && import.copies() == 1, "{verdict:?}\n{}", import.agent.log());
    let expected = shards.iter().flat_map(|shard| content::of(shard, &[])).collect();
    assert_same("import", &import.content(&[]), &expected);
}

#[test]
fn every_database_of_a_sharded_source_is_followed() {
    check_sharded_source(Source::ours);
}

#[test]
#[ignore = "needs Valkey 9"]
fn every_database_of_a_valkey_cluster_is_followed() {
    let at_once = ["--repl-diskless-sync-delay", "0"];
    check_sharded_source(|args| Source::of(&programs::valkey(9), &[args, &at_once].concat()));
}

#[test]
fn a_cluster_with_too_few_databases_names_the_field() {
    let source = Source::ours(&[]);
    fill(&source, "k");
    let import = Import::start(2, source.job());
    assert!(import.until_failure("UnsupportedData").contains("spec.databases above 1"));
}

#[test]
fn a_backup_and_the_archive_restore_every_database_into_more_shards() {
    let store = tempfile::tempdir().unwrap();
    let mut cluster = archiving(store.path(), "cache.default.1");
    for node in &cluster.nodes {
        assert_eq!(node.ask("CONFIG SET cluster-databases 2"), "OK");
        node.ask("SET k1 in-0");
        fill(node, "k");
    }
    cluster.instructions.tasks.push(Task { backup: "first.uid".to_owned(), verify: None });
    cluster.until("the backup ends", |state| state.tasks.values().any(|one| one.is_finished));
    let at_backup = cluster.content(&[]);
    cluster.nodes.iter().for_each(|node| fill(node, "later"));
    stop_agent(&mut cluster);
    for (backup, expected) in [(Some("first"), at_backup), (None, cluster.content(&[]))] {
        let job = RecoveryJob {
            location: Location { url: store.path().display().to_string(), ..Location::default() },
            backup: backup.map(str::to_owned),
            ..RecoveryJob::default()
        };
        let mut restored = Import::start_with(3, &["cluster-databases", "2"], Job::Recovery(job));
        restored.open();
        assert_same("restore", &restored.content(&[]), &expected);
    }
}
