//! The scratch cluster as the checks use it: its state, commands in its pods, and waiting.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::ops::ControlFlow::{self, Break, Continue};
use std::process::Stdio;
use std::time::Duration;

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::{ContainerStatus, Pod};
use kube::{Api, Resource, ResourceExt};
use serde_json::Value;
use tokio::io::AsyncWriteExt;

use super::failure;
use super::objects::{PODS, PodSize};
use crate::api::RedisClusterStatus;
use crate::plugin::status::in_one_line;
use crate::plugin::{PluginError, Session, cli};
use crate::runtime::terminal::Printer;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// What was awaited, or why the wait goes on.
pub(super) type Poll<T> = Result<ControlFlow<T, String>, PluginError>;

/// The UID of each pod, and how often its node has restarted.
pub(super) type Incarnations = BTreeMap<String, (Option<String>, i32)>;

pub(super) struct Scratch {
    pub(super) session: Session,
    /// Of the cluster, and of its namespace unless the user has named one.
    pub(super) name: String,
    pub(super) size: PodSize,
    check: Cell<&'static str>,
    activity: RefCell<String>,
    printer: RefCell<Printer>,
}

impl Scratch {
    pub(super) fn new(
        session: &Session,
        has_namespace: bool,
        size: PodSize,
    ) -> Result<Self, PluginError> {
        let suffix =
            getrandom::u32().map_err(|e| failure(format!("failed to draw a name: {e}")))?;
        let (name, mut session) = (format!("holdfast-check-{suffix:08x}"), session.clone());
        if !has_namespace {
            session.namespace.clone_from(&name);
        }
        let (check, activity, printer) = Default::default();
        Ok(Self { session, name, size, check, activity, printer })
    }

    pub(super) fn owns_namespace(&self) -> bool {
        self.session.namespace == self.name
    }

    pub(super) fn print_removal(&self) {
        let Self { name, session: Session { namespace, kubectl_flags, .. }, .. } = self;
        let quoted =
            |flag: &OsString| format!(" '{}'", flag.to_string_lossy().replace('\'', r"'\''"));
        let flags = kubectl_flags.iter().map(quoted).collect::<Vec<_>>().concat();
        eprintln!("To remove anything that is left, run:");
        eprintln!("  kubectl delete rediscluster {name} --namespace {namespace}{flags}");
        if self.owns_namespace() {
            eprintln!("  kubectl delete namespace {namespace}{flags}");
        }
    }

    pub(super) fn api<K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>>(
        &self,
    ) -> Api<K> {
        Api::namespaced(self.session.client.clone(), &self.session.namespace)
    }

    pub(super) fn begin(&self, check: &'static str) {
        self.check.set(check);
        self.activity.replace("waiting for the API server".to_owned());
    }

    /// What the check is doing, for the message of a timeout.
    pub(super) fn activity(&self) -> String {
        self.activity.borrow().clone()
    }

    pub(super) fn show(&self, activity: &str) {
        self.printer.borrow_mut().show(&format!("{}: {activity}", self.check.get()));
        self.activity.replace(activity.to_owned());
    }

    pub(super) fn end_progress(&self) {
        self.printer.borrow_mut().finish();
    }

    /// Only the check's timeout ends this. Pods restart meanwhile, so an error may pass.
    pub(super) async fn wait<T>(&self, what: &str, poll: impl AsyncFn() -> Poll<T>) -> T {
        self.show(&format!("waiting for {what}"));
        loop {
            match poll().await.unwrap_or_else(|error| Continue(error.to_string())) {
                Break(found) => return found,
                Continue(why) => self.activity.replace(format!("waiting for {what}: {why}")),
            };
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    pub(super) async fn status(&self) -> Result<RedisClusterStatus, PluginError> {
        Ok(self.session.cluster(&self.name).await?.status.unwrap_or_default())
    }

    pub(super) async fn is_ready(&self) -> bool {
        matches!(tokio::time::timeout(READ_TIMEOUT, self.readiness()).await, Ok(Ok(Break(_))))
    }

    pub(super) async fn ready_pods(&self) -> Vec<Pod> {
        self.wait("the cluster to be Ready", async || self.readiness().await).await
    }

    /// Runs commands with the client in a pod, which follows redirects. Returns their replies.
    pub(super) async fn run(
        &self,
        pod: &str,
        options: &[&str],
        lines: &str,
    ) -> Result<Vec<Value>, PluginError> {
        let failed = |why: &str| failure(format!("kubectl exec failed for {pod}: {}", why.trim()));
        let mut kubectl = cli::in_the_pod(&self.session, pod, false);
        kubectl.arg("--json").args(options).stdin(Stdio::piped()).stdout(Stdio::piped());
        let child = kubectl.stderr(Stdio::piped()).kill_on_drop(true).spawn();
        let mut child = child.map_err(|e| failed(&e.to_string()))?;
        let stdin = child.stdin.take();
        let write = async { stdin?.write_all(lines.as_bytes()).await.ok() };
        let (_, output) = tokio::join!(write, child.wait_with_output());
        let output = output.map_err(|e| failed(&e.to_string()))?;
        let replies = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
        let replies: Vec<Value> = replies.map_while(Result::ok).collect();
        if replies.len() != lines.lines().count() {
            return Err(failed(&String::from_utf8_lossy(&output.stderr).replace('\n', " ")));
        }
        Ok(replies)
    }

    async fn readiness(&self) -> Poll<Vec<Pod>> {
        let pods = self.session.pods(&self.name).await?;
        let cluster = self.session.cluster(&self.name).await?;
        let status = cluster.status.unwrap_or_default();
        let is_current = cluster.metadata.generation == Some(status.observed_generation);
        Ok(match pods.iter().find_map(obstacle) {
            None if is_current && status.phase == "Ready" && pods.len() == PODS => Break(pods),
            obstacle => {
                let ready = status.conditions.iter().find(|it| it.type_ == "Ready");
                let why = ready.map_or_else(|| in_one_line(&status), |it| it.message.clone());
                // It names a quota or a StorageClass, where a pod shows only the consequence.
                let mut holding = status.conditions.iter().filter(|it| it.status == "True");
                let blocked = holding.find(|it| it.type_ == "PodsBlocked");
                Continue(blocked.map(|it| it.message.clone()).or(obstacle).unwrap_or(why))
            }
        })
    }
}

/// Why a pod is not ready.
pub(super) fn obstacle(pod: &Pod) -> Option<String> {
    let node = node_status(pod);
    if node.is_some_and(|node| node.ready) && pod.metadata.deletion_timestamp.is_none() {
        return None;
    }
    let waiting = node.and_then(|node| node.state.as_ref()?.waiting.clone());
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let why = waiting.and_then(|it| it.message.or(it.reason));
    let why = why.or_else(|| conditions.find_map(|it| it.message.clone()));
    Some(format!("{}: {}", pod.name_any(), why.as_deref().unwrap_or("not ready")))
}

pub(super) fn incarnations(pods: &[Pod]) -> Incarnations {
    let restarts = |pod| node_status(pod).map_or(0, |node| node.restart_count);
    pods.iter().map(|pod| (pod.name_any(), (pod.uid(), restarts(pod)))).collect()
}

fn node_status(pod: &Pod) -> Option<&ContainerStatus> {
    pod.status.as_ref()?.container_statuses.as_ref()?.iter().find(|it| it.name == "node")
}
