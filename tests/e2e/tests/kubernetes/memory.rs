//! A cluster with only a memory limit refuses writes or evicts when it is full, and is never
//! OOM-killed. A kill that a user provokes stays in the status after the recovery.

use std::time::Duration;

use holdfast_e2e::World;
use holdfast_e2e::redis_nodes::{connect, peer_login, primary};
use holdfast_e2e::world::WAIT_MAX;
use redis::{Connection, RedisResult};
use serde_json::json;

const LIMITED: &str = "shards: 1\nresources: {limits: {memory: 128Mi}}";

/// Lua that makes the key `k`, and how many keys a script makes.
const SHAPES: [(&str, u32); 3] = [
    ("c('SETRANGE',k,99999,'x')", 20),
    (
        "c('XADD',k,'*','a','b') c('XGROUP','CREATE',k,'g',0) c('XREADGROUP','GROUP','g','c','STREAMS',k,'>')",
        1000,
    ),
    ("c('HSET',k,'a','b') c('HEXPIRE',k,9999,'FIELDS',1,'a')", 2000),
];

/// Far more scripts than any shape needs to fill the limit.
const BATCHES_MAX: u32 = 2000;

struct Writer {
    node: Connection,
    shape: (&'static str, u32),
    next: u32,
}

impl Writer {
    fn new(world: &World, name: &str, shape: (&'static str, u32)) -> Self {
        let password = world.password(name);
        let pod = primary(world, name, &password, 0).unwrap();
        let node = connect(&pod.ip, &password, Duration::from_secs(60)).unwrap();
        Self { node, shape, next: 0 }
    }

    fn ask<T: redis::FromRedisValue>(&mut self, command: &str) -> T {
        let (name, arguments) = command.split_once(' ').unwrap_or((command, ""));
        let arguments: Vec<&str> = arguments.split_whitespace().collect();
        redis::cmd(name).arg(arguments).query(&mut self.node).unwrap()
    }

    fn batch(&mut self) -> RedisResult<()> {
        let (body, count) = self.shape;
        let script =
            format!("local c=redis.call for i=ARGV[1]+1,ARGV[2]+0 do local k='k'..i {body} end");
        self.next += count;
        let range = [self.next - count, self.next];
        redis::cmd("EVAL").arg(script).arg(0).arg(&range).exec(&mut self.node)
    }

    /// Writes until the first error, and returns that.
    fn fill(&mut self) -> String {
        (0..BATCHES_MAX).find_map(|_| self.batch().err()).expect("it gets full").to_string()
    }
}

/// Replaces the replica, and calls `meanwhile` until the new one has finished its full sync.
fn during_a_full_sync(world: &World, name: &str, mut meanwhile: impl FnMut()) {
    let password = world.password(name);
    let serving = primary(world, name, &password, 0).unwrap();
    let replica = world.pods(name).into_iter().find(|pod| pod.uid != serving.uid).unwrap();
    world.kubectl(&["delete", "pod", &replica.name, "--wait=false"]);
    world.wait("the new replica is in sync", WAIT_MAX, || {
        meanwhile();
        let is_new = |pod: &holdfast_e2e::Pod| pod.name == replica.name && pod.uid != replica.uid;
        world.pods(name).iter().any(|pod| is_new(pod) && pod.ready).then_some(())
    });
    world.wait_whole(name, &password);
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn a_cluster_with_only_a_limit_is_filled_and_synchronised_and_never_killed() {
    let world = World::new("memory-limit");
    world.create("cache", LIMITED);
    for shape in SHAPES {
        let mut writer = Writer::new(&world, "cache", shape);
        writer.ask::<()>("CONFIG SET maxmemory-policy noeviction");
        writer.ask::<()>("FLUSHALL");
        let refusal = writer.fill();
        assert!(refusal.contains("maxmemory"), "{refusal}");
        let keys: u64 = writer.ask("DBSIZE");
        during_a_full_sync(&world, "cache", || drop(writer.batch()));
        assert!(writer.ask::<u64>("DBSIZE") >= keys);

        writer.ask::<()>("CONFIG SET maxmemory-policy allkeys-lru");
        during_a_full_sync(&world, "cache", || (0..5).for_each(|_| writer.batch().unwrap()));
        let info: String = writer.ask("INFO memory");
        let resident = info.lines().find(|line| line.starts_with("used_memory_rss:")).unwrap();
        println!("{keys} keys, {resident}: {}", shape.0);
        assert!(world.pods("cache").iter().all(|pod| world.restarts_of(&pod.name) == 0));
    }
    assert!(world.condition("cache", "MemorySafe").starts_with("True"));
    for kind in ["OOMKilled", "DataLost"] {
        assert!(world.condition("cache", kind).starts_with("False"), "{kind}");
    }

    let before = world.pods("cache");
    world.edit("cache", json!({"resources": {"limits": {"memory": "64Mi"}}}));
    world.wait_for_condition("cache", "Ready", "False Blocked: cache: the memory limit is not");
    let limit = "-o=jsonpath={..containers[0].resources.limits.memory}";
    assert_eq!(world.kubectl(&["get", "statefulset", "cache-0", limit]), "128Mi");
    assert_eq!(world.pods("cache"), before);
    world.end();
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn a_limit_range_implies_maxmemory_and_an_oom_kill_is_remembered() {
    let world = World::new("memory-range");
    let limits = json!([{"type": "Container", "default": {"memory": "64Mi"}}]);
    let range = json!({"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "range"},
        "spec": {"limits": limits}});
    world.apply(&range.to_string()).unwrap();
    world.create("cache", "shards: 1\nreplicasPerShard: 0");
    let mut writer = Writer::new(&world, "cache", SHAPES[0]);
    let (_, max): (String, u64) = writer.ask("CONFIG GET maxmemory");
    assert_eq!(max, 48 << 20, "it is in force when the cluster is Ready");

    writer.ask::<()>(&peer_login(&world, "cache"));
    writer.ask::<()>("CONFIG SET maxmemory 0");
    writer.fill();
    world.wait_for_condition("cache", "DataLost", "True KeysLost");
    world.wait_ready("cache", WAIT_MAX);
    world.wait_for_condition("cache", "OOMKilled", "True ContainerOOMKilled");
    let warnings = ["get", "events", "--field-selector=type=Warning", "-o=jsonpath={..reason}"];
    let warnings = world.kubectl(&warnings);
    assert!(warnings.contains("OOMKilled") && warnings.contains("DataLost"), "{warnings}");

    let condition = world.condition("cache", "DataLost");
    let remedy: Vec<&str> = condition.split_once("kubectl ").unwrap().1.split(' ').collect();
    world.kubectl(&remedy);
    world.wait_for_condition("cache", "DataLost", "False");
    world.wait_for_condition("cache", "OOMKilled", "False");
    world.end();
}
