//! After any manual change to a slot, and any fault meanwhile, the slot's owner ends up with its
//! key.

use holdfast::facts::IrregularSlots;
use holdfast::plan::Step;
use holdfast_wire::slot::{SLOTS, Slot};
use serde_json::json;

use crate::is_all_asked_for;
use crate::model::World;
use crate::random::Dice;
use crate::script::{plan_of, say};

/// A reshard of slot 16000 as redis-cli does it. A scale-in would remove the slot's shard.
const RESHARD: [&str; 7] = [
    "cache-1-0 importing 16000 cache-2-0",
    "cache-2-0 migrating 16000 cache-1-0",
    "cache-2-0 copy 16000 cache-1-0",
    "cache-2-0 migrate 16000 cache-1-0",
    "cache-1-0 node 16000 cache-1-0",
    "cache-2-0 node 16000 cache-1-0",
    "cache-0-0 node 16000 cache-1-0",
];

/// Other manual commands, including ones for a slot that moves into that shard.
const OTHERS: [&str; 12] = [
    "cache-1-0 stable 16000",
    "cache-2-0 stable 16000",
    "cache-2-0 delslots 16000",
    "cache-0-0 delslots 16000",
    "cache-0-0 addslots 16000",
    "cache-0-0 bumpepoch 16000",
    "cache-0-0 node 16000 cache-0-0",
    "cache-0-0 importing 16000 cache-2-0",
    "cache-2-0 copy 16000 cache-0-0",
    "cache-2-0 importing 7 cache-0-0",
    "cache-0-0 migrate 7 cache-2-0",
    "cache-2-0 stable 7",
];

const DISTURBANCES: [fn(&mut World); 6] = [
    |_| (),
    |world| world.kill("cache-1-0", false),
    |world| world.kill("cache-2-0", false),
    |world| world.pods.get_mut("cache-1-0").unwrap().deleting = true,
    |world| world.spec["shards"] = json!(2),
    World::restart_operator,
];

/// Runs one reconcile. Returns true if the cluster has converged.
fn pass(world: &mut World) -> bool {
    let plan = plan_of(world);
    for step in &plan.steps {
        let _ = world.carry_out(step);
    }
    world.tick();
    plan.steps.is_empty() && plan.waiting_on.is_empty()
}

fn filled() -> World {
    let mut world = World::new(json!({
        "shards": 3, "storage": {"size": "1Gi"}, "persistence": {"mode": "aof"},
        // The policy under which a wrong verdict would cost keys.
        "dataLossPolicy": "ReassignEmpty",
    }));
    while !pass(&mut world) {}
    world.write();
    world
}

fn assert_repaired(mut world: World, story: &str) {
    let mut quiet = 0;
    for _ in 0..300 {
        quiet = if pass(&mut world) { quiet + 1 } else { 0 };
        // Differing views are left alone for five seconds.
        if quiet > 12 {
            assert_eq!(world.violations, [""; 0], "{story}");
            assert_eq!(world.slots_with_their_key().len(), SLOTS, "{story}");
            assert_eq!(world.observe().irregular_slots, IrregularSlots::default(), "{story}");
            return;
        }
    }
    panic!("{story} is not repaired:\n{}", say(&plan_of(&mut world)));
}

#[test]
fn a_reshard_may_stop_after_any_command() {
    let mut world = filled();
    for command in RESHARD {
        world.by_hand(command).unwrap();
        assert_repaired(world.clone(), command);
    }
}

/// The target of a migration died with an unannounced claim, and returned after its failover.
#[test]
fn a_replaced_primary_that_kept_an_imported_slot_becomes_a_replica() {
    for (from, slot) in [("cache-0-0", Slot(7)), ("cache-2-0", Slot(16000))] {
        for policy in ["Slots", "Manual", "Memory"] {
            let mut world = filled();
            world.spec["rebalance"] = json!({"policy": policy});
            let [source, second] = [from, "cache-0-1"].map(|pod| world.pods[pod].node.unwrap());
            let node = world.nodes.get_mut(&source).unwrap();
            node.slots.remove(slot);
            node.keyed.remove(slot);
            let node = world.nodes.get_mut(&second).unwrap();
            node.slots.insert(slot);
            (node.primary, node.keyed, node.config_epoch) = (None, node.slots.clone(), 100);
            assert_repaired(world, &format!("a slot of {from} under {policy}"));
        }
    }
}

/// It may have keys that a manual reshard left behind, and counts none until it has loaded them.
#[test]
fn a_shard_is_not_removed_while_one_of_its_nodes_loads() {
    let mut world = filled();
    world.spec["shards"] = json!(2);
    let removes = |world: &mut World| {
        plan_of(world).steps.iter().any(|step| matches!(step, Step::DeleteStatefulSet { .. }))
    };
    while !removes(&mut world) {
        assert!(!pass(&mut world));
    }
    world.pretend_boot("cache-2-0", Some("loading"));
    assert!(!removes(&mut world));
}

#[test]
#[ignore = "slow"]
fn any_commands_in_any_order_are_repaired_whatever_happens_meanwhile() {
    let start = filled();
    for seed in 1..=if is_all_asked_for() { 1000 } else { 20 } {
        let (mut world, mut dice, mut story) = (start.clone(), Dice(seed), Vec::new());
        let mut commands = RESHARD[..dice.roll(5)].to_vec();
        let all = [&RESHARD[..], &OTHERS[..]].concat();
        commands.extend((0..=dice.roll(6)).map(|_| *dice.one_of(&all)));
        let (disturbance, at) = (dice.roll(DISTURBANCES.len()), dice.roll(commands.len() + 1));
        for (number, command) in commands.iter().enumerate() {
            if number == at {
                DISTURBANCES[disturbance](&mut world);
            }
            if world.by_hand(command).is_ok() {
                story.push(command);
            }
            if dice.roll(2) == 0 {
                pass(&mut world);
            }
        }
        if at == commands.len() {
            // In the middle of the repair.
            (0..38 + dice.roll(8)).for_each(|_| _ = pass(&mut world));
            DISTURBANCES[disturbance](&mut world);
        }
        assert_repaired(
            world,
            &format!("seed {seed}: {story:?}, disturbance {disturbance} at {at}"),
        );
    }
}

#[test]
fn an_update_does_not_fail_over_the_source_of_an_open_slot_while_its_repair_is_blocked() {
    let mut world = filled();
    RESHARD[..3].iter().for_each(|command| world.by_hand(command).unwrap());
    let source = world.pods["cache-2-0"].node.unwrap();
    world.move_error = "OOM";
    world.spec["image"] = json!({"tag": "2"});
    (0..150).for_each(|_| _ = pass(&mut world));
    assert_eq!(world.nodes[&source].primary, None);
    let plan = say(&plan_of(&mut world));
    assert!(plan.contains("cache-2-0 will switch over when its open slots are repaired"), "{plan}");
    world.move_error = "";
    assert_repaired(world, "the repair succeeds at last");
}
