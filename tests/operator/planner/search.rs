//! Search indexes: the limits of the waits for them, their status, and their memory.

use holdfast::api::RedisClusterStatus;
use holdfast::plan::{Step, WaitingFor, plan};
use holdfast::report::{Outcome, report};
use serde_json::{Value, json};

use crate::model::World;
use crate::script::{plan_of, say};
use crate::status::{at_rest, statuses};

const MINUTE_MS: i64 = 60_000;

/// A cluster whose index is built.
fn indexed(spec: Value) -> World {
    let mut world = at_rest(spec);
    world.create_index();
    (0..8).for_each(|_| world.tick());
    world
}

fn asked_to_switch_over() -> World {
    let mut world = indexed(json!({"shards": 1}));
    world.annotations.insert("holdfast.dev/failover".into(), "cache-0-1".into());
    world
}

fn switches_over(world: &mut World) -> bool {
    plan_of(world).steps.iter().any(|step| matches!(step, Step::Failover { .. }))
}

/// The minutes until the switchover, if the replica has this backfill and backlog in each.
fn minutes_waited(replica: impl Fn(u64) -> (Option<u8>, u64)) -> Option<u64> {
    let mut world = asked_to_switch_over();
    (0..200).find(|minute| {
        let indexes = &mut world.node_in("cache-0-1").unwrap().indexes;
        (indexes.percent, indexes.backlog) = replica(*minute);
        world.now_ms += MINUTE_MS;
        switches_over(&mut world)
    })
}

fn status_after(world: &mut World, standing: &RedisClusterStatus) -> RedisClusterStatus {
    let (mut object, cluster, observed) = (world.object(), world.cluster(), world.observe());
    object.status = Some(standing.clone());
    report(&object, &cluster, &observed, &plan(&cluster, &observed), &Outcome::default()).status
}

fn last_status(world: &mut World) -> RedisClusterStatus {
    statuses(world, world.spec.clone()).pop().unwrap()
}

fn condition(status: &RedisClusterStatus, kind: &str) -> String {
    let found = status.conditions.iter().find(|one| one.type_ == kind).unwrap();
    format!("{}: {}", found.status, found.message)
}

#[test]
fn a_build_is_awaited_for_as_long_as_it_advances() {
    assert_eq!(minutes_waited(|minute| (None, 1_000_000 - minute * 10_000)), Some(100));
    let backfill = |minute| ((minute < 80).then_some(minute as u8 / 4), 0);
    assert_eq!(minutes_waited(backfill), Some(80));
}

#[test]
fn a_build_that_would_never_finish_is_awaited_for_five_minutes() {
    assert_eq!(minutes_waited(|minute| (None, 50_000 + minute * 1000)), Some(5));
    let recreated = |minute| (Some(if minute % 2 == 0 { 80 } else { 10 }), 0);
    assert_eq!(minutes_waited(recreated), Some(5));
}

#[test]
fn a_backfill_that_lacks_memory_is_not_awaited_and_ends_ready() {
    let mut world = indexed(json!({"shards": 1}));
    let standing = last_status(&mut world);
    for pod in ["cache-0-0", "cache-0-1"] {
        let indexes = &mut world.node_in(pod).unwrap().indexes;
        (indexes.percent, indexes.lacks_memory) = (Some(60), true);
    }
    let ready = condition(&status_after(&mut world, &standing), "Ready");
    assert!(ready.starts_with("False") && ready.contains("too little memory"), "{ready}");
    world.annotations.insert("holdfast.dev/failover".into(), "cache-0-1".into());
    assert!(switches_over(&mut world));
}

#[test]
fn a_backlog_like_that_of_the_primary_is_not_awaited() {
    let mut world = asked_to_switch_over();
    world.node_in("cache-0-1").unwrap().indexes.backlog = 9000;
    assert!(!switches_over(&mut world));
    world.node_in("cache-0-0").unwrap().indexes.backlog = 8000;
    assert!(switches_over(&mut world));
}

#[test]
fn a_replica_is_not_replaced_while_the_other_one_builds() {
    let mut world = indexed(json!({"shards": 1, "replicasPerShard": 2}));
    let indexes = &mut world.node_in("cache-0-1").unwrap().indexes;
    (indexes.percent, indexes.is_slow) = (Some(47), true);
    world.spec["image"] = json!({"tag": "2"});
    plan_of(&mut world).steps.iter().for_each(|step| world.carry_out(step).unwrap());
    let expected = "waiting  Update cache-0: the update waits while cache-0-1 is building its \
                    search indexes (40%)\n";
    assert_eq!(say(&plan_of(&mut world)), expected);
}

#[test]
fn a_new_index_shows_in_the_status_and_the_cluster_stays_ready() {
    let mut world = at_rest(json!({"shards": 1}));
    let (before, mut seen) = (last_status(&mut world), Vec::new());
    let mut status = before.clone();
    world.create_index();
    for _ in 0..8 {
        status = status_after(&mut world, &status);
        assert_eq!((&*status.phase, &status.conditions), ("Ready", &before.conditions));
        assert_eq!(status.autoscaling_pause, None);
        seen.extend(status.indexing.first().map(|it| (it.backfill_percent, it.vector_backlog)));
        world.tick();
    }
    let backfill = [(0, 0), (20, 0), (50, 0), (70, 0)];
    assert_eq!(seen, [&backfill[..], &[(100, 60_000), (100, 40_000), (100, 20_000)]].concat());
    assert!(status.indexing.is_empty());
}

#[test]
fn a_restarted_primary_is_not_ready_until_it_can_answer_queries() {
    let spec = json!({"shards": 1, "replicasPerShard": 0, "storage": {"size": "1Gi"}});
    let mut world = indexed(spec);
    let mut status = last_status(&mut world);
    world.kill("cache-0-0", false);
    world.tick();
    for percent in [20, 50, 70] {
        status = status_after(&mut world, &status);
        let expected = format!("False: cache-0-0 is building its search indexes ({percent}%)");
        assert_eq!(condition(&status, "Ready"), expected);
        assert!(condition(&status, "Available").starts_with("True"));
        assert!(condition(&status, "Degraded").starts_with("False"));
        world.tick();
    }
    assert_eq!(status_after(&mut world, &status).phase, "Ready");
}

#[test]
fn a_backlog_that_rises_and_falls_does_not_rewrite_the_status() {
    let mut world = indexed(json!({"shards": 1}));
    let mut status = last_status(&mut world);
    for backlogs in [[0, 2100, 9000, 100], [50_000, 58_000, 41_000, 50_001]] {
        for (at, backlog) in backlogs.into_iter().enumerate() {
            world.node_in("cache-0-1").unwrap().indexes.backlog = backlog;
            let next = status_after(&mut world, &status);
            assert!(at == 0 || next == status, "{backlog}");
            status = next;
        }
    }
    assert_eq!(status.indexing[0].vector_backlog, 50_000);
}

#[test]
fn a_pause_of_autoscaling_lasts_until_the_primaries_have_built_their_graphs() {
    let mut world = indexed(json!({"shards": 1}));
    let mut status = last_status(&mut world);
    status.autoscaling_pause = serde_json::from_value(json!({"cause": "slots"})).unwrap();
    world.node_in("cache-0-0").unwrap().indexes.backlog = 20_000;
    status = status_after(&mut world, &status);
    assert_eq!(status.autoscaling_pause.as_ref().unwrap().cause, "search indexes are being built");
    world.tick();
    assert_eq!(status_after(&mut world, &status).autoscaling_pause, None);
}

#[test]
fn a_scale_in_needs_room_for_the_indexes_and_waits_until_their_size_is_known() {
    let reason = |world: &mut World| {
        world.spec["shards"] = json!(1);
        plan_of(world).waiting_on.first().map(|waiting| waiting.reason)
    };
    // The keys take 16 MB, and the index as much again.
    let spec = |max: &str| json!({"shards": 2, "maxMemory": max});
    assert_ne!(reason(&mut at_rest(spec("24Mi"))), Some(WaitingFor::NoRoom));
    assert_eq!(reason(&mut indexed(spec("24Mi"))), Some(WaitingFor::NoRoom));
    let mut world = at_rest(spec("64Mi"));
    world.create_index();
    assert_eq!(reason(&mut world), Some(WaitingFor::Loading));
    statuses(&mut world, json!({"shards": 1, "maxMemory": "64Mi"}));
}

#[test]
fn slots_take_their_share_of_the_indexes_to_a_target() {
    for policy in ["Slots", "Memory"] {
        let spec = json!({"shards": 3, "maxMemory": "100Mi", "rebalance": {"policy": policy}});
        let mut world = at_rest(spec);
        // Each shard has one large slot. That of the last would fit elsewhere without its index.
        world.key_bytes = Some(|slot| if [0, 6000, 16383].contains(&slot) { 30 << 20 } else { 0 });
        (world.has_index, world.spec["shards"]) = (true, json!(2));
        let plan = plan_of(&mut world);
        let moves = plan.steps.iter().any(|step| matches!(step, Step::MigrateSlots { .. }));
        assert!(!moves && say(&plan).contains("do not fit into"), "{policy}: {}", say(&plan));
    }
}
