//! Tests of the agent's pod.

use super::*;
use crate::resources::tests::cluster;

fn template(cluster: &ValidatedCluster) -> Value {
    let set = agent_objects(cluster, cluster.new_cluster_id, None).pop().unwrap();
    set.manifest["spec"]["template"].clone()
}

fn container(spec: Value) -> Value {
    template(&cluster(spec))["spec"]["containers"][0].clone()
}

#[test]
fn only_a_job_with_settings_of_revision_1_asks_for_it() {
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
    let labels = template(&cluster(backup))["metadata"]["labels"].take();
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
