//! A command's cost is proportional to its work. These tests compare CPU times or count operations.
//! `holdfast-bench --sweep` measures the whole command table.

use std::collections::BTreeSet;

use holdfast_wire::resp::Value;

use crate::harness::{Client, Node, eventually, info, text};

/// Sends `head` followed by `count` repetitions of `each`, in which `#` is a number from 1.
fn call_with(client: &mut Client, head: &str, each: &str, count: usize) -> Value {
    let all = (1..=count).map(|number| each.replace('#', &number.to_string()));
    let line = all.fold(head.to_owned(), |line, more| line + " " + &more);
    let reply = client.call(&line.split(' ').collect::<Vec<_>>());
    assert!(!matches!(reply, Value::Error(_)), "{head}: {}", text(&reply));
    reply
}

/// CPU time that the node's command thread spends while `work` runs, in nanoseconds.
fn cpu_ns(client: &mut Client, work: impl FnOnce(&mut Client)) -> u64 {
    let process = format!("/proc/{}", info(client, "process_id"));
    let read = |name| std::fs::read_to_string(format!("{process}/{name}")).unwrap();
    let spent = || -> u64 {
        // The kernel updates the figure of a running thread only now and then.
        eventually("the node sleeps", || read("stat").contains(") S "));
        read("schedstat").split(' ').next().unwrap().parse().unwrap()
    };
    let before = spent();
    work(client);
    spent() - before
}

/// How many times the CPU time grows from 2,000 to 20,000: about 10 if linear, 100 if quadratic.
fn growth(client: &mut Client, work: impl Fn(&mut Client, usize)) -> u64 {
    let [small, large] = [2_000, 20_000].map(|size| cpu_ns(client, |client| work(client, size)));
    large / small
}

#[test]
fn watch_and_unwatch_are_linear_in_the_number_of_keys() {
    let node = Node::start(&[]);
    let growth = growth(&mut node.client(), |client, size| {
        call_with(client, "WATCH", "key:#", size);
        assert_eq!(client.ask("UNWATCH"), "OK");
    });
    assert!(growth < 35, "ten times the keys cost {growth} times as much");
}

#[test]
fn a_difference_with_many_small_inputs_is_linear() {
    let node = Node::start(&[]);
    for (add, each, count) in
        [("SADD", "m#", "SDIFFSTORE out"), ("ZADD", "1 m#", "ZDIFFSTORE out #")]
    {
        let growth = growth(&mut node.client(), |client, size| {
            client.ask("FLUSHALL");
            call_with(client, &format!("{add} all"), each, size);
            call_with(client, &format!("{add} few"), each, 2);
            let head = format!("{} all", count.replace('#', &(size / 20 + 1).to_string()));
            // No input has the later members, so that nothing ends their search early.
            let left = call_with(client, &head, "few", size / 20);
            assert_eq!(text(&left), (size - 2).to_string());
        });
        assert!(growth < 35, "{count}: ten times the members cost {growth} times as much");
    }
}

#[test]
fn a_large_value_needs_less_than_three_times_its_size_on_its_way_in() {
    let node = Node::start(&[]);
    let (mut client, value) = (node.client(), "x".repeat(20 << 20));
    let before = node.rss_bytes();
    assert_eq!(text(&client.call(&["SET", "k", &value])), "OK");
    let grown = node.status("VmHWM") * 1024 - before;
    assert!(grown < 3 * value.len() as u64, "the peak grew by {grown} bytes");
}

#[test]
fn reading_or_claiming_many_entries_propagates_little_more_than_their_ids() {
    const ENTRIES: usize = 2_500;
    let primary = Node::start(&["--repl-diskless-sync-delay", "0"]);
    let replica = Node::start(&["--replicaof", "127.0.0.1", &primary.port.to_string()]);
    let (mut client, mut at_replica) = (primary.client(), replica.client());
    let fill = format!("for i = 1, {ENTRIES} do redis.call('xadd', 's', i .. '-0', 'f', 'v') end");
    client.call(&["EVAL", &fill, "0"]);
    assert_eq!(client.ask("XGROUP CREATE s g 0"), "OK");
    eventually("the replica is in sync", || client.ask("WAIT 1 100") == "1");
    let offset = |client: &mut Client| info(client, "master_repl_offset").parse::<usize>().unwrap();
    // Entries with their owners, delivery times and counts; consumers' own times are not copied.
    let state = |client: &mut Client| {
        let full = client.ask("XINFO STREAM s FULL COUNT 0");
        full[full.find("groups").unwrap()..full.find("consumers").unwrap()].to_owned()
    };
    for (head, each, count) in [
        ("XREADGROUP GROUP g ann STREAMS s >", "", 0),
        ("XCLAIM s g bob 0", "#00-0", 20),
        ("XCLAIM s g cat 0", "#-0", ENTRIES),
        ("XDEL s", "#-0", 30),
        ("XAUTOCLAIM s g dan 0 0 COUNT 5000", "", 0),
    ] {
        let before = offset(&mut client);
        call_with(&mut client, head, each, count);
        let bytes = offset(&mut client) - before;
        assert!(bytes < 30 * ENTRIES, "{head}: {bytes} bytes");
        eventually("the replica has it", || client.ask("WAIT 1 100") == "1");
        assert_eq!(state(&mut at_replica), state(&mut client), "{head}");
    }
}

/// A node in cluster mode that serves all slots.
fn cluster_of_one() -> (Node, Client) {
    let node = Node::start(&["--cluster-enabled", "yes", "--enable-debug-command", "yes"]);
    let mut client = node.client();
    assert_eq!(client.ask("CLUSTER ADDSLOTSRANGE 0 16383"), "OK");
    eventually("it serves", || client.ask("CLUSTER INFO").contains("cluster_state:ok"));
    (node, client)
}

#[test]
fn a_random_key_costs_about_as_much_as_a_named_one_however_many_slots_have_keys() {
    let (_node, mut client) = cluster_of_one();
    assert_eq!(client.ask("DEBUG POPULATE 20000"), "OK");
    let [random, named] = ["RANDOMKEY\r\n", "GET key:1\r\n"].map(|request| {
        cpu_ns(&mut client, |client| {
            client.send_raw(request.repeat(1_000).as_bytes());
            (0..1_000).for_each(|_| assert!(matches!(client.receive(), Value::Bulk(_))));
        })
    });
    assert!(random < 8 * named, "RANDOMKEY {random} ns, GET {named} ns");
}

#[test]
fn a_pattern_with_a_hash_tag_visits_only_the_slot_of_the_tag() {
    let (_node, mut client) = cluster_of_one();
    assert_eq!(client.ask("DEBUG POPULATE 20000"), "OK");
    call_with(&mut client, "MSET", "{t}# v", 200);
    let expected: BTreeSet<String> = (1..=200).map(|number| format!("{{t}}{number}")).collect();
    for command in ["SCAN", "CLUSTERSCAN"] {
        let (mut cursor, mut found, mut calls) = ("0".to_owned(), BTreeSet::new(), 0);
        while calls == 0 || cursor != "0" {
            let reply = client.call(&[command, &cursor, "MATCH", "{t}*", "COUNT", "20"]);
            let reply = reply.as_array().unwrap();
            found.extend(reply[1].as_array().unwrap().iter().map(text));
            (cursor, calls) = (text(&reply[0]), calls + 1);
        }
        assert_eq!(found, expected, "{command}");
        assert!((2..=12).contains(&calls), "{command}: {calls} calls");
    }
    let [tagged, all] = ["{t}*", "*{t}*"].map(|pattern| {
        let keys = |client: &mut Client| {
            assert_eq!(client.call(&["KEYS", pattern]).as_array().unwrap().len(), 200);
        };
        // Background work and pauses of a virtual machine only ever add to a sample.
        (0..5).map(|_| cpu_ns(&mut client, keys)).min().unwrap()
    });
    assert!(tagged * 4 < all, "KEYS: {tagged} ns with the tag first, {all} ns otherwise");
}

#[test]
fn loading_a_library_does_not_depend_on_the_number_of_libraries() {
    let node = Node::start(&[]);
    let growth = growth(&mut node.client(), |client, size| {
        for n in size..size + size / 5 {
            let code = format!("#!lua name=l{n}\nredis.register_function('f{n}', function() end)");
            let options = &["FUNCTION", "LOAD", "REPLACE"][..2 + n % 2];
            assert_eq!(text(&client.call(&[options, &[&code]].concat())), format!("l{n}"));
        }
    });
    assert!(growth < 35, "ten times the libraries cost {growth} times as much");
}

#[test]
fn random_fields_cost_the_same_while_some_fields_have_expired() {
    let node = Node::start(&["--enable-debug-command", "yes"]);
    let mut client = node.client();
    client.ask("DEBUG SET-ACTIVE-EXPIRE 0");
    call_with(&mut client, "HSET h", "f# v", 50_000);
    let sample = |client: &mut Client| {
        for request in ["HRANDFIELD h 5", "HRANDFIELD h -5"].repeat(100) {
            assert_eq!(client.ask(request).matches('f').count(), 5);
        }
    };
    let before = cpu_ns(&mut client, sample);
    client.ask("HPEXPIRE h 1 FIELDS 1 f1");
    client.ask("DEBUG SLEEP 0.005");
    let ratio = cpu_ns(&mut client, sample) / before;
    assert!(ratio < 6, "one expired field makes it cost {ratio} times as much");

    call_with(&mut client, "HPEXPIRE h 1 FIELDS 49999", "f#", 49_999);
    client.ask("DEBUG SLEEP 0.005");
    assert_eq!(client.ask("HRANDFIELD h 5 WITHVALUES"), "[f50000 v]");
    assert_eq!(client.ask("HRANDFIELD h -20000").matches("f50000").count(), 20_000);
}

#[test]
fn a_small_hash_with_a_field_ttl_stays_compact() {
    let node = Node::start(&[]);
    let mut client = node.client();
    call_with(&mut client, "HSET h", "field# value#", 10);
    client.ask("HEXPIRE h 9999 FIELDS 1 field1");
    let bytes: usize = client.ask("MEMORY USAGE h").parse().unwrap();
    assert!(bytes < 350, "{bytes} bytes");
}
