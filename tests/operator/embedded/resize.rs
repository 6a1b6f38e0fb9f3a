//! The embedded Kubernetes resizes real nodes in place, and their limit and `maxmemory` follow.

use std::sync::Arc;

use holdfast_api_store::patch::Patch;
use holdfast_api_store::{Context, Target, TypeId};
use serde_json::json;

use crate::memory_policy::connect;
use crate::operator::Operator;
use crate::{all, clusters, kubernetes, set_spec, until_ready};

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_replica_keeps_its_connections_through_a_resize() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    let mut node = None;
    for mebibytes in [128_u64, 256, 96] {
        let limits = json!({"memory": format!("{mebibytes}Mi")});
        let spec = json!({"shards": 1, "replicasPerShard": 0, "resources": {"limits": limits}});
        set_spec(api, "cache", spec);
        until_ready(api, || ()).await;
        let pod = all(api, &TypeId::new("", "pods")).remove(0);
        assert_eq!(pod["status"]["containerStatuses"][0]["resources"]["limits"], limits);
        let set = all(api, &TypeId::new("apps", "statefulsets")).remove(0);
        let template = &pod["metadata"]["labels"]["controller-revision-hash"];
        assert_eq!(*template, set["status"]["updateRevision"]);
        let node = node.get_or_insert_with(|| connect(api).remove(0));
        let began = std::time::Instant::now();
        let expected = ("maxmemory".to_owned(), (mebibytes << 20) / 4 * 3);
        let limit = format!("holdfast_memory_limit:{}\r", mebibytes << 20);
        while redis::cmd("CONFIG").arg(&["GET", "maxmemory"]).query::<(String, u64)>(node).unwrap()
            != expected
            || !redis::cmd("INFO").arg("memory").query::<String>(node).unwrap().contains(&limit)
        {
            assert!(began.elapsed() < crate::TIMEOUT);
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        }
    }
    kubernetes.stop(&folder).await;
}

/// An eviction leaves most pages partly used, so the node must compact its keys to fit.
#[tokio::test(flavor = "multi_thread")]
async fn a_full_cache_without_a_replica_shrinks_in_place() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    let spec = |limit: &str| {
        let config = json!({"maxmemory-policy": "allkeys-random"});
        let resources = json!({"limits": {"memory": limit}});
        json!({"shards": 1, "replicasPerShard": 0, "config": config, "resources": resources})
    };
    set_spec(api, "cache", spec("256Mi"));
    until_ready(api, || ()).await;
    let mut node = connect(api).remove(0);
    for batch in 0..160 {
        let mut writes = redis::pipe();
        for key in 0..1000 {
            writes.set(format!("{batch}:{key}"), &[b'x'; 1000][..]);
        }
        writes.exec(&mut node).unwrap();
    }
    let annotations = json!({"holdfast.dev/evict-down-to": "96Mi"});
    let target = Target::new(&clusters(), "default", "cache");
    let patch = Patch::Merge(json!({"metadata": {"annotations": annotations}}));
    api.write(|store, now_ms| store.patch(&target, &patch, &Context::new(now_ms, "user"))).unwrap();
    set_spec(api, "cache", spec("128Mi"));
    until_ready(api, || ()).await;
    let pod = all(api, &TypeId::new("", "pods")).remove(0);
    assert_eq!(pod["status"]["containerStatuses"][0]["resources"]["limits"]["memory"], "128Mi");
    let keys: usize = redis::cmd("DBSIZE").query(&mut node).unwrap();
    assert!((80_000..100_000).contains(&keys), "{keys}");
    kubernetes.stop(&folder).await;
}
