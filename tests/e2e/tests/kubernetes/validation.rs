//! The API server rejects an invalid manifest, and the error names the field.

use holdfast_e2e::World;
use holdfast_e2e::world::manifest;

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn bad_manifests_are_refused_with_the_name_of_the_field() {
    let world = World::new("refuses");
    let cases = [
        ("shards: 0", "spec.shards"),
        ("shards: 501", "spec.shards"),
        ("shards: three", "spec.shards"),
        ("shards: 3\nreplicasPerShard: 6", "spec.replicasPerShard"),
        ("shards: 3\nreplicas: 2", "replicas"),
        ("shards: 3\npersistence: {mode: aof}", "persistence"),
        ("shards: 3\npersistence: {mode: sometimes}", "spec.persistence.mode"),
        ("shards: 3\nstorage: {size: plenty}", "storage"),
        ("shards: 2\nmode: Standalone", "spec.mode Standalone requires spec.shards"),
        ("shards: 1\ndatabases: 0", "spec.databases"),
        ("shards: 3\nfailover: {nodeTimeoutMs: 1}", "spec.failover.nodeTimeoutMs"),
    ];
    for (spec, field) in cases {
        let refused = world.apply(&manifest("bad", spec)).expect_err(spec);
        println!("{spec:?}: {}", refused.trim());
        assert!(refused.contains(field), "{spec:?} was refused without {field}: {refused}");
    }
    for (name, reported) in [(&*"n".repeat(41), "40"), ("my.cache", "dots"), ("1cache", "letter")] {
        let refused = world.apply(&manifest(name, "shards: 3")).expect_err(name);
        assert!(refused.contains(reported), "{refused}");
    }
    assert!(world.pods("bad").is_empty());
    world.end();
}
