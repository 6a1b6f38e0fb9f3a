//! After a primary is killed, its shard accepts writes again within seconds. No write is lost that
//! was acknowledged more than a second before. This also holds for one and two shards without
//! arbiters, where the nodes have no majority for an election.

use std::time::Duration;

use holdfast_e2e::redis_nodes::primary;
use holdfast_e2e::strike::strike;
use holdfast_e2e::{Load, Pod, World, summary};

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn three_shards_fail_over_ten_times() {
    kill_primaries("failover3", 3, 10);
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn one_shard_fails_over_five_times() {
    kill_primaries("failover1", 1, 5);
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn two_shards_fail_over_five_times() {
    kill_primaries("failover2", 2, 5);
}

/// Alternates between killing the pod's processes (the kubelet restarts them in place, empty) and
/// force-deleting the pod. With fewer than three shards it also deletes the pod gracefully: the
/// nodes cannot hold an election there, so a terminating primary must switch over.
fn kill_primaries(test: &str, shards: u16, times: u32) {
    let world = World::on_rig(test);
    // Failback must not move primaries while failovers are timed.
    let spec = "failover: {failback: Never}\narbiters: {enabled: false}";
    world.create("cache", &format!("shards: {shards}\n{spec}"));
    let password = world.password("cache");
    let mut gaps = Vec::new();
    for round in 0..times {
        let harm = |victim: &Pod| {
            if round % 2 == 0 {
                world.kill(&victim.name);
            } else {
                let is_forced = shards >= 3 || round % 4 == 1;
                let force: &[&str] = if is_forced { &["--grace-period=0", "--force"] } else { &[] };
                world.kubectl(&[&["delete", "pod", &victim.name], force].concat());
            }
        };
        gaps.push(strike(&world, round, harm, |_| ()).longest_gap());
    }
    println!("{test}: unavailability of the shard, {}", summary(&gaps));
    if shards >= 3 {
        spread_again(&world, &password, shards);
    }
    world.end();
}

/// Failovers leave most primaries on one Kubernetes node. Failback spreads them again under load.
fn spread_again(world: &World, password: &str, shards: u16) {
    let load = Load::start(world, "cache", shards);
    let auto = r#"{"spec":{"failover":{"failback":"Auto"}}}"#;
    world.kubectl(&["patch", "rediscluster", "cache", "--type=merge", "-p", auto]);
    let kube_nodes = world.wait("no machine leads most shards", Duration::from_secs(60), || {
        let leaders = (0..u32::from(shards)).map(|shard| primary(world, "cache", password, shard));
        let mut kube_nodes: Vec<String> =
            leaders.map(|pod| Some(pod?.node)).collect::<Option<_>>()?;
        kube_nodes.sort();
        let most = kube_nodes.chunk_by(|a, b| a == b).map(<[String]>::len).max()?;
        (most * 2 < usize::from(shards)).then_some(kube_nodes)
    });
    let outcome = load.finish(world, "cache", &[]);
    println!("primaries lead from {kube_nodes:?}; {outcome}");
    assert_eq!(outcome.lost, 0, "{outcome}");
}
