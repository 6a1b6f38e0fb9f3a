//! A cluster that is stuck either gets out by itself, or says that it is stalled.

use holdfast::facts::NodeView;
use holdfast::plan::Plan;
use holdfast::report::{Outcome, report};
use holdfast::resources::Kind;
use holdfast_wire::state::ClientMode;
use serde_json::json;

use crate::durability::{condition, created, run};

#[test]
fn waking_recreates_deleted_objects_with_the_persistence_that_wrote_the_volumes() {
    let mut world =
        created(json!({"shards": 1, "storage": {"size": "1Gi"}, "persistence": {"mode": "aof"}}));
    world.spec["hibernate"] = json!(true);
    run(&mut world, 20);
    world.objects.clear();
    world.spec["hibernate"] = json!(false);
    world.spec["persistence"]["mode"] = json!("none");
    run(&mut world, 1);
    let text = world.objects[&(Kind::ConfigMap, "cache-config".to_owned())].to_string();
    assert!(text.contains("appendonly yes"), "{text}");
    assert!(world.objects.contains_key(&(Kind::Secret, "cache-default-user".to_owned())));
    assert!(world.objects.contains_key(&(Kind::ServiceAccount, "cache-node".to_owned())));
}

#[test]
fn a_missing_secret_stalls_after_ten_minutes_and_until_it_exists() {
    let mut world = created(json!({"shards": 1}));
    world.spec["auth"] = json!({"users": [{"name": "app", "passwordSecretRefs": [{"name": "a"}]}]});
    for stalled in ["False NotStalled", "False NotStalled", "True NoProgress"] {
        run(&mut world, 2);
        assert_eq!(condition(&world, "Stalled"), stalled);
        world.now_ms += 300_000;
    }
    assert_eq!(condition(&world, "Reconciling"), "False NotReconciling");
    world.passwords.insert("a".into(), "1".into());
    run(&mut world, 1);
    assert_eq!(condition(&world, "Stalled"), "False NotStalled");
}

#[test]
fn a_node_that_keeps_exiting_stalls_the_cluster() {
    let mut world = created(json!({"shards": 1}));
    for stalled in ["False NotStalled", "False NotStalled", "True NoProgress"] {
        world.kill("cache-0-1", true);
        let container = &mut world.pods.get_mut("cache-0-1").unwrap().container;
        container.waiting_reason = "CrashLoopBackOff".into();
        run(&mut world, 2);
        assert_eq!(condition(&world, "Stalled"), stalled);
        world.pods.get_mut("cache-0-1").unwrap().broken = false;
        world.tick();
    }
}

#[test]
fn a_primary_that_refuses_its_clients_is_not_available() {
    for (shards, is_up) in [(2, true), (1, false)] {
        let mut world = created(json!({"shards": shards, "replicasPerShard": 0}));
        let mut observed = world.observe();
        let NodeView::Answered { state, .. } = &mut observed.pods[0].view else { panic!() };
        (state.mode, state.cluster_ok) = (ClientMode::Standalone, is_up);
        let (plan, outcome) = (Plan::default(), Outcome::default());
        world.agent.status =
            report(&world.object(), &world.cluster(), &observed, &plan, &outcome).status;
        assert_eq!(condition(&world, "Available"), "False SlotsNotServed");
    }
}
