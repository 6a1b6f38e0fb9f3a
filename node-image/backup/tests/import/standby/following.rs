//! A standby stays equal to its source through faults on both sides, and copies only what it must.

use std::time::{Duration, Instant};

use holdfast_testkit::content::assert_same;
use holdfast_testkit::types::Examples;
use holdfast_testkit::{eventually, free_port, writes};
use holdfast_wire::ledger::{Advance, Lineage, SourcePosition};

use super::pair::{Agent, Cluster, LISTS, log_in, read_from, write_to};
use crate::every_write::send_all_on;
use crate::relay::{Relay, Rules};

const FILES: [&str; 2] = ["--appendonly", "yes"];
const STANDALONE: [&str; 4] = ["--holdfast-mode", "standalone", "--databases", "16"];

#[track_caller]
fn assert_equal(how: &str, standby: &Cluster, source: &Cluster) {
    standby.catch_up();
    assert_same(how, &standby.content(), &source.content());
}

fn copy_through_relay(standby: &Cluster, source: &Cluster) -> (Relay, Agent) {
    let relay = Relay::start(Rules { backend: source.nodes[0].server.port, ..Rules::default() });
    let mut job = source.job();
    job.address = format!("127.0.0.1:{}", relay.port);
    let agent = Agent::following(standby, job);
    assert_equal("after the copy", standby, source);
    (relay, agent)
}

fn fill(source: &Cluster) {
    let writer = write_to(&[source]);
    writer.finish();
}

#[test]
fn no_command_in_the_stream_of_a_standalone_source_needs_a_new_copy() {
    // With a replica, the stream also has the messages of Pub/Sub.
    let source = Cluster::form('a', (1, 1), &STANDALONE);
    let standby = Cluster::standby('b', (1, 0), &STANDALONE);
    let agent = Agent::following(&standby, source.job());
    standby.catch_up();
    send_all_on(source.nodes[0].connect(), true);
    standby.catch_up();
    assert_eq!(agent.figures().recopied_bytes, 0, "{}", agent.process.log());
}

#[test]
fn reshards_on_both_sides_copy_nothing_again() {
    let mut source = Cluster::form('a', (3, 0), &[]);
    let mut standby = Cluster::standby('b', (2, 0), &[]);
    let (new_source, new_standby) = (source.add_node(None), standby.add_node(None));
    let mut agent = Agent::following(&standby, source.job());
    let (writer, reader) = (write_to(&[&source]), read_from(&standby));
    writer.go_on();
    standby.catch_up();
    source.migrate((0, 2000), 0, new_source);
    standby.migrate((1000, 5000), 0, new_standby);
    writer.go_on();
    standby.catch_up();
    assert_eq!(agent.figures().recopied_bytes, 0);

    // Slots move on and come back while nobody follows.
    agent.process.kill();
    for (slots, from, to) in
        [((0, 1500), new_source, 1), ((500, 1500), 1, 0), ((1501, 2000), new_source, 2)]
    {
        source.migrate(slots, from, to);
        writer.go_on();
    }
    standby.migrate((1000, 5000), new_standby, 1);
    agent.restart();
    writer.go_on();
    reader.go_on();
    writer.stop();
    assert_equal("after reshards", &standby, &source);
    reader.stop();
    let figures = agent.figures();
    assert_eq!((figures.copied_bytes, figures.recopied_bytes), (0, 0));
}

#[test]
fn failovers_and_restarts_on_both_sides_copy_nothing_again() {
    let mut source = Cluster::form('a', (1, 1), &FILES);
    let mut standby = Cluster::standby('b', (1, 1), &FILES);
    let mut agent = Agent::following(&standby, source.job());
    let (writer, reader) = (write_to(&[&source]), read_from(&standby));
    writer.go_on();
    standby.catch_up();

    // Two switchovers are more than PSYNC remembers.
    agent.process.kill();
    for replica in [1, 0] {
        source.await_sync(replica);
        source.fail_over(replica, &[]);
        writer.go_on();
    }
    agent.restart();
    standby.catch_up();
    standby.nodes[0].server.kill();
    standby.fail_over(1, &["TAKEOVER"]);
    standby.nodes[0].server.restart();
    standby.await_sync(0);
    writer.go_on();
    standby.catch_up();

    assert!(!standby.nodes[1].ask("BGREWRITEAOF").starts_with('-'));
    eventually("the rewrite ends", || {
        standby.nodes[1].ask("INFO").contains("aof_rewrite_in_progress:0")
    });
    for cluster in [&mut standby, &mut source] {
        cluster.nodes.iter_mut().for_each(|node| node.server.signal("TERM"));
        cluster.nodes.iter_mut().for_each(|node| _ = node.server.exit_code());
        cluster.nodes.iter_mut().for_each(|node| node.server.restart());
        writer.go_on();
    }
    writer.stop();
    assert_equal("after failovers", &standby, &source);
    reader.stop();
    let figures = agent.figures();
    assert_eq!((figures.copied_bytes, figures.recopied_bytes), (0, 0));
}

fn disconnect_replica(source: &Cluster) {
    // A paused replica applies nothing, and a dropped link takes what it has buffered.
    assert_eq!(source.ask("WAIT 1 5000"), "1");
    assert_eq!(source.nodes[1].ask("CONFIG SET masteruser nobody"), "OK");
    source.nodes[1].ask("CLIENT KILL TYPE master");
}

#[test]
fn a_fork_takes_back_the_lost_changes_of_libraries() {
    let mut source = Cluster::form('a', (1, 1), &[]);
    let standby = Cluster::standby('b', (2, 0), &[]);
    writes::load_library(&mut source.nodes[0].connect(), "kept");
    fill(&source);
    let _agent = Agent::following(&standby, source.job());
    standby.catch_up();
    disconnect_replica(&source);
    assert_eq!(source.ask("FUNCTION DELETE kept"), "OK");
    writes::load_library(&mut source.nodes[0].connect(), "lost");
    standby.catch_up();
    assert!(standby.ask("FUNCTION LIST").contains("lost"));
    source.nodes[0].server.kill();
    source.fail_over(1, &["TAKEOVER"]);
    standby.catch_up();
    for list in standby.nodes.iter().map(|node| node.ask("FUNCTION LIST")) {
        assert!(list.contains("kept") && !list.contains("lost"), "{list}");
    }
}

#[test]
fn a_fork_takes_back_the_lost_changes_of_indexes() {
    let mut source = Cluster::form('a', (1, 1), &[]);
    let standby = Cluster::standby('b', (2, 0), &[]);
    assert_eq!(source.ask("FT.CREATE kept SCHEMA name TAG"), "OK");
    fill(&source);
    let mut agent = Agent::following(&standby, source.job());
    standby.catch_up();
    disconnect_replica(&source);
    for line in ["FT.DROPINDEX kept", "FT.CREATE lost SCHEMA name TAG"] {
        assert_eq!(source.ask(line), "OK");
    }
    standby.catch_up();
    assert_eq!(standby.ask("FT._LIST"), "[lost]");
    let lost = standby.nodes[1].connect().request(&["HOLDFAST", "SEARCH-CATALOG"]).unwrap();
    source.nodes[0].server.kill();
    source.fail_over(1, &["TAKEOVER"]);
    standby.catch_up();
    standby.nodes.iter().for_each(|node| assert_eq!(node.ask("FT._LIST"), "[kept]"));

    // As if the second shard had missed that.
    agent.process.kill();
    let replace = holdfast_search::Catalog::command(lost.as_bytes().unwrap(), true);
    standby.nodes[1].connect().request(&replace).unwrap();
    standby.nodes[1].ask("FT.SEARCH lost * TIMEOUT 300");
    let mut job = source.job();
    job.address = format!("127.0.0.1:{}", source.nodes[1].server.port);
    let _agent = Agent::following(&standby, job);
    standby.catch_up();
    assert_eq!(standby.nodes[1].ask("FT._LIST"), "[kept]");
}

#[test]
fn slots_that_move_at_the_source_get_the_libraries_of_their_new_shard() {
    let (source, standby) = (Cluster::form('a', (2, 0), &[]), Cluster::standby('b', (2, 0), &[]));
    writes::load_library(&mut source.nodes[1].connect(), "right");
    let agent = Agent::following(&standby, source.job());
    standby.catch_up();
    source.migrate((0, 100), 0, 1);
    standby.catch_up();
    assert!(standby.nodes[0].ask("FUNCTION LIST").contains("right"));
    assert_eq!(agent.figures().recopied_bytes, 0);
}

#[test]
fn a_fork_copies_only_the_slots_of_the_lost_writes() {
    let mut source = Cluster::form('a', (1, 1), &[]);
    let standby = Cluster::standby('b', (2, 0), &[]);
    fill(&source);
    let agent = Agent::following(&standby, source.job());
    standby.catch_up();
    disconnect_replica(&source);
    assert_eq!(source.ask("SET lost 1"), "OK");
    source.ask("RPUSH {7}list lost");
    standby.catch_up();
    assert_eq!(standby.ask("GET lost"), "1");
    source.nodes[0].server.kill();
    source.fail_over(1, &["TAKEOVER"]);
    assert_eq!(source.ask("SET kept 1"), "OK");
    assert_equal("after the fork", &standby, &source);
    let figures = agent.figures();
    assert!((1..figures.copied_bytes / 5).contains(&figures.recopied_bytes), "{figures:?}");
}

#[test]
fn a_gap_in_the_backlog_is_copied_without_emptying_a_slot() {
    let source = Cluster::form('a', (2, 0), &["--repl-backlog-size", "16kb"]);
    let standby = Cluster::standby('b', (1, 0), &[]);
    fill(&source);
    let mut agent = Agent::following(&standby, source.job());
    standby.catch_up();
    let reader = read_from(&standby);
    agent.process.kill();
    assert_eq!(source.ask("SET gone 1"), "OK");
    (0..4).for_each(|_| fill(&source));
    agent.restart();
    assert_equal("after the gap", &standby, &source);
    assert!(agent.figures().recopied_bytes > 0 && reader.stop().len() as u64 > LISTS);
}

#[test]
fn a_library_stays_until_every_shard_of_the_source_has_dropped_it() {
    let source = Cluster::form('a', (2, 0), &["--repl-backlog-size", "16kb"]);
    let standby = Cluster::standby('b', (1, 0), &[]);
    let [first, second] = &source.nodes[..] else { unreachable!() };
    let expect = |wanted: &[&str]| {
        standby.catch_up();
        let list = standby.ask("FUNCTION LIST");
        let names = ["left", "right", "both", "gone"].into_iter();
        assert_eq!(names.filter(|name| list.contains(name)).collect::<Vec<_>>(), wanted);
    };
    for (node, own) in [(first, "left"), (second, "right")] {
        for name in [own, "both", "gone"] {
            writes::load_library(&mut node.connect(), name);
        }
    }
    let mut agent = Agent::following(&standby, source.job());
    expect(&["left", "right", "both", "gone"]);

    // Each shard in turn is copied again, and then both are.
    for tags in [&["b"][..], &["a"], &["a", "b"]] {
        agent.process.kill();
        let mut wanted = vec!["left", "right", "both", "gone"];
        if tags.len() == 2 {
            assert_eq!([first, second].map(|node| node.ask("FUNCTION DELETE gone")), ["OK"; 2]);
            wanted.pop();
        }
        for tag in tags.iter().cycle().take(80) {
            assert_eq!(source.ask(&format!("SET {tag} {}", "x".repeat(30_000))), "OK");
        }
        agent.restart();
        expect(&wanted);
        assert!(agent.figures().recopied_bytes > 0);
    }

    assert_eq!(first.ask("FUNCTION FLUSH"), "OK");
    expect(&["right", "both"]);
    writes::load_library(&mut first.connect(), "right");
    assert_eq!(second.ask("FUNCTION DELETE right"), "OK");
    assert_eq!(second.ask("FUNCTION DELETE both"), "OK");
    expect(&["right"]);
}

/// The agent's other connection still works. Behind a Service, it can lead to another pod.
#[test]
fn a_stream_that_is_lost_without_notice_is_opened_again_but_not_on_a_replica() {
    let (mut source, read_port) = (Cluster::form('a', (1, 1), &STANDALONE), free_port());
    // There it serves its own data, as it does on every port while it is cut off.
    source.nodes[1].server.add_args(&["--read-port", &read_port.to_string()]);
    source.nodes[1].server.restart();
    source.await_sync(1);
    let standby = Cluster::standby('b', (1, 0), &STANDALONE);
    let (mut client, mut load) = (source.nodes[0].connect(), writes::Load::new(false));
    writes::prepare(&mut client);
    load.run(&mut client, 500);
    let (relay, agent) = copy_through_relay(&standby, &source);

    assert_eq!(log_in(read_port).unwrap().text("CLIENT PAUSE 600000 WRITE"), "OK");
    load.run(&mut client, 500);
    assert_equal("ahead of the replica", &standby, &source);

    relay.change(|rules| (rules.mute, rules.backend) = (Some(Instant::now()), read_port));
    load.run(&mut client, 500);
    let state = agent.until("it has reached the replica", |state| {
        state.load.failure.is_some() || state.standby.iter().any(|one| one.recopied_bytes > 0)
    });
    assert_eq!(agent.figures().recopied_bytes, 0);
    assert!(state.load.failure.unwrap().message.contains("is not the primary"));
    relay.change(|rules| rules.backend = source.nodes[0].server.port);
    assert_equal("after the loss", &standby, &source);
    assert_eq!(agent.figures().recopied_bytes, 0);
}

#[test]
fn the_stream_of_a_shard_without_writes_stays_open() {
    let (source, standby) = (Cluster::form('a', (1, 0), &[]), Cluster::standby('b', (1, 0), &[]));
    let agent = Agent::following(&standby, source.job());
    standby.catch_up();
    // The agent waits 8 seconds for bytes that it expects.
    std::thread::sleep(Duration::from_secs(9));
    assert_eq!(source.ask("SET key 1"), "OK");
    eventually("the write arrives", || standby.ask("GET key") == "1");
    assert_eq!(agent.process.log().matches("Following ").count(), 1, "{}", agent.process.log());
}

#[test]
fn every_type_database_library_and_index_follows_in_standalone_mode() {
    let source = Cluster::form('a', (1, 0), &STANDALONE);
    let standby = Cluster::standby('b', (1, 0), &STANDALONE);
    let (mut client, mut load) = (source.nodes[0].connect(), writes::Load::new(false));
    writes::prepare(&mut client);
    load.run(&mut client, 500);
    let mut examples = Examples::create(&mut client, "types");
    assert_eq!(client.text("FT.CREATE early PREFIX 1 doc: SCHEMA name TAG"), "OK");
    let (relay, agent) = copy_through_relay(&standby, &source);

    relay.change(|rules| rules.cut = Some(Instant::now()));
    writes::load_library(&mut client, "second");
    for line in ["FUNCTION DELETE first", "HSET doc:1 name a", "FT.CREATE late SCHEMA name TAG"] {
        assert!(!client.text(line).starts_with('-'), "{line}");
    }
    for line in
        ["SELECT 1", "SET a 1", "FLUSHDB", "SET b 1", "SWAPDB 1 2", "SWAPDB 2 1", "SELECT 0"]
    {
        assert_eq!(client.text(line), "OK");
    }
    examples.write(&mut client);
    load.run(&mut client, 1500);
    assert_equal("after the stream", &standby, &source);
    for line in
        ["FT._LIST", "FT.SEARCH early @name:{a} NOCONTENT", "FT.SEARCH late @name:{a} NOCONTENT"]
    {
        assert_eq!(standby.ask(line), source.ask(line), "{line}");
    }
    assert_eq!(agent.figures().recopied_bytes, 0);
}

#[test]
fn a_flush_of_one_shard_deletes_only_its_slots() {
    let (source, standby) = (Cluster::form('a', (3, 0), &[]), Cluster::standby('b', (2, 0), &[]));
    fill(&source);
    let _agent = Agent::following(&standby, source.job());
    standby.catch_up();
    assert_eq!(source.nodes[1].ask("FLUSHALL"), "OK");
    assert_equal("after the flush", &standby, &source);
}

#[test]
fn a_standby_refuses_writes_and_neither_expires_nor_evicts() {
    let source = Cluster::form('a', (1, 0), &[]);
    let standby = Cluster::standby('b', (1, 0), &["--maxmemory-policy", "allkeys-random"]);
    assert!(standby.ask("GET a").starts_with("-LOADING"), "it has no copy yet");
    assert_eq!(source.ask("SET a 1 PX 2000"), "OK");
    let mut agent = Agent::following(&standby, source.job());
    standby.catch_up();
    for line in ["SET a 2", "DEL a", "FLUSHALL", "BLPOP b 0", "FT.CREATE i SCHEMA a TAG"] {
        assert!(standby.ask(line).starts_with("-READONLY"), "{line}");
    }
    let script = ["EVAL", "return redis.call('incr', KEYS[1])", "1", "a"];
    assert!(standby.nodes[0].connect().call(&script).unwrap().contains("READONLY"));
    agent.process.kill();
    assert_eq!(source.ask("PERSIST a"), "1");
    assert_eq!(standby.ask("CONFIG SET maxmemory 1"), "OK");
    eventually("the key is hidden", || standby.ask("EXISTS a") == "0");
    agent.restart();
    agent.until_failure("TargetTooSmall");
    assert_eq!(standby.ask("CONFIG SET maxmemory 0"), "OK");
    standby.catch_up();
    assert_eq!(standby.ask("GET a"), "1");
}

#[test]
fn a_source_that_has_lost_its_data_is_followed_only_with_consent() {
    let (mut source, standby) =
        (Cluster::form('a', (1, 0), &[]), Cluster::standby('b', (1, 0), &[]));
    fill(&source);
    let mut agent = Agent::following(&standby, source.job());
    standby.catch_up();
    let before = standby.content();
    source.lose_data();
    assert!(agent.until_failure("SourceLostData").contains("has 0 keys"));
    // Neither new keys nor a new agent end the hold.
    fill(&source);
    assert_eq!(source.ask("SET new 1"), "OK");
    agent.restart();
    agent.until_failure("SourceLostData");
    assert_same("without consent", &standby.content(), &before);
    agent.consent();
    assert_equal("with consent", &standby, &source);
}

#[test]
fn a_large_slot_is_copied_in_place_under_writes_by_a_user_that_only_reads() {
    let source = Cluster::form('a', (1, 0), &["--repl-backlog-size", "16kb"]);
    let standby = Cluster::standby('b', (2, 0), &[]);
    let rules = "%R~* +psync +replconf +cluster|nodes +holdfast|lineage +holdfast|slot-sizes";
    assert_eq!(source.ask(&format!("ACL SETUSER reader on nopass {rules}")), "OK");
    let large = |fill: &str| {
        for part in 0..5 {
            let set = ["SET", &format!("{{large}}{part}"), &fill.repeat(8 << 20)];
            assert_eq!(source.nodes[0].connect().call(&set).unwrap(), "OK");
        }
    };
    large("a");
    assert_eq!(source.ask("SET {large}stale 1"), "OK");
    let (writer, mut job) = (write_to(&[&source]), source.job());
    job.username = Some("reader".to_owned());
    let mut agent = Agent::following(&standby, job);
    standby.catch_up();
    assert_eq!(agent.figures().recopied_bytes, 0);
    writer.stop();

    agent.process.kill();
    large("b");
    assert_eq!(source.ask("DEL {large}stale"), "1");
    agent.restart();
    standby.catch_up();
    assert_eq!(
        [standby.ask("EXISTS {large}stale"), standby.ask("GETRANGE {large}4 0 0")],
        ["0", "b"]
    );
}

/// Leaves the positions as an agent does that dies during such a copy, after these requests.
fn begin_copy_in_place(standby: &Cluster, requests: &str) -> String {
    let lineage: Lineage = serde_json::from_str(&standby.ask("HOLDFAST LINEAGE")).unwrap();
    let (from, bytes) = (lineage.ledger.positions, requests.len());
    let mut advance = Advance { from, bytes, ..Advance::default() };
    for (slots, old) in advance.from.iter() {
        advance.to.set(slots, SourcePosition { point: None, is_partial: true, ..old.clone() });
    }
    let apply = ["HOLDFAST", "APPLY", &serde_json::to_string(&advance).unwrap(), requests];
    standby.nodes[0].connect().call(&apply).unwrap()
}

#[test]
fn a_write_that_would_pass_the_memory_limit_fails_its_batch() {
    let (source, standby) = (Cluster::form('a', (1, 0), &[]), Cluster::standby('b', (1, 0), &[]));
    let mut agent = Agent::following(&standby, source.job());
    standby.catch_up();
    agent.process.kill();
    assert_eq!(standby.ask("CONFIG SET holdfast-memory-limit 64mb"), "OK");
    eventually("it applies", || standby.ask("INFO memory").contains("memory_limit:67108864"));
    let requests = "SETRANGE a 34999999 x\r\nBITOP NOT {a}b a\r\n";
    let failure = begin_copy_in_place(&standby, requests);
    assert!(failure.contains("exceed the memory limit of 64 MiB"), "{failure}");
    assert!(standby.ask("INFO keyspace").contains("keys=1,"));
}

#[test]
fn a_source_that_comes_back_empty_during_a_new_copy_does_not_empty_the_standby() {
    let (mut source, standby) =
        (Cluster::form('a', (1, 0), &[]), Cluster::standby('b', (1, 0), &[]));
    fill(&source);
    let mut agent = Agent::following(&standby, source.job());
    standby.catch_up();
    agent.process.kill();
    let before = standby.ask("INFO keyspace");
    assert!(before.contains("keys=400,"), "{before}");
    assert_eq!(begin_copy_in_place(&standby, ""), "OK");
    source.lose_data();
    agent.restart();
    assert!(agent.until_failure("SourceLostData").contains("has 0 keys"));
    assert_eq!(standby.ask("INFO keyspace"), before);
}

#[test]
fn a_lost_shard_whose_slots_go_to_a_larger_one_needs_consent() {
    let (mut source, standby) =
        (Cluster::form('a', (3, 0), &[]), Cluster::standby('b', (1, 0), &[]));
    source.migrate((5461, 10922), 1, 0);
    fill(&source);
    let agent = Agent::following(&standby, source.job());
    standby.catch_up();
    let before = standby.content();
    source.nodes[2].server.kill();
    for node in &source.nodes[..2] {
        assert_eq!(node.control(&["CLUSTER", "FORGET", &source.nodes[2].id]).unwrap(), "OK");
    }
    let add = ["CLUSTER", "ADDSLOTSRANGE", "10923", "16383"];
    assert_eq!(source.nodes[0].control(&add).unwrap(), "OK");
    assert!(agent.until_failure("SourceLostData").contains("has 0 keys"));
    assert_same("without consent", &standby.content(), &before);
}
