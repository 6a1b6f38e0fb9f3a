//! How the time to plan and report grows with a cluster's pods.
//!
//! The nodes agree, so one roster stands for their lists of peers.

use std::time::Duration;

use holdfast::api::RedisCluster;
use holdfast::facts::{
    MemoryResources, NodeView, ObjectFact, Observed, PodFact, Roster, SetState, StatefulSetFact,
};
use holdfast::plan::{Step, plan};
use holdfast::report::{Outcome, report};
use holdfast::resources::{Kind, Object};
use holdfast::validate::{Defaults, validate};
use holdfast_wire::roster::{as_peer, digest};
use holdfast_wire::slot::SLOTS;
use holdfast_wire::state::{BootState, NodeRole, NodeState};
use rustix::time::{ClockId, clock_gettime};
use serde_json::json;

const PODS_PER_SHARD: u16 = 4;

fn pod(set: &StatefulSetFact, ordinal: u16, shards: u16, observed: &Observed) -> PodFact {
    let (shard, name, share) = (set.shard, format!("{}-{ordinal}", set.name), SLOTS / shards);
    let id = |ordinal: u16| format!("{shard:08x}{ordinal:08x}{:024}", 1);
    let mut state = Box::new(NodeState {
        node_id: id(ordinal),
        boot_id: id(ordinal),
        cluster_id: observed.carried.cluster_id.clone().unwrap(),
        boot: BootState::Ready,
        cluster_ok: true,
        slots_assigned: SLOTS,
        ..NodeState::default()
    });
    match ordinal {
        0 => state.slots.push((shard * share, (shard + 1) * share - 1)),
        _ => (state.role, state.primary_id, state.link_up) = (NodeRole::Replica, id(0), true),
    }
    PodFact {
        shard,
        ordinal,
        uid: name.clone(),
        ready: true,
        revision: set.revision.clone(),
        role_label: if ordinal == 0 { "primary" } else { "replica" }.into(),
        view: NodeView::Answered { state, for_ms: 60_000 },
        name,
        ..PodFact::default()
    }
}

fn apply(Object { kind, name, hash, manifest }: Object, shards: u16, observed: &mut Observed) {
    let label = |key| manifest["spec"]["template"]["metadata"]["labels"][key].as_str().unwrap();
    if kind != Kind::StatefulSet {
        return observed.objects.push(ObjectFact {
            kind,
            uid: name.clone(),
            name,
            applied_hash: hash,
            has_owner: true,
            is_left_behind: false,
            resists_pruning: false,
            keys: Vec::new(),
            live: manifest,
        });
    }
    let set = StatefulSetFact {
        shard: label("holdfast.dev/shard").parse().unwrap(),
        revision: label("holdfast.dev/revision").into(),
        uid: name.clone(),
        name,
        replicas: PODS_PER_SHARD,
        applied_hash: hash,
        template: String::new(),
        state: SetState::default(),
        volume_size: String::new(),
        volume_class: String::new(),
        created_at_ms: 0,
        memory: MemoryResources::default(),
        deleting: false,
        has_owner: true,
    };
    for ordinal in 0..PODS_PER_SHARD {
        observed.pods.push(pod(&set, ordinal, shards, observed));
    }
    observed.stateful_sets.push(set);
}

/// The least CPU time of three runs.
fn cost(shards: u16) -> Duration {
    let metadata = json!({"name": "cache", "namespace": "shop", "uid": "u", "generation": 1});
    let spec = json!({"shards": shards, "replicasPerShard": PODS_PER_SHARD - 1,
        "arbiters": {"enabled": false}});
    let mut object: RedisCluster =
        serde_json::from_value(json!({"metadata": metadata, "spec": spec})).unwrap();
    let (node_repository, node_tag) = ("node".into(), "1".into());
    let defaults = Defaults {
        node_repository,
        node_tag,
        operator_namespace: None,
        has_dns: true,
        for_new_clusters: holdfast::api::CreationDefaults::default(),
    };
    let (spec, mut observed) = (validate(&object, &defaults).unwrap(), Observed::default());
    while !observed.carried.formed {
        for step in plan(&spec, &observed).steps {
            match step {
                Step::Record(carried) => observed.carried = carried,
                Step::Apply(object) => apply(*object, shards, &mut observed),
                _ => {}
            }
        }
        observed.objects.sort_by_key(|fact| (fact.kind, fact.name.clone()));
    }
    let states = || observed.pods.iter().filter_map(|pod| pod.view.state());
    let seen = digest(states().map(as_peer).collect::<Vec<_>>().iter());
    let views: Vec<_> = states().map(|state| (state, seen)).collect();
    observed.roster = Roster::agreed(&views[0].0.cluster_id, &views).unwrap();
    let now = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap();
    let run = |_| {
        let (began, plan) = (now(), plan(&spec, &observed));
        let status = report(&object, &spec, &observed, &plan, &Outcome::default()).status;
        assert_eq!(status.ready_shards, i32::from(shards));
        object.status = Some(status);
        now().saturating_sub(began)
    };
    (0..3).map(run).min().unwrap()
}

#[test]
fn planning_and_reporting_are_linear_in_the_pods() {
    let (few, many) = (cost(16), cost(256));
    println!("64 pods: {few:.1?}, 1,024 pods: {many:.1?}");
    assert!(many < few * 16 * 3 / 2);
}
