//! The objects of a gateway and of Sentinel, and their addresses in the embedded Kubernetes.

use std::net::TcpStream;
use std::sync::Arc;

use holdfast::local::api::Api;
use holdfast_api_store::{Context, DeleteOptions, Target, TypeId};
use holdfast_testkit::Connection;
use serde_json::{Value, json};

use crate::kept_volumes::until;
use crate::operator::Operator;
use crate::{TIMEOUT, all, clusters, kubernetes, node_ips, set_spec, until_ready};

fn deployments() -> TypeId {
    TypeId::new("apps", "deployments")
}

/// The kind and the name of every object of the gateway and of Sentinel, without pods.
fn objects(api: &Api) -> Vec<String> {
    let describe = |(_, object): (&TypeId, &Arc<Value>)| {
        let (kind, name) = (object["kind"].as_str()?, object["metadata"]["name"].as_str()?);
        matches!(name, "cache-gateway" | "cache-sentinel").then(|| format!("{kind} {name}"))
    };
    api.read(|store| store.everything().filter_map(describe).collect())
}

/// The UIDs of the pods with this `app.kubernetes.io/component`.
fn pods(api: &Api, component: &str) -> Vec<Value> {
    let mut pods = all(api, &TypeId::new("", "pods"));
    pods.retain(|pod| pod["metadata"]["labels"]["app.kubernetes.io/component"] == component);
    pods.iter().map(|pod| pod["metadata"]["uid"].clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_objects_come_and_go_with_their_fields_and_spare_a_foreign_deployment() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    let plain = json!({"shards": 1, "replicasPerShard": 0, "mode": "Standalone"});
    let spec = json!({"replicas": 0, "selector": {}, "template": {}});
    let foreign = json!({"metadata": {"name": "cache-gateway"}, "spec": spec});
    let (target, context) =
        (|name| Target::new(&deployments(), "default", name), Context::new(0, "t"));
    let foreign = api.write(|store, _| store.create(&target(""), foreign, &context)).unwrap();
    set_spec(api, "cache", plain.clone());
    until_ready(api, || ()).await;
    let nodes = pods(api, "node");

    let mut both = plain.clone();
    (both["gateway"], both["sentinel"]) = (json!({}), json!({"enabled": true}));
    set_spec(api, "cache", both);
    let status = || all(api, &clusters())[0]["status"].clone();
    let conflict = "Deployment cache-gateway: already exists and was not created by this cluster";
    until("the conflict is reported", || status().to_string().contains(conflict)).await;
    assert_eq!(all(api, &deployments())[0]["spec"], foreign.object["spec"]);
    let options = DeleteOptions::default();
    api.write(|store, _| store.delete(&target("cache-gateway"), &options, &context)).unwrap();
    until("the pods are counted", || status()["gateway"]["updatedReplicas"] == 2).await;
    assert_eq!(
        objects(api),
        [
            "Service cache-gateway",
            "Service cache-sentinel",
            "Deployment cache-gateway",
            "NetworkPolicy cache-gateway",
            "PodDisruptionBudget cache-gateway",
        ]
    );
    assert_eq!((pods(api, "gateway").len(), &status()["nodes"]), (2, &json!(1)));

    set_spec(api, "cache", plain);
    until_ready(api, || ()).await;
    until("the pods are gone", || pods(api, "gateway").is_empty()).await;
    assert_eq!((objects(api), pods(api, "node")), (Vec::new(), nodes));
    assert!(status()["gateway"].is_null());
    kubernetes.stop(&folder).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_addresses_of_both_services_outlive_the_pods() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    let mut spec = json!({
        "shards": 1, "replicasPerShard": 0, "mode": "Standalone",
        "auth": {"defaultUser": {"noPassword": true}},
        "gateway": {}, "sentinel": {"enabled": true, "masterName": "jobs"},
    });
    set_spec(api, "cache", spec.clone());
    until_ready(api, || ()).await;
    let address = |name: &str, port: u16| {
        let target = Target::new(&TypeId::new("", "services"), "default", name);
        let service = api.read(|store| store.get(&target)).unwrap();
        format!("{}:{port}", service["spec"]["clusterIP"].as_str().unwrap())
    };
    let (gateway, sentinel) = (address("cache-gateway", 6379), address("cache-sentinel", 26379));
    let ask = |address: &str, line: &str| {
        Connection::over(TcpStream::connect(address).unwrap(), TIMEOUT).unwrap().text(line)
    };
    assert_eq!(ask(&gateway, "INCR visits"), "1");
    let primary = ask(&sentinel, "SENTINEL get-master-addr-by-name jobs");
    assert!(primary.contains(&node_ips(api)[0]), "{primary}");

    let before = pods(api, "gateway");
    spec["gateway"]["requestTimeoutSeconds"] = json!(20);
    set_spec(api, "cache", spec);
    until_ready(api, || assert_eq!(ask(&gateway, "GET visits"), "1")).await;
    until("the old pods are gone", || pods(api, "gateway").iter().all(|it| !before.contains(it)))
        .await;
    assert_eq!(ask(&gateway, "INCR visits"), "2");
    kubernetes.stop(&folder).await;
}
