//! Real nodes with Secrets as users make them: defective certificates, and passwords that end in a
//! line break.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast::local::api::Api;
use holdfast_api_store::patch::Patch;
use holdfast_api_store::{Context, Target, TypeId};
use rcgen::ExtendedKeyUsagePurpose::ServerAuth;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use serde_json::{Value, json};

use crate::operator::Operator;
use crate::{all, clusters, kubernetes, node_ips, set_spec, until_ready};

type Ca = CertifiedIssuer<'static, KeyPair>;

fn ca() -> Ca {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    Ca::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

fn secret(api: &Api, name: &str, data: Value) {
    let config = json!({"metadata": {"name": name}, "stringData": data});
    let target = Target::new(&TypeId::new("", "secrets"), "default", name);
    let patch = Patch::Apply { config, force: true };
    api.write(|store, now_ms| store.patch(&target, &patch, &Context::new(now_ms, "test"))).unwrap();
}

fn issue(issuer: &Ca, trusted: &[&Ca], edit: fn(&mut CertificateParams)) -> Value {
    let names = vec!["*.cache-nodes.default.svc.cluster.local".to_owned()];
    let (mut params, key) = (CertificateParams::new(names).unwrap(), KeyPair::generate().unwrap());
    edit(&mut params);
    json!({
        "tls.crt": params.signed_by(&key, issuer).unwrap().pem(),
        "tls.key": key.serialize_pem(),
        "ca.crt": trusted.iter().map(|ca| ca.pem()).collect::<String>(),
    })
}

fn pods(api: &Api, pointer: &str) -> BTreeSet<String> {
    let field = |pod: &Arc<Value>| pod.pointer(pointer).unwrap().as_str().unwrap().to_owned();
    all(api, &TypeId::new("", "pods")).iter().map(field).collect()
}

async fn until(what: &str, is_done: impl Fn() -> bool) {
    let began = Instant::now();
    while !is_done() {
        assert!(began.elapsed() < Duration::from_secs(90), "never seen: {what}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Waits until `TLSReady` is False with this in its message, for the latest spec.
async fn until_refused(api: &Api, expected: &str) {
    until(expected, || {
        let cluster = &all(api, &clusters())[0];
        let conditions = cluster["status"]["conditions"].as_array().unwrap();
        let tls = conditions.iter().find(|condition| condition["type"] == "TLSReady").unwrap();
        cluster["status"]["observedGeneration"] == cluster["metadata"]["generation"]
            && tls["status"] == "False"
            && tls["message"].as_str().unwrap().contains(expected)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_pod_is_replaced_or_added_while_a_new_one_could_not_join() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    let (old, new) = (ca(), ca());
    let spec = |replicas: u8, secret: &str| json!({"shards": 1, "replicasPerShard": replicas, "tls": {"secretName": secret}});
    secret(api, "a", issue(&old, &[&old], |_| ()));
    set_spec(api, "cache", spec(1, "a"));
    until_ready(api, || ()).await;
    let first = pods(api, "/metadata/uid");
    let templates = || all(api, &TypeId::new("apps", "statefulsets"))[0]["spec"].clone();
    let first_template = templates();

    secret(api, "a", issue(&old, &[&old], |params| params.extended_key_usages = vec![ServerAuth]));
    // A Secret that was read less than a second ago is not read again.
    tokio::time::sleep(Duration::from_millis(1100)).await;
    set_spec(api, "cache", spec(2, "a"));
    until_refused(api, "Secret a: tls.crt: the extended key usage").await;
    until("a Warning event", || {
        let events = [TypeId::new("", "events"), TypeId::new("events.k8s.io", "events")];
        let mut events = events.iter().flat_map(|kind| all(api, kind));
        events.any(|event| event["type"] == "Warning" && event.to_string().contains("clientAuth"))
    })
    .await;

    secret(api, "b", issue(&new, &[&new], |_| ()));
    set_spec(api, "cache", spec(1, "b"));
    until_refused(api, "would not trust each other's CA").await;
    assert_eq!((pods(api, "/metadata/uid"), templates()), (first.clone(), first_template));

    secret(api, "a", issue(&old, &[&old, &new], |_| ()));
    secret(api, "c", issue(&new, &[&old, &new], |_| ()));
    set_spec(api, "cache", spec(1, "c"));
    until_ready(api, || ()).await;
    assert!(pods(api, "/metadata/uid").is_disjoint(&first));
    kubernetes.stop(&folder).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_password_that_ends_in_a_line_break_works_with_and_without_it() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    secret(api, "default", json!({"password": "abc\n"}));
    secret(api, "app", json!({"password": "def\r\n"}));
    let user = json!({"name": "app", "passwordSecretRefs": [{"name": "app"}]});
    let auth = json!({"defaultUser": {"secretRef": {"name": "default"}}, "users": [user]});
    set_spec(api, "cache", json!({"shards": 1, "auth": auth}));
    // Ready needs the replica to have logged in at its primary.
    until_ready(api, || ()).await;
    until("CredentialsApplied", || {
        let conditions = all(api, &clusters())[0]["status"]["conditions"].clone();
        let is_applied = |c: &Value| c["type"] == "CredentialsApplied" && c["status"] == "True";
        conditions.as_array().unwrap().iter().any(is_applied)
    })
    .await;
    for ip in node_ips(api) {
        let client = redis::Client::open(format!("redis://{ip}")).unwrap();
        let mut node = client.get_connection().unwrap();
        let mut accepts =
            |user, password| redis::cmd("AUTH").arg(user).arg(password).exec(&mut node).is_ok();
        let default = ["abc", "abc\n", "abc\r\n"].map(|password| accepts("default", password));
        let app = ["def", "def\r\n", "def\n"].map(|password| accepts("app", password));
        assert_eq!([default, app], [[true, true, false]; 2]);
    }
    kubernetes.stop(&folder).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_password_moves_to_a_file_and_the_old_one_lasts_for_the_grace_period() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    secret(api, "own", json!({"password": "old"}));
    secret(api, "files", json!({"default": "new", "app": "app\n"}));
    let template = json!({
        "volumes": [{"name": "files", "secret": {"secretName": "files"}}],
        "volumeMounts": [{"name": "files", "mountPath": "/mnt/files"}],
    });
    let edit =
        |auth| set_spec(api, "cache", json!({"shards": 1, "podTemplate": template, "auth": auth}));
    let accepted = |user: &str, password: &str| {
        let accepts = |ip: &String| {
            let client = redis::Client::open(format!("redis://{ip}")).unwrap();
            let mut node = client.get_connection().unwrap();
            redis::cmd("AUTH").arg(user).arg(password).exec(&mut node).is_ok()
        };
        node_ips(api).into_iter().filter(accepts).count()
    };
    edit(json!({"defaultUser": {"secretRef": {"name": "own"}}}));
    until_ready(api, || ()).await;
    let mut auth = json!({
        "defaultUser": {"passwordFile": "/mnt/files/default"},
        "users": [{"name": "app", "passwordFiles": ["/mnt/files/app"]}],
    });
    edit(auth.clone());
    until_ready(api, || ()).await;
    let logins = [("default", "old"), ("default", "new"), ("app", "app"), ("app", "new")];
    assert_eq!(logins.map(|(user, password)| accepted(user, password)), [2, 2, 2, 0]);
    auth["passwordGraceSeconds"] = json!(0);
    edit(auth);
    until("the old password is revoked", || accepted("default", "old") == 0).await;
    kubernetes.stop(&folder).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_without_a_password_replicates() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    set_spec(api, "cache", json!({"shards": 1, "auth": {"defaultUser": {"noPassword": true}}}));
    until_ready(api, || ()).await;
    for ip in node_ips(api) {
        let client = redis::Client::open(format!("redis://{ip}")).unwrap();
        let mut node = client.get_connection().unwrap();
        assert_eq!(redis::cmd("DBSIZE").query::<u8>(&mut node).unwrap(), 0);
    }
    kubernetes.stop(&folder).await;
}
