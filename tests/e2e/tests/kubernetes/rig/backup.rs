//! Backups and point-in-time restores of a cluster that scales out and fails over under writes.

mod agent;
mod faults;
mod import;
mod speed;
pub(super) mod writer;

use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::sleep;
use std::time::Duration;

use holdfast_e2e::redis_nodes::{primary, role};
use holdfast_e2e::s3::{S3, location};
use holdfast_e2e::world::{WAIT_MAX, text};
use holdfast_e2e::{World, context, program, rounds};
use holdfast_testkit::Connection;
use jiff::Timestamp;
use serde_json::json;
use writer::{Writers, now_ms};

pub(super) fn connect(host: &str, port: u16, password: &str) -> Option<Connection> {
    let mut server = Connection::over(TcpStream::connect((host, port)).ok()?, WAIT_MAX).ok()?;
    server.call(&["AUTH", password]).ok().map(|_| server)
}

pub(super) fn primaries(world: &World, name: &str) -> Vec<Connection> {
    // In standalone mode, every pod leads to the one primary.
    let is_standalone = world.object(name).unwrap()["spec"]["mode"] == "Standalone";
    let (password, pods) = (world.password(name), world.pods(name).into_iter());
    let pods = pods.filter(|pod| role(&pod.ip, &password).as_deref() == Some("master"));
    let pods = pods.take(if is_standalone { 1 } else { usize::MAX });
    pods.map(|pod| connect(&pod.ip, 6379, &password).unwrap()).collect()
}

/// The plugin's output, or its error output.
pub(super) fn plugin(world: &World, line: &str) -> Result<String, String> {
    let mut plugin = context::command(&program("kubectl-holdfast"));
    let done = plugin.args(["-n", &world.namespace]).args(line.split(' ')).output().unwrap();
    if done.status.success() { Ok(text(&done.stdout)) } else { Err(text(&done.stderr)) }
}

pub(super) fn delete(world: &World, name: &str) {
    world.kubectl(&["delete", "rediscluster", name, "--wait=false"]);
}

/// Runs a loop over `i`, with `tag` as a hash tag of its own on each primary.
fn fill(world: &World, name: &str, count: u32, body: &str) {
    for mut node in primaries(world, name) {
        let tag = (0..999)
            .map(|n| format!("{{{n}}}"))
            .find(|tag| node.text(&format!("EXISTS {tag}")) == "0");
        let script = format!("local tag = KEYS[1] for i = 1, {count} do {body} end return 1");
        assert_eq!(node.call(&["EVAL", &script, "1", &tag.unwrap()]).unwrap(), "1");
    }
}

const LIBRARY: &str = "#!lua name=kept\nredis.register_function('kept', function() return 7 end)";

/// The end of the archive. The annotation makes the operator refresh the status.
pub(super) fn archived_ms(world: &World, name: &str) -> i64 {
    world.kubectl(&[
        "annotate",
        "--overwrite",
        "rediscluster",
        name,
        &format!("poll={}", now_ms()),
    ]);
    sleep(Duration::from_millis(300));
    let windows = world.object(name).unwrap()["status"]["backup"]["windows"].take();
    let last = windows.as_array().unwrap().last().unwrap();
    last["to"].as_str().unwrap().parse::<Timestamp>().unwrap().as_millisecond()
}

/// Starts a backup while slots move, and kills a primary before it ends. Returns when it began.
fn back_up_in_turmoil(world: &World, is_slow: &AtomicBool) -> i64 {
    let victim = primary(world, "cache", &world.password("cache"), 1).unwrap();
    world.edit("cache", json!({"shards": 4}));
    world.wait_for_condition("cache", "Rebalancing", "True");
    is_slow.store(true, Relaxed);
    let began_ms = now_ms();
    plugin(world, "backup cache --backup-name one --timeout 0").unwrap();
    world.kill(&victim.name);
    assert!(!plugin(world, "backups").unwrap().contains("Completed"));
    is_slow.store(false, Relaxed);
    world.kubectl(&[
        "wait",
        "redisbackup/one",
        "--for=jsonpath={.status.phase}=Completed",
        "--timeout=3m",
    ]);
    world.wait_ready("cache", WAIT_MAX);
    began_ms
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn a_backup_during_a_scale_out_and_a_failover_restores_and_so_does_any_second() {
    let (world, other) = (World::on_rig("backup"), World::on_rig("restore"));
    let (s3, is_slow) = (S3::start(&world), Arc::new(AtomicBool::new(false)));
    let holds = Arc::clone(&is_slow);
    let store = location(s3.proxy(move |request| {
        while request.contains("/backups/one.") && request.starts_with("PUT") && holds.load(Relaxed)
        {
            sleep(Duration::from_millis(50));
        }
        None
    }));
    world
        .create("cache", &format!("shards: 3\nbackup: {{destination: {store}, continuous: true}}"));
    primaries(&world, "cache")
        .iter_mut()
        .for_each(|node| drop(node.call(&["FUNCTION", "LOAD", LIBRARY])));
    fill(&world, "cache", 5000, "redis.call('set', tag .. i, string.rep(i, 200), 'ex', 9999)");
    world.wait_for_condition("cache", "ContinuousArchiving", "True");
    let writers = Writers::start(&world, "cache", 24, Duration::from_millis(25));
    let first_ms = now_ms() + 2000;
    let (began_ms, lag_ms) = std::thread::scope(|scope| {
        let (run, mut lag_ms) = (scope.spawn(|| back_up_in_turmoil(&world, &is_slow)), 0);
        while !run.is_finished() {
            lag_ms = lag_ms.max(now_ms() - archived_ms(&world, "cache"));
        }
        (run.join().unwrap(), lag_ms)
    });
    sleep(Duration::from_secs(2));
    let history = writers.finish(&world, "cache");
    let flushed_ms = now_ms();
    primaries(&world, "cache").iter_mut().for_each(|node| assert_eq!(node.text("FLUSHALL"), "OK"));
    world.wait("the flush is archived", WAIT_MAX, || {
        (archived_ms(&world, "cache") > flushed_ms + 1000).then_some(())
    });
    println!(
        "the status showed a lag of at most {lag_ms} ms\n{}",
        plugin(&world, "backups").unwrap()
    );
    assert!(plugin(&world, "verify-backup one").unwrap().contains("intact"));
    delete(&world, "cache");

    S3::give_access(&other);
    let restore = |name: &str, shards: i64, what: &str, from_ms: i64, to_ms: i64| {
        let recovery = format!("bootstrap: {{recovery: {{source: {store}, {what}}}}}");
        other.create(name, &format!("shards: {shards}\nreplicasPerShard: 0\n{recovery}"));
        history.check(&other, name, from_ms, to_ms);
        let mut nodes = primaries(&other, name);
        assert!(nodes.iter_mut().all(|node| node.text("FCALL kept 0") == "7"));
        let expiring = |node: &mut Connection| {
            node.text("INFO keyspace").split([',', '=']).nth(3)?.parse::<u32>().ok()
        };
        assert_eq!(nodes.iter_mut().filter_map(expiring).sum::<u32>(), 15_000);
        delete(&other, name);
    };
    for shards in [5, 3, 1].into_iter().take(rounds(1, 3) as usize) {
        restore(&format!("into{shards}"), shards, "backup: one", began_ms, flushed_ms);
    }
    let random = (0..rounds(1, 10)).map(|_| {
        first_ms + i64::from(Timestamp::now().subsec_microsecond()) % (flushed_ms - first_ms)
    });
    for (number, at_ms) in random.chain([flushed_ms]).enumerate() {
        let at = Timestamp::from_second(at_ms / 1000).unwrap();
        let (what, at_ms) = (format!("targetTime: '{at}'"), at.as_millisecond());
        restore(&format!("at{number}"), 1 + number as i64 % 2, &what, at_ms - 1000, at_ms + 1000);
    }
    world.end();
    other.end();
}
