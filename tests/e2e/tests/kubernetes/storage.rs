//! Storage is added, moved to another class and shrunk, and the persistence mode changes, while
//! clients write. No acknowledged write is lost.

use holdfast_e2e::world::{WAIT_MAX, manifest};
use holdfast_e2e::{Load, World};
use serde_json::{Value, json};

/// A StorageClass like the default one, named after the test's namespace.
struct SecondClass<'a>(&'a World);

impl<'a> SecondClass<'a> {
    fn create(world: &'a World) -> Self {
        let classes: Value = world.kubectl(&["get", "storageclass", "-o=json"]).parse().unwrap();
        let is_default = |class: &&Value| {
            class["metadata"]["annotations"]["storageclass.kubernetes.io/is-default-class"]
                == "true"
        };
        let mut class =
            classes["items"].as_array().unwrap().iter().find(is_default).unwrap().clone();
        class["metadata"] = json!({"name": world.namespace});
        world.apply(&class.to_string()).unwrap();
        Self(world)
    }
}

impl Drop for SecondClass<'_> {
    fn drop(&mut self) {
        self.0.try_kubectl(&["delete", "storageclass", &self.0.namespace]);
    }
}

fn of_claims(world: &World, path: &str) -> String {
    world.kubectl(&["get", "pvc", &format!("-o=jsonpath={{.items[*].{path}}}")])
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn storage_is_added_moved_and_shrunk_under_load() {
    let world = World::new("storage");
    let class = SecondClass::create(&world);
    world.create("cache", "shards: 1");
    let load = Load::start(&world, "cache", 2);
    let edits = [
        json!({"storage": {"size": "2Gi"}, "persistence": {"mode": "aof"}}),
        json!({"storage": {"storageClassName": world.namespace}}),
        json!({"storage": {"size": "1Gi"}}),
    ];
    for (edit, size) in edits.into_iter().zip(["2Gi 2Gi", "2Gi 2Gi", "1Gi 1Gi"]) {
        let before = of_claims(&world, "metadata.uid");
        println!("{edit}: {:.1?}", world.change("cache", edit.clone()));
        assert_eq!(of_claims(&world, "status.capacity.storage"), size);
        assert!(of_claims(&world, "metadata.uid").split(' ').all(|uid| !before.contains(uid)));
    }
    assert_eq!(of_claims(&world, "spec.storageClassName"), format!("{0} {0}", world.namespace));
    let refusal = world.apply(&manifest("cache", "shards: 1\nstorage: null\npersistence: null"));
    assert!(refusal.unwrap_err().contains("storage cannot be removed"));

    // Every write must be on the new volumes too.
    load.stop();
    world.replace_all_pods(&["cache"]);
    world.wait_whole("cache", &world.password("cache"));
    let outcome = load.finish(&world, "cache", &[]);
    println!("{outcome}");
    outcome.assert_kept();
    drop(class);
    world.end();
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn storage_of_a_mistyped_class_takes_one_replica_and_is_reverted() {
    let world = World::new("storage-typo");
    world.create("cache", "shards: 1\nstorage: {size: 1Gi}\npersistence: {mode: aof}");
    world.create("memory", "shards: 1");
    let reverts = [("cache", json!({"storageClassName": null})), ("memory", Value::Null)];
    for (name, revert) in reverts {
        let (before, load) = (world.pods(name), Load::start(&world, name, 1));
        world.edit(name, json!({"storage": {"size": "1Gi", "storageClassName": "mistyped"}}));
        world.wait_for_condition(name, "PodsBlocked", "True VolumeUnavailable");
        world.change(name, json!({"storage": revert}));
        let is_old = |uid: &String| before.iter().any(|pod| pod.uid == *uid);
        assert_eq!(world.pods(name).iter().filter(|pod| is_old(&pod.uid)).count(), 1);
        load.finish(&world, name, &[]).assert_kept();
    }
    assert!(!of_claims(&world, "spec.storageClassName").contains("mistyped"));
    world.end();
}

/// The new replica comes after a pod that the StatefulSet controller cannot give a claim to.
#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn storage_waits_for_a_replica_and_the_persistence_mode_rolls_out() {
    let world = World::new("storage-mode");
    world.create("cache", "shards: 1\nreplicasPerShard: 0\nupdate: {noReplica: Proceed}");
    let load = Load::start(&world, "cache", 1);
    world.edit("cache", json!({"storage": {"size": "1Gi"}, "persistence": {"mode": "none"}}));
    world.wait_for_condition("cache", "UpdateBlocked", "True NoReplica");
    world.change("cache", json!({"replicasPerShard": 1}));

    let (before, password) = (world.pods("cache"), world.password("cache"));
    let appending = || {
        let appends = |ip: &str| {
            let args = ["-h", ip, "--no-auth-warning", "-a", &password, "INFO", "persistence"];
            holdfast_e2e::world::run("redis-cli", &args, None).contains("aof_enabled:1")
        };
        let pods = world.pods("cache").into_iter();
        let kept = |uid: &String| before.iter().any(|pod| pod.uid == *uid);
        pods.map(|pod| (kept(&pod.uid), appends(&pod.ip))).collect::<Vec<_>>()
    };
    world.edit(
        "cache",
        json!({"persistence": {"mode": "aof"}, "update": {"primary": "Supervised"}}),
    );
    world.wait("the replica is replaced", WAIT_MAX, || {
        world.condition("cache", "UpdateBlocked").starts_with("True Supervised").then_some(())
    });
    assert!(
        world.kubectl(&["get", "configmap", "cache-config", "-o=yaml"]).contains("appendonly no")
    );
    let modes = appending();
    assert!(modes.contains(&(true, false)) && modes.contains(&(false, true)), "{modes:?}");
    world.change("cache", json!({"update": {"primary": null}}));
    assert_eq!(appending(), [(false, true); 2]);
    load.finish(&world, "cache", &[]).assert_kept();
    world.end();
}
