//! Each kind of state that is not a key, through each route: the table of `docs/cluster-state.md`.

use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast::local::api::Api;
use holdfast_api_store::object::text;
use holdfast_api_store::patch::Patch;
use holdfast_api_store::{Context, Target, TypeId};
use holdfast_node::config::secrets::hex;
use holdfast_testkit::{Connection, TIMEOUT, eventually, poll, until};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY as SHA1, digest};
use rustix::process::{Signal, kill_process};
use serde_json::{Value, json};

use crate::backup::{get, plugin};
use crate::damaged_files::{data_dir, owner};
use crate::memory_policy::secret;
use crate::operator::Operator;
use crate::{all, clusters, kubernetes, set_spec, until_ready};

const MANUAL: &str = include_str!("../../../docs/cluster-state.md");

/// The column in the manual, the command that makes it, one that finds it, and a part of the reply.
/// `|` separates arguments. `$NAME`, `$SHA` and `$DIRECTIVE` depend on the [`Set`].
const KINDS: [(usize, &str, &str, &str); 8] = [
    (0, "FT.CREATE|$NAME|SCHEMA|title|TEXT", "FT._LIST", "$NAME"),
    (0, "FT.ALIASADD|$NAME-alias|$NAME", "FT.SEARCH|$NAME-alias|*", "[0]"),
    (0, "FT.SYNUPDATE|$NAME|group|cap|hat", "FT.SYNDUMP|$NAME", "hat"),
    (0, "FT.DICTADD|$NAME|river", "FT.DICTDUMP|$NAME", "river"),
    (1, LIBRARY, "FUNCTION|LIST", "$NAME"),
    (2, "SCRIPT|LOAD|return '$NAME'", "EVALSHA|$SHA|0", "$NAME"),
    (3, "ACL|SETUSER|$NAME|on|>secret", "AUTH|$NAME|secret", "OK"),
    (4, "CONFIG|SET|$DIRECTIVE|77", "CONFIG|GET|$DIRECTIVE", "77"),
];
const LIBRARY: &str =
    "FUNCTION|LOAD|#!lua name=$NAME\nredis.register_function('$NAME', function() end)";

/// One example of each kind: their name, and a directive.
type Set = (&'static str, &'static str);

const FIRST: Set = ("first", "slowlog-max-len");
const LOST: Set = ("lost", "acllog-max-len");
const LATE: Set = ("late", "latency-monitor-threshold");

fn fill_in(template: &str, (name, directive): Set) -> String {
    let sha = hex(digest(&SHA1, format!("return '{name}'").as_bytes()).as_ref());
    template.replace("$NAME", name).replace("$SHA", &sha).replace("$DIRECTIVE", directive)
}

/// By route, whether the manual says that each column arrives.
fn table() -> Vec<(&'static str, Vec<bool>)> {
    let rows = MANUAL.lines().skip_while(|line| !line.starts_with("| Route |")).skip(2);
    let row = |line: &'static str| {
        let mut cells = line.split('|').skip(1).map(str::trim);
        (cells.next().unwrap(), cells.map(|cell| cell.starts_with("yes")).collect())
    };
    rows.take_while(|line| !line.is_empty()).map(row).collect()
}

struct Routes<'a> {
    api: &'a Api,
    home: &'a Path,
    kubeconfig: PathBuf,
    checked: Vec<&'static str>,
}

impl Routes<'_> {
    fn ask(&self, pod: &str, line: &str) -> Option<String> {
        let password = format!("{}-default-user", pod.split('-').next()?);
        let pod = get(self.api, &TypeId::new("", "pods"), pod);
        let socket = TcpStream::connect((text(&pod, &["status", "podIP"]), 6379)).ok()?;
        let mut node = Connection::over(socket, TIMEOUT).ok()?;
        node.request(&[b"AUTH".to_vec(), secret(self.api, &password, "password")]).ok()?;
        let reply = node.request(&line.split('|').collect::<Vec<_>>()).ok()?;
        Some(holdfast_testkit::text(&reply)).filter(|reply| !reply.starts_with("-LOADING"))
    }

    fn is_primary(&self, pod: &str) -> bool {
        self.ask(pod, "ROLE").is_some_and(|role| role.starts_with("[master"))
    }

    /// The primary and the replica of a shard of the first cluster.
    fn roles(&self, shard: usize) -> [String; 2] {
        let mut pods = [0, 1].map(|ordinal| format!("east-{shard}-{ordinal}"));
        until("the shard is in sync", || {
            pods.reverse();
            self.ask(&pods[1], "INFO")?.contains("master_link_status:up").then(|| pods.clone())
        })
    }

    fn make(&self, pod: &str, set: Set) {
        for (_, line, ..) in KINDS {
            let reply = self.ask(pod, &fill_in(line, set)).unwrap();
            assert!(!reply.starts_with('-'), "{line}: {reply}");
        }
    }

    /// Waits until each data node of a cluster has exactly what survives all these routes.
    fn check(&mut self, routes: &[&'static str], cluster: &str, set: Set) {
        let rows: Vec<_> = table().into_iter().filter(|row| routes.contains(&row.0)).collect();
        assert_eq!(rows.len(), routes.len(), "the manual lacks one of {routes:?}");
        let pods = all(self.api, &TypeId::new("", "pods")).into_iter().filter(|pod| {
            let labels = &pod["metadata"]["labels"];
            labels["holdfast.dev/cluster"] == cluster
                && labels["holdfast.dev/shard"].is_string()
                && pod["metadata"]["deletionTimestamp"].is_null()
        });
        let pods: Vec<_> = pods.map(|pod| text(&pod, &["metadata", "name"]).to_owned()).collect();
        assert!(!pods.is_empty());
        for (pod, (column, _, line, part)) in pods.iter().flat_map(|it| KINDS.map(|one| (it, one)))
        {
            let (line, part) = (fill_in(line, set), fill_in(part, set));
            let is_expected = |reply: &String| {
                let is_there = !reply.starts_with('-') && reply.contains(&part);
                is_there == rows.iter().all(|(_, cells)| cells[column])
            };
            let reply = poll(TIMEOUT, || self.ask(pod, &line).filter(is_expected));
            assert!(reply.is_some(), "{routes:?}, {pod}, {line}: {:?}", self.ask(pod, &line));
        }
        println!("{routes:?}: as documented");
        self.checked.extend(routes);
    }

    fn patch(&self, cluster: &str, spec: Value) {
        let (target, patch) =
            (Target::new(&clusters(), "default", cluster), Patch::Merge(json!({"spec": spec})));
        self.api
            .write(|store, ms| store.patch(&target, &patch, &Context::new(ms, "test")))
            .unwrap();
    }

    async fn run(&self, lines: &[&str]) {
        lines.iter().for_each(|line| drop(plugin(&self.kubeconfig, line).unwrap()));
        until_ready(self.api, || ()).await;
    }

    /// The standbys get [`LOST`], and the replica that takes over does not.
    fn lose_a_change(&mut self) {
        let [primary, replica] = self.roles(0);
        let [dir, other] = [&primary, &replica].map(|pod| data_dir(self.api, self.home, pod));
        let (old, new) = (owner(&dir), owner(&other));
        kill_process(new, Signal::STOP).unwrap();
        self.ask(&primary, "CLIENT|KILL|TYPE|replica").unwrap();
        self.make(&primary, LOST);
        self.check(&["Live standby"], "west", LOST);
        self.check(&["Archive standby"], "north", LOST);
        eventually("it is saved", || has_text(&dir.join("runtime-catalog"), LOST.1));
        kill_process(old, Signal::STOP).unwrap();
        kill_process(new, Signal::CONT).unwrap();
        eventually("the replica takes over", || self.is_primary(&replica));
        kill_process(old, Signal::KILL).unwrap();
        self.roles(0);
    }
}

fn has_text(path: &Path, wanted: &str) -> bool {
    String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).contains(wanted)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn each_kind_of_state_takes_each_route_as_the_manual_says() {
    let [home, store] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let store = json!({"url": format!("file://{}", store.path().display())});
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    let kubeconfig = kubernetes.kubeconfig.clone();
    let mut routes = Routes { api, home: home.path(), kubeconfig, checked: Vec::new() };
    let of = |name| {
        let password = json!({"name": format!("{name}-default-user")});
        json!({"address": format!("{name}:6379"), "passwordSecretRef": password})
    };
    let create = |name, field: &str, value: Value| {
        set_spec(api, name, json!({"shards": 1, "replicasPerShard": 0, field: value}));
    };
    let east = json!({
        "shards": 1, "storage": {"size": "1Gi"}, "persistence": {"mode": "aof"},
        "backup": {"destination": store, "continuous": true},
        "standby": {"enabled": false, "source": of("west")},
    });
    set_spec(api, "east", east);
    routes.run(&[]).await;
    routes.make(&routes.roles(0)[0], FIRST);
    routes.run(&["hibernate east", "wake east"]).await;
    routes.check(&["Restart"], "east", FIRST);

    create("west", "standby", json!({"source": of("east")}));
    create("north", "standby", json!({"archive": {"source": store}}));
    routes.run(&[]).await;
    routes.lose_a_change();
    routes.check(&["Failover"], "east", FIRST);
    let lossy = "Failover that loses the change";
    routes.check(&[lossy], "east", LOST);
    routes.check(&[lossy, "Live standby"], "west", LOST);
    routes.check(&[lossy, "Archive standby"], "north", LOST);

    routes.patch("east", json!({"shards": 2}));
    routes.run(&[]).await;
    routes.check(&["Scale-out"], "east", FIRST);
    routes.make(&routes.roles(1)[0], LATE);
    routes.patch("east", json!({"shards": 1}));
    routes.run(&[]).await;
    routes.check(&["Scale-in"], "east", LATE);

    routes.run(&["promote west --from east"]).await;
    for set in [FIRST, LATE] {
        routes.check(&["Live standby"], "west", set);
        routes.check(&["Archive standby"], "north", set);
    }
    routes.run(&["promote east --from west", "backup east --backup-name one"]).await;
    routes.check(&["Switchover to a standby and back"], "east", FIRST);

    create("restored", "bootstrap", json!({"recovery": {"backup": "one"}}));
    let (pod, mut source) = (get(api, &TypeId::new("", "pods"), "east-0-0"), of("east"));
    source["address"] = format!("{}:6379", text(&pod, &["status", "podIP"])).into();
    create("imported", "bootstrap", json!({"import": source}));
    let status = || get(api, &clusters(), "imported")["status"].clone();
    assert!(poll(TIMEOUT, || status()["bootstrap"].get("lag").cloned()).is_some(), "{}", status());
    routes.run(&["cutover imported"]).await;
    routes.check(&["Restore"], "restored", FIRST);
    routes.check(&["Import"], "imported", FIRST);
    assert!(table().iter().all(|(route, _)| routes.checked.contains(route)));
    kubernetes.stop(&folder).await;
}
