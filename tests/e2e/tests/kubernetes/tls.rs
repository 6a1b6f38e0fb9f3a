//! Under load, TLS is turned on, the plaintext port is closed, and TLS is turned off again.

use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use holdfast_e2e::redis_nodes::{connect, keys_on_primaries};
use holdfast_e2e::secrets::Authority;
use holdfast_e2e::world::text;
use holdfast_e2e::{Load, World};
use serde_json::json;

/// Sends one command over TLS and follows redirects. A failure gives an empty or error text.
pub(crate) fn ask(authority: &Authority, ip: &str, password: &str, args: &[&str]) -> String {
    let mut client = std::process::Command::new("timeout");
    client.args(["2", "redis-cli", "-c", "--tls", "-h", ip, "-p", "6380", "--cacert"]);
    client.arg(authority.file.path()).args(args).env("REDISCLI_AUTH", password);
    text(&client.output().unwrap().stdout).trim().to_owned()
}

/// Adds numbers to sets over TLS until `stop` is set, and returns the acknowledged ones.
fn write(ip: &str, authority: &Authority, password: &str, stop: &AtomicBool) -> Vec<u32> {
    let is_acknowledged = |number: &u32| {
        std::thread::sleep(Duration::from_millis(10));
        let args = ["SADD", &format!("set:{}", number % 8), &number.to_string()];
        ask(authority, ip, password, &args) == "1"
    };
    // The bound ends the thread if the test panics before it sets `stop`.
    (0..5000).take_while(|_| !stop.load(Ordering::Relaxed)).filter(is_acknowledged).collect()
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn tls_is_turned_on_required_and_turned_off_under_load() {
    let world = World::new("tls");
    let authority = Authority::generate();
    let names = vec![format!("*.cache-nodes.{}.svc.cluster.local", world.namespace)];
    world.apply(&authority.secret("certificate", names)).unwrap();
    // This test's clients run outside Kubernetes, where pod names do not resolve.
    world.create(
        "cache",
        "shards: 3\nnetworking: {endpointType: ip}\nupdate: {maxParallelShards: 3}",
    );
    let password = world.password("cache");

    let load = Load::start(&world, "cache", 3);
    world.edit("cache", json!({"tls": {"secretName": "certificate", "plaintextPort": true}}));
    world.wait_for_condition("cache", "TLSReady", "False TransitionInProgress");
    world.wait("TLS is on", Duration::from_secs(420), || world.is_ready("cache").then_some(()));
    assert!(world.condition("cache", "TLSReady").starts_with("True"));
    load.finish(&world, "cache", &[]).assert_kept();
    let mut keys = 0;
    for pod in world.pods("cache") {
        assert_eq!(world.restarts_of(&pod.name), 0, "{}", pod.name);
        let mut node = connect(&pod.ip, &password, Duration::from_secs(5)).unwrap();
        let info: String = redis::cmd("INFO").arg("replication").query(&mut node).unwrap();
        assert!(info.contains("role:master") || info.contains("master_port:6380"), "{info}");
        keys += redis::cmd("DBSIZE").query::<u32>(&mut node).unwrap();
    }
    assert_eq!(keys, 6, "each list is on a primary and its replica");

    let stop = AtomicBool::new(false);
    let service = world.service_ip("cache");
    let acknowledged = std::thread::scope(|scope| {
        let writer = scope.spawn(|| write(&service, &authority, &password, &stop));
        world.change("cache", json!({"tls": {"plaintextPort": false}}));
        stop.store(true, Ordering::Relaxed);
        writer.join().unwrap()
    });
    assert!(world.condition("cache", "TLSReady").starts_with("True"));
    let pods = world.pods("cache");
    for pod in &pods {
        assert!(TcpStream::connect((pod.ip.as_str(), 6379)).is_err(), "{}", pod.name);
    }
    let members =
        |set| ask(&authority, &pods[0].ip, &password, &["SMEMBERS", &format!("set:{set}")]);
    let stored: Vec<String> = (0..8).map(members).collect();
    let is_stored = |number: &&u32| {
        stored.iter().flat_map(|set| set.lines()).any(|line| line == number.to_string())
    };
    let lost: Vec<&u32> = acknowledged.iter().filter(|number| !is_stored(number)).collect();
    println!("over TLS: acknowledged {}, lost {}", acknowledged.len(), lost.len());
    assert!(acknowledged.len() > 10 && lost.is_empty(), "{lost:?} of {}", acknowledged.len());

    world.change("cache", json!({"tls": {"plaintextPort": true}}));
    let pod = world.pods("cache").remove(0);
    for key in keys_on_primaries(&world, "cache", &password).keys() {
        assert_eq!(ask(&authority, &pod.ip, &password, &["DEL", key]), "1");
    }
    let load = Load::start(&world, "cache", 3);
    world.change("cache", json!({"tls": null}));
    load.finish(&world, "cache", &[]).assert_kept();
    for pod in world.pods("cache") {
        assert!(TcpStream::connect((pod.ip.as_str(), 6380)).is_err(), "{}", pod.name);
    }
    world.end();
}
