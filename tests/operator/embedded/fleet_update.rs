//! A fleet update of real nodes: it stops at a bad image, and goes on with a good one.

use std::sync::Arc;

use holdfast_api_store::patch::Patch;
use holdfast_api_store::{Context, Target, TypeId};
use serde_json::{Value, json};

use crate::kept_volumes::until;
use crate::operator::{Operator, Relay};
use crate::{all, clusters, events, kubernetes, set_spec, until_ready};

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_image_reaches_one_cluster_and_a_good_one_each_in_turn() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let relay = Arc::new(Relay { has_every_namespace: true, ..Relay::default() });
    let address = relay.listen(client).await;
    let start = |flags: &str| Operator::start_with(address, home.path(), flags);
    let mut operator = start("--node-image=holdfast/node:1.0.0");
    let spec = json!({"shards": 1, "arbiters": {"enabled": false}});
    let apply = || ["a", "b"].map(|name| set_spec(api, name, spec.clone()));
    apply();
    until_ready(api, || ()).await;
    let with = |field: &str, text: &str| {
        let mut found = all(api, &clusters());
        found.retain(|it| it["status"]["fleetUpdate"][field].to_string().contains(text));
        found
    };
    let pods = |image: &str| {
        let has = |pod: &&Arc<Value>| pod["spec"]["containers"][0]["image"] == image;
        all(api, &TypeId::new("", "pods")).iter().filter(has).count()
    };

    drop(operator);
    operator = start("--fleet-updates --node-image=missing:2.0.0 --fleet-timeout-seconds=3");
    until("a pod has the bad image", || pods("missing:2.0.0") > 0).await;
    until("the update fails", || !with("state", "Failed").is_empty()).await;
    operator.crash();
    until("the other cluster stops", || !with("message", "have stopped").is_empty()).await;
    assert_eq!((pods("missing:2.0.0"), pods("holdfast/node:1.0.0")), (1, 3));
    assert!(events(api, "FleetUpdateFailed")[0].contains("from holdfast/node:1.0.0 to missing"));

    drop(operator);
    let good = "holdfast/node:2.0.1";
    let _operator =
        start(&format!("--fleet-updates --node-image={good} --fleet-min-ready-seconds=0"));
    let failed = with("state", "Failed").remove(0);
    let target = Target::new(&clusters(), "default", failed["metadata"]["name"].as_str().unwrap());
    let restart = Patch::Merge(json!({"metadata": {"annotations": {"holdfast.dev/restart": "1"}}}));
    api.write(|store, now| store.patch(&target, &restart, &Context::new(now, "user"))).unwrap();
    until("both are updated", || {
        apply();
        let (before, updated) = (pods(good), with("state", "Updated").len());
        assert!(before <= 2 * updated + 2 && pods(good) >= 2 * updated);
        updated == 2
    })
    .await;
    assert!(all(api, &clusters()).iter().all(|it| it["metadata"]["generation"] == 1));
    kubernetes.stop(&folder).await;
}
