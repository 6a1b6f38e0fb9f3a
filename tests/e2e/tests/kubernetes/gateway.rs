//! The gateway with TLS and users, and the objects that lead applications to it.

use std::net::TcpStream;
use std::process::Command;

use holdfast_e2e::World;
use holdfast_e2e::secrets::{Authority, secret};
use holdfast_e2e::world::{WAIT_MAX, text};
use serde_json::{Value, json};

const SPEC: &str = "\
shards: 3
replicasPerShard: 0
gateway: {replicas: 1, splitTransactions: true}
tls: {secretName: certificate}
auth: {users: [{name: app, rules: '+@read +@write ~app:*', passwordSecretRefs: [{name: app}]}]}
networking: {networkPolicy: {clients: [{podSelector: {matchLabels: {app: shop}}}]}}";

/// The pods that a selector of a NetworkPolicy matches.
fn selected(world: &World, selector: &Value) -> usize {
    let labels = selector["matchLabels"].as_object().unwrap().iter();
    let labels = labels.map(|(key, value)| format!("{key}={value}"));
    let sets = selector["matchExpressions"].as_array().into_iter().flatten();
    let sets = sets.map(|set| format!("{} in {}", set["key"], set["values"]));
    let all = labels.chain(sets).collect::<Vec<_>>().join(",");
    let all = all.replace('"', "").replace('[', "(").replace(']', ")");
    world.kubectl(&["get", "pods", "-o=name", "-l", &all]).lines().count()
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn a_user_reaches_every_shard_over_tls_by_the_connection_secret() {
    let (world, authority) = (World::new("gateway-tls"), Authority::generate());
    let host = format!("cache-gateway.{}.svc", world.namespace);
    let names = vec![format!("*.cache-nodes.{}.svc.cluster.local", world.namespace), host.clone()];
    world.apply(&authority.secret("certificate", names)).unwrap();
    world.apply(&secret("app", &[("password", "marked-app")])).unwrap();
    world.create("cache", SPEC);
    let status = world.object("cache").unwrap()["status"].take();
    assert_eq!(status["endpoints"]["gateway"], format!("{host}:6380"));
    assert_eq!(status["gateway"]["readyReplicas"], 1);

    let (uri, password) = (world.connection("cache", "gateway-uri"), world.password("cache"));
    assert_eq!(world.connection("cache", "gateway-host"), host);
    assert_eq!(uri, format!("rediss://default:{password}@{host}:6380"));
    // This test's client runs outside Kubernetes, where the Service's name may not resolve.
    let address = holdfast_e2e::address(&world.service_ip("cache-gateway"), 6380);
    let ask = |login: &str, line: &str| {
        let mut client = Command::new("timeout");
        client.args(["20", "redis-cli", "-u", &format!("rediss://{login}@{address}"), "--cacert"]);
        let output = client.arg(authority.file.path()).args(line.split(' ')).output().unwrap();
        text(&output.stdout).split_whitespace().collect::<Vec<_>>().join(" ")
    };
    let (default, app) = (format!("default:{password}"), "app:marked-app");
    world.wait("the Service answers", WAIT_MAX, || (ask(&default, "PING") == "PONG").then_some(()));
    // One key for each shard.
    assert_eq!(ask(app, "MSET app:{a} 1 app:{b} 2 app:{c} 3"), "OK");
    assert_eq!(ask(app, "MGET app:{c} app:{a} app:{b}"), "3 1 2");
    assert!(ask(app, "SET other 1").starts_with("NOPERM"));
    assert!(ask("app:wrong", "GET app:{a}").starts_with("NOAUTH"));
    assert_eq!(ask(&default, "DBSIZE"), "3");
    assert!(TcpStream::connect((world.gateways("cache")[0].ip.as_str(), 6379)).is_err());

    let policy = world.kubectl(&["get", "networkpolicy", "cache-gateway", "-o=json"]);
    let policy = policy.parse::<Value>().unwrap()["spec"].take();
    let admitted = |port: u16| {
        let has_port = |rule: &&Value| {
            rule["ports"].as_array().unwrap().iter().any(|entry| entry["port"] == port)
        };
        let rules = policy["ingress"].as_array().unwrap().iter().filter(has_port);
        rules.map(|rule| rule["from"].clone()).collect::<Vec<_>>()
    };
    assert_eq!(admitted(6380), [json!([{"podSelector": {"matchLabels": {"app": "shop"}}}])]);
    assert_eq!(selected(&world, &policy["podSelector"]), 4);
    assert_eq!(selected(&world, &admitted(16379)[0][0]["podSelector"]), 4);
    world.end();
}
