//! A directory of an earlier `holdfast local --dir` opens with its cluster, keys and RedisUsers.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use holdfast_testkit::{TIMEOUT, field, text, until};
use k8s_openapi::ByteString;
use kube::config::{KubeConfigOptions, Kubeconfig};
use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::content::describe_keys;
use crate::fixtures::{Surface, copy, in_repository};
use crate::node::{Client, Running, spawn};
use crate::stored::check_directory;

pub const OWN_API: &str = "/apis/holdfast.dev/v1alpha1/namespaces/default";
const CORE_API: &str = "/api/v1/namespaces/default";

/// A running `holdfast local` whose cluster is named `local` and has one shard.
pub struct Local {
    running: Running,
    api: kube::Client,
    runtime: Runtime,
    _addresses: MutexGuard<'static, ()>,
}

impl Local {
    pub fn start(folder: &Path, manifest: Option<PathBuf>) -> Self {
        /// Two at a time could give one address to two pods.
        static ADDRESSES: Mutex<()> = Mutex::new(());
        let addresses = ADDRESSES.lock().unwrap_or_else(PoisonError::into_inner);
        let mut args = vec!["local", "--dir", folder.to_str().unwrap()];
        args.extend(manifest.as_deref().and_then(Path::to_str));
        let (mut running, runtime) = (spawn(&args), Runtime::new().unwrap());
        let api = until("the kubeconfig is written", || {
            assert!(running.process.is_running(), "holdfast local has exited");
            let file = Kubeconfig::read_from(folder.join("kubeconfig")).ok()?;
            runtime.block_on(async {
                let options = KubeConfigOptions::default();
                kube::Config::from_custom_kubeconfig(file, &options).await.ok()?.try_into().ok()
            })
        });
        Self { running, api, runtime, _addresses: addresses }
    }

    /// The object at this path of the API, or null.
    pub fn get(&self, path: &str) -> Value {
        let request = hyper::Request::get(path).body(Vec::new()).unwrap();
        self.runtime.block_on(self.api.request(request)).unwrap_or_default()
    }

    pub fn create(&self, path: &str, object: &Value) {
        let request = hyper::Request::post(path).header("content-type", "application/json");
        let request = request.body(object.to_string().into_bytes()).unwrap();
        self.runtime.block_on(self.api.request::<Value>(request)).unwrap();
    }

    fn patch(&self, path: &str, patch: &Value) -> Value {
        let request = hyper::Request::patch(path);
        let request = request.header("content-type", "application/merge-patch+json");
        let request = request.body(patch.to_string().into_bytes()).unwrap();
        self.runtime.block_on(self.api.request(request)).unwrap()
    }

    /// An entry of a Secret.
    fn secret(&self, name: &str, key: &str) -> Option<String> {
        let mut secret = self.get(&format!("{CORE_API}/secrets/{name}"));
        let ByteString(bytes) = serde_json::from_value(secret["data"][key].take()).ok()?;
        String::from_utf8(bytes).ok()
    }

    /// Waits until the cluster is Ready and one of its nodes accepts a write.
    pub fn primary(&self) -> Client {
        self.wait_for("Ready");
        let accepts = |client: &mut Client| text(&client.request("SET probe 1")) == "OK";
        let mut client = until("a node accepts writes", || {
            (0..2).find_map(|ordinal| self.connect(ordinal).take_if(accepts))
        });
        client.call("DEL probe");
        client
    }

    /// Waits until a condition of the cluster is True.
    pub fn wait_for(&self, condition: &str) {
        until(condition, || {
            let cluster = self.get(&format!("{OWN_API}/redisclusters/local"));
            let mut all = cluster["status"]["conditions"].as_array()?.iter();
            all.any(|one| one["type"] == condition && one["status"] == "True").then_some(())
        });
    }

    /// Stops it as Ctrl-C does.
    pub fn stop(mut self) {
        self.running.process.send_signal(Signal::INT).unwrap();
        assert!(self.running.process.wait_for(TIMEOUT).unwrap().success());
    }

    /// `None` until the pod is ready.
    fn connect(&self, ordinal: u16) -> Option<Client> {
        let pod = self.get(&format!("{CORE_API}/pods/local-0-{ordinal}"));
        let is_ready = pod["status"]["containerStatuses"][0]["ready"] == true;
        let ip = pod["status"]["podIP"].as_str().filter(|_| is_ready)?;
        let password = self.secret("local-default-user", "password")?;
        let mut client = Client::connect(SocketAddr::new(ip.parse().unwrap(), 6379))?;
        client.call(&format!("AUTH {password}"));
        Some(client)
    }

    /// The primary's keys, the ID of each node, and the RedisUsers.
    fn describe(&self, nodes: u16) -> Surface {
        let mut lines = describe_keys(&mut self.primary());
        for ordinal in 0..nodes {
            let mut client = until("the pod is ready", || self.connect(ordinal));
            lines.insert(format!("node {}", client.text("CLUSTER MYID")));
        }
        let users = self.get(&format!("{OWN_API}/redisusers"));
        for user in users["items"].as_array().unwrap() {
            lines.extend(self.describe_user(user));
        }
        lines
    }

    /// The credentials in a RedisUser's Secret, and what they allow.
    fn describe_user(&self, user: &Value) -> Surface {
        let name = user["metadata"]["name"].as_str().unwrap();
        let path = format!("{OWN_API}/redisusers/{name}");
        // The stored status is already Ready. An edit without effect makes the operator renew it.
        let overlap = 600 + user["metadata"]["generation"].as_i64().unwrap();
        let edited = self.patch(&path, &json!({"spec": {"rotation": {"overlapSeconds": overlap}}}));
        let status = until("the RedisUser is Ready", || {
            Some(self.get(&path)["status"].take()).filter(|status| {
                status["observedGeneration"] == edited["metadata"]["generation"]
                    && status["conditions"][0]["status"] == "True"
            })
        });
        let [username, password] = ["username", "password"]
            .map(|key| self.secret(&format!("{name}-redis-user"), key).unwrap());
        let mut client = self.primary();
        client.call(&format!("AUTH {username} {password}"));
        let mut facts = vec![format!("logs in as {username} with {password}")];
        facts.extend(
            ["passwordVersion", "rotationRequest"].map(|it| format!("{it} {}", status[it])),
        );
        for command in ["HGET cart apples", "GET greeting", "HDEL cart absent"] {
            let reply = text(&client.request(command));
            facts.push(format!("{command} {}", reply.split(' ').next().unwrap()));
        }
        facts.iter().map(|fact| format!("user {name} {fact}")).collect()
    }
}

/// Starts the cluster of a file in inputs/manifests, and writes to it once `condition` is True.
fn start_filled(folder: &Path, manifest: &str, condition: &str) -> Local {
    let manifest = in_repository("tests/compat/release/inputs/manifests").join(manifest);
    let local = Local::start(folder, Some(manifest));
    local.wait_for(condition);
    let mut client = local.primary();
    client.call("SET greeting hello PXAT 4102444800000");
    client.call("HSET cart apples 3 pears 1");
    local
}

#[test]
fn a_directory_of_holdfast_local_opens() {
    let describe_and_stop = |local: Local| {
        let lines = local.describe(1);
        local.stop();
        lines
    };
    let make = |folder: &Path| {
        let live = TempDir::new().unwrap();
        let lines = describe_and_stop(start_filled(live.path(), "local.yaml", "Ready"));
        // Each start writes the rest again, and it holds absolute paths.
        for entry in ["api.json", "volumes"] {
            copy(&live.path().join(entry), &folder.join(entry));
        }
        lines
    };
    check_directory("local", make, |folder| describe_and_stop(Local::start(folder, None)));
}

#[test]
fn a_durable_shard_keeps_its_keys_and_commits_on_both_copies_after_a_kill() {
    let describe = |local: &Local| {
        let mut client = local.primary();
        client.repeat_until("CLUSTER INFO", "holdfast_in_sync_copies:2");
        let mode = field(&client.text("CLUSTER INFO"), "holdfast_durability");
        let mut lines = local.describe(2);
        lines.insert(format!("durability {mode}"));
        lines
    };
    let make = |folder: &Path| {
        let live = TempDir::new().unwrap();
        let local = start_filled(live.path(), "local-sync.yaml", "Durable");
        let lines = describe(&local);
        // A stop can shrink the in-sync set. But it releases the operator's Lease, for which the
        // next start would wait 15 seconds.
        copy(&live.path().join("volumes"), &folder.join("volumes"));
        local.stop();
        copy(&live.path().join("api.json"), &folder.join("api.json"));
        lines
    };
    check_directory("durable", make, |folder| describe(&Local::start(folder, None)));
}
