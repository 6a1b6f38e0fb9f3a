//! Tests of the operator's binaries against the embedded API.
//!
//! `cargo test` runs small sizes, and `tests/operator/exhaustive` the full ones.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test that cannot go on fails")]

mod backup;
mod certificate_policy;
mod closed_clients;
mod damaged_files;
mod failing_api;
mod fake_nodes;
mod fleet;
mod fleet_update;
mod foreign_objects;
mod gateway;
mod growth;
mod kept_volumes;
mod last_copy;
mod manual_reshard;
mod memory_limit;
mod memory_policy;
mod operator;
mod plugin_access;
mod plugin_cli;
mod plugin_report;
mod plugin_status;
mod recreated;
mod replicated;
mod resize;
mod secrets;
mod silent_api;
mod sizes;
mod standby;
mod state_routes;
mod two_leaders;
mod users;

use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast::local::api::Api;
use holdfast::local::{Folder, Kubernetes};
use holdfast_api_store::patch::Patch;
use holdfast_api_store::{Context, Target, TypeId};
use serde_json::{Value, json};

/// That of `holdfast local`, whose API server these tests run.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const HOLDFAST: &str = env!("CARGO_BIN_EXE_holdfast");

/// Generous, because tests share the host. No measurement depends on it.
const TIMEOUT: Duration = Duration::from_mins(10);

fn is_all_asked_for() -> bool {
    std::env::var_os("HOLDFAST_CLAIMS").is_some()
}

/// An embedded Kubernetes in which no process may exceed its memory limit.
struct Checked {
    inner: Kubernetes,
}

impl Checked {
    async fn stop(self, folder: &Folder) {
        let api = self.api.clone();
        self.inner.stop(folder).await;
        assert_no_oom_kill(&api);
    }
}

impl std::ops::Deref for Checked {
    type Target = Kubernetes;

    fn deref(&self) -> &Kubernetes {
        &self.inner
    }
}

/// The embedded Kubernetes, with real nodes in its pods.
async fn kubernetes(home: &tempfile::TempDir) -> (Folder, Checked) {
    let folder = Folder::open(Some(home.path())).unwrap();
    let started = Kubernetes::start(&folder, 0, vec![HOLDFAST.into(), "node".into()]).await;
    (folder, Checked { inner: started.unwrap() })
}

fn assert_no_oom_kill(api: &Api) {
    assert_eq!(events(api, "OOMKilling"), [""; 0]);
}

/// The messages of the events with this reason.
fn events(api: &Api, reason: &str) -> Vec<String> {
    let events = all(api, &TypeId::new("", "events")).into_iter();
    let found = events.filter(|event| event["reason"] == reason);
    found.map(|event| event["message"].as_str().unwrap().to_owned()).collect()
}

fn clusters() -> TypeId {
    TypeId::new("holdfast.dev", "redisclusters")
}

fn all(api: &Api, kind: &TypeId) -> Vec<Arc<Value>> {
    api.read(|store| store.all(kind).cloned().collect())
}

/// The addresses of the pods that serve clients, which arbiters do not.
fn node_ips(api: &Api) -> Vec<String> {
    let pods = all(api, &TypeId::new("", "pods")).into_iter();
    let of_shards = pods.filter(|pod| pod["metadata"]["labels"]["holdfast.dev/shard"].is_string());
    of_shards.map(|pod| pod["status"]["podIP"].as_str().unwrap().to_owned()).collect()
}

fn set_spec(api: &Api, name: &str, spec: Value) {
    let config = json!({"metadata": {"name": name}, "spec": spec});
    let (target, patch) =
        (Target::new(&clusters(), "default", name), Patch::Apply { config, force: true });
    api.write(|store, now_ms| store.patch(&target, &patch, &Context::new(now_ms, "test"))).unwrap();
}

/// Waits until every cluster is Ready for its latest spec, calling `meanwhile` between polls.
async fn until_ready(api: &Api, mut meanwhile: impl FnMut()) -> Duration {
    let is_ready = |object: &Value| {
        object["status"]["phase"] == "Ready"
            && object["status"]["observedGeneration"] == object["metadata"]["generation"]
    };
    let began = Instant::now();
    while let Some(late) = api.read(|store| store.all(&clusters()).find(|o| !is_ready(o)).cloned())
    {
        assert!(began.elapsed() < TIMEOUT, "not Ready: {}", late["status"]["operation"]);
        assert_no_oom_kill(api);
        meanwhile();
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    began.elapsed()
}
