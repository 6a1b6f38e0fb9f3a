//! Deleting a RedisCluster leaves only the volumes that its policy retains, and a recreated one
//! gets new Secrets. Changing the number of replicas does not disturb the primary.

use std::time::Duration;

use holdfast_e2e::redis_nodes::primary;
use holdfast_e2e::world::{WAIT_MAX, manifest};
use holdfast_e2e::{Load, World};
use serde_json::json;

fn kinds_left(world: &World) -> String {
    let kinds = "statefulset,pod,service,configmap,secret,poddisruptionbudget,serviceaccount,pvc";
    let shown = world.kubectl(&["get", kinds, "-o", "name", "--ignore-not-found"]);
    let of_the_namespace = ["configmap/kube-root-ca.crt", "serviceaccount/default"];
    shown.lines().filter(|line| !of_the_namespace.contains(line)).collect::<Vec<_>>().join("\n")
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn deletion_leaves_only_what_the_policy_keeps() {
    let world = World::new("deletion");
    let keep = "shards: 1\nreplicasPerShard: 1\nstorage: {size: 1Gi}";
    let drop = "shards: 1\nreplicasPerShard: 1\n\
                storage: {size: 1Gi, retention: {whenDeleted: Delete}}";
    for (spec, left_volumes) in [(keep, true), (drop, false)] {
        world.create("cache", spec);
        world.kubectl(&["delete", "rediscluster", "cache", "--timeout=60s"]);
        world.wait("nothing is left but volumes", Duration::from_secs(90), || {
            let left = kinds_left(&world);
            let volumes_only = left.lines().all(|line| line.starts_with("persistentvolumeclaim/"));
            (volumes_only && left.is_empty() != left_volumes).then_some(())
        });
        println!("left after deletion: {:?}", kinds_left(&world));
        if left_volumes {
            world.kubectl(&["delete", "pvc", "--all"]);
        }
    }
    world.end();
}

/// The new object must not adopt its predecessor's Secrets. Kubernetes is about to delete them, and
/// the new pods would then wait for a minute.
#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn an_object_that_is_replaced_at_once_gets_secrets_of_its_own() {
    let world = World::new("replaced");
    let hold = |finalizers: &str| {
        let patch = format!(r#"{{"metadata":{{"finalizers":{finalizers}}}}}"#);
        world.kubectl(&["patch", "secret", "cache-default-user", "--type=merge", "-p", &patch]);
    };
    world.create("cache", "shards: 1");
    let former = world.password("cache");
    // The finalizer delays the Secret's garbage collection.
    hold(r#"["holdfast.dev/test"]"#);
    world.kubectl(&["delete", "rediscluster", "cache"]);
    world.apply(&manifest("cache", "shards: 1")).unwrap();
    world.wait("the status tells what it waits for", WAIT_MAX, || {
        assert!(!world.is_ready("cache"), "it runs with the former password");
        let status = world.object("cache")?["status"].to_string();
        (status.contains("Secret cache-default-user") && world.pods("cache").is_empty())
            .then_some(())
    });
    hold("null");
    // Well below the minute after which every Secret is read again.
    world.wait_ready("cache", Duration::from_secs(40));
    let password = world.password("cache");
    assert!(password != former && primary(&world, "cache", &password, 0).is_some());
    world.end();
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn replicas_go_up_and_down_and_the_primary_keeps_serving() {
    let world = World::new("replicas");
    world.create("cache", "shards: 3\nreplicasPerShard: 1");
    let password = world.password("cache");
    let load = Load::start(&world, "cache", 3);
    for (replicas, pods) in [(2, 9), (1, 6), (0, 3), (1, 6)] {
        let patch = format!("{{\"spec\":{{\"replicasPerShard\":{replicas}}}}}");
        world.kubectl(&["patch", "rediscluster", "cache", "--type=merge", "-p", &patch]);
        world.wait_ready("cache", Duration::from_secs(120));
        world.wait("the pods are as wished", Duration::from_secs(60), || {
            (world.pods("cache").len() == pods).then_some(())
        });
    }
    for shard in 0..3 {
        assert!(primary(&world, "cache", &password, shard).is_some());
    }
    let outcome = load.finish(&world, "cache", &[]);
    assert_eq!(outcome.lost, 0, "{outcome}");
    world.end();
}

/// A foreground deletion, as Argo CD uses, must not delete the pods of a protected cluster.
#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn a_protected_cluster_outlives_every_deletion_and_leaves_nothing_once_it_is_let_go() {
    let world = World::new("protected");
    world.create("cache", "shards: 1");
    world.change("cache", json!({"deletionPolicy": "Protect"}));
    let (before, load) = (kinds_left(&world), Load::start(&world, "cache", 1));
    world.kubectl(&["delete", "rediscluster", "cache", "--cascade=foreground", "--wait=false"]);
    world.wait("Kubernetes has deleted all that it would", WAIT_MAX, || {
        let finalizers = world.object("cache")?["metadata"]["finalizers"].to_string();
        (!finalizers.contains("foregroundDeletion")).then_some(())
    });
    assert_eq!(kinds_left(&world), before);
    load.finish(&world, "cache", &[]).assert_unharmed();
    world.edit("cache", json!({"deletionPolicy": "Delete"}));
    world.wait("nothing is left", WAIT_MAX, || {
        (kinds_left(&world).is_empty() && world.object("cache").is_none()).then_some(())
    });
    world.end();
}
