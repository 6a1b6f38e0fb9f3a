//! A RedisUser on real nodes, with a client that takes its credentials from the Secret each time.

use std::net::TcpStream;
use std::sync::Arc;

use holdfast::local::api::Api;
use holdfast_api_store::patch::Patch;
use holdfast_api_store::{Context, DeleteOptions, Propagation, Target, TypeId};
use holdfast_testkit::Connection;
use k8s_openapi::ByteString;
use serde_json::{Value, json};

use crate::kept_volumes::until;
use crate::operator::{Operator, Relay};
use crate::{TIMEOUT, all, kubernetes, set_spec, until_ready};

fn target(plural: &str, name: &str) -> Target {
    let group = if plural == "redisusers" { "holdfast.dev" } else { "" };
    Target::new(&TypeId::new(group, plural), "default", name)
}

fn delete(api: &Api, plural: &str, name: &str) {
    let (target, options) = (target(plural, name), DeleteOptions::default());
    api.write(|store, now| store.delete(&target, &options, &Context::new(now, "test"))).unwrap();
}

fn put_user(api: &Api, rotation: Value) {
    let spec = json!({"cluster": "cache", "rules": "+@all ~a:*", "rotation": rotation});
    let config = json!({"metadata": {"name": "app"}, "spec": spec});
    let (target, patch) = (target("redisusers", "app"), Patch::Apply { config, force: true });
    api.write(|store, now| store.patch(&target, &patch, &Context::new(now, "test"))).unwrap();
}

/// The `AUTH` command for the Secret's URI.
fn auth(api: &Api) -> Option<String> {
    let secret = api.read(|store| store.get(&target("secrets", "app-redis-user"))).ok()?;
    let uri: ByteString = serde_json::from_value(secret["data"]["uri"].clone()).unwrap();
    let parts: Vec<_> = str::from_utf8(&uri.0).unwrap().split(['/', ':', '@']).collect();
    Some(format!("AUTH {} {}", parts[3], parts[4]))
}

/// The replies of the nodes and gateways that answer.
fn log_in(api: &Api, auth: &str) -> Vec<(String, Connection)> {
    let pods = all(api, &TypeId::new("", "pods"));
    let replies = pods.iter().filter_map(|pod| {
        let socket = TcpStream::connect((pod["status"]["podIP"].as_str()?, 6379)).ok()?;
        let mut connection = Connection::over(socket, TIMEOUT).ok()?;
        Some((connection.call(&auth.split(' ').collect::<Vec<_>>()).ok()?, connection))
    });
    replies.collect()
}

/// As a restore does. The new object must take over the Secret with its password.
async fn recreate_user(api: &Api) {
    let (user, before) = (target("redisusers", "app"), auth(api));
    let how = DeleteOptions { propagation: Propagation::Orphan, ..DeleteOptions::default() };
    api.write(|store, now| store.delete(&user, &how, &Context::new(now, "test"))).unwrap();
    put_user(api, json!({}));
    let reason =
        || api.read(|it| it.get(&user)).unwrap()["status"]["conditions"][0]["reason"].clone();
    until("a verdict", || reason() == "NodesAgree" || reason() == "SecretConflict").await;
    assert_eq!((reason(), auth(api)), (json!("NodesAgree"), before));
}

#[tokio::test(flavor = "multi_thread")]
async fn no_login_is_refused_until_the_user_is_deleted() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let relay = Arc::<Relay>::default();
    // As without the CRD or the permission.
    *relay.refuses.lock().unwrap() = Some(["redisusers", ""]);
    let _operator = Operator::start(client, &relay, home.path()).await;
    let mut spec = json!({
        "shards": 1, "arbiters": {"enabled": false}, "gateway": {"replicas": 1},
        "auth": {"redisUsers": {"enabled": true}},
    });
    set_spec(api, "cache", spec.clone());
    put_user(api, json!({}));
    until("there are pods", || !all(api, &TypeId::new("", "pods")).is_empty()).await;
    *relay.refuses.lock().unwrap() = None;
    let check = || {
        let replies = auth(api).map_or_default(|auth| log_in(api, &auth));
        replies.iter().for_each(|(reply, _)| assert_eq!(reply, "OK"));
    };
    let has = |reason: &str, version: Option<i64>| {
        check();
        let status = &api.read(|it| it.get(&target("redisusers", "app"))).unwrap()["status"];
        status["conditions"][0]["reason"] == reason && status["passwordVersion"].as_i64() == version
    };
    until("the user is ready", || has("NodesAgree", Some(1))).await;
    until_ready(api, check).await;
    let first = auth(api).unwrap();

    put_user(api, json!({"request": 1}));
    delete(api, "pods", "cache-0-0");
    spec["shards"] = json!(2);
    set_spec(api, "cache", spec);
    until("the password has changed", || has("NodesAgree", Some(2))).await;
    until_ready(api, check).await;
    let accepting = |auth: &str| log_in(api, auth).iter().filter(|it| it.0 == "OK").count();
    assert_eq!(accepting(&first), 5);
    delete(api, "secrets", "app-redis-user");
    put_user(api, json!({"request": 2, "overlapSeconds": 0}));
    until("the Secret is back", || has("NodesAgree", Some(3)) && accepting(&first) == 0).await;

    recreate_user(api).await;
    let mut connections = log_in(api, &auth(api).unwrap());
    assert_eq!(connections.len(), 5);
    for (_, connection) in &mut connections {
        assert!(connection.text("ACL SETUSER app ~*").contains("NOPERM"));
    }
    delete(api, "redisusers", "app");
    for (_, connection) in &mut connections {
        std::io::copy(&mut connection.socket(), &mut std::io::sink()).unwrap();
    }
    assert_eq!(auth(api), None);
    let (cluster, how) =
        (Target::new(&crate::clusters(), "default", "cache"), DeleteOptions::default());
    api.write(|store, now| store.delete(&cluster, &how, &Context::new(now, "test"))).unwrap();
    put_user(api, json!({}));
    until("the cluster is missed", || has("ClusterNotFound", None)).await;
    kubernetes.stop(&folder).await;
}
