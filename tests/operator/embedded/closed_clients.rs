//! A pod that closes clients at a limit causes an event with that limit and the remedy.

use std::io::Write as _;
use std::net::TcpStream;
use std::sync::Arc;

use holdfast::local::api::Api;
use holdfast_api_store::TypeId;
use holdfast_api_store::object::text;
use serde_json::json;

use crate::kept_volumes::until;
use crate::operator::Operator;
use crate::{all, events, kubernetes, set_spec, until_ready};

/// Sends a request that the pod cannot hold, and waits for the event about that pod.
async fn provoke(api: &Api, prefix: &str) -> String {
    let pods = all(api, &TypeId::new("", "pods"));
    let pod = pods.iter().find(|pod| text(pod, &["metadata", "name"]).starts_with(prefix)).unwrap();
    let mut client = TcpStream::connect((text(pod, &["status", "podIP"]), 6379)).unwrap();
    client.write_all(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$200000000\r\n").unwrap();
    // The pod may close the connection at any point.
    let _ = (0..100).try_for_each(|_| client.write_all(&vec![b'x'; 1 << 20]));
    let found = || events(api, "ClientsClosed").into_iter().find(|it| it.starts_with(prefix));
    until("the operator reports it", || found().is_some()).await;
    found().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_event_names_the_pod_and_the_field_to_raise() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    let resources = json!({"limits": {"memory": "128Mi"}});
    let spec = json!({
        "shards": 1, "replicasPerShard": 0, "resources": resources,
        "auth": {"defaultUser": {"noPassword": true}},
        "gateway": {"replicas": 1, "resources": resources},
    });
    set_spec(api, "cache", spec);
    until_ready(api, || ()).await;
    let message = provoke(api, "cache-gateway").await;
    assert!(message.contains("raise spec.gateway.resources.limits.memory"), "{message}");
    let message = provoke(api, "cache-0-0").await;
    assert!(message.contains("or maxmemory-clients in spec.config"), "{message}");
    kubernetes.stop(&folder).await;
}
