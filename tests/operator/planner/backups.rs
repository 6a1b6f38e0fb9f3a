//! Tests of what the operator asks of the backup agent, and of what it reports about the answers.

use holdfast::api::{BootstrapStage, Carried};
use holdfast::facts::{Obstacle, ObstacleKind};
use holdfast::plan::{Plan, Step, plan, plan_for_invalid_spec};
use holdfast::report::{Outcome, report};
use holdfast_wire::backup_agent::{Failure, State};
use serde_json::{Value, json};

use crate::model::World;

/// Reconciles this often. Returns the steps, and the events as `REASON: NOTE`.
fn run(world: &mut World, passes: usize) -> (Vec<Step>, Vec<String>) {
    let (mut steps, mut events) = (Vec::new(), Vec::new());
    for _ in 0..passes {
        let (mut object, cluster, observed) = (world.object(), world.cluster(), world.observe());
        object.status = Some(world.agent.status.clone());
        let plan = plan(&cluster, &observed);
        plan.steps.iter().for_each(|step| drop(world.carry_out(step)));
        let outcome = Outcome { done: plan.steps.clone(), failed: Vec::new() };
        let report = report(&object, &cluster, &observed, &plan, &outcome);
        world.carried = Carried::from_status(Some(&report.status));
        world.agent.status = report.status;
        events.extend(report.events.iter().map(|one| format!("{}: {}", one.reason, one.note)));
        steps.extend(outcome.done);
        world.tick();
    }
    (steps, events)
}

fn with(section: &str, value: Value) -> World {
    World::new(json!({"shards": 1, "replicasPerShard": 0, section: value}))
}

fn archiving() -> World {
    let mut world = with("backup", json!({"destination": {"url": "s3://a"}, "continuous": true}));
    run(&mut world, 20);
    world
}

fn state(world: &mut World) -> &mut State {
    &mut world.agent.process.as_mut().unwrap().1
}

/// `STATUS REASON: MESSAGE`.
fn condition(world: &World, kind: &str) -> String {
    let one = world.agent.status.conditions.iter().find(|one| one.type_ == kind).unwrap();
    format!("{} {}: {}", one.status, one.reason, one.message)
}

#[test]
fn a_switchover_to_a_new_replica_waits_a_limited_time_for_the_agent_of_an_archive() {
    let backup = json!({"destination": {"url": "s3://a"}, "continuous": true});
    let mut world = World::new(json!({"shards": 1, "backup": backup}));
    run(&mut world, 100);
    let (mut updated, mut requested) = (world.clone(), world);
    updated.spec["image"] = json!({"tag": "2"});
    requested.spec["replicasPerShard"] = json!(2);
    requested.annotations.insert("holdfast.dev/failover".into(), "cache-0-2".into());
    let delay_ms = |mut world: World, has_agent: bool| {
        let began_ms = world.now_ms;
        for _ in 0..300 {
            let mut observed = world.observe();
            observed.backups.agent.take_if(|_| !has_agent);
            let steps = plan(&world.cluster(), &observed).steps;
            if steps.iter().any(|step| matches!(step, Step::Failover { .. })) {
                return world.now_ms - began_ms;
            }
            steps.iter().for_each(|step| drop(world.carry_out(step)));
            world.tick();
        }
        panic!("no switchover");
    };
    let mut beside_new = requested.clone();
    beside_new.annotations.clear();
    run(&mut beside_new, 10);
    beside_new.annotations.insert("holdfast.dev/failover".into(), "cache-0-1".into());
    assert_eq!(delay_ms(beside_new, false), 0);
    for world in [updated, requested] {
        let (with, without) = (delay_ms(world.clone(), true), delay_ms(world, false));
        assert!(with < 20_000 && (30_000..60_000).contains(&without), "{with} and {without} ms");
    }
}

#[test]
fn a_load_does_not_begin_while_a_secret_cannot_be_written() {
    let mut world = with("bootstrap", json!({"import": {"address": "redis:6379"}}));
    for _ in 0..40 {
        world.objects.retain(|(_, name), _| name != "cache-connection");
        run(&mut world, 1);
    }
    assert_eq!(world.cluster().backups.stage, BootstrapStage::Pending);
    run(&mut world, 2);
    assert_eq!(world.cluster().backups.stage, BootstrapStage::Loading);
}

/// An import that has stopped in the stage `Loading`, because its source has lost data.
fn importing() -> World {
    let mut world = with("bootstrap", json!({"import": {"address": "redis:6379"}}));
    while world.cluster().backups.stage != BootstrapStage::Loading {
        run(&mut world, 1);
    }
    let load = &mut state(&mut world).load;
    load.is_finished = true;
    load.failure = Some(Failure { reason: "SourceLostData".into(), message: "empty".into() });
    world.annotations.insert("holdfast.dev/cutover".into(), "1 force".into());
    world.annotations.insert("holdfast.dev/reimport".into(), "2".into());
    run(&mut world, 3);
    world
}

#[test]
fn a_source_that_lost_data_blocks_until_a_decision_reaches_the_agent() {
    let mut world = importing();
    assert_eq!(condition(&world, "Bootstrapped"), "False SourceLostData: empty");
    assert_eq!(world.agent.status.phase, "Blocked");
    let given = state(&mut world).instructions.clone();
    assert_eq!((given.cutover.unwrap().force, given.recopy), (true, Some("2".into())));
    assert!(world.agent.status.bootstrap.unwrap().reimport.unwrap().succeeded);
}

#[test]
fn an_old_manifest_repeats_neither_a_reimport_nor_a_forced_cutover() {
    let mut world = importing();
    state(&mut world).refused_cutover = Some(("1 force".into(), "not complete".into()));
    run(&mut world, 3);
    assert_eq!(
        world.agent.status.bootstrap.clone().unwrap().cutover.unwrap().message,
        "not complete"
    );
    let manifest = std::mem::take(&mut world.annotations);
    state(&mut world).refused_cutover = None;
    run(&mut world, 3);
    world.annotations = manifest;
    run(&mut world, 3);
    let given = state(&mut world).instructions.clone();
    assert_eq!((given.cutover, given.recopy), (None, None));
    let status = world.agent.status.bootstrap.clone().unwrap();
    for answer in [status.cutover, status.reimport].map(Option::unwrap) {
        assert!(!answer.succeeded && answer.message.contains("made before"), "{answer:?}");
    }
    world.annotations.insert("holdfast.dev/reimport".into(), "3".into());
    run(&mut world, 3);
    assert_eq!(state(&mut world).instructions.recopy, Some("3".into()));
}

#[test]
fn the_obstacle_of_an_agent_that_does_not_start_is_reported() {
    let mut world = archiving();
    let (object, cluster, mut observed) = (world.object(), world.cluster(), world.observe());
    let (about, reason) = ("Pod a".to_owned(), "its Secret is missing".to_owned());
    observed.backups.agent = None;
    observed.backups.obstacle =
        Some(Obstacle { kind: ObstacleKind::ContainerNotRunning, about, reason });
    let plan = plan(&cluster, &observed);
    world.agent.status = report(&object, &cluster, &observed, &plan, &Outcome::default()).status;
    let said = condition(&world, "BackupReady");
    assert!(said.starts_with("False AgentUnavailable: Pod a: its Secret is missing"), "{said}");
}

#[test]
fn a_backup_stays_kept_without_its_annotation_and_is_not_deleted_from_another_store() {
    let mut world = archiving();
    world.annotate_backup("a", "keep", Some("true"));
    run(&mut world, 8);
    world.annotate_backup("a", "keep", None);
    world.annotate_backup("a", "delete-backup", Some("true"));
    let events = run(&mut world, 4).1;
    assert!(matches!(&events[..], [one] if one.starts_with("BackupRequestRefused")), "{events:?}");
    assert!(world.agent.store["a."].is_kept);

    world.spec["backup"]["destination"]["url"] = json!("s3://b");
    world.annotate_backup("a", "keep", Some("false"));
    run(&mut world, 8);
    let refusal = world.agent.objects["a"].status.clone().unwrap().refusal.unwrap();
    assert!(refusal.contains("holdfast backup delete s3://a --cluster cache.shop."), "{refusal}");
    assert!(state(&mut world).instructions.delete.is_empty());
}

#[test]
fn a_backup_that_completed_before_the_store_was_listed_can_be_kept() {
    let mut world = archiving();
    world.annotate_backup("a", "keep", None);
    run(&mut world, 8);
    world.agent.objects.get_mut("a").unwrap().status.as_mut().unwrap().completed_at = None;
    world.annotate_backup("a", "keep", Some("true"));
    run(&mut world, 4);
    assert!(world.agent.store["a."].is_kept);
    assert!(world.agent.objects["a"].status.as_ref().unwrap().completed_at.is_some());
}

#[test]
fn a_hibernation_that_leaves_writes_out_of_the_archive_says_so() {
    for cause in ["none", "behind", "unfinished", "earlier shutdown"] {
        let store = json!({"destination": {"url": "s3://a"}, "continuous": true});
        let spec = json!({"shards": 1, "replicasPerShard": 0, "backup": store});
        let mut world = World::new(spec);
        world.spec["storage"] = json!({"size": "1Gi"});
        world.spec["persistence"] = json!({"mode": "aof"});
        run(&mut world, 20);
        state(&mut world).is_behind = cause == "behind";
        state(&mut world).is_unfinished = cause == "unfinished";
        if cause == "earlier shutdown" {
            state(&mut world).windows = vec![(0, world.now_ms - 900_000)];
        }
        let is_behind = cause != "none";
        world.spec["hibernate"] = json!(true);
        let events = run(&mut world, 60).1;
        assert!(condition(&world, "Hibernated").starts_with("True"));
        let expected = if is_behind { "False ArchiveIncomplete" } else { "False Hibernated" };
        let found = condition(&world, "ContinuousArchiving");
        assert!(found.starts_with(expected), "{found}");
        let warnings = events.iter().filter(|event| event.starts_with("ArchiveIncomplete"));
        assert_eq!(warnings.count(), usize::from(is_behind));
    }
}

#[test]
fn an_idle_archive_does_not_lag_and_a_missing_key_is_reported() {
    let mut world = archiving();
    let now_ms = world.now_ms;
    state(&mut world).windows = vec![(now_ms - 900_000, now_ms - 300_000)];
    run(&mut world, 1);
    assert!(condition(&world, "ContinuousArchiving").starts_with("False ArchiveLagging"));
    state(&mut world).archived_ms = Some(now_ms);
    run(&mut world, 1);
    assert!(condition(&world, "ContinuousArchiving").starts_with("True"));
    // A silent agent's lag grows from there.
    world.agent.process = None;
    run(&mut world, 1);
    assert!(world.agent.status.backup.as_ref().unwrap().archive_lag_seconds.unwrap() <= 2);
    for (activity, reason) in [("keys", "InvalidSettings"), ("upload", "StoreFull")] {
        let failure = Failure { reason: reason.into(), message: "why".into() };
        state(&mut world).failures = [(activity.to_owned(), failure)].into();
        run(&mut world, 1);
        assert_eq!(condition(&world, "BackupReady"), format!("False {reason}: why"));
    }
}

#[test]
fn each_gap_in_the_archive_raises_one_event() {
    let mut world = archiving();
    world.spec["backup"]["retention"] = json!("1h");
    world.now_ms += 86_400_000;
    run(&mut world, 8);
    let now = world.now_ms / 1000;
    let mut gaps = |windows: &[(i64, i64)]| {
        state(&mut world).windows = windows.iter().map(|(a, b)| (a * 1000, b * 1000)).collect();
        run(&mut world, 2).1.iter().filter(|event| event.starts_with("ArchiveGap")).count()
    };
    assert_eq!(gaps(&[(0, 20)]), 0);
    assert_eq!(gaps(&[(0, 20), (30, 40)]), 1);
    assert_eq!(gaps(&[(10, 22), (30, 90)]), 0, "the same gap");
    assert_eq!(gaps(&[(30, 50), (60, 95)]), 1, "a withdrawn period");
    assert_eq!(gaps(&[(60, 99)]), 0, "retention");
    assert_eq!(gaps(&[(200, 201)]), 1, "a new beginning");
    assert_eq!(gaps(&[(200, now)]) + gaps(&[(now - 3600, now)]), 0, "retention");
    assert_eq!(gaps(&[(now - 600, now)]), 1, "the store has lost the oldest times");
    assert_eq!(gaps(&[]), 1, "the store has lost everything");
}

#[test]
fn a_failed_scheduled_backup_is_retried_ever_more_rarely() {
    let mut world = archiving();
    world.agent.is_store_down = true;
    world.spec["backup"]["schedule"] = json!("@yearly");
    let creates = |world: &mut World| {
        let steps = run(world, 6).0;
        steps.iter().filter(|step| step.to_string().starts_with("create RedisBackup")).count()
    };
    assert_eq!(creates(&mut world), 1);
    for seconds in [30, 60, 120, 240, 480, 960, 1920, 3600, 3600] {
        world.now_ms += (seconds - 10) * 1000;
        assert_eq!(creates(&mut world), 0, "{seconds}");
        world.now_ms += 10_000;
        assert_eq!(creates(&mut world), 1, "{seconds}");
    }
    assert_eq!(world.agent.objects.len(), 3);
    (world.agent.is_store_down, world.now_ms) = (false, world.now_ms + 3_600_000);
    assert_eq!((creates(&mut world), world.agent.store.len()), (1, 1));
    world.now_ms += 7_200_000;
    assert_eq!(creates(&mut world), 0);
}

#[test]
fn an_edit_of_a_finished_bootstrap_is_reported_until_it_is_undone() {
    let mut world = with("bootstrap", json!({"recovery": {"source": {"url": "s3://a"}}}));
    run(&mut world, 30);
    let original = world.spec.clone();
    world.spec["bootstrap"]["recovery"]["targetTime"] = json!("2026-05-01T12:30:00Z");
    let events = run(&mut world, 3).1;
    assert!(matches!(&events[..], [one] if one.starts_with("EditIgnored")), "{events:?}");
    assert!(condition(&world, "Bootstrapped").starts_with("True EditIgnored"));
    world.spec = original;
    run(&mut world, 1);
    assert!(condition(&world, "Bootstrapped").starts_with("True Completed"));
}

#[test]
fn the_mandate_to_delete_is_renewed_only_while_edits_reach_the_agent() {
    let mut world = archiving();
    let renews = |plan: Plan| plan.steps.iter().any(|step| step.to_string().contains("instruct"));
    assert!(!renews(plan(&world.cluster(), &world.observe())));
    state(&mut world).needs_mandate = true;
    assert!(renews(plan(&world.cluster(), &world.observe())));
    assert!(!renews(plan_for_invalid_spec(&world.cluster(), &world.observe())));
    world.spec["backup"]["retention"] = json!("90d");
    assert!(!renews(plan(&world.cluster(), &world.observe())));
}
