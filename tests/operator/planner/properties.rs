//! Properties of every plan, over generated specs and faults.
//!
//! The model records violated invariants (`model/effects.rs`): slots assigned twice, a last copy
//! deleted, a takeover from a live primary, or a shard deleted before it was empty.

use holdfast::plan::{Plan, Step, WaitingFor};
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::model::World;
use crate::script::{plan_of, say, show};
use crate::small_clusters::waits_for;

/// An event between two reconciles.
#[derive(Clone, Debug)]
enum Happening {
    Resize { shards: u16, replicas: u16 },
    Image(u8),
    Restart(usize),
    DeletePod(usize),
    OperatorRestarts,
    Recreated,
    Reconciles(u8),
}

fn happening() -> impl Strategy<Value = Happening> {
    prop_oneof![
        2 => (1..=4_u16, 0..=2_u16)
            .prop_map(|(shards, replicas)| Happening::Resize { shards, replicas }),
        1 => (0..3_u8).prop_map(Happening::Image),
        2 => (0..32_usize).prop_map(Happening::Restart),
        2 => (0..32_usize).prop_map(Happening::DeletePod),
        1 => Just(Happening::OperatorRestarts),
        1 => Just(Happening::Recreated),
        4 => (1..12_u8).prop_map(Happening::Reconciles),
    ]
}

fn set_spec(shards: u16, replicas: u16, image: u8) -> Value {
    json!({
        "shards": shards,
        "replicasPerShard": replicas,
        "storage": {"size": "1Gi"},
        "image": {"tag": format!("v{image}")},
        "update": {"noReplica": "Proceed"},
    })
}

fn carry_out_all(world: &mut World, plan: &Plan) {
    for step in &plan.steps {
        // A stale step fails here, and is planned again.
        let _ = world.carry_out(step);
    }
    world.tick();
}

fn is_done(plan: &Plan) -> bool {
    plan.steps.is_empty() && plan.waiting_on.is_empty()
}

/// Reconciles until there is nothing to do, within a bounded number of reconciles (L1).
fn converge(world: &mut World, reconciles_max: u32) {
    for _ in 0..reconciles_max {
        let plan = plan_of(world);
        if is_done(&plan) {
            return;
        }
        carry_out_all(world, &plan);
        if world.carried.formed {
            world.write();
        }
    }
    let plan = plan_of(world);
    panic!("{}", stuck(world, &plan));
}

fn stuck(world: &mut World, plan: &Plan) -> String {
    format!("not converged\n{}{}", say(plan), show(world))
}

fn happen(world: &mut World, happening: &Happening, image: &mut u8) {
    let nth_pod = |world: &World, n: usize| {
        let names: Vec<String> = world.pods.keys().cloned().collect();
        (!names.is_empty()).then(|| names[n % names.len()].clone())
    };
    match happening {
        Happening::Resize { shards, replicas } => world.spec = set_spec(*shards, *replicas, *image),
        Happening::Image(tag) => {
            *image = *tag;
            world.spec["image"]["tag"] = json!(format!("v{tag}"));
        }
        Happening::Restart(n) => {
            if let Some(name) = nth_pod(world, *n) {
                world.kill(&name, false);
                world.tick();
            }
        }
        Happening::DeletePod(n) => {
            if let Some(name) = nth_pod(world, *n) {
                world.pods.get_mut(&name).unwrap().deleting = true;
                world.tick();
            }
        }
        Happening::OperatorRestarts => world.restart_operator(),
        Happening::Recreated => world.recreate(),
        Happening::Reconciles(count) => {
            for _ in 0..*count {
                let plan = plan_of(world);
                carry_out_all(world, &plan);
            }
        }
    }
}

/// Every slot that was ever written still has its key, at an owner that serves.
fn assert_whole(world: &World) {
    assert!(world.violations.is_empty(), "{:?}", world.violations);
    let cluster = world.cluster();
    let has_arbiters = world.arbiters.has_default
        && world.carried.arbiters_by_default
        && cluster.shards < 3
        && cluster.replicas_per_shard > 0;
    assert_eq!(world.arbiters.pods.len(), if has_arbiters { 3 } else { 0 });
    assert_eq!(world.arbiters.voters.has_primaries(), !has_arbiters);
    let pods = usize::from(cluster.shards) * usize::from(cluster.replicas_per_shard + 1);
    assert_eq!(world.pods.len(), pods);
    assert_eq!(world.slots_with_their_key().len(), 16384);
}

/// The volumes of three shards, and the object of a cluster with four that is about to adopt them.
fn recreated_with_a_new_shard() -> World {
    let mut world = World::new(set_spec(3, 1, 0));
    converge(&mut world, 100);
    world.write();
    world.recreate();
    world.spec = set_spec(4, 0, 0);
    world
}

#[test]
fn the_blank_volumes_of_a_cluster_that_never_formed_do_not_prevent_adoption() {
    let recreated = recreated_with_a_new_shard();
    for reconciles in 1..6 {
        let mut world = recreated.clone();
        happen(&mut world, &Happening::Reconciles(reconciles), &mut 0);
        world.recreate();
        // The operator dies after each adoption.
        for _ in 0..20 {
            let mut plan = plan_of(&mut world);
            let first = plan.steps.iter().position(|step| matches!(step, Step::Adopt { .. }));
            plan.steps.truncate(first.map_or(usize::MAX, |at| at + 1));
            carry_out_all(&mut world, &plan);
        }
        converge(&mut world, 800);
        assert_whole(&world);
    }
}

#[test]
fn a_volume_with_keys_is_not_blank_although_it_has_lost_its_slots() {
    let mut world = recreated_with_a_new_shard();
    while world.node_in("cache-3-0").is_none() {
        happen(&mut world, &Happening::Reconciles(1), &mut 0);
    }
    let keyed = world.node_in("cache-0-0").unwrap().keyed.clone();
    let node = world.node_in("cache-3-0").unwrap();
    (node.is_successor, node.keyed) = (true, keyed);
    world.recreate();
    happen(&mut world, &Happening::Reconciles(20), &mut 0);
    assert!(world.node_in("cache-3-0").unwrap().stays_out);
    assert!(waits_for(&plan_of(&mut world), WaitingFor::ForeignState).contains("another cluster"));
}

/// Few cases by default; `PROPTEST_CASES` asks for more. Each failure found becomes its own
/// scenario, so no seeds are kept.
pub(crate) fn config() -> ProptestConfig {
    let cases = if std::env::var_os("PROPTEST_CASES").is_some() {
        ProptestConfig::default().cases
    } else {
        16
    };
    ProptestConfig { cases, max_shrink_iters: 100, failure_persistence: None, ..Default::default() }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    #[ignore = "slow"]
    fn converges_although_the_operator_restarts_after_every_step(
        shards in 1..=4_u16,
        replicas in 0..=2_u16,
        then_shards in 1..=4_u16,
        then_replicas in 0..=2_u16,
        choices in prop::collection::vec(any::<prop::sample::Index>(), 64),
        has_arbiters: bool,
    ) {
        let mut world = World::new(set_spec(shards, replicas, 0));
        world.arbiters.has_default = has_arbiters;
        for spec in [set_spec(shards, replicas, 0), set_spec(then_shards, then_replicas, 1)] {
            world.spec = spec;
            let mut reconciles = 0;
            loop {
                let plan = plan_of(&mut world);
                if is_done(&plan) {
                    break;
                }
                reconciles += 1;
                prop_assert!(reconciles < 600, "{}", stuck(&mut world, &plan));
                if !plan.steps.is_empty() {
                    let choice = choices[reconciles % choices.len()].index(plan.steps.len());
                    let _ = world.carry_out(&plan.steps[choice]);
                    world.restart_operator();
                }
                world.tick();
            }
            world.write();
        }
        assert_whole(&world);
    }

    #[test]
    fn converges_whatever_happened_and_then_stays_at_rest(
        happenings in prop::collection::vec(happening(), 1..12),
        has_arbiters: bool,
    ) {
        let mut world = World::new(set_spec(3, 1, 0));
        world.arbiters.has_default = has_arbiters;
        converge(&mut world, 100);
        world.write();
        let mut image = 0;
        for happening in &happenings {
            happen(&mut world, happening, &mut image);
        }
        converge(&mut world, 800);
        assert_whole(&world);
        for _ in 0..5 {
            world.tick();
            let plan = plan_of(&mut world);
            prop_assert!(is_done(&plan), "{:?} {:?}", plan.steps, plan.waiting_on);
        }
    }

    #[test]
    fn the_same_facts_give_the_same_plan(happenings in prop::collection::vec(happening(), 1..8)) {
        let mut world = World::new(set_spec(2, 1, 0));
        let mut image = 0;
        for happening in &happenings {
            happen(&mut world, happening, &mut image);
            let observed = world.observe();
            let cluster = world.cluster();
            let (one, two) = (
                holdfast::plan::plan(&cluster, &observed),
                holdfast::plan::plan(&cluster, &observed.clone()),
            );
            prop_assert_eq!(format!("{one:?}"), format!("{two:?}"));
        }
    }

    #[test]
    fn nothing_is_destroyed_on_the_strength_of_silence(
        happenings in prop::collection::vec(happening(), 0..6),
        silent in 0..32_usize,
        shards in 1..=4_u16,
        replicas in 0..=2_u16,
    ) {
        let mut world = World::new(set_spec(3, 1, 0));
        converge(&mut world, 100);
        world.write();
        let mut image = 0;
        for happening in &happenings {
            happen(&mut world, happening, &mut image);
        }
        let names: Vec<String> = world.pods.keys().cloned().collect();
        prop_assume!(!names.is_empty());
        let name = names[silent % names.len()].clone();
        let pod = world.pods.get_mut(&name).unwrap();
        pod.silenced = true;
        let (uid, shard) = (pod.uid.clone(), pod.shard);
        world.spec = set_spec(shards, replicas, image);
        for _ in 0..60 {
            let is_there = world.pods.get(&name).is_some_and(|pod| pod.uid == uid);
            let plan = plan_of(&mut world);
            if is_there {
                for step in &plan.steps {
                    prop_assert!(!destroys(step, &name, shard), "{step} while {name} is silent");
                }
            }
            carry_out_all(&mut world, &plan);
        }
        if let Some(pod) = world.pods.get_mut(&name) {
            pod.silenced = false;
        }
        converge(&mut world, 800);
        assert_whole(&world);
    }
}

/// Whether the step could destroy the data or identity of the silent pod's node.
fn destroys(step: &Step, name: &str, shard: u16) -> bool {
    match step {
        Step::Forget { .. } => true,
        Step::DeletePod { name: pod, .. } => pod == name,
        Step::DeleteStatefulSet { name: set, .. } => *set == format!("cache-{shard}"),
        Step::DeleteVolume { name: volume, .. } => *volume == format!("data-{name}"),
        _ => false,
    }
}
