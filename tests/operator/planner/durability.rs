//! Durable mode. `model/durability.rs` checks that no step overrides an in-sync set.

use holdfast::api::{ANNOTATION_ACCEPT_LOSS, DurabilityMode, DurabilityStatus};
use holdfast::facts::NodeView;
use holdfast::plan::{FailoverMode, Plan, Step, plan};
use holdfast::report::{Outcome, report};
use holdfast::resources::Kind;
use holdfast_wire::slot::{SLOTS, SlotSet};
use serde_json::{Value, json};

use crate::model::World;
use crate::script::{plan_of, say};

/// One reconcile that writes the status, and one tick. Returns the plan and the warnings.
fn reconcile(world: &mut World) -> (Plan, Vec<String>) {
    let (mut object, cluster, observed) = (world.object(), world.cluster(), world.observe());
    let plan = plan(&cluster, &observed);
    let done = plan.steps.iter().filter(|step| world.carry_out(step).is_ok()).cloned().collect();
    object.status = Some(world.agent.status.clone());
    let report = report(&object, &cluster, &observed, &plan, &Outcome { done, failed: vec![] });
    if report.status.phase == "Ready"
        && world.spec["durability"]["mode"].as_str().is_some_and(|mode| mode != "Async")
    {
        let copies = Some(u32::from(cluster.replicas_per_shard) + 1);
        assert!(report.status.shard_status.iter().all(|shard| shard.in_sync_copies == copies));
        assert_ne!(report.status.durability.since, "");
    }
    if plan.steps.iter().any(|step| matches!(step, Step::AddSlots { lost: true, .. })) {
        assert_eq!(since(world), "");
    }
    world.agent.status = report.status;
    if condition(world, "Durable").starts_with("True") {
        let desired = if cluster.replicas_per_shard > 1 { 2 } else { 1 };
        assert!(world.agent.status.durability.min_copies >= Some(desired));
    }
    world.tick();
    assert_eq!(world.violations, [""; 0]);
    (plan, report.events.into_iter().filter(|one| one.warning).map(|one| one.reason).collect())
}

/// Returns the reasons of the Warning events.
pub(crate) fn run(world: &mut World, count: usize) -> String {
    (0..count).flat_map(|_| reconcile(world).1).collect::<Vec<_>>().join(" ")
}

/// Converges without failing a write.
pub(crate) fn settle(world: &mut World) {
    let is_done = (0..400).any(|_| {
        let plan = reconcile(world).0;
        assert!(!world.fails_writes(), "{} after\n{}", world.spec, say(&plan));
        plan == Plan::default()
    });
    assert!(is_done, "{} in {}", say(&plan_of(world)), world.spec);
}

fn sync(shards: u16, replicas: u8) -> Value {
    let (storage, durability) = (json!({"size": "1Gi"}), json!({"mode": "Sync"}));
    json!({
        "shards": shards, "replicasPerShard": replicas,
        "storage": storage, "durability": durability,
    })
}

pub(crate) fn created(spec: Value) -> World {
    let mut world = World::new(spec);
    settle(&mut world);
    world.write();
    world
}

pub(crate) fn condition(world: &World, name: &str) -> String {
    let found = world.agent.status.conditions.iter().find(|one| one.type_ == name);
    found.map_or_default(|one| format!("{} {}", one.status, one.reason))
}

pub(crate) fn since(world: &World) -> String {
    world.agent.status.durability.since.clone()
}

/// The primary and the replica of shard 0.
pub(crate) fn roles(world: &mut World) -> [&'static str; 2] {
    let mut pods = ["cache-0-0", "cache-0-1"];
    pods.sort_by_key(|pod| world.node_in(pod).unwrap().primary);
    pods
}

/// Drops the replica from the set and stops the primary. Returns the primary's pod.
pub(crate) fn stop_last_copy(world: &mut World) -> &'static str {
    let [primary, replica] = roles(world);
    world.kill(replica, true);
    world.tick();
    world.kill(primary, true);
    world.pods.get_mut(replica).unwrap().broken = false;
    primary
}

pub(crate) fn lose_last_copy(world: &mut World) {
    let primary = stop_last_copy(world);
    world.delete_claim(primary);
}

pub(crate) fn accept_loss(world: &mut World) {
    let id = world.agent.status.durability.outages[0].id.clone();
    world.annotations.insert(ANNOTATION_ACCEPT_LOSS.to_owned(), id);
}

#[test]
fn a_spec_that_cannot_be_durable_names_the_field() {
    for (field, value, path) in [
        ("storage", Value::Null, "spec.durability.mode"),
        ("persistence", json!({"fsync": "never"}), "spec.persistence"),
        ("persistence", json!({"mode": "snapshot"}), "spec.persistence"),
        ("arbiters", json!({"enabled": false}), "spec.arbiters.enabled"),
        ("durability", json!({"mode": "Sync", "minCopies": 3}), "spec.durability.minCopies"),
        ("config", json!({"holdfast-min-copies": 1}), "spec.config.holdfast-min-copies"),
        ("config", json!({"holdfast-lease-ms": 0}), "spec.config.holdfast-lease-ms"),
    ] {
        let mut world = World::new(sync(2, 1));
        world.spec[field] = value;
        assert_eq!(world.sifted().1.last().unwrap().path, path);
    }
}

#[test]
fn switching_on_and_off_restarts_pods_only_to_change_their_persistence() {
    for (shards, mode, persistence) in
        [(3, "Cluster", "aof"), (1, "Standalone", "aof"), (2, "Cluster", "none")]
    {
        let mut world = created(json!({
            "shards": shards, "mode": mode,
            "storage": {"size": "1Gi"}, "persistence": {"mode": persistence},
        }));
        world.carried.arbiters_by_default = false;
        let uids = |world: &World| world.pods.values().map(|p| p.uid.clone()).collect::<Vec<_>>();
        let (pods, objects) = (uids(&world), world.objects.clone());
        world.spec["durability"] = json!({"mode": "Sync"});
        settle(&mut world);
        assert_eq!(condition(&world, "Durable"), "True WritesDurable");
        assert_eq!(world.arbiters.voters.has_arbiters(), shards < 3);
        world.spec["durability"] = json!({});
        run(&mut world, 1);
        assert_eq!(condition(&world, "Durable"), "False Disabling");
        assert_eq!(world.agent.status.durability, DurabilityStatus::default());
        settle(&mut world);
        assert_eq!((condition(&world, "Durable"), &world.objects), (String::new(), &objects));
        assert_eq!(uids(&world) == pods, persistence == "aof");
        assert_eq!(world.slots_with_their_key().len(), SLOTS);
    }
}

#[test]
fn edits_fail_no_write_and_keep_the_guarantee() {
    for shards in [1, 3] {
        let mut world = created(sync(shards, 0));
        let began = since(&world);
        for (field, value, min_copies) in [
            ("replicasPerShard", json!(2), 2),
            ("image", json!({"tag": "2"}), 2),
            ("shards", json!(shards + 1), 2),
            ("shards", json!(shards), 2),
            ("replicasPerShard", json!(1), 1),
            ("storage", json!({"size": "512Mi"}), 1),
            ("replicasPerShard", json!(2), 2),
            ("replicasPerShard", json!(0), 1),
        ] {
            world.spec[field] = value;
            settle(&mut world);
            assert_eq!((world.written_min_copies(), &since(&world)), (Some(min_copies), &began));
        }
        assert_eq!((world.slots_with_their_key().len(), world.arbiters.pods.len()), (SLOTS, 0));
    }
}

#[test]
fn the_guarantee_outlasts_hibernation_and_a_deleted_config_map() {
    let mut world = created(sync(1, 2));
    let began = since(&world);
    world.spec["hibernate"] = json!(true);
    run(&mut world, 60);
    assert_eq!(condition(&world, "Durable"), "False Hibernated");
    world.spec["hibernate"] = json!(false);
    run(&mut world, 60);
    assert_eq!((&*world.agent.status.phase, &since(&world)), ("Ready", &began));
    world.objects.remove(&(Kind::ConfigMap, "cache-config".to_owned()));
    world.pods.values_mut().for_each(|pod| pod.silenced = true);
    run(&mut world, 3);
    assert_eq!((world.written_min_copies(), since(&world)), (Some(2), began));
}

#[test]
fn needing_every_copy_is_a_warning_and_failing_writes_are_explained() {
    let mut world = created(sync(3, 1));
    world.spec["durability"]["minCopies"] = json!(2);
    assert_eq!(run(&mut world, 10), "NoSpareCopy");
    world.kill("cache-0-1", true);
    assert!(run(&mut world, 3).contains("TooFewCopies"));
    assert_eq!(condition(&world, "Available"), "False TooFewCopies");
    world.spec["durability"]["minCopies"] = json!(1);
    run(&mut world, 10);
    assert_eq!(condition(&world, "Available"), "True AllSlotsServed");
    assert_eq!(condition(&world, "Durable"), "False SingleCopy");
    world.pods.get_mut("cache-0-1").unwrap().broken = false;
    run(&mut world, 10);
    assert_eq!(condition(&world, "Durable"), "True WritesDurable");
}

#[test]
fn only_a_member_of_the_newest_set_is_asked_to_stand_and_never_to_take_over() {
    let mut world = created(sync(3, 2));
    world.elections = false;
    world.kill("cache-0-0", true);
    world.observe();
    (0..40).for_each(|_| world.tick());
    for (dropped, member) in [(1, 2), (2, 1)] {
        let mut observed = world.observe();
        let id = observed.pods[dropped].view.state().unwrap().node_id.clone();
        let NodeView::Answered { state, .. } = &mut observed.pods[member].view else { panic!() };
        let set = &mut state.durability;
        set.version.1 += 1;
        set.members.retain(|other| *other != id);
        let steps = plan(&world.cluster(), &observed).steps;
        let [Step::Failover { on, mode, .. }] = &steps[..] else { panic!("{steps:?}") };
        assert_eq!((&on.pod, *mode), (&observed.pods[member].name, FailoverMode::Force));
    }
}

#[test]
fn a_shard_without_voters_waits_although_its_primary_is_proven_dead() {
    let mut world = created(sync(3, 1));
    world.kill("cache-0-0", true);
    world.kill("cache-1-0", true);
    run(&mut world, 40);
    assert_eq!(condition(&world, "Durable"), "False VotersUnreachable");
    assert_eq!(world.agent.status.durability.outages.len(), 2);
}

#[test]
fn a_shard_whose_witnesses_are_gone_is_an_outage_although_the_voters_respond() {
    let mut world = created(sync(3, 1));
    world.in_sync.lost_witness = Some(holdfast_wire::id::NodeId::default());
    world.kill("cache-0-0", true);
    run(&mut world, 1);
    assert_eq!(condition(&world, "Durable"), "False VotersUnreachable");
}

#[test]
fn a_member_that_is_lost_with_the_arbiters_is_abandoned_only_on_request() {
    let mut world = created(sync(1, 1));
    world.kill("cache-0-1", true);
    world.arbiters.pods.clear();
    run(&mut world, 140);
    assert_eq!(condition(&world, "Durable"), "False VotersUnreachable");
    accept_loss(&mut world);
    assert!(run(&mut world, 20).contains("NodeAbandoned"));
    assert_eq!(condition(&world, "Durable"), "False SingleCopy");
}

#[test]
fn the_loss_of_the_last_copy_blocks_until_a_user_accepts_it() {
    let mut world = created(sync(1, 1));
    world.spec["dataLossPolicy"] = json!("ReassignEmpty");
    let began = since(&world);
    lose_last_copy(&mut world);
    assert!(run(&mut world, 300).contains("NoInSyncCopy"));
    assert_eq!((&*world.agent.status.phase, &since(&world)), ("Blocked", &began));
    assert_eq!(world.agent.status.durability.outages[0].candidate, "cache-0-1");
    accept_loss(&mut world);
    assert!(run(&mut world, 30).contains("DataLossAccepted"));
    assert_eq!((&*world.agent.status.phase, world.annotations.len()), ("Ready", 0));
    assert_eq!(world.agent.status.durability.mode, DurabilityMode::Sync);
    assert!(since(&world) > began);
}

#[test]
fn a_leftover_annotation_does_not_fire_in_a_later_outage() {
    for operator_runs in [true, false] {
        let mut world = created(sync(3, 1));
        let primary = stop_last_copy(&mut world);
        run(&mut world, 10);
        accept_loss(&mut world);
        let leftover = std::mem::take(&mut world.annotations);
        world.pods.get_mut(primary).unwrap().broken = false;
        (0..10).for_each(|_| world.tick());
        run(&mut world, usize::from(operator_runs));
        stop_last_copy(&mut world);
        world.tick();
        world.annotations = leftover;
        run(&mut world, 10);
        assert_eq!(condition(&world, "Durable"), "False NoInSyncCopy");
        assert_eq!((world.in_sync.accepted_losses, world.annotations.len()), (0, 0));
    }
}

#[test]
fn without_any_copy_the_data_loss_policy_applies() {
    let mut world = created(sync(3, 1));
    let began = since(&world);
    roles(&mut world).into_iter().for_each(|pod| world.delete_claim(pod));
    run(&mut world, 30);
    assert_eq!(condition(&world, "DataLossRisk"), "True CopiesLost");
    assert_eq!(world.agent.status.durability.outages, []);
    world.spec["dataLossPolicy"] = json!("ReassignEmpty");
    run(&mut world, 40);
    assert!(world.agent.status.phase == "Ready" && since(&world) > began);
}

const ORPHAN_ADVICE: &str = "delete the claims and the pods of the shard's other nodes";

#[test]
fn the_last_copy_is_kept_by_following_the_advice_although_it_has_lost_nodes_conf() {
    let mut world = created(sync(3, 1));
    let [_, replica] = roles(&mut world);
    let primary = stop_last_copy(&mut world);
    world.pods.get_mut(primary).unwrap().broken = false;
    world.lose_identity(primary);
    run(&mut world, 60);
    let advice = say(&plan_of(&mut world));
    assert!(advice.contains(ORPHAN_ADVICE), "{advice}");
    world.delete_claim(replica);
    recover(&mut world);
    assert_eq!(world.slots_with_their_key().len(), SLOTS);
}

#[test]
fn no_advice_deletes_a_copy_that_is_ahead_of_the_one_without_nodes_conf() {
    let mut world = created(sync(3, 1));
    let primary = stop_last_copy(&mut world);
    world.lose_identity(primary);
    run(&mut world, 60);
    world.node_in(primary).unwrap().offset = 1;
    let advice = say(&plan_of(&mut world));
    assert!(advice.contains("accept-data-loss") && !advice.contains(ORPHAN_ADVICE), "{advice}");
}

#[test]
fn no_advice_deletes_the_volume_of_an_in_sync_copy_that_may_return() {
    let mut world = created(sync(3, 2));
    assert_eq!(roles(&mut world)[0], "cache-0-0");
    for pod in ["cache-0-1", "cache-0-2"] {
        world.kill(pod, true);
    }
    world.tick();
    world.kill("cache-0-0", true);
    for pod in ["cache-0-1", "cache-0-2"] {
        world.pods.get_mut(pod).unwrap().broken = false;
    }
    // Now one replica is outdated, and the other has no identity.
    world.lose_identity("cache-0-2");
    run(&mut world, 60);
    let advice = say(&plan_of(&mut world));
    assert!(advice.contains("accept-data-loss") && !advice.contains(ORPHAN_ADVICE), "{advice}");
}

/// Does what the status asks for until the cluster is Ready. Returns whether it asked.
fn recover(world: &mut World) -> bool {
    let mut has_asked = false;
    for _ in 0..100 {
        run(world, 2);
        if world.agent.status.phase == "Ready" {
            return has_asked;
        } else if condition(world, "DataLossRisk") == "True CopiesLost" {
            has_asked = true;
            if world.agent.status.durability.outages.is_empty() {
                world.spec["dataLossPolicy"] = json!("ReassignEmpty");
            } else {
                accept_loss(world);
            }
        }
    }
    panic!("{}", say(&plan_of(world)))
}

#[test]
fn volumes_that_are_lost_during_a_switch_need_only_what_the_status_asks_for() {
    let mut asked = 0;
    for (from, to) in [("Async", "Sync"), ("Sync", "Async")] {
        let mut spec = sync(2, 1);
        (spec["durability"]["mode"], spec["persistence"]) = (json!(from), json!({"mode": "aof"}));
        let mut switching = created(spec);
        // The replica then gets the new configuration before its primary.
        switching.kill("cache-0-0", false);
        recover(&mut switching);
        switching.spec["durability"]["mode"] = json!(to);
        for _ in 0..10 {
            run(&mut switching, 1);
            for lost in [1, 2] {
                let mut world = switching.clone();
                roles(&mut world)[..lost].iter().for_each(|pod| world.delete_claim(pod));
                asked += usize::from(recover(&mut world) && lost == 1);
                assert_eq!(world.slots_with_their_key().len() == SLOTS, lost == 1);
            }
        }
    }
    assert!(asked > 0, "no replica had the mode on before it knew a set");
}

#[test]
fn an_empty_replica_that_knows_no_set_gets_the_slots_once_the_guarantee_has_ended() {
    let mut world = created(sync(1, 1));
    let (reported, [primary, replica]) = (world.agent.status.durability.clone(), roles(&mut world));
    world.delete_claim(primary);
    world.forget_sets();
    world.agent.status.durability = reported.clone();
    let empty = world.node_in(replica).unwrap();
    (empty.keyed, empty.offset, empty.has_copy) = (SlotSet::new(), 0, false);
    assert!(recover(&mut world));
    assert!(world.in_sync.accepted_losses == 1 && since(&world) > reported.since);
}

#[test]
fn the_last_replica_stays_while_the_claim_of_its_primary_is_being_deleted() {
    let mut world = created(sync(3, 1));
    assert_eq!(roles(&mut world)[0], "cache-0-0");
    world.spec["replicasPerShard"] = json!(0);
    let mut observed = world.observe();
    for is_deleted in [false, true] {
        let claim = observed.volumes.iter_mut().find(|one| one.name == "data-cache-0-0");
        claim.unwrap().deleting = is_deleted;
        let text = say(&plan(&world.cluster(), &observed));
        assert_eq!(text.contains("so the replicas stay"), is_deleted, "{text}");
    }
}

#[test]
fn an_in_sync_copy_with_a_disk_error_does_not_hide_an_outage() {
    let mut world = created(sync(3, 1));
    assert_eq!(roles(&mut world)[0], "cache-0-0");
    world.kill("cache-0-0", true);
    let mut observed = world.observe();
    for fault in ["", "cannot rewrite the append-only file", "cannot persist writes"] {
        let NodeView::Answered { state, .. } = &mut observed.pods[1].view else { panic!() };
        (state.disk_fault, state.link_up) = (fault.to_owned(), false);
        let text = say(&plan(&world.cluster(), &observed));
        assert_eq!(
            text.contains("cache-0-1 has a disk error"),
            fault.contains("persist"),
            "{text}"
        );
    }
}
