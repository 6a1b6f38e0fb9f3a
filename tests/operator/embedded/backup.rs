//! Backup, restore and import with real nodes and agents, and a directory as the store.

use std::net::TcpStream;
use std::process::Command;
use std::sync::Arc;

use holdfast::local::api::Api;
use holdfast_api_store::defaults::unbase64;
use holdfast_api_store::object::text;
use holdfast_api_store::{Target, TypeId};
use holdfast_testkit::content::{self, Content, assert_same};
use holdfast_testkit::{Connection, Server, TIMEOUT, free_port, until, writes};
use serde_json::{Value, json};

use crate::operator::Operator;
use crate::{HOLDFAST, clusters, kubernetes, until_ready, wish};

const LEFT_OUT: &[&str] = &["seen-time", "active-time"];

fn get(api: &Api, kind: &TypeId, name: &str) -> Arc<Value> {
    api.read(|store| store.get(&Target::new(kind, "default", name))).unwrap()
}

fn connect(api: &Api, name: &str) -> Connection {
    let pod = get(api, &TypeId::new("", "pods"), &format!("{name}-0-0"));
    let secret = get(api, &TypeId::new("", "secrets"), &format!("{name}-default-user"));
    let socket = TcpStream::connect((text(&pod, &["status", "podIP"]), 6379)).unwrap();
    let mut node = Connection::over(socket, TIMEOUT).unwrap();
    node.request(&[b"AUTH".to_vec(), unbase64(text(&secret, &["data", "password"])).unwrap()])
        .unwrap();
    node
}

fn create(api: &Api, name: &str, bootstrap: Value, backup: Value) {
    let mut spec =
        json!({"shards": 1, "replicasPerShard": 0, "mode": "Standalone", "bootstrap": bootstrap});
    if !backup.is_null() {
        spec["backup"] = backup;
    }
    wish(api, name, spec);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_type_survives_an_import_a_backup_and_a_point_in_time_restore() {
    let [home, store, files] = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let [store_at, files_at] =
        [&store, &files].map(|dir| json!({"url": format!("file://{}", dir.path().display())}));
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    let plugin = |line: &str| {
        let mut plugin = Command::new(env!("CARGO_BIN_EXE_kubectl-holdfast"));
        let done = plugin
            .env("KUBECONFIG", &kubernetes.kubeconfig)
            .args(line.split(' '))
            .output()
            .unwrap();
        assert!(done.status.success(), "{line}: {}", String::from_utf8_lossy(&done.stderr));
    };
    let status = || get(api, &clusters(), "cache")["status"].clone();
    let content_of = |name| -> Content { content::through(connect(api, name), LEFT_OUT) };

    let mut source = Server::new(HOLDFAST.as_ref(), &["node"], free_port(), files.path());
    source.restart();
    let mut load = writes::Load::new(false);
    writes::prepare(&mut source.connect());
    let import = json!({"import": {"address": format!("127.0.0.1:{}", source.port)}});
    create(api, "cache", import, json!({"destination": store_at, "continuous": true}));
    until("the import follows", || status()["bootstrap"].get("lag").cloned());
    load.run(&mut source.connect(), 2000);
    assert!(connect(api, "cache").text("DBSIZE").starts_with("-LOADING"));
    plugin("cutover cache --full");
    let imported = content::of(&source, LEFT_OUT);
    assert_same("import", &content_of("cache"), &imported);
    assert!(connect(api, "cache").text("HOLDFAST LOAD-BEGIN").contains("serves clients"));

    plugin("backup cache --backup-name one");
    plugin("verify-backup one");
    until("the archive has begun", || status()["backup"]["windows"].get(0).cloned());
    let mut node = connect(api, "cache");
    load.run(&mut node, 2000);
    let before_flush = content_of("cache");
    assert_eq!(node.text("WAIT 1 1100"), "0", "the agent is no replica");
    let time = k8s_openapi::jiff::Timestamp::now().to_string();
    assert_eq!((node.text("FLUSHALL"), source.ask("SAVE")), ("OK".into(), "OK".into()));

    create(api, "backup", json!({"recovery": {"backup": "one"}}), Value::Null);
    create(api, "time", json!({"recovery": {"source": store_at, "targetTime": time}}), Value::Null);
    create(
        api,
        "file",
        json!({"import": {"files": {"source": files_at, "paths": ["dump.rdb"]}}}),
        Value::Null,
    );
    until_ready(api, || ()).await;
    for (name, expected) in [("backup", &imported), ("time", &before_flush), ("file", &imported)] {
        assert_same(name, &content_of(name), expected);
    }
    kubernetes.stop(&folder).await;
}
