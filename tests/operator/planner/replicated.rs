//! Durable mode with copies in memory: changes of the mode, and recoveries without a user.

use holdfast::api::DurabilityMode;
use holdfast_wire::slot::SLOTS;
use serde_json::{Value, json};

use crate::durability::{condition, created, roles, run, settle, since, stop_last_copy};
use crate::model::{TICK_MS, World};

pub(crate) fn spec() -> Value {
    json!({"shards": 3, "durability": {"mode": "Replicated"}})
}

fn with_files(mut spec: Value) -> Value {
    (spec["storage"], spec["persistence"]) = (json!({"size": "1Gi"}), json!({"mode": "aof"}));
    spec
}

fn uids(world: &World) -> Vec<String> {
    world.pods.values().map(|pod| pod.uid.clone()).collect()
}

fn losses(world: &World) -> i64 {
    world.agent.status.data_losses.as_ref().map_or(0, |losses| losses.total)
}

#[test]
fn one_edit_switches_it_on_and_off_without_a_volume_or_a_restart() {
    for shards in [1, 3] {
        let mut world = created(json!({"shards": shards}));
        world.carried.arbiters_by_default = false;
        let (pods, objects) = (uids(&world), world.objects.clone());
        world.spec["durability"] = json!({"mode": "Replicated"});
        settle(&mut world);
        assert_eq!(condition(&world, "Durable"), "True WritesReplicated");
        assert_eq!(world.agent.status.durability.mode, DurabilityMode::Replicated);
        world.spec["durability"] = json!({});
        settle(&mut world);
        assert_eq!((uids(&world), &world.objects), (pods, &objects));
        assert_eq!(world.slots_with_their_key().len(), SLOTS);
    }
}

#[test]
fn the_guarantee_holds_through_a_change_to_sync_and_back() {
    for persistence in ["aof", "none"] {
        let mut world = created({
            let mut spec = with_files(spec());
            spec["persistence"]["mode"] = json!(persistence);
            spec
        });
        let (pods, objects, began) = (uids(&world), world.objects.clone(), since(&world));
        for (mode, reason) in [("Sync", "WritesDurable"), ("Replicated", "WritesReplicated")] {
            world.spec["durability"] = json!({"mode": mode});
            run(&mut world, 1);
            assert_eq!(world.agent.status.durability.mode, DurabilityMode::Replicated);
            settle(&mut world);
            assert_eq!(condition(&world, "Durable"), format!("True {reason}"));
            assert_eq!(since(&world), began);
        }
        assert_eq!((uids(&world) == pods, &world.objects), (persistence == "aof", &objects));
    }
}

#[test]
fn nodes_of_the_previous_release_are_not_given_the_mode() {
    let mut world = created(json!({"shards": 3, "image": {"tag": "old"}}));
    world.versions_by_tag.insert("old".to_owned(), "0.4.0");
    world.spec["durability"] = json!({"mode": "Replicated"});
    run(&mut world, 20);
    assert_eq!(
        (condition(&world, "Durable"), world.says_replicated()),
        ("False Enabling".into(), false)
    );
    world.spec["image"] = json!({"tag": "new"});
    settle(&mut world);
    assert_eq!(condition(&world, "Durable"), "True WritesReplicated");
}

#[test]
fn without_replicas_the_status_promises_nothing() {
    let mut spec = spec();
    spec["replicasPerShard"] = json!(0);
    assert_eq!(condition(&created(spec), "Durable"), "False NoReplicas");
}

#[test]
fn a_single_failure_is_no_loss() {
    let mut world = created(spec());
    let (began, [primary, _]) = (since(&world), roles(&mut world));
    world.kill(primary, false);
    run(&mut world, 40);
    assert_eq!(condition(&world, "Durable"), "True WritesReplicated");
    assert_eq!((world.in_sync.accepted_losses, losses(&world), since(&world)), (0, 0, began));
}

#[test]
fn an_outdated_replica_takes_over_once_the_files_of_the_last_member_are_overdue() {
    let mut world = created(with_files(spec()));
    let began = since(&world);
    stop_last_copy(&mut world);
    run(&mut world, (55_000 / TICK_MS) as usize);
    assert_eq!(condition(&world, "Durable"), "False NoInSyncCopy");
    assert_eq!(world.in_sync.accepted_losses, 0);
    assert_eq!(run(&mut world, 40).matches("WritesMayBeLost").count(), 1);
    assert_eq!(condition(&world, "DataLost"), "True WritesMayBeLost");
    assert_eq!((world.in_sync.accepted_losses, losses(&world)), (1, 1));
    assert!(since(&world) > began);
}

#[test]
fn a_last_member_that_is_only_silent_is_waited_for() {
    let mut world = created(spec());
    let [primary, replica] = roles(&mut world);
    world.kill(replica, true);
    world.tick();
    world.node_in(primary).unwrap().alive = false;
    world.pods.get_mut(replica).unwrap().broken = false;
    run(&mut world, 300);
    assert_eq!(condition(&world, "Durable"), "False NoInSyncCopy");
    assert_eq!(world.in_sync.accepted_losses, 0);
}

pub(crate) fn kill_most_voters(world: &mut World) {
    ["cache-0-0", "cache-1-0"].into_iter().for_each(|pod| world.kill(pod, true));
}

#[test]
fn members_take_over_without_voters_on_proof_of_death_unless_that_is_left_to_a_user() {
    for (policy, takeovers) in [("Auto", 1..=2), ("Manual", 0..=0)] {
        let mut spec = spec();
        spec["failover"] = json!({"quorumLoss": policy});
        let mut world = created(spec);
        kill_most_voters(&mut world);
        run(&mut world, 40);
        assert!(takeovers.contains(&world.in_sync.accepted_losses), "{policy}");
        assert_eq!(losses(&world), world.in_sync.accepted_losses as i64);
        assert_eq!(world.agent.status.durability.outages.is_empty(), policy == "Auto");
    }
}

#[test]
fn a_primary_that_loses_its_replica_together_with_the_arbiters_goes_on() {
    let mut spec = spec();
    spec["shards"] = json!(1);
    let mut world = created(spec);
    world.kill("cache-0-1", true);
    world.arbiters.pods.clear();
    assert!(run(&mut world, 200).contains("NodeAbandoned"));
    assert_eq!((condition(&world, "Durable"), losses(&world)), ("False SingleCopy".into(), 1));
}

#[test]
fn copies_on_one_kubernetes_node_are_not_called_safe() {
    let mut world = created(spec());
    for pod in ["cache-0-0", "cache-0-1"] {
        world.pods.get_mut(pod).unwrap().kube_node = "shared".to_owned();
    }
    run(&mut world, 1);
    assert_eq!(condition(&world, "Durable"), "False SharedNode");
}

#[test]
fn a_shard_that_restarts_empty_follows_the_data_loss_policy() {
    let mut spec = spec();
    spec["dataLossPolicy"] = json!("Block");
    let mut world = created(spec);
    roles(&mut world).into_iter().for_each(|pod| world.kill(pod, false));
    run(&mut world, 60);
    assert_eq!(condition(&world, "DataLossRisk"), "True CopiesLost");
    world.spec["dataLossPolicy"] = json!("ReassignEmpty");
    run(&mut world, 60);
    assert_eq!((&*world.agent.status.phase, losses(&world)), ("Ready", 1));
}
