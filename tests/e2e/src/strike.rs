//! Injects one fault into a primary under load, and waits until the cluster has recovered.

use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::load::Outcome;
use crate::redis_nodes::primary;
use crate::world::WAIT_MAX;
use crate::{Load, Pod, World};

/// A write acknowledged this long before a fault must have reached the replica.
const WINDOW: Duration = Duration::from_secs(1);

/// Injects a fault into a primary of `cache`, a different shard each round, and undoes it once the
/// shard accepts writes again. Panics if a write outside the replication window is lost.
pub fn strike(world: &World, round: u32, harm: impl Fn(&Pod), repair: impl Fn(&Pod)) -> Outcome {
    let password = world.password("cache");
    let shards = world.object("cache").unwrap()["spec"]["shards"].as_u64().unwrap() as u32;
    let leader = || primary(world, "cache", &password, round % shards);
    let load = Load::start(world, "cache", shards as u16);
    sleep(2 * WINDOW);
    let (victim, began) = (world.wait("a primary", WAIT_MAX, leader), Instant::now());
    harm(&victim);
    world.wait("another pod leads", WAIT_MAX, || leader().filter(|pod| pod.name != victim.name));
    let promoted_at = Instant::now();
    world.wait("every writer writes", WAIT_MAX, || {
        load.has_written_since(promoted_at).then_some(())
    });
    load.stop();
    repair(&victim);
    world.wait_whole("cache", &password);
    let outcome = load.finish(world, "cache", &[(began, promoted_at)]);
    assert_eq!((outcome.lost_older_than(WINDOW), outcome.doubled), (0, 0), "{outcome}");
    outcome
}
