//! No planned step gives up the last copy of a shard, whatever is edited and whichever claim is
//! deleted.

use holdfast::plan::{Step, WaitingFor};
use holdfast_wire::slot::{SLOTS, SlotSet};
use proptest::prelude::*;
use proptest::sample::{Index, select};
use serde_json::{Value, json};

use crate::model::World;
use crate::properties::config;
use crate::script::{plan_of, say};
use crate::storage::{converge, run, step, uids, waits_for, with_keys};

/// What a user does. None of it destroys a copy by itself.
#[derive(Clone, Debug)]
enum Action {
    Edit(&'static str, Value),
    /// The claim of a scheduled pod, which holds it back.
    DeleteClaim(Index),
}

fn action() -> impl Strategy<Value = Action> {
    let edits = vec![
        ("image", json!({"tag": "2"})),
        ("image", json!({"tag": "3"})),
        ("image", json!({"tag": "crashing"})),
        ("replicasPerShard", json!(0)),
        ("replicasPerShard", json!(1)),
        ("shards", json!(1)),
        ("shards", json!(2)),
        ("storage", json!({"size": "1Gi", "storageClassName": "other"})),
        ("hibernate", json!(true)),
        ("hibernate", json!(false)),
    ];
    prop_oneof![
        3 => select(edits).prop_map(|(field, value)| Action::Edit(field, value)),
        1 => any::<Index>().prop_map(Action::DeleteClaim),
    ]
}

fn restarting(replicas: u8) -> Value {
    json!({
        "shards": 1, "replicasPerShard": replicas, "update": {"noReplica": "Proceed"},
        "storage": {"size": "1Gi"}, "persistence": {"mode": "aof"},
    })
}

/// The number of slots whose key is in a process or on a volume.
fn kept(world: &World) -> u16 {
    let copies = world.nodes.values().filter(|node| !node.gone);
    copies.fold(SlotSet::new(), |all, node| all.union(&node.keyed)).len()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: config().cases * 4, ..config() })]

    #[test]
    fn every_key_keeps_a_copy(
        replicas in 0..=1_u8,
        actions in prop::collection::vec((action(), 0..12_u8), 1..8),
    ) {
        let mut world = with_keys(restarting(replicas));
        for (action, reconciles) in actions {
            match action {
                Action::Edit(field, value) => world.spec[field] = value,
                Action::DeleteClaim(index) => {
                    let pods = world.pods.iter().filter(|(_, pod)| !pod.kube_node.is_empty());
                    let claims: Vec<_> = pods.map(|(name, _)| format!("data-{name}")).collect();
                    let claim = (!claims.is_empty()).then(|| index.get(&claims).clone());
                    world.claims.terminating.extend(claim);
                }
            }
            for _ in 0..reconciles {
                let plan = step(&mut world);
                prop_assert_eq!(kept(&world), SLOTS, "{}", say(&plan));
            }
        }
    }
}

#[test]
fn an_update_spares_the_only_pod_whose_claim_is_deleted_until_it_has_a_replica() {
    let mut world = with_keys(restarting(0));
    world.claims.terminating.insert("data-cache-0-0".into());
    world.spec["image"] = json!({"tag": "2"});
    let before = uids(&world);
    assert!(waits_for(&run(&mut world, |_| {}), WaitingFor::NoReplica, "claim is being deleted"));
    assert_eq!(uids(&world), before);
    world.spec["replicasPerShard"] = json!(1);
    converge(&mut world);
    assert!(world.claims.terminating.is_empty());
    assert_eq!(world.slots_with_their_key().len(), SLOTS);
}

#[test]
fn a_pod_that_cannot_start_keeps_the_deleted_claim_with_the_last_copy() {
    let mut world = with_keys(restarting(0));
    world.spec["image"] = json!({"tag": "crashing"});
    run(&mut world, |_| {});
    world.claims.terminating.insert("data-cache-0-0".into());
    world.spec["image"] = json!({"tag": "2"});
    let plan = run(&mut world, |world| assert_eq!(kept(world), SLOTS));
    assert!(waits_for(&plan, WaitingFor::UnsafeStop, "cache-0-0 may have the last copy"));
}

#[test]
fn a_terminating_primary_is_released_only_if_no_replica_is_to_come() {
    let mut world = with_keys(restarting(1));
    world.termination.is_graceful = true;
    world.pod_quota = 1;
    world.pods.get_mut("cache-0-1").unwrap().deleting = true;
    world.tick();
    world.edit_set("cache-0 scale 0");
    world.tick();
    let releases = |plan: &[Step]| plan.iter().any(|step| matches!(step, Step::Release { .. }));
    for _ in 0..10 {
        assert!(!releases(&step(&mut world).steps) && world.pods["cache-0-0"].deleting);
    }
    world.spec["replicasPerShard"] = json!(0);
    step(&mut world);
    assert!(releases(&plan_of(&mut world).steps));
}
