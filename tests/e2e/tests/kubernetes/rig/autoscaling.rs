//! The sample HorizontalPodAutoscaler, with the real metrics-server, scales a cluster out under
//! load. It changes nothing during the migration, and cannot scale in below the data.

use std::time::Duration;

use holdfast_e2e::redis_nodes::{connect, keys_on_primaries, primary};
use holdfast_e2e::rig::fault_tool;
use holdfast_e2e::world::{WAIT_MAX, run};
use holdfast_e2e::{Load, World, in_repository};
use holdfast_wire::slot::key_slot;
use serde_json::{Value, json};

/// A smaller CPU request would starve the migration on a busy host, so the target is low instead.
const SPEC: &str = "shards: 2\nmaxMemory: 32Mi\nresources: {requests: {cpu: 150m, memory: 96Mi}}\n\
                    rebalance: {policy: Memory, bandwidthPerSecond: 4Mi}";

/// 40 MB in all, which is more than one shard can hold.
const KEYS: usize = 400;
const VALUE_BYTES: usize = 100_000;

fn fill(world: &World, password: &str) {
    let mut nodes = [0, 1].map(|shard| {
        let pod = primary(world, "cache", password, shard).unwrap();
        connect(&pod.ip, password, Duration::from_secs(60)).unwrap()
    });
    for key in (0..KEYS).map(|number| format!("fill:{number}")) {
        let node = &mut nodes[usize::from(key_slot(key.as_bytes()).0 / 8192)];
        redis::cmd("SET").arg(&key).arg(vec![b'x'; VALUE_BYTES]).exec(node).unwrap();
    }
}

/// Applies the sample with these bounds and this CPU target. It scales in without delay.
fn autoscale(world: &World, [min, max]: [u32; 2], cpu_percent: u32) {
    let sample = in_repository("crds/integrations/hpa.yaml");
    let sample = world.kubectl(&["create", "--dry-run=client", "-o=json", "-f", &sample]);
    let mut hpa: Value = sample.parse().unwrap();
    let spec = &mut hpa["spec"];
    (spec["minReplicas"], spec["maxReplicas"]) = (json!(min), json!(max));
    spec["behavior"] = json!({"scaleDown": {"stabilizationWindowSeconds": 0}});
    spec["metrics"][0]["containerResource"]["target"]["averageUtilization"] = json!(cpu_percent);
    spec["metrics"][1]["containerResource"]["target"]["averageUtilization"] = json!(9000);
    world.apply(&hpa.to_string()).unwrap();
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn an_hpa_scales_out_under_load_and_never_below_the_data() {
    let world = World::on_rig("hpa");
    run(&fault_tool("addon"), &["metrics-server"], None);
    world.create("cache", SPEC);
    let password = world.password("cache");
    fill(&world, &password);
    let object = || world.object("cache").unwrap();
    let until_desired = |shards: u32| {
        let what = format!("the autoscaler asks for {shards} shards");
        world.wait(&what, WAIT_MAX, || (object()["spec"]["shards"] == shards).then_some(()));
    };
    let load = Load::start(&world, "cache", 3);
    autoscale(&world, [2, 3], 1);
    until_desired(3);

    // From the first migration on, a much lower demand must have no effect until the pause ends.
    let is_paused = |object: &Value| object["status"]["autoscalingPause"].is_object();
    let is_migrating = || object()["status"]["slots"]["migrating"].as_i64() > Some(0);
    world.wait("slots move to the new shard", WAIT_MAX, || {
        (is_migrating() && object()["status"]["shards"] == 3).then_some(())
    });
    autoscale(&world, [1, 3], 1_000_000);
    let active = r#"-o=jsonpath={.status.conditions[?(@.type=="ScalingActive")].status}"#;
    let (mut was_inactive, mut has_settled) = (false, false);
    world.wait("the pause ends", WAIT_MAX, || {
        let now = object();
        if !is_paused(&now) {
            return Some(());
        }
        assert_eq!(now["spec"]["shards"], 3);
        has_settled |= now["status"]["autoscalingPause"]["until"].is_string();
        was_inactive = was_inactive || world.kubectl(&["get", "hpa", "cache", active]) == "False";
        None
    });
    assert!(was_inactive && has_settled);

    until_desired(1);
    world.wait_for_condition("cache", "Ready", "False Blocked: cache: the data does not fit");
    let status = object()["status"].clone();
    assert!(status["readyShards"] == 3 && status["autoscalingPause"].is_null(), "{status}");

    // The count that was held back does not keep the autoscaler from following the load again.
    autoscale(&world, [1, 3], 1);
    until_desired(3);
    world.wait_ready("cache", WAIT_MAX);
    load.finish(&world, "cache", &[]).assert_kept();
    let keys = keys_on_primaries(&world, "cache", &password);
    assert_eq!(keys.keys().filter(|key| key.starts_with("fill:")).count(), KEYS);
    world.end();
}
