//! Two namespaces that stand for two regions, each with a cluster and a kubeconfig context.

use std::net::TcpStream;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::{Duration, Instant};

use holdfast_e2e::api::http;
use holdfast_e2e::redis_nodes::role;
use holdfast_e2e::rig::fault_tool;
use holdfast_e2e::secrets::secret;
use holdfast_e2e::world::{OPERATORS, WAIT_MAX, helm, run, text};
use holdfast_e2e::{Pod, World, address, context, in_repository, program};
use holdfast_testkit::Connection;
use holdfast_testkit::content::{self, Content};
use holdfast_testkit::types::Examples;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use crate::rig::namespaced::while_watching_only;

pub(super) const PASSWORD: &str = "the-password-of-both-regions";
pub(super) const AGENT: &str = "cache-standby-0";

const LIBRARY: &str = "#!lua name=kept\nredis.register_function('kept', function() return 7 end)";

/// The keys that [`Site::fill`] writes, of about 200 bytes each.
const OLD_KEYS: usize = 4000;

/// A cluster in a region.
#[derive(Clone, Copy)]
pub(super) struct Site<'a> {
    pub(super) world: &'a World,
    pub(super) name: &'static str,
    /// The name of its context.
    pub(super) region: &'static str,
    contexts: &'a NamedTempFile,
}

/// Runs a test with the clusters of the east and the west, which the first release manages.
pub(super) fn with_one_operator(name: &str, test: impl FnOnce(Site<'_>, Site<'_>)) {
    let worlds = namespaces(name);
    run_in(&worlds, test);
    worlds.into_iter().for_each(World::end);
}

/// The same with a release in each namespace that watches only that one.
pub(super) fn with_two_operators(name: &str, test: impl FnOnce(Site<'_>, Site<'_>)) {
    let (worlds, chart) = (namespaces(name), in_repository("charts/holdfast"));
    let first: Value = helm(&["get", "values", "holdfast", "-o", "json"]).parse().unwrap();
    let tag = first["image"]["tag"].as_str().unwrap();
    let values = format!("--set=crds.install=false,replicas=1,image.tag={tag},nodeImage.tag={tag}");
    let in_both = |args: &[&str]| {
        for world in &worlds {
            run("helm", &[args, &["-n", &world.namespace]].concat(), None);
        }
    };
    let with_releases = || {
        in_both(&["install", "holdfast", &chart, "--wait", &values]);
        let outcome = catch_unwind(AssertUnwindSafe(|| run_in(&worlds, test)));
        // The first release takes these clusters back, however the test ends.
        in_both(&["uninstall", "holdfast"]);
        outcome.unwrap_or_else(|panic| resume_unwind(panic));
    };
    while_watching_only(OPERATORS, AssertUnwindSafe(with_releases));
    worlds.into_iter().for_each(World::end);
}

fn namespaces(name: &str) -> [World; 2] {
    ["east", "west"].map(|region| {
        let world = World::on_rig(&format!("{name}-{region}"));
        world.apply(&secret("login", &[("password", PASSWORD)])).unwrap();
        world
    })
}

fn run_in(worlds: &[World; 2], test: impl FnOnce(Site<'_>, Site<'_>)) {
    let contexts = &NamedTempFile::new().unwrap();
    let sites = [(&worlds[0], "east"), (&worlds[1], "west")].map(|(world, region)| Site {
        world,
        name: "cache",
        region,
        contexts,
    });
    let current: Value =
        worlds[0].kubectl(&["config", "view", "--minify", "-o=json"]).parse().unwrap();
    let entries = sites.map(|site| {
        let mut context = current["contexts"][0]["context"].clone();
        context["namespace"] = json!(site.world.namespace);
        json!({"name": site.region, "context": context})
    });
    let file = json!({"apiVersion": "v1", "kind": "Config", "contexts": entries});
    std::fs::write(contexts, file.to_string()).unwrap();
    if let Err(panic) = catch_unwind(AssertUnwindSafe(|| test(sites[0], sites[1]))) {
        sites.into_iter().for_each(Site::explain);
        resume_unwind(panic);
    }
}

pub(super) fn connect(host: &str, timeout: Duration) -> Option<Connection> {
    let socket = TcpStream::connect_timeout(&address(host, 6379).parse().ok()?, timeout).ok()?;
    let mut node = Connection::over(socket, timeout).ok()?;
    (node.call(&["AUTH", PASSWORD]).ok()? == "OK").then_some(node)
}

pub(super) fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

impl Site<'_> {
    /// Another cluster in the same region.
    pub(super) fn named(self, name: &'static str) -> Self {
        Self { name, ..self }
    }

    /// Creates it with the password of both regions, and waits until it is Ready.
    pub(super) fn create(self, spec: &str) {
        let common = "auth: {defaultUser: {secretRef: {name: login}}}\n\
                      config: {repl-backlog-size: 16mb}";
        self.world.create(self.name, &format!("{spec}\n{common}"));
    }

    /// The `spec.standby` of a cluster that follows this one, now or after its demotion.
    pub(super) fn as_source(self, is_enabled: bool) -> String {
        let address = format!("{}.{}.svc.cluster.local:6379", self.name, self.world.namespace);
        let source = json!({"address": address, "passwordSecretRef": {"name": "login"}});
        format!("standby: {}", json!({"enabled": is_enabled, "source": source}))
    }

    /// Runs the plugin in this region's context, and returns its output.
    pub(super) fn plugin(self, line: &str) -> String {
        let mut plugin = context::command(&program("kubectl-holdfast"));
        let files = plugin.get_envs().find(|(name, _)| *name == "KUBECONFIG").unwrap().1.unwrap();
        let files = format!("{}:{}", files.display(), self.contexts.path().display());
        plugin.env("KUBECONFIG", files).args(["--context", self.region]).args(line.split(' '));
        let done = plugin.output().unwrap();
        assert!(done.status.success(), "{}: {line}: {}", self.region, text(&done.stderr));
        text(&done.stdout)
    }

    /// `status.standby`, from a reconcile that begins after this call.
    pub(super) fn status(self) -> Value {
        self.world.reconcile(self.name);
        self.world.object(self.name).unwrap()["status"]["standby"].take()
    }

    /// What the running agent has copied, for the first time or again.
    pub(super) fn copied_bytes(self) -> u64 {
        let status = self.status();
        let condition = self.world.condition(self.name, "Standby");
        assert!(!condition.contains("AgentUnavailable"), "the figures are stale: {condition}");
        ["copiedBytes", "recopiedBytes"].iter().map(|name| status[name].as_u64().unwrap()).sum()
    }

    pub(super) fn primary_pods(self) -> Vec<Pod> {
        let mut pods = self.world.pods(self.name);
        pods.retain(|pod| role(&pod.ip, PASSWORD).as_deref() == Some("master"));
        pods
    }

    pub(super) fn primaries(self) -> Vec<Connection> {
        self.primary_pods().iter().map(|pod| connect(&pod.ip, WAIT_MAX).unwrap()).collect()
    }

    /// The largest lag of these nodes. `None` if one has no complete copy, or does not answer.
    pub(super) fn lag_of(pods: &[Pod]) -> Option<Duration> {
        let lags = pods.iter().map(|pod| {
            let (_, metrics) = http(&address(&pod.ip, 9121), "GET /metrics HTTP/1.0\r\n\r\n")?;
            let line = metrics.lines().find(|it| it.starts_with("holdfast_standby_lag_seconds"))?;
            Some(Duration::from_secs_f64(line.rsplit(' ').next()?.parse().ok()?))
        });
        lags.collect::<Option<Vec<_>>>()?.into_iter().max()
    }

    /// Waits until it has every write that its source has acknowledged so far, and says so.
    pub(super) fn catch_up(self) {
        let (began, region) = (Instant::now(), self.region);
        self.world.wait(&format!("{region} catches up"), WAIT_MAX, || {
            let (pods, waited) = (self.primary_pods(), began.elapsed());
            let shards = self.world.object(self.name)?["spec"]["shards"].as_u64()?;
            (pods.len() as u64 == shards && Self::lag_of(&pods)? < waited).then_some(())
        });
        self.world.wait_for_condition(self.name, "Standby", "True Following");
    }

    /// Writes keys with a TTL to all slots, a library, and a key of each further type.
    pub(super) fn fill(self) {
        let value = |number: usize| format!("{:x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let mut requests = String::new();
        for number in 0..OLD_KEYS {
            let value: String = (1..=12).map(|part| value(number * 12 + part)).collect();
            requests += &format!("SET old:{number} {value} EX 86400\r\n");
        }
        let mut written = 0;
        for mut node in self.primaries() {
            let replies = node.pipeline(requests.as_bytes(), OLD_KEYS);
            written += replies.iter().filter(|reply| *reply == "OK").count();
            assert_eq!(node.call(&["FUNCTION", "LOAD", "REPLACE", LIBRARY]).unwrap(), "kept");
            if node.text("EXISTS {types}") == "0" {
                Examples::create(&mut node, "types");
            }
        }
        assert_eq!(written, OLD_KEYS);
    }

    pub(super) fn content(self) -> Content {
        self.primaries().into_iter().flat_map(|node| content::through(node, &[])).collect()
    }

    /// Panics unless it has exactly this content.
    #[track_caller]
    pub(super) fn assert_holds(self, expected: &Content) {
        let (found, region) = (self.content(), self.region);
        assert!(expected.len() > OLD_KEYS, "only {} keys are expected", expected.len());
        for key in expected.keys().chain(found.keys()) {
            assert_eq!(found.get(key), expected.get(key), "{key} in the {region}");
        }
        println!("the {region} is equal, with {} keys", found.len() - 1);
    }

    /// Drops every packet between its agent and the nodes of the source.
    pub(super) fn cut_agent_off(self, source: Self) {
        let mut args = format!("pod {}/{AGENT}", self.world.namespace);
        for pod in source.world.pods(source.name) {
            args += &format!(" --from {}/{}", source.world.namespace, pod.name);
        }
        run(&fault_tool("cut"), &args.split(' ').collect::<Vec<_>>(), None);
    }

    /// Prints what a failure needs. Its operator's log ends with the release.
    fn explain(self) {
        let operators = "--selector=app.kubernetes.io/component=operator";
        for args in [
            &["get", "pods", "-o=wide"][..],
            &["get", "redisclusters", "-o=jsonpath={.items[*].status.standby}"],
            &["logs", "--tail=40", AGENT],
            &["logs", "--tail=40", "archived-standby-0"],
            &["logs", "--tail=40", operators],
        ] {
            println!(
                "--- {}: {args:?}\n{}",
                self.region,
                text(&self.world.try_kubectl(args).stdout)
            );
        }
    }
}
