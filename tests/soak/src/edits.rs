//! Random manifests, and the edits of docs/operations.md. A new field of the spec gets a row here.

use serde_json::{Value, json};

use crate::cluster::NAME;
use crate::random::Random;
use crate::store::ENDPOINT;
use Effect::{ChangesCopies, Live, ReplacesPods};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    Live,
    /// For a time, some data may have fewer copies than the spec asks for.
    ChangesCopies,
    /// The same, and it needs a replica.
    ReplacesPods,
}

pub(crate) struct Edit {
    pub(crate) name: &'static str,
    pub(crate) effect: Effect,
    /// A merge patch of the object.
    pub(crate) patch: Value,
    /// The patch at the end of the episode, for a state in which the cluster cannot be Ready.
    pub(crate) undo: Option<Value>,
}

/// A name, a weight, the effect, and a patch of the spec or, for an annotation, its value.
type Row = (&'static str, usize, Effect, fn(&mut Random) -> Value);

pub(crate) const TABLE: &[Row] = &[
    ("shards", 12, ChangesCopies, |r| json!({"shards": r.pick(&[1, 2, 3, 4])})),
    ("replicas", 5, ChangesCopies, |r| json!({"replicasPerShard": r.pick(&[0, 1, 1, 2])})),
    ("mode", 4, ChangesCopies, mode),
    ("hibernate", 4, ChangesCopies, |_| json!({"hibernate": true})),
    ("paused", 1, Live, |_| json!({"paused": true})),
    ("arbiters", 3, Live, |r| json!({"arbiters": {"enabled": r.percent(50)}})),
    ("backup", 3, Live, backup),
    (
        "durability",
        8,
        ReplacesPods,
        |r| json!({"durability": {"mode": r.pick(&["Sync", "Async", "Replicated"])}}),
    ),
    ("minCopies", 2, Live, |r| json!({"durability": {"minCopies": r.pick(&[1, 2])}})),
    ("persistence", 5, ReplacesPods, persistence),
    ("fsync", 1, Live, |r| json!({"persistence": {"fsync": r.pick(&["always", "everysec"])}})),
    ("storage", 3, ReplacesPods, |r| json!({"storage": {"size": r.pick(&["1Gi", "2Gi", "3Gi"])}})),
    ("tls", 4, ReplacesPods, tls),
    ("maxMemory", 1, Live, max_memory),
    // Resized in place, unless the QoS class changes or another edit is under way.
    ("resources", 1, ReplacesPods, resources),
    ("config", 2, Live, config),
    ("io-threads", 1, ReplacesPods, |r| json!({"config": {"io-threads": r.pick(&[1, 2, 3])}})),
    ("users", 1, Live, users),
    ("defaultUser", 3, ReplacesPods, default_user),
    ("nodeTimeoutMs", 1, Live, |r| json!({"failover": {"nodeTimeoutMs": r.pick(&[3000, 8000])}})),
    ("bandwidth", 1, Live, bandwidth),
    ("image", 1, ReplacesPods, |r| json!({"image": {"tag": r.pick(&["ci", "other"])}})),
    ("podTemplate", 1, ReplacesPods, |r| json!({"podTemplate": {"labels": {"edit": unique(r)}}})),
    ("databases", 1, ReplacesPods, |r| json!({"databases": r.pick(&[4, 32])})),
    (
        "scheduling",
        1,
        ReplacesPods,
        |r| json!({"scheduling": {"tolerations": [{"key": unique(r), "operator": "Exists"}]}}),
    ),
    ("other objects", 1, Live, |r| {
        let policy = json!({"enabled": r.percent(50)});
        let networking = json!({"networkPolicy": policy, "service": {"labels": {"a": unique(r)}}});
        json!({"networking": networking, "podDisruptionBudget": {"enabled": r.percent(50)}})
    }),
    ("restart", 2, ReplacesPods, unique),
    ("rebalance", 1, Live, unique),
    ("failover", 3, ReplacesPods, |r| json!(format!("{NAME}-0-{}", r.below(2)))),
    ("fenced-nodes", 1, ReplacesPods, |r| json!(format!(r#"["{NAME}-0-{}"]"#, r.below(2)))),
];

impl Edit {
    /// An edit that changes something, and that the API server accepts.
    pub(crate) fn new(random: &mut Random, spec: &Value) -> Self {
        let rows: Vec<_> = TABLE.iter().flat_map(|row| std::iter::repeat_n(*row, row.1)).collect();
        loop {
            let (name, _, effect, make) = random.pick(&rows);
            let annotate = |it: Value| json!({"metadata": {"annotations": {format!("holdfast.dev/{name}"): it}}});
            let value = make(random);
            if value.is_string() {
                let undo = (name == "fenced-nodes").then(|| annotate(Value::Null));
                return Self { name, effect, patch: annotate(value), undo };
            }
            let undo = (value[name] == true).then(|| json!({"spec": {name: false}}));
            let patch = json!({"spec": value});
            let next = patched(spec, &patch);
            if next != *spec && is_valid(&next) {
                return Self { name, effect, patch, undo };
            }
        }
    }
}

pub(crate) fn first_spec(random: &mut Random) -> Value {
    let durability = match random.below(100) {
        0..30 => "Sync",
        30..70 => "Replicated",
        _ => "Async",
    };
    loop {
        let mut spec = json!({
            "replicasPerShard": random.pick(&[0, 1, 1, 1, 1, 1, 2, 2]),
            "durability": {"mode": durability},
            "arbiters": {"enabled": random.percent(85)},
            "config": {"io-threads": random.pick(&[1, 1, 2])},
        });
        if random.percent(80) {
            spec["storage"] = json!({"size": "2Gi"});
        }
        let parts = [mode, persistence, tls, backup, resources, max_memory, config, bandwidth];
        for part in parts.into_iter().chain([users, default_user]) {
            json_patch::merge(&mut spec, &part(random));
        }
        if is_valid(&spec) {
            return spec;
        }
    }
}

pub(crate) fn patched(spec: &Value, patch: &Value) -> Value {
    let mut object = json!({"spec": spec});
    json_patch::merge(&mut object, patch);
    object["spec"].take()
}

pub(crate) fn shards(spec: &Value) -> usize {
    spec["shards"].as_u64().unwrap() as usize
}

pub(crate) fn replicas(spec: &Value) -> usize {
    spec["replicasPerShard"].as_u64().unwrap() as usize
}

pub(crate) fn is_sync(spec: &Value) -> bool {
    spec["durability"]["mode"] == "Sync"
}

pub(crate) fn durability(spec: &Value) -> &str {
    spec["durability"]["mode"].as_str().unwrap_or("Async")
}

pub(crate) fn is_durable(spec: &Value) -> bool {
    durability(spec) != "Async"
}

pub(crate) fn has_aof(spec: &Value) -> bool {
    is_sync(spec) || spec["persistence"]["mode"] == "aof"
}

pub(crate) fn has_arbiters(spec: &Value) -> bool {
    shards(spec) < 3 && replicas(spec) > 0 && spec["arbiters"]["enabled"] == true
}

/// The validation rules of docs/reference/crd.md that these edits can break.
fn is_valid(spec: &Value) -> bool {
    let persistence = &spec["persistence"]["mode"];
    let is_small = shards(spec) < 3 && replicas(spec) > 0;
    let broken = [
        spec["storage"].is_null() && (is_sync(spec) || persistence != "none"),
        spec["hibernate"] == true && persistence == "none",
        persistence == "snapshot" && (is_small || is_sync(spec)),
        spec["mode"] == "Standalone" && shards(spec) > 1,
        is_durable(spec) && shards(spec) < 3 && spec["arbiters"]["enabled"] == false,
        spec["durability"]["minCopies"] == 2 && replicas(spec) == 0,
    ];
    !broken.contains(&true)
}

fn unique(random: &mut Random) -> Value {
    json!(format!("v{}", random.below(1 << 20)))
}

fn mode(random: &mut Random) -> Value {
    if random.percent(35) {
        json!({"mode": "Standalone", "shards": 1})
    } else {
        json!({"mode": "Cluster", "shards": random.pick(&[1, 2, 3, 3])})
    }
}

fn persistence(random: &mut Random) -> Value {
    json!({"persistence": {"mode": random.pick(&["none", "aof", "aof", "aof", "snapshot"])}})
}

fn tls(random: &mut Random) -> Value {
    let (plaintext, bus) = random.pick(&[(false, true), (true, true), (true, false)]);
    let tls = json!({"secretName": "tls", "plaintextPort": plaintext, "bus": bus});
    json!({"tls": random.percent(40).then_some(tls)})
}

pub(crate) fn location() -> Value {
    json!({"url": "s3://backups/redis", "endpoint": ENDPOINT, "credentialsSecret": "s3"})
}

fn backup(random: &mut Random) -> Value {
    let backup =
        json!({"destination": location(), "continuous": random.percent(85), "schedule": "@daily"});
    json!({"backup": random.percent(70).then_some(backup)})
}

fn resources(random: &mut Random) -> Value {
    json!({"resources": {"limits": {"memory": random.pick(&["128Mi", "256Mi"])}}})
}

fn max_memory(random: &mut Random) -> Value {
    json!({"maxMemory": random.pick(&["auto", "48Mi", "64Mi"])})
}

fn bandwidth(random: &mut Random) -> Value {
    json!({"rebalance": {"bandwidthPerSecond": random.pick(&["4Mi", "64Mi"])}})
}

fn config(random: &mut Random) -> Value {
    json!({"config": {
        "timeout": random.pick(&[0, 0, 2]),
        "maxclients": random.pick(&[120, 10_000]),
        "maxmemory-policy": random.pick(&["noeviction", "allkeys-lru"]),
        "repl-backlog-size": random.pick(&["256kb", "4mb"]),
        "auto-aof-rewrite-min-size": random.pick(&["256kb", "64mb"]),
    }})
}

fn users(random: &mut Random) -> Value {
    let secrets = [json!({"name": random.pick(&["first", "second"])})];
    let rules = "+@all -@dangerous ~* &*";
    let user = json!({"name": "app", "passwordSecretRefs": secrets, "rules": rules});
    json!({"auth": {"users": random.percent(50).then_some([user])}})
}

fn default_user(random: &mut Random) -> Value {
    json!({"auth": {"defaultUser": {"secretRef": {"name": random.pick(&["first", "second"])}}}})
}
