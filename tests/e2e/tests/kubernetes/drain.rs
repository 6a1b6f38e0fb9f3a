//! Promise: a machine is drained and the control plane is away without clients noticing; clusters
//! that are too small to elect survive killed containers and crashed machines.

use std::thread::sleep;
use std::time::{Duration, Instant};

use holdfast_e2e::api::API;
use holdfast_e2e::redis_nodes::primary;
use holdfast_e2e::strike::strike;
use holdfast_e2e::world::{PATIENCE, do_to_machine, fault_tool, run};
use holdfast_e2e::{Load, Pod, World, rounds, summary};
use serde_json::json;

#[test]
fn a_drain_goes_unnoticed_and_leaves_a_last_copy_alone() {
    let Some(world) = World::new("drain") else { return };
    world.create("cache", "shards: 3");
    world.create("single", "shards: 1\nreplicasPerShard: 0");
    let (single, password) = (world.pods("single"), world.password("cache"));
    let machine = &single[0].machine;
    let leaders = (0..3).filter_map(|shard| primary(&world, "cache", &password, shard));
    println!("{machine} leads {}", leaders.filter(|pod| pod.machine == *machine).count());
    let loads = ["cache", "single"].map(|name| (name, Load::start(&world, name, 3)));
    let drain = |timeout| {
        let nodes = "--pod-selector=holdfast.dev/cluster";
        world.try_kubectl(&["drain", machine, nodes, "--delete-emptydir-data", timeout])
    };
    assert!(!drain("--timeout=6s").status.success(), "the budget has let the last copy go");
    assert_eq!(world.pods("single"), single);
    assert!(world.kubectl(&["get", "events"]).contains("set spec.replicasPerShard to 1"));
    world.change("single", json!({"replicasPerShard": 1}));
    assert!(drain("--timeout=120s").status.success());
    for (name, load) in loads {
        world.wait_whole(name, &world.password(name));
        assert!(world.pods(name).iter().all(|pod| pod.machine != *machine));
        load.finish(&world, name, &[]).assert_unharmed();
    }
    world.kubectl(&["uncordon", machine]);
    world.end();
}

/// The story: the replica's empty successor was ready at once, and the budget let the primary go.
#[test]
fn an_empty_pod_is_no_copy_to_a_budget() {
    let Some(world) = World::new("budget") else { return };
    world.create("cache", "shards: 1");
    let leader = primary(&world, "cache", &world.password("cache"), 0).unwrap();
    let replica = world.pods("cache").into_iter().find(|pod| *pod != leader).unwrap();
    world.edit("cache", json!({"paused": true}));
    world.kubectl(&["wait", "rediscluster/cache", "--for=condition=Paused"]);
    let evict = |pod: &Pod| {
        let path = format!("/api/v1/namespaces/{}/pods/{}/eviction", world.namespace, pod.name);
        let eviction =
            json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod.name}});
        API.ask("POST", &path, "json", &eviction).unwrap().0 == 201
    };
    world.wait("the replica may go", PATIENCE, || evict(&replica).then_some(()));
    world.wait("the kubelet has asked its successor", PATIENCE, || {
        let events = world.kubectl(&["get", "events", "--field-selector=reason=Unhealthy"]);
        let pods = world.pods("cache");
        let runs =
            pods.iter().any(|pod| pod.runs && ![&leader.uid, &replica.uid].contains(&&pod.uid));
        (runs && events.contains("Readiness probe failed")).then_some(())
    });
    assert!(!evict(&leader), "the only copy was let go");
    world.change("cache", json!({"paused": false}));
    world.wait("the primary may go now", PATIENCE, || evict(&leader).then_some(()));
    world.end();
}

#[test]
fn clients_do_not_notice_that_the_control_plane_is_away() {
    let Some(world) = World::new("blind") else { return };
    world.create("cache", "shards: 3");
    let (before, load) = (world.pods("cache"), Load::start(&world, "cache", 3));
    run(&fault_tool("crash"), &["control-plane"], None);
    // Longer than the operator's Lease in any case.
    sleep(Duration::from_secs(rounds(20, 300).into()));
    run(&fault_tool("restart"), &["control-plane"], None);
    let back = Instant::now();
    world.wait("the API server answers", PATIENCE, || world.object("cache"));
    world.change("cache", json!({"shards": 4}));
    println!("a shard was added {:.0?} after the control plane came back", back.elapsed());
    assert!(world.pods("cache").starts_with(&before));
    load.finish(&world, "cache", &[]).assert_unharmed();
    world.end();
}

#[test]
fn one_and_two_shards_survive_kills_and_crashed_machines() {
    const TAINT: &str = "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute";
    for shards in [1, 2] {
        let Some(world) = World::new(&format!("small{shards}")) else { return };
        world.create(
            "cache",
            &format!("shards: {shards}\nscheduling: {{spread: {{node: Required}}}}"),
        );
        // The kubelet would hold a container back for ever longer that has died before.
        let renew = |pod: &Pod| drop(world.kubectl(&["delete", "pod", &pod.name]));
        let kill = |round| strike(&world, round, |pod| world.kill_now(&pod.name), renew);
        let gaps: Vec<_> = (0..rounds(1, 10)).map(|round| kill(round).longest_gap()).collect();
        println!("{shards}x1, container killed: {}", summary(&gaps));
        // Silence proves nothing: somebody has to vouch that the machine is off.
        let off = |pod: &Pod| {
            do_to_machine("crash", &pod.machine);
            world.kubectl(&["taint", "node", &pod.machine, TAINT]);
        };
        let on = |pod: &Pod| {
            do_to_machine("restart", &pod.machine);
            world.kubectl(&["taint", "node", &pod.machine, &format!("{TAINT}-")]);
        };
        let crash = |round| strike(&world, round, off, on).longest_gap();
        let gaps: Vec<_> = (0..rounds(1, 10)).map(crash).collect();
        println!("{shards}x1, machine crashed and tainted: {}", summary(&gaps));
        world.end();
    }
}
