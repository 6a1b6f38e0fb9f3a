//! A change of `spec.resources` resizes the pods in place, or else replaces them. The model checks
//! the order of `maxmemory` and the limit at every tick.

use std::collections::BTreeSet;

use holdfast::api::RedisClusterStatus;
use holdfast::facts::{NodeView, Observed};
use holdfast::plan::{Plan, plan};
use holdfast::report::{Outcome, report};
use holdfast::resources::max_memory_in;
use holdfast_wire::slot::SLOTS;
use serde_json::{Value, json};

use crate::model::{Resizing, TICK_MS, World};
use crate::script::{plan_of, say};

type Edit = fn(&mut World);

/// Turns a fault on or off.
type Switch = fn(&mut World, bool);

fn limit(mebibytes: u64) -> Value {
    json!({"limits": {"memory": format!("{mebibytes}Mi")}})
}

/// Two shards with 8 MB of data and a limit of 64Mi, and the UIDs of their pods.
fn cluster() -> (World, BTreeSet<String>) {
    cluster_of(json!({"shards": 2, "resources": limit(64)}))
}

fn cluster_of(spec: Value) -> (World, BTreeSet<String>) {
    let mut world = World::new(spec);
    converge(&mut world);
    world.write();
    let uids = uids_of(&world);
    (world, uids)
}

fn uids_of(world: &World) -> BTreeSet<String> {
    world.pods.values().map(|pod| pod.uid.clone()).collect()
}

fn status(world: &mut World) -> RedisClusterStatus {
    let (observed, plan) = (world.observe(), plan_of(world));
    report(&world.object(), &world.cluster(), &observed, &plan, &Outcome::default()).status
}

/// Reconciles for this long, and returns what is planned then.
fn run(world: &mut World, seconds: i64) -> String {
    (0..seconds * 1000 / TICK_MS).for_each(|_| drop(reconcile(world)));
    say(&plan_of(world))
}

fn reconcile(world: &mut World) -> Plan {
    let plan = plan_of(world);
    plan.steps.iter().for_each(|step| drop(world.carry_out(step)));
    world.tick();
    assert_eq!(world.violations, [""; 0]);
    plan
}

/// Returns everything that was planned on the way.
fn converge(world: &mut World) -> String {
    let mut story = String::new();
    for _ in 0..1000 {
        let plan = reconcile(world);
        if plan == Plan::default() {
            return story;
        }
        story += &say(&plan);
    }
    panic!("does not converge: {}", say(&plan_of(world)));
}

/// Checks that the cluster has this limit and all keys, and returns the number of replaced pods.
fn replaced(world: &mut World, uids: &BTreeSet<String>, mebibytes: u64) -> usize {
    let pods = world.observe().pods;
    assert!(pods.iter().all(|pod| pod.memory_limit_bytes == Some(mebibytes << 20)));
    assert_eq!(world.objects.values().find_map(max_memory_in), Some((mebibytes << 20) / 4 * 3));
    assert!(pods.iter().all(|pod| world.sets.values().all(|set| set.revision == pod.revision)));
    assert_eq!(world.slots_with_their_key().len(), SLOTS);
    pods.iter().filter(|pod| !uids.contains(&pod.uid)).count()
}

#[test]
#[ignore = "slow"]
fn a_second_edit_or_an_undo_at_any_moment_replaces_no_pod() {
    let (start, uids) = cluster();
    for (first, second) in [(128, 64), (32, 64), (128, 32), (32, 128)] {
        for reconciles in 0..16 {
            let mut world = start.clone();
            for (mebibytes, reconciles) in [(first, reconciles), (second, 0)] {
                world.slow_down_kubelets();
                world.spec["resources"] = limit(mebibytes);
                (0..reconciles).for_each(|_| drop(reconcile(&mut world)));
            }
            world.restart_operator();
            converge(&mut world);
            assert_eq!(replaced(&mut world, &uids, second), 0, "{first} {reconciles} {second}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_resize_that_kubernetes_does_not_carry_out_falls_back_after_a_few_requests() {
    let (start, uids) = cluster();
    for (kubernetes, requests, why) in [
        (Resizing::Unsupported, 0, "its revision is outdated"),
        (Resizing::Refused, 12, "cannot be resized: Kubernetes refuses"),
        (Resizing::Stuck("Infeasible: too large"), 4, "cannot be resized: Infeasible"),
        (Resizing::Stuck("Deferred: no room"), 4, "cannot be resized: Deferred"),
    ] {
        for mebibytes in [128, 32] {
            let mut world = start.clone();
            (world.resizes.kubernetes, world.spec["resources"]) = (kubernetes, limit(mebibytes));
            let story = converge(&mut world);
            assert!(story.contains(why), "{story}");
            assert_eq!(replaced(&mut world, &uids, mebibytes), 4);
            assert_eq!(world.resizes.requests, requests, "{kubernetes:?}");
        }
    }
}

#[test]
fn a_lower_limit_waits_for_maxmemory_and_for_the_resident_set() {
    let (start, uids) = cluster();
    let obstacles: [(Switch, &str); 2] = [
        (|world, is_on| world.mounts.is_stuck = is_on, "has applied its maxmemory"),
        (
            |world, is_on| world.resizes.fragmentation_bytes = u64::from(is_on) * (22 << 20),
            "resident",
        ),
    ];
    for (set, why) in obstacles {
        let mut world = start.clone();
        world.slow_down_kubelets();
        set(&mut world, true);
        world.spec["resources"] = limit(32);
        let story: String = (0..10).map(|_| say(&reconcile(&mut world))).collect();
        assert!(story.contains(why) && world.resizes.requests == 0, "{story}");
        set(&mut world, false);
        converge(&mut world);
        assert_eq!(replaced(&mut world, &uids, 32), 0);
    }
}

fn is_shrinking(world: &World) -> bool {
    world.objects.values().any(|one| one.to_string().contains("holdfast-shrink"))
}

/// With a fixed `maxMemory`, nothing else tells a node that its limit is about to fall.
#[test]
fn the_nodes_shrink_only_while_a_lower_limit_is_outstanding() {
    let (start, _) = cluster_of(json!({"shards": 2, "maxMemory": "20Mi", "resources": limit(64)}));
    for (mebibytes, is_lower) in [(32, true), (128, false)] {
        let mut world = start.clone();
        world.resizes.kubernetes = Resizing::Stuck("Deferred");
        world.spec["resources"] = limit(mebibytes);
        run(&mut world, 30);
        assert!(world.resizes.requests > 0);
        assert_eq!(is_shrinking(&world), is_lower);
        world.resizes.kubernetes = Resizing::Works;
        converge(&mut world);
        assert!(!is_shrinking(&world));
    }
}

#[test]
fn the_nodes_do_not_shrink_for_pods_that_are_replaced_anyway() {
    let (start, _) = cluster_of(json!({"shards": 2, "maxMemory": "20Mi", "resources": limit(64)}));
    let edits: [Edit; 2] = [
        |world| world.spec["image"] = json!({"tag": "2"}),
        |world| world.spec["resources"]["limits"]["cpu"] = json!("1"),
    ];
    for edit in edits {
        let mut world = start.clone();
        world.spec["resources"] = limit(32);
        edit(&mut world);
        for _ in 0..10 {
            reconcile(&mut world);
            assert!(!is_shrinking(&world));
        }
        converge(&mut world);
        assert_eq!(world.resizes.requests, 0);
    }
}

#[test]
fn an_undone_decrease_keeps_the_lower_maxmemory_until_the_kubelet_has_dropped_it() {
    let (mut world, uids) = cluster();
    world.resizes.kubernetes = Resizing::Stuck("Deferred");
    for mebibytes in [32, 64] {
        world.spec["resources"] = limit(mebibytes);
        run(&mut world, 5);
        assert_eq!(world.objects.values().find_map(max_memory_in), Some(24 << 20));
    }
    assert_eq!(world.resizes.requests, 2);
    world.resizes.kubernetes = Resizing::Works;
    converge(&mut world);
    assert_eq!(replaced(&mut world, &uids, 64), 0);
}

#[test]
fn no_pod_is_replaced_with_a_lower_limit_while_its_shard_has_the_higher_maxmemory() {
    let (start, uids) = cluster();
    let edits: [(Edit, usize); 3] = [
        (|_| (), 0),
        (|world| world.spec["image"] = json!({"tag": "2"}), 4),
        (|world| world.resizes.kubernetes = Resizing::Unsupported, 4),
    ];
    for (edit, replacements) in edits {
        let mut world = start.clone();
        world.slow_down_kubelets();
        (world.mounts.is_stuck, world.spec["resources"]) = (true, limit(32));
        edit(&mut world);
        let said = run(&mut world, 70);
        assert!(said.contains("has applied its maxmemory"), "{said}");
        assert_eq!((&uids_of(&world), world.resizes.requests), (&uids, 0));
        // The kubelets catch up by themselves.
        world.slow_down_kubelets();
        world.mounts.is_stuck = false;
        converge(&mut world);
        assert_eq!(replaced(&mut world, &uids, 32), replacements);
    }
}

#[test]
fn only_a_refused_maxmemory_holds_a_lower_limit_and_also_for_a_pod_that_cannot_start() {
    let (mut world, _) = cluster();
    world.spec["resources"] = limit(32);
    reconcile(&mut world);
    for (fault, goes) in [("maxclients: too many", true), ("hz: no; maxmemory: no", false)] {
        let mut observed = world.observe();
        let acts = |observed: &Observed| {
            let said = say(&plan(&world.cluster(), observed));
            said.lines().any(|line| line.starts_with("step") && line.contains("pod cache-0-1"))
        };
        let NodeView::Answered { state, .. } = &mut observed.pods[0].view else { panic!() };
        state.config_fault = fault.into();
        assert_eq!(acts(&observed), goes, "{fault}");
        let container = &mut observed.pods[1].container;
        (container.running_id, container.waiting_reason) = (String::new(), "ErrImagePull".into());
        assert_eq!(acts(&observed), goes, "{fault}");
    }
}

#[test]
fn a_primary_that_cannot_be_replaced_is_resized_once_kubernetes_stops_refusing() {
    for (field, value, why, replicas) in [
        ("replicasPerShard", json!(0), "NoReplica", 0),
        ("update", json!({"primary": "Supervised"}), "Approval", 1),
    ] {
        let (mut world, uids) =
            cluster_of(json!({"shards": 1, "resources": limit(64), field: value}));
        (world.resizes.kubernetes, world.spec["resources"]) = (Resizing::Refused, limit(128));
        run(&mut world, 30);
        let requests = world.resizes.requests;
        for _ in 0..60 {
            let said = run(&mut world, 1);
            assert!(said.contains(why), "{said}");
        }
        assert_eq!(world.resizes.requests, requests + 1);
        world.resizes.kubernetes = Resizing::Works;
        converge(&mut world);
        assert_eq!(replaced(&mut world, &uids, 128), replicas);
    }
}

#[test]
fn a_first_limit_that_was_never_granted_is_taken_back_without_a_restart() {
    let requests = |cpu: &str| json!({"requests": {"cpu": cpu}});
    let (start, uids) = cluster_of(json!({"shards": 2, "resources": requests("100m")}));
    let obstacles: [Switch; 2] = [
        |world, is_on| world.resizes.fragmentation_bytes = u64::from(is_on) * (22 << 20),
        |world, is_on| {
            world.resizes.kubernetes = if is_on { Resizing::Refused } else { Resizing::Works };
        },
    ];
    for (set, cpu) in obstacles.into_iter().flat_map(|set| [(set, "100m"), (set, "200m")]) {
        let mut world = start.clone();
        set(&mut world, true);
        world.spec["resources"]["limits"] = json!({"memory": "32Mi"});
        run(&mut world, 3);
        assert!(world.pods.values().any(|pod| pod.revision == "resizing"));
        set(&mut world, false);
        world.spec["resources"] = requests(cpu);
        converge(&mut world);
        assert_eq!(uids_of(&world), uids, "{cpu}");
    }
}

#[test]
fn the_status_asks_for_a_restart_once_a_resize_has_failed() {
    let (start, _) =
        cluster_of(json!({"shards": 1, "replicasPerShard": 0, "resources": limit(64)}));
    for kubernetes in
        [Resizing::Refused, Resizing::Stuck("Infeasible"), Resizing::Stuck("Deferred")]
    {
        let mut world = start.clone();
        (world.resizes.kubernetes, world.spec["resources"]) = (kubernetes, limit(128));
        run(&mut world, 70);
        let status = status(&mut world);
        let applied = status.conditions.iter().find(|one| one.type_ == "ConfigApplied").unwrap();
        assert_eq!(applied.reason, "RestartPending", "{kubernetes:?}");
        assert_eq!(status.config.unwrap().pending_restart, ["maxmemory"]);
    }
}

#[test]
fn what_needs_a_restart_is_not_resized() {
    let (start, uids) = cluster();
    let edits: [Edit; 5] = [
        |world| world.spec["image"] = json!({"tag": "2"}),
        |world| world.spec["resources"]["requests"] = json!({"cpu": 4}),
        |world| world.spec["resources"]["limits"]["cpu"] = json!(1),
        |world| world.spec["resources"]["limits"]["ephemeral-storage"] = json!("1Gi"),
        |world| world.resizes.fragmentation_bytes = 22 << 20,
    ];
    for (number, edit) in edits.into_iter().enumerate() {
        let mut world = start.clone();
        world.spec["resources"] = limit(32);
        edit(&mut world);
        converge(&mut world);
        assert_eq!((replaced(&mut world, &uids, 32), world.resizes.requests), (4, 0), "{number}");
    }
}

#[test]
fn a_variable_with_the_limit_needs_a_restart() {
    let (mut world, _) = cluster();
    let source = json!({"resourceFieldRef": {"resource": "limits.memory"}});
    world.spec["podTemplate"] = json!({"env": [{"name": "LIMIT", "valueFrom": source}]});
    converge(&mut world);
    world.spec["resources"] = limit(128);
    assert!(converge(&mut world).contains("resourceFieldRef") && world.resizes.requests == 0);
}

#[test]
fn the_status_reports_an_update_without_a_restart_and_the_record_alone_is_none() {
    let (mut world, _) = cluster();
    // As after an upgrade of the operator.
    world
        .patched
        .values_mut()
        .for_each(|live| drop(live.annotations.remove("holdfast.dev/resources")));
    assert_eq!((plan_of(&mut world).steps.len(), &*status(&mut world).phase), (4, "Ready"));
    converge(&mut world);
    world.spec["resources"] = limit(128);
    (0..2).for_each(|_| drop(reconcile(&mut world)));
    let status = status(&mut world);
    assert_eq!((&*status.phase, status.config), ("Updating", None));
    assert!(status.operation.unwrap().step.contains("cache-0-1: resizing"));
    let applied = status.conditions.iter().find(|one| one.type_ == "ConfigApplied").unwrap();
    assert_eq!((&*applied.status, &*applied.reason), ("False", "NodesPending"));
}
