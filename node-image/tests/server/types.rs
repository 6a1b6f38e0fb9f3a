//! Every type of the table in `holdfast_testkit::types`, with the features of one node.

mod sizing;

use std::collections::BTreeSet;

use holdfast_testkit::content::list;
use holdfast_testkit::types::{Example, Examples, ROWS, assert_compacted, run};
use holdfast_testkit::{Connection, Server, eventually, text};

struct Filled {
    node: Server,
    client: Connection,
    examples: Examples,
    root: tempfile::TempDir,
}

fn filled() -> Filled {
    let root = tempfile::tempdir().unwrap();
    let node = Server::ours(root.path(), &[]);
    let mut client = node.connect();
    let examples = Examples::create(&mut client, "a");
    Filled { node, client, examples, root }
}

fn dump(client: &mut Connection, key: &str) -> Vec<u8> {
    client.request(&["DUMP", key]).unwrap().as_bytes().unwrap().to_vec()
}

fn dataset_bytes(node: &Server) -> u64 {
    node.info("used_memory_dataset").parse().unwrap()
}

#[test]
fn values_go_through_dump_restore_rename_move_and_migrate() {
    let Filled { node: _node, mut client, mut examples, root } = filled();
    let (client, keys) = (&mut client, examples.keys());
    let each = |line: &str| keys.iter().map(|key| line.replace("<key>", key)).collect::<Vec<_>>();

    let content = examples.content(client);
    for key in &keys {
        let (payload, at) = (dump(client, key), client.text(&format!("PEXPIRETIME {key}")));
        let at = at.replace("-1", "0");
        assert_eq!(client.text(&format!("DEL {key}")), "1");
        let restore = [b"RESTORE", key.as_bytes(), at.as_bytes(), &payload, b"ABSTTL"];
        assert_eq!(text(&client.request(&restore).unwrap()), "OK", "{key}");
    }
    examples.assert_arrived("RESTORE", client, &content);

    let content = examples.content(client);
    run(client, &each("RENAME <key> <key>:renamed"));
    assert_eq!(client.text("TS.QUERYINDEX tag=a").matches(":renamed").count(), 2);
    run(client, &each("RENAME <key>:renamed <key>"));
    examples.assert_arrived("RENAME", client, &content);

    let content = examples.content(client);
    run(client, &each("MOVE <key> 1"));
    assert_eq!(client.text("TS.QUERYINDEX tag=a"), "[]");
    run(client, &["SWAPDB 0 1".to_owned()]);
    examples.assert_arrived("MOVE and SWAPDB", client, &content);

    let (content, other) = (examples.content(client), Server::ours(root.path(), &[]));
    run(client, &each(&format!("MIGRATE 127.0.0.1 {} <key> 0 30000", other.port)));
    assert_eq!(["DBSIZE", "TS.QUERYINDEX tag=a"].map(|line| client.text(line)), ["0", "[]"]);
    // MIGRATE sends the time that is left.
    for (name, at) in &content {
        let key = name.strip_prefix("expiry of ").filter(|_| at != "-1");
        key.inspect(|key| assert_eq!(other.ask(&format!("PEXPIREAT {key} {at} XX")), "1"));
    }
    examples.assert_arrived("MIGRATE", &mut other.connect(), &content);
}

#[test]
fn a_copy_and_its_original_do_not_see_each_other_s_writes() {
    let Filled { node: _node, mut client, mut examples, root: _root } = filled();
    let client = &mut client;
    let content = examples.content(client);
    for original in &examples.all {
        let copy = Example { key: format!("{}:copy", original.key), ..original.clone() };
        assert_eq!(client.text(&format!("COPY {} {}", original.key, copy.key)), "1");
        assert_eq!(client.text(&copy.read()), content[&original.read()]);
        run(client, &copy.writes(99));
        assert_ne!(client.text(&copy.read()), content[&original.read()]);
        let found = client.text("TS.QUERYINDEX tag=a");
        assert_eq!(found.contains(&copy.key), copy.destination().is_some(), "{}", copy.key);
        assert_eq!(client.text(&format!("DEL {}", copy.key)), "1");
    }
    examples.assert_arrived("COPY", client, &content);
}

#[test]
fn memory_is_counted_and_returns_after_deletion_expiry_and_eviction() {
    let Filled { node, mut client, examples, root: _root } = filled();
    let keys = examples.keys();
    let each = |line: &str| keys.iter().map(|key| line.replace("<key>", key)).collect::<Vec<_>>();
    for one in &examples.all {
        let bytes: u64 = client.text(&format!("MEMORY USAGE {}", one.key)).parse().unwrap();
        assert_eq!(bytes > 64 << 10, one.is_large, "{}: {bytes}", one.key);
    }
    let empty = Server::ours(node.dir.parent().unwrap(), &[]);
    let evict =
        ["maxmemory-policy allkeys-lru", "maxmemory 1"].map(|it| format!("CONFIG SET {it}"));
    for removal in [each("DEL <key>"), each("UNLINK <key>"), each("PEXPIRE <key> 1"), evict.into()]
    {
        assert!(dataset_bytes(&node) > dataset_bytes(&empty) + (ROWS.len() << 16) as u64);
        run(&mut client, &removal);
        eventually(&removal[0], || dataset_bytes(&node) == dataset_bytes(&empty));
        assert_eq!(["DBSIZE", "TS.QUERYINDEX tag=a"].map(|line| client.text(line)), ["0", "[]"]);
        assert_eq!(client.text("CONFIG SET maxmemory 0"), "OK");
        Examples::create(&mut client, "a");
    }
    let counts = ["expired_keys", "evicted_keys"].map(|name| node.info(name).parse());
    assert_eq!(counts, [Ok(keys.len()), Ok(keys.len())]);

    assert_eq!(client.text("CONFIG SET maxmemory-policy noeviction maxmemory 1"), "OK");
    for one in examples.all.iter().filter(|one| !one.is_large) {
        let new = Example { key: "new".to_owned(), ..one.clone() };
        assert!(client.text(&new.creation()[0]).starts_with("-OOM"), "{}", one.key);
        assert!(!client.text(&one.read()).starts_with('-'), "{}", one.key);
    }
}

#[test]
fn commands_have_their_category_and_documentation_and_scan_finds_the_type() {
    let Filled { node, mut client, examples, root: _root } = filled();
    for one @ Example { row, key, .. } in examples.all.iter().filter(|one| !one.is_large) {
        let (read, write) = (one.read(), one.writes(9).remove(0));
        for (rules, allowed) in [
            (format!("~* +@{}", row.category), [true, true]),
            (format!("~* +@all -@{}", row.category), [false, false]),
            ("~* +@read".to_owned(), [true, false]),
            ("%R~* +@all".to_owned(), [true, false]),
            ("~other +@all".to_owned(), [false, false]),
        ] {
            assert_eq!(client.text(&format!("ACL SETUSER app reset on nopass {rules}")), "OK");
            let mut user = node.connect();
            assert_eq!(user.text("AUTH app any"), "OK");
            let replies = [&read, &write].map(|line| user.text(line));
            assert_eq!(replies.map(|it| !it.starts_with("-NOPERM")), allowed, "{key}: {rules}");
        }
        for line in [one.creation(), one.writes(9), vec![read]].concat() {
            let name = line.split(' ').next().unwrap();
            let docs = client.text(&format!("COMMAND DOCS {name}"));
            assert!(docs.contains("summary") && docs.contains("key_spec_index"), "{docs}");
            assert!(client.text(&format!("COMMAND GETKEYS {line}")).contains(key), "{line}");
        }
        let page = list(&mut client, &format!("SCAN 0 COUNT 1000 TYPE {}", row.name));
        let found: BTreeSet<_> = page[1].as_array().unwrap().iter().map(text).collect();
        let keys = examples.keys().into_iter().filter(|key| key.contains(row.name));
        assert_eq!(found, keys.collect());
        assert!(client.text(&format!("GET {key}")).starts_with("-WRONGTYPE"));
    }
}

/// Reads `key`, and returns the connections that then track it and watch it.
fn observers(node: &Server, key: &str, read: &str) -> [Connection; 2] {
    let (mut cache, mut watcher) = (node.connect(), node.connect());
    cache.text("HELLO 3");
    assert_eq!(cache.text("CLIENT TRACKING ON"), "OK");
    cache.text(read);
    assert_eq!([watcher.text(&format!("WATCH {key}")), watcher.text("MULTI")], ["OK"; 2]);
    [cache, watcher]
}

#[test]
fn a_write_reaches_subscribers_caches_and_transactions_and_a_read_does_not() {
    let Filled { node, mut client, examples, root: _root } = filled();
    for one @ Example { row, key, .. } in examples.all.iter().filter(|one| !one.is_large) {
        assert_eq!(client.text(&format!("CONFIG SET notify-keyspace-events K{}", row.class)), "OK");
        let mut changed = vec![(key.clone(), one.read(), row.event)];
        changed.extend(
            one.destination().map(|it| (it.clone(), format!("TS.GET {it}"), "ts.add:dest")),
        );
        for (round, (key, read, event)) in (10..).zip(changed) {
            let (mut subscriber, channel) = (node.connect(), format!("__keyspace@0__:{key}"));
            subscriber.text(&format!("SUBSCRIBE {channel}"));
            let [mut cache, mut watcher] = observers(&node, &key, &read);
            client.text(&read);
            assert_eq!([cache.text("PING"), watcher.text("EXEC")], ["PONG", "[]"], "{read}");

            let [mut cache, mut watcher] = observers(&node, &key, &read);
            std::thread::sleep(std::time::Duration::from_millis(3));
            run(&mut client, &one.writes(round)[..1]);
            client.text(&format!("PUBLISH {channel} end"));
            let event = if event.is_empty() { "end" } else { event };
            assert_eq!(subscriber.read().unwrap(), format!("[message, {channel}, {event}]"));
            let holdfast_wire::resp::Value::Push(push) = cache.receive().unwrap() else { panic!() };
            assert_eq!(
                push.iter().map(text).collect::<Vec<_>>(),
                ["invalidate", &format!("[{key}]")]
            );
            assert_eq!(watcher.text("EXEC"), "(nil)", "{key}");
        }
    }
}

#[test]
fn scripts_and_transactions_read_and_write_and_are_replicated() {
    const CALL: &str = "return(redis.call(unpack(ARGV)))";
    let Filled { node, mut client, mut examples, root } = filled();
    let replica = Server::ours(root.path(), &["--replicaof", "127.0.0.1", &node.port.to_string()]);
    eventually("it follows", || replica.info("master_link_status") == "up");
    let scripts = examples.next_writes().into_iter().map(|line| format!("EVAL {CALL} 0 {line}"));
    run(&mut client, &scripts.collect::<Vec<_>>());
    run(&mut client, &[vec!["MULTI".into()], examples.next_writes(), vec!["EXEC".into()]].concat());
    assert_eq!(client.text("WAIT 1 0"), "1");
    for one in &examples.all {
        let mut read_only = |line: &str| client.text(&format!("EVAL_RO {CALL} 0 {line}"));
        assert_eq!(read_only(&one.read()), node.ask(&one.read()));
        assert!(read_only(&one.writes(9)[0]).contains("read-only scripts"), "{}", one.key);
        one.destination().inspect(|it| assert_compacted("scripts", &mut client, &one.key, it));
    }
    examples.assert_same("scripts", &mut replica.connect(), &examples.content(&mut client));
    assert_eq!(node.info("sync_full"), "1");
}

#[test]
fn the_open_bucket_of_a_rule_is_neither_cached_too_long_nor_shown_without_permission() {
    let Filled { node, mut client, root: _root, .. } = filled();
    for line in ["TS.ADD raw 1 1", "TS.CREATE sums", "ACL SETUSER app on nopass ~sums %W~raw +@all"]
    {
        assert!(!client.text(line).starts_with('-'), "{line}");
    }
    let (mut app, rule) = (node.connect(), "TS.CREATERULE raw sums AGGREGATION sum 10");
    assert_eq!(app.text("AUTH app any"), "OK");
    assert!(app.text(rule).starts_with("-NOPERM"));
    assert_eq!(client.text(rule), "OK");
    let [mut cache, _] = observers(&node, "sums", "TS.GET sums LATEST");
    assert_eq!(client.text("TS.ADD raw 2 5"), "2");
    let holdfast_wire::resp::Value::Push(push) = cache.receive().unwrap() else { panic!() };
    assert_eq!(push.iter().map(text).collect::<Vec<_>>(), ["invalidate", "[sums]"]);
}

#[test]
fn a_sketch_that_eviction_cannot_make_room_for_is_refused_and_evicts_nothing() {
    let Filled { node: _node, mut client, root: _root, .. } = filled();
    let keys = client.text("DBSIZE");
    assert_eq!(client.text("CONFIG SET maxmemory 64mb maxmemory-policy allkeys-lru"), "OK");
    assert!(client.text("CMS.INITBYDIM sketch 16700000 1").starts_with("-OOM the value needs"));
    assert_eq!(client.text("DBSIZE"), keys);
}
