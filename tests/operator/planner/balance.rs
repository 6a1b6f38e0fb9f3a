//! Tests of `rebalance.policy: Memory`, and of the room that a scale-in needs.

use holdfast::facts::NodeView;
use holdfast::plan::{Plan, Step, WaitingFor, plan};
use holdfast_wire::slot::SLOTS;
use serde_json::{Value, json};

use crate::model::World;
use crate::script::{plan_of, say};
use crate::status::{at_rest, statuses};

const MIB: u64 = 1 << 20;

fn cluster(shards: u16, key_bytes: fn(u16) -> u64) -> World {
    let mut world = at_rest(json!({"shards": shards, "replicasPerShard": 0}));
    world.key_bytes = Some(key_bytes);
    world
}

fn by_memory(shards: u16) -> Value {
    json!({"shards": shards, "replicasPerShard": 0, "rebalance": {"policy": "Memory"}})
}

/// Reconciles until the plan is empty or blocked. Returns it, and the bytes that were moved. No
/// shard may ever grow beyond `bytes_max`.
fn run(world: &mut World, spec: Value, bytes_max: u64) -> (Plan, u64) {
    world.spec = spec;
    let mut moved = 0;
    for _ in 0..200 {
        assert!(world.shard_bytes().iter().all(|bytes| *bytes <= bytes_max), "overfilled");
        let plan = plan_of(world);
        let waits = |reason| plan.waiting_on.iter().any(|waiting| waiting.reason == reason);
        let is_blocked = waits(WaitingFor::NoRoom) && !waits(WaitingFor::Migration);
        if plan.steps.is_empty() && (plan.waiting_on.is_empty() || is_blocked) {
            assert_eq!(world.slots_with_their_key().len(), SLOTS);
            assert_eq!(world.violations, [""; 0]);
            return (plan, moved);
        }
        for step in &plan.steps {
            if let Step::MigrateSlots { slots, .. } = step {
                moved += world.bytes_of(slots);
            }
            world.carry_out(step).unwrap();
        }
        world.tick();
    }
    panic!("it does not converge: {}", say(&plan_of(world)));
}

fn converge(world: &mut World, spec: Value) -> u64 {
    let (plan, moved) = run(world, spec, u64::MAX);
    assert_eq!(plan, Plan::default());
    moved
}

#[test]
fn skewed_data_is_evened_out_with_few_moves_and_stays_so_when_scaled() {
    let mut world = cluster(3, |slot| if slot < 1000 { 300_000 } else { 1000 });
    let before = world.shard_bytes();
    let surplus = before[2] - before.iter().sum::<u64>() / 3;
    let moved = converge(&mut world, by_memory(3));
    assert!(world.is_balanced_within(4) && moved < surplus * 11 / 10, "{moved} of {surplus}");
    for shards in [5, 2] {
        converge(&mut world, by_memory(shards));
        assert!(world.is_balanced_within(5), "{:?}", world.shard_bytes());
        assert_eq!(world.shard_bytes().len(), usize::from(shards));
    }
}

#[test]
fn slots_that_are_larger_than_a_share_are_separated_and_then_left_alone() {
    let mut world = cluster(4, |slot| if slot < 2 { 100 * MIB } else { 1000 });
    let moved = converge(&mut world, by_memory(4));
    let bytes = world.shard_bytes();
    assert!(
        bytes[2] >= 100 * MIB && bytes[3] < 103 * MIB && moved < 125 * MIB,
        "{bytes:?} {moved}"
    );
    assert!(bytes[0] * 100 > bytes[1] * 95, "{bytes:?}");
}

#[test]
fn a_difference_within_the_tolerance_moves_slots_only_on_request() {
    let mut world = cluster(2, |slot| if slot < 8192 { 108_000 } else { 100_000 });
    assert_eq!(converge(&mut world, by_memory(2)), 0);
    world.annotations.insert("holdfast.dev/rebalance".into(), "now".into());
    assert!(converge(&mut world, by_memory(2)) > 0);
    assert!(world.is_balanced_within(3) && world.annotations.is_empty());
    // The same skew again, and then its reverse, as from a workload that comes and goes.
    (0..30).for_each(|_| world.tick());
    world.key_bytes = Some(|_| 100_000);
    assert_eq!(converge(&mut world, by_memory(2)), 0);
}

#[test]
fn an_empty_cluster_is_balanced_by_slots() {
    let mut world = cluster(2, |_| 0);
    converge(&mut world, by_memory(3));
    let counts = world.nodes.values().map(|node| node.slots.len());
    assert!(counts.clone().all(|count| count.abs_diff(SLOTS / 3) < 150), "{:?}", counts.max());
}

#[test]
fn a_scale_in_overfills_no_shard() {
    // 90, 10 and 80 MB fit into two shards of 100 MiB, but not with equal numbers of slots.
    let skew = |slot| [16_500, 1800, 14_600][usize::from(slot / 5462)];
    let limited = |mut spec: Value| {
        spec["maxMemory"] = json!("100Mi");
        spec
    };
    let mut world = cluster(3, skew);
    let (plan, _) =
        run(&mut world, limited(json!({"shards": 2, "replicasPerShard": 0})), 102 * MIB);
    assert!(say(&plan).contains("set spec.rebalance.policy to Memory"), "{}", say(&plan));
    let mut world = cluster(3, skew);
    assert_eq!(run(&mut world, limited(by_memory(2)), 100 * MIB).0, Plan::default());

    let mut world = cluster(3, |slot| if slot == 16_000 { 70 * MIB } else { 7000 });
    world.spec["maxMemory"] = json!("105Mi");
    let mut spec = by_memory(2);
    spec["maxMemory"] = json!("105Mi");
    let (plan, moved) = run(&mut world, spec, u64::MAX);
    assert!(moved == 0 && say(&plan).contains("slots 16000-16000 do not fit"), "{}", say(&plan));
}

#[test]
fn nothing_moves_on_outdated_sizes() {
    let mut world = cluster(2, |slot| if slot < 8192 { 9000 } else { 1000 });
    world.spec = by_memory(2);
    let (cluster, mut observed) = (world.cluster(), world.observe());
    assert!(!plan(&cluster, &observed).steps.is_empty());
    let NodeView::Answered { state, .. } = &mut observed.pods[1].view else { panic!() };
    state.slot_sizes.ranges.pop();
    let plan = plan(&cluster, &observed);
    assert!(plan.steps.is_empty() && say(&plan).contains("measuring"), "{}", say(&plan));
}

#[test]
fn progress_counts_bytes() {
    let mut world = cluster(2, |slot| if slot < 8192 { 9000 } else { 1000 });
    let all = statuses(&mut world, by_memory(2));
    assert!(all[..all.len() - 1].iter().all(|status| status.phase == "Scaling"));
    let operations: Vec<_> = all.into_iter().filter_map(|status| status.operation).collect();
    let percents: Vec<i32> = operations.iter().filter_map(|one| one.progress_percent).collect();
    assert!(
        percents.is_sorted() && percents[0] == 0 && percents.last() > Some(&80),
        "{percents:?}"
    );
    assert_eq!(operations[0].bytes_total, 8192 * 4000);
}
