//! A cluster is deleted and recreated under the same name between two reconciles.

use std::sync::Arc;
use std::time::Duration;

use holdfast_api_store::patch::Patch;
use holdfast_api_store::{Context, DeleteOptions, Target};
use serde_json::json;

use crate::operator::Operator;
use crate::{clusters, kubernetes, set_spec, until_ready};

/// If the predecessor's cached Secrets counted, the new object would get its own a minute late.
#[tokio::test(flavor = "multi_thread")]
async fn nothing_that_was_read_for_a_former_object_counts_for_the_next() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    let spec = json!({"shards": 1, "replicasPerShard": 0});
    set_spec(api, "cache", spec.clone());
    until_ready(api, || ()).await;
    api.write(|store, now_ms| {
        let (target, context) =
            (Target::new(&clusters(), "default", "cache"), Context::new(now_ms, "test"));
        store.delete(&target, &DeleteOptions::default(), &context).unwrap();
        let config = json!({"metadata": {"name": "cache"}, "spec": spec});
        store.patch(&target, &Patch::Apply { config, force: true }, &context).unwrap();
    });
    assert!(until_ready(api, || ()).await < Duration::from_secs(40));
    kubernetes.stop(&folder).await;
}
