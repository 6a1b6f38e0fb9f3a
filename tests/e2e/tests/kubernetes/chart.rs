//! The chart renders with any values and passes `helm test`. An upgrade updates the CRD and
//! restarts no node, and the nodes then roll to the new image without losing a write. The samples
//! become Ready, and checkov has no findings.

use std::collections::BTreeSet;
use std::time::Instant;

use holdfast_e2e::world::{OPERATORS, WAIT_MAX, helm, manifest, required_program, run};
use holdfast_e2e::{Load, World, in_repository, other_tag};
use serde_json::{Value, json};

fn render(values: &str) -> String {
    let chart = in_repository("charts/holdfast");
    helm(&["template", "holdfast", &chart, "--kube-version=1.31.0", "--set", values])
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn every_combination_of_values_renders_and_the_default_stays_in_its_namespace() {
    let world = World::new("values");
    let monitors = "metrics.serviceMonitor.enabled=true,metrics.podMonitor.enabled=true,\
                    metrics.alerts.enabled=true,metrics.dashboard.enabled=true";
    let bare = "crds.install=false,networkPolicy.enabled=false,metrics.service=false,replicas=1";
    let scheduling = "nodeSelector.a=b,tolerations[0].operator=Exists,imagePullSecrets[0].name=a";
    for scope in ["clusterWide=false", "clusterWide=true", "watchNamespaces={a,b}"] {
        for more in [monitors, bare, scheduling, "nodeAccess=true", "nodeAccess=false"] {
            let is_wide = scope == "clusterWide=true" || more == "nodeAccess=true";
            let rendered = render(&format!("{scope},{more}"));
            assert_eq!(rendered.contains("kind: ClusterRoleBinding"), is_wide, "{scope},{more}");
            let rendered = render(&format!("{scope},{more},userRoles=false"));
            assert_eq!(rendered.contains("kind: ClusterRole"), is_wide, "{scope},{more}");
        }
    }
    assert!(!render("crds.install=false").contains("kind: ClusterRole"));
    let chart = in_repository("charts/holdfast");
    let on_openshift = |values: &str| {
        let group = "--api-versions=security.openshift.io/v1";
        helm(&["template", &chart, "--kube-version=1.31.0", group, "--set", values])
    };
    let has_ids =
        |text: String| text.contains("runAsUser: 65532") || text.contains("fsGroup: 65532");
    assert!(!has_ids(on_openshift("replicas=2")) && !has_ids(render("openshift=true")));
    assert!(has_ids(on_openshift("openshift=false")) && has_ids(render("replicas=2")));
    let labelled = render(r"podLabels.a=kept,podLabels.app\.kubernetes\.io/component=other");
    assert!(labelled.contains(" a: kept") && !labelled.contains("component: other"));
    world.end();
}

/// The former chart is this one with a CRD that lacks a field. `rig::upgrade` uses a release.
#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn an_upgrade_brings_the_definition_and_restarts_no_node() {
    let world = World::new("upgrade");
    let (chart, copy) = (in_repository("charts/holdfast"), tempfile::tempdir().unwrap());
    let former = copy.path().join("holdfast").display().to_string();
    run("cp", &["-r", &chart, &former], None);
    let definition = format!("{former}/files/redisclusters.yaml");
    run("sed", &["-i", "s/ maxParallelShards:/ formerly:/", &definition], None);
    let values: Value = helm(&["get", "values", "holdfast", "-o", "json"]).parse().unwrap();
    let install = |chart: &str, tag: &str| {
        let values = format!("clusterWide=true,image.tag={tag},nodeImage.tag={tag}");
        helm(&["upgrade", "holdfast", chart, "--wait", "--set", &values]);
        run("kubectl", &["-n", OPERATORS, "rollout", "status", "deployment/holdfast"], None);
        world.kubectl(&["get", "crd", "redisclusters.holdfast.dev", "-o", "yaml"])
    };
    let former = install(&former, &other_tag());
    world.create("cache", "shards: 3");
    world.create("durable", "shards: 1\nstorage: {size: 1Gi}\npersistence: {mode: aof}");
    let clusters = [("cache", 3), ("durable", 1)]
        .map(|(name, shards)| (name, world.pods(name), Load::start(&world, name, shards)));
    let tag = values["image"]["tag"].as_str().unwrap();
    let present = install(&chart, tag);
    assert!(!former.contains(" maxParallelShards:"));
    assert!(present.contains(" maxParallelShards:"));
    helm(&["test", "holdfast"]);
    world.wait("the new operator offers its image", WAIT_MAX, || {
        world.object("cache")?["status"].get("newerNodeImage").map(drop)
    });
    world.change("cache", json!({"update": {"maxParallelShards": 2}}));
    for (name, before, _) in &clusters {
        assert_eq!(&world.pods(name), before);
        assert!(before.iter().all(|pod| world.restarts_of(&pod.name) == 0));
        assert_nodes_run(&world, name, &other_tag());
    }
    for (name, _, load) in clusters {
        world.change(name, json!({"image": {"tag": tag}}));
        assert_nodes_run(&world, name, tag);
        let rolled = Instant::now();
        world.wait("the new nodes take writes", WAIT_MAX, || {
            load.has_written_since(rolled).then_some(())
        });
        load.finish(&world, name, &[]).assert_unharmed();
    }
    world.end();
}

fn assert_nodes_run(world: &World, cluster: &str, tag: &str) {
    let selector = format!("--selector=holdfast.dev/cluster={cluster}");
    let images = world.kubectl(&["get", "pods", &selector, "-o=jsonpath={..containers[0].image}"]);
    assert!(images.split(' ').all(|image| image.ends_with(&format!(":{tag}"))), "{images}");
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn every_sample_becomes_ready_and_goes_with_its_namespace() {
    let world = World::new("samples");
    world.kubectl(&[
        "label",
        "ns",
        &world.namespace,
        "pod-security.kubernetes.io/enforce=restricted",
    ]);
    for applied in
        world.kubectl(&["apply", "-o=name", "-f", &in_repository("crds/samples")]).lines()
    {
        let name = applied.rsplit('/').next().unwrap();
        // A restore or an import waits for a source, which the user provides.
        if applied.starts_with("redisuser") {
            world.kubectl(&["wait", "--for=condition=Ready", applied, "--timeout=180s"]);
        } else if world.object(name).unwrap()["spec"]["bootstrap"].is_null() {
            world.wait_ready(name, WAIT_MAX);
        }
    }
    // This adds a finalizer, which must not block the namespace's deletion.
    world.change("durable", json!({"storage": {"retention": {"whenDeleted": "Delete"}}}));
    let namespace = format!("namespace/{}", world.namespace);
    world.end();
    run("kubectl", &["wait", "--for=delete", &namespace, "--timeout=180s"], None);
}

/// Image digests and resources are left to the user, so the test sets them.
#[test]
#[ignore = "needs a Kubernetes cluster and checkov (HOLDFAST_E2E_CONTEXT)"]
fn checkov_finds_nothing_in_the_chart_and_in_the_pods() {
    let checkov = required_program("HOLDFAST_CHECKOV", "checkov", &["--version"], "checkov");
    let world = World::new("checkov");
    let digest = format!("sha256:{}", "0".repeat(64));
    let resources =
        "resources: {requests: {cpu: 10m, memory: 64Mi}, limits: {cpu: 1, memory: 1Gi}}";
    let more = "storage: {size: 1Gi}\ntls: {secretName: a}";
    for (name, more) in [("plain", ""), ("more", more)] {
        let spec = format!("shards: 1\nimage: {{digest: '{digest}'}}\n{resources}\n{more}");
        world.apply(&manifest(name, &spec)).unwrap();
        world.wait("the pods are made", WAIT_MAX, || (world.pods(name).len() == 2).then_some(()));
    }
    let kinds = "pods,statefulsets,networkpolicies,services,configmaps,serviceaccounts";
    let made = world.kubectl(&["get", kinds, "-l=holdfast.dev/cluster", "-o=yaml"]);
    // checkov skips hidden directories.
    let folder = tempfile::TempDir::with_prefix("checkov").unwrap();
    std::fs::write(folder.path().join("made.yaml"), made).unwrap();
    std::fs::write(folder.path().join("chart.yaml"), render(&format!("image.digest={digest}")))
        .unwrap();
    let folder = format!("--directory={}", folder.path().display());
    let args = [&folder, "--framework=kubernetes", "--skip-download", "--soft-fail", "-o=json"];
    let report: Value = run(&checkov, &args, None).parse().unwrap();
    let of = |list: &str, field: &str| -> BTreeSet<String> {
        let checks = report["results"][list].as_array().unwrap().iter();
        checks.map(|check| check[field].as_str().unwrap().to_owned()).collect()
    };
    println!("checkov: {}", report["summary"]);
    assert_eq!(of("failed_checks", "check_id"), [].into(), "{:?}", of("failed_checks", "resource"));
    assert_eq!(of("skipped_checks", "check_id"), ["CKV_K8S_38".to_owned()].into());
    assert!(of("passed_checks", "resource").contains(&format!("Pod.{}.more-0-1", world.namespace)));
    world.end();
}
