//! The chart's fleet update moves idle clusters in turn, and the tools for on call describe them.

use std::time::Duration;

use holdfast_e2e::redis_nodes::connect;
use holdfast_e2e::world::{WAIT_MAX, manifest};
use holdfast_e2e::{World, in_repository, other_tag};
use redis::Commands;
use serde_json::{Value, json};

use super::backup::plugin;
use super::upgrade::{present_tag, upgrade_chart};

const CLUSTERS: [(&str, &str); 2] = [
    ("plain", "shards: 1\nmode: Standalone\nnetworking: {preferSameZoneReads: true}"),
    ("proxied", "shards: 1\nmode: Standalone\nsentinel: {enabled: true}\ngateway: {replicas: 1}"),
];

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn idle_clusters_take_the_default_image_in_turn_and_the_plugin_describes_them() {
    let (world, former, present) = (World::on_rig("fleet"), other_tag(), present_tag());
    let set = |values: &str| {
        let flags = ["--reuse-values", "--set", values];
        upgrade_chart(&in_repository("charts/holdfast"), &present, &flags);
    };
    let client = |name| {
        connect(&world.service_ip(name), &world.password(name), Duration::from_secs(5)).unwrap()
    };
    let apply = || CLUSTERS.map(|(name, spec)| world.apply(&manifest(name, spec)).unwrap());
    set(&format!("nodeImage.tag={former}"));
    apply();
    for (name, _) in CLUSTERS {
        world.wait_ready(name, 2 * WAIT_MAX);
        assert_eq!(client(name).incr("canary", 1), Ok(1));
    }

    let consent = format!("fleetUpdates.acceptChanges={former}:{present}");
    set(&format!("fleetUpdates.enabled=true,fleetUpdates.minReadySeconds=5,{consent}"));
    let mut updates = CLUSTERS.map(|(name, _)| {
        world.wait("it is updated", 4 * WAIT_MAX, || {
            let update = world.object(name)?["status"]["fleetUpdate"].take();
            (update["state"] == "Updated").then_some(update)
        })
    });
    set("fleetUpdates.enabled=false");
    apply();
    updates.sort_by_key(|update| update["startedAt"].to_string());
    assert!(updates[0]["readySince"].as_str().unwrap() < updates[1]["startedAt"].as_str().unwrap());
    let images = world.kubectl(&["get", "statefulsets,deployments", "-o=jsonpath={..image}"]);
    assert!(images.split(' ').all(|image| image.ends_with(&present)), "{images}");
    assert_eq!(CLUSTERS.map(|(name, _)| client(name).incr("canary", 1)), [Ok(2), Ok(2)]);
    assert!(world.kubectl(&["get", "service/plain-replicas", "-o=json"]).contains("PreferClose"));

    let top = plugin(&world, "top plain --duration 1").unwrap();
    assert!(top.contains("canary") && !top.contains("Note"), "{top}");
    let file = std::env::temp_dir().join(format!("{}.json", world.namespace));
    plugin(&world, &format!("report proxied --file {}", file.display())).unwrap();
    let text = std::fs::read_to_string(&file).unwrap();
    std::fs::remove_file(file).unwrap();
    assert!(!text.contains("canary") && !text.contains(&world.password("proxied")));
    let bundle: Value = text.parse().unwrap();
    let status = &bundle["objects"]["redisclusters/proxied"]["status"];
    assert_eq!(status["fleetUpdate"]["state"], "Updated");
    assert_eq!(bundle["nodes"]["proxied-0-0"]["keys"], json!(1), "{}", bundle["about"]);
    assert!(bundle["logs"].as_object().unwrap().keys().any(|pod| pod.starts_with("holdfast-")));
    world.end();
}
