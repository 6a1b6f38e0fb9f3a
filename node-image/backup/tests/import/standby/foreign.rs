//! A standby of Redis, or of a Holdfast without a ledger.

use std::thread::sleep;
use std::time::{Duration, Instant};

use holdfast_testkit::content::assert_same;
use holdfast_testkit::eventually;
use holdfast_testkit::writes::load_library;
use holdfast_wire::backup_agent::ImportJob;

use super::pair::{Agent, Cluster};
use crate::harness::{Source, job_at};
use crate::relay::{Relay, Rules};
use crate::resume::{REDIS, content_of, fail_over, full_syncs, redis_cluster, write_to};

#[test]
#[ignore = "needs tests/compat/suites/fetch redis-8.8.0"]
fn a_standby_of_redis_survives_faults_on_both_sides_without_a_full_sync() {
    let (sources, mut standby) = (redis_cluster(2, 1), Cluster::standby('b', (1, 1), &[]));
    sources[..2].iter().for_each(|source| load_library(&mut source.connect(), "first"));
    let writer = write_to(&sources, true);
    let mut agent = Agent::following(&standby, sources[1].job());
    standby.catch_up();
    let syncs = full_syncs(&sources);
    fail_over(&sources[2], &sources[0]);
    writer.go_on();
    standby.fail_over(1, &[]);
    writer.go_on();
    agent.restart();
    sources[1..].iter().for_each(|source| load_library(&mut source.connect(), "second"));
    writer.finish();
    standby.catch_up();
    agent.process.kill();
    standby.promote(None);
    assert_same("standby", &standby.content(), &content_of(&sources));
    assert_eq!(full_syncs(&sources), syncs);
}

#[test]
#[ignore = "needs tests/compat/suites/fetch redis-8.8.0"]
fn a_standby_that_cannot_load_a_snapshot_asks_for_it_ever_more_rarely() {
    let sources = [Source::release(REDIS, &[])];
    sources[0].fill("k", 100);
    assert_eq!(sources[0].ask("CONFIG SET rdb-key-save-delay 200000"), "OK");
    let standby = Cluster::standby('b', (1, 0), &["--holdfast-mode", "standalone"]);
    let agent = Agent::following(&standby, sources[0].job());
    eventually("it asks", || full_syncs(&sources) != [0]);
    // The delays are 1, 2, 4 and 8 seconds.
    let started = Instant::now();
    while started.elapsed() < Duration::from_secs(10) {
        sources[0].ask("CLIENT KILL TYPE replica");
        sleep(Duration::from_millis(50));
    }
    agent.until_failure("SourceUnavailable");
    assert!((2..=4).contains(&full_syncs(&sources)[0]), "{:?}", full_syncs(&sources));
}

#[test]
#[ignore = "needs tests/compat/suites/fetch redis-8.8.0"]
fn a_standby_of_redis_keeps_the_keys_of_a_shard_whose_slots_another_has_taken() {
    let mut sources = redis_cluster(2, 0);
    sources.iter().for_each(|source| source.fill("k", 300));
    sources[0].fill("more", 2000);
    let standby = Cluster::standby('b', (1, 0), &[]);
    let agent = Agent::following(&standby, sources[0].job());
    standby.catch_up();
    let (keys, id) = (standby.ask("DBSIZE"), sources[1].ask("CLUSTER MYID"));
    sources[1].server.kill();
    assert_eq!(sources[0].ask(&format!("CLUSTER FORGET {id}")), "OK");
    assert_eq!(sources[0].ask("CLUSTER ADDSLOTSRANGE 8192 16383"), "OK");
    assert!(agent.until_failure("SourceLostData").contains("has 0 keys"));
    assert_eq!(standby.ask("DBSIZE"), keys);
}

#[test]
fn a_standby_goes_on_when_its_source_begins_to_show_its_lineage() {
    let (source, standby) = (Cluster::form('a', (1, 0), &[]), Cluster::standby('b', (1, 0), &[]));
    // To the first agent, it looks like a server without that command.
    let rewrite = Some(("{\"clusterId\":\"aaaaaaaa", "ERR unknown subcommand"));
    let relay =
        Relay::start(Rules { backend: source.nodes[0].server.port, rewrite, ..Rules::default() });
    let job = ImportJob { address: job_at(relay.port).address, ..source.job() };
    assert_eq!(source.ask("INCR count"), "1");
    let mut agent = Agent::following(&standby, job);
    standby.catch_up();
    assert!(source.ask("INFO stats").contains("sync_full:1"));
    relay.change(|rules| rules.rewrite = None);
    agent.restart();
    assert_eq!(source.ask("INCR count"), "2");
    standby.catch_up();
    assert_eq!((standby.ask("GET count"), agent.figures().recopied_bytes), ("2".to_owned(), 0));
    assert!(standby.ask("HOLDFAST LINEAGE").contains(&source.id));
}

#[test]
#[ignore = "needs tests/compat/suites/fetch redis-8.8.0"]
fn a_standby_of_redis_needs_psync_and_outlives_its_data() {
    let mut source = Source::release(REDIS, &[]);
    source.fill("k", 100);
    assert_eq!(source.ask("ACL SETUSER default -psync"), "OK");
    let standby = Cluster::standby('b', (1, 0), &["--holdfast-mode", "standalone"]);
    let agent = Agent::following(&standby, source.job());
    assert!(agent.until_failure("InvalidSettings").contains("allow PSYNC"));
    assert_eq!(source.ask("ACL SETUSER default +psync"), "OK");
    standby.catch_up();
    source.server.restart();
    assert!(agent.until_failure("SourceLostData").contains("has 0 keys"));
    assert_eq!(standby.ask("DBSIZE"), "100");
}
