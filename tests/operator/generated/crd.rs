//! `crds/redisclusters.yaml` matches the types, and the samples are valid.

use holdfast::api::{RULES, RedisCluster, crd, crd_yaml};
use holdfast::validate::{Defaults, validate};

use crate::files::{assert_fresh, path};

#[test]
fn the_definition_in_the_repository_is_the_one_that_the_types_make() {
    assert_fresh("crds/redisclusters.yaml", &crd_yaml().unwrap());
    for file in ["crds/redisbackups.yaml", "charts/holdfast/files/redisbackups.yaml"] {
        assert_fresh(file, &holdfast::api::backup_crd_yaml().unwrap());
        assert_fresh(
            &file.replace("backups", "users"),
            &holdfast::api::RedisUser::definition_yaml().unwrap(),
        );
    }
}

/// Client-side `kubectl apply` copies the CRD into an annotation of at most 256 KiB.
#[test]
fn the_definition_is_well_within_the_limit_of_kubectl_apply() {
    let kib = serde_json::to_string(&crd()).unwrap().len() / 1024;
    assert!(kib <= 216, "{kib} KiB");
}

#[test]
fn a_quantity_is_any_number_or_string_and_nothing_else() {
    let crd = serde_json::to_value(crd()).unwrap();
    let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
    let spec = |amount: &str| -> serde_json::Value {
        let resources = format!("{{requests: {{cpu: {amount}}}}}");
        let others = format!("[{{name: a, image: a, resources: {resources}}}]");
        let template = format!("{{sidecars: {others}, initContainers: {others}}}");
        let text = format!("{{shards: 1, resources: {resources}, podTemplate: {template}}}");
        serde_saphyr::from_str(&text).unwrap()
    };
    let errors = |amount| holdfast_api_store::schema::validate(schema, &spec(amount), "spec").len();
    assert_eq!(["0.5", "0", "2", "500m"].map(errors), [0; 4]);
    assert_eq!(["true", "[]", "{a: 1}"].map(errors), [3; 3]);
    let mut spec = spec("0.5");
    spec["podTemplate"]["sidecars"][0]["name"] = "b".into();
    let object = RedisCluster::new("a", serde_json::from_value(spec).unwrap());
    assert_eq!(validate(&object, &defaults()).unwrap().requests["cpu"], "0.5");
}

#[test]
fn every_field_is_described_for_kubectl_explain() {
    let crd = serde_json::to_value(crd()).unwrap();
    let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
    let mut bare = Vec::new();
    for part in ["spec", "status"] {
        find_bare(&schema["properties"][part], part, &mut bare);
    }
    assert!(bare.is_empty(), "fields without a description: {bare:?}");
}

fn find_bare(schema: &serde_json::Value, path: &str, bare: &mut Vec<String>) {
    let Some(fields) = schema["properties"].as_object() else { return };
    for (name, field) in fields {
        let path = format!("{path}.{name}");
        if field["description"].as_str().is_none_or(str::is_empty) {
            bare.push(path.clone());
        }
        find_bare(field, &path, bare);
        find_bare(&field["items"], &path, bare);
    }
}

#[test]
fn every_rule_stands_in_the_definition_with_its_message() {
    let text = crd_yaml().unwrap();
    for rule in RULES {
        assert!(text.contains(rule.message), "{}", rule.path);
    }
}

fn defaults() -> Defaults {
    Defaults {
        node_repository: "node".into(),
        node_tag: "1".into(),
        operator_namespace: None,
        has_dns: true,
        for_new_clusters: holdfast::api::CreationDefaults::current("1Gi"),
    }
}

#[test]
fn every_sample_is_valid_and_has_no_unknown_field() {
    let schema = serde_json::to_value(crd()).unwrap();
    let schema = &schema["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
    let mut samples = 0;
    for entry in std::fs::read_dir(path("crds/samples")).unwrap() {
        let path = entry.unwrap().path();
        let text = std::fs::read_to_string(&path).unwrap();
        for document in text.split("\n---\n") {
            let value: serde_json::Value = serde_saphyr::from_str(document).unwrap();
            if value["kind"] == "RedisUser" {
                crate::manual::check(document).unwrap();
                continue;
            }
            let mut unknown = Vec::new();
            find_unknown(schema, &value, "", &mut unknown);
            assert!(unknown.is_empty(), "{}: {unknown:?}", path.display());
            let object: RedisCluster = serde_json::from_value(value).unwrap();
            if let Err(faults) = validate(&object, &defaults()) {
                panic!("{}: {faults:?}", path.display());
            }
        }
        samples += 1;
    }
    assert!(samples >= 3, "only {samples} samples");
}

/// `maxLagBytes: 1Mi` must be accepted. A plain number above 2 GiB must not make the object
/// unreadable, or no replica would be promoted.
#[test]
fn bytes_may_be_written_as_a_quantity_or_as_a_number_of_any_size() {
    for (small, large) in [("1Mi", "4Gi"), ("1048576", "4294967296")] {
        let text = format!(
            "{{apiVersion: holdfast.dev/v1alpha1, kind: RedisCluster, metadata: {{name: a}}, spec: \
             {{shards: 1, maxMemory: {large}, storage: {{size: {large}}}, \
             resources: {{limits: {{memory: {large}}}}}, update: {{maxLagBytes: {small}}}, \
             rebalance: {{bandwidthPerSecond: {large}}}}}}}"
        );
        let cluster = validate(&serde_saphyr::from_str(&text).unwrap(), &defaults()).unwrap();
        let read = [
            cluster.max_memory_bytes,
            cluster.memory_limit_bytes(),
            cluster.rebalance.bytes_per_second,
        ];
        assert_eq!((read, cluster.max_lag_bytes), ([Some(1 << 32); 3], 1 << 20));
    }
}

fn find_unknown(
    schema: &serde_json::Value,
    value: &serde_json::Value,
    path: &str,
    unknown: &mut Vec<String>,
) {
    let Some(fields) = value.as_object() else { return };
    if !schema["additionalProperties"].is_null() || schema["properties"].is_null() {
        return;
    }
    for (name, field) in fields {
        let path = format!("{path}.{name}");
        let of_object = matches!(path.as_str(), ".apiVersion" | ".kind" | ".metadata");
        match &schema["properties"][name] {
            serde_json::Value::Null if !of_object => unknown.push(path),
            known if !of_object => find_unknown(known, field, &path, unknown),
            _ => {}
        }
    }
}
