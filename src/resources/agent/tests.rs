//! Tests of the agent's pod.

use super::*;
use crate::resources::tests::cluster;
use crate::validate::{Defaults, validate};

fn template(cluster: &ValidatedCluster, live_revision: &str) -> Value {
    let metadata = json!({"labels": {LABEL_REVISION: live_revision}});
    let live = json!({"spec": {"template": {"metadata": metadata}}});
    let set = agent_objects(cluster, cluster.new_cluster_id, None, &live).pop().unwrap();
    set.manifest["spec"]["template"].clone()
}

fn container(spec: Value) -> Value {
    template(&cluster(spec), "")["spec"]["containers"][0].clone()
}

/// The revisions were read from the StatefulSets that release 0.2.0 created for these objects.
#[test]
fn an_agent_of_0_2_0_keeps_its_pod_until_its_image_changes() {
    let store = json!({"url": "file:///nonexistent/store"});
    let backup = json!({"backup": {"destination": store, "continuous": true}});
    let limits = json!({"limits": {"memory": "1Gi"}});
    let restore = json!({"resources": limits, "bootstrap": {"recovery": {"source": store}}});
    for (name, uid, mut spec, revision, grace) in [
        ("a", "d9bdabbb-092c-474d-9629-7f60bd8ad64e", backup, "3115b26f08bf5060", 30),
        ("b", "50f331cc-42aa-45ca-8438-4f4f7444ef13", restore, "ce2c9ce630739fca", 0),
    ] {
        (spec["shards"], spec["replicasPerShard"]) = (json!(1), json!(0));
        let metadata = json!({"name": name, "namespace": "default", "uid": uid});
        let object = serde_json::from_value(json!({"metadata": metadata, "spec": spec})).unwrap();
        let with_tag = |tag: &str| {
            let (node_repository, node_tag) = ("holdfast/node".to_owned(), tag.to_owned());
            let defaults =
                Defaults { node_repository, node_tag, operator_namespace: None, has_dns: false };
            template(&validate(&object, &defaults).unwrap(), revision)
        };
        assert_eq!(with_tag("0.2.0")["metadata"]["labels"][LABEL_REVISION], revision);
        assert_eq!(with_tag("0.3.0")["spec"]["terminationGracePeriodSeconds"], grace);
    }
}

#[test]
fn a_setting_that_an_old_agent_would_ignore_keeps_it_from_starting() {
    let store = json!({"claimName": "a", "encryptionSecret": "key"});
    for (section, value) in [
        ("backup", json!({"destination": store})),
        ("bootstrap", json!({"recovery": {"source": store}})),
        ("bootstrap", json!({"import": {"files": {"source": store, "paths": ["a"]}}})),
        ("bootstrap", json!({"import": {"address": "a:1", "once": true}})),
    ] {
        let args = container(json!({"shards": 1, section: value}))["args"].clone();
        assert_eq!(args.as_array().unwrap()[2..], ["--needs-revision", "1"]);
        let settings = args[1].as_str().unwrap();
        assert!(settings.contains("/encryption/age.key") || settings.contains("\"once\":true"));
    }
    let plain = container(json!({"shards": 1, "backup": {"destination": {"claimName": "a"}}}));
    assert_eq!(plain["args"].as_array().unwrap().len(), 2);
}

#[test]
fn a_restore_that_replays_a_shard_requests_its_memory() {
    let request = |resources: Value, backup: Option<&str>| {
        let recovery = json!({"source": {"claimName": "a"}, "backup": backup});
        let spec =
            json!({"shards": 1, "resources": resources, "bootstrap": {"recovery": recovery}});
        let request = &container(spec)["resources"]["requests"]["memory"];
        quantity::bytes(request.as_str().unwrap()).unwrap() >> 20
    };
    let limit = json!({"limits": {"memory": "4Gi"}});
    assert_eq!(request(limit.clone(), None), 3072 + 64);
    assert_eq!(request(json!({"requests": {"memory": "1Gi"}}), None), 1024 + 64);
    assert_eq!(request(json!({}), None), 256);
    assert_eq!(request(limit, Some("nightly")), 64);
}

#[test]
fn the_egress_policies_of_the_manual_let_the_agent_reach_a_store() {
    let backup = json!({"shards": 1, "backup": {"destination": {"url": "s3://bucket"}}});
    let labels = template(&cluster(backup), "")["metadata"]["labels"].take();
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/networking.md");
    let page = std::fs::read_to_string(page).unwrap().replace("```", "---");
    let policies = page.split("---").filter(|text| text.contains("policyTypes: [Egress]"));
    let allows = |text: &str| {
        let policy: Value = serde_saphyr::from_str(text.trim_start_matches("yaml")).unwrap();
        let selector = policy["spec"]["podSelector"]["matchLabels"].as_object().unwrap();
        selector.iter().all(|(key, value)| labels[key] == *value)
            && policy["spec"]["egress"].to_string().contains("\"port\":443")
    };
    assert_eq!(policies.map(allows).collect::<Vec<_>>(), [false, true]);
}
