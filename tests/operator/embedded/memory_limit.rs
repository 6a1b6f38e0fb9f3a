//! The embedded kubelet kills a process at its memory limit, and the operator reports that.

use std::sync::Arc;

use holdfast_api_store::patch::Patch;
use holdfast_api_store::{Context, Target, TypeId};
use serde_json::json;

use crate::kept_volumes::until;
use crate::memory_policy::connect;
use crate::operator::Operator;
use crate::{all, clusters, events, kubernetes, set_spec, until_ready};

#[tokio::test(flavor = "multi_thread")]
async fn a_node_above_a_lowered_limit_is_killed_and_the_status_says_so() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    let resources = |limit: &str| json!({"limits": {"memory": limit}});
    let spec = json!({"shards": 1, "replicasPerShard": 0, "resources": resources("128Mi")});
    set_spec(api, "cache", spec);
    until_ready(api, || ()).await;
    let mut node = connect(api).remove(0);
    for key in 0..60 {
        redis::cmd("SET").arg(key).arg(vec![b'x'; 1 << 20]).exec(&mut node).unwrap();
    }

    // The operator would not lower the limit below the data.
    let pod = Target::new(&TypeId::new("", "pods"), "default", "cache-0-0");
    let containers = json!([{"name": "node", "resources": resources("48Mi")}]);
    let patch = Patch::Merge(json!({"spec": {"containers": containers}}));
    let resize = pod.clone().through("resize");
    api.write(|store, now_ms| store.patch(&resize, &patch, &Context::new(now_ms, "user"))).unwrap();
    let last_end = || {
        let pod = api.read(|store| store.get(&pod)).unwrap();
        pod["status"]["containerStatuses"][0]["lastState"]["terminated"].clone()
    };
    until("the container has restarted", || last_end().is_object()).await;
    let end = last_end();
    assert_eq!((&end["reason"], &end["exitCode"]), (&json!("OOMKilled"), &json!(137)));
    let kills = || all(api, &clusters())[0]["status"]["oomKills"].clone();
    until("the status has the kill", || kills()["total"] == 1).await;
    assert_eq!(kills()["recent"][0]["message"], "container node of cache-0-0 was OOM-killed");
    let [kill] = &events(api, "OOMKilling")[..] else { panic!("not one kill") };
    assert!(kill.contains("cache-0-0") && kill.ends_with("its limit is 50331648"), "{kill}");
    kubernetes.inner.stop(&folder).await;
}
