//! Backup, restore and import with real nodes and agents, and a directory as the store.

use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use holdfast::local::api::Api;
use holdfast_api_store::defaults::secret_value;
use holdfast_api_store::object::text;
use holdfast_api_store::{Target, TypeId};
use holdfast_testkit::content::{self, Content, assert_same};
use holdfast_testkit::{Connection, Server, TIMEOUT, free_port, until, writes};
use serde_json::{Value, json};

use crate::operator::Operator;
use crate::{HOLDFAST, all, clusters, kubernetes, set_spec, until_ready};

const LEFT_OUT: &[&str] = &["seen-time", "active-time"];

pub(crate) fn get(api: &Api, kind: &TypeId, name: &str) -> Arc<Value> {
    api.read(|store| store.get(&Target::new(kind, "default", name))).unwrap()
}

fn connect(api: &Api, name: &str) -> Connection {
    let pod = get(api, &TypeId::new("", "pods"), &format!("{name}-0-0"));
    let secret = get(api, &TypeId::new("", "secrets"), &format!("{name}-default-user"));
    let socket = TcpStream::connect((text(&pod, &["status", "podIP"]), 6379)).unwrap();
    let mut node = Connection::over(socket, TIMEOUT).unwrap();
    node.request(&[b"AUTH".to_vec(), secret_value(text(&secret, &["data", "password"])).unwrap()])
        .unwrap();
    node
}

fn create(api: &Api, name: &str, bootstrap: Value, backup: Value) {
    let mut spec =
        json!({"shards": 1, "replicasPerShard": 0, "mode": "Standalone", "bootstrap": bootstrap});
    if !backup.is_null() {
        spec["backup"] = backup;
    }
    set_spec(api, name, spec);
}

/// The plugin's output, or its error.
pub(crate) fn plugin(kubeconfig: &Path, line: &str) -> Result<String, String> {
    let mut plugin = Command::new(env!("CARGO_BIN_EXE_kubectl-holdfast"));
    let done = plugin.env("KUBECONFIG", kubeconfig).args(line.split(' ')).output().unwrap();
    let [output, error] = [done.stdout, done.stderr].map(|text| String::from_utf8(text).unwrap());
    if done.status.success() { Ok(output) } else { Err(format!("{line}: {error}")) }
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_are_kept_and_deleted_and_a_hibernation_archives_the_last_write() {
    let [home, store] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let store_at = json!({"url": format!("file://{}", store.path().display())});
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    let plugin = |line| plugin(&kubernetes.kubeconfig, line);
    let stored = || {
        let listed = Command::new(HOLDFAST).args(["backup", "list"]).arg(store.path()).output();
        String::from_utf8(listed.unwrap().stdout).unwrap()
    };
    let spec = json!({
        "shards": 1, "replicasPerShard": 0,
        "storage": {"size": "1Gi"}, "persistence": {"mode": "aof"},
        "backup": {"destination": store_at, "continuous": true},
    });
    set_spec(api, "cache", spec);
    until_ready(api, || ()).await;

    plugin("backup cache --backup-name one --keep --timeout 60").unwrap();
    assert!(plugin("backups").unwrap().contains("kept") && stored().contains("backup one."));
    assert!(plugin("delete-backup one").unwrap_err().contains("--clear"));
    plugin("keep-backup one --clear --timeout 60").unwrap();
    plugin("delete-backup one --timeout 60").unwrap();
    assert!(!plugin("backups").unwrap().contains("one") && !stored().contains("backup one."));

    let windows = || get(api, &clusters(), "cache")["status"]["backup"]["windows"].clone();
    until("the archive has begun", || windows().get(0).cloned());
    assert_eq!(connect(api, "cache").text("SET last write"), "OK");
    plugin("hibernate cache").unwrap();
    assert!(all(api, &TypeId::new("", "pods")).is_empty());
    create(api, "again", json!({"recovery": {"source": store_at}}), Value::Null);
    let phase = || get(api, &clusters(), "again")["status"]["phase"].clone();
    until("the restore is complete", || (phase() == "Ready").then_some(()));
    assert_eq!(connect(api, "again").text("GET last"), "write");
    kubernetes.stop(&folder).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_type_survives_an_import_a_backup_and_a_point_in_time_restore() {
    let [home, store, files] = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let [store_at, files_at] =
        [&store, &files].map(|dir| json!({"url": format!("file://{}", dir.path().display())}));
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    let plugin = |line| plugin(&kubernetes.kubeconfig, line).unwrap();
    let status = || get(api, &clusters(), "cache")["status"].clone();
    let content_of = |name| -> Content { content::through(connect(api, name), LEFT_OUT) };

    let mut source = Server::new(HOLDFAST.as_ref(), &["node"], free_port(), files.path());
    source.restart();
    let mut load = writes::Load::new(false);
    writes::prepare(&mut source.connect());
    // By default, producers expire after 100 seconds, which can fall between two comparisons.
    for key in ["idmp1", "idmp2"] {
        source.ask(&format!("XADD {key} * f 1"));
        assert_eq!(source.ask(&format!("XCFGSET {key} IDMP-DURATION 86400")), "OK");
    }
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
