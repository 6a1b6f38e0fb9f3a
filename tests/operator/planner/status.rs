//! Tests of the status over the course of an operation.

use holdfast::api::{Operation, RedisClusterStatus};
use holdfast::facts::NodeView;
use holdfast::plan::{Step, plan};
use holdfast::report::{Outcome, report};
use serde_json::{Value, json};

use crate::model::World;

/// Every status reported while converging to this spec.
pub(crate) fn statuses(world: &mut World, spec: Value) -> Vec<RedisClusterStatus> {
    world.spec = spec;
    let mut all: Vec<RedisClusterStatus> = Vec::new();
    while all.last().is_none_or(|status| status.phase != "Ready") {
        assert!(all.len() < 200, "{:?}", all.last());
        let (mut object, cluster, observed) = (world.object(), world.cluster(), world.observe());
        object.status = all.last().cloned();
        let plan = plan(&cluster, &observed);
        all.push(report(&object, &cluster, &observed, &plan, &Outcome::default()).status);
        plan.steps.iter().for_each(|step| drop(world.carry_out(step)));
        world.tick();
    }
    all
}

pub(crate) fn at_rest(spec: Value) -> World {
    let mut world = World::new(Value::Null);
    statuses(&mut world, spec);
    world.write();
    world
}

/// Progress must not be that of the current batch, which restarts at 0% every 512 slots.
#[test]
fn progress_is_that_of_the_whole_scale_out_and_never_goes_back() {
    let all = statuses(&mut at_rest(json!({"shards": 2})), json!({"shards": 4}));
    let reported: Vec<Operation> = all.into_iter().filter_map(|status| status.operation).collect();
    let percents: Vec<i32> =
        reported.iter().filter_map(|reported| reported.progress_percent).collect();
    assert!(percents.is_sorted() && percents[0] == 0 && percents.contains(&50), "{percents:?}");
    let half = reported.iter().find(|reported| reported.progress == "50%").unwrap();
    assert_eq!(
        (half.slots_total, half.bytes_total, half.bytes_moved),
        (8192, 8_192_000, 4_096_000)
    );
    assert_eq!((&half.started_at, &*half.eta), (&reported[0].started_at, "10s"));
}

#[test]
fn options_and_users_are_reported_as_in_force_only_when_every_node_has_them() {
    let mut world = at_rest(json!({"shards": 1}));
    world.passwords.insert("a".into(), "1".into());
    let users = json!([{"name": "app", "passwordSecretRefs": [{"name": "a"}]}]);
    let config = json!({"tcp-backlog": 9, "timeout": 9});
    let all =
        statuses(&mut world, json!({"shards": 1, "auth": {"users": users}, "config": config}));
    let (first, last) = (&all[0], all.last().unwrap());
    assert_eq!(first.config.as_ref().unwrap().pending_restart, ["tcp-backlog"]);
    assert!(first.users[0].applied_revision.is_empty());
    assert!(last.config.is_none() && !last.users[0].applied_revision.is_empty());
}

#[test]
fn a_deletion_does_not_wait_for_ever_for_pods_that_never_end() {
    let storage = json!({"size": "1Gi", "retention": {"whenDeleted": "Delete"}});
    let mut world = at_rest(json!({"shards": 1, "storage": storage}));
    world.deleting = true;
    world.sets.clear();
    let (cluster, mut observed) = (world.cluster(), world.observe());
    assert_eq!(plan(&cluster, &observed).steps, []);
    observed.deleting_for_ms = 300_000;
    let steps = plan(&cluster, &observed).steps;
    assert!(matches!(steps[..], [Step::DeleteVolume { .. }, Step::DeleteVolume { .. }]));
    observed.volumes.iter_mut().for_each(|volume| volume.deleting = true);
    let plan = plan(&cluster, &observed);
    let outcome = Outcome { done: plan.steps.clone(), failed: Vec::new() };
    let events = report(&world.object(), &cluster, &observed, &plan, &outcome).events;
    assert_eq!(events.last().unwrap().reason, "DeletionTimedOut");
}

#[test]
fn events_report_a_new_primary_and_name_nodes_by_their_pods() {
    let mut world = at_rest(json!({"shards": 1}));
    let mut object = world.object();
    object.status = statuses(&mut world, json!({"shards": 1})).pop();
    world.annotations.insert("holdfast.dev/failover".into(), "cache-0-1".into());
    let plan = plan(&world.cluster(), &world.observe());
    plan.steps.iter().for_each(|step| world.carry_out(step).unwrap());
    let outcome = Outcome { done: plan.steps.clone(), failed: Vec::new() };
    let events = report(&object, &world.cluster(), &world.observe(), &plan, &outcome).events;
    let notes: Vec<String> = events.into_iter().map(|event| event.note).collect();
    assert_eq!(
        notes,
        ["promoting cache-0-1 to replace cache-0-0", "cache-0-1 is now the primary of shard 0"]
    );
}

#[test]
fn an_update_reports_when_it_will_end() {
    let requested = json!({"shards": 2, "image": {"tag": "2"}});
    let all = statuses(&mut at_rest(json!({"shards": 2})), requested);
    let mut reported = all.into_iter().filter_map(|status| status.operation);
    assert!(reported.any(|reported| reported.kind == "Update"
        && reported.progress == "50%"
        && reported.eta == "10s"));
}

/// A replica that got a certificate from the wrong CA can reach no other node. After the change is
/// reverted, it must not block the update that would fix it.
#[test]
fn an_outdated_replica_that_never_catches_up_is_replaced_and_one_that_has_a_copy_is_not() {
    let mut world = at_rest(json!({"shards": 1}));
    world.spec["image"] = json!({"tag": "2"});
    let steps = plan(&world.cluster(), &world.observe()).steps;
    steps.iter().for_each(|step| world.carry_out(step).unwrap());
    let (cluster, observed) = (world.cluster(), world.observe());
    for (has_copy, waited_ms, goes) in
        [(false, 10_000, true), (false, 9000, false), (true, 60_000, false)]
    {
        let mut observed = observed.clone();
        observed.pods[1].ready = false;
        let NodeView::Answered { state, for_ms } = &mut observed.pods[1].view else { panic!() };
        (state.link_up, state.has_copy, *for_ms) = (false, Some(has_copy), waited_ms);
        state.copy_is_of_this_life = has_copy.then_some(true);
        let steps = plan(&cluster, &observed).steps;
        assert_eq!(steps.iter().any(|step| matches!(step, Step::DeletePod { .. })), goes);
    }
}

#[test]
fn a_limit_that_somebody_else_gave_the_pods_holds_no_maxmemory_back() {
    let mut world = at_rest(json!({"shards": 1, "maxMemory": "200Mi"}));
    world.spec["maxMemory"] = json!("400Mi");
    let mut observed = world.observe();
    observed.pods.iter_mut().for_each(|pod| pod.memory_limit_bytes = Some(1 << 30));
    assert_eq!(
        plan(&world.cluster(), &observed).steps[0].to_string(),
        "apply ConfigMap cache-config"
    );
}
