//! Sends a source every write command that it has while an import follows it.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use holdfast_testkit::content::{self, assert_same, list};
use holdfast_testkit::{Connection, Server, eventually, free_port, programs, text};
use holdfast_wire::backup_agent::{Cutover, Job};
use holdfast_wire::resp::Value;

use crate::harness::{Import, Source};

/// `stream.rs` sends these, because they need cluster mode.
const FOR_CLUSTERS: [&str; 2] = ["trimslots", "cluster|flushslot"];
/// No server replicates these fields of XINFO exactly.
const UNREPLICATED: [&str; 4] = ["seen-time", "active-time", "entries-read", "lag"];
/// The snapshots of Redis 6 lack these.
const SINCE_REDIS_7: [&str; 2] = ["entries-added", "max-deleted-entry-id"];
/// A TTL and the time are read from Redis 6 with two commands.
const TOLERANCE_MS: u64 = 200;

/// Adds the commands of a reply to COMMAND that can write or be replicated.
fn collect_writes(commands: &[Value], names: &mut BTreeSet<String>) {
    for command in commands.iter().filter_map(Value::as_array) {
        let flags = text(&command[2]);
        if flags.contains("write") || flags.contains("may_replicate") {
            names.insert(text(&command[0]).to_lowercase());
        }
        collect_writes(command.get(9).and_then(Value::as_array).unwrap_or_default(), names);
    }
}

/// The argument of BF.LOAD for an empty filter with one layer of 8 bytes.
fn valkey_filter() -> Vec<u8> {
    let [one, eight, length] = [1_u64, 8, 53].map(u64::to_le_bytes);
    let [error, tightening] = [0.01_f64, 0.5].map(f64::to_le_bytes);
    let settings: [&[u8]; 6] = [&[1], &[2, 0, 0, 0], &error, &tightening, &[1], &one];
    let bitmap: [&[u8]; 5] = [&[1], &eight, &[7, 0, 0, 0], &[9; 32], &[0; 8]];
    [&settings[..], &[&length], &bitmap, &[&[0; 8], &eight]].concat().concat()
}

fn arguments(line: &str, client: &mut Connection, sha: &str, other: u16) -> Vec<Vec<u8>> {
    // A source may lack the command that makes a payload, and then also the one that takes it.
    let mut payload = |args: &[&str]| match client.request(args).unwrap() {
        Value::Array(parts) => parts[1].as_bytes().unwrap().to_vec(),
        reply => reply.as_bytes().unwrap_or_default().to_vec(),
    };
    let parts = line.split('`').enumerate();
    let argv = parts.flat_map(|(at, part)| match at % 2 {
        0 => part.split_whitespace().collect(),
        _ => vec![part],
    });
    let argument = |arg: &str| match arg {
        "<dump>" => payload(&["DUMP", "s9"]),
        "<functions>" => payload(&["FUNCTION", "DUMP"]),
        "<sha>" => sha.into(),
        "<valkey-bloom>" => valkey_filter(),
        "<bloom-header>" => payload(&["BF.SCANDUMP", "bf1", "0"]),
        "<cuckoo-header>" => payload(&["CF.SCANDUMP", "cf1", "0"]),
        "<other>" => other.to_string().into(),
        _ => arg.replace("\\n", "\n").into(),
    };
    argv.map(argument).collect()
}

/// Sends `every_write.txt`. Panics if the source has a write command that has not succeeded.
pub(crate) fn send_all(source: &Source, has_databases: bool) {
    send_all_on(source.connect(), has_databases);
}

pub(crate) fn send_all_on(mut client: Connection, has_databases: bool) {
    let (other, mut sha) = (Source::ours(&[]), String::new());
    let mut unsent = BTreeSet::new();
    collect_writes(&list(&mut client, "COMMAND"), &mut unsent);
    assert!(unsent.len() > 90, "{unsent:?}");
    let lines = include_str!("every_write.txt").lines();
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let line = match line.strip_prefix("[databases] ") {
            Some(line) if has_databases => line,
            Some(_) => continue,
            None => line,
        };
        let args = arguments(line.trim_start_matches("? "), &mut client, &sha, other.port);
        let reply = text(&client.request(&args).unwrap());
        if let Some(error) = reply.strip_prefix('-').filter(|rest| rest.contains(' ')) {
            let may_fail = line.starts_with('?') || error.starts_with("ERR unknown command");
            assert!(may_fail, "{line}: {error}");
            continue;
        }
        let name = |count| {
            let argv = args.iter().take(count).map(|arg| arg.escape_ascii().to_string());
            argv.collect::<Vec<_>>().join("|").to_lowercase()
        };
        unsent.retain(|unsent| *unsent != name(1) && *unsent != name(2));
        if name(2) == "script|load" {
            sha = reply;
        }
    }
    unsent.retain(|name| {
        let is_excused = FOR_CLUSTERS.contains(&name.as_str())
            || name.starts_with("holdfast|")
            || name == "debug|populate"
            || name == "move" && !has_databases;
        !is_excused
    });
    assert!(unsent.is_empty(), "add these to every_write.txt: {unsent:?}");
}

/// Cuts over, and compares the cluster with a node that has loaded a snapshot of the source.
#[track_caller]
pub(crate) fn assert_one_equal_copy(source: &Source, import: &mut Import) {
    let verdict = import.cut_over(Cutover { full: true, ..Cutover::default() });
    assert!(verdict.is_ok() && import.copies() == 1, "{verdict:?}\n{}", import.agent.log());
    assert_eq!(source.info("sync_full"), "1");
    source.save();
    let mut loaded = Server::new(&programs::node(), &["--save", ""], free_port(), &source.dir);
    loaded.restart();
    let is_redis_6 = source.info("redis_version").starts_with('6');
    let left_out = [&UNREPLICATED[..], if is_redis_6 { &SINCE_REDIS_7 } else { &[] }].concat();
    let (mut actual, expected) = (import.content(&left_out), content::of(&loaded, &left_out));
    let expiry = |value: &str| value.split(' ').next()?.parse::<i64>().ok();
    for (key, value) in actual.iter_mut().filter(|_| is_redis_6) {
        if let Some((own, right)) = expiry(value).zip(expected.get(key).and_then(|it| expiry(it)))
            && own.abs_diff(right) <= TOLERANCE_MS
        {
            *value = value.replacen(&own.to_string(), &right.to_string(), 1);
        }
    }
    assert_same("import", &actual, &expected);
}

/// One shard is in standalone mode, and several are in cluster mode with two databases.
pub(crate) fn follow(source: &Source, shards: usize) -> Import {
    let config: &[&str] =
        if shards == 1 { &["holdfast-mode", "standalone"] } else { &["cluster-databases", "2"] };
    let import = Import::start_with(shards, config, Job::Import(source.job()));
    import.until_following();
    // The stream begins with the first acknowledgement.
    eventually("the source streams", || source.info("slave0").contains("online"));
    import
}

/// Into one shard and into three, each with and without a lag.
fn check(start: impl Fn() -> Source) {
    for (shards, lags) in [(1, false), (3, true), (1, true), (3, false)] {
        let source = start();
        let mut import = follow(&source, shards);
        if lags {
            import.agent.signal("STOP");
        }
        send_all(&source, true);
        if lags {
            std::thread::sleep(Duration::from_millis(3 * TOLERANCE_MS));
            import.agent.signal("CONT");
        }
        assert_one_equal_copy(&source, &mut import);
    }
}

fn stock(program: &Path) -> Source {
    Source::of(program, &["--repl-diskless-sync-delay", "0"])
}

#[test]
fn follows_holdfast() {
    check(|| Source::ours(&[]));
}

#[test]
#[ignore = "needs Redis 6.2"]
fn follows_redis_6_2() {
    check(|| Source::release("redis-6.2.6", &[]));
}

#[test]
#[ignore = "needs Redis 6.2"]
fn follows_redis_6_2_that_replicates_scripts_as_text() {
    check(|| Source::release("redis-6.2.6", &["--lua-replicate-commands", "no"]));
}

#[test]
#[ignore = "needs Redis 7.0"]
fn follows_redis_7_0() {
    check(|| stock(&programs::redis("redis-server")));
}

#[test]
#[ignore = "needs Redis 7.2"]
fn follows_redis_7_2() {
    check(|| Source::release("redis-7.2.11", &[]));
}

#[test]
#[ignore = "needs Redis 7.4"]
fn follows_redis_7_4() {
    check(|| Source::release("redis-7.4.7", &[]));
}

#[test]
#[ignore = "needs Redis 8.6"]
fn follows_redis_8_6() {
    check(|| Source::release("redis-8.6.2", &[]));
}

#[test]
#[ignore = "needs Redis 8.8"]
fn follows_redis_8_8() {
    check(|| Source::release("redis-8.8.0", &[]));
}

#[test]
#[ignore = "needs Valkey 8"]
fn follows_valkey_8() {
    check(|| stock(&programs::valkey(8)));
}

#[test]
#[ignore = "needs Valkey 9.1"]
fn follows_valkey_9_1() {
    check(|| Source::release("valkey-9.1.0", &[]));
}
