//! Arbiters and standalone mode. `model/arbiters.rs` and `model/mode.rs` check the invariants.

use holdfast::facts::NodeView;
use holdfast::plan::{Plan, Step, WaitingFor, plan_for_invalid_spec};
use holdfast::report::{Outcome, report};
use holdfast::resources::Kind;
use holdfast_wire::slot::SLOTS;
use holdfast_wire::state::ClientMode;
use holdfast_wire::voters::Voters;
use serde_json::{Value, json};

use crate::model::World;
use crate::script::{plan_of, say};
use crate::tls::{converge, step};

pub(crate) fn created(spec: Value) -> World {
    let mut world = World::new(spec);
    world.spec["storage"] = json!({"size": "1Gi"});
    world.spec["persistence"] = json!({"mode": "aof"});
    world.arbiters.has_default = true;
    converge(&mut world);
    world.write();
    world
}

fn standalone() -> World {
    created(json!({"shards": 1, "mode": "Standalone"}))
}

pub(crate) fn steps(world: &mut World, count: usize) -> Plan {
    (0..count).map(|_| step(world)).last().unwrap()
}

pub(crate) fn condition(world: &mut World, name: &str) -> String {
    let (plan, observed) = (plan_of(world), world.observe());
    let outcome = Outcome::default();
    let status = report(&world.object(), &world.cluster(), &observed, &plan, &outcome).status;
    let found = status.conditions.into_iter().find(|found| found.type_ == name).unwrap();
    format!("{} {}", found.status, found.reason)
}

pub(crate) fn waits_for(plan: &Plan, reason: WaitingFor) -> &str {
    &plan.waiting_on.iter().find(|waiting| waiting.reason == reason).unwrap().message
}

fn arbiters_vote(world: &World) -> bool {
    let (voters, pods) = (&world.arbiters.voters, &world.arbiters.pods);
    !voters.is_changing()
        && pods.values().filter(|pod| voters.newest().has_arbiter(pod.id)).count() == 3
}

#[test]
fn new_clusters_with_replicas_and_fewer_than_three_shards_get_arbiters() {
    for (spec, count, reason) in [
        (json!({"shards": 1}), 3, "True ArbitersVote"),
        (json!({"shards": 2}), 3, "True ArbitersVote"),
        (json!({"shards": 3}), 0, "True ThreeShardsOrMore"),
        (json!({"shards": 1, "replicasPerShard": 0}), 0, "False FewerThanThreeShards"),
        (json!({"shards": 1, "arbiters": {"enabled": false}}), 0, "False FewerThanThreeShards"),
    ] {
        let mut world = created(spec);
        assert_eq!(world.arbiters.pods.len(), count);
        assert_eq!(condition(&mut world, "QuorumSize"), reason);
    }
}

#[test]
#[ignore = "slow"]
fn arbiters_vote_while_more_than_32_shards_own_slots() {
    let mut world = created(json!({"shards": 33, "rebalance": {"maxConcurrent": 8}}));
    assert_eq!(condition(&mut world, "QuorumSize"), "True ArbitersVote");
    world.spec["shards"] = json!(32);
    assert!((0..400).any(|_| {
        let owners = world.nodes.values().filter(|node| !node.slots.is_empty()).count();
        assert!(owners <= 32 || arbiters_vote(&world));
        step(&mut world) == Plan::default()
    }));
    assert!(world.arbiters.pods.is_empty());
}

#[test]
fn an_existing_cluster_gets_arbiters_only_on_request() {
    let mut world = World::new(json!({"shards": 1}));
    converge(&mut world);
    (world.carried.arbiters_by_default, world.arbiters.has_default) = (false, true);
    assert_eq!(steps(&mut world, 5), Plan::default());
    world.spec["arbiters"] = json!({"enabled": true});
    let pods = |world: &World| world.pods.values().map(|pod| pod.uid.clone()).collect::<Vec<_>>();
    let before = pods(&world);
    step(&mut world);
    assert_eq!(condition(&mut world, "QuorumSize"), "False ArbitersPending");
    converge(&mut world);
    assert!(arbiters_vote(&world));
    assert_eq!(pods(&world), before);
}

#[test]
fn arbiters_that_are_edited_as_they_become_the_voters_keep_their_majority() {
    let without = created(json!({"shards": 1, "arbiters": {"enabled": false}}));
    for reconciles in 1..10 {
        let mut world = without.clone();
        world.spec["arbiters"] = json!({"enabled": true});
        steps(&mut world, reconciles);
        world.spec["arbiters"]["resources"] = json!({"limits": {"cpu": "1"}});
        converge(&mut world);
        assert!(world.violations.is_empty(), "after {reconciles}: {:?}", world.violations);
        assert!(arbiters_vote(&world));
    }
}

fn deletes_arbiters(plan: &Plan) -> bool {
    say(plan)
        .lines()
        .any(|line| line.starts_with("step     delete") && line.contains("cache-arbiter"))
}

/// Only the data nodes say who votes.
#[test]
fn outdated_arbiters_stay_while_no_data_node_responds() {
    let mut world = created(json!({"shards": 1}));
    world.spec["image"] = json!({"tag": "2"});
    step(&mut world);
    world.pods.values_mut().for_each(|pod| pod.silenced = true);
    let plan = plan_of(&mut world);
    assert!(!deletes_arbiters(&plan), "{}", say(&plan));
}

#[test]
fn disabled_arbiters_stay_while_only_a_new_data_node_responds() {
    let mut world = created(json!({"shards": 1}));
    world.pods.get_mut("cache-0-0").unwrap().silenced = true;
    world.delete_claim("cache-0-1");
    (0..4).for_each(|_| world.tick());
    world.spec["arbiters"] = json!({"enabled": false});
    let mut observed = world.observe();
    let NodeView::Answered { state, .. } = &mut observed.pods[1].view else { panic!("silent") };
    state.voting.voters = Voters::default();
    let plan = holdfast::plan::plan(&world.cluster(), &observed);
    assert!(!deletes_arbiters(&plan), "{}", say(&plan));
}

/// A lagging watch would otherwise show deleted arbiters as candidates.
#[test]
fn outdated_arbiters_are_replaced_before_they_are_proposed() {
    let without = created(json!({"shards": 1, "arbiters": {"enabled": false}}));
    for reconciles in 1..10 {
        let mut world = without.clone();
        world.spec["arbiters"] = json!({"enabled": true});
        steps(&mut world, reconciles);
        world.spec["arbiters"]["resources"] = json!({"limits": {"cpu": "1"}});
        step(&mut world);
        if !world.arbiters.voters.has_arbiters() {
            assert!(deletes_arbiters(&plan_of(&mut world)), "after {reconciles}");
        }
    }
}

#[test]
fn elections_are_possible_throughout_scaling_and_updates() {
    let mut world = created(json!({"shards": 1}));
    for (field, value) in [
        ("shards", json!(3)),
        ("shards", json!(2)),
        ("image", json!({"tag": "2"})),
        ("tls", json!({"secretName": "a"})),
        ("tls", Value::Null),
    ] {
        world.spec[field] = value;
        let is_done = (0..400).any(|_| {
            let owners = world.nodes.values().filter(|node| !node.slots.is_empty()).count();
            assert!(owners >= 3 || world.arbiters.voters.has_arbiters(), "{field}");
            step(&mut world) == Plan::default()
        });
        assert!(is_done, "{field}");
        assert_eq!(arbiters_vote(&world), world.spec["shards"] != 3);
    }
    assert_eq!(world.slots_with_their_key().len(), SLOTS);
}

#[test]
fn the_arbiter_of_a_lost_kubernetes_node_is_replaced_and_later_moved_back() {
    let mut world = created(json!({"shards": 1}));
    assert_eq!(condition(&mut world, "MajorityAtRisk"), "False ArbitersSpread");
    world.power_off("machine-2");
    assert_eq!(condition(&mut world, "QuorumSize"), "False ArbitersPending");
    steps(&mut world, 80);
    assert!(arbiters_vote(&world));
    assert_eq!(condition(&mut world, "MajorityAtRisk"), "True NodeHoldsMajority");
    world.power_on("machine-2");
    steps(&mut world, 150);
    assert!(arbiters_vote(&world));
    assert_eq!(condition(&mut world, "MajorityAtRisk"), "False ArbitersSpread");
}

#[test]
fn a_hibernated_cluster_has_no_arbiters_and_wakes_with_new_ones() {
    let mut world = standalone();
    world.spec["hibernate"] = json!(true);
    steps(&mut world, 60);
    assert!(world.pods.is_empty() && world.arbiters.pods.is_empty());
    world.spec["hibernate"] = json!(false);
    converge(&mut world);
    assert!(arbiters_vote(&world));
    assert_eq!(world.slots_with_their_key().len(), SLOTS);
    assert_eq!(world.written_mode(), Some(ClientMode::Standalone));
}

#[test]
fn a_write_to_another_database_at_any_moment_stops_the_change_to_cluster_mode() {
    let mut world = standalone();
    (world.spec["mode"], world.spec["shards"]) = (json!("Cluster"), json!(2));
    let mut accepted = 0;
    while plan_of(&mut world) != Plan::default() {
        // The write comes between the observation and the steps.
        let (plan, mut racing) = (plan_of(&mut world), world.clone());
        step(&mut world);
        if racing.write_to_another_database() {
            accepted += 1;
            plan.steps.iter().for_each(|step| drop(racing.carry_out(step)));
            let plan = steps(&mut racing, 12);
            assert!(waits_for(&plan, WaitingFor::DatabasesInUse).contains("spec.mode"));
            assert_eq!(racing.written_mode(), Some(ClientMode::Standalone));
            racing.other_keys = 0;
            converge(&mut racing);
        }
    }
    assert!(accepted > 0);
    assert_eq!((world.sets.len(), world.slots_with_their_key().len()), (2, SLOTS));
}

#[test]
fn a_change_to_cluster_mode_that_the_nodes_refuse_can_be_reverted() {
    let mut world = standalone();
    world.spec["mode"] = json!("Cluster");
    while world.written_mode() != Some(ClientMode::Transition) {
        step(&mut world);
    }
    world.spec["mode"] = json!("Standalone");
    let mut observed = world.observe();
    for pod in &mut observed.pods {
        let holdfast::facts::NodeView::Answered { state, .. } = &mut pod.view else { panic!() };
        (state.mode, state.config_fault) = (ClientMode::Standalone, "a rule".into());
    }
    let plan = holdfast::plan::plan(&world.cluster(), &observed);
    plan.steps.iter().for_each(|step| drop(world.carry_out(step)));
    assert_eq!(world.written_mode(), Some(ClientMode::Standalone));
}

#[test]
fn standalone_mode_begins_once_the_other_shards_are_gone_and_restarts_no_pod() {
    let mut world = created(json!({"shards": 3}));
    let uid = world.pods["cache-0-0"].uid.clone();
    (world.spec["mode"], world.spec["shards"]) = (json!("Standalone"), json!(1));
    converge(&mut world);
    assert_eq!(world.written_mode(), Some(ClientMode::Standalone));
    assert_eq!((world.slots_with_their_key().len(), &world.pods["cache-0-0"].uid), (SLOTS, &uid));
    let replicas = (Kind::Service, "cache-replicas".to_owned());
    assert!(world.objects.contains_key(&replicas));
    world.spec["mode"] = json!("Cluster");
    converge(&mut world);
    assert!(!world.objects.contains_key(&replicas));
}

#[test]
fn the_connection_secret_gets_a_password_only_after_every_node_has_it() {
    let mut world = standalone();
    world.passwords.insert("mine".to_owned(), "new".to_owned());
    world.spec["auth"] = json!({"defaultUser": {"secretRef": {"name": "mine"}}});
    let mut applied = 0;
    for _ in 0..100 {
        let mut pods = world.pods.values().filter(|pod| pod.node.is_some());
        let have_it = pods.all(|pod| world.password_in(pod).as_deref() == Some("new"));
        let plan = step(&mut world);
        let applies = plan.steps.iter().any(|step| matches!(step, Step::ApplyConnection(_)));
        assert!(have_it || !applies);
        applied += usize::from(applies);
    }
    let secret = &world.objects[&(Kind::Secret, "cache-connection".to_owned())];
    assert_eq!((applied, &secret["stringData"]["password"]), (1, &json!("new")));
}

/// Loses a Kubernetes node with two arbiters and this pod, which no other node accepts.
fn without_the_larger_side(pod: &str) -> (World, String) {
    let mut world = standalone();
    steps(&mut world, 70);
    let kube_node = world.pods[pod].kube_node.clone();
    for (ordinal, arbiter) in world.arbiters.pods.values_mut().enumerate() {
        arbiter.kube_node = if ordinal < 2 { kube_node.clone() } else { "elsewhere".to_owned() };
    }
    world.scheduler.cordoned.extend((0..world.kube_nodes).map(|n| format!("machine-{n}")));
    world.power_off(&kube_node);
    (world, kube_node)
}

#[test]
fn losing_two_arbiters_and_a_data_pod_is_reported_and_ends_when_their_pods_are_gone() {
    for (pod, reason) in [("cache-0-1", "ArbitersUnreachable"), ("cache-0-0", "SlotsNotServed")] {
        let (mut world, kube_node) = without_the_larger_side(pod);
        steps(&mut world, 40);
        assert_eq!(condition(&mut world, "Available"), format!("False {reason}"));
        assert_eq!(condition(&mut world, "MajorityAtRisk"), "True ArbiterMissing");
        // The Node object is deleted, and its pods with it.
        world.scheduler.not_ready.remove(&kube_node);
        let plan = (0..15).map(|_| say(&step(&mut world))).collect::<String>();
        assert!(plan.contains(" abandon "), "{pod}: {plan}");
        assert_eq!(condition(&mut world, "Available"), "True AllSlotsServed", "{pod}: {plan}");
        world.power_on(&kube_node);
        world.scheduler.cordoned.clear();
        converge(&mut world);
        assert!(arbiters_vote(&world));
        assert_eq!(world.slots_with_their_key().len(), SLOTS);
    }
}

#[test]
fn losing_two_arbiters_and_a_shard_without_slots_leaves_the_other_shard_available() {
    let mut world = created(json!({"shards": 1}));
    steps(&mut world, 70);
    world.spec["shards"] = json!(2);
    let has_joined = (0..50)
        .any(|_| step(&mut world).steps.iter().any(|step| matches!(step, Step::Replicate { .. })));
    assert!(has_joined);
    for pod in ["cache-1-0", "cache-1-1"] {
        world.pods.get_mut(pod).unwrap().kube_node = "lost".to_owned();
    }
    world.arbiters.pods.values_mut().take(2).for_each(|pod| pod.kube_node = "lost".to_owned());
    world.scheduler.cordoned.extend((0..world.kube_nodes).map(|n| format!("machine-{n}")));
    world.power_off("lost");
    world.scheduler.not_ready.remove("lost");
    let plan = say(&steps(&mut world, 30));
    assert_eq!(condition(&mut world, "Available"), "True AllSlotsServed", "{plan}");
}

#[test]
fn arbiters_that_cannot_start_hold_back_only_a_spec_that_asks_for_them() {
    let mut world = created(json!({"shards": 1, "arbiters": {"enabled": false}}));
    world.scheduler.cordoned.extend((0..world.kube_nodes).map(|n| format!("machine-{n}")));
    for (arbiters, ready) in [(json!({}), "True"), (json!({"enabled": true}), "False")] {
        world.spec["arbiters"] = arbiters;
        steps(&mut world, 5);
        assert!(condition(&mut world, "Ready").starts_with(ready));
        assert_eq!(condition(&mut world, "QuorumSize"), "False ArbitersBlocked");
        let mut observed = world.observe();
        observed.obstacles.extend(observed.arbiter_obstacle.clone());
        let steps = holdfast::plan::plan(&world.cluster(), &observed).steps;
        let makes_room = |step| matches!(step, Step::DeleteObject { kind: Kind::StatefulSet, .. });
        assert_eq!(steps.into_iter().any(makes_room), ready == "True");
    }
}

#[test]
fn a_lost_arbiter_is_replaced_although_the_spec_is_invalid() {
    let mut world = standalone();
    world.arbiters.pods.pop_first();
    for _ in 0..10 {
        let plan = plan_for_invalid_spec(&world.cluster(), &world.observe());
        plan.steps.iter().for_each(|step| world.carry_out(step).unwrap());
        world.tick();
    }
    assert!(arbiters_vote(&world));
}

#[test]
fn cluster_mode_waits_for_a_pod_whose_volume_may_have_other_databases() {
    let (mut world, kube_node) = without_the_larger_side("cache-0-1");
    world.scheduler.not_ready.remove(&kube_node);
    world.spec["mode"] = json!("Cluster");
    let plan = steps(&mut world, 30);
    assert!(waits_for(&plan, WaitingFor::ModeChange).contains("every pod runs"));
    assert_eq!(world.written_mode(), Some(ClientMode::Standalone));
}

#[test]
fn a_node_in_another_mode_does_not_drain_a_sharded_cluster() {
    let mut world = created(json!({"shards": 3}));
    world.nodes.values_mut().next().unwrap().mode = ClientMode::Transition;
    assert_eq!(plan_of(&mut world).steps, []);
}

#[test]
fn an_update_is_not_over_while_the_last_outdated_arbiter_terminates() {
    let mut world = standalone();
    assert_eq!(condition(&mut world, "Ready"), "True AllViewsAgree");
    let last = world.arbiters.pods.values_mut().next().unwrap();
    (last.revision, last.deleting) = ("outdated".to_owned(), true);
    assert_eq!(condition(&mut world, "Ready"), "False NotConverged");
}
