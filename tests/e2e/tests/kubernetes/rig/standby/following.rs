//! A standby follows through scaling, a rolling update, kills and a partition, under writes.

use std::ops::Range;
use std::thread::sleep;
use std::time::Duration;

use holdfast_e2e::world::WAIT_MAX;
use serde_json::json;

use super::clients::{self, Sample, Write, acknowledged};
use super::regions::{AGENT, PASSWORD, Site, now_ms, with_two_operators};

/// A failover may lose what a primary got this long before it was killed.
const REPLICATION_WINDOW_MS: i64 = 2000;

const SOURCE_KILL: &str = "a killed primary of the source";
const STANDBY_KILL: &str = "a killed primary of the standby";

/// From a fault until the standby has caught up.
struct Phase {
    name: &'static str,
    time_ms: Range<i64>,
    copied_bytes: u64,
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn a_standby_follows_through_scaling_an_update_kills_and_a_partition() {
    with_two_operators("follow", |east, west| {
        east.create("shards: 3");
        east.fill();
        west.create(&format!("shards: 2\n{}", east.as_source(true)));
        west.catch_up();
        let first_bytes = west.copied_bytes();
        println!("the first copy: {first_bytes} bytes");
        assert!(first_bytes > 0);
        let (writers, readers) = (clients::write_to(&[east]), clients::read_from(west));
        let phases = disturb(east, west);
        let history = writers.stop();
        west.catch_up();
        check_samples(&readers.stop(), &phases);
        west.assert_holds(&east.content());
        check_copies(east, &history, &phases, first_bytes);
    });
}

fn disturb(east: Site<'_>, west: Site<'_>) -> Vec<Phase> {
    let faults: [(&str, &dyn Fn()); 7] = [
        ("3 to 4 shards", &|| _ = east.world.change("cache", json!({"shards": 4}))),
        ("4 to 3 shards", &|| _ = east.world.change("cache", json!({"shards": 3}))),
        ("a rolling update of the source", &|| roll(east)),
        (SOURCE_KILL, &|| kill_primary(east)),
        (STANDBY_KILL, &|| kill_primary(west)),
        ("a killed agent", &|| _ = west.world.kill(AGENT)),
        ("a partition of 60 s", &|| partition(east, west)),
    ];
    // The counters are those of one process, so they are read before each fault and after it.
    let counters = || (west.copied_bytes(), west.world.container_id(AGENT));
    let mut before = counters();
    let run = |(name, fault): (&'static str, &dyn Fn())| {
        sleep(Duration::from_millis(REPLICATION_WINDOW_MS as u64 + 500));
        let began_ms = now_ms();
        println!("{name} at {began_ms} ms");
        fault();
        west.catch_up();
        let after = counters();
        let is_same_agent = after.1 == before.1;
        assert_eq!(is_same_agent, name != "a killed agent", "the agent's restarts in {name}");
        let copied_bytes = after.0 - if is_same_agent { before.0 } else { 0 };
        println!("  caught up after {} ms, {copied_bytes} bytes copied again", now_ms() - began_ms);
        before = after;
        Phase { name, time_ms: began_ms..now_ms(), copied_bytes }
    };
    faults.into_iter().map(run).collect()
}

fn roll(site: Site<'_>) {
    let (before, toleration) =
        (site.world.pods("cache"), json!({"key": "a", "operator": "Exists"}));
    site.world.change("cache", json!({"scheduling": {"tolerations": [toleration]}}));
    assert!(site.world.pods("cache").iter().zip(before).all(|(new, old)| new.uid != old.uid));
}

fn kill_primary(site: Site<'_>) {
    let victim = site.primary_pods().remove(0);
    site.world.kill(&victim.name);
    site.world.wait("its replica takes over", WAIT_MAX, || {
        let mut primaries = site.primary_pods().into_iter();
        primaries.find(|pod| pod.shard == victim.shard && pod.name != victim.name)
    });
    site.world.wait_whole("cache", PASSWORD);
}

fn partition(east: Site<'_>, west: Site<'_>) {
    west.cut_agent_off(east);
    sleep(Duration::from_secs(60));
    let lag = Site::lag_of(&west.primary_pods()).expect("the standby reports its lag");
    let condition = west.world.condition("cache", "Standby");
    println!("  a lag of {lag:.1?}, and Standby is {condition}");
    assert!(lag >= Duration::from_secs(60) && condition.starts_with("False"));
    west.world.do_to_pod("heal", AGENT);
}

/// No sample has a part of a transaction. The standby's slots never move, so each reader counts the
/// keys of one shard, and that count never falls. The exception is the failover after a kill, on
/// either side: until the standby has caught up, it may go back to its value of 2 s before that.
fn check_samples(samples: &[Vec<Sample>], phases: &[Phase]) {
    let kills: Vec<_> =
        phases.iter().filter(|it| [SOURCE_KILL, STANDBY_KILL].contains(&it.name)).collect();
    let mut falls = 0;
    for series in samples {
        let partial = series.iter().find(|sample| sample.length != sample.counter);
        assert!(partial.is_none(), "a part of a transaction: {partial:?}");
        for phase in phases {
            let is_read = series.iter().any(|sample| phase.time_ms.contains(&sample.at_ms));
            assert!(is_read, "a reader got no answer during {}", phase.name);
        }
        for pair in series.windows(2).filter(|pair| pair[1].keys < pair[0].keys) {
            let kill = kills.iter().find(|kill| kill.time_ms.contains(&pair[1].at_ms));
            let kill = kill.unwrap_or_else(|| panic!("the key count fell: {pair:?}"));
            let safe_ms = kill.time_ms.start - REPLICATION_WINDOW_MS;
            let floor = series.iter().rfind(|sample| sample.at_ms < safe_ms).unwrap();
            assert!(pair[1].keys >= floor.keys, "{}: {pair:?} is below {floor:?}", kill.name);
            println!("after {}, {} keys became {}", kill.name, pair[0].keys, pair[1].keys);
            falls += 1;
        }
    }
    let count = samples.iter().flatten().count();
    println!("{count} reads of the standby: none partial, {falls} with fewer keys than before");
}

/// The backlog outlasts the partition. So only the source's failover can need a copy, and only if
/// it has dropped a write that was sent, and then only of a few slots.
fn check_copies(east: Site<'_>, history: &[Vec<Write>], phases: &[Phase], first_bytes: u64) {
    let missing: Vec<_> = clients::missing(east, history).concat().iter().map(|it| it.1).collect();
    println!(
        "{} transactions acknowledged; the source lacks {} of them, and {} without a reply",
        acknowledged(history.iter().flatten()).count(),
        acknowledged(&missing).count(),
        missing.len() - acknowledged(&missing).count()
    );
    for Phase { name, time_ms, copied_bytes } in phases {
        let mut writes = acknowledged(history.iter().flatten());
        assert!(writes.any(|write| time_ms.contains(&write.sent_ms)), "no write during {name}");
        let has_lost =
            *name == SOURCE_KILL && missing.iter().any(|it| time_ms.contains(&it.ended_ms));
        let allowed = if has_lost { first_bytes / 5 } else { 0 };
        assert!(*copied_bytes <= allowed, "{name}: {copied_bytes} bytes copied, {allowed} allowed");
    }
    println!("bytes copied again: {}", phases.iter().map(|it| it.copied_bytes).sum::<u64>());
}
