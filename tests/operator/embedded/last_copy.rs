//! A shard without volumes outlives the deletion of all its pods, but not that of its cluster.

use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast::local::api::Api;
use holdfast_api_store::{Context, DeleteOptions, Target, TypeId};
use redis::Commands;
use serde_json::json;

use crate::kept_volumes::{delete, reason, until};
use crate::memory_policy::secret;
use crate::operator::Operator;
use crate::{all, clusters, kubernetes, node_ips, set_spec, until_ready};

/// Any node leads to the primary.
fn connect(api: &Api) -> redis::Connection {
    let client = redis::Client::open((node_ips(api).remove(0), 6379)).unwrap();
    let mut connection = client.get_connection().unwrap();
    let password = secret(api, "cache-default-user", "password");
    redis::cmd("AUTH").arg(password).exec(&mut connection).unwrap();
    connection
}

/// With the grace period of each object.
fn delete_all(api: &Api, kind: &TypeId) {
    for object in all(api, kind) {
        let target = Target::new(kind, "default", object["metadata"]["name"].as_str().unwrap());
        let options = DeleteOptions::default();
        api.write(|store, at_ms| store.delete(&target, &options, &Context::new(at_ms, "test")))
            .unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_keys_outlive_all_pods_and_statefulsets_and_the_cluster_s_deletion_does_not_wait() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    let grace = json!({"terminationGracePeriodSeconds": 300});
    set_spec(api, "cache", json!({"shards": 1, "mode": "Standalone", "podTemplate": grace}));
    until_ready(api, || ()).await;
    let () = connect(api).set("key", "kept").unwrap();
    let (pods, sets) = (TypeId::new("", "pods"), TypeId::new("apps", "statefulsets"));
    let uids = || all(api, &pods).into_iter().map(|pod| pod["metadata"]["uid"].clone());
    // The latter is what `kubectl delete all --all` does.
    for kinds in [vec![pods.clone()], vec![pods.clone(), TypeId::new("", "services"), sets]] {
        let before: Vec<_> = uids().collect();
        kinds.iter().for_each(|kind| delete_all(api, kind));
        until("new pods", || uids().filter(|uid| !before.contains(uid)).count() == 5).await;
        until_ready(api, || ()).await;
        assert_eq!(connect(api).get("key"), Ok("kept".to_owned()));
        assert_eq!(reason(api, "DataLost"), "NoLossRecorded");
    }
    let began = Instant::now();
    delete(api, &clusters(), "cache");
    until("the pods' end", || uids().count() == 0).await;
    assert!(began.elapsed() < Duration::from_secs(100), "a node waited for a successor");
    kubernetes.stop(&folder).await;
}
