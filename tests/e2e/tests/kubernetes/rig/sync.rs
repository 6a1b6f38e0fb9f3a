//! With `durability.mode: Sync`, no fault loses an acknowledged write, planned changes fail no
//! write, and only a user can give up the last in-sync copy.

use std::thread::sleep;
use std::time::{Duration, Instant};

use holdfast_e2e::redis_nodes::{connect, primary};
use holdfast_e2e::rig::{do_to_node, fault_tool};
use holdfast_e2e::world::{DURABLE, WAIT_MAX, run};
use holdfast_e2e::{Load, Pod, World, program, rounds};
use serde_json::{Value, json};

const SYNC: &str =
    "storage: {size: 1Gi}\ndurability: {mode: Sync}\nscheduling: {spread: {node: Required}}";

fn status(world: &World) -> Value {
    world.object("cache").unwrap()["status"].take()
}

fn since(world: &World) -> String {
    status(world)["durability"]["since"].as_str().unwrap_or_default().to_owned()
}

/// Kills the process, so that it cannot switch over, and replaces the pod and its volume.
fn delete_volume(world: &World, pod: &Pod) {
    let claim = format!("pvc/data-{}", pod.name);
    let uid = || world.try_kubectl(&["get", &claim, "-o=jsonpath={.metadata.uid}"]).stdout;
    let before = uid();
    world.kubectl(&["delete", &claim, "--wait=false"]);
    world.kill_now(&pod.name);
    world.kubectl(&["delete", "pod", &pod.name, "--grace-period=1"]);
    world.wait("the claim is gone", WAIT_MAX, || (uid() != before).then_some(()));
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn no_acknowledged_write_is_lost_to_crashes_partitions_and_deleted_volumes() {
    let world = World::on_rig("sync-faults");
    world.create("cache", &format!("shards: 3\n{SYNC}"));
    let (password, promised) = (world.password("cache"), since(&world));
    let load = Load::start(&world, "cache", 6);
    for episode in 0..rounds(3, 21) {
        // With two primaries on the victim's Kubernetes node, there would be no election.
        let mut primaries = world.wait("the primaries are spread", WAIT_MAX, || {
            let found = (0..3).map(|shard| primary(&world, "cache", &password, shard));
            let pods: Vec<Pod> = found.collect::<Option<_>>()?;
            let is_spread = (0..3).all(|at| pods[at].node != pods[(at + 1) % 3].node);
            (is_spread && world.is_ready("cache")).then_some(pods)
        });
        load.go_on(&world);
        let (victim, began) = (primaries.remove(episode as usize / 3 % 3), Instant::now());
        let (fault, repair) = match episode % 3 {
            0 => {
                do_to_node("crash", &victim.node);
                ("Kubernetes node crashed", Some("restart"))
            }
            1 => {
                // Clients still reach both sides.
                let (one, other) = (&primaries[0].node, &primaries[1].node);
                let args = ["node", &victim.node, "--from", one, "--from", other];
                run(&fault_tool("cut"), &args, None);
                ("Kubernetes node cut off", Some("heal"))
            }
            _ => {
                delete_volume(&world, &victim);
                ("volume deleted", None)
            }
        };
        // A reply may have been on its way when the fault began.
        load.go_on(&world);
        load.go_on(&world);
        if let Some(tool) = repair {
            do_to_node(tool, &victim.node);
        }
        world.wait_whole("cache", &password);
        println!("episode {episode}, {fault}: whole after {:.1?}", began.elapsed());
    }
    load.finish(&world, "cache", &[]).assert_kept();
    assert!(!promised.is_empty() && since(&world) == promised);
    world.end();
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn switching_updating_and_scaling_fail_no_write() {
    let world = World::on_rig("sync-changes");
    world.create("cache", DURABLE);
    let load = Load::start(&world, "cache", 6);
    let uids = || world.pods("cache").into_iter().map(|pod| pod.uid).collect::<Vec<_>>();
    let switch_to = |mode: &str| {
        let before = uids();
        let took = world.change("cache", json!({"durability": {"mode": mode}}));
        println!("{mode} after {took:.1?}");
        assert_eq!((&status(&world)["durability"]["mode"], uids()), (&json!(mode), before));
    };
    switch_to("Sync");
    let (promised, before) = (since(&world), uids());
    let update = json!({"podTemplate": {"annotations": {"example.com/round": "2"}}});
    for edit in [update, json!({"shards": 4}), json!({"shards": 3})] {
        println!("{edit} after {:.1?}", world.change("cache", edit.clone()));
        assert!(!promised.is_empty() && since(&world) == promised);
    }
    assert!(uids().iter().all(|uid| !before.contains(uid)));
    switch_to("Async");
    load.finish(&world, "cache", &[]).assert_unharmed();
    world.end();
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn a_lost_last_copy_blocks_the_shard_until_the_loss_is_accepted() {
    let world = World::on_rig("sync-loss");
    world.create("cache", &format!("shards: 1\nmode: Standalone\n{SYNC}"));
    let (password, promised) = (world.password("cache"), since(&world));
    let increment = |pod: &Pod, key: &str| -> Option<u64> {
        let mut node = connect(&pod.ip, &password, Duration::from_secs(3)).ok()?;
        redis::cmd("INCR").arg(key).query(&mut node).ok()
    };
    let (mut pods, shard) = (world.pods("cache"), status(&world)["shardStatus"][0].take());
    pods.sort_by_key(|pod| shard["primary"] != pod.name);
    let (last, stale) = (&pods[0], &pods[1]);
    assert_eq!(increment(last, "kept"), Some(1));
    world.do_to_pod("cut", &stale.name);
    world.wait("the primary goes on alone", WAIT_MAX, || increment(last, "lost"));
    delete_volume(&world, last);
    world.do_to_pod("heal", &stale.name);

    world.wait_for_condition("cache", "Ready", "False Blocked");
    // Longer than the operator waits before a takeover in Async mode.
    sleep(Duration::from_secs(12));
    (0..2).for_each(|_| world.reconcile("cache"));
    let durable = world.condition("cache", "Durable");
    assert!(
        durable.starts_with("False NoInSyncCopy") && durable.contains(&stale.name),
        "{durable}"
    );
    assert_eq!(increment(stale, "refused"), None);

    let accept = ["accept-data-loss", "cache", "--shard", "0", "-n", &world.namespace];
    run(&program("kubectl-holdfast"), &accept, None);
    world.wait_ready("cache", WAIT_MAX);
    assert_eq!((increment(stale, "kept"), increment(stale, "lost")), (Some(2), Some(1)));
    assert!(since(&world) > promised);
    let events = world.kubectl(&["get", "events", "--field-selector=type=Warning"]);
    assert!(events.contains("DataLossAccepted"), "{events}");
    world.end();
}
