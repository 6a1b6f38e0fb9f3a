//! Every type of the table in `holdfast_testkit::types`, in slot migrations and in durable mode.

use holdfast_testkit::types::{Examples, assert_compacted, run};
use holdfast_testkit::{Connection, eventually};
use holdfast_wire::resp::request::encode;

use super::atomic_migration::EXTRA;
use super::durable_mode::{self, send};
use super::migration::{job_state, wait_job};
use super::nodes::{Cluster, Server};
use super::standalone;

/// `lines` are separated by semicolons.
fn run_all(client: &mut Connection, lines: &str) {
    run(client, &lines.split(';').map(str::to_owned).collect::<Vec<_>>());
}

fn keys_in(node: &Server, examples: &Examples) -> usize {
    node.ask(&format!("CLUSTER COUNTKEYSINSLOT {}", examples.slot())).parse().unwrap()
}

#[test]
fn values_move_with_their_slot_under_writes_and_back_key_by_key() {
    let cluster = Cluster::create(2, 1, EXTRA);
    let [target, source, replica, _] = &cluster.nodes[..] else { unreachable!() };
    let client = &mut source.connect();
    // Slots are sent in order. At this rate the first keys hold back the values.
    let ballast =
        (0..500).flat_map(|key| encode(&["SET", &format!("{{d}}{key}"), &"v".repeat(999)]));
    client.pipeline(&ballast.collect::<Vec<_>>(), 500);
    let [mut early, mut late] = ["e", "a"].map(|tag| Examples::create(client, tag));
    run_all(client, "TS.CREATE {a}s; TS.CREATE {a}old; TS.CREATE {a}new");
    run_all(client, "TS.CREATERULE {a}s {a}old AGGREGATION sum 2");
    run_all(client, "CONFIG SET holdfast-migration-rate 1000; DEBUG MIGRATION-HOLD 1");
    run_all(client, &format!("CLUSTER MIGRATESLOTS SLOTSRANGE 8192 16383 NODE {}", target.id()));
    eventually("keys move", || job_state(&cluster, 1).1 > 0);

    // These writes find their keys unsent, and the later ones find them sent.
    early.write(client);
    run_all(client, "TS.CREATERULE {a}s {a}new AGGREGATION sum 2; TS.ADD {a}s 1 1");
    assert!(job_state(&cluster, 1).1 < 500);
    assert!(target.ask("TS.QUERYINDEX tag=e").starts_with("-CROSSSLOT"));
    run_all(client, "CONFIG SET holdfast-migration-rate 0");
    eventually("all have moved", || job_state(&cluster, 1).1 >= 544);
    let contents = [&mut early, &mut late].map(|examples| {
        examples.write(client);
        examples.content(client)
    });
    run_all(client, "DEBUG MIGRATION-HOLD 0");
    wait_job(&cluster, 1);

    let (client, reader) = (&mut target.connect(), &mut replica.connect());
    eventually("the replica knows", || reader.text("CLUSTER SLOTS").starts_with("[[0, 16383,"));
    run_all(client, "TS.ADD {a}s 5 1; WAIT 1 0");
    run_all(reader, "READONLY");
    ["{a}old", "{a}new"].iter().for_each(|key| assert_compacted("a new rule", client, "{a}s", key));
    for (examples, content) in [&mut early, &mut late].into_iter().zip(&contents) {
        examples.assert_same("the target's replica", reader, content);
        examples.assert_arrived("MIGRATESLOTS", client, content);
    }

    eventually("the source has deleted its keys", || keys_in(source, &early) == 0);
    move_key_by_key(target, source, &mut early);
}

fn move_key_by_key(from: &Server, to: &Server, examples: &mut Examples) {
    let (client, slot) = (&mut from.connect(), examples.slot());
    // MIGRATE sends the time that is left, so an expiry would not stay the same.
    run(client, &examples.keys().iter().map(|key| format!("PERSIST {key}")).collect::<Vec<_>>());
    let content = examples.content(client);
    let import = format!("CLUSTER SETSLOT {slot} IMPORTING {}", from.id());
    eventually("it imports", || to.ask(&import) == "OK");
    run_all(client, &format!("CLUSTER SETSLOT {slot} MIGRATING {}", to.id()));
    for key in examples.keys() {
        run_all(client, &format!("MIGRATE 127.0.0.1 {} {key} 0 30000", to.port));
        assert!(client.text("TS.QUERYINDEX tag=e").starts_with("-CROSSSLOT"));
        for (one, destination) in examples.all.iter().filter_map(|it| Some((it, it.destination()?)))
        {
            let reply = client.text(&format!("EXISTS {} {destination}", one.key));
            assert!(reply == "2" || reply.starts_with("-ASK"), "a rule is split: {reply}");
        }
    }
    for node in [to, from] {
        assert_eq!(node.ask(&format!("CLUSTER SETSLOT {slot} NODE {}", to.id())), "OK");
    }
    examples.assert_arrived("MIGRATE", &mut to.connect(), &content);
}

#[test]
fn no_read_shows_an_uncommitted_write_and_a_failover_keeps_every_committed_one() {
    let (mut cluster, _arbiters) = durable_mode::shard(&["--holdfast-min-copies", "2"]);
    let [primary, replica] = &mut cluster.nodes[..] else { unreachable!() };
    for node in [&mut *primary, &mut *replica] {
        assert_eq!(node.ask("CONFIG SET holdfast-mode standalone"), "OK");
        node.add_args(&["--holdfast-mode", "standalone"]);
    }
    let client = &mut primary.connect();
    let mut examples = Examples::create(client, "a");
    run_all(client, "TS.CREATE source LABELS a b; TS.CREATE destination");
    run_all(client, "TS.CREATERULE source destination AGGREGATION sum 2; TS.ADD source 1 1");

    run_all(client, "CLIENT DURABILITY OFF");
    replica.signal("STOP");
    run(client, &[examples.next_writes(), vec!["TS.ADD source 5 1".to_owned()]].concat());
    let reads =
        ["TS.GET source", "TS.RANGE destination - +", "DUMP destination", "TS.MGET FILTER a=b"];
    let reads = examples.all.iter().map(|one| one.read()).chain(reads.map(str::to_owned));
    let requests: Vec<_> = reads.map(|line| (send(primary, &line), line)).collect();
    assert_eq!(primary.ask("GET old"), "1");
    for (mut connection, line) in requests {
        // It is closed if the request had run, and refused if it came after the replica's timeout.
        let reply = connection.read();
        assert!(reply.iter().all(|text| text.contains("NOREPLICAS")), "{line}: {reply:?}");
    }
    replica.signal("CONT");
    eventually("it commits", || primary.ask("SET committed 1") == "OK");

    examples.write(&mut primary.connect());
    let content = examples.content(&mut primary.connect());
    primary.kill();
    eventually("the replica is promoted", || replica.state().primary_id.is_empty());
    primary.restart();
    eventually("it commits", || replica.ask("SET committed 2") == "OK");
    examples.assert_arrived("durable mode", &mut replica.connect(), &content);
    assert_compacted("durable mode", &mut replica.connect(), "source", "destination");
}

#[test]
fn cluster_mode_is_refused_while_a_compaction_rule_joins_two_slots() {
    let (cluster, _) = standalone::shard(&[]);
    let (node, set_mode) = (&cluster.nodes[0], |mode| format!("CONFIG SET holdfast-mode {mode}"));
    let client = &mut node.connect();
    run_all(client, "TS.CREATE raw; TS.CREATE sums; TS.CREATERULE raw sums AGGREGATION sum 2");
    run_all(client, "TS.CREATE a; TS.CREATE b; TS.CREATERULE a b AGGREGATION sum 2; DEL b");
    for mode in ["transition", "cluster"] {
        let refusal = client.text(&set_mode(mode));
        assert!(refusal.contains("'raw' has a compaction rule into 'sums'"), "{refusal}");
    }
    run_all(client, "TS.ADD raw 1 1; RENAME sums {raw}sums");
    assert_eq!(node.ask(&set_mode("cluster")), "OK");
    assert_eq!(node.ask("TS.ADD raw 5 1"), "5");
    assert_compacted("cluster mode", &mut node.connect(), "raw", "{raw}sums");
}

#[test]
fn a_sketch_moves_only_if_both_nodes_have_room_for_its_request() {
    let cluster = Cluster::create(2, 0, EXTRA);
    let [target, source] = &cluster.nodes[..] else { unreachable!() };
    run_all(&mut source.connect(), "CMS.INITBYDIM a 500000 10; CMS.INCRBY a item 7");
    for (limits_mib, short) in
        [([256, 48], Some(source)), ([24, 256], Some(target)), ([256; 2], None)]
    {
        for (node, mib) in cluster.nodes.iter().zip(limits_mib) {
            assert_eq!(node.ask(&format!("CONFIG SET holdfast-memory-limit {mib}mb")), "OK");
            let line = format!("holdfast_memory_limit:{}", mib << 20);
            eventually("it applies", || node.ask("INFO memory").contains(&line));
        }
        let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 15495 15495 NODE {}", target.id());
        eventually("it begins", || source.ask(&line) == "OK");
        let Some(short) = short else { break };
        eventually("it fails", || job_state(&cluster, 1).0 == "failed");
        let error = job_state(&cluster, 1).2;
        assert!(error.contains("a value of 20 MiB in slot 15495"), "{error}");
        let peak_kib = short.status("VmHWM").unwrap() - short.status("RssFile").unwrap();
        assert!(peak_kib < 24 << 10, "{peak_kib}");
        assert_eq!(source.ask("CMS.QUERY a item"), "[7]");
    }
    wait_job(&cluster, 1);
    assert_eq!(target.ask("CMS.QUERY a item"), "[7]");
}

#[test]
fn a_step_of_a_long_string_does_not_take_the_target_past_its_limit() {
    let cluster = Cluster::create(2, 0, EXTRA);
    let [target, source] = &cluster.nodes[..] else { unreachable!() };
    // The last step begins below `maxmemory`, at 111 MiB.
    assert_eq!(source.ask("SETRANGE a 132999999 x"), "133000000");
    assert_eq!(target.ask("CONFIG SET holdfast-memory-limit 128mb maxmemory 118mb"), "OK");
    let limit = format!("holdfast_memory_limit:{}", 128 << 20);
    eventually("it applies", || target.ask("INFO memory").contains(&limit));
    let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 15495 15495 NODE {}", target.id());
    eventually("it begins", || source.ask(&line) == "OK");
    eventually("it fails", || job_state(&cluster, 1).0 == "failed");
    let peak_kib = target.status("VmHWM").unwrap() - target.status("RssFile").unwrap();
    assert!(peak_kib < 128 << 10, "{peak_kib}");
    let error = job_state(&cluster, 1).2;
    assert!(error.contains("exceed the memory limit of 128 MiB"), "{error}");
    assert_eq!(source.ask("STRLEN a"), "133000000");
}

#[test]
fn the_keys_of_a_rule_stay_together_if_the_target_refuses_one() {
    let cluster = Cluster::create(2, 0, EXTRA);
    let [target, source] = &cluster.nodes[..] else { unreachable!() };
    let (client, other) = (&mut source.connect(), &mut target.connect());
    run_all(client, "TS.CREATE {a}s; TS.CREATE {a}d; TS.CREATERULE {a}s {a}d AGGREGATION sum 2");
    run_all(
        other,
        &format!("CLUSTER SETSLOT 15495 IMPORTING {}; ASKING; SET {{a}}d 1", source.id()),
    );
    run_all(client, &format!("CLUSTER SETSLOT 15495 MIGRATING {}", target.id()));
    let migrate = format!("MIGRATE 127.0.0.1 {} {{a}}s 0 30000", target.port);
    assert!(client.text(&migrate).contains("BUSYKEY"));
    run_all(client, &format!("TS.ADD {{a}}s 1 1; TS.ADD {{a}}s 5 1; {migrate} REPLACE"));
    run_all(other, &format!("CLUSTER SETSLOT 15495 NODE {}", target.id()));
    assert_compacted("MIGRATE", other, "{a}s", "{a}d");
}
