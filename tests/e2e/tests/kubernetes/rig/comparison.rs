//! The faults that valkey-operator c33988f with Valkey 9.1.2 was measured under on tests/rig,
//! applied to Holdfast: three shards of two pods, and one writer per shard.
//!
//! Times are printed beside the recorded ones, so valkey-operator need not be installed. The tests
//! assert that no write is lost, except in the asynchronous replication window of a primary that is
//! killed or partitioned.

use std::time::Duration;

use holdfast_e2e::rig::do_to_node;
use holdfast_e2e::strike::strike;
use holdfast_e2e::world::DURABLE;
use holdfast_e2e::{Load, Pod, World, other_tag, rounds, summary};
use serde_json::json;

fn row(what: &str, rival: &str, times: &[Duration]) {
    println!("| {what} | {rival} | {} |", summary(times));
}

/// Prints the table row for a fault, and returns the number of acknowledged writes lost.
fn strikes(
    world: &World,
    what: &str,
    rival: &str,
    harm: impl Fn(&Pod),
    repair: impl Fn(&Pod),
) -> u64 {
    let outcomes = (0..rounds(1, 4)).map(|round| strike(world, round, &harm, &repair));
    let (gaps, lost): (Vec<_>, Vec<_>) = outcomes.map(|one| (one.longest_gap(), one.lost)).unzip();
    println!("| {what} | {rival} | {}, lost {lost:?} |", summary(&gaps));
    lost.iter().sum()
}

/// Returns the job's result and the longest gap between writes while it ran.
fn under_load<T>(world: &World, job: impl FnOnce() -> T) -> (T, Duration) {
    let load = Load::start(world, "cache", 3);
    let done = job();
    let outcome = load.finish(world, "cache", &[]);
    outcome.assert_kept();
    (done, outcome.longest_gap())
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn without_volumes() {
    let world = World::on_rig("rival");
    let create = |_| {
        world.kubectl(&["delete", "redisclusters", "--all", "--cascade=foreground"]);
        world.create("cache", "shards: 3")
    };
    let times: Vec<_> = (0..rounds(1, 5)).map(create).collect();
    row("apply until all views are equal", "18-26 s", &times);
    let kill = |pod: &Pod| world.kill_now(&pod.name);
    strikes(&world, "container killed", "2.8-3.2 s, all lost in 2 of 4", kill, |_| ());
    for (how, rival) in [("--wait", "0.63 s"), ("--force", "1.0 s")] {
        let delete = |pod: &Pod| drop(world.kubectl(&["delete", "pod", &pod.name, how]));
        let lost = strikes(&world, &format!("delete pod {how}"), rival, delete, |_| ());
        assert!(lost == 0 || how == "--force", "a hand-over has lost writes");
    }
    let [cut, heal] = ["cut", "heal"].map(|tool| |pod: &Pod| world.do_to_pod(tool, &pod.name));
    strikes(&world, "pod cut off", "3.1 s", cut, heal);
    let image = json!({"image": {"tag": other_tag()}});
    let (took, gap) = under_load(&world, || world.change("cache", image));
    row("rolling update, in all", "75 s", &[took]);
    row("rolling update", "78 ms", &[gap]);
    let scale = |n: u8| under_load(&world, || world.change("cache", json!({ "shards": n }))).1;
    let (out, back): (Vec<_>, Vec<_>) = (0..rounds(1, 4)).map(|_| (scale(4), scale(3))).unzip();
    row("3 to 4 shards", "101 ms", &out);
    row("4 to 3 shards", "47 ms", &back);
    world.end();
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn with_volumes() {
    let world = World::on_rig("rival-volumes");
    world.create("cache", DURABLE);
    let password = world.password("cache");
    let kill = |pod: &Pod| world.kill_now(&pod.name);
    strikes(&world, "container killed, volumes", "2.9 s", kill, |_| ());
    let replace = || {
        world.replace_all_pods(&["cache"]);
        world.wait_whole("cache", &password);
    };
    let gaps: Vec<_> = (0..rounds(1, 4)).map(|_| under_load(&world, replace).1).collect();
    row("all pods force-deleted, volumes", "15.4 s", &gaps);
    let [off, on] = ["crash", "restart"].map(|tool| |pod: &Pod| do_to_node(tool, &pod.node));
    strikes(&world, "machine crashed", "3.7 s", off, on);
    world.end();
}
