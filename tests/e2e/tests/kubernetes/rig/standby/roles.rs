//! Planned switchovers under writes, and a forced promotion with its failback.

use std::thread::sleep;
use std::time::Duration;

use holdfast_e2e::rig::fault_tool;
use holdfast_e2e::summary;
use holdfast_e2e::world::{WAIT_MAX, run};
use jiff::Timestamp;
use serde_json::json;

use super::clients::{self, Outcome, Write, acknowledged};
use super::regions::{PASSWORD, Site, now_ms, with_one_operator, with_two_operators};

const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Long enough for every writer to have its turn.
const WRITING: Duration = Duration::from_secs(2);

/// The east is the primary, and each is prepared to follow the other.
fn create_pair(east: Site<'_>, west: Site<'_>, [of_east, of_west]: [&str; 2]) {
    east.create(&format!("{of_east}\n{}", west.as_source(false)));
    east.fill();
    west.create(&format!("{of_west}\nreplicasPerShard: 0\n{}", east.as_source(true)));
    west.catch_up();
}

/// For the gate, whose host may be busy. So it does not judge the pause.
#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn one_switchover_loses_nothing() {
    with_one_operator("switch", |east, west| {
        create_pair(east, west, ["shards: 2\nreplicasPerShard: 0", "shards: 1"]);
        switch_over(east, west, 1);
    });
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn ten_switchovers_lose_nothing_and_pause_for_seconds() {
    with_two_operators("switches", |east, west| {
        create_pair(east, west, ["shards: 3", "shards: 2"]);
        let pauses = switch_over(east, west, 10);
        assert!(pauses.iter().all(|pause| *pause <= PAUSE_MAX), "{}", summary(&pauses));
    });
}

/// Returns the longest time without an acknowledgement that a writer had in each switchover.
fn switch_over<'a>(mut primary: Site<'a>, mut standby: Site<'a>, count: usize) -> Vec<Duration> {
    let (writers, mut rounds) = (clients::write_to(&[primary, standby]), Vec::new());
    sleep(WRITING);
    for round in 0..count {
        let began_ms = now_ms();
        let said = standby.plugin(&format!("promote cache --from-context {}", primary.region));
        (primary, standby) = (standby, primary);
        println!("switchover {round}, after {} ms: {}", now_ms() - began_ms, said.trim());
        standby.catch_up();
        sleep(WRITING);
        assert_eq!(standby.copied_bytes(), 0, "the old primary needed a copy");
        for site in [primary, standby] {
            site.world.wait_ready("cache", WAIT_MAX);
        }
        rounds.push((began_ms, primary.region));
    }
    let history = writers.stop();
    let missing = clients::missing(primary, &history).concat();
    let lost: Vec<_> = acknowledged(missing.iter().map(|it| &it.1)).collect();
    let written = acknowledged(history.iter().flatten()).count();
    println!("{written} transactions acknowledged, {} lost, 0 bytes copied", lost.len());
    assert!(lost.is_empty(), "{lost:?}");
    standby.catch_up();
    standby.assert_holds(&primary.content());
    let ends_ms = rounds.iter().skip(1).map(|round| round.0).chain([i64::MAX]);
    let pauses = rounds.iter().zip(ends_ms).map(|(round, end_ms)| pause(&history, *round, end_ms));
    let pauses: Vec<_> = pauses.collect();
    let mut early = acknowledged(history.iter().flatten()).filter(|it| it.ended_ms < rounds[0].0);
    assert!(early.all(|write| write.region != rounds[0].1), "the first standby took a write");
    println!("never two writable clusters; the write pause: {}", summary(&pauses));
    pauses
}

/// The longest pause of a writer in one switchover. Panics if the old primary took a write that was
/// sent after the new one had acknowledged its first, on any shard.
fn pause(history: &[Vec<Write>], (began_ms, region): (i64, &str), end_ms: i64) -> Duration {
    let is_within = |write: &&Write| (began_ms..end_ms).contains(&write.ended_ms);
    let all = || acknowledged(history.iter().flatten()).filter(is_within);
    let opened_ms = all().filter(|it| it.region == region).map(|it| it.ended_ms).min();
    let opened_ms = opened_ms.expect("the new primary takes writes");
    let late = all().find(|write| write.region != region && write.sent_ms > opened_ms);
    assert!(late.is_none(), "two writable clusters: the {region} since {opened_ms}, and {late:?}");
    let longest_ms = history.iter().map(|writes| {
        let writes: Vec<_> = acknowledged(writes).collect();
        let resumes = writes.iter().any(|write| is_within(write) && write.region == region);
        assert!(resumes, "a writer did not reach the {region}");
        let pairs = writes.windows(2).filter(|pair| is_within(&pair[1]));
        pairs.map(|pair| pair[1].ended_ms - pair[0].ended_ms).max().unwrap()
    });
    Duration::from_millis(longest_ms.max().unwrap() as u64)
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn a_forced_promotion_has_what_status_claims_and_the_failback_needs_consent() {
    with_two_operators("force", |east, west| {
        create_pair(east, west, ["shards: 3\nreplicasPerShard: 0", "shards: 2"]);
        let writers = clients::write_to(&[east]);
        sleep(3 * WRITING);
        // The link fails first, so that the east is sure to have writes of its own.
        let cut_ms = now_ms();
        west.cut_agent_off(east);
        sleep(WRITING);
        let pods = east.world.kubectl(&["get", "pods", "-o=jsonpath={.items[*].metadata.name}"]);
        pods.split(' ').for_each(|pod| east.world.do_to_pod("cut", pod));
        let (history, began_ms) = (writers.stop(), now_ms());
        let said = west.plugin("promote cache --force");
        println!("after {} ms: {}", now_ms() - began_ms, said.trim());
        check_promotion(west, &history, cut_ms);
        let mut nodes = west.primaries().into_iter();
        assert!(nodes.any(|mut node| node.text("SET only-in-the-west 1") == "OK"));
        run(&fault_tool("heal"), &["all"], None);
        fail_back(east, west, &history);
    });
}

fn check_promotion(west: Site<'_>, history: &[Vec<Write>], cut_ms: i64) {
    let promotion = west.status()["promotion"].take();
    assert!(promotion["forced"] == true && promotion["incompleteSlots"] == 0, "{promotion}");
    let until = promotion["completeUntil"].as_str().expect("status names a time");
    let until_ms = until.parse::<Timestamp>().unwrap().as_millisecond();
    let mut lost = 0;
    for (numbers, missing) in clients::lists(west).iter().zip(clients::missing(west, history)) {
        for (number, write) in missing.iter().filter(|it| it.1.outcome == Outcome::Acknowledged) {
            assert!(Some(number) > numbers.iter().max(), "no prefix: it lacks {number}, {write:?}");
            assert!(write.ended_ms >= until_ms, "complete until {until_ms}, but without {write:?}");
            lost += 1;
        }
    }
    println!(
        "each list is a prefix, complete until {} ms after the partition began; {lost} of {} \
         transactions are lost, all later",
        until_ms - cut_ms,
        acknowledged(history.iter().flatten()).count()
    );
    assert!(lost > 0, "the partition had no effect");
    assert!(until_ms > cut_ms - 3000, "status claims much less than is true: {promotion}");
}

fn fail_back(east: Site<'_>, west: Site<'_>, history: &[Vec<Write>]) {
    east.world.reconcile("cache");
    east.world.wait_whole("cache", PASSWORD);
    east.world.edit("cache", json!({"standby": {"enabled": true}}));
    east.world.wait_for_condition("cache", "Standby", "False Diverged");
    println!("{}", east.world.condition("cache", "Standby"));
    let own = east.content();
    east.world.edit("cache", json!({"standby": {"acceptDataLoss": "loss-of-another-case"}}));
    sleep(Duration::from_secs(5));
    let status = east.status();
    assert!(status["dataLossId"].is_string() && east.copied_bytes() == 0, "{status}");
    east.assert_holds(&own);
    let missing = clients::missing(east, history).concat();
    assert_eq!(acknowledged(missing.iter().map(|it| &it.1)).count(), 0, "lost without consent");

    east.plugin("accept-data-loss cache");
    east.catch_up();
    println!("with consent, the east has copied {} bytes", east.copied_bytes());
    east.assert_holds(&west.content());
}
