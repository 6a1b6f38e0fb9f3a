//! Images roll forward and back without a client error or a lost write. A bad image stops at the
//! first pod, and reverting the spec is enough to recover.

use holdfast_e2e::load::{TIME_OUT, beside_control};
use holdfast_e2e::world::{WAIT_MAX, manifest};
use holdfast_e2e::{Load, World, other_tag, rounds, summary};
use serde_json::json;

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn images_roll_forward_and_back_under_load() {
    let world = World::new("rolls");
    world.create("cache", "shards: 3");
    world.create("control", "shards: 3\nreplicasPerShard: 0");
    let (mut times, mut gaps, mut beyond) = (Vec::new(), Vec::new(), Vec::new());
    for round in 0..rounds(2, 20) {
        let before = world.pods("cache");
        let image = json!({"image": {"tag": (round % 2 == 0).then(other_tag)}});
        let (took, [outcome, control]) = beside_control(&world, 3, || world.change("cache", image));
        outcome.assert_unharmed();
        assert!(world.pods("cache").iter().zip(before).all(|(new, old)| new.uid != old.uid));
        times.push(took);
        let noise = control.longest_gap();
        assert!(outcome.unknown == 0 || noise > TIME_OUT / 2, "not the machine's: {outcome}");
        beyond.extend(outcome.longest_gaps.iter().map(|gap| gap.saturating_sub(noise)));
        gaps.extend(outcome.longest_gaps);
    }
    println!("an update: {}", summary(&times));
    // With 60 samples, the 99th percentile is the maximum.
    println!("a shard without writes: {}", summary(&gaps));
    println!("beyond the control: {}", summary(&beyond));
    world.end();
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn a_bad_image_takes_one_replica_and_is_taken_back() {
    let world = World::new("bad-image");
    world.create("cache", "shards: 3");
    let (before, load) = (world.pods("cache"), Load::start(&world, "cache", 3));
    world.edit("cache", json!({"image": {"tag": "missing"}}));
    world.wait("the status tells why it has stopped", WAIT_MAX, || {
        let object = world.object("cache")?;
        object["status"]["operation"]["step"].as_str()?.contains("ImagePull").then_some(())
    });
    println!("taken back in {:.1?}", world.change("cache", json!({"image": {"tag": null}})));
    let untouched = world.pods("cache").into_iter().filter(|pod| before.contains(pod));
    assert_eq!(untouched.count(), 5);
    load.finish(&world, "cache", &[]).assert_unharmed();
    world.end();
}

/// If running pods kept their old anti-affinity rule, the last pod would stay Pending forever.
#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn a_spread_that_cannot_be_had_is_taken_back() {
    let world = World::on_three_nodes("crowded");
    let spec = "shards: 1\nreplicasPerShard: 3\nscheduling: {spread: {node: Required}}";
    world.apply(&manifest("cache", spec)).unwrap();
    world.wait("each of the three machines runs a pod", WAIT_MAX, || {
        let (running, waiting): (Vec<_>, Vec<_>) =
            world.pods("cache").into_iter().partition(|pod| pod.runs);
        (running.len() == 3 && waiting.len() == 1).then_some(())
    });
    world.change("cache", json!({"scheduling": {"spread": {"node": "Preferred"}}}));
    assert_eq!(world.pods("cache").iter().filter(|pod| pod.ready).count(), 4);
    world.end();
}
