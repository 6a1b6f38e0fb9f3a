//! The choices of a standby: its manifest, its own edits and faults, and the changes of roles.
//!
//! Like those of `access.rs`, they are added to a finished plan from a random stream of their own.

use serde_json::{Value, json};

use crate::access::DATABASES;
use crate::cluster::Role;
use crate::edits::{self, Edit, Effect};
use crate::faults::Fault;
use crate::plan::{Plan, Step};
use crate::random::Random;

pub(crate) const NAME: &str = "standby";

const STREAM: u64 = 42 << 32;
const ROLES_STREAM: u64 = 43 << 32;

/// What a standby follows. While its source has no continuous backup, that is always the nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Route {
    Nodes,
    Archive,
    Both,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum RoleChange {
    Switchover,
    /// The standby is promoted by force, and the primary is demoted only afterwards.
    Force,
    /// The primary is demoted, and then promoted by force.
    UndoDemotion,
}

impl Route {
    /// A patch of `spec.standby`, to follow the cluster with this name and spec.
    pub(crate) fn to(self, name: &str, spec: &Value) -> Value {
        let route = if spec["backup"]["continuous"] == true { self } else { Self::Nodes };
        let archive = json!({"source": spec["backup"]["destination"], "cluster": name});
        json!({
            "source": (route != Self::Archive).then(|| source(name, spec)),
            "archive": (route != Self::Nodes).then_some(archive),
        })
    }
}

pub(crate) fn add_to(plan: &mut Plan) {
    // An agent changes what a cluster does, so some seeds have none. The gate has each case.
    if plan.seed.is_multiple_of(3) {
        return;
    }
    plan.route = match plan.seed % 5 {
        1 | 3 => Route::Archive,
        4 => Route::Both,
        _ => Route::Nodes,
    };
    if !plan.seed.is_multiple_of(2) {
        let mut changes = vec![RoleChange::Switchover, RoleChange::Force, RoleChange::UndoDemotion];
        Random::new(plan.seed ^ ROLES_STREAM).shuffle(&mut changes);
        // So each cluster that was forced gets to be a standby with that among its old manifests.
        changes.push(RoleChange::Switchover);
        plan.role_changes = changes;
    }
    let random = &mut Random::new(plan.seed ^ STREAM);
    let mut shape = choose_shape(random, is_standalone(&plan.spec));
    plan.standby = Some(first_spec(&shape));
    for episode in &mut plan.episodes {
        let must_be_standalone = episode.specs.iter().any(is_standalone);
        let next = choose_shape(random, must_be_standalone);
        if next != shape && (must_be_standalone || random.percent(50)) {
            shape = next;
            let patch = json!({"spec": shape});
            let edit = Edit { name: "mode", effect: Effect::ChangesCopies, patch, undo: None };
            episode.standby_steps.push((random.below(2000) as u64, Step::Edit(edit)));
        }
        for _ in 0..random.pick(&[0, 0, 1, 1, 2]) {
            let fault = Fault::kill(random.pick(&[Role::Agent, Role::Primary]), random);
            episode.standby_steps.push((random.below(3000) as u64, Step::Fault(fault)));
        }
    }
}

/// `shape` has at least the mode and the shards.
pub(crate) fn first_spec(shape: &Value) -> Value {
    // Without replicas, the file is what outlives a killed primary.
    let spec = json!({
        "replicasPerShard": 0, "databases": DATABASES,
        "storage": {"size": "1Gi"}, "persistence": {"mode": "aof"},
        "auth": {"defaultUser": {"secretRef": {"name": "first"}}},
        "config": {"maxmemory-policy": "noeviction", "io-threads": 1},
    });
    edits::patched(&spec, &json!({"spec": shape}))
}

pub(crate) fn is_standalone(spec: &Value) -> bool {
    spec["mode"] == "Standalone"
}

/// Only a standalone standby can follow a standalone source.
fn choose_shape(random: &mut Random, must_be_standalone: bool) -> Value {
    if must_be_standalone || random.percent(20) {
        json!({"mode": "Standalone", "shards": 1})
    } else {
        json!({"mode": "Cluster", "shards": random.pick(&[1, 2])})
    }
}

/// `spec.standby.source` for the cluster with this name and spec.
fn source(name: &str, spec: &Value) -> Value {
    let tls = spec["tls"].is_object().then(|| json!({"secretName": "tls", "serverName": name}));
    let port = if tls.is_some() { 6380 } else { 6379 };
    let secret = &spec["auth"]["defaultUser"]["secretRef"]["name"];
    json!({"address": format!("{name}:{port}"), "passwordSecretRef": {"name": secret}, "tls": tls})
}
