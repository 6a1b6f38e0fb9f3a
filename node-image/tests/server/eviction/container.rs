//! A node whose `maxmemory` is three quarters of its memory limit stays below that limit.

use super::account::repeat;
use super::number;
use super::shapes::{
    HASHES_WITH_FIELD_TTL, STREAMS_WITH_GROUP, STRINGS_100_KB, Shape, Writer, peak_bytes,
};
use crate::harness::{Client, Node, eventually, info, text};

const LIMIT_BYTES: u64 = 64 << 20;

pub(super) fn limited(policy: &str) -> Node {
    limited_with(policy, &[])
}

pub(super) fn limited_with(policy: &str, extra: &[&str]) -> Node {
    limited_in(tempfile::tempdir().unwrap(), policy, extra)
}

pub(super) fn limited_in(dir: tempfile::TempDir, policy: &str, extra: &[&str]) -> Node {
    let limit = LIMIT_BYTES.to_string();
    let limits = ["--holdfast-memory-limit", &limit, "--maxmemory", "48mb"];
    let others = ["--maxmemory-policy", policy, "--save", "", "--rdbcompression", "no"];
    Node::start_in(dir, &[&limits[..], &others, &["--enable-debug-command", "yes"], extra].concat())
}

pub(super) fn replicate(replica: &Node, primary: &Node) {
    assert_eq!(replica.client().ask(&format!("REPLICAOF 127.0.0.1 {}", primary.port)), "OK");
    assert_converges(replica, primary);
}

pub(super) fn assert_converges(replica: &Node, primary: &Node) {
    let (mut replica, mut primary) = (replica.client(), primary.client());
    eventually("the replica has caught up", || {
        let offset = number(&mut primary, "master_repl_offset");
        info(&mut replica, "master_link_status") == "up"
            && number(&mut replica, "master_repl_offset") >= offset
    });
}

pub(super) fn digest(node: &Node) -> String {
    let digest = node.client().ask("DEBUG DIGEST");
    assert_eq!(digest.len(), 40, "{digest}");
    digest
}

pub(super) fn assert_within_limit(node: &Node, when: &str) {
    let peak = peak_bytes(node);
    println!("{when}: {} MB", peak >> 20);
    assert!(peak < LIMIT_BYTES, "{when}: {peak} bytes were resident");
}

pub(super) fn write(client: &mut Client, shape: Shape, items: u64) {
    let mut writer = Writer::new(shape);
    while writer.items() < items {
        writer.write_some(client);
    }
}

#[test]
fn a_cache_whose_values_change_their_size_stays_within_the_limit() {
    let (node, replica) = (limited("allkeys-random"), limited("allkeys-random"));
    replicate(&replica, &node);
    let mut client = node.client();
    write(&mut client, STRINGS_100_KB, 600);
    // In a transaction, so that no stream is evicted between its commands.
    write(
        &mut client,
        |n, random| format!("MULTI; {}; EXEC", STREAMS_WITH_GROUP(n, random)),
        25_000,
    );
    assert_within_limit(&node, "small values replace large ones");
    write(&mut client, STRINGS_100_KB, 1000);
    assert_within_limit(&node, "large values replace small ones");
    assert!(number(&mut client, "used_memory_dataset") > 10 << 20, "it is still a cache");
    assert_converges(&replica, &node);
    assert_within_limit(&node, "the full sync of a replica that lagged");
    assert_within_limit(&replica, "its replica");
}

#[test]
fn gaps_that_new_values_cannot_use_refuse_writes_before_the_limit() {
    let node = limited("noeviction");
    let mut client = node.client();
    // Compaction does not move the fields of a large hash.
    let mut small = Writer::new(|n, _| format!("HSET h k{n} #2000"));
    small.fill(&mut client);
    write(&mut client, |n, _| format!("HDEL h k{} k{} k{}", 4 * n, 4 * n + 1, 4 * n + 2), 6000);
    Writer::new(STRINGS_100_KB).fill(&mut client);
    assert_within_limit(&node, "gaps");
    assert!(number(&mut client, "holdfast_maxmemory_reduction") > 0);
    assert_eq!(client.ask("FLUSHALL"), "OK");
    eventually("maxmemory is whole", || number(&mut client, "holdfast_maxmemory_reduction") == 0);
    // Freed pages of another size class are returned in time.
    let mut large = Writer::new(STRINGS_100_KB);
    large.fill(&mut client);
    assert!(large.items() > 350, "{}", large.items());
    assert_within_limit(&node, "refilled");
}

#[test]
fn a_full_replica_takes_a_full_sync_from_a_full_primary_that_is_being_written() {
    let (primary, replica) = (limited("allkeys-lru"), limited("noeviction"));
    let (mut client, mut other) = (primary.client(), replica.client());
    Writer::new(|n, _| format!("SET old{n} #5000")).fill(&mut other);
    write(&mut client, HASHES_WITH_FIELD_TTL, 5000);
    write(&mut client, STRINGS_100_KB, 450);
    assert_eq!(other.ask(&format!("REPLICAOF 127.0.0.1 {}", primary.port)), "OK");
    eventually("the sync begins", || number(&mut client, "sync_full") > 0);
    write(&mut client, STRINGS_100_KB, 600);
    eventually("it is in sync", || {
        // It answers from its old data or refuses; it never pretends that keys are absent.
        let (size, link) = (other.ask("DBSIZE"), info(&mut other, "master_link_status"));
        assert_ne!(size, "0");
        link == "up" && size == client.ask("DBSIZE") && other.ask("EXISTS old0") == "0"
    });
    assert_within_limit(&primary, "primary");
    assert_within_limit(&replica, "replica");
}

#[test]
fn a_replica_that_reads_nothing_is_disconnected_before_the_limit() {
    let node = limited("noeviction");
    let (mut client, mut replica) = (node.client(), node.client());
    replica.send_raw(b"SYNC\r\n");
    eventually("it is online", || client.ask("INFO replication").contains("state=online"));
    for _ in 0..3 {
        write(&mut client, STRINGS_100_KB, 350);
    }
    assert_within_limit(&node, "stalled replica");
    assert_eq!(number(&mut client, "connected_slaves"), 0);
    assert_eq!(client.ask("DBSIZE"), "350");
}

/// The primary has memory to spare, so it evicts nothing for the gaps. Defragmentation moves
/// strings, but not the fields of a large hash.
#[test]
fn a_replica_gets_rid_of_gaps_that_its_primary_can_afford() {
    let strings: [Shape; 2] =
        [|n, _| format!("SET {n} #2000"), |n, _| format!("DEL {}", n * 4 / 3)];
    let fields: [Shape; 2] =
        [|n, _| format!("HSET h {n} #2000"), |n, _| format!("HDEL h {}", n * 4 / 3)];
    for ([add, remove], full_syncs) in [(strings, 1), (fields, 2)] {
        let primary = limited_with("noeviction", &["--holdfast-memory-limit", "1gb"]);
        let (replica, mut client) = (limited("noeviction"), primary.client());
        replicate(&replica, &primary);
        write(&mut client, add, 20_000);
        write(&mut client, remove, 15_000);
        write(&mut client, STRINGS_100_KB, 280);
        assert_converges(&replica, &primary);
        assert_within_limit(&replica, "replica");
        assert_eq!(digest(&replica), digest(&primary));
        assert_eq!(number(&mut client, "sync_full"), full_syncs);
    }
}

#[test]
fn a_string_grows_to_most_of_maxmemory() {
    let node = limited("allkeys-lru");
    let mut client = node.client();
    write(&mut client, |n, _| format!("APPEND s {n:03}; APPEND s #99997"), 380);
    assert_eq!(client.ask("STRLEN s"), "38000000");
    for n in 0..380 {
        assert_eq!(
            client.ask(&format!("GETRANGE s {} {}", n * 100_000, n * 100_000 + 3)),
            format!("{n:03}x")
        );
    }
    assert_within_limit(&node, "appended");
}

#[test]
fn a_pipeline_that_the_node_delays_stays_in_its_socket() {
    let node = limited_with("noeviction", &["--maxmemory-clients", "4mb"]);
    let (mut client, value) = (node.client(), "x".repeat(10_000));
    assert_eq!(node.client().ask("CLIENT PAUSE 1000 WRITE"), "OK");
    (0..2000).for_each(|_| client.send(&["SET", "k", &value]));
    (0..2000).for_each(|_| assert_eq!(text(&client.receive()), "OK"));
}

#[test]
fn a_primary_compacts_its_gaps_and_then_takes_writes_again() {
    let node = limited("noeviction");
    let mut client = node.client();
    repeat(&mut client, 40_000, "'SETRANGE',i,999,'x'");
    repeat(&mut client, 40_000, "i%4==0 and 'EXISTS' or 'DEL',i");
    for key in 0..250 {
        eventually("it has room", || client.ask(&format!("SETRANGE b{key} 99999 x")) == "100000");
    }
    assert_within_limit(&node, "the larger values");
}
