//! Objects that a cluster did not create are never changed, adopted or deleted.

use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast::local::api::Api;
use holdfast_api_store::{Context, DeleteOptions, Target, TypeId};
use serde_json::{Value, json};

use crate::operator::Operator;
use crate::{TIMEOUT, clusters, kubernetes, set_spec, until_ready};

fn target(plural: &str, name: &str) -> Target {
    let group = if plural == "poddisruptionbudgets" { "policy" } else { "" };
    Target::new(&TypeId::new(group, plural), "default", name)
}

fn create(api: &Api, plural: &str, object: Value) {
    api.write(|store, now| store.create(&target(plural, ""), object, &Context::new(now, "user")))
        .unwrap();
}

fn get(api: &Api, target: &Target) -> Value {
    api.read(|store| (*store.get(target).unwrap()).clone())
}

fn delete(api: &Api, target: &Target) {
    let options = DeleteOptions::default();
    api.write(|store, now| store.delete(target, &options, &Context::new(now, "user"))).unwrap();
}

/// Waits until the Ready condition of a cluster names all of these.
async fn until_blocked_by(api: &Api, cluster: &str, names: &[&str]) {
    let began = Instant::now();
    loop {
        let status = get(api, &Target::new(&clusters(), "default", cluster))["status"].clone();
        let message = status["conditions"][0]["message"].as_str().unwrap_or_default();
        if status["phase"] == "Blocked" && names.iter().all(|name| message.contains(name)) {
            assert_eq!(status["endpoints"]["service"], "");
            return;
        }
        assert!(status["phase"] != "Ready" && began.elapsed() < TIMEOUT, "{status}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_another_application_or_cluster_has_made_is_named_and_left_alone() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    let small = json!({"shards": 1, "replicasPerShard": 0});
    set_spec(api, "a", small.clone());
    until_ready(api, || ()).await;

    let named = |name: &str| json!({"metadata": {"name": name}});
    let service = json!({"selector": {"app": "shop"}, "ports": [{"port": 80}]});
    create(api, "services", json!({"metadata": {"name": "shop"}, "spec": service}));
    create(api, "configmaps", named("shop-config"));
    create(api, "secrets", named("shop-users"));
    create(api, "secrets", named("shop-internal"));
    let budget = get(api, &target("poddisruptionbudgets", "a-0"));
    let mut copy = json!({"metadata": {"name": "copy"}, "spec": budget["spec"]});
    for marks in ["labels", "annotations"] {
        copy["metadata"][marks] = budget["metadata"][marks].clone();
    }
    create(api, "poddisruptionbudgets", copy);
    let foreign = [
        target("services", "shop"),
        target("configmaps", "shop-config"),
        target("secrets", "shop-internal"),
        target("secrets", "shop-users"),
        target("services", "a-nodes"),
        target("poddisruptionbudgets", "copy"),
    ];
    // A budget's status is written by its controller.
    let content = |target: &Target| {
        let object = get(api, target);
        let marks = ["uid", "labels", "annotations", "ownerReferences"];
        json!([object["spec"], object["data"], marks.map(|mark| &object["metadata"][mark])])
    };
    let before: Vec<Value> = foreign.iter().map(content).collect();
    let assert_unchanged_from = |first: usize| {
        let now: Vec<Value> = foreign[first..].iter().map(content).collect();
        assert_eq!(now, before[first..]);
    };

    set_spec(api, "shop", small.clone());
    set_spec(api, "a-nodes", small.clone());
    let taken = ["Service shop:", "ConfigMap shop-config:", "Secret shop-internal:"];
    until_blocked_by(api, "shop", &taken).await;
    until_blocked_by(
        api,
        "a-nodes",
        &["Service a-nodes: already exists and belongs to RedisCluster a"],
    )
    .await;
    assert_eq!(api.read(|store| store.all(&TypeId::new("apps", "statefulsets")).count()), 1);
    delete(api, &Target::new(&clusters(), "default", "a-nodes"));
    assert_unchanged_from(0);

    // A cluster without users does not need the Secret shop-users.
    foreign[..3].iter().for_each(|target| delete(api, target));
    until_ready(api, || ()).await;
    delete(api, &Target::new(&clusters(), "default", "shop"));
    assert_unchanged_from(3);
    kubernetes.stop(&folder).await;
}
