//! Edits of `spec.storage` and `spec.persistence.mode`, with a check after every reconcile.

use holdfast::api::{ANNOTATION_APPROVED, StorageStatus};
use holdfast::plan::{Plan, Step, WaitingFor};
use holdfast::report::{Outcome, report};
use holdfast::resources::Kind;
use holdfast_wire::slot::SLOTS;
use serde_json::{Value, json};

use crate::model::World;
use crate::script::{plan_of, say};

fn durable(storage: Value) -> Value {
    json!({"shards": 2, "storage": storage, "persistence": {"mode": "aof"}})
}

pub(crate) fn with_keys(spec: Value) -> World {
    let mut world = World::new(spec);
    converge(&mut world);
    world.write();
    world
}

pub(crate) fn step(world: &mut World) -> Plan {
    let plan = plan_of(world);
    plan.steps.iter().for_each(|step| drop(world.carry_out(step)));
    world.tick();
    assert_eq!(world.violations, [""; 0], "{}", say(&plan));
    plan
}

/// Reconciles until nothing is left to do or to wait for, or for a minute. Returns the last plan.
pub(crate) fn run(world: &mut World, check: impl Fn(&World)) -> Plan {
    for _ in 0..120 {
        if step(world) == Plan::default() {
            break;
        }
        check(world);
    }
    plan_of(world)
}

pub(crate) fn converge(world: &mut World) {
    assert_eq!(say(&run(world, |_| {})), say(&Plan::default()));
}

fn in_service(world: &World) -> usize {
    world.nodes.values().filter(|node| node.alive && !node.keyed.is_empty()).count()
}

/// Runs with at most one node out of service, and returns the last plan.
fn roll(world: &mut World) -> Plan {
    let pods = world.pods.len();
    let plan = run(world, |world| assert!(in_service(world) + 1 >= pods));
    assert_eq!(world.slots_with_their_key().len(), SLOTS);
    plan
}

pub(crate) fn waits_for(plan: &Plan, reason: WaitingFor, text: &str) -> bool {
    let mut waits = plan.waiting_on.iter();
    plan.steps.is_empty() && waits.any(|wait| wait.reason == reason && wait.message.contains(text))
}

/// Each pod's claim is as described, and the change has left nothing behind.
fn assert_claims(world: &mut World, size: &str, class: &str) {
    assert_eq!(say(&plan_of(world)), say(&Plan::default()));
    assert_eq!(world.slots_with_their_key().len(), SLOTS);
    for (name, pod) in &world.pods {
        let claim = format!("data-{name}");
        assert!(!pod.has_empty_dir(), "{name}");
        assert_eq!((&*world.volume_sizes[&claim], &*world.claims.classes[&claim]), (size, class));
    }
}

pub(crate) fn uids(world: &World) -> Vec<String> {
    let claims = world.volumes.values().map(|(uid, _)| uid.clone());
    claims.chain(world.pods.values().map(|pod| pod.uid.clone())).collect()
}

#[test]
fn storage_is_added_moved_and_shrunk_one_pod_at_a_time() {
    let update = json!({"maxParallelShards": 2});
    let mut world = with_keys(json!({"shards": 2, "replicasPerShard": 2, "update": update}));
    world.spec["persistence"] = json!({"mode": "aof"});
    for (size, class) in [("2Gi", "a"), ("2Gi", "b"), ("4Gi", "b"), ("2Gi", "b"), ("8Gi", "a")] {
        world.spec["storage"] = json!({"size": size, "storageClassName": class});
        roll(&mut world);
        assert_claims(&mut world, size, class);
        assert!(!world.has_finalizer && !world.carried.storage.replacing);
    }
}

#[test]
fn a_class_that_does_not_exist_costs_one_replica_until_it_is_reverted() {
    let named = durable(json!({"size": "1Gi", "storageClassName": "a"}));
    for before in [named, durable(json!({"size": "1Gi"})), json!({"shards": 2})] {
        let mut world = with_keys(before.clone());
        let untouched = uids(&world);
        world.spec = durable(json!({"size": "1Gi", "storageClassName": "missing"}));
        assert!(waits_for(&roll(&mut world), WaitingFor::PodRunning, "not scheduled"));
        world.spec = before;
        assert_eq!(say(&roll(&mut world)), say(&Plan::default()));
        let replaced = uids(&world).into_iter().filter(|uid| !untouched.contains(uid));
        assert_eq!(replaced.count(), if world.has_storage() { 2 } else { 1 }, "a pod, its claim");
    }
}

#[test]
fn a_new_cluster_with_a_mistyped_class_forms_once_it_is_corrected() {
    let mut world = World::new(durable(json!({"size": "1Gi", "storageClassName": "missing"})));
    run(&mut world, |_| {});
    world.spec["storage"]["storageClassName"] = json!("a");
    converge(&mut world);
    world.write();
    assert_claims(&mut world, "1Gi", "a");
}

#[test]
fn a_shard_without_a_replica_is_blocked_until_it_has_one() {
    let stored = json!({"storage": {"size": "2Gi"}});
    for (mut spec, mode) in [(json!({}), "none"), (stored.clone(), "none"), (stored, "aof")] {
        spec["shards"] = json!(1);
        spec["replicasPerShard"] = json!(0);
        spec["update"] = json!({"noReplica": "Proceed"});
        spec["persistence"] = json!({"mode": "none"});
        let mut world = with_keys(spec);
        let (before, size) = (uids(&world), if mode == "aof" { "2Gi" } else { "1Gi" });
        world.spec["storage"] = json!({"size": size});
        world.spec["persistence"] = json!({"mode": mode});
        assert!(waits_for(&roll(&mut world), WaitingFor::NoReplica, "replicasPerShard to 1"));
        assert_eq!(uids(&world), before);
        world.spec["replicasPerShard"] = json!(1);
        converge(&mut world);
        assert_claims(&mut world, size, "default");
    }
}

#[test]
fn a_size_that_the_data_does_not_fit_in_is_held_back() {
    for before in [durable(json!({"size": "1Gi"})), json!({"shards": 2})] {
        let mut world = with_keys(before);
        let sets =
            |world: &World| world.sets.values().map(|set| set.uid.clone()).collect::<Vec<_>>();
        let untouched = (uids(&world), sets(&world));
        world.spec = durable(json!({"size": "10Mi"}));
        assert!(waits_for(&roll(&mut world), WaitingFor::VolumeTooSmall, "spec.storage.size"));
        assert_eq!((uids(&world), sets(&world)), untouched);
        world.spec = durable(json!({"size": "20Mi"}));
        roll(&mut world);
        assert_claims(&mut world, "20Mi", "default");
    }
}

#[test]
fn a_supervised_change_needs_an_approval_of_its_own() {
    let target = |world: &mut World| {
        let (observed, plan) = (world.observe(), plan_of(world));
        let report =
            report(&world.object(), &world.cluster(), &observed, &plan, &Outcome::default());
        report.status.target_revision
    };
    let mut world = with_keys(durable(json!({"size": "2Gi"})));
    world.spec["update"] = json!({"primary": "Supervised"});
    for size in ["1Gi", "512Mi"] {
        let approved_earlier = target(&mut world);
        world.annotations.entry(ANNOTATION_APPROVED.into()).or_insert(approved_earlier);
        world.spec["storage"]["size"] = json!(size);
        let plan = roll(&mut world);
        let approval = target(&mut world);
        assert!(waits_for(&plan, WaitingFor::Approval, &approval), "{}", say(&plan));
        world.annotations.insert(ANNOTATION_APPROVED.into(), approval);
        roll(&mut world);
        assert_claims(&mut world, size, "default");
    }
}

#[test]
fn claims_that_differ_without_an_edit_stay_after_an_upgrade() {
    let mut world = with_keys(durable(json!({"size": "1Gi", "storageClassName": "a"})));
    world.volume_sizes.insert("data-cache-0-1".into(), "5Gi".into());
    world.claims.classes.insert("data-cache-1-1".into(), "b".into());
    world.carried.storage = StorageStatus::default();
    let before = uids(&world);
    assert!(matches!(step(&mut world).steps[..], [Step::Record(_)]));
    assert_eq!((step(&mut world), uids(&world)), (Plan::default(), before));
}

#[test]
fn a_webhook_that_changes_every_claim_causes_one_replacement() {
    let mut world = with_keys(durable(json!({"size": "1Gi"})));
    world.claims.forced_class = Some("forced".into());
    world.spec["storage"]["storageClassName"] = json!("a");
    roll(&mut world);
    assert_claims(&mut world, "1Gi", "forced");
}

#[test]
fn a_pod_that_is_created_while_its_claim_terminates_is_deleted_again() {
    let mut world = with_keys(durable(json!({"size": "2Gi"})));
    world.claims.has_stale_controller = true;
    world.spec["storage"]["size"] = json!("1Gi");
    roll(&mut world);
    assert_claims(&mut world, "1Gi", "default");
}

#[test]
fn a_replica_that_is_promoted_after_its_claim_was_deleted_switches_over_first() {
    let mut world = with_keys(durable(json!({"size": "2Gi"})));
    world.spec["storage"]["size"] = json!("1Gi");
    while world.claims.terminating.is_empty() {
        step(&mut world);
    }
    world.kill("cache-0-0", true);
    run(&mut world, |_| {});
    assert!(world.node_in("cache-0-1").is_some_and(|node| node.alive && node.primary.is_none()));
    world.pods.get_mut("cache-0-0").unwrap().broken = false;
    converge(&mut world);
    assert_claims(&mut world, "1Gi", "default");
}

#[test]
fn retained_claims_stay_until_a_pod_uses_them_again() {
    let mut world =
        with_keys(durable(json!({"size": "2Gi", "retention": {"whenScaled": "Retain"}})));
    world.spec["shards"] = json!(1);
    converge(&mut world);
    world.spec["storage"]["size"] = json!("1Gi");
    converge(&mut world);
    assert_eq!(world.volume_sizes["data-cache-1-0"], "2Gi");
    assert!(world.volumes.contains_key("data-cache-1-0"));
    world.spec["shards"] = json!(2);
    run(&mut world, |_| {});
    converge(&mut world);
    assert_claims(&mut world, "1Gi", "default");
}

#[test]
fn pods_without_a_stateful_set_are_neither_dropped_nor_leaked() {
    let mut orphaned = with_keys(durable(json!({"size": "2Gi"})));
    orphaned.annotations.insert("holdfast.dev/failover".into(), "cache-0-1".into());
    orphaned.spec["rebalance"] = json!({"policy": "Manual"});
    orphaned.spec["shards"] = json!(3);
    run(&mut orphaned, |_| {});
    orphaned.spec["storage"]["size"] = json!("1Gi");
    while !orphaned.sets.is_empty() {
        step(&mut orphaned);
    }
    let mut world = orphaned.clone();
    (world.spec["shards"], world.spec["replicasPerShard"]) = (json!(2), json!(0));
    step(&mut world);
    assert_eq!(world.sets["cache-0"].replicas, 2, "its primary is the second pod");
    run(&mut world, |_| {});
    assert_eq!(world.pods.keys().collect::<Vec<_>>(), ["cache-0-0", "cache-1-0"]);
    assert_eq!(world.slots_with_their_key().len(), SLOTS);

    orphaned.deleting = true;
    converge(&mut orphaned);
    assert!(orphaned.pods.is_empty() && !orphaned.has_finalizer);
}

/// The mode in which a pod's node runs: its arguments override the shared file.
fn mode_of(world: &World, pod: &str) -> &'static str {
    let file = &world.objects[&(Kind::ConfigMap, "cache-config".into())]["data"]["holdfast.conf"];
    let args = world.pods[pod].template["spec"]["containers"][0]["args"].as_array().unwrap();
    let args: Vec<&str> = args.iter().filter_map(Value::as_str).collect();
    let text = if args.contains(&"--save") { &args.join(" ") } else { file.as_str().unwrap() };
    match (text.contains("appendonly yes"), text.contains("save 3600")) {
        (true, _) => "aof",
        (false, true) => "snapshot",
        (false, false) => "none",
    }
}

#[test]
fn a_pod_keeps_its_persistence_mode_until_it_is_replaced() {
    let mut world = with_keys(json!({"shards": 3, "storage": {"size": "1Gi"}}));
    let mut modes = std::collections::BTreeMap::new();
    // Some changes are overtaken by the next one.
    for (mode, steps) in [("aof", 80), ("snapshot", 9), ("aof", 4), ("none", 9), ("snapshot", 80)] {
        world.spec["persistence"] = json!({"mode": mode});
        for _ in 0..steps {
            for (name, pod) in &world.pods {
                let now = mode_of(&world, name);
                assert_eq!(*modes.entry(pod.uid.clone()).or_insert(now), now, "{name} to {mode}");
            }
            step(&mut world);
        }
    }
    assert_claims(&mut world, "1Gi", "default");
    assert!(world.pods.keys().all(|pod| mode_of(&world, pod) == "snapshot"));
    assert!(world.sets.values().all(|set| !set.template.to_string().contains("--save")));
}

fn with_snapshots() -> World {
    with_keys(json!({"shards": 3, "storage": {"size": "2Gi"}, "persistence": {"mode": "snapshot"}}))
}

#[test]
fn the_last_snapshot_stays_until_the_new_primary_has_saved_one() {
    let mut world = with_snapshots();
    let (old, claim) = (world.nodes.clone(), world.volumes["data-cache-0-0"].clone());
    world.spec["storage"]["size"] = json!("1Gi");
    for _ in 0..60 {
        let new = world.nodes.iter_mut().filter(|(id, _)| !old.contains_key(id));
        new.for_each(|(_, node)| node.owes_snapshot = true);
        step(&mut world);
    }
    assert!(waits_for(&plan_of(&mut world), WaitingFor::Update, "has written the data"));
    assert!(world.volumes["data-cache-0-0"] == claim && world.claims.terminating.is_empty());
    world.nodes.values_mut().for_each(|node| node.owes_snapshot = false);
    roll(&mut world);
    assert_claims(&mut world, "1Gi", "default");
}

#[test]
fn a_crashing_primary_on_a_deleted_claim_is_reported_and_keeps_its_pod() {
    let mut world = with_keys(durable(json!({"size": "2Gi"})));
    world.spec["storage"]["size"] = json!("1Gi");
    world.spec["image"] = json!({"tag": "2"});
    while world.claims.terminating.is_empty() {
        step(&mut world);
    }
    world.kill("cache-0-0", true);
    run(&mut world, |_| {});
    let (observed, plan) = (world.observe(), plan_of(&mut world));
    let report = report(&world.object(), &world.cluster(), &observed, &plan, &Outcome::default());
    assert!(report.status.conditions.iter().any(|one| one.reason == "ClaimTerminating"));
    world.kill("cache-0-1", true);
    world.pods.get_mut("cache-0-1").unwrap().container.waiting_reason = "CrashLoopBackOff".into();
    assert!(!say(&plan_of(&mut world)).contains("delete pod cache-0-1"));
}

#[test]
fn hibernation_keeps_the_claims_and_the_order_of_waking() {
    let mut world = with_keys(durable(json!({"size": "2Gi"})));
    world.spec["hibernate"] = json!(true);
    world.sets.get_mut("cache-1").unwrap().state.deletes_claims = true;
    assert!(waits_for(&roll(&mut world), WaitingFor::UnsafeStop, "whenScaled"));
    world.sets.get_mut("cache-1").unwrap().state.deletes_claims = false;
    converge(&mut world);
    (world.spec["hibernate"], world.spec["storage"]["size"]) = (json!(false), json!("1Gi"));
    step(&mut world);
    world.kill("cache-0-0", true);
    world.pods.get_mut("cache-0-0").unwrap().container.waiting_reason = "ErrImagePull".into();
    run(&mut world, |world| assert!(!world.pods.contains_key("cache-0-1")));
    world.pods.get_mut("cache-0-0").unwrap().broken = false;
    converge(&mut world);
    assert_claims(&mut world, "1Gi", "default");
}

#[test]
fn a_volume_is_corrected_while_the_primary_has_none_yet() {
    let mut world = with_keys(json!({"shards": 1, "update": {"primary": "Supervised"}}));
    world.spec["persistence"] = json!({"mode": "aof"});
    for class in ["a", "b"] {
        world.spec["storage"] = json!({"size": "1Gi", "storageClassName": class});
        assert!(waits_for(&roll(&mut world), WaitingFor::Approval, "approve"), "{class}");
    }
    world.spec["update"] = json!({});
    roll(&mut world);
    assert_claims(&mut world, "1Gi", "b");
}
