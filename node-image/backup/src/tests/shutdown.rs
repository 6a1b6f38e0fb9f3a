//! The end of the archive when shards shut down.

use super::agent::Agent;
use super::cluster::Cluster;
use super::memory::Memory;
use super::seconds;
use crate::archive::{Catalog, Urgency};

/// Stops these shards, four seconds apart and each in the middle of a second with writes.
fn stop(shards: usize) -> (Cluster, Agent) {
    let mut cluster = Cluster::new(6, Memory::default());
    let mut agent = Agent::start(&cluster, None);
    for tick in 0..150 {
        let now_ms = cluster.clock.fetch_add(100, std::sync::atomic::Ordering::SeqCst) + 100;
        for index in 0..3 {
            let last = if index < shards { 33 + 40 * index } else { usize::MAX };
            if tick <= last && now_ms % 1000 == 300 {
                cluster.shards[index].write_mark(now_ms);
            }
            if tick <= last && tick < 120 {
                cluster.write(Some(index));
            }
            if tick == last {
                cluster.shards[index].is_stopping = true;
                cluster.shards[index].write_mark(now_ms);
            }
        }
        agent.read(&mut cluster);
        agent.work().unwrap();
    }
    (cluster, agent)
}

#[test]
fn the_newest_state_has_the_last_write_of_each_shard_that_has_shut_down() {
    let (cluster, agent) = stop(3);
    assert!(!agent.archive.offer().is_unfinished);
    cluster.check(None, None, i64::MAX..i64::MAX).unwrap();
    let times = seconds(&cluster.store);
    assert!(times.len() >= 11 && times.is_sorted_by(|a, b| a + 1000 == *b), "{times:?}");
    for at_ms in times {
        cluster.check(None, Some(at_ms), at_ms - 600..at_ms + 600).unwrap();
    }
}

#[test]
fn a_shard_that_has_shut_down_holds_up_the_window_until_the_agent_finishes() {
    let (cluster, agent) = stop(2);
    assert!(agent.archive.offer().is_unfinished);
    assert!(
        seconds(&cluster.store).len() <= 4,
        "it may have a successor that the agent cannot see"
    );
    agent.archive.with_catalog(Catalog::seal);
    agent.publish(Urgency::Checkpoint).unwrap();
    cluster.check(None, None, i64::MAX..i64::MAX).unwrap();
    assert!(cluster.store.names("journal/").is_empty());
}

#[test]
fn the_last_state_before_a_long_stop_never_expires() {
    let (mut cluster, _) = stop(3);
    cluster.pass(1 << 30);
    let mut agent = Agent::start(&cluster, Some(3_600_000));
    agent.contact();
    agent.run_retention().unwrap();
    cluster.check(None, None, i64::MAX..i64::MAX).unwrap();
}
