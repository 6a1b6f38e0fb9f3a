//! Tests of what each rule accepts and rejects. End-to-end tests check that CEL agrees.

use serde_json::{Value, json};

use super::*;
use crate::api::RedisClusterStatus;

fn object(spec: Value) -> RedisCluster {
    let name = "cache";
    serde_json::from_value(json!({
        "apiVersion": "holdfast.dev/v1alpha1", "kind": "RedisCluster",
        "metadata": {"name": name}, "spec": spec,
    }))
    .unwrap()
}

fn violated(new: Value, old: Option<Value>) -> Vec<&'static str> {
    let old = old.map(object);
    violated_rules(&object(new), old.as_ref()).map(|rule| rule.path).collect()
}

#[test]
fn a_name_leaves_room_for_the_names_made_from_it() {
    let mut long = object(json!({"shards": 1}));
    long.metadata.name = Some("a".repeat(41));
    assert_eq!(violated_rules(&long, None).count(), 1);
    long.metadata.name = Some("a".repeat(40));
    assert_eq!(violated_rules(&long, None).count(), 0);
}

/// Regression: `my.cache` was admitted, and its Services were refused for ever.
#[test]
fn a_name_is_one_that_a_service_can_have() {
    for (name, faults) in [("my.cache", 1), ("1cache", 1), ("my-cache-1", 0)] {
        let mut named = object(json!({"shards": 1}));
        named.metadata.name = Some(name.to_owned());
        assert_eq!(violated_rules(&named, None).count(), faults, "{name}");
        named.status = Some(RedisClusterStatus::default());
        assert_eq!(violated_rules(&named, None).count(), 0, "{name} exists, and cannot be renamed");
    }
}

#[test]
fn hibernation_needs_persistence() {
    let mut spec = json!({"shards": 1, "hibernate": true});
    assert_eq!(violated(spec.clone(), None), ["spec.hibernate"]);
    spec["storage"] = json!({"size": "1Gi"});
    assert!(violated(spec.clone(), None).is_empty());
    spec["persistence"] = json!({"mode": "none"});
    assert_eq!(violated(spec.clone(), None), ["spec.hibernate"]);
    spec["persistence"] = json!({"mode": "aof"});
    assert!(violated(spec, None).is_empty());
}

#[test]
fn persistence_needs_storage() {
    let aof = json!({"shards": 1, "persistence": {"mode": "aof"}});
    assert_eq!(violated(aof, None), ["spec.persistence.mode"]);
    let stored = json!({"shards": 1, "persistence": {"mode": "aof"}, "storage": {"size": "1Gi"}});
    assert!(violated(stored, None).is_empty());
}

#[test]
fn storage_may_be_added_and_changed_but_removed_only_while_it_is_being_added() {
    let of = |storage: Value| json!({"shards": 1, "storage": storage});
    let old = || of(json!({"size": "1Gi", "storageClassName": "fast"}));
    assert!(violated(old(), Some(json!({"shards": 1}))).is_empty());
    for new in [json!({"size": "2Gi"}), json!({"size": "1Mi", "storageClassName": "slow"})] {
        assert!(violated(of(new), Some(old())).is_empty());
    }
    assert_eq!(violated(json!({"shards": 1}), Some(old())), ["spec.storage"]);
    let mut adding = object(old());
    let storage = crate::api::StorageStatus { adding: true, ..Default::default() };
    adding.status = Some(RedisClusterStatus { storage, ..Default::default() });
    assert_eq!(violated_rules(&object(json!({"shards": 1})), Some(&adding)).count(), 0);
}

#[test]
fn one_edit_removes_at_most_the_shards_that_it_may() {
    let of =
        |shards: u16, max_step: u16| json!({"shards": shards, "scaleIn": {"maxStep": max_step}});
    assert_eq!(violated(of(3, 1), Some(of(5, 1))), ["spec.shards"]);
    assert!(violated(of(4, 1), Some(of(5, 1))).is_empty());
    assert!(violated(of(1, 0), Some(of(9, 0))).is_empty());
    assert!(violated(of(9, 1), Some(of(1, 1))).is_empty());
}

#[test]
fn tls_may_be_turned_on_and_off_but_replication_needs_a_port() {
    let of = |tls: Value| json!({"shards": 1, "tls": tls});
    let whole = || of(json!({"secretName": "cert"}));
    let clients =
        |plain: bool| of(json!({"secretName": "cert", "bus": false, "plaintextPort": plain}));
    assert!(violated(whole(), None).is_empty());
    assert_eq!(violated(clients(false), None), ["spec.tls.bus"]);
    let without = || Some(json!({"shards": 1}));
    assert!(violated(whole(), without()).is_empty());
    assert!(violated(clients(true), without()).is_empty());
    assert!(violated(json!({"shards": 1}), Some(whole())).is_empty());
}

#[test]
fn only_an_issuer_takes_a_common_name_and_an_ip_family_is_named_once() {
    let tls = |tls| violated(json!({"shards": 1, "tls": tls}), None);
    assert!(tls(json!({"issuerRef": {"name": "a"}, "commonName": "cache"})).is_empty());
    assert_eq!(tls(json!({"secretName": "a", "commonName": "cache"})), ["spec.tls"]);
    let families = |all| violated(json!({"shards": 1, "networking": {"ipFamilies": all}}), None);
    assert!(families(json!(["IPv6", "IPv4"])).is_empty());
    assert_eq!(families(json!(["IPv6", "IPv6"])), ["spec.networking.ipFamilies"]);
}

#[test]
fn the_source_of_the_password_may_change_but_not_whether_there_is_one() {
    let of = |user| json!({"shards": 1, "auth": {"defaultUser": user}});
    let sources = json!([
        {}, {"secretRef": {"name": "a"}}, {"secretRef": {"name": "b"}}, {"disabled": true},
        {"passwordFile": "/a"},
    ]);
    let sources: Vec<_> = sources.as_array().unwrap().iter().cloned().map(of).collect();
    let open = of(json!({"noPassword": true}));
    assert!(violated(open.clone(), Some(open.clone())).is_empty());
    for one in &sources {
        assert!(sources.iter().all(|old| violated(one.clone(), Some(old.clone())).is_empty()));
        let path = "spec.auth.defaultUser.noPassword";
        assert_eq!(violated(one.clone(), Some(open.clone())), [path]);
        assert_eq!(violated(open.clone(), Some(one.clone())), [path]);
    }
    let both = of(json!({"noPassword": true, "passwordFile": "/a"}));
    assert_eq!(violated(both, None), ["spec.auth.defaultUser"]);
    let user = json!({"shards": 1, "auth": {"users": [{"name": "a"}]}});
    assert_eq!(violated(user, None), ["spec.auth.users"]);
}

#[test]
fn a_password_and_a_certificate_come_from_one_place() {
    let user = |user| violated(json!({"shards": 1, "auth": {"defaultUser": user}}), None).len();
    assert_eq!([json!({"generate": true}), json!({"disabled": true})].map(user), [0, 0]);
    let both = json!({"disabled": true, "secretRef": {"name": "a"}});
    assert_eq!([json!({"generate": false}), both].map(user), [1, 1]);
    let tls = |tls| violated(json!({"shards": 1, "tls": tls}), None).len();
    let both = json!({"secretName": "a", "issuerRef": {"name": "a"}});
    assert_eq!([json!({"issuerRef": {"name": "a"}}), json!({}), both].map(tls), [0, 1, 1]);
}

#[test]
fn snapshots_are_for_clusters_that_elect_or_have_no_replica_to_overwrite() {
    let faults = |(shards, replicas)| {
        let spec = json!({"shards": shards, "replicasPerShard": replicas,
            "storage": {"size": "1Gi"}, "persistence": {"mode": "snapshot"}});
        violated(spec, None).len()
    };
    assert_eq!([(3, 1), (2, 0), (2, 1)].map(faults), [0, 0, 1]);
}

#[test]
fn sentinel_is_enabled_only_in_standalone_mode() {
    let of = |mode, is_on| json!({"shards": 1, "mode": mode, "sentinel": {"enabled": is_on}});
    assert!(violated(of("Standalone", true), None).is_empty());
    let before = || Some(of("Standalone", true));
    assert_eq!(violated(of("Cluster", true), before()), ["spec.sentinel.enabled"]);
    assert!(violated(of("Cluster", false), before()).is_empty());
}
