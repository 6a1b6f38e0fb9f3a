//! The agent stays within the memory limit of its container, or says that it needs more.

use holdfast_testkit::content;
use holdfast_testkit::{Connection, Process, eventually};
use holdfast_wire::backup_agent::{Cutover, ImportJob, Job, Location, RecoveryJob};

use crate::archive::{archiving, stop_agent};
use crate::harness::{Import, Source, set_limit};
use crate::standby::pair::{Agent, Cluster};

const MIB: usize = 1 << 20;

/// Bytes that do not compress.
fn noise(bytes: usize) -> Vec<u8> {
    let mut block = vec![0; bytes.min(MIB)];
    getrandom::fill(&mut block).unwrap();
    block.repeat(bytes / block.len())
}

/// Writes so much noise to a key. False if the node refuses.
fn write(client: &mut Connection, command: &str, key: &str, bytes: usize) -> bool {
    client.send(&[command.as_bytes(), key.as_bytes(), &noise(bytes)]).unwrap();
    !client.read().unwrap().starts_with('-')
}

fn set(client: &mut Connection, key: &str, bytes: usize) {
    assert!(write(client, "SET", key, bytes));
}

#[track_caller]
fn assert_within(agent: &Process, limit_mib: u64) {
    let peak_mib = (agent.status("VmHWM").unwrap() - agent.status("RssFile").unwrap()) >> 10;
    println!("the agent took {peak_mib} of {limit_mib} MiB");
    assert!(peak_mib < limit_mib);
}

#[test]
fn a_key_that_does_not_fit_is_reported_and_copied_with_a_higher_limit() {
    let source = Source::ours(&[]);
    set(&mut source.connect(), "large", 24 * MIB);
    let mut import = Import::start_within(Some(32), 1, &[], Job::Import(source.job()));
    let state = import.until("it ends", |it| it.lag.is_some() || it.load.failure.is_some());
    assert_within(&import.agent, 32);
    let failure = state.load.failure.unwrap();
    assert_eq!(failure.reason, "AgentTooSmall");
    assert!(failure.message.contains("limit of 32 MiB"), "{}", failure.message);
    set_limit(&import.agent, 80);
    import.restart_agent();
    import.until_following();
    assert_within(&import.agent, 80);
    assert_eq!(import.keys(), 1);
}

const SMALL_NODE: [&str; 4] = ["holdfast-memory-limit", "64mb", "maxmemory", "48mb"];

#[test]
fn large_keys_arrive_within_the_limit_of_the_node() {
    let source = Source::ours(&[]);
    let mut client = source.connect();
    set(&mut client, "string", 6 * MIB);
    (0..140).for_each(|_| assert!(write(&mut client, "RPUSH", "list", MIB / 10)));
    assert_eq!(client.text("EXPIRE list 1000"), "1");
    assert_eq!(client.text("BF.INSERT filter CAPACITY 2000000 ITEMS a"), "[1]");
    let mut import = Import::start_with(1, &SMALL_NODE, Job::Import(source.job()));
    import.until_following();
    import.cut_over(Cutover { full: true, ..Cutover::default() }).unwrap();
    assert_eq!(import.keys(), 3);
    assert_within(&import.nodes[0], 64);
}

#[test]
fn a_stream_that_arrives_in_parts_keeps_the_times_of_its_consumers() {
    let source = Source::ours(&[]);
    let (mut client, value) = (source.connect(), "v".repeat(MIB / 10));
    (1..40).for_each(|id| _ = client.text(&format!("XADD s {id} f {value}")));
    for line in [
        "XGROUP CREATE s g 0",
        "XGROUP CREATECONSUMER s g idle",
        "XREADGROUP GROUP g busy COUNT 6 STREAMS s >",
        "XNACK s g FAIL IDS 1 5",
        "XTRIM s MINID 2",
        "XDEL s 3 39",
    ] {
        assert!(!client.text(line).starts_with('-'), "{line}");
    }
    let mut import = Import::start(1, source.job());
    import.until_following();
    import.cut_over(Cutover::default()).unwrap();
    assert!(import.nodes[0].ask("INFO commandstats").contains("cmdstat_xadd"));
    assert!(import.content(&[]) == content::of(&source, &[]));
}

/// A forced cutover could open the cluster between two parts.
#[test]
fn a_later_copy_sends_a_large_key_whole_even_into_empty_slots() {
    let source = Source::ours(&["--repl-backlog-size", "16kb"]);
    let mut import = Import::start(1, source.job());
    import.until_following();
    import.agent.signal("STOP");
    assert_eq!(source.ask("CLIENT KILL TYPE replica"), "1");
    set(&mut source.connect(), "large", 3 * MIB);
    assert_eq!(source.ask("PING"), "PONG");
    import.restart_agent();
    eventually("it arrives", || import.keys() == 1);
    import.until_following();
    assert!(source.ask("INFO stats").contains("sync_full:2"));
    assert!(!import.nodes[0].ask("INFO commandstats").contains("cmdstat_append"));
}

#[test]
fn a_sketch_whose_request_does_not_fit_the_node_is_reported() {
    let source = Source::ours(&[]);
    assert_eq!(source.connect().text("CMS.INITBYDIM a 700000 10"), "OK");
    let import = Import::start_with(1, &SMALL_NODE, Job::Import(source.job()));
    import.until_failure("TargetTooSmall");
    assert_within(&import.nodes[0], 64);
}

#[test]
#[ignore = "slow"]
fn an_import_and_its_cutover_need_three_times_the_largest_key() {
    for scan_only in [false, true] {
        let source = Source::ours(&["--notify-keyspace-events", "EA"]);
        let mut client = source.connect();
        for _ in 0..160 {
            assert!(write(&mut client, "RPUSH", "list", MIB / 10));
        }
        let job = Job::Import(ImportJob { scan_only, ..source.job() });
        let mut import = Import::start_within(Some(88), 1, &[], job);
        import.until_following();
        set(&mut client, "string", 16 * MIB);
        (0..12).for_each(|key| set(&mut client, &key.to_string(), 4 * MIB));
        eventually("the writes arrive", || import.keys() == 14);
        import.cut_over(Cutover { full: true, ..Cutover::default() }).unwrap();
        assert_within(&import.agent, 88);
        let sizes = ["LLEN list", "STRLEN string"].map(|line| import.nodes[0].ask(line));
        assert_eq!(sizes, [160, 16 * MIB].map(|size| size.to_string()));
    }
}

#[test]
#[ignore = "slow"]
fn a_point_in_time_of_a_shard_that_does_not_fit_is_reported() {
    let store = tempfile::tempdir().unwrap();
    let mut source = archiving(store.path(), "cache.default.1");
    let mut client = source.nodes[0].connect();
    for key in 0..100 {
        set(&mut client, &format!("{{b}}{key}"), MIB);
        std::thread::sleep(std::time::Duration::from_millis(30));
    }
    let written_ms = jiff::Timestamp::now().as_millisecond();
    source.until("it is archived", |state| state.archived_ms > Some(written_ms));
    stop_agent(&mut source);
    let location = Location { url: store.path().display().to_string(), ..Location::default() };
    let job = Job::Recovery(RecoveryJob { location, ..RecoveryJob::default() });
    let mut restore = Import::start_within(Some(80), 2, &[], job);
    let state = restore.until("it ends", |it| it.load.is_finished || it.load.failure.is_some());
    assert_within(&restore.agent, 80);
    assert_eq!(state.load.failure.unwrap().reason, "AgentTooSmall");
    set_limit(&restore.agent, 192);
    restore.open();
    assert_within(&restore.agent, 192);
    assert_eq!(restore.keys(), 100);
}

#[test]
#[ignore = "slow"]
fn a_standby_catches_up_with_many_shards_and_copies_again_in_little_memory() {
    let (source, standby) = (Cluster::form('a', (6, 0), &[]), Cluster::standby('b', (1, 0), &[]));
    let mut agent = Agent::following(&standby, source.job());
    set_limit(&agent.process, 64);
    agent.restart();
    // The second round exceeds the backlogs, so the slots are copied while they have readers.
    for keys in [0, 140, 280] {
        agent.process.signal("STOP");
        let mut clients: Vec<_> = source.nodes.iter().map(|node| node.connect()).collect();
        for key in (0..6 * keys).map(|key: usize| key.to_string()) {
            assert!(clients.iter_mut().any(|client| write(client, "SET", &key, MIB / 10)));
        }
        agent.process.signal("CONT");
        standby.catch_up();
        assert_eq!(standby.ask("DBSIZE"), (6 * keys).to_string());
        assert_within(&agent.process, 64);
    }
}
