//! `redis-cli --cluster` and `redis-benchmark --cluster` work unmodified, also from outside the
//! Kubernetes cluster.

use std::process::Command;
use std::time::Duration;

use holdfast_e2e::World;
use holdfast_e2e::redis_nodes::own_slots;
use holdfast_e2e::world::{run, text};

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn redis_cli_and_redis_benchmark_work_unmodified() {
    let world = World::new("redis-cli");
    world.create("cache", "shards: 3\nreplicasPerShard: 1");
    let password = world.password("cache");
    let pod = world.pods("cache").into_iter().next().expect("there are pods");
    let address = format!("{}:6379", pod.ip);
    let cli = |args: &[&str]| {
        let mut all = vec!["-a", &password, "--no-auth-warning"];
        all.extend_from_slice(args);
        run("redis-cli", &all, None)
    };
    let checked = cli(&["--cluster", "check", &address]);
    assert!(checked.contains("[OK] All 16384 slots covered."), "{checked}");
    assert!(checked.contains("[OK] All nodes agree about slots configuration."), "{checked}");
    let shown = cli(&["--cluster", "info", &address]);
    assert!(shown.contains("in 3 primaries") || shown.contains("in 3 masters"), "{shown}");

    for number in 0..500 {
        let (key, value) = (format!("k{number}"), format!("v{number}"));
        cli(&["-c", "-h", &pod.ip, "SET", &key, &value]);
    }
    let nodes = cli(&["-h", &pod.ip, "CLUSTER", "NODES"]);
    let primaries: Vec<&str> = nodes
        .lines()
        .filter(|line| line.contains("master"))
        .filter_map(|line| line.split_whitespace().next())
        .collect();
    let reshard = [
        "--cluster",
        "reshard",
        &address,
        "--cluster-from",
        primaries[0],
        "--cluster-to",
        primaries[1],
        "--cluster-slots",
        "100",
        "--cluster-yes",
    ];
    cli(&reshard);
    let checked = cli(&["--cluster", "check", &address]);
    assert!(checked.contains("[OK] All 16384 slots covered."), "{checked}");
    for number in 0..500 {
        let value = cli(&["-c", "-h", &pod.ip, "GET", &format!("k{number}")]);
        assert_eq!(value.trim(), format!("v{number}"));
    }
    let owned: usize =
        world.pods("cache").iter().filter_map(|pod| own_slots(&pod.ip, &password)).sum();
    assert_eq!(owned, 16384);

    let bench = [
        "-h",
        &pod.ip,
        "-a",
        &password,
        "--cluster",
        "-t",
        "set,get,incr,lpush,hset",
        "-n",
        "20000",
        "-P",
        "16",
        "-q",
    ];
    let said = run("redis-benchmark", &bench, None);
    println!("{}", said.replace('\r', "\n"));
    assert!(said.contains("requests per second") && !said.contains("Error"), "{said}");
    world.end();
}

/// External clients must be given external addresses, because they cannot reach pod IPs.
#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn clients_outside_of_kubernetes_reach_every_node_by_its_kube_node() {
    let world = World::new("outside");
    world.create("cache", "shards: 3\nreplicasPerShard: 1");
    let password = world.password("cache");
    let uids = || world.pods("cache").into_iter().map(|pod| pod.uid).collect::<Vec<_>>();
    let before = uids();
    let requested = r#"{"spec":{"networking":{"external":{"type":"NodePort"}}}}"#;
    world.kubectl(&["patch", "rediscluster", "cache", "--type=merge", "-p", requested]);
    let first = world.wait("an address for clients from outside", Duration::from_mins(3), || {
        let object = world.object("cache")?;
        let address = object["status"]["endpoints"]["external"][0].as_str()?.to_owned();
        let (host, port) = address.split_once(':')?;
        let asked = ["-h", host, "-p", port, "-a", &password, "--no-auth-warning"];
        let said =
            Command::new("redis-cli").args(asked).args(["CLUSTER", "SLOTS"]).output().ok()?;
        let slots = text(&said.stdout);
        // Once no pod IP is left, every node has announced its external address.
        let is_reported = world.pods("cache").iter().all(|pod| !slots.contains(&pod.ip));
        (is_reported && slots.contains(host)).then_some(address)
    });
    let (host, port) = first.split_once(':').expect("host:port");
    let cli = |args: &[&str]| {
        let all = ["-c", "-h", host, "-p", port, "-a", &password, "--no-auth-warning"];
        run("redis-cli", &[&all[..], args].concat(), None)
    };
    for number in 0..100 {
        let (key, value) = (format!("k{number}"), format!("v{number}"));
        assert_eq!(cli(&["SET", &key, &value]).trim(), "OK");
        assert_eq!(cli(&["GET", &key]).trim(), value);
    }
    assert_eq!(uids(), before, "no pod was replaced for it");
    world.end();
}
