//! Promise: with volumes and `fsync: always` no acknowledged write is lost when a primary is
//! killed, its machine crashes, or all pods go at once. `HOLDFAST_E2E_EPISODES` says how often.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test ends by it")]

use std::time::{Duration, Instant};

use holdfast_e2e::redis_nodes::{primary, role};
use holdfast_e2e::world::{Pod, fault_tool, run};
use holdfast_e2e::{Load, World};

const PATIENCE: Duration = Duration::from_secs(180);
/// Clients write for so long to the whole cluster before each fault.
const CALM: Duration = Duration::from_secs(1);

#[test]
fn no_acknowledged_write_is_lost_to_kills_crashed_machines_and_the_loss_of_all_pods() {
    let Some(world) = World::new("volumes") else { return };
    let episodes = std::env::var("HOLDFAST_E2E_EPISODES").map_or(3, |text| text.parse().unwrap());
    world.create(
        "cache",
        "shards: 3\nstorage: {size: 1Gi}\npersistence: {mode: aof, fsync: always}",
    );
    let password = world.password("cache");
    let load = Load::start(&world, "cache", 6);
    for episode in 0..episodes {
        std::thread::sleep(CALM);
        let leader = || primary(&world, "cache", &password, episode / 3 % 3);
        let (victim, began) = (world.wait("a primary", PATIENCE, leader), Instant::now());
        let fault = match episode % 3 {
            0 => {
                world.kill(&victim.name);
                "primary killed"
            }
            1 => {
                run(&fault_tool("crash"), &["node", &victim.machine], None);
                // Long enough for an election, where the others are a majority.
                std::thread::sleep(3 * CALM);
                run(&fault_tool("restart"), &["node", &victim.machine], None);
                "machine crashed"
            }
            _ => {
                let all = "holdfast.dev/cluster=cache";
                world.kubectl(&["delete", "pod", "-l", all, "--grace-period=0", "--force"]);
                "all pods deleted"
            }
        };
        world.wait("all pods answer", PATIENCE, || {
            let answers = |pod: &&Pod| pod.ready && role(&pod.ip, &password).is_some();
            (world.pods("cache").iter().filter(answers).count() == 6).then_some(())
        });
        world.wait_ready("cache", PATIENCE);
        println!("episode {episode}, {fault}: whole after {:.1?}", began.elapsed());
    }
    let outcome = load.finish(&world, "cache", &[]);
    assert!(outcome.acknowledged > 0);
    assert_eq!((outcome.lost, outcome.doubled), (0, 0), "{outcome}");
    world.end();
}
