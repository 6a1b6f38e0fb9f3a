//! `kubectl holdfast status` and `top` show the nodes' current figures, and name the gaps.

use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_api_store::defaults::secret_value;
use holdfast_api_store::object::text;
use holdfast_api_store::{Context, DeleteOptions, Target, TypeId};
use serde_json::{Value, json};

use crate::operator::Operator;
use crate::{all, clusters, kubernetes, set_spec, until_ready};

/// The standard output and the standard error of a successful `status`.
fn status(kubeconfig: &Path, args: &[&str]) -> (String, String) {
    let mut plugin = Command::new(env!("CARGO_BIN_EXE_kubectl-holdfast"));
    let output = plugin.env("KUBECONFIG", kubeconfig).arg("status").args(args).output().unwrap();
    let [out, err] = [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap());
    assert!(output.status.success(), "{err}");
    (out, err)
}

fn has_cell(output: &str, cell: &str) -> bool {
    output.split_whitespace().any(|found| found == cell)
}

/// `top` finds the one key that is written while it runs.
fn check_top(kubeconfig: &Path, node: &mut redis::Connection, primary: &str) {
    let mut write = || redis::cmd("SET").arg(b"\xff\n").arg("v".repeat(999)).exec(node).unwrap();
    write();
    let mut plugin = Command::new(env!("CARGO_BIN_EXE_kubectl-holdfast"));
    plugin.env("KUBECONFIG", kubeconfig).args("top cache --duration 2 -o json".split(' '));
    let mut plugin = plugin.stdout(Stdio::piped()).spawn().unwrap();
    while plugin.try_wait().unwrap().is_none() {
        write();
        std::thread::sleep(Duration::from_millis(10));
    }
    let top: Value = serde_json::from_slice(&plugin.wait_with_output().unwrap().stdout).unwrap();
    for list in ["commands", "cpuNanoseconds", "networkBytes", "memoryBytes"] {
        let first = &top[list][0];
        assert!(first["key"] == r"\xff\n" && first["pods"] == json!([primary]), "{top}");
    }
    assert_eq!(top["notes"], json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn status_shows_current_figures_and_marks_stale_ones() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let operator = Operator::start(client, &Arc::default(), home.path()).await;
    set_spec(api, "cache", json!({"shards": 1, "replicasPerShard": 1}));
    until_ready(api, || ()).await;
    // Without an operator, the stored status stays at 0 keys.
    drop(operator);

    let target = |plural: &str, name: &str| Target::new(&TypeId::new("", plural), "default", name);
    let get =
        |plural: &str, name: &str| api.read(|store| store.get(&target(plural, name))).unwrap();
    let stored = all(api, &clusters()).remove(0);
    let primary = stored["status"]["shardStatus"][0]["primary"].as_str().unwrap();
    let pod = get("pods", primary);
    let password = secret_value(text(&get("secrets", "cache-default-user"), &["data", "password"]));
    let node = redis::Client::open((text(&pod, &["status", "podIP"]), 6379)).unwrap();
    let mut node = node.get_connection().unwrap();
    redis::cmd("AUTH").arg(password.unwrap()).exec(&mut node).unwrap();
    let pairs: Vec<_> = (0..1234).map(|number| (format!("{{a}}{number}"), number)).collect();
    redis::cmd("MSET").arg(pairs).exec(&mut node).unwrap();

    let status = |args: &[&str]| status(&kubernetes.kubeconfig, args);
    // A node publishes its key count every 100 ms.
    let written = Instant::now();
    while !has_cell(&status(&["cache"]).0, "1234") {
        assert!(written.elapsed() < Duration::from_secs(10), "the keys are never counted");
    }
    for args in [&["cache"][..], &[], &["-A"], &["-v"]] {
        let (out, _) = status(args);
        assert!(has_cell(&out, "1234") && !out.contains('*'), "{args:?}: {out}");
    }
    let object: Value = serde_json::from_str(&status(&["cache", "-o", "json"]).0).unwrap();
    assert_eq!(object["status"]["shardStatus"][0]["keys"], 1234);
    let (out, _) = status(&["cache", "--cached"]);
    assert!(has_cell(&out, "0*") && out.contains("stored status, at least "), "{out}");
    check_top(&kubernetes.kubeconfig, &mut node, primary);

    // A stopped process accepts connections and never answers.
    let info: redis::InfoDict = redis::cmd("INFO").arg("server").query(&mut node).unwrap();
    let pid = rustix::process::Pid::from_raw(info.get("process_id").unwrap()).unwrap();
    rustix::process::kill_process(pid, rustix::process::Signal::STOP).unwrap();
    let began = Instant::now();
    let (out, _) = status(&["cache"]);
    let took = began.elapsed();
    rustix::process::kill_process(pid, rustix::process::Signal::CONT).unwrap();
    assert!(has_cell(&out, "0*"), "{out}");
    assert!(out.contains(&format!("{primary}: no answer within 3 s")), "{out}");
    assert!(took < Duration::from_secs(10), "{took:?}");

    // For the plugin, a missing Secret is the same as a forbidden one.
    let (secret, options) = (target("secrets", "cache-internal"), DeleteOptions::default());
    api.write(|store, now| store.delete(&secret, &options, &Context::new(now, "test"))).unwrap();
    let (out, err) = status(&["-o", "json"]);
    let list: Value = serde_json::from_str(&out).unwrap();
    assert_eq!(list[0]["status"]["shardStatus"][0]["keys"], 0);
    assert!(err.contains("stored status") && err.contains("cache-internal"), "{err}");
    kubernetes.stop(&folder).await;
}
