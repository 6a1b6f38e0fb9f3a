//! The plan of an endurance run: one cluster with every feature, and a cycle of episodes.
//!
//! Sentinel and the relay need standalone mode, and redirects and slot migrations need a second
//! shard. So each cycle goes from one to the other and back, which restarts no pod.

use serde_json::{Value, json};

use super::{Episode, Plan, Step};
use crate::access::{Access, DATABASES};
use crate::cluster::Role;
use crate::edits::{self, Edit, Effect};
use crate::faults::{Fault, Kind as FaultKind, Target};
use crate::random::Random;
use crate::standby::{self, Route};
use crate::workload::Kind;

/// The Secret with the key of the store.
pub(crate) const KEY_SECRET: &str = "age";

/// The edits that restart no process, and leave the limits on clients and memory as they are.
const EDITS: [&str; 7] =
    ["paused", "users", "nodeTimeoutMs", "bandwidth", "other objects", "rebalance", "failover"];

impl Plan {
    /// It has no episodes: [`Episode::cycle`] makes them as the run goes on.
    pub(crate) fn endurance(seed: u64) -> Self {
        let mut destination = edits::location();
        destination["encryptionSecret"] = json!(KEY_SECRET);
        let spec = json!({
            "replicasPerShard": 1, "arbiters": {"enabled": true}, "databases": DATABASES,
            "durability": {"mode": "Sync"}, "storage": {"size": "2Gi"},
            "persistence": {"mode": "aof"}, "resources": {"limits": {"memory": "128Mi"}},
            "tls": {"secretName": "tls", "plaintextPort": true, "bus": true},
            "auth": {"defaultUser": {"secretRef": {"name": "first"}}},
            "config": {
                "io-threads": 2, "maxmemory-policy": "noeviction", "repl-backlog-size": "4mb",
                "auto-aof-rewrite-min-size": "4mb",
            },
            // An hour is the shortest retention.
            "backup": {
                "destination": destination, "continuous": true, "schedule": "*/10 * * * *",
                "retention": "1h",
            },
            "gateway": {
                "replicas": 2, "requestTimeoutSeconds": 6, "drainSeconds": 4,
                "splitTransactions": true,
            },
        });
        let config = json!({"auto-aof-rewrite-min-size": "4mb"});
        let standby = json!({"mode": "Standalone", "shards": 1, "config": config});
        let through = |database, uses_gateway| Access { database, uses_gateway };
        Self {
            seed,
            spec: edits::patched(&spec, &mode(true).patch),
            workloads: Kind::OPTIONAL.into_iter().chain([Kind::Types, Kind::Search]).collect(),
            fast: Kind::Transaction,
            others: vec![
                (Kind::Append, through(1, true)),
                (Kind::MoveQueue, through(0, true)),
                (Kind::Search, through(0, true)),
                (Kind::Append, through(1, false)),
            ],
            standby: Some(standby::first_spec(&standby)),
            route: Route::Both,
            role_changes: Vec::new(),
            episodes: Vec::new(),
        }
    }
}

impl Episode {
    /// From standalone mode to standalone mode, so that the ends of all cycles are comparable.
    pub(crate) fn cycle(number: u64, random: &mut Random, spec: &Value, on_rig: bool) -> Vec<Self> {
        let mut episodes: Vec<Self> = Vec::new();
        for is_standalone in [false, true] {
            let spec = episodes.last().map_or(spec, Self::last_spec);
            let change = Self::of(random, spec, vec![Step::Edit(mode(is_standalone))]);
            let spec = change.last_spec();
            // Only a second shard has nodes that may be killed.
            let [first, last] = [false, !is_standalone].map(|it| fault(random, spec, on_rig, it));
            let edit = std::iter::repeat_with(|| Edit::new(random, spec))
                .find(|edit| EDITS.contains(&edit.name))
                .unwrap();
            // An edit in the first place could start a fleet update, which replaces every pod.
            let mut faults = Self::of(random, spec, vec![first, Step::Edit(edit), last]);
            if !is_standalone {
                let mut end = Fault::kill(Role::Gateway, random);
                // The kubelet waits ever longer to restart a container that keeps ending.
                if number % 2 == 1 {
                    end.kind = FaultKind::DeletePod(Target::One(Role::Gateway));
                }
                faults.gateway_steps.push((random.below(20_000) as u64, Step::Fault(end)));
            }
            episodes.extend([change, faults]);
        }
        episodes
    }

    /// The pauses are long, so that the cluster is under load for most of the run.
    fn of(random: &mut Random, spec: &Value, steps: Vec<Step>) -> Self {
        let mut episode = Self::empty(spec);
        steps.into_iter().for_each(|step| episode.push(5000 + random.below(10_000) as u64, step));
        episode.undo_edits();
        episode
    }
}

fn mode(is_standalone: bool) -> Edit {
    let (mode, shards) = if is_standalone { ("Standalone", 1) } else { ("Cluster", 2) };
    let spec = json!({"mode": mode, "shards": shards, "sentinel": {"enabled": is_standalone}});
    Edit { name: "mode", effect: Effect::ChangesCopies, patch: json!({"spec": spec}), undo: None }
}

fn fault(random: &mut Random, spec: &Value, on_rig: bool, ends_a_process: bool) -> Step {
    let is_allowed = |fault: &Fault| match fault.kind {
        // These cannot spare the processes that must last.
        FaultKind::CrashKubernetesNode => false,
        FaultKind::Kill(Target::Operator) if on_rig => false,
        _ => fault.ends_a_pod() == ends_a_process,
    };
    let mut faults = std::iter::repeat_with(|| Fault::new(random, spec, on_rig));
    Step::Fault(faults.find(is_allowed).unwrap())
}
