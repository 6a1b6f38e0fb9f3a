//! A node crashes, and finds one of its files damaged. The cluster heals, or names the remedy.
//!
//! Each cell of the table has its own cluster. `HOLDFAST_CLAIMS=all` runs all of them, and
//! `HOLDFAST_CELL` those whose name contains its value.

use std::collections::BTreeMap;
use std::fs;
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, StreamExt, stream};
use holdfast::local::api::Api;
use holdfast_api_store::TypeId;
use holdfast_api_store::object::{items, text};
use redis::{Commands, Connection};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::kept_volumes::{delete, reason, until};
use crate::memory_policy::secret;
use crate::operator::Operator;
use crate::{all, clusters, is_all_asked_for, kubernetes, set_spec, until_ready};

/// The ends of file names. The empty one stands for the whole volume.
type Files = &'static [&'static str];

const IDENTITY: Files = &["nodes.conf", "journal"];
const OF_EVERY_NODE: [Files; 5] = [&["nodes.conf"], &["journal"], IDENTITY, &["lock"], &[""]];
const OF_SHARDS: [Files; 7] = [
    &["fence-token"],
    &["has-data"],
    &["runtime-catalog"],
    &["manifest"],
    &["base.rdb"],
    &["incr.aof"],
    &["dump.rdb"],
];
const SAMPLE: [&str; 2] = ["replica nodes.conf+journal Missing", "primary incr.aof Truncated"];
/// The keys that each of three rounds writes.
const KEYS: u32 = 20;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Damage {
    Missing,
    Empty,
    Truncated,
    Older,
}

fn pods() -> TypeId {
    TypeId::new("", "pods")
}

fn object(api: &Api, kind: &TypeId, name: &str) -> Option<Arc<Value>> {
    all(api, kind).into_iter().find(|one| one["metadata"]["name"] == name)
}

fn open(api: &Api, pod: &str) -> Option<Connection> {
    let pod = object(api, &pods(), pod)?;
    let client = redis::Client::open((pod["status"]["podIP"].as_str()?, 6379)).ok()?;
    let mut node = client.get_connection().ok()?;
    redis::cmd("AUTH").arg(secret(api, "cache-default-user", "password")).exec(&mut node).ok()?;
    Some(node)
}

pub(crate) fn info(api: &Api, pod: &str) -> String {
    open(api, pod).and_then(|mut node| redis::cmd("INFO").query(&mut node).ok()).unwrap_or_default()
}

fn status(api: &Api) -> Value {
    all(api, &clusters())[0]["status"].clone()
}

pub(crate) fn data_dir(api: &Api, home: &Path, pod: &str) -> PathBuf {
    match object(api, &TypeId::new("", "persistentvolumeclaims"), &format!("data-{pod}")) {
        Some(claim) => home.join("volumes").join(text(&claim, &["spec", "volumeName"])),
        None => {
            let pod = object(api, &pods(), pod).unwrap();
            home.join("pods").join(text(&pod, &["metadata", "uid"])).join("volumes/data")
        }
    }
}

fn children(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn read(dir: &Path, files: Files) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = children(dir).chain(children(&dir.join("appendonlydir")));
    let paths = paths.filter(|path| files.iter().any(|end| path.to_str().unwrap().ends_with(end)));
    paths.filter_map(|path| Some((path.clone(), fs::read(path).ok()?))).collect()
}

/// The process that holds the lock of this directory.
pub(crate) fn owner(dir: &Path) -> Pid {
    let lock = dir.join("nodes.conf.lock").canonicalize().unwrap();
    let holds = |process: &PathBuf| {
        children(&process.join("fd")).any(|fd| fs::read_link(fd).is_ok_and(|path| path == lock))
    };
    let process = children(Path::new("/proc")).find(holds).unwrap();
    Pid::from_raw(process.file_name().unwrap().to_str().unwrap().parse().unwrap()).unwrap()
}

fn crash(dir: &Path, files: Files, damage: Damage, older: &BTreeMap<PathBuf, Vec<u8>>) {
    let process = owner(dir);
    kill_process(process, Signal::STOP).unwrap();
    let current = read(dir, files);
    for (path, bytes) in &current {
        fs::remove_file(path).unwrap();
        match damage {
            Damage::Empty => fs::write(path, "").unwrap(),
            Damage::Truncated => fs::write(path, &bytes[..bytes.len() / 2]).unwrap(),
            Damage::Missing | Damage::Older => {}
        }
    }
    for (path, bytes) in older.iter().filter(|_| damage == Damage::Older) {
        // A rewrite has changed the number in the name of a base or an increment.
        let only = current.keys().next().filter(|_| current.len() == 1);
        fs::write(only.unwrap_or(path), bytes).unwrap();
    }
    kill_process(process, Signal::KILL).unwrap();
    assert!(!current.is_empty(), "there is no such file");
}

/// Writes keys and an override, and optionally has both nodes save them.
async fn write(api: &Api, round: u32, save: Option<&str>) {
    let mut primary = open(api, "cache-0-0").unwrap();
    let events = ["notify-keyspace-events", ["Ex", "Eg", "El"][round as usize]];
    redis::cmd("CONFIG").arg("SET").arg(&events).exec(&mut primary).unwrap();
    // The hash tag is in the first of three shards.
    (round * KEYS..(round + 1) * KEYS)
        .for_each(|key| primary.set(format!("{{b}}{key}"), 1).unwrap());
    let keys = format!("keys={},", (round + 1) * KEYS);
    until("the replica's keys", || info(api, "cache-0-1").contains(&keys)).await;
    for (pod, command) in ["cache-0-0", "cache-0-1"].into_iter().zip(save.iter().cycle()) {
        let starts = || redis::cmd(command).exec(&mut open(api, pod).unwrap()).is_ok();
        until("the save's start", starts).await;
        until("the save's end", || !info(api, pod).contains("_in_progress:1")).await;
    }
}

/// Returns whether a person had to act.
async fn recover(api: &Api, home: &Path, role: &str, files: Files, damage: Damage) -> bool {
    let is_durable = files != ["dump.rdb"];
    let mut spec = json!({"shards": if is_durable { 1 } else { 3 }, "storage": {"size": "1Gi"}});
    let (field, mode, save) = if is_durable {
        ("durability", "Sync", "BGREWRITEAOF")
    } else {
        ("persistence", "snapshot", "BGSAVE")
    };
    spec[field] = json!({"mode": mode});
    set_spec(api, "cache", spec.clone());
    let pod = match role {
        "primary" => "cache-0-0",
        "replica" => "cache-0-1",
        _ => "cache-arbiter-0",
    };
    until_ready(api, || ()).await;
    let dir = data_dir(api, home, pod);
    write(api, 0, Some(save)).await;
    let older = read(&dir, files);
    if damage == Damage::Older {
        // Two switchovers outdate the epochs, the votes and the in-sync set.
        for (old, new) in [("cache-0-0", "cache-0-1"), ("cache-0-1", "cache-0-0")] {
            kill_process(owner(&data_dir(api, home, old)), Signal::TERM).unwrap();
            until("the switchover", || info(api, new).contains("role:master")).await;
            delete(api, &pods(), old);
            until("the return", || is_whole(api, is_durable, KEYS)).await;
        }
    }
    write(api, 1, Some(save)).await;
    write(api, 2, None).await;
    crash(&dir, files, damage, &older);
    let container = || object(api, &pods(), pod).unwrap()["status"]["containerStatuses"][0].clone();
    until("the restart", || container()["restartCount"] != 0).await;
    let asks = || status(api).to_string().contains("delete the claim and the pod");
    let heals = || container()["ready"] == true && is_whole(api, is_durable, 3 * KEYS);
    until("the outcome", || asks() || heals()).await;
    let has_asked = asks();
    if has_asked {
        delete(api, &TypeId::new("", "persistentvolumeclaims"), &format!("data-{pod}"));
        delete(api, &pods(), pod);
        until("the repair", || is_whole(api, is_durable, 3 * KEYS)).await;
    }
    // The status may be from before the crash, unless it is that of a new generation.
    spec["deletionPolicy"] = json!("Protect");
    set_spec(api, "cache", spec);
    until_ready(api, || ()).await;
    until("a fresh status", || is_whole(api, is_durable, 3 * KEYS)).await;
    assert_eq!(reason(api, "DataLost"), "NoLossRecorded");
    has_asked
}

/// The status is good, and both nodes have all keys.
fn is_whole(api: &Api, is_durable: bool, keys: u32) -> bool {
    let (status, infos) = (status(api), ["cache-0-0", "cache-0-1"].map(|pod| info(api, pod)));
    let is_true = |kind: &str| {
        let conditions = items(&status, &["conditions"]);
        conditions.iter().any(|one| one["type"] == kind && one["status"] == "True")
    };
    status["phase"] == "Ready"
        && (!is_durable || is_true("Durable") && is_true("QuorumSize"))
        && infos.iter().all(|info| info.contains(&format!("keys={keys},")))
        && infos.iter().any(|info| info.contains("master_link_status:up"))
}

/// Returns the name of a cell that fails.
async fn check(name: String, role: &str, files: Files, damage: Damage) -> Option<String> {
    let mut home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    let outcome = AssertUnwindSafe(recover(api, home.path(), role, files, damage)).catch_unwind();
    let outcome = tokio::time::timeout(Duration::from_mins(4), outcome).await;
    let outcome = outcome.ok().and_then(Result::ok);
    match outcome {
        Some(true) => println!("{name}: asks for a new volume"),
        Some(false) => println!("{name}: heals"),
        None => println!("{name}: FAILED in {}: {}", home.path().display(), status(api)),
    }
    home.disable_cleanup(outcome.is_none());
    kubernetes.stop(&folder).await;
    outcome.is_none().then_some(name)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 8)]
#[ignore = "slow"]
async fn no_damage_to_one_node_loses_a_key() {
    let mut cells = Vec::new();
    for (role, more) in [("primary", &OF_SHARDS[..]), ("replica", &OF_SHARDS), ("arbiter", &[])] {
        for files in OF_EVERY_NODE.iter().chain(more) {
            for damage in [Damage::Missing, Damage::Empty, Damage::Truncated, Damage::Older] {
                let which = if files == &[""] { "volume".into() } else { files.join("+") };
                let name = format!("{role} {which} {damage:?}");
                let is_usual = is_all_asked_for() || SAMPLE.contains(&name.as_str());
                if std::env::var("HOLDFAST_CELL").map_or(is_usual, |part| name.contains(&part)) {
                    cells.push(check(name, role, files, damage));
                }
            }
        }
    }
    assert!(!cells.is_empty());
    let failed: Vec<_> = stream::iter(cells).buffer_unordered(4).collect().await;
    assert_eq!(failed.into_iter().flatten().collect::<Vec<_>>(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_copy_keeps_its_keys_without_its_identity() {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    let mut spec = json!({
        "shards": 2, "replicasPerShard": 0, "dataLossPolicy": "Block",
        "storage": {"size": "1Gi"}, "persistence": {"mode": "aof"},
    });
    set_spec(api, "cache", spec.clone());
    until_ready(api, || ()).await;
    let () = open(api, "cache-0-0").unwrap().set("b", 7).unwrap();
    let dir = data_dir(api, home.path(), "cache-0-0");
    until("the mark", || dir.join("has-data").exists()).await;
    crash(&dir, IDENTITY, Damage::Missing, &BTreeMap::new());
    until("the advice", || status(api).to_string().contains("to go on with its keys")).await;
    spec["dataLossPolicy"] = json!("ReassignEmpty");
    set_spec(api, "cache", spec);
    until_ready(api, || ()).await;
    assert_eq!(open(api, "cache-0-0").unwrap().get("b"), Ok(7));
    kubernetes.stop(&folder).await;
}

/// The primary loses nodes.conf while its replica is outdated (`Sync`) or has lost its data.
async fn follow_the_advice_to_delete_claims(shards: u16, mode: &str) {
    let home = tempfile::tempdir().unwrap();
    let (folder, kubernetes) = kubernetes(&home).await;
    let (api, client) = (&kubernetes.api, kubernetes.client().await.unwrap());
    let _operator = Operator::start(client, &Arc::default(), home.path()).await;
    let mut spec = json!({
        "shards": shards, "durability": {"mode": mode},
        "storage": {"size": "1Gi"}, "persistence": {"mode": "aof"},
    });
    set_spec(api, "cache", spec.clone());
    until_ready(api, || ()).await;
    write(api, 0, None).await;
    let [primary, replica] = ["cache-0-0", "cache-0-1"].map(|pod| data_dir(api, home.path(), pod));
    until("the mark", || primary.join("has-data").exists()).await;
    kill_process(owner(&replica), Signal::STOP).unwrap();
    until("a write", || open(api, "cache-0-0").unwrap().set("b", 7) == Ok(())).await;
    crash(&primary, IDENTITY, Damage::Missing, &BTreeMap::new());
    let lost: Files = if mode == "Sync" { &["lock"] } else { &["manifest", ".rdb", ".aof"] };
    crash(&replica, lost, Damage::Missing, &BTreeMap::new());
    let says = |text: &str| status(api).to_string().contains(text);
    until("the advice", || says("delete the claim")).await;
    delete(api, &TypeId::new("", "persistentvolumeclaims"), "data-cache-0-1");
    delete(api, &pods(), "cache-0-1");
    until("the next advice", || says("to go on with its keys")).await;
    spec["dataLossPolicy"] = json!("ReassignEmpty");
    set_spec(api, "cache", spec);
    until_ready(api, || ()).await;
    until("both copies", || is_whole(api, mode == "Sync", KEYS + 1)).await;
    assert_eq!(open(api, "cache-0-0").unwrap().get("b"), Ok(7));
    kubernetes.stop(&folder).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_advice_to_delete_an_empty_replica_keeps_every_key() {
    for shards in [1, 3] {
        follow_the_advice_to_delete_claims(shards, "Async").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_advice_to_delete_an_outdated_replica_keeps_every_key() {
    for shards in [1, 3] {
        follow_the_advice_to_delete_claims(shards, "Sync").await;
    }
}
