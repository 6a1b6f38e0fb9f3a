//! `kubectl holdfast check-platform` tells a sound platform from a faulty one, and leaves nothing.

use std::process::{Child, Stdio};

use holdfast_e2e::context::command;
use holdfast_e2e::world::{WAIT_MAX, run, text};
use holdfast_e2e::{World, program};
use serde_json::{Value, json};

const KINDS: &str =
    "rediscluster,statefulset,pod,pvc,service,secret,configmap,serviceaccount,networkpolicy,pdb";

fn start(args: &[&str]) -> Child {
    let mut plugin = command(&program("kubectl-holdfast"));
    plugin
        .args(["check-platform", "--output=json"])
        .args(args)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap()
}

/// The first letter of each check's result, and the whole output.
fn results(plugin: Child) -> (String, String) {
    let output = plugin.wait_with_output().unwrap();
    let rows: Vec<Value> = serde_json::from_slice(&output.stdout).unwrap();
    let letters: String = rows.iter().map(|row| &row["result"].as_str().unwrap()[..1]).collect();
    assert_eq!(output.status.success(), !letters.contains('F'));
    (letters, text(&output.stdout))
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn all_checks_pass_apart_from_the_policies_that_the_test_cluster_does_not_enforce() {
    let (letters, output) = results(start(&[]));
    assert_eq!(letters, "PWPPPPP", "{output}");
    assert!(!run("kubectl", &["get", "namespaces"], None).contains("holdfast-check"));
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn a_failed_or_interrupted_check_removes_only_its_own_objects() {
    let world = World::new("platform");
    world.create("other", "shards: 3\nreplicasPerShard: 0\nstorage: {size: 1Gi}");
    let (objects, pods) = (|| world.kubectl(&["get", KINDS, "--output=name"]), world.pods("other"));
    let (before, here) = (objects(), &format!("--namespace={}", world.namespace));

    let (letters, output) = results(start(&[here, "--storage-class=missing", "--timeout=60"]));
    assert!(letters == "FSSSSSP" && output.contains(r#"\"missing\" not found"#), "{output}");

    let plugin = start(&[here]);
    world.wait("the probe", WAIT_MAX, || objects().contains("-probe").then_some(()));
    run("kill", &["-INT", &plugin.id().to_string()], None);
    let (letters, output) = results(plugin);
    assert!(letters.ends_with("SP") && output.contains("interrupted"), "{output}");

    world.wait("the garbage collector", WAIT_MAX, || (objects() == before).then_some(()));
    assert_eq!(world.pods("other"), pods);
    world.end();
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn a_retained_volume_is_reported_although_its_claim_was_never_bound() {
    let world = World::new("retained");
    let here = &format!("--namespace={}", world.namespace);
    let plugin = start(&[here, "--storage-class=missing", "--timeout=10"]);
    let claims = || world.kubectl(&["get", "pvc", "--output=jsonpath={.items[*].metadata.name}"]);
    let claim = world.wait("a claim", WAIT_MAX, || Some(claims().split_once(' ')?.0.to_owned()));
    // As if it were provisioned too late. The other UID keeps it from being bound.
    let spec = json!({
        "capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"],
        "csi": {"driver": "missing.example", "volumeHandle": "late"},
        "claimRef": {"namespace": world.namespace, "name": claim, "uid": "other"},
    });
    let metadata = json!({"name": world.namespace});
    let volume =
        json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec});
    world.apply(&volume.to_string()).unwrap();
    let (letters, output) = results(plugin);
    world.kubectl(&["delete", "pv", &world.namespace]);
    assert_eq!(letters, "FSSSSSW", "{output}");
    assert!(output.contains(&format!("disks: {}", world.namespace)), "{output}");
    world.end();
}
