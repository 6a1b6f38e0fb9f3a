//! Real nodes return to their volumes, after a hibernation or under a new manifest.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use holdfast::local::api::Api;
use holdfast_api_store::object::{items, text};
use holdfast_api_store::{Context, DeleteOptions, Target, TypeId};
use holdfast_node::config::{Config, secrets};
use redis::{Commands, Connection, InfoDict};
use serde_json::{Value, json};

use crate::memory_policy::{connect, secret};
use crate::operator::Operator;
use crate::{TIMEOUT, all, clusters, kubernetes, set_spec, until_ready};

type Fields = HashMap<String, redis::Value>;

pub(crate) async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < TIMEOUT, "timed out waiting for {what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

pub(crate) fn reason(api: &Api, kind: &str) -> String {
    let cluster = all(api, &clusters()).remove(0);
    let found = items(&cluster, &["status", "conditions"]).iter().find(|one| one["type"] == kind);
    text(found.unwrap(), &["reason"]).to_owned()
}

pub(crate) fn delete(api: &Api, kind: &TypeId, name: &str) {
    let target = Target::new(kind, "default", name);
    let options = DeleteOptions { grace_seconds: Some(0), ..DeleteOptions::default() };
    api.write(|store, at_ms| store.delete(&target, &options, &Context::new(at_ms, "test")))
        .unwrap();
}

/// Only a peer may set a directive that the operator owns.
fn peer_password(api: &Api) -> String {
    let mut config = Config::default();
    config.peer_secret = String::from_utf8(secret(api, "cache-internal", "control-password")).ok();
    secrets::peer_password(&config, UNIX_EPOCH.elapsed().unwrap().as_millis() as i64).unwrap()
}

/// Whether the operator would see the last write. A node reports its offset at intervals.
fn has_reported_its_offset(node: &mut Connection) -> bool {
    let info: InfoDict = redis::cmd("INFO").arg("replication").query(node).unwrap();
    let shards: Vec<Fields> = redis::cmd("CLUSTER").arg("SHARDS").query(node).unwrap();
    let nodes: Vec<Fields> = redis::from_redis_value_ref(&shards[0]["nodes"]).unwrap();
    nodes[0]["replication-offset"] == redis::Value::Int(info.get("master_repl_offset").unwrap())
}

pub(crate) fn hibernating(spec: &Value) -> Value {
    let mut spec = spec.clone();
    spec["hibernate"] = json!(true);
    spec
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_snapshot_may_outlast_the_grace_period_and_its_loss_is_reported() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    let spec = json!({
        "shards": 1, "replicasPerShard": 0,
        "storage": {"size": "1Gi"}, "persistence": {"mode": "snapshot"},
    });
    let pods = TypeId::new("", "pods");
    let grace = || all(api, &pods)[0]["metadata"]["deletionGracePeriodSeconds"].as_u64();
    set_spec(api, "cache", spec.clone());
    until_ready(api, || ()).await;
    for (value, delay_us, lost) in
        [("saved", "3000000", "NoLossRecorded"), ("killed", "600000000", "KeysLost")]
    {
        let mut node = connect(api).remove(0);
        let () = node.set("key", value).unwrap();
        until("the report of the write", || has_reported_its_offset(&mut node)).await;
        redis::cmd("AUTH").arg(peer_password(api)).exec(&mut node).unwrap();
        redis::cmd("CONFIG").arg(&["SET", "rdb-key-save-delay", delay_us]).exec(&mut node).unwrap();
        set_spec(api, "cache", hibernating(&spec));
        until("the pod's deletion", || grace().is_some()).await;
        assert_eq!(grace(), Some(3600));
        if value == "killed" {
            delete(api, &pods, "cache-0-0");
        }
        until("hibernation", || reason(api, "Hibernated") == "PodsStopped").await;
        set_spec(api, "cache", spec.clone());
        until_ready(api, || ()).await;
        assert_eq!(connect(api)[0].get("key"), Ok("saved".to_owned()));
        assert_eq!(reason(api, "DataLost"), lost);
    }
    kubernetes.stop(&folder).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_snapshot_before_another_mode_gets_time_for_its_size() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    let mut spec = json!({
        "shards": 1, "replicasPerShard": 0, "update": {"noReplica": "Proceed"},
        "storage": {"size": "1Gi"}, "persistence": {"mode": "snapshot"},
    });
    set_spec(api, "cache", spec.clone());
    until_ready(api, || ()).await;
    let mut node = connect(api).remove(0);
    let () = node.set("key", vec![b'x'; 32 << 20]).unwrap();
    redis::cmd("AUTH").arg(peer_password(api)).exec(&mut node).unwrap();
    redis::cmd("CONFIG").arg(&["SET", "rdb-key-save-delay", "3000000"]).exec(&mut node).unwrap();
    // The node publishes its memory use at intervals.
    tokio::time::sleep(Duration::from_secs(1)).await;
    spec["persistence"]["mode"] = json!("aof");
    set_spec(api, "cache", spec);
    let pods = TypeId::new("", "pods");
    let grace = || all(api, &pods)[0]["metadata"]["deletionGracePeriodSeconds"].as_u64();
    until("the pod's deletion", || grace().is_some()).await;
    assert!(grace() >= Some(62), "{:?}", grace());
    until_ready(api, || ()).await;
    assert_eq!(connect(api)[0].strlen("key"), Ok(32 << 20));
    kubernetes.stop(&folder).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_durable_cluster_that_wakes_without_its_first_volume_is_stalled() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    let spec = json!({"shards": 1, "storage": {"size": "1Gi"}, "durability": {"mode": "Sync"}});
    set_spec(api, "cache", spec.clone());
    until_ready(api, || ()).await;
    set_spec(api, "cache", hibernating(&spec));
    until("hibernation", || reason(api, "Hibernated") == "PodsStopped").await;
    delete(api, &TypeId::new("", "persistentvolumeclaims"), "data-cache-0-0");
    set_spec(api, "cache", spec);
    let reasons = || ["Stalled", "Durable"].map(|kind| reason(api, kind));
    until("the stall", || reasons() == ["Blocked", "NoInSyncCopy"]).await;
    kubernetes.stop(&folder).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hibernation_spares_a_pod_whose_claim_is_deleted() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    let spec = json!({
        "shards": 1, "replicasPerShard": 0,
        "storage": {"size": "1Gi"}, "persistence": {"mode": "aof"},
    });
    set_spec(api, "cache", spec.clone());
    until_ready(api, || ()).await;
    let () = connect(api)[0].set("key", "kept").unwrap();
    delete(api, &TypeId::new("", "persistentvolumeclaims"), "data-cache-0-0");
    until("the warning", || reason(api, "DataLossRisk") == "ClaimTerminating").await;
    set_spec(api, "cache", hibernating(&spec));
    let status = || all(api, &clusters())[0]["status"].to_string();
    until("the refusal", || status().contains("hibernation would destroy its volume")).await;
    set_spec(api, "cache", spec);
    until_ready(api, || ()).await;
    assert_eq!(connect(api)[0].get("key"), Ok("kept".to_owned()));
    kubernetes.stop(&folder).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standalone_manifest_merges_the_shards_on_retained_volumes() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    let mut spec = json!({
        "shards": 2, "replicasPerShard": 0,
        "storage": {"size": "1Gi"}, "persistence": {"mode": "aof"},
    });
    set_spec(api, "cache", spec.clone());
    until_ready(api, || ()).await;
    for (mut node, key) in connect(api).into_iter().zip(["b", "a"]) {
        let () = node.set(key, 1).unwrap();
    }
    delete(api, &clusters(), "cache");
    until("the pods' end", || all(api, &TypeId::new("", "pods")).is_empty()).await;
    (spec["shards"], spec["mode"]) = (json!(1), json!("Standalone"));
    set_spec(api, "cache", spec);
    until_ready(api, || ()).await;
    assert_eq!(connect(api)[0].exists(&["a", "b"]), Ok(2));
    kubernetes.stop(&folder).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sharded_manifest_over_several_databases_can_be_taken_back() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    let spec = |mode: &str, shards: u16| {
        json!({
            "mode": mode, "shards": shards, "replicasPerShard": 0,
            "storage": {"size": "1Gi"}, "persistence": {"mode": "aof"},
        })
    };
    let pods = || all(api, &TypeId::new("", "pods"));
    let increment =
        || redis::pipe().cmd("SELECT").arg(1).ignore().incr("a", 1).query(&mut connect(api)[0]);
    set_spec(api, "cache", spec("Standalone", 1));
    until_ready(api, || ()).await;
    assert_eq!(increment(), Ok((1,)));
    delete(api, &clusters(), "cache");
    until("the pods' end", || pods().is_empty()).await;
    set_spec(api, "cache", spec("Cluster", 2));
    until("the crash", || pods().iter().any(|pod| pod.to_string().contains("CrashLoop"))).await;
    set_spec(api, "cache", spec("Standalone", 1));
    until_ready(api, || ()).await;
    assert_eq!(increment(), Ok((2,)));
    kubernetes.stop(&folder).await;
}
