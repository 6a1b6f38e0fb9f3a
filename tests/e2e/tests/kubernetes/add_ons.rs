//! The operator creates objects for cert-manager and the Prometheus operator, and the status
//! reports when either is missing. The test stands in for both. It also covers the less common spec
//! fields.

use holdfast_e2e::World;
use holdfast_e2e::secrets::{Authority, secret};
use holdfast_e2e::world::{WAIT_MAX, manifest, run};
use serde_json::json;

const SPEC: &str = "shards: 3
tls: {issuerRef: {name: ca}}
monitoring: {podMonitor: {enabled: true, labels: {release: mine}}}
storage: {size: 1Gi}
persistence: {mode: snapshot}
config: {tcp-backlog: 1024}
networking: {ipFamilies: [IPv4], endpointType: ip}
auth:
  defaultUser: {disabled: true}
  users: [{name: app, passwordSecretRefs: [{name: app}], rules: '+@all ~*'}]";

/// Creates a CRD that accepts any fields, and returns its name.
fn define(world: &World, group: &str, kind: &str) -> String {
    let plural = format!("{}s", kind.to_lowercase());
    let name = format!("{plural}.{group}");
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let version = json!({"name": "v1", "served": true, "storage": true,
        "schema": {"openAPIV3Schema": schema}});
    let definition = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": name},
        "spec": {"group": group, "scope": "Namespaced", "versions": [version],
            "names": {"kind": kind, "plural": plural}},
    });
    // `apply` would overwrite a real CRD.
    run("kubectl", &["create", "-f", "-"], Some(&definition.to_string()));
    world.kubectl(&["wait", "--for=condition=Established", "crd", &name]);
    name
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn a_certificate_and_a_pod_monitor_are_asked_for_once_their_kinds_are_known() {
    let world = World::new("add-ons");
    world.apply(&secret("app", &[("password", "marked-app")])).unwrap();
    world.apply(&manifest("cache", SPEC)).unwrap();
    world.wait("the status names what is missing", WAIT_MAX, || {
        let operation = world.object("cache")?["status"]["operation"].to_string();
        operation.contains("cert-manager is not installed").then_some(())
    });
    let certificates = define(&world, "cert-manager.io", "Certificate");
    let monitors = define(&world, "monitoring.coreos.com", "PodMonitor");
    let names = world.wait("a certificate is asked for", WAIT_MAX, || {
        let names = world.kubectl(&["get", &certificates, "-o=jsonpath={..dnsNames}"]);
        serde_json::from_str(&names).ok()
    });
    let authority = Authority::generate();
    world.apply(&authority.secret("cache-tls", names)).unwrap();
    world.wait_ready("cache", WAIT_MAX);
    assert!(!world.kubectl(&["get", "secrets"]).contains("default-user"));

    let monitored = || !world.kubectl(&["get", &monitors, "-l=release=mine", "-o=name"]).is_empty();
    assert!(monitored());
    world.change("cache", json!({"monitoring": null}));
    assert!(!monitored());

    let ask = |line: &str| {
        let (ca, ip) = (authority.file.path().display(), &world.pods("cache")[0].ip);
        let all = format!("-c --tls --cacert {ca} -h {ip} -p 6380 --user app -a marked-app {line}");
        run("redis-cli", &all.split(' ').collect::<Vec<_>>(), None)
    };
    assert_eq!(ask("CONFIG GET tcp-backlog"), "tcp-backlog\n1024\n");
    assert_eq!(ask("SET k saved"), "OK\n");
    world.kubectl(&["delete", "pods", "--all"]);
    world.wait("new pods", WAIT_MAX, || {
        world.pods("cache").iter().filter(|pod| pod.ready).nth(5).map(drop)
    });
    world.wait_ready("cache", WAIT_MAX);
    assert_eq!(ask("GET k"), "saved\n");
    world.end();
    run("kubectl", &["delete", "crd", &certificates, &monitors], None);
}
