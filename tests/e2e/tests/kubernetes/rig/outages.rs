//! Clients do not notice a control plane outage. Small clusters without arbiters survive killed
//! containers and crashed Kubernetes nodes.

use std::thread::sleep;
use std::time::{Duration, Instant};

use holdfast_e2e::rig::{do_to_node, fault_tool};
use holdfast_e2e::strike::strike;
use holdfast_e2e::world::{WAIT_MAX, run};
use holdfast_e2e::{Load, Pod, World, rounds, summary};
use serde_json::json;

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn clients_do_not_notice_that_the_control_plane_is_away() {
    let world = World::on_rig("blind");
    world.create("cache", "shards: 3");
    let (before, load) = (world.pods("cache"), Load::start(&world, "cache", 3));
    run(&fault_tool("crash"), &["control-plane"], None);
    // Longer than the operator's Lease in any case.
    sleep(Duration::from_secs(rounds(20, 300).into()));
    run(&fault_tool("restart"), &["control-plane"], None);
    let back = Instant::now();
    world.wait("the API server answers", WAIT_MAX, || world.object("cache"));
    world.change("cache", json!({"shards": 4}));
    println!("a shard was added {:.0?} after the control plane came back", back.elapsed());
    assert!(world.pods("cache").starts_with(&before));
    load.finish(&world, "cache", &[]).assert_unharmed();
    world.end();
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn one_and_two_shards_survive_kills_and_crashed_kube_nodes() {
    const SPEC: &str = "arbiters: {enabled: false}\nscheduling: {spread: {node: Required}}";
    const TAINT: &str = "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute";
    for shards in [1, 2] {
        let world = World::on_rig(&format!("small{shards}"));
        world.create("cache", &format!("shards: {shards}\n{SPEC}"));
        // Replace the pod, or the kubelet's restart backoff would grow with each kill.
        let renew = |pod: &Pod| drop(world.kubectl(&["delete", "pod", &pod.name]));
        let kill = |round| strike(&world, round, |pod| world.kill_now(&pod.name), renew);
        let gaps: Vec<_> = (0..rounds(1, 10)).map(|round| kill(round).longest_gap()).collect();
        println!("{shards}x1, container killed: {}", summary(&gaps));
        // Unreachability proves nothing. The taint confirms that the Kubernetes node is off.
        let off = |pod: &Pod| {
            do_to_node("crash", &pod.node);
            world.kubectl(&["taint", "node", &pod.node, TAINT]);
        };
        let on = |pod: &Pod| {
            do_to_node("restart", &pod.node);
            world.kubectl(&["taint", "node", &pod.node, &format!("{TAINT}-")]);
        };
        let crash = |round| strike(&world, round, off, on).longest_gap();
        let gaps: Vec<_> = (0..rounds(1, 10)).map(crash).collect();
        println!("{shards}x1, machine crashed and tainted: {}", summary(&gaps));
        world.end();
    }
}
