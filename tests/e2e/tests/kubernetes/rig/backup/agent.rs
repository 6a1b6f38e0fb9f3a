//! The archive when its agent's pod ends: with its cluster, or with its Kubernetes node.

use age::secrecy::ExposeSecret as _;
use holdfast_e2e::World;
use holdfast_e2e::rig::do_to_node;
use holdfast_e2e::s3::{S3, location};
use holdfast_e2e::secrets::secret;
use holdfast_e2e::world::{OPERATORS, WAIT_MAX};
use serde_json::json;

use super::{delete, fill, primaries};

/// Deletes the cluster right after a write, and counts the keys of its newest state.
fn keys_after_deletion(world: &World, store: &str) -> String {
    fill(world, "cache", 10, "redis.call('set', tag .. 'last' .. i, i)");
    delete(world, "cache");
    world.wait("the agent has ended", WAIT_MAX, || {
        (!world.try_kubectl(&["get", "pod", "cache-backup-0"]).status.success()).then_some(())
    });
    let recovery = format!("bootstrap: {{recovery: {{source: {store}}}}}");
    world.create("copy", &format!("shards: 1\nreplicasPerShard: 0\n{recovery}"));
    primaries(world, "copy")[0].text("DBSIZE")
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn an_encrypted_archive_has_the_last_writes_of_a_deleted_cluster() {
    let world = World::on_rig("deleted-archive");
    let (s3, key) = (S3::start(&world), age::pq::Identity::generate().to_string());
    world.apply(&secret("key", &[("age.key", key.expose_secret())])).unwrap();
    let store = location(s3.port).replace('}', ", encryptionSecret: key}");
    let backup = format!("backup: {{destination: {store}, continuous: true}}");
    world.create("cache", &format!("shards: 3\n{backup}"));
    world.wait_for_condition("cache", "ContinuousArchiving", "True");
    assert_eq!(keys_after_deletion(&world, &store), "30");
    world.end();
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn the_agent_of_a_lost_kubernetes_node_is_replaced() {
    let world = World::on_rig("lost-agent");
    let s3 = S3::start(&world);
    let (store, field) = (location(s3.port), "--output=jsonpath={..nodeName}");
    world.create("cache", "shards: 1\nreplicasPerShard: 0\narbiters: {enabled: false}");
    // The agent gets a Kubernetes node without the leading operator and the data.
    let operators = World { namespace: OPERATORS.to_owned() };
    let leader =
        operators.wait("an operator leads", WAIT_MAX, || operators.lease_holder("holdfast"));
    let operator = operators.kubectl(&["get", "pod", &leader, field]);
    let busy = format!("{operator} {}", world.pods("cache")[0].node);
    busy.split_whitespace().for_each(|kube_node| drop(world.kubectl(&["cordon", kube_node])));
    let destination: serde_json::Value = serde_saphyr::from_str(&store).unwrap();
    world.edit("cache", json!({"backup": {"destination": destination, "continuous": true}}));
    world.wait_for_condition("cache", "ContinuousArchiving", "True");
    busy.split_whitespace().for_each(|kube_node| drop(world.kubectl(&["uncordon", kube_node])));

    let kube_node = || world.try_kubectl(&["get", "pod", "cache-backup-0", field]).stdout;
    let lost = String::from_utf8(kube_node()).unwrap();
    do_to_node("crash", &lost);
    fill(&world, "cache", 10, "redis.call('set', tag .. i, i)");
    world.wait("the agent runs elsewhere", 2 * WAIT_MAX, || {
        (![lost.as_bytes(), b""].contains(&&*kube_node())).then_some(())
    });
    do_to_node("restart", &lost);
    world.wait_for_condition("cache", "ContinuousArchiving", "True");
    let windows = world.object("cache").unwrap()["status"]["backup"]["windows"].take();
    assert_eq!(windows.as_array().unwrap().len(), 1, "{windows}");
    assert_eq!(keys_after_deletion(&world, &store), "20");
    world.end();
}
