//! With volumes and `fsync: always`, no acknowledged write is lost when a primary is killed, its
//! Kubernetes node crashes, or all pods are deleted.

use std::time::{Duration, Instant};

use holdfast_e2e::redis_nodes::primary;
use holdfast_e2e::rig::do_to_node;
use holdfast_e2e::world::WAIT_MAX;
use holdfast_e2e::{Load, World, rounds};

/// How long clients write to the healthy cluster before each fault.
const CALM: Duration = Duration::from_secs(1);

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn no_acknowledged_write_is_lost_to_kills_crashed_kube_nodes_and_the_loss_of_all_pods() {
    let world = World::on_rig("volumes");
    let episodes = rounds(3, 24);
    world.create(
        "cache",
        "shards: 3\nstorage: {size: 1Gi}\npersistence: {mode: aof, fsync: always}",
    );
    let password = world.password("cache");
    let load = Load::start(&world, "cache", 6);
    for episode in 0..episodes {
        std::thread::sleep(CALM);
        let leader = || primary(&world, "cache", &password, episode / 3 % 3);
        let (victim, began) = (world.wait("a primary", WAIT_MAX, leader), Instant::now());
        let fault = match episode % 3 {
            0 => {
                world.kill(&victim.name);
                "primary killed"
            }
            1 => {
                do_to_node("crash", &victim.node);
                // Long enough for an election, where the others are a majority.
                std::thread::sleep(3 * CALM);
                do_to_node("restart", &victim.node);
                "machine crashed"
            }
            _ => {
                world.replace_all_pods(&["cache"]);
                "all pods deleted"
            }
        };
        world.wait_whole("cache", &password);
        println!("episode {episode}, {fault}: whole after {:.1?}", began.elapsed());
    }
    load.finish(&world, "cache", &[]).assert_kept();
    world.end();
}
