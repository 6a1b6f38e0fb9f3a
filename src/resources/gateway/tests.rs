//! Tests of the gateway's and Sentinel's objects.

use super::*;
use crate::resources::object::hash;
use crate::resources::tests::cluster;
use crate::resources::{arbiter_revision, configuration, connection, is_child_name, revision};

fn with(mut spec: Value, more: &Value) -> ValidatedCluster {
    spec.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    cluster(spec)
}

fn template(more: &Value) -> Value {
    let cluster = with(json!({"shards": 1, "gateway": {}}), more);
    gateway_deployment(&cluster).unwrap().manifest["spec"]["template"].take()
}

fn object(cluster: &ValidatedCluster, kind: Kind, name: &str) -> Value {
    let all = crate::resources::foundations(cluster, cluster.new_cluster_id, &BTreeMap::new());
    assert!(all.iter().all(|one| is_child_name("cache", one.kind, &one.name)));
    all.into_iter().find(|one| one.kind == kind && one.name == name).unwrap().manifest
}

#[test]
fn neither_a_gateway_nor_sentinel_changes_the_pods_of_the_nodes() {
    let revisions = |more| {
        let cluster = with(json!({"shards": 1, "mode": "Standalone"}), &more);
        [revision, arbiter_revision].map(|of| of(&cluster, cluster.new_cluster_id))
    };
    let both = json!({"gateway": {}, "sentinel": {"enabled": true}});
    assert_eq!(revisions(both), revisions(json!({})));
}

#[test]
fn edits_that_concern_only_the_nodes_keep_the_template() {
    for edit in [
        json!({"shards": 5, "replicasPerShard": 2}),
        json!({"mode": "Standalone", "databases": 4, "sentinel": {"enabled": true}}),
        json!({"resources": {"limits": {"cpu": 4, "memory": "1Gi"}}}),
        json!({"config": {"tcp-backlog": 1024, "timeout": 5}}),
        json!({"storage": {"size": "1Gi"}, "durability": {"mode": "Sync"}}),
        json!({"auth": {"defaultUser": {"secretRef": {"name": "other"}}}}),
        json!({"auth": {"defaultUser": {"passwordFile": "/vault/a"}}}),
        json!({"podTemplate": {"sidecars": [{"name": "a", "image": "a"}]}}),
        json!({"scheduling": {"spread": {"node": "Required"}}}),
        json!({"gateway": {"replicas": 5, "service": {"type": "LoadBalancer"}}}),
    ] {
        assert_eq!(template(&edit), template(&json!({})), "{edit}");
    }
}

/// A different hash means that upgrading the operator would disconnect every client.
#[test]
fn the_template_is_the_same_in_every_release() {
    let hashes = [json!({}), json!({"tls": {"secretName": "a"}})].map(|it| hash(&template(&it)));
    assert_eq!(hashes, ["da6029e0cdf4a15d", "f6833fa0bb2d9905"]);
}

#[test]
fn a_pod_has_the_control_password_and_the_certificate_and_no_other_secret() {
    let pod = template(&json!({
        "tls": {"secretName": "cert", "clientAuth": "Required"},
        "config": {"tls-protocols": "TLSv1.3"},
        "gateway": {"resources": {"limits": {"memory": "2Gi"}}},
    }));
    let volumes = pod["spec"]["volumes"].as_array().unwrap().iter();
    let secrets: Vec<_> = volumes.map(|volume| &volume["secret"]["secretName"]).collect();
    assert_eq!(secrets, ["cache-internal", "cert"]);
    let container = &pod["spec"]["containers"][0];
    assert_eq!(container["securityContext"]["readOnlyRootFilesystem"], true);
    let args: Vec<String> = serde_json::from_value(container["args"].clone()).unwrap();
    for expected in [
        "gateway --nodes cache-nodes.shop.svc:16379 --request-timeout 15 --port 0 --tls-port 6380",
        "--tls-auth-clients yes --tls-cluster yes --tls-protocols TLSv1.3",
        "--maxmemory 1073741824",
    ] {
        assert!(args.join(" ").contains(expected), "{args:?}");
    }
}

#[test]
fn protected_mode_is_off_only_for_a_cluster_without_a_password() {
    let is_off = |user| {
        let pod = template(&json!({"auth": {"defaultUser": user}}));
        pod.to_string().contains(r#""--protected-mode","no""#)
    };
    assert_eq!([json!({"noPassword": true}), json!({})].map(is_off), [true, false]);
}

#[test]
fn only_the_listed_clients_reach_the_gateway_and_sentinel() {
    let shop = json!({"podSelector": {"matchLabels": {"app": "shop"}}});
    let cluster = cluster(json!({
        "shards": 1, "mode": "Standalone", "gateway": {}, "sentinel": {"enabled": true},
        "networking": {"networkPolicy": {"clients": [shop]}},
    }));
    let first_peer = |policy: &str, port: u16| {
        let policy = object(&cluster, Kind::NetworkPolicy, policy);
        let mut rules = policy["spec"]["ingress"].as_array().unwrap().iter();
        let entry = json!({"port": port, "protocol": "TCP"});
        let rule = rules.find(|rule| rule["ports"].as_array().unwrap().contains(&entry));
        rule.unwrap()["from"][0].clone()
    };
    assert_eq!(first_peer("cache-gateway", 6379), shop);
    assert_eq!(first_peer("cache-nodes", 26379), shop);
    assert!(first_peer("cache-gateway", BUS_PORT).to_string().contains(APP_NAME));
}

#[test]
fn the_certificate_the_secret_and_the_configuration_name_both() {
    let cluster = cluster(json!({
        "shards": 1, "mode": "Standalone", "tls": {"issuerRef": {"name": "a"}},
        "auth": {"defaultUser": {"noPassword": true}},
        "gateway": {}, "sentinel": {"enabled": true, "masterName": "jobs"},
    }));
    let certificate = object(&cluster, Kind::Certificate, "cache-nodes");
    for name in ["cache-gateway.shop.svc", "cache-sentinel.shop.svc"] {
        assert!(certificate["spec"]["dnsNames"].as_array().unwrap().contains(&json!(name)));
    }
    let secret = connection(&cluster, &BTreeMap::new(), "").unwrap().object.manifest;
    let keys = ["gateway-uri", "sentinel-host", "sentinel-port", "sentinel-master-name"];
    assert_eq!(
        keys.map(|key| &secret["stringData"][key]),
        ["rediss://cache-gateway.shop.svc:6380", "cache-sentinel.shop.svc", "26379", "jobs"]
    );
    let text = configuration(&cluster, cluster.new_cluster_id);
    assert!(text.contains("\n#holdfast-if-known sentinel-port 26379\n"), "{text}");
    let service = object(&cluster, Kind::Service, "cache-sentinel");
    assert_eq!(service["spec"]["ports"][0]["targetPort"], 26379);
    let pods = "cache-0-0.cache-nodes.shop.svc:26379,cache-0-1.cache-nodes.shop.svc:26379";
    assert_eq!(secret["stringData"]["sentinel-addresses"], pods);
    let headless = object(&cluster, Kind::Service, "cache-nodes");
    let ports = headless["spec"]["ports"].as_array().unwrap().iter();
    assert_eq!(ports.filter_map(|it| it["targetPort"].as_u64()).collect::<Vec<_>>(), [6383, 26379]);
}

#[test]
fn the_settings_reach_the_process_and_a_long_drain_reaches_kubernetes_and_istio() {
    let gateway = json!({
        "idleTimeoutSeconds": 60, "maxClients": 500, "drainSeconds": 180, "splitTransactions": true,
        "closeOnFailure": true,
    });
    let object = gateway_deployment(&cluster(json!({"shards": 1, "gateway": gateway}))).unwrap();
    let (spec, pod) = (&object.manifest["spec"], &object.manifest["spec"]["template"]);
    let args: Vec<String> =
        serde_json::from_value(pod["spec"]["containers"][0]["args"].clone()).unwrap();
    let expected = "--timeout 60 --maxclients 500 --drain-delay 180 --drain-timeout 200 \
                    --split-transactions yes --close-on-failure yes";
    assert!(args.join(" ").contains(expected), "{args:?}");
    assert_eq!(spec["minReadySeconds"], 180);
    assert_eq!(pod["spec"]["terminationGracePeriodSeconds"], 210);
    let proxy = &pod["metadata"]["annotations"]["proxy.istio.io/config"];
    assert_eq!(proxy, "terminationDrainDuration: 200s");
}
