//! Real nodes, with an operator that is killed and whose API server refuses requests and loses
//! responses and events.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use holdfast::local::api::Api;
use holdfast::resources::max_memory_in;
use holdfast_api_store::patch::Patch;
use holdfast_api_store::{Context, Target, TypeId};
use k8s_openapi::api::core::v1::Secret;
use redis::Commands;
use serde_json::json;

use crate::damaged_files::info;
use crate::kept_volumes::{delete, reason, until};
use crate::memory_policy::connect;
use crate::operator::{Operator, Relay};
use crate::{all, clusters, kubernetes, node_ips, set_spec, until_ready};

const KEYS: usize = 300;

/// Sends the command for each key to each node, and counts the keys for which a node replies 1.
fn count(api: &Api, password: &str, command: &str) -> usize {
    let at_pod = |ip: &str| {
        let client = redis::Client::open(format!("redis://:{password}@{ip}")).unwrap();
        let mut node = client.get_connection().unwrap();
        let mut ask = |key: &usize| redis::cmd(command).arg(key).query::<u8>(&mut node).ok();
        (0..KEYS).filter(|key| ask(key) == Some(1)).count()
    };
    node_ips(api).iter().map(|ip| at_pod(ip)).sum()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn every_job_ends_well_whatever_the_api_server_answers() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let relay = Arc::new(Relay { is_failing: true.into(), ..Relay::default() });
    let mut operator = Operator::start(client.clone(), &relay, home.path()).await;
    let secrets = kube::Api::<Secret>::default_namespaced(client);
    let mut crashes = 0;
    for (command, spec) in [
        ("INCR", json!({"shards": 1})),
        ("GET", json!({"shards": 2})),
        ("GET", json!({"shards": 2, "config": {"tcp-backlog": 1024}})),
        ("GET", json!({"shards": 1, "replicasPerShard": 2})),
    ] {
        set_spec(api, "cache", spec);
        until_ready(api, || {
            if relay.writes.load(Relaxed) > 23 * (crashes + 1) {
                crashes += 1;
                operator.crash();
            }
        })
        .await;
        let secret = secrets.get("cache-default-user").await.unwrap().data.unwrap();
        assert_eq!(count(api, str::from_utf8(&secret["password"].0).unwrap(), command), KEYS);
    }
    let (faults, writes) = (relay.faults.load(Relaxed), relay.writes.load(Relaxed));
    assert!(faults >= 8 && crashes > 0);
    println!("failing API: {faults} of {writes} writes spoiled, {crashes} crashes, every key once");
    kubernetes.stop(&folder).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_loss_is_reported_although_its_status_was_refused() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let relay = Arc::new(Relay::default());
    let mut operator = Operator::start(client, &relay, home.path()).await;
    let spec = |policy| json!({"shards": 1, "replicasPerShard": 0, "deletionPolicy": policy});
    // What is refused, whether the shard recovers meanwhile, and whether the operator then crashes.
    let cases = [("/status", true, true), ("/cache", false, true), ("/cache", true, false)];
    for (total, (uri, recovers, crashes)) in (1..).zip(cases) {
        set_spec(api, "cache", spec("Delete"));
        until_ready(api, || ()).await;
        // After this write, neither the keys nor the offset show a loss.
        let write = || connect(api)[0].set("key", "x".repeat(9999 * total)) == Ok(());
        *relay.refuses.lock().unwrap() = Some([uri, "dataLosses"]);
        let uid =
            || all(api, &TypeId::new("", "pods")).pop().map(|it| it["metadata"]["uid"].clone());
        let former = uid();
        delete(api, &TypeId::new("", "pods"), "cache-0-0");
        until("the new node", || uid() != former && info(api, "cache-0-0").contains("role:")).await;
        relay.faults.store(0, Relaxed);
        until("a few reconciles", || relay.faults.load(Relaxed) > 4).await;
        until("a write", || write() || !recovers).await;
        if crashes {
            operator.crash();
        }
        *relay.refuses.lock().unwrap() = None;
        until("a write", write).await;
        set_spec(api, "cache", spec("Protect"));
        until_ready(api, || ()).await;
        let cluster = || all(api, &clusters()).remove(0);
        assert_eq!(cluster()["status"]["dataLosses"]["total"], total, "{uri} {recovers}");
        assert_eq!(reason(api, "DataLost"), "KeysLost");
        let annotations = || cluster()["metadata"]["annotations"].to_string();
        until("the cleanup", || !annotations().contains("unreported-losses")).await;
    }
    kubernetes.stop(&folder).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consent_to_evict_has_no_effect_until_its_use_is_stored() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let refuses = Some(["/status", "usedConsents"]).into();
    let relay = Arc::new(Relay { refuses, ..Relay::default() });
    let mut operator = Operator::start(client, &relay, home.path()).await;
    let spec = |size| json!({"shards": 1, "replicasPerShard": 0, "maxMemory": size});
    set_spec(api, "cache", spec("64Mi"));
    until_ready(api, || ()).await;
    let () = connect(api)[0].setrange("key", 12 << 20, "x").unwrap();
    let used = || all(api, &clusters())[0]["status"]["shardStatus"][0]["usedBytes"].as_u64();
    until("the size", || used() > Some(12 << 20)).await;
    let annotations = json!({"holdfast.dev/evict-down-to": "8Mi"});
    let patch = Patch::Merge(json!({"metadata": {"annotations": annotations}}));
    let target = Target::new(&clusters(), "default", "cache");
    api.write(|store, now_ms| store.patch(&target, &patch, &Context::new(now_ms, "user"))).unwrap();
    set_spec(api, "cache", spec("8Mi"));
    until("two reconciles", || relay.faults.load(Relaxed) > 1).await;
    let max = || all(api, &TypeId::new("", "configmaps")).iter().find_map(|it| max_memory_in(it));
    assert_eq!(max(), Some(64 << 20));
    operator.crash();
    *relay.refuses.lock().unwrap() = None;
    until("the lower maxmemory", || max() == Some(8 << 20)).await;
    assert_eq!(all(api, &clusters())[0]["status"]["usedConsents"][0]["generation"], 2);
    kubernetes.stop(&folder).await;
}
