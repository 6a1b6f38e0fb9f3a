//! Tests of the pod and object settings that the planner acts on.

use holdfast::facts::{NodeView, Observed};
use holdfast::plan::{Plan, Proof, Step, plan};
use serde_json::{Value, json};

use crate::model::World;
use crate::script::{plan_of, say};

/// Converges to this spec, and returns the uids of the pods.
fn converge(world: &mut World, spec: Value) -> Vec<String> {
    world.spec = spec;
    for _ in 0..200 {
        let plan = plan_of(world);
        if plan == Plan::default() {
            assert_eq!(world.violations, [""; 0]);
            return world.pods.values().map(|pod| pod.uid.clone()).collect();
        }
        plan.steps.iter().for_each(|step| drop(world.carry_out(step)));
        world.tick();
    }
    panic!("does not converge: {}", say(&plan_of(world)));
}

fn have_fixed_ids(world: &World) -> Vec<bool> {
    let contexts = world.pods.values().map(|pod| &pod.template["spec"]["securityContext"]);
    contexts.map(|context| context.get("runAsUser").or(context.get("fsGroup")).is_some()).collect()
}

#[test]
fn openshift_assigns_the_ids_of_new_clusters_and_running_ones_keep_their_pods() {
    let mut old = World::new(Value::Null);
    let pods = converge(&mut old, json!({"shards": 1}));
    old.is_openshift = true;
    assert_eq!(converge(&mut old, json!({"shards": 1})), pods);
    converge(&mut old, json!({"shards": 1, "podTemplate": {"userIds": "Platform"}}));
    assert_eq!(have_fixed_ids(&old), [false; 2]);

    let mut new = World::new(Value::Null);
    new.is_openshift = true;
    converge(&mut new, json!({"shards": 1}));
    assert_eq!(have_fixed_ids(&new), [false; 2]);
    converge(&mut new, json!({"shards": 1, "podTemplate": {"userIds": "Fixed"}}));
    assert_eq!(have_fixed_ids(&new), [true; 2]);
}

#[test]
fn a_cluster_whose_pods_openshift_has_refused_gets_pods_that_it_admits() {
    let mut world = World::new(json!({"shards": 1}));
    world.pod_quota = 0;
    for is_openshift in [false, false, false, true, true] {
        world.is_openshift = is_openshift;
        plan_of(&mut world).steps.iter().for_each(|step| drop(world.carry_out(step)));
        world.tick();
    }
    world.pod_quota = usize::MAX;
    converge(&mut world, json!({"shards": 1}));
    assert_eq!(have_fixed_ids(&world), [false; 2]);
}

#[test]
fn claims_get_and_lose_their_metadata_without_a_restart_and_keep_that_of_others() {
    let mut world = World::new(Value::Null);
    let spec = |labels: Value, annotations: Value| json!({"shards": 1, "storage": {"size": "1Gi", "labels": labels, "annotations": annotations}});
    let pods = converge(&mut world, spec(json!({"a": "1", "b": "2"}), json!({"c": "x, y"})));
    assert_eq!(world.patched.len(), 2);
    for live in world.patched.values_mut() {
        assert_eq!((&*live.labels["a"], &*live.annotations["c"]), ("1", "x, y"));
        live.labels.insert("foreign".to_owned(), "3".to_owned());
    }
    for labels in [json!({"b": "4"}), json!({})] {
        assert_eq!(converge(&mut world, spec(labels.clone(), json!({}))), pods);
        let mut expected = labels;
        expected["foreign"] = json!("3");
        assert!(world.patched.values().all(|live| json!(live.labels) == expected));
    }
    assert!(world.patched.values().all(|live| live.annotations.is_empty()));
}

#[test]
fn cluster_autoscaler_may_discard_the_data_only_while_a_replica_and_a_budget_protect_it() {
    let mut world = World::new(Value::Null);
    let evictable = |world: &mut World| -> Vec<String> {
        world.observe().pods.into_iter().map(|pod| pod.evictable_volumes).collect()
    };
    let pods = converge(&mut world, json!({"shards": 1}));
    assert_eq!(evictable(&mut world), ["data"; 2]);
    let unprotected = json!({"shards": 1, "podDisruptionBudget": {"enabled": false}});
    assert_eq!(converge(&mut world, unprotected), pods);
    assert_eq!(evictable(&mut world), [""; 2]);
    assert_eq!(converge(&mut world, json!({"shards": 1})), pods);
    converge(&mut world, json!({"shards": 1, "replicasPerShard": 0}));
    assert_eq!(evictable(&mut world), [""]);
}

/// The process of a force-deleted pod may serve for as long as that pod's own grace period.
#[test]
fn a_replacement_proves_a_death_only_after_the_former_pods_grace_period() {
    let mut world = World::new(Value::Null);
    converge(
        &mut world,
        json!({"shards": 1, "podTemplate": {"terminationGracePeriodSeconds": 600}}),
    );
    world.write();
    let kube_node = world.pods["cache-0-0"].kube_node.clone();
    world.force_delete("cache-0-0");
    world.kill_lingering();
    (0..4).for_each(|_| world.tick());
    let is_proven = |mut observed: Observed, answering_ms: u64| {
        let successor = &mut observed.pods[0];
        (successor.machine, successor.grace_seconds) = (kube_node.clone(), 60);
        let NodeView::Answered { for_ms, .. } = &mut successor.view else { panic!("silent") };
        *for_ms = answering_ms;
        let steps = plan(&world.cluster(), &observed).steps;
        steps
            .iter()
            .any(|s| matches!(s, Step::Failover { proof: Some(Proof::Replaced { .. }), .. }))
    };
    let observed = world.clone().observe();
    assert!(!is_proven(observed.clone(), 600_000));
    assert!(is_proven(observed, 615_000));
}
