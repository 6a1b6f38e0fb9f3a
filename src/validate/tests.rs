//! Tests of the operator's own validation and defaults.

use super::*;

fn object(spec: serde_json::Value) -> RedisCluster {
    serde_json::from_value(serde_json::json!({
        "apiVersion": "holdfast.dev/v1alpha1",
        "kind": "RedisCluster",
        "metadata": {"name": "cache", "namespace": "shop", "uid": "1f6e7a1c-8f0e-4a63-9d2f-2f4a3c5b6d7e"},
        "spec": spec,
    }))
    .unwrap()
}

fn defaults() -> Defaults {
    Defaults {
        node_repository: "holdfast/node".into(),
        node_tag: "0.1.0".into(),
        operator_namespace: Some("ops".into()),
        has_dns: true,
        for_new_clusters: crate::api::CreationDefaults::default(),
    }
}

fn paths(spec: serde_json::Value) -> Vec<String> {
    let faults = validate(&object(spec), &defaults()).unwrap_err();
    faults.into_iter().map(|fault| fault.path).collect()
}

#[test]
fn the_smallest_spec_is_complete() {
    let cluster = validate(&object(serde_json::json!({"shards": 3})), &defaults()).unwrap();
    assert_eq!((cluster.shards, cluster.replicas_per_shard), (3, 1));
    assert_eq!(cluster.image, "holdfast/node:0.1.0");
    assert_eq!(cluster.node_timeout_ms, 5000);
    assert_eq!(cluster.data_loss_policy, DataLossPolicy::ReassignEmpty);
    assert_eq!(
        cluster.new_cluster_id.to_string().get(..32),
        Some("1f6e7a1c8f0e4a639d2f2f4a3c5b6d7e")
    );
}

/// `holdfast local` has no DNS, so a client could not follow a redirect to a hostname there.
#[test]
fn where_names_cannot_be_looked_up_clients_get_addresses_also_with_tls() {
    let spec = serde_json::json!({"shards": 3, "tls": {"secretName": "cert"}});
    for has_dns in [true, false] {
        let cluster = validate(&object(spec.clone()), &Defaults { has_dns, ..defaults() });
        assert_eq!(cluster.unwrap().tells_names, has_dns);
    }
}

/// Users write lists in many ways, and a missed fence could destroy the pod they are debugging.
#[test]
fn a_fence_is_seen_however_it_is_written() {
    let fenced = |text: &str| {
        let mut object = object(serde_json::json!({"shards": 3}));
        let fence = (crate::api::ANNOTATION_FENCED.to_owned(), text.to_owned());
        object.metadata.annotations = Some([fence].into());
        validate(&object, &defaults()).unwrap().fenced
    };
    let both = BTreeSet::from(["cache-0-1".to_owned(), "cache-1-0".to_owned()]);
    for text in [r#"["cache-1-0", "cache-0-1"]"#, "cache-1-0,cache-0-1", " cache-0-1 cache-1-0 "] {
        assert_eq!(fenced(text), both, "{text}");
    }
    assert!(fenced("").is_empty() && fenced("[]").is_empty());
}

#[test]
fn every_fault_is_named_by_its_field() {
    let spec = serde_json::json!({
        "shards": 0,
        "replicasPerShard": 6,
        "maxMemory": "auto",
        "resources": {"requests": {"cpu": "many"}},
        "persistence": {"mode": "aof"},
        "config": {"requirepass": "x"},
    });
    assert_eq!(
        paths(spec),
        [
            "spec.persistence.mode",
            "spec.shards",
            "spec.replicasPerShard",
            "spec.resources.requests.cpu",
            "spec.maxMemory",
            "spec.config.requirepass",
        ]
    );
}

#[test]
fn memory_may_be_auto_a_percentage_or_a_quantity() {
    for (requested, expected) in [("auto", 3 << 28), ("50%", 1 << 29), ("100Mi", 100 << 20)] {
        let spec = serde_json::json!({
            "shards": 1, "maxMemory": requested, "resources": {"limits": {"memory": "1Gi"}},
        });
        let cluster = validate(&object(spec), &defaults()).unwrap();
        assert_eq!(cluster.max_memory_bytes, Some(expected), "{requested}");
    }
    for requested in ["0%", "101%", "lots", "0"] {
        let spec = serde_json::json!({
            "shards": 1, "maxMemory": requested, "resources": {"limits": {"memory": "1Gi"}},
        });
        assert_eq!(paths(spec), ["spec.maxMemory"], "{requested}");
    }
}

#[test]
fn with_volumes_lost_slots_wait_for_a_person() {
    let spec = serde_json::json!({"shards": 1, "storage": {"size": "1Gi"}});
    let cluster = validate(&object(spec), &defaults()).unwrap();
    assert_eq!(cluster.data_loss_policy, DataLossPolicy::Block);
}

#[test]
fn every_byte_field_takes_the_units_of_redis_and_of_kubernetes() {
    for (text, bytes) in [("512m", 512_000_000), ("512mb", 512 << 20), ("512Mi", 512 << 20)] {
        let spec = serde_json::json!({
            "shards": 1, "maxMemory": text, "storage": {"size": text},
            "update": {"maxLagBytes": text}, "rebalance": {"bandwidthPerSecond": text},
            "config": {"proto-max-bulk-len": text},
        });
        let cluster = validate(&object(spec), &defaults()).unwrap();
        let claim = quantity::bytes(&text_of(&cluster.storage.unwrap().size));
        let read = [
            cluster.max_memory_bytes,
            Some(cluster.max_lag_bytes),
            cluster.rebalance.bytes_per_second,
            claim,
        ];
        assert_eq!(read, [Some(bytes); 4], "{text}");
        let option = &cluster.config.live["proto-max-bulk-len"];
        assert!(!option.contains('i') && quantity::size(option) == Some(bytes), "{option}");
    }
}

#[test]
fn memory_settings_that_no_node_could_work_with_are_refused_by_name() {
    let limit = |text: &str| serde_json::json!({"limits": {"memory": text}});
    for (field, value, path) in [
        ("resources", limit("512m"), "spec.resources.limits.memory"),
        ("resources", limit("512"), "spec.resources.limits.memory"),
        ("resources", limit("512mb"), "spec.resources.limits.memory"),
        ("maxMemory", 512.into(), "spec.maxMemory"),
        (
            "config",
            serde_json::json!({"repl-backlog-size": "1gb"}),
            "spec.config.repl-backlog-size",
        ),
    ] {
        let mut spec = serde_json::json!({"shards": 1, "resources": limit("1Gi")});
        spec[field] = value;
        assert_eq!(paths(spec), [path]);
    }
}
