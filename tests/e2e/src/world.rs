//! One test's namespace on the cluster that `HOLDFAST_E2E_CONTEXT` names.
//!
//! The chart must be installed as the release `holdfast` in `holdfast-system`, with
//! `clusterWide=true`.

use std::io::{BufRead, BufReader, Write as _};
use std::process::{Child, Output, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::api::{API, tethered};
use crate::context::command;
use crate::leaks;
use crate::redis_nodes::role;
use crate::rig::{self, fault_tool};

/// Where the chart is installed.
pub const OPERATORS: &str = "holdfast-system";

/// The timeout of most waits: far more than any of them takes.
pub const WAIT_MAX: Duration = Duration::from_mins(3);

/// A spec whose data outlives its pods.
pub const DURABLE: &str = "shards: 3\nstorage: {size: 1Gi}\npersistence: {mode: aof}";

/// The namespace of one test; removed when the test passes.
pub struct World {
    /// Name of the namespace.
    pub namespace: String,
}

/// A pod of a cluster, as Kubernetes shows it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pod {
    /// `<cluster>-<shard>-<ordinal>`.
    pub name: String,
    /// Address; empty while it has none.
    pub ip: String,
    /// Number of the shard.
    pub shard: u32,
    /// Kubernetes' uid of this incarnation.
    pub uid: String,
    /// Its container runs.
    pub runs: bool,
    /// The Ready condition. False while the pod is terminating.
    pub ready: bool,
    /// The Kubernetes node that it runs on. Empty until it is scheduled.
    pub node: String,
}

impl World {
    /// Creates a namespace for the test. Panics before any request unless the user has opted in.
    pub fn new(test: &str) -> Self {
        let world = Self { namespace: format!("e2e-{test}-{:x}", std::process::id()) };
        run("kubectl", &["create", "namespace", &world.namespace], None);
        leaks::hold_logs();
        world
    }

    /// Like [`Self::new`], for a test that needs three schedulable Kubernetes nodes.
    pub fn on_three_nodes(test: &str) -> Self {
        let nodes: Value = run("kubectl", &["get", "nodes", "-o=json"], None).parse().unwrap();
        let is_schedulable = |node: &&Value| {
            let mut taints = node["spec"]["taints"].as_array().into_iter().flatten();
            !taints.any(|taint| taint["key"] == "node-role.kubernetes.io/control-plane")
        };
        let count = nodes["items"].as_array().unwrap().iter().filter(is_schedulable).count();
        assert_eq!(count, 3, "this test needs a cluster with exactly three worker nodes");
        Self::new(test)
    }

    /// Like [`Self::new`], for a test that needs tests/rig with three nodes.
    pub fn on_rig(test: &str) -> Self {
        rig::require();
        Self::on_three_nodes(test)
    }

    /// Runs kubectl in the namespace. Panics with its error output if it fails.
    pub fn kubectl(&self, args: &[&str]) -> String {
        let output = self.try_kubectl(args);
        assert!(output.status.success(), "kubectl {args:?}: {}", text(&output.stderr));
        text(&output.stdout)
    }

    /// Runs kubectl in the namespace without checking its exit status.
    pub fn try_kubectl(&self, args: &[&str]) -> Output {
        let mut all = vec!["-n", &self.namespace];
        all.extend_from_slice(args);
        output("kubectl", &all, None)
    }

    /// Runs `kubectl apply` on a manifest. The error is kubectl's error output.
    pub fn apply(&self, manifest: &str) -> Result<String, String> {
        let args = ["-n", &self.namespace, "apply", "-f", "-"];
        let done = output("kubectl", &args, Some(manifest));
        if done.status.success() { Ok(text(&done.stdout)) } else { Err(text(&done.stderr)) }
    }

    /// Applies a `RedisCluster` with this spec (indented YAML) and waits until it is Ready.
    pub fn create(&self, name: &str, spec: &str) -> Duration {
        let start = Instant::now();
        let applied = self.apply(&manifest(name, spec));
        assert!(applied.is_ok(), "apply was refused: {applied:?}");
        self.wait_ready(name, Duration::from_secs(120));
        let took = start.elapsed();
        println!("{name}: Ready {:.1} s after apply", took.as_secs_f64());
        leaks::mark_passwords(self);
        took
    }

    /// Waits until the object says Ready for its newest generation.
    pub fn wait_ready(&self, name: &str, at_most: Duration) {
        let what = format!("{name} is Ready");
        self.wait(&what, at_most, || self.is_ready(name).then_some(()));
    }

    /// Whether the object says Ready for its newest generation.
    pub fn is_ready(&self, name: &str) -> bool {
        let is_ready = |object: &Value| {
            let generation = object.pointer("/metadata/generation")?.as_i64()?;
            let ready = object
                .pointer("/status/conditions")?
                .as_array()?
                .iter()
                .find(|found| found.get("type").and_then(Value::as_str) == Some("Ready"))?;
            let is_new = ready.get("observedGeneration")?.as_i64()? >= generation;
            Some(is_new && ready.get("status")?.as_str()? == "True")
        };
        self.object(name).as_ref().and_then(is_ready).unwrap_or(false)
    }

    /// Polls until `probe` gives a value; panics with the state of the object when it does not.
    pub fn wait<T>(
        &self,
        what: &str,
        at_most: Duration,
        mut probe: impl FnMut() -> Option<T>,
    ) -> T {
        let start = Instant::now();
        loop {
            if let Some(found) = probe() {
                return found;
            }
            if start.elapsed() > at_most {
                let shown = self.try_kubectl(&["get", "rediscluster,pods,pvc", "-o", "wide"]);
                let status = self.try_kubectl(&["get", "rediscluster", "-o", "yaml"]);
                println!("{}\n{}", text(&shown.stdout), text(&status.stdout));
                panic!("not within {at_most:?}: {what}");
            }
            sleep(Duration::from_millis(200));
        }
    }

    /// The `RedisCluster` object as JSON.
    pub fn object(&self, name: &str) -> Option<Value> {
        API.get(&self.path_of(name))
    }

    /// A condition of a cluster, as `True Reason: message`; empty while there is none.
    pub fn condition(&self, name: &str, kind: &str) -> String {
        let object = self.object(name).unwrap_or_default();
        let mut conditions = object["status"]["conditions"].as_array().into_iter().flatten();
        conditions.find(|found| found["type"] == kind).map_or(String::new(), |found| {
            let token = |field: &str| found[field].as_str().unwrap_or_default();
            format!("{} {}: {}", token("status"), token("reason"), token("message"))
        })
    }

    /// Waits until [`Self::condition`] starts with `beginning`.
    pub fn wait_for_condition(&self, name: &str, kind: &str, beginning: &str) {
        self.wait(&format!("{name} has {kind}={beginning}"), WAIT_MAX, || {
            self.condition(name, kind).starts_with(beginning).then_some(())
        });
    }

    /// The API path of a cluster.
    pub fn path_of(&self, name: &str) -> String {
        format!("/apis/holdfast.dev/v1alpha1/namespaces/{}/redisclusters/{name}", self.namespace)
    }

    /// Merges this into the spec.
    pub fn edit(&self, name: &str, spec: Value) {
        let patch = json!({ "spec": spec });
        let (code, answer) =
            API.ask("PATCH", &self.path_of(name), "merge-patch+json", &patch).unwrap();
        assert_eq!(code, 200, "{answer}");
    }

    /// Waits for a whole reconcile that begins after this call. It makes an edit without effect.
    pub fn reconcile(&self, name: &str) {
        let generation = self.object(name).unwrap()["metadata"]["generation"].as_i64().unwrap();
        self.edit(
            name,
            json!({"failover": {"lostNode": {"gracePeriodSeconds": 600 + generation}}}),
        );
        self.wait(&format!("{name} is reconciled"), WAIT_MAX, || {
            let observed = self.object(name)?["status"]["observedGeneration"].as_i64()?;
            (observed > generation).then_some(())
        });
    }

    /// Patches the spec, and returns the time until the cluster was Ready again.
    pub fn change(&self, name: &str, spec: Value) -> Duration {
        let began = Instant::now();
        self.edit(name, spec);
        self.wait_ready(name, 5 * WAIT_MAX);
        began.elapsed()
    }

    /// Waits until every pod is ready and responds, and the cluster is Ready. The status alone is
    /// not enough: it may date from before a fault.
    pub fn wait_whole(&self, name: &str, password: &str) {
        self.wait(&format!("{name} is whole"), WAIT_MAX, || {
            let answers = |pod: &Pod| pod.ready && role(&pod.ip, password).is_some();
            let whole = self.pods(name).iter().filter(|pod| answers(pod)).count();
            let all = self.object(name)?["status"]["nodesReady"] == format!("{whole}/{whole}");
            (all && self.is_ready(name)).then_some(())
        });
    }

    /// Force-deletes all pods of these clusters, and waits until their replacements run.
    pub fn replace_all_pods(&self, names: &[&str]) {
        let pods = || names.iter().flat_map(|name| self.pods(name)).collect::<Vec<_>>();
        let before = pods();
        let all = format!("holdfast.dev/cluster in ({})", names.join(","));
        self.kubectl(&["delete", "pod", "-l", &all, "--grace-period=0", "--force", "--wait=false"]);
        self.wait("all pods are new and run", WAIT_MAX, || {
            let is_new = |pod: &&Pod| pod.runs && before.iter().all(|old| old.uid != pod.uid);
            (pods().iter().filter(is_new).count() == before.len()).then_some(())
        });
    }

    /// Runs a fault tool on a pod, for example to partition it or to heal the partition.
    pub fn do_to_pod(&self, tool: &str, pod: &str) {
        run(&fault_tool(tool), &["pod", &format!("{}/{pod}", self.namespace)], None);
    }

    /// The generated password of the default user.
    pub fn password(&self, name: &str) -> String {
        let secret = format!("{name}-default-user");
        let template = "go-template={{.data.password | base64decode}}";
        self.kubectl(&["get", "secret", &secret, "-o", template])
    }

    /// An entry of the connection Secret.
    pub fn connection(&self, name: &str, key: &str) -> String {
        let template = format!("go-template={{{{index .data {key:?} | base64decode}}}}");
        self.kubectl(&["get", "secret", &format!("{name}-connection"), "-o", &template])
    }

    /// The cluster IP of a Service.
    pub fn service_ip(&self, service: &str) -> String {
        self.kubectl(&["get", "service", service, "-o=jsonpath={.spec.clusterIP}"])
    }

    /// Forwards a port of 127.0.0.1 to port 6379 of a pod or Service, until the child is dropped.
    pub fn port_forward(&self, target: &str) -> (Child, u16) {
        let mut tunnel =
            tethered(&["kubectl", "-n", &self.namespace, "port-forward", target, ":6379"]);
        let mut line = String::new();
        BufReader::new(tunnel.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        (tunnel, line.split([':', ' ']).nth(3).expect("kubectl forwards").parse().unwrap())
    }

    /// The pods of the cluster's shards, in order of their names.
    pub fn pods(&self, name: &str) -> Vec<Pod> {
        self.pods_of(name, "holdfast")
    }

    /// The pods of the cluster's arbiters.
    pub fn arbiters(&self, name: &str) -> Vec<Pod> {
        self.pods_of(name, "holdfast-arbiter")
    }

    /// The pods of the cluster's gateway.
    pub fn gateways(&self, name: &str) -> Vec<Pod> {
        self.pods_of(name, "holdfast-gateway")
    }

    fn pods_of(&self, name: &str, app: &str) -> Vec<Pod> {
        let selector =
            format!("labelSelector=holdfast.dev/cluster%3D{name},app.kubernetes.io/name%3D{app}");
        let list = API.get(&format!("/api/v1/namespaces/{}/pods?{selector}", self.namespace));
        let list = list.unwrap_or_default();
        let mut pods: Vec<Pod> = list["items"].as_array().into_iter().flatten().map(pod).collect();
        pods.sort();
        pods
    }

    /// SIGKILLs the processes of a pod's container and waits until Kubernetes has seen it.
    ///
    /// The tool's exit status is ignored, because it inspects the process that it has just killed.
    /// Success means that the container has been replaced.
    pub fn kill(&self, pod: &str) -> Instant {
        let before = self.container_id(pod);
        let killed_at = Instant::now();
        self.kill_now(pod);
        self.wait(&format!("{pod} has another container"), Duration::from_secs(60), || {
            let now = self.container_id(pod);
            (now.is_some() && now != before).then_some(())
        });
        killed_at
    }

    /// Like `kill`, but does not wait.
    pub fn kill_now(&self, pod: &str) {
        output(&fault_tool("kill"), &["pod", &format!("{}/{pod}", self.namespace)], None);
    }

    /// The restart count of the pod's container.
    pub fn restarts_of(&self, pod: &str) -> u64 {
        self.container(pod)["restartCount"].as_u64().unwrap_or(0)
    }

    /// The status of a pod's first container, or null.
    fn container(&self, pod: &str) -> Value {
        let pod = API.get(&format!("/api/v1/namespaces/{}/pods/{pod}", self.namespace));
        pod.unwrap_or_default()["status"]["containerStatuses"][0].clone()
    }

    /// Whether the container of this pod runs, as the kubelet says.
    pub fn is_running(&self, pod: &str) -> bool {
        self.container(pod)["state"]["running"].is_object()
    }

    /// The holder of a Lease, if any.
    pub fn lease_holder(&self, lease: &str) -> Option<String> {
        let shown =
            self.try_kubectl(&["get", "lease", lease, "-o", "jsonpath={.spec.holderIdentity}"]);
        let holder = text(&shown.stdout);
        (shown.status.success() && !holder.is_empty()).then_some(holder)
    }

    /// Id of the container that runs or waits in a pod; none while there is none.
    pub fn container_id(&self, pod: &str) -> Option<String> {
        let container = self.container(pod);
        Some(format!("{}{}", container["state"]["running"], container["containerID"].as_str()?))
    }

    /// Checks for leaked passwords, then deletes the namespace. Call it last, so that a failed test
    /// leaves its namespace for inspection.
    pub fn end(self) {
        leaks::assert_none(&self);
        let args = ["delete", "namespace", &self.namespace, "--wait=false"];
        run("kubectl", &args, None);
    }
}

impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            rig::repair();
        }
    }
}

/// Runs helm in the operator's namespace.
pub fn helm(args: &[&str]) -> String {
    run("helm", &[args, &["--namespace", OPERATORS]].concat(), None)
}

/// The program that `variable` names, or else `default`. Panics unless it succeeds with `probe`.
pub fn required_program(variable: &str, default: &str, probe: &[&str], what: &str) -> String {
    let program = std::env::var(variable).unwrap_or_else(|_| default.to_owned());
    let works = command(&program).args(probe).output().is_ok_and(|done| done.status.success());
    assert!(works, "this test needs {what}: install it, or set {variable} (tried {program})");
    program
}

fn pod(item: &Value) -> Pod {
    let token = |path: &str| item.pointer(path).and_then(Value::as_str).unwrap_or("").to_owned();
    let conditions = item.pointer("/status/conditions").and_then(Value::as_array);
    let ready = conditions.into_iter().flatten().any(|condition| {
        condition.get("type").and_then(Value::as_str) == Some("Ready")
            && condition.get("status").and_then(Value::as_str) == Some("True")
    });
    Pod {
        name: token("/metadata/name"),
        ip: token("/status/podIP"),
        shard: token("/metadata/labels/holdfast.dev~1shard").parse().unwrap_or(0),
        uid: token("/metadata/uid"),
        runs: item.pointer("/status/containerStatuses/0/state/running").is_some(),
        ready: ready && item["metadata"]["deletionTimestamp"].is_null(),
        node: token("/spec/nodeName"),
    }
}

/// A `RedisCluster` manifest with this spec, which is indented as needed.
pub fn manifest(name: &str, spec: &str) -> String {
    let spec = spec.lines().fold(String::new(), |all, line| all + "  " + line + "\n");
    format!(
        "apiVersion: holdfast.dev/v1alpha1\nkind: RedisCluster\nmetadata: {{name: {name}}}\nspec:\n{spec}"
    )
}

/// Runs a program to completion. Panics with its output if it fails.
pub fn run(program: &str, args: &[&str], input: Option<&str>) -> String {
    let done = output(program, args, input);
    let said = format!("{}{}", text(&done.stdout), text(&done.stderr));
    assert!(done.status.success(), "{program} {args:?} failed: {said}");
    text(&done.stdout)
}

fn output(program: &str, args: &[&str], input: Option<&str>) -> Output {
    let stdin = if input.is_some() { Stdio::piped() } else { Stdio::null() };
    let mut child = command(program)
        .args(args)
        .stdin(stdin)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap_or_else(|error| panic!("failed to start {program}: {error}"));
    if let (Some(input), Some(mut stdin)) = (input, child.stdin.take()) {
        stdin.write_all(input.as_bytes()).expect("the program reads its input");
    }
    child.wait_with_output().expect("the program ends")
}

/// Converts output to text, replacing invalid UTF-8.
pub fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
