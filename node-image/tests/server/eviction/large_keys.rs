//! One key that fills most of a node is rewritten while a snapshot holds it.
//!
//! `cargo test` tries only a hash. `.ci/full large-keys` tries each type, and
//! `.ci/bench large-keys` ten times the size.

use std::time::Duration;

use holdfast_testkit::cluster::Builder;

use super::container::{assert_converges, assert_within_limit, digest, limited_with, write};
use super::number;
use super::shapes::{Shape, peak_bytes};
use crate::harness::{Node, eventually, info, text};

fn maxmemory() -> u64 {
    std::env::var("HOLDFAST_MAXMEMORY_MB").map_or(48, |text| text.parse().unwrap()) << 20
}

/// So many elements of about 1 kB take three quarters of `maxmemory`.
fn elements() -> u64 {
    maxmemory() / 1400
}

fn start() -> Node {
    let (maxmemory, limit) = (maxmemory().to_string(), (maxmemory() / 3 * 4).to_string());
    let limits = ["--maxmemory", &maxmemory, "--holdfast-memory-limit", &limit];
    let others = ["--cluster-enabled", "yes", "--repl-diskless-sync-delay", "0"];
    limited_with("allkeys-lru", &[limits, others].concat())
}

fn ok(node: &Node, line: &str) {
    let reply = node.client().ask(line);
    assert!(!reply.starts_with('-'), "{line}: {reply}");
}

fn hold_snapshots(node: &Node, holds: bool) {
    ok(node, &format!("CONFIG SET rdb-key-save-delay {}", u32::from(holds) * 600_000_000));
}

fn field(node: &Node, name: &str) -> u64 {
    number(&mut node.client(), name) as u64
}

/// Rewrites every element. Calls `release` once `holder` retains old ones and has stopped adding to
/// them. Returns how much that was.
fn rewrite(primary: &Node, shape: Shape, holder: &Node, release: impl FnOnce()) -> u64 {
    let mut client = primary.client();
    let writer = std::thread::spawn(move || write(&mut client, shape, elements()));
    let mut retained = 0;
    eventually("the snapshot has reached its bound", || {
        std::thread::sleep(Duration::from_millis(200));
        let now = field(holder, "holdfast_snapshot_side_bytes");
        std::mem::replace(&mut retained, now) == now && now > maxmemory() / 64
    });
    if std::ptr::eq(primary, holder) {
        assert!(retained <= maxmemory() / 32, "{retained}");
        ok(primary, "SET another-key 1");
    }
    release();
    writer.join().unwrap();
    retained
}

fn check(name: &str, fill: Shape, shape: Shape) {
    let [primary, replica, target] = &[start(), start(), start()];
    let id = |node: &Node| node.client().ask("CLUSTER MYID");
    Builder::new([primary, replica, target], |node, line| node.client().ask(line)).form_at(&[0]);
    write(&mut primary.client(), fill, elements() + 200);
    let data = field(primary, "used_memory_dataset");
    assert!(data > maxmemory() / 3 * 2, "{data}");
    let report = |what: &str, retained: u64| {
        let peaks = [primary, replica, target].map(peak_bytes);
        let ratios = peaks.map(|peak| peak as f64 / data as f64);
        println!("{name}, {what}: {retained} bytes retained; peak / data: {ratios:.2?}");
        assert!(peaks.iter().all(|peak| *peak < maxmemory() / 3 * 4), "{what}: {peaks:?}");
        assert_eq!([primary, replica, target].map(|node| field(node, "evicted_keys")), [0; 3]);
    };

    hold_snapshots(primary, true);
    ok(replica, &format!("CLUSTER REPLICATE {}", id(primary)));
    eventually("the sync begins", || field(primary, "current_save_keys_processed") > 0);
    replica.freeze(true);
    let retained = rewrite(primary, shape, primary, || {
        replica.freeze(false);
        hold_snapshots(primary, false);
    });
    assert_converges(replica, primary);
    report("full sync", retained);

    for (node, what) in [(primary, "BGSAVE"), (replica, "BGSAVE on the replica")] {
        hold_snapshots(node, true);
        ok(node, "BGSAVE");
        let retained = rewrite(primary, shape, node, || hold_snapshots(node, false));
        eventually("it has saved", || field(node, "rdb_bgsave_in_progress") == 0);
        assert_eq!(info(&mut node.client(), "rdb_last_bgsave_status"), "ok");
        assert_converges(replica, primary);
        report(what, retained);
    }
    assert_eq!(digest(replica), digest(primary));

    let slot = primary.client().ask("CLUSTER KEYSLOT k");
    ok(primary, &format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {}", id(target)));
    eventually("the export begins", || field(primary, "holdfast_snapshot_side_bytes") > 0);
    target.freeze(true);
    let retained = rewrite(primary, shape, primary, || target.freeze(false));
    eventually("the key has moved", || target.client().ask("EXISTS k") == "1");
    assert!(field(target, "used_memory_dataset") > data / 10 * 9);
    report("migration", retained);
}

#[test]
fn no_snapshot_evicts_it_or_exceeds_the_limit() {
    let hset: Shape = |n, _| format!("HSET k {n} #1000");
    let xadd: Shape = |_, _| format!("XADD k MAXLEN {} * f #1000", elements());
    let types: [(&str, Shape, Shape); 5] = [
        ("hash", hset, hset),
        ("list", |_, _| "RPUSH k #1000".into(), |_, _| "RPUSH k #1000; LPOP k".into()),
        (
            "set",
            |n, _| format!("SADD k {n:01000}"),
            |n, _| format!("SREM k {n:01000}; SADD k {n:01000}"),
        ),
        (
            "sorted set",
            |n, _| format!("ZADD k {n} {n:01000}"),
            |n, _| format!("ZREM k {n:01000}; ZADD k {n} {n:01000}"),
        ),
        ("stream", xadd, xadd),
    ];
    let count = if std::env::var_os("HOLDFAST_MAXMEMORY_MB").is_none() { 1 } else { types.len() };
    types.into_iter().take(count).for_each(|(name, fill, shape)| check(name, fill, shape));
}

#[test]
fn a_stalled_backup_is_aborted_and_delays_no_writer() {
    let node = limited_with("allkeys-lru", &["--repl-timeout", "3600"]);
    let (mut client, mut agent) = (node.client(), node.client());
    let shape: Shape = |n, _| format!("HSET k {n} #8000");
    write(&mut client, shape, 4000);
    assert_eq!(agent.ask("REPLCONF holdfast-observer 1 rdb-only 1 capa eof"), "OK");
    agent.send(&["PSYNC", "?", "-1"]);
    eventually("the backup begins", || field(&node, "current_save_keys_processed") > 0);
    write(&mut client, shape, 500);
    assert!(field(&node, "holdfast_snapshot_side_bytes") > 4_000_000, "there is room for these");
    write(&mut client, shape, 4000);
    eventually("the encoder has ended", || field(&node, "holdfast_snapshot_side_bytes") == 0);
    assert_eq!(field(&node, "evicted_keys"), 0);
    assert_within_limit(&node, "backup");
}

#[test]
fn a_second_version_that_does_not_fit_waits_for_the_snapshot() {
    for lines in [&["SETBIT k 0 1"][..], &["DEL k", "SETRANGE other 20000000 x", "SET third 1"]] {
        let node = limited_with("allkeys-lru", &["--rdbchecksum", "no"]);
        ok(&node, "SETRANGE k 32000000 x");
        hold_snapshots(&node, true);
        ok(&node, "BGSAVE");
        let (mut client, (last, others)) = (node.client(), lines.split_last().unwrap());
        others.iter().for_each(|line| ok(&node, line));
        client.send(&last.split(' ').collect::<Vec<_>>());
        node.wait_for_blocked(1);
        assert!(client.is_silent_for(Duration::from_millis(300)));
        hold_snapshots(&node, false);
        assert!(!text(&client.receive()).starts_with('-'));
        assert_eq!(field(&node, "evicted_keys"), 0);
        assert_within_limit(&node, last);
    }
}
