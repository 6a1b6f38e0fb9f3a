//! Applications without cluster support use the gateway and Sentinel, while the cluster changes.

mod plain;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use holdfast_e2e::api::tethered;
use holdfast_e2e::redis_nodes::{connect, connect_to, primary};
use holdfast_e2e::world::{WAIT_MAX, run};
use holdfast_e2e::{Pod, World, address, in_repository};
use redis::{Connection, cmd};
use serde_json::json;

pub(super) use plain::installed;
use plain::{PlainClients, source};

const TIMEOUT: Duration = Duration::from_secs(20);

/// A write that was acknowledged this long before a crash must have reached the replica. This long
/// after it, the gateway must have noticed.
const WINDOW: Duration = Duration::from_secs(1);

/// The gateway's URL, once its Service has a pod.
pub(super) fn gateway_url(world: &World) -> String {
    let (ip, password) = (world.service_ip("cache-gateway"), world.password("cache"));
    world.wait("the gateway answers", WAIT_MAX, || {
        cmd("DBSIZE").exec(&mut connect(&ip, &password, TIMEOUT).ok()?).ok()
    });
    format!("redis://default:{password}@{}", address(&ip, 6379))
}

/// It changes when one of the pods is replaced or restarts.
fn processes(world: &World, pods: &[Pod]) -> Vec<(String, u64)> {
    assert!(!pods.is_empty());
    pods.iter().map(|pod| (pod.uid.clone(), world.restarts_of(&pod.name))).collect()
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT) and tests/compat/apps/install"]
fn plain_clients_stay_connected_through_planned_changes_and_writers_through_a_crash() {
    let world = World::on_rig("plain-clients");
    world.create(
        "cache",
        "shards: 3\ngateway: {splitTransactions: true}\nupdate: {maxParallelShards: 3}",
    );
    let (url, password) = (gateway_url(&world), world.password("cache"));
    let (nodes, gateways) = (world.pods("cache"), processes(&world, &world.gateways("cache")));

    let clients = PlainClients::start(&url, "planned");
    world.change("cache", json!({"resources": {"requests": {"cpu": "60m"}}}));
    assert!(world.pods("cache").iter().zip(nodes).all(|(new, old)| new.uid != old.uid));
    for shards in [4, 3] {
        world.change("cache", json!({ "shards": shards }));
        assert_eq!(primary(&world, "cache", &password, 3).is_some(), shards == 4);
    }
    clients.finish(None);

    let clients = PlainClients::start(&url, "crash");
    // Its shard also gets the commands without a key.
    let victim = world.wait("a primary", WAIT_MAX, || primary(&world, "cache", &password, 0));
    let began = Instant::now().checked_sub(WINDOW).unwrap();
    world.kill_now(&victim.name);
    let crash = began..Instant::now() + WINDOW;
    world.wait("the replica has taken over", WAIT_MAX, || {
        primary(&world, "cache", &password, 0).filter(|pod| pod.name != victim.name)
    });
    world.wait_whole("cache", &password);
    clients.finish(Some(&crash));
    PlainClients::start(&url, "reconnected").finish(None);
    assert_eq!(processes(&world, &world.gateways("cache")), gateways);
    world.end();
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT) and tests/compat/apps/install"]
fn the_caches_of_django_and_rails_work_on_three_shards_and_through_a_forwarded_port() {
    let world = World::on_rig("caches");
    world.create(
        "cache",
        "shards: 3\nreplicasPerShard: 0\ngateway: {replicas: 1, splitTransactions: true}",
    );
    let (url, password) = (gateway_url(&world), world.password("cache"));
    let django = [installed("venv/bin/python"), source("django_cache.py")];
    let rails = ["ruby".into(), format!("-I{}", installed("rails/lib")), source("rails_cache.rb")];
    for program in [&django[..], &rails] {
        let (mut tunnel, port) = world.port_forward("service/cache-gateway");
        for url in [&url, &format!("redis://default:{password}@127.0.0.1:{port}")] {
            let variable = format!("REDIS_URL={url}");
            let args: Vec<&str> = [&variable].into_iter().chain(program).map(|it| &**it).collect();
            assert_eq!(run("env", &args, None), "passed\n");
        }
        tunnel.wait().unwrap();
    }
    world.end();
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT) and tests/compat/apps/install"]
fn a_server_with_sentinel_grows_into_three_shards_behind_its_gateway() {
    let world = World::on_rig("growth");
    world.create("cache", "mode: Standalone\nshards: 1\ndatabases: 4");
    let nodes = || processes(&world, &world.pods("cache"));
    let (first_nodes, password) = (nodes(), world.password("cache"));
    let gateway = json!({"replicas": 1, "splitTransactions": true});
    world.change("cache", json!({"gateway": gateway, "sentinel": {"enabled": true}}));
    let clients = PlainClients::start(&format!("{}/1", gateway_url(&world)), "growth");
    follow_a_switchover(&world, &password);
    assert_eq!(nodes(), first_nodes);

    world.change("cache", json!({"sentinel": null, "mode": "Cluster", "shards": 3}));
    clients.finish(None);
    for shard in 0..3 {
        let pod = world.wait("a primary", WAIT_MAX, || primary(&world, "cache", &password, shard));
        let mut node = connect(&pod.ip, &password, TIMEOUT).unwrap();
        let keyspace: String = cmd("INFO").arg("keyspace").query(&mut node).unwrap();
        assert!(keyspace.contains("db1:keys="), "{}: {keyspace}", pod.name);
    }

    let all_nodes = nodes();
    write_through_an_update(&world, &password);
    world.change("cache", json!({"gateway": null}));
    world.wait("no object of the gateway or of Sentinel is left", WAIT_MAX, || {
        let kinds = "deployments,replicasets,pods,services,networkpolicies,poddisruptionbudgets";
        let names = world.kubectl(&["get", kinds, "-o=name"]);
        (!names.contains("gateway") && !names.contains("sentinel")).then_some(())
    });
    let entries = world.kubectl(&["get", "secret", "cache-connection", "-o=jsonpath={.data}"]);
    assert!(!entries.contains("gateway-") && !entries.contains("sentinel-"));
    assert_eq!(nodes(), all_nodes);
    world.end();
}

/// redis-py knows only the Service of Sentinel. It must end up on the new primary itself.
fn follow_a_switchover(world: &World, password: &str) {
    let service = world.service_ip("cache-sentinel");
    // Through the read port, which never relays.
    let read = |pod: &Pod| connect_to(&pod.ip, 6382, password, TIMEOUT);
    // A demotion closes connections.
    let info = |pod: &Pod| -> String {
        world.wait("INFO", WAIT_MAX, || cmd("INFO").query(&mut read(pod).ok()?).ok())
    };
    let (old, new): (Vec<_>, Vec<_>) =
        world.pods("cache").into_iter().partition(|pod| info(pod).contains("role:master"));
    let sentinel = |ip: &str, subcommand: &str| -> redis::RedisResult<redis::Value> {
        let mut connection = connect_to(ip, 26379, password, TIMEOUT)?;
        cmd("SENTINEL").arg(subcommand).arg("mymaster").query(&mut connection)
    };
    for ip in [&old[0].ip, &new[0].ip, &service] {
        world.wait("Sentinel knows that the replica is in sync", WAIT_MAX, || {
            let replicas: Vec<BTreeMap<String, String>> =
                redis::from_redis_value(sentinel(ip, "REPLICAS").ok()?).unwrap();
            (replicas.first()?["master-link-status"] == "ok").then_some(())
        });
    }
    let mut client = tethered(&[
        "env",
        &format!("SENTINELS={}:26379", world.connection("cache", "sentinel-host")),
        &format!("PASSWORD={password}"),
        &installed("venv/bin/python"),
        &in_repository("tests/compat/suites/clients.d/sentinel/redis_py.py"),
        "writer",
    ]);
    let stored = || -> BTreeSet<String> {
        cmd("LRANGE").arg("redis-py").arg(&[0, -1]).query(&mut read(&new[0]).unwrap()).unwrap()
    };
    let wait_for_writes = || {
        let count = stored().len() + 50;
        world.wait("redis-py writes", WAIT_MAX, || (stored().len() > count).then_some(()));
    };
    wait_for_writes();
    assert_eq!(sentinel(&service, "FAILOVER").unwrap(), redis::Value::Okay);
    world.wait("the roles have changed", WAIT_MAX, || {
        info(&old[0]).contains("master_link_status:up").then_some(())
    });
    wait_for_writes();
    assert!(info(&old[0]).contains("relayed_clients:0"), "{}", info(&old[0]));

    let (mut output, mut acknowledged) = (client.stdout.take().unwrap(), String::new());
    client.wait().unwrap();
    output.read_to_string(&mut acknowledged).unwrap();
    let stored = stored();
    let lost: Vec<_> = acknowledged.lines().filter(|id| !stored.contains(*id)).collect();
    assert!(acknowledged.lines().count() >= 100 && lost.is_empty(), "{lost:?}");
}

/// The client reconnects, and repeats no write.
fn write_through_an_update(world: &World, password: &str) {
    let (service, old) = (world.service_ip("cache-gateway"), world.gateways("cache").remove(0));
    let open = || world.wait("it connects", WAIT_MAX, || connect(&service, password, TIMEOUT).ok());
    let key = |id: u32| format!("update:{}", id % 8);
    let (mut connection, mut acknowledged, mut closes) = (open(), Vec::new(), 0);
    scope(|scope| {
        let update = scope.spawn(|| {
            world.change("cache", json!({"gateway": {"requestTimeoutSeconds": 20}}));
            world.wait("the old gateway is gone", WAIT_MAX, || {
                world.gateways("cache").iter().all(|pod| pod.uid != old.uid).then_some(())
            });
        });
        for id in (0..u32::MAX).take_while(|_| !update.is_finished()) {
            match cmd("RPUSH").arg(key(id)).arg(id).exec(&mut connection) {
                Ok(()) => acknowledged.push(id),
                Err(error) => {
                    assert!(error.is_io_error() && !error.is_timeout(), "{error}");
                    (connection, closes) = (open(), closes + 1);
                }
            }
            sleep(Duration::from_millis(2));
        }
    });
    let list = |connection: &mut Connection, id| -> Vec<u32> {
        cmd("LRANGE").arg(key(id)).arg(&[0, -1]).query(connection).unwrap()
    };
    let mut stored: Vec<u32> = (0..8).flat_map(|id| list(&mut connection, id)).collect();
    stored.sort_unstable();
    // A gateway closes a connection between two requests, so a failed write has not run.
    assert!(stored == acknowledged, "{} stored, {} acknowledged", stored.len(), acknowledged.len());
    assert_eq!(closes, 1);
}
