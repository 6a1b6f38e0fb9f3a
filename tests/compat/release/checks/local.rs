//! A directory of an earlier `holdfast local --dir` opens with its cluster and its keys.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use holdfast::api::RedisCluster;
use holdfast_testkit::{TIMEOUT, until};
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::Api;
use kube::config::{KubeConfigOptions, Kubeconfig};
use rustix::process::Signal;

use crate::content::describe_keys;
use crate::fixtures::{Surface, entries, in_repository, name};
use crate::node::{Client, spawn};
use crate::stored::check_directory;

/// The address and password of the only node, once it is ready and the cluster is Ready.
async fn endpoint(kubeconfig: &Path) -> Option<(SocketAddr, String)> {
    let (file, options) = (Kubeconfig::read_from(kubeconfig).ok()?, KubeConfigOptions::default());
    let config = kube::Config::from_custom_kubeconfig(file, &options).await.ok()?;
    let api = kube::Client::try_from(config).unwrap();
    let cluster = Api::<RedisCluster>::default_namespaced(api.clone()).get("local").await.ok()?;
    let pod = Api::<Pod>::default_namespaced(api.clone()).get("local-0-0").await.ok()?.status?;
    let secret = Api::<Secret>::default_namespaced(api).get("local-default-user").await.ok()?;
    let is_ready = pod.container_statuses?.iter().all(|container| container.ready)
        && serde_json::json!(cluster.status)["phase"] == "Ready";
    let password = String::from_utf8(secret.data?["password"].0.clone()).unwrap();
    is_ready.then_some((SocketAddr::new(pod.pod_ip?.parse().unwrap(), 6379), password))
}

/// Runs `holdfast local`, makes these writes, describes the node, and stops it as Ctrl-C does.
fn run(folder: &Path, manifests: &[&str], writes: &[&str]) -> Surface {
    let mut local = spawn(&[&["local", "--dir", folder.to_str().unwrap()], manifests].concat());
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (address, password) = until("the cluster is Ready", || {
        assert!(local.process.is_running(), "holdfast local has exited");
        runtime.block_on(endpoint(&folder.join("kubeconfig")))
    });
    let mut client = Client::connect(address).unwrap();
    client.call(&format!("AUTH {password}"));
    client.repeat_until("SET probe 1", "OK");
    client.call("DEL probe");
    for line in writes {
        client.call(line);
    }
    let mut lines = describe_keys(&mut client);
    lines.insert(format!("node {}", client.text("CLUSTER MYID")));
    local.process.send_signal(Signal::INT).unwrap();
    assert!(local.process.wait_for(TIMEOUT).unwrap().success());
    lines
}

#[test]
fn a_directory_of_holdfast_local_opens() {
    let make = |folder: &Path| {
        let manifest = in_repository("tests/compat/release/inputs/manifests/local.yaml");
        let writes = ["SET greeting hello PXAT 4102444800000", "HSET cart apples 3 pears 1"];
        let content = run(folder, &[manifest.to_str().unwrap()], &writes);
        // Each start writes the rest again, and it holds absolute paths.
        for entry in entries(folder) {
            match name(&entry) {
                "api.json" | "volumes" => {}
                _ if entry.is_dir() => fs::remove_dir_all(entry).unwrap(),
                _ => fs::remove_file(entry).unwrap(),
            }
        }
        content
    };
    check_directory("local", make, |folder| run(folder, &[], &[]));
}
