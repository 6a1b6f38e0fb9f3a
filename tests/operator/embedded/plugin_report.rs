//! `kubectl holdfast report` describes a broken cluster, and has none of the canaries in it.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output};
use std::sync::Arc;

use holdfast_api_store::defaults::secret_value;
use holdfast_api_store::object::text;
use holdfast_api_store::patch::Patch;
use holdfast_api_store::{Context, Target, TypeId};
use holdfast_testkit::eventually;
use serde_json::{Value, json};

use crate::operator::{Operator, Relay};
use crate::{Api, all, clusters, kubernetes, node_ips, set_spec, until_ready};

fn plugin(kubeconfig: &Path, folder: &Path, line: &str) -> Output {
    let mut plugin = Command::new(env!("CARGO_BIN_EXE_kubectl-holdfast"));
    plugin.env("KUBECONFIG", kubeconfig).current_dir(folder).args(line.split(' ')).output().unwrap()
}

fn bundle(kubeconfig: &Path, folder: &Path, flags: &str) -> Value {
    let output = plugin(kubeconfig, folder, &format!("report cache -o json {flags}"));
    assert!(output.status.success(), "{output:?}");
    let outcome: Value = serde_json::from_slice(&output.stdout).unwrap();
    let file = folder.join(text(&outcome, &["file"]));
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    serde_json::from_slice(&fs::read(file).unwrap()).unwrap()
}

fn apply(api: &Api, kind: &TypeId, config: Value) {
    let target = Target::new(kind, "default", text(&config, &["metadata", "name"]));
    let patch = Patch::Apply { config, force: true };
    api.write(|store, now| store.patch(&target, &patch, &Context::new(now, "user"))).unwrap();
}

/// Also makes the spec invalid.
fn plant_canaries(api: &Api) {
    let applied = "kubectl.kubernetes.io/last-applied-configuration";
    let metadata = json!({"name": "cache", "annotations": {applied: "canary"}, "labels": {"canary": "canary"}});
    let user = json!({"name": "app", "rules": "~canary:*", "passwordSecretRefs": [{"name": "a"}]});
    let spec = json!({
        "config": {"canary": "canary", "proc-title-template": "canary", "hz": 20},
        "auth": {"users": [user]},
        "backup": {"destination": {"url": "s3://canary/a", "endpoint": "http://a:canary@127.0.0.1:1"}},
    });
    apply(api, &clusters(), json!({"metadata": metadata, "spec": spec}));
    let user =
        json!({"metadata": {"name": "team"}, "spec": {"cluster": "cache", "rules": "~canary"}});
    apply(api, &TypeId::new("holdfast.dev", "redisusers"), user);
    let event = json!({"metadata": {"name": "probe"}, "involvedObject": {"name": "cache-0-0"},
        "message": "Readiness probe failed: canary"});
    apply(api, &TypeId::new("", "events"), event);
    eventually("a condition quotes a canary", || {
        all(api, &clusters())[0]["status"]["conditions"].to_string().contains("canary")
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_report_has_the_diagnosis_and_no_canary() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    let pod = json!({"env": [{"name": "A", "value": "canary"}], "annotations": {"name": "canary"}});
    set_spec(api, "cache", json!({"shards": 1, "replicasPerShard": 0, "podTemplate": pod}));
    until_ready(api, || ()).await;
    let passwords = ["cache-default-user", "cache-internal"].map(|name| {
        let target = Target::new(&TypeId::new("", "secrets"), "default", name);
        let secret = api.read(|store| store.get(&target)).unwrap();
        let encoded = secret["data"].as_object().unwrap().values().next().unwrap();
        String::from_utf8(secret_value(encoded.as_str().unwrap()).unwrap()).unwrap()
    });
    let node = redis::Client::open((node_ips(api).remove(0), 6379)).unwrap();
    let mut node = node.get_connection().unwrap();
    redis::cmd("AUTH").arg(&passwords[0]).exec(&mut node).unwrap();
    let script = "redis.call('SET', KEYS[1], 'canary') redis.log(3, 'canary: disk quota exceeded')";
    redis::cmd("EVAL").arg(script).arg(1).arg("canary").exec(&mut node).unwrap();
    eventually("the log has a canary", || {
        let log = plugin(&kubernetes.kubeconfig, home.path(), "logs cache").stdout;
        String::from_utf8(log).unwrap().contains("canary")
    });
    plant_canaries(api);

    let found = bundle(&kubernetes.kubeconfig, home.path(), "--tail 500");
    let whole = format!("{found:#}");
    for secret in ["canary", "disk quota", &passwords[0], &passwords[1]] {
        assert!(!whole.contains(secret), "{secret}: {whole}");
    }
    let (cluster, node) = (&found["objects"]["redisclusters/cache"], &found["nodes"]["cache-0-0"]);
    assert_eq!(
        cluster["spec"]["config"],
        json!({"hz": 20, "proc-title-template": "[?]", "[?]": 1})
    );
    assert_eq!(cluster["status"]["phase"], "Invalid");
    assert_eq!(node["slots"], json!([[0, 16383]]));
    assert!(text(node, &["usersRevision"]).starts_with('#'), "{node}");
    assert_eq!(found["objects"]["redisusers/team"]["spec"]["rules"], "[?]");
    assert_eq!(found["events"]["probe"]["message"], "Readiness probe failed: [?]");
    assert!(found["logs"]["cache-0-0"].to_string().contains("INFO Ready to accept connections"));
    assert_eq!(found["about"]["missing"].as_array().unwrap().len(), 1, "{}", found["about"]);
    kubernetes.stop(&folder).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_report_names_what_is_missing_and_overwrites_nothing() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    set_spec(&kubernetes.api, "cache", json!({"shards": 1}));
    let relay = Arc::new(Relay { stalls: Some("/events"), ..Relay::default() });
    let server = format!("http://{}", relay.listen(kubernetes.client().await.unwrap()).await);
    let config = json!({"current-context": "a", "contexts": [{"name": "a", "context": {"cluster": "a"}}],
        "clusters": [{"name": "a", "cluster": {"server": server}}]});
    let (home, relayed) = (home.path(), home.path().join("relayed"));
    fs::write(&relayed, config.to_string()).unwrap();

    let found = bundle(&relayed, home, "--timeout 20 --operator-namespace gone --file first");
    assert_eq!(found["objects"]["redisclusters/cache"]["spec"]["shards"], 1);
    let missing = json!([
        "the operator's pods and logs: forbidden; ask for the permission to read it",
        "pods, the internal Secret and so the nodes' states: not found",
        "events: no answer in time",
    ]);
    assert_eq!(found["about"]["missing"], missing);

    let first = fs::read(home.join("first")).unwrap();
    std::os::unix::fs::symlink("second", home.join("link")).unwrap();
    for (line, error) in [
        ("report cache --file first", "another path with --file"),
        ("report cache --file link", "another path with --file"),
        ("report other --file second", "found nothing of RedisCluster other"),
        ("report ../cache", "lowercase letters"),
    ] {
        let output = plugin(&kubernetes.kubeconfig, home, line);
        let is_named = String::from_utf8_lossy(&output.stderr).contains(error);
        assert!(!output.status.success() && is_named, "{output:?}");
    }
    assert!(fs::read(home.join("first")).unwrap() == first && !home.join("second").exists());
    kubernetes.stop(&folder).await;
}
