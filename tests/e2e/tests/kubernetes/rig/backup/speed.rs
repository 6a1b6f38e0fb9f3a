//! The time and the memory of a backup and a restore, beside `redis-cli --rdb` and a plain load.

use std::time::Instant;

use holdfast_e2e::s3::{S3, location};
use holdfast_e2e::world::{WAIT_MAX, manifest, run};
use holdfast_e2e::{World, rounds};
use holdfast_testkit::{Server, programs};
use jiff::Timestamp;
use serde_json::Value;

use super::{delete, plugin, primaries};

/// Each key has a kilobyte of random hexadecimal digits.
fn fill(world: &World, thousands: std::ops::Range<u32>) {
    let (mut node, mut state) = (primaries(world, "cache").remove(0), u64::from(thousands.end));
    for thousand in thousands {
        let mut requests = String::new();
        for number in 0..1000 {
            requests += &format!("SET key:{thousand}:{number} ");
            for _ in 0..62 {
                state =
                    (state ^ state >> 29).wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                requests += &format!("{state:016x}");
            }
            requests += "\r\n";
        }
        node.pipeline(requests.as_bytes(), 1000);
    }
}

/// The time from the agent's last "Started" to its last "Finished".
fn logged(log: &str) -> f64 {
    let [start, end] = ["Started:", "Finished:"].map(|token| {
        let line: Value = log.lines().rfind(|line| line.contains(token)).unwrap().parse().unwrap();
        line["timestamp"].as_str().unwrap().parse::<Timestamp>().unwrap()
    });
    end.duration_since(start).as_secs_f64()
}

fn peak_mb(world: &World) -> u64 {
    let pid = run(
        "pgrep",
        &["-f", &format!("^/holdfast-backup .*cache-nodes.{}", world.namespace)],
        None,
    );
    let status = std::fs::read_to_string(format!("/proc/{}/status", pid.trim())).unwrap();
    holdfast_testkit::field(&status, "VmHWM")
        .trim_matches(|c: char| !c.is_numeric())
        .parse::<u64>()
        .unwrap()
        / 1000
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn a_backup_needs_little_memory_at_any_size() {
    let (world, shape) = (World::on_rig("backup-speed"), "shards: 1\nreplicasPerShard: 0");
    let (s3, directory) = (S3::start(&world), tempfile::tempdir().unwrap());
    world.create("cache", &format!("{shape}\nbackup: {{destination: {}}}", location(s3.port)));
    let (all, file) = (rounds(300, 2000), format!("{}/dump.rdb", directory.path().display()));
    let (host, password) = (world.pods("cache").remove(0).ip, world.password("cache"));
    for (from, to) in [(0, all / 10), (all / 10, all)] {
        fill(&world, from..to);
        let began = Instant::now();
        run("redis-cli", &["-h", &host, "-a", &password, "--rdb", &file], None);
        let plain = began.elapsed().as_secs_f64();
        plugin(&world, &format!("backup cache --backup-name of{to}")).unwrap();
        let (took, peak) = (logged(&world.kubectl(&["logs", "cache-backup-0"])), peak_mb(&world));
        println!(
            "{to} MB: backup {took:.1} s with {peak} MB of memory, redis-cli --rdb {plain:.1} s"
        );
        assert!(peak <= 200);
    }
    let pid =
        run("pgrep", &["-f", &format!("^/holdfast-node .*cache-nodes.{}", world.namespace)], None);
    for (name, program) in [
        ("node", format!("/proc/{}/exe", pid.trim()).into()),
        ("Redis", programs::redis("redis-server")),
    ] {
        let mut server =
            Server::new(&program, &["--save", ""], holdfast_testkit::free_port(), directory.path());
        let began = Instant::now();
        server.restart();
        println!("plain load of {} keys by {name}: {:.1?}", server.ask("DBSIZE"), began.elapsed());
    }
    delete(&world, "cache");
    world
        .apply(&manifest("copy", &format!("{shape}\nbootstrap: {{recovery: {{backup: of{all}}}}}")))
        .unwrap();
    let log = world.wait("the agent runs", WAIT_MAX, || {
        Some(world.try_kubectl(&["logs", "-f", "copy-bootstrap-0"]).stdout)
            .filter(|log| !log.is_empty())
    });
    println!("restore {:.1} s", logged(&String::from_utf8(log).unwrap()));
    assert_eq!(primaries(&world, "copy")[0].text("DBSIZE"), format!("{all}000"));
    world.end();
}
