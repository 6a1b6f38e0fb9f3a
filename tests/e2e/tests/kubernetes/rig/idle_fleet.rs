//! Thirty idle standalone clusters stay Ready without a failover, on a quarter of a core.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, Instant};

use holdfast_e2e::redis_nodes::connect;
use holdfast_e2e::world::{OPERATORS, WAIT_MAX, manifest};
use holdfast_e2e::{Pod, World};
use redis::{Commands, InfoDict};

const CLUSTERS: usize = 30;
const PERIOD: Duration = Duration::from_secs(600);
const MILLICORES_MAX: u128 = 250;
const SPEC: &str = "mode: Standalone\nshards: 1
resources: {requests: {cpu: 10m, memory: 128Mi}, limits: {memory: 128Mi}}";
const TIMEOUT: Duration = Duration::from_secs(5);

/// The CPU time of everything in these pods.
fn cpu_time(pods: &[Pod]) -> Duration {
    let of_pod = |pod: &Pod| {
        let pattern = format!("/sys/fs/cgroup/cpuacct/holdfast/{}/**/pod{}", pod.node, pod.uid);
        let group = glob::glob(&pattern).unwrap().flatten().next().expect(&pattern);
        let usage = std::fs::read_to_string(group.join("cpuacct.usage")).unwrap();
        Duration::from_nanos(usage.trim().parse().unwrap())
    };
    pods.iter().map(of_pod).sum()
}

/// Values that any failover, restart or loss of readiness changes for good.
fn history(world: &World, name: &str) -> BTreeMap<String, String> {
    let object = world.object(name).unwrap();
    let mut conditions = object["status"]["conditions"].as_array().unwrap().iter();
    let ready = conditions.find(|condition| condition["type"] == "Ready").unwrap();
    assert_eq!(ready["status"], "True", "{name}: {ready}");
    let mut values = BTreeMap::from([(name.to_owned(), ready["lastTransitionTime"].to_string())]);
    for pod in world.arbiters(name) {
        values.insert(pod.name.clone(), world.container_id(&pod.name).unwrap());
    }
    let password = world.password(name);
    for pod in world.pods(name) {
        let mut node = connect(&pod.ip, &password, TIMEOUT).unwrap();
        let info: InfoDict = redis::cmd("INFO").query(&mut node).unwrap();
        let ids = ["run_id", "master_replid"].map(|field| info.get::<String>(field).unwrap());
        values.insert(pod.name, ids.join(" "));
    }
    values
}

/// The lines of the operators' logs about one cluster.
fn logged(world: &World, name: &str) -> String {
    let operators = "--selector=app.kubernetes.io/name=holdfast-operator";
    let log = world.kubectl(&["logs", "--namespace", OPERATORS, operators, "--tail=-1"]);
    let lines: Vec<_> = log.lines().filter(|line| line.contains(&format!("\"{name}\""))).collect();
    lines.join("\n")
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn thirty_idle_clusters_stay_ready_on_a_quarter_of_a_core() {
    let world = World::on_rig("idle");
    let names: Vec<_> = (0..CLUSTERS).map(|number| format!("team{number}")).collect();
    for batch in names.chunks(5) {
        batch.iter().for_each(|name| drop(world.apply(&manifest(name, SPEC)).unwrap()));
        batch.iter().for_each(|name| world.wait_ready(name, 2 * WAIT_MAX));
    }
    let count = |name: &str| -> u64 {
        let mut client = connect(&world.service_ip(name), &world.password(name), TIMEOUT).unwrap();
        client.incr("count", 1).unwrap()
    };
    names.iter().for_each(|name| assert_eq!(count(name), 1));
    let before: Vec<_> = names.iter().map(|name| history(&world, name)).collect();
    let pods: Vec<_> =
        names.iter().flat_map(|name| [world.pods(name), world.arbiters(name)].concat()).collect();

    let (used, start) = (cpu_time(&pods), Instant::now());
    sleep(PERIOD);
    let millicores = cpu_time(&pods).saturating_sub(used).as_micros() / start.elapsed().as_millis();
    println!("{CLUSTERS} idle clusters in {} pods: {millicores} millicores", pods.len());

    for (name, before) in names.iter().zip(before) {
        assert_eq!(history(&world, name), before, "{}", logged(&world, name));
        assert_eq!(count(name), 2);
    }
    assert!(millicores <= MILLICORES_MAX);
    world.end();
}
