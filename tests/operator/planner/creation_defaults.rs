//! A cluster keeps the defaults that were in force when it was created.

use holdfast::api::{CreationDefaults, PersistenceMode};
use holdfast::report::{Outcome, report};
use serde_json::{Value, json};

use crate::model::World;
use crate::script::plan_of;
use crate::storage::{converge, uids};

fn created(spec: Value, defaults: CreationDefaults) -> World {
    let mut world = World::new(spec);
    world.new_defaults = defaults;
    converge(&mut world);
    world.write();
    world
}

fn with_volumes() -> Value {
    json!({"shards": 1, "storage": {"size": "1Gi"}})
}

/// The persistence mode, and the memory limit of the pods in MiB.
fn in_force(world: &mut World) -> (PersistenceMode, Option<u64>) {
    let limit = world.observe().pods[0].memory_limit_bytes;
    (world.cluster().persistence.mode, limit.map(|bytes| bytes >> 20))
}

fn risk(world: &mut World) -> String {
    let (observed, plan) = (world.observe(), plan_of(world));
    let report = report(&world.object(), &world.cluster(), &observed, &plan, &Outcome::default());
    let mut conditions = report.status.conditions.into_iter();
    conditions.find(|condition| condition.type_ == "DataLossRisk").unwrap().reason
}

#[test]
fn a_new_cluster_gets_the_file_and_a_limit_and_no_later_default_changes_it() {
    let mut world = created(with_volumes(), CreationDefaults::current("1Gi"));
    assert_eq!(in_force(&mut world), (PersistenceMode::Aof, Some(1024)));
    assert_eq!(risk(&mut world), "NoRisk");
    let before = uids(&world);
    world.new_defaults = CreationDefaults::current("2Gi");
    converge(&mut world);
    assert_eq!(uids(&world), before);
    assert_eq!(in_force(&mut world), (PersistenceMode::Aof, Some(1024)));
}

#[test]
fn an_older_cluster_restarts_no_pod_and_reports_that_its_volumes_hold_no_keys() {
    // The older CRD has written the mode into the object, unless that was replaced since.
    for persistence in [json!({"mode": "none"}), json!({})] {
        let mut world = created(with_volumes(), CreationDefaults::default());
        let before = uids(&world);
        (world.spec["persistence"], world.new_defaults) =
            (persistence, CreationDefaults::current("1Gi"));
        converge(&mut world);
        assert_eq!(uids(&world), before);
        assert_eq!(in_force(&mut world), (PersistenceMode::None, None));
        assert_eq!(risk(&mut world), "VolumesHoldNoKeys");
        for (field, remedy) in
            [("persistence", json!({"mode": "aof"})), ("dataLossPolicy", json!("ReassignEmpty"))]
        {
            let mut world = world.clone();
            world.spec[field] = remedy;
            converge(&mut world);
            assert_eq!(risk(&mut world), "NoRisk");
        }
    }
}

#[test]
fn the_default_limit_gives_way_to_the_spec() {
    for (field, value, mebibytes) in [
        ("resources", json!({"limits": {"memory": "256Mi"}}), 256),
        ("resources", json!({"requests": {"memory": "4Gi"}}), 4096),
        ("maxMemory", json!("3Gi"), 4096),
        ("maxMemory", json!("50%"), 1024),
    ] {
        let mut world =
            created(json!({"shards": 1, field: value}), CreationDefaults::current("1Gi"));
        assert_eq!(in_force(&mut world), (PersistenceMode::None, Some(mebibytes)));
    }
}

#[test]
fn the_default_limit_gives_way_to_a_limit_range_and_to_existing_data() {
    let mut world = World::new(with_volumes());
    (world.new_defaults, world.default_limit) =
        (CreationDefaults::current("1Gi"), Some("8Gi".into()));
    converge(&mut world);
    assert_eq!(in_force(&mut world), (PersistenceMode::Aof, Some(8192)));

    for (former, limit) in [("", None), ("2Gi", Some(2048))] {
        let mut world = created(with_volumes(), CreationDefaults::current(former));
        world.new_defaults = CreationDefaults::current("1Gi");
        let mut restored = world.clone();
        restored.restore(true);
        converge(&mut restored);
        assert_eq!(in_force(&mut restored), (PersistenceMode::Aof, limit));
        world.recreate();
        converge(&mut world);
        assert_eq!(in_force(&mut world), (PersistenceMode::Aof, None));
    }
}
