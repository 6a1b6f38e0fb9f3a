//! `spec.databases` in cluster mode. `model/mode.rs` checks that no key becomes unreachable.

use holdfast::plan::{Plan, WaitingFor};
use holdfast_wire::slot::SLOTS;
use holdfast_wire::state::ClientMode;
use serde_json::{Value, json};

use crate::model::World;
use crate::script::plan_of;
use crate::small_clusters::{condition, created, steps, waits_for};
use crate::tls::{converge, step};

fn with_other_keys(spec: Value) -> World {
    let mut world = created(spec);
    assert!(world.write_to_another_database());
    world
}

fn uids(world: &World) -> [String; 2] {
    ["cache-0-0", "cache-0-1"].map(|pod| world.pods[pod].uid.clone())
}

#[test]
fn the_databases_follow_the_mode_both_ways_with_no_restart_and_no_refused_write() {
    let mut world = with_other_keys(json!({"shards": 1, "mode": "Standalone", "databases": 8}));
    let before = uids(&world);
    for (mode, shards) in [("Cluster", 3), ("Standalone", 1)] {
        (world.spec["mode"], world.spec["shards"]) = (json!(mode), json!(shards));
        let is_done = (0..400).any(|_| {
            assert!(world.write_to_another_database());
            step(&mut world) == Plan::default()
        });
        assert!(is_done, "{mode}");
        assert_eq!(world.written_mode(), Some(ClientMode::named(&mode.to_lowercase())));
        assert_eq!((world.sets.len(), uids(&world)), (shards, before.clone()));
    }
}

#[test]
fn a_blocked_change_of_mode_offers_the_field_which_then_unblocks_it() {
    let mut world = with_other_keys(json!({"shards": 1, "mode": "Standalone"}));
    (world.spec["mode"], world.spec["shards"]) = (json!("Cluster"), json!(2));
    for (databases, others) in [(Value::Null, "0"), (json!(3), "0 to 2")] {
        world.spec["databases"] = databases;
        let plan = steps(&mut world, 60);
        let message = waits_for(&plan, WaitingFor::DatabasesInUse);
        let expected = format!("other than {others} have keys; set spec.databases above 3");
        assert!(message.contains(&expected), "{message}");
        assert_eq!(world.written_mode(), Some(ClientMode::Standalone));
    }
    world.spec["databases"] = json!(4);
    converge(&mut world);
    assert_eq!((world.sets.len(), world.written_mode()), (2, Some(ClientMode::Cluster)));
}

#[test]
fn a_lower_number_is_blocked_by_keys_while_everything_else_goes_on() {
    for (shards, lower) in [(1, Value::Null), (3, json!(2))] {
        let mut world = with_other_keys(json!({"shards": shards, "databases": 8}));
        let before = uids(&world);
        (world.spec["databases"], world.spec["shards"]) = (lower, json!(shards + 1));
        let plan = steps(&mut world, 150);
        assert!(waits_for(&plan, WaitingFor::DatabasesInUse).contains("database 3 has keys"));
        assert!(condition(&mut world, "Ready").starts_with("False"));
        assert!(condition(&mut world, "Stalled").starts_with("True"));
        let owners = world.nodes.values().filter(|node| !node.slots.is_empty()).count();
        assert_eq!(
            (owners, world.written_databases(), uids(&world)),
            (shards + 1, Some(8), before)
        );
        world.other_keys = 0;
        converge(&mut world);
        assert!(!world.write_to_another_database());
        assert_eq!(world.slots_with_their_key().len(), SLOTS);
    }
}

#[test]
fn a_write_at_any_moment_stops_the_lowering_before_a_pod_restarts() {
    let mut world = created(json!({"shards": 3, "databases": 8}));
    let (before, mut accepted) = (uids(&world), 0);
    world.spec["databases"] = json!(2);
    while plan_of(&mut world) != Plan::default() {
        // The write comes between the observation and the steps.
        let (plan, mut racing) = (plan_of(&mut world), world.clone());
        step(&mut world);
        if racing.write_to_another_database() {
            accepted += 1;
            plan.steps.iter().for_each(|step| drop(racing.carry_out(step)));
            waits_for(&steps(&mut racing, 20), WaitingFor::DatabasesInUse);
            assert_eq!((racing.written_databases(), uids(&racing)), (Some(8), before.clone()));
        }
    }
    assert!(accepted > 0 && world.written_databases() == Some(2));
}

#[test]
fn a_lower_number_waits_for_a_pod_that_cannot_report_its_keys() {
    let mut world = created(json!({"shards": 3, "databases": 8}));
    world.spec["databases"] = json!(2);
    let mut observed = world.observe();
    observed.pods.pop();
    let plan = holdfast::plan::plan(&world.cluster(), &observed);
    assert!(plan.waiting_on.iter().any(|one| one.message.contains("every pod runs")));
    plan.steps.iter().for_each(|step| drop(world.carry_out(step)));
    assert_eq!(world.written_databases(), Some(8));
}
