//! `spec.config` takes directives as users write them, and the API server refuses what it can.

use holdfast_e2e::World;
use holdfast_e2e::redis_nodes::connect;
use holdfast_e2e::world::{WAIT_MAX, manifest, run};
use serde_json::{Value, json};

const SPEC: &str = r#"shards: 1
config:
  activedefrag: yes
  rdbchecksum: no
  HZ: 20
  hash-max-ziplist-entries: 7
  latency-tracking-info-percentiles: 99.9
  client-output-buffer-limit: pubsub 64Mi 16mb 30
  syslog-ident: "a\"\nport 1\\""#;

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn directives_reach_the_nodes_and_mistakes_are_refused() {
    let world = World::new("config");
    for (config, remedy) in [
        ("maxmemory: 1gb", "spec.maxMemory"),
        ("appendonly: yes", "spec.persistence.mode"),
        ("save: ''", "spec.persistence.mode"),
        ("maxmemory-policy: lru", "allkeys-lru"),
        ("maxmemory-samples: 65", "64"),
        ("hz: 1.5", "integer"),
    ] {
        let spec = format!("shards: 1\nconfig: {{{config}}}");
        let refused = world.apply(&manifest("bad", &spec)).expect_err(config);
        println!("{}", refused.trim());
        assert!(refused.contains("spec.config.") && refused.contains(remedy), "{refused}");
    }

    world.create("cache", SPEC);
    let password = world.password("cache");
    let limits = "normal 0 0 0 slave 268435456 67108864 60 pubsub 67108864 16777216 30";
    for pod in world.pods("cache") {
        let mut node = connect(&pod.ip, &password, WAIT_MAX).unwrap();
        for (name, value) in [
            ("activedefrag", "yes"),
            ("rdbchecksum", "no"),
            ("hz", "20"),
            ("hash-max-listpack-entries", "7"),
            ("latency-tracking-info-percentiles", "99.9"),
            ("client-output-buffer-limit", limits),
            ("syslog-ident", "a\"\nport 1\\"),
            ("port", "6379"),
        ] {
            let reply: Vec<String> =
                redis::cmd("CONFIG").arg("GET").arg(name).query(&mut node).unwrap();
            assert_eq!(reply, [name, value]);
        }
    }

    world.edit("cache", json!({"config": {"hz": 30, "no-such": {"a": [1]}}}));
    world.wait_for_condition("cache", "Ready", "False InvalidSpec");
    let rejected = world.object("cache").unwrap()["status"]["config"]["rejected"].to_string();
    assert!(rejected.contains("same directive as HZ") && rejected.contains("no-such"));
    world.change("cache", json!({"config": {"hz": null, "no-such": null}}));
    world.end();
}

/// Uses a copy of the CRD in another group, so that other tests keep the real schema.
#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn an_object_stored_under_the_first_schema_stays_editable() {
    let world = World::new("config-stored");
    let group = format!("{}.example.com", world.namespace);
    let name = format!("storedclusters.{group}");
    let real = world.kubectl(&["get", "crd", "redisclusters.holdfast.dev", "-o=json"]);
    let mut crd: Value = real.parse().unwrap();
    crd["metadata"] = json!({"name": name});
    crd["spec"]["group"] = json!(group);
    crd["spec"]["names"] = json!({"kind": "StoredCluster", "plural": "storedclusters"});
    let field = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/config";
    let first =
        json!({"type": "object", "additionalProperties": {"x-kubernetes-int-or-string": true}});
    let today = std::mem::replace(crd.pointer_mut(field).unwrap(), first);
    run("kubectl", &["create", "-f", "-"], Some(&crd.to_string()));
    let object = json!({
        "apiVersion": format!("{group}/v1alpha1"), "kind": "StoredCluster",
        "metadata": {"name": "old"},
        "spec": {"shards": 1, "config": {"maxmemory": "1gb", "maxclients": 0}},
    });
    world.wait("the object is stored", WAIT_MAX, || world.apply(&object.to_string()).ok());

    let upgrade = json!([{"op": "replace", "path": field, "value": today}]).to_string();
    world.kubectl(&["patch", "crd", &name, "--type=json", "-p", &upgrade]);
    let is_admitted = |spec: Value, dry_run: &str| {
        let patch = json!({ "spec": spec }).to_string();
        let args = ["patch", &name, "old", "--type=merge", "-p", &patch, dry_run];
        world.try_kubectl(&args).status.success()
    };
    world.wait("the new schema is served", WAIT_MAX, || {
        (!is_admitted(json!({"config": {"save": ""}}), "--dry-run=server")).then_some(())
    });
    let edits = [json!({"shards": 2}), json!({"config": {"activedefrag": true}})];
    let admitted = edits.map(|spec| is_admitted(spec, "--dry-run=none"));
    run("kubectl", &["delete", "crd", &name], None);
    assert_eq!(admitted, [true, true]);
    world.end();
}
