//! The operator repairs real nodes that are left in many states of a manual reshard at once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_wire::slot::key_slot;
use k8s_openapi::api::core::v1::{Pod, Secret};
use redis::{Connection, RedisResult};
use serde_json::json;

use crate::operator::Operator;
use crate::{TIMEOUT, clusters, kubernetes, set_spec, until_ready};

/// Keys in each slot; more than one batch of a repair.
const KEYS: usize = 600;

/// What is typed for each slot, as `NODE COMMAND [OTHER NODE]`. Node 0 is the owner. `half` and
/// `all` migrate keys; `stale` leaves an outdated copy of a key on the other node.
const STATES: [&[&str]; 13] = [
    &["1 importing 0"],
    &["0 migrating 1"],
    &["1 importing 0", "0 migrating 1", "0 half 1", "0 stale 1"],
    &["1 importing 0", "0 migrating 1", "0 all 1"],
    &["1 importing 0", "0 migrating 1", "0 all 1", "0 node 1"],
    &["1 importing 0", "0 migrating 1", "0 half 1", "1 node 1"],
    &["1 importing 0", "0 migrating 1", "0 half 1", "2 node 1"],
    &["1 importing 0", "0 migrating 1", "0 half 1", "0 stable", "1 stable"],
    &["1 importing 0", "0 half 1", "0 stale 1", "0 delslots"],
    &["1 importing 0", "2 importing 0", "0 half 1", "0 all 2", "2 stable"],
    &["0 delslots"],
    &["2 delslots", "2 addslots", "2 bumpepoch"],
    &["1 importing 0", "1 node 1"],
];

struct Primary {
    ip: String,
    id: String,
    connection: Connection,
}

struct Nodes {
    password: String,
    primaries: Vec<Primary>,
}

fn keys(tag: &str) -> Vec<String> {
    (0..KEYS).map(|number| format!("{{{tag}}}{number}")).collect()
}

impl Nodes {
    /// The primaries, in the order of their shards.
    async fn connect(client: kube::Client) -> Self {
        let secrets = kube::Api::<Secret>::namespaced(client.clone(), "default");
        let name = holdfast::api::SecretPurpose::DefaultUser.secret_name("cache");
        let data = secrets.get(&name).await.unwrap().data.unwrap();
        let password = String::from_utf8(data["password"].0.clone()).unwrap();
        let pods = kube::Api::<Pod>::namespaced(client, "default");
        let mut primaries = BTreeMap::new();
        for pod in pods.list(&kube::api::ListParams::default()).await.unwrap() {
            let ip = pod.status.unwrap().pod_ip.unwrap();
            let client = redis::Client::open((ip.as_str(), 6379)).unwrap();
            let mut connection = client.get_connection().unwrap();
            redis::cmd("AUTH").arg(&password).exec(&mut connection).unwrap();
            let info: String = redis::cmd("INFO").query(&mut connection).unwrap();
            if info.contains("role:master") {
                let id = redis::cmd("CLUSTER").arg("MYID").query(&mut connection).unwrap();
                primaries.insert(pod.metadata.name, Primary { ip, id, connection });
            }
        }
        Self { password, primaries: primaries.into_values().collect() }
    }

    fn run(&mut self, line: &str, tag: &str) {
        let args: Vec<&str> = line.split(' ').collect();
        let at: usize = args[0].parse().unwrap();
        let other = &self.primaries[args.get(2).map_or(at, |arg| arg.parse().unwrap())];
        let (slot, keys) = (key_slot(tag.as_bytes()).0, keys(tag));
        let mut migrate = redis::cmd("MIGRATE");
        migrate.arg(&[&other.ip, "6379", "", "0", "60000", "AUTH", &self.password]);
        let (mut all, last) = (redis::pipe(), &keys[KEYS - 1]);
        match args[1] {
            "half" => all.add_command(migrate).arg("KEYS").arg(&keys[..KEYS / 2]),
            "all" => all.add_command(migrate).arg("KEYS").arg(&keys),
            "stale" => {
                all.set(last, "stale").add_command(migrate).arg(&["COPY", "KEYS", last]);
                all.set(last, last)
            }
            "bumpepoch" => all.cmd("CLUSTER").arg("BUMPEPOCH"),
            "addslots" | "delslots" => all.cmd("CLUSTER").arg(args[1]).arg(slot),
            "stable" => all.cmd("CLUSTER").arg("SETSLOT").arg(slot).arg("STABLE"),
            verb => all.cmd("CLUSTER").arg("SETSLOT").arg(slot).arg(verb).arg(&other.id),
        };
        let result = all.exec(&mut self.primaries[at].connection);
        // A heartbeat may give the slot back between DELSLOTS and ADDSLOTS.
        if args[1] == "addslots" && result.is_err() {
            self.run(&format!("{at} delslots"), tag);
            return self.run(line, tag);
        }
        result.unwrap_or_else(|error| panic!("{line}: {error}"));
    }

    /// Reads the keys from the nodes that serve them.
    fn read(&mut self, keys: &[String]) -> Vec<Vec<Option<String>>> {
        let get = |primary: &mut Primary| -> RedisResult<_> {
            redis::cmd("MGET").arg(keys).query(&mut primary.connection)
        };
        self.primaries.iter_mut().map(get).filter_map(Result::ok).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_state_of_a_manual_reshard_is_repaired_without_losing_a_key() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client.clone(), &Arc::default(), home.path()).await;
    set_spec(api, "cache", json!({"shards": 3}));
    until_ready(api, || ()).await;
    let mut nodes = Nodes::connect(client.clone()).await;
    let tags = (0..).map(|number| format!("tag{number}"));
    let mut tags = tags.filter(|tag| key_slot(tag.as_bytes()).0 < 5000);
    let states = STATES.map(|commands| (tags.next().unwrap(), commands));
    for (tag, commands) in &states {
        let pairs: Vec<_> = keys(tag).into_iter().map(|key| (key.clone(), key)).collect();
        redis::cmd("MSET").arg(pairs).exec(&mut nodes.primaries[0].connection).unwrap();
        commands.iter().for_each(|line| nodes.run(line, tag));
    }
    // One SETSLOT, for a slot without keys.
    let empty = tags.next().unwrap();
    nodes.run("0 node 1", &empty);

    let began = Instant::now();
    let is_named = |object: &Arc<serde_json::Value>| {
        let mut conditions = object["status"]["conditions"].as_array().unwrap().iter();
        conditions.any(|one| one["type"] == "Ready" && one["reason"] == "SlotsNeedRepair")
    };
    while !api.read(|store| store.all(&clusters()).any(is_named)) {
        assert!(began.elapsed() < TIMEOUT, "the status does not name the slots");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    until_ready(api, || ()).await;

    let mut nodes = Nodes::connect(client).await;
    for (tag, commands) in &states {
        let expected: Vec<_> = keys(tag).into_iter().map(Some).collect();
        assert!(nodes.read(&keys(tag)) == [expected], "keys are lost after {commands:?}");
    }
    assert_eq!(nodes.read(&[empty]), [[None]]);
    let count =
        |primary: &mut Primary| redis::cmd("DBSIZE").query::<usize>(&mut primary.connection);
    let total: usize = nodes.primaries.iter_mut().map(|one| count(one).unwrap()).sum();
    assert_eq!(total, STATES.len() * KEYS, "no key is left behind");
    kubernetes.stop(&folder).await;
}
