//! The choices of how clients reach the data: a gateway, Sentinel, and databases other than 0.
//!
//! They are added to a finished plan from a random stream of their own. So a change here leaves
//! each seed's other edits and faults, on which the mutants rely.

use serde_json::{Value, json};

use crate::cluster::Role;
use crate::edits::{Edit, Effect};
use crate::faults::Fault;
use crate::plan::{Episode, Plan, Step};
use crate::random::Random;
use crate::workload::Kind;

/// The edit `databases` raises or lowers it.
pub(crate) const DATABASES: u8 = 8;

/// With it, the gate's seeds 2, 3 and 5 have each feature.
const STREAM: u64 = 41 << 32;

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Access {
    pub(crate) database: u8,
    /// Whenever the cluster has one.
    pub(crate) uses_gateway: bool,
}

pub(crate) fn add_to(plan: &mut Plan) {
    let random = &mut Random::new(plan.seed ^ STREAM);
    let [has_gateway, has_sentinel, has_databases] = [45, 60, 40].map(|it| random.percent(it));
    let mut gateway = Value::Null;
    if has_gateway {
        for kind in [Kind::Append, random.pick(&[Kind::MoveQueue, Kind::Script, Kind::Expiring])] {
            let database = u8::from(has_databases && random.percent(60));
            plan.others.push((kind, Access { database, uses_gateway: true }));
        }
        if random.percent(80) {
            gateway = gateway_spec(random);
            plan.spec["gateway"] = gateway.clone();
        }
    }
    if has_databases {
        plan.spec["databases"] = json!(DATABASES);
        plan.others.push((Kind::Append, Access { database: 1, uses_gateway: false }));
    }
    // So that the index has documents in two slots.
    plan.others.push((Kind::Search, Access { database: 0, uses_gateway: true }));
    if has_sentinel && plan.spec["mode"] == "Standalone" {
        add_sentinel(&mut plan.spec);
    }
    for episode in &mut plan.episodes {
        if has_gateway {
            add_gateway_steps(random, episode, &mut gateway);
        }
        if has_sentinel {
            episode.specs.iter_mut().for_each(add_sentinel);
            for (_, step) in &mut episode.steps {
                if let Step::Edit(Edit { name: "mode", patch, .. }) = step {
                    add_sentinel(&mut patch["spec"]);
                }
            }
        }
    }
}

/// To a spec or a patch. Only standalone mode may have it.
fn add_sentinel(spec: &mut Value) {
    spec["sentinel"] = json!({"enabled": spec["mode"] == "Standalone"});
}

fn gateway_spec(random: &mut Random) -> Value {
    let (replicas, seconds) = (random.pick(&[1, 1, 2]), random.pick(&[3, 6]));
    json!({
        "replicas": replicas, "requestTimeoutSeconds": seconds, "drainSeconds": seconds - 2,
        "idleTimeoutSeconds": 900, "maxClients": 1000, "splitTransactions": true,
        "closeOnFailure": seconds == 6,
    })
}

fn add_gateway_steps(random: &mut Random, episode: &mut Episode, gateway: &mut Value) {
    for _ in 0..random.pick(&[0, 1, 1, 2]).max(u8::from(gateway.is_null())) {
        let step = if gateway.is_object() && random.percent(40) {
            Step::Fault(Fault::kill(Role::Gateway, random))
        } else {
            let mut choices = std::iter::repeat_with(|| {
                if random.percent(25) { Value::Null } else { gateway_spec(random) }
            });
            *gateway = choices.find(|next| next != gateway).unwrap();
            let patch = json!({"spec": {"gateway": gateway}});
            Step::Edit(Edit { name: "gateway", effect: Effect::Live, patch, undo: None })
        };
        episode.gateway_steps.push((random.below(5000) as u64, step));
    }
    episode.specs.last_mut().unwrap()["gateway"] = gateway.clone();
}
