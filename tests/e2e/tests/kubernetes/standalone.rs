//! Standalone mode: its addresses, its connection Secret, and the way to cluster mode and back.

use std::time::Duration;

use holdfast_e2e::redis_nodes::{connect_to, keys_on_primaries};
use holdfast_e2e::secrets::{Authority, secret};
use holdfast_e2e::world::{WAIT_MAX, run, text};
use holdfast_e2e::{World, program};
use serde_json::json;

const SPEC: &str = "mode: Standalone\nshards: 1\nstorage: {size: 1Gi}\npersistence: {mode: aof}";

/// Runs commands on one connection. Returns the last reply, or the first error.
fn ask(at: (&str, u16), password: &str, commands: &[&str]) -> String {
    let replies = || {
        let mut node = connect_to(at.0, at.1, password, Duration::from_secs(5))?;
        commands.iter().try_fold(String::new(), |_, line| {
            let args: Vec<&str> = line.split(' ').collect();
            redis::cmd(args[0]).arg(&args[1..]).query(&mut node)
        })
    };
    replies().unwrap_or_else(|error| error.to_string())
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn every_address_leads_to_one_server_that_hibernates_and_grows_into_a_cluster() {
    let world = World::new("standalone");
    world.create("cache", &format!("{SPEC}\nnetworking: {{service: {{type: NodePort}}}}"));
    let (password, service) = (world.connection("cache", "password"), world.service_ip("cache"));
    let at_service = |commands: &[&str]| ask((&service, 6379), &password, commands);
    let count = ["MSET a 1 b 2", "SELECT 9", "INCR count", "WAIT 1 0"];
    let node_port = world.kubectl(&["get", "svc/cache", "-o=jsonpath={.spec.ports[0].nodePort}"]);
    let host = world.kubectl(&["get", "pod/cache-0-0", "-o=jsonpath={.status.hostIP}"]);
    for _ in 0..5 {
        assert_eq!(at_service(&count), "1");
        assert_eq!(ask((&host, node_port.parse().unwrap()), &password, &count), "1");
    }
    for pod in ["cache-0-0", "cache-0-1"] {
        let (mut tunnel, port) = world.port_forward(pod);
        assert_eq!(ask(("127.0.0.1", port), &password, &count), "1");
        drop(tunnel.stdin.take());
        tunnel.wait().unwrap();
    }
    let replicas = world.service_ip("cache-replicas");
    let at_replicas = |commands: &[&str]| ask((&replicas, 6379), &password, commands);
    assert_eq!(at_replicas(&["SELECT 9", "GET count"]), "12");
    assert!(at_replicas(&["INFO replication"]).contains("role:slave"));
    assert!(at_replicas(&["SET a 2"]).contains("read only"));
    for command in ["status", "verify"] {
        run(&program("kubectl-holdfast"), &[command, "cache", "-n", &world.namespace], None);
    }
    let status = &world.object("cache").unwrap()["status"]["shardStatus"][0];
    let replica = if status["primary"] == "cache-0-0" { "cache-0-1" } else { "cache-0-0" };
    let role = ["cli", "cache", "-n", &world.namespace, "--pod", replica, "--", "ROLE"];
    assert!(run(&program("kubectl-holdfast"), &role, None).contains("slave"));

    let refusal = text(&world.try_kubectl(&["scale", "rdc/cache", "--replicas=2"]).stderr);
    assert!(refusal.contains("spec.mode") && refusal.contains("spec.shards"), "{refusal}");
    world.edit("cache", json!({"hibernate": true}));
    world.wait("no pod is left", WAIT_MAX, || {
        (world.pods("cache").is_empty() && world.arbiters("cache").is_empty()).then_some(())
    });
    world.change("cache", json!({"hibernate": false}));
    assert!(world.condition("cache", "QuorumSize").starts_with("True ArbitersVote"));

    world.edit("cache", json!({"mode": "Cluster", "shards": 3}));
    world.wait_for_condition("cache", "Stalled", "True Blocked");
    assert!(world.condition("cache", "Stalled").contains("databases other than 0 have keys"));
    assert_eq!(world.pods("cache").len(), 2);
    assert_eq!(at_service(&["SELECT 9", "MOVE count 0"]), "1");
    world.wait_ready("cache", WAIT_MAX);
    assert_eq!((world.pods("cache").len(), world.arbiters("cache").len()), (6, 0));
    assert_eq!(keys_on_primaries(&world, "cache", &password).len(), 3);
    world.change("cache", json!({"mode": "Standalone", "shards": 1}));
    assert_eq!(at_service(&["MOVE count 4", "SELECT 4", "GET count"]), "12");
    world.end();
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn the_connection_secret_follows_tls_and_a_new_password() {
    let world = World::new("binding");
    let authority = Authority::generate();
    let names = vec![format!("*.cache-nodes.{}.svc.cluster.local", world.namespace)];
    world.apply(&authority.secret("certificate", names)).unwrap();
    world.apply(&secret("mine", &[("password", "first-secret")])).unwrap();
    world.create("cache", &format!("{SPEC}\nauth: {{defaultUser: {{secretRef: {{name: mine}}}}}}"));
    let host = format!("cache.{}.svc", world.namespace);
    let wait_for = |uri: String| {
        world.wait(&uri, WAIT_MAX, || (world.connection("cache", "uri") == uri).then_some(()));
    };
    wait_for(format!("redis://default:first-secret@{host}:6379"));
    assert_eq!(world.object("cache").unwrap()["status"]["binding"]["name"], "cache-connection");

    world.change("cache", json!({"tls": {"secretName": "certificate"}}));
    world.apply(&secret("mine", &[("password", "p@ss/second")])).unwrap();
    wait_for(format!("rediss://default:p%40ss%2Fsecond@{host}:6380"));
    let authority_file = std::fs::read_to_string(authority.file.path()).unwrap();
    assert_eq!(world.connection("cache", "ca.crt"), authority_file);
    for (pod, count) in world.pods("cache").iter().zip(["1", "2"]) {
        let args = ["-n", "7", "INCR", "count"];
        assert_eq!(crate::tls::ask(&authority, &pod.ip, "p@ss/second", &args), count);
    }
    assert!(world.condition("cache", "QuorumSize").starts_with("True ArbitersVote"));
    world.end();
}
