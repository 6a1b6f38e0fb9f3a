//! The sample of a standby with real nodes and agents, operated with the plugin.

use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;

use holdfast::local::api::Api;
use holdfast::local::manifest;
use holdfast_api_store::defaults::secret_value;
use holdfast_api_store::object::{items, text};
use holdfast_api_store::patch::Patch;
use holdfast_api_store::{Context, Target, TypeId};
use holdfast_testkit::{Connection, TIMEOUT, poll};
use serde_json::{Value, json};

use crate::backup::{get, plugin};
use crate::operator::Operator;
use crate::{clusters, kubernetes, until_ready};

/// Each is in another third of the slots.
const KEYS: [&str; 3] = ["b", "c", "a"];

/// Sends `COMMAND KEY ARGUMENTS` for each key to its primary.
fn ask(api: &Api, name: &str, command: &str, arguments: &str) -> [String; 3] {
    let secret = get(api, &TypeId::new("", "secrets"), &format!("{name}-default-user"));
    let password = secret_value(text(&secret, &["data", "password"])).unwrap();
    let send = |address: &str, key: &str| {
        let mut node = Connection::over(TcpStream::connect(address).unwrap(), TIMEOUT).unwrap();
        node.request(&[b"AUTH".to_vec(), password.clone()]).unwrap();
        node.text(format!("{command} {key} {arguments}").trim_end())
    };
    let pod = get(api, &TypeId::new("", "pods"), &format!("{name}-0-0"));
    KEYS.map(|key| {
        let reply = send(&format!("{}:6379", text(&pod, &["status", "podIP"])), key);
        match reply.strip_prefix("-MOVED ").and_then(|rest| rest.split_once(' ')) {
            Some((_, address)) => send(address, key),
            None => reply,
        }
    })
}

fn edit(api: &Api, name: &str, standby: Value) {
    let patch = Patch::Merge(json!({"spec": {"standby": standby}}));
    let target = Target::new(&clusters(), "default", name);
    api.write(|store, now_ms| store.patch(&target, &patch, &Context::new(now_ms, "test"))).unwrap();
}

fn until_reason(api: &Api, name: &str, reason: &str) {
    let is_reached = || {
        let cluster = get(api, &clusters(), name);
        let mut conditions = items(&cluster, &["status", "conditions"]).iter();
        conditions.any(|one| one["type"] == "Standby" && one["reason"] == reason).then_some(())
    };
    let reached = poll(2 * TIMEOUT, is_reached);
    assert!(reached.is_some(), "{name}: {}", get(api, &clusters(), name)["status"]["standby"]);
}

/// `primary` accepts a write as the `count`-th, and `standby` refuses one and gets it.
fn assert_roles(api: &Api, primary: &str, standby: &str, count: u8) {
    let expected = [count; 3].map(|count| count.to_string());
    assert_eq!(ask(api, primary, "INCR", ""), expected);
    for reply in ask(api, standby, "SET", "wrong") {
        assert!(reply.starts_with("-READONLY"), "{standby}: {reply}");
    }
    until_reason(api, standby, "Following");
    let arrived = poll(TIMEOUT, || (ask(api, standby, "GET", "") == expected).then_some(()));
    assert!(arrived.is_some(), "{standby} has {:?}", ask(api, standby, "GET", ""));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sample_follows_switches_over_and_back_and_fails_back_after_a_forced_promotion() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    let plugin = |line: &str| plugin(&kubernetes.kubeconfig, line);
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("crds/samples/standby.yaml");
    manifest::apply(api, &[sample]).unwrap();
    until_reason(api, "west", "Following");
    until_ready(api, || ()).await;
    assert_roles(api, "east", "west", 1);
    assert!(plugin("promote west").unwrap_err().contains("--from"));
    assert!(plugin("status west --cached").unwrap().contains("Role: Standby"));
    let overview = plugin("status --cached").unwrap();
    let roles: Vec<_> = overview.lines().filter_map(|row| row.split_whitespace().nth(2)).collect();
    assert_eq!(roles[..3], ["ROLE", "Primary", "Standby"]);

    for (new, old, count) in [("west", "east", 2), ("east", "west", 3)] {
        let began = std::time::Instant::now();
        let said = plugin(&format!("promote {new} --from {old} --timeout 60")).unwrap();
        println!("switchover to {new}: {:?}", began.elapsed());
        assert!(said.contains("with all writes of its source"), "{said}");
        assert_roles(api, new, old, count);
        let status = &get(api, &clusters(), old)["status"]["standby"];
        assert_eq!([&status["copiedBytes"], &status["recopiedBytes"]], [0, 0], "{status}");
        until_ready(api, || ()).await;
    }
    assert!(plugin("promote east --from west").unwrap().contains("already a primary"));

    assert!(plugin("promote west --force --timeout 60").unwrap().contains("complete until"));
    assert_eq!(ask(api, "east", "SET", "lost"), ["OK"; 3]);
    edit(api, "east", json!({"enabled": true, "promotionToken": null}));
    until_reason(api, "east", "Diverged");
    assert_eq!(ask(api, "east", "GET", ""), ["lost"; 3]);
    plugin("accept-data-loss east --timeout 60").unwrap();
    assert_roles(api, "west", "east", 4);

    let manifest = get(api, &clusters(), "west")["spec"]["standby"].clone();
    until_ready(api, || ()).await;
    plugin("promote east --from west --timeout 60").unwrap();
    edit(api, "west", manifest);
    until_reason(api, "west", "PromotionRefused");
    assert!(ask(api, "west", "SET", "wrong")[0].starts_with("-READONLY"));
    plugin("promote west --force --timeout 60").unwrap();
    kubernetes.stop(&folder).await;
}
