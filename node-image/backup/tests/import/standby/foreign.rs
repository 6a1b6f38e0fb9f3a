//! A standby of Redis.

use holdfast_testkit::content::assert_same;
use holdfast_testkit::writes::load_library;

use super::pair::{Agent, Cluster};
use crate::harness::Source;
use crate::resume::{REDIS, Writer, content_of, fail_over, full_syncs, redis_cluster};

#[test]
#[ignore = "needs tests/compat/suites/fetch redis-8.8.0"]
fn a_standby_of_redis_survives_faults_on_both_sides_without_a_full_sync() {
    let (sources, mut standby) = (redis_cluster(2, 1), Cluster::standby('b', (1, 1), &[]));
    sources[..2].iter().for_each(|source| load_library(&mut source.connect(), "first"));
    let writer = Writer::start(&sources, true);
    let mut agent = Agent::following(&standby, sources[1].job());
    standby.catch_up();
    let syncs = full_syncs(&sources);
    fail_over(&sources[2], &sources[0]);
    writer.go_on();
    standby.fail_over(1, &[]);
    writer.go_on();
    agent.restart();
    sources[1..].iter().for_each(|source| load_library(&mut source.connect(), "second"));
    writer.stop();
    standby.catch_up();
    agent.process.kill();
    standby.promote(None);
    assert_same("standby", &standby.content(), &content_of(&sources));
    assert_eq!(full_syncs(&sources), syncs);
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
