//! To a plain client, three shards behind a gateway are one server.

use std::collections::BTreeSet;

use holdfast_testkit::{eventually, field, text, until};

use super::{Gateway, SPLIT, block, run, three_shards};
use crate::nodes::Cluster;

const RETURN_ONE: &str = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";

#[test]
fn keys_in_any_slots_work_unless_they_are_needed_atomically() {
    let (cluster, gateway) = three_shards(0, &SPLIT);
    let mut client = gateway.open();
    run(
        &mut client,
        &[
            ("MSET a 1 b 2 c 3 {a}x 4", "OK"),
            ("MGET c {a}x none a b", "[3, 4, (nil), 1, 2]"),
            ("EXISTS a b c a none", "4"),
            ("DBSIZE", "4"),
            ("KEYS ?", "[b, c, a]"),
            ("MSETEX 2 a 5 b 6 EX 100", "1"),
            (
                "MSETNX x 1 y 2",
                "-CROSSSLOT Keys in request don't hash to the same slot. Use a hash*",
            ),
            ("RENAME a b", "-CROSSSLOT*"),
            ("RENAME a {a}y", "OK"),
            ("DEL {a}x b none", "2"),
            ("CLUSTER SLOTS", "-ERR This instance has cluster support disabled"),
            ("SHUTDOWN", "-ERR This command is not available through the gateway*"),
            ("ZUNIONSTORE a 0 b", "-ERR at least 1 input key*"),
            ("MSET a 1 b", "-ERR wrong number of arguments for 'mset'*"),
            ("NOSUCH x", "-ERR unknown command 'NOSUCH'*"),
        ],
    );
    let info = client.text("INFO");
    assert_eq!([field(&info, "redis_mode"), field(&info, "cluster_enabled")], ["standalone", "0"]);
    assert!(field(&info, "db0").starts_with("keys=2,"), "{info}");
    run(&mut client, &[("FLUSHALL", "OK"), ("RANDOMKEY", "(nil)")]);
    assert!(cluster.nodes.iter().all(|node| node.ask("DBSIZE") == "0"));
}

#[test]
fn a_scan_returns_every_key_although_slots_move_meanwhile() {
    let (cluster, gateway) = three_shards(0, &SPLIT);
    let mut client = gateway.open();
    let keys: BTreeSet<String> = (0..600).map(|n| format!("key:{n}")).collect();
    let pairs: Vec<String> = keys.iter().map(|key| format!("{key} v")).collect();
    assert_eq!(client.text(&format!("MSET {}", pairs.join(" "))), "OK");
    let (mut cursor, mut found, mut calls) = ("0".to_owned(), BTreeSet::new(), 0);
    while calls == 0 || cursor != "0" {
        let reply = client.request(&["SCAN", &cursor, "COUNT", "20"]).unwrap();
        let [next, keys] = reply.as_array().unwrap() else { panic!("{reply:?}") };
        found.extend(keys.as_array().unwrap().iter().map(text));
        (cursor, calls) = (text(next), calls + 1);
        if calls == 5 {
            super::continuity::move_slots(&cluster, (0, 2), "1000 5000");
        }
    }
    assert_eq!(found, keys);
    assert!(calls < 100, "{calls}");
}

#[test]
fn a_transaction_keeps_to_one_slot_and_its_watch_holds() {
    let (_cluster, gateway) = three_shards(0, &[]);
    let (mut client, mut other) = (gateway.open(), gateway.open());
    let exec = |client: &mut holdfast_testkit::Connection, commands: &[&str]| {
        assert_eq!(client.text("MULTI"), "OK");
        commands.iter().for_each(|command| assert_eq!(client.text(command), "QUEUED"));
        client.text("EXEC")
    };
    assert_eq!(exec(&mut client, &["INCR a", "INCR {a}x", "PING"]), "[1, 1, PONG]");
    assert!(exec(&mut client, &["INCR a", "INCR b"]).starts_with("-CROSSSLOT"));
    assert!(exec(&mut client, &["FLUSHALL"]).starts_with("-CROSSSLOT"));
    assert!(exec(&mut client, &["MSET b 7 c 8", "EXPIRE c 90"]).starts_with("-CROSSSLOT"));
    run(
        &mut client,
        &[("MGET a b c", "[1, (nil), (nil)]"), ("WATCH a b", "-CROSSSLOT*"), ("WATCH a", "OK")],
    );
    assert_eq!(other.text("INCR a"), "2");
    assert_eq!(exec(&mut client, &["INCR a"]), "(nil)");
    run(&mut client, &[("WATCH a", "OK"), ("UNWATCH", "OK")]);
    assert_eq!(other.text("INCR a"), "3");
    assert_eq!(exec(&mut client, &["INCR a"]), "[4]");
    run(&mut client, &[("MULTI", "OK"), ("INCR", "-ERR wrong number*"), ("EXEC", "-EXECABORT*")]);
    // A user who may not open a transaction must not have its commands run one by one.
    run(&mut client, &[("ACL SETUSER u on >p ~* +@all -multi", "OK"), ("AUTH u p", "OK")]);
    let reply = exec(&mut client, &["INCR a"]);
    assert!(reply.starts_with("-EXECABORT") && reply.contains("NOPERM"), "{reply}");
    assert_eq!(client.text("GET a"), "4");
}

#[test]
fn a_script_or_function_that_was_sent_once_runs_on_every_shard() {
    let (_cluster, gateway) = three_shards(0, &[]);
    let mut client = gateway.open();
    assert_eq!(client.call(&["EVAL", "return 1", "1", "a"]).unwrap(), "1");
    let library = "#!lua name=l\nredis.register_function('f', function(k) return k[1] end)";
    assert_eq!(client.call(&["FUNCTION", "LOAD", library]).unwrap(), "l");
    for key in ["a", "b", "c", "b"] {
        assert_eq!(client.text(&format!("EVALSHA {RETURN_ONE} 1 {key}")), "1");
        assert_eq!(client.text(&format!("FCALL f 1 {key}")), key);
    }
    assert_eq!(client.text("SCRIPT FLUSH"), "OK");
    assert!(client.text(&format!("EVALSHA {RETURN_ONE} 1 c")).starts_with("-NOSCRIPT"));
}

#[test]
fn a_subscriber_gets_each_message_and_event_once_wherever_it_arises() {
    let (cluster, gateway) = three_shards(1, &[]);
    let (mut client, mut subscriber) = (gateway.open(), gateway.open());
    assert_eq!(client.text("CONFIG SET notify-keyspace-events E$"), "OK");
    run(
        &mut subscriber,
        &[
            ("SUBSCRIBE news", "[subscribe, news, 1]"),
            ("PSUBSCRIBE __keyevent*", "[psubscribe, __keyevent*, 2]"),
            ("SSUBSCRIBE a", "[ssubscribe, a, 1]"),
            ("GET a", "-ERR Can't execute 'get'*"),
        ],
    );
    assert_eq!(client.text("PUBLISH news 0"), "1");
    assert_eq!(subscriber.read().unwrap(), "[message, news, 0]");
    for node in &cluster.nodes {
        node.ask(&format!("PUBLISH news {}", node.port));
        assert_eq!(subscriber.read().unwrap(), format!("[message, news, {}]", node.port));
    }
    for key in ["a", "b", "c"] {
        run(&mut client, &[(&format!("SET {key} v"), "OK"), ("WAIT 1 0", "1")]);
        let expected = format!("[pmessage, __keyevent*, __keyevent@0__:set, {key}]");
        assert_eq!(subscriber.read().unwrap(), expected);
    }
    assert_eq!(client.text("SPUBLISH a x"), "1");
    assert_eq!(subscriber.read().unwrap(), "[smessage, a, x]");
    run(&mut subscriber, &[("UNSUBSCRIBE", "[unsubscribe, news, 1]"), ("PING", "[pong, ]")]);
    assert_eq!(client.text("PUBLISH news 1"), "0");
}

#[test]
fn keyspace_events_follow_their_slots_to_a_shard_that_had_none() {
    let (cluster, gateway) = three_shards(0, &[]);
    assert_eq!(cluster.nodes[0].ask("CONFIG SET notify-keyspace-events E$"), "OK");
    let mut subscriber = gateway.open();
    run(&mut subscriber, &[("SUBSCRIBE __keyevent@0__:set", "[subscribe*")]);
    super::continuity::move_slots(&cluster, (0, 2), "3000 4000");
    assert_eq!(gateway.open().text("SET b 1"), "OK");
    assert_eq!(subscriber.read().unwrap(), "[message, __keyevent@0__:set, b]");
}

#[test]
fn the_nodes_check_every_user_and_can_disconnect_it() {
    let cluster = Cluster::create(3, 0, &[]);
    let gateway = Gateway::start(&cluster, &SPLIT);
    let mut admin = gateway.open();
    run(
        &mut admin,
        &[("ACL SETUSER u on >p ~a ~b +@all", "OK"), ("CONFIG SET requirepass s", "OK")],
    );
    let mut client = gateway.open();
    run(
        &mut client,
        &[
            ("GET a", "-NOAUTH*"),
            ("SUBSCRIBE x", "-NOAUTH*"),
            ("AUTH u wrong", "-WRONGPASS*"),
            ("AUTH u p", "OK"),
            ("CLIENT SETNAME me", "OK"),
            ("MSET a 1 b 2", "OK"),
            ("GET c", "-NOPERM*"),
        ],
    );
    let id = client.text("CLIENT ID");
    let listed = admin.text("CLIENT LIST");
    let lines: Vec<&str> = listed.lines().filter(|line| line.contains("name=me")).collect();
    assert!(matches!(lines[..], [line] if line.starts_with(&format!("id={id} "))), "{listed}");
    // As on one server, a new password closes no connection, and the old one opens none.
    assert_eq!(admin.text("ACL SETUSER u resetpass >q"), "OK");
    assert_eq!(client.text("MGET a b"), "[1, 2]");
    run(&mut gateway.open(), &[("AUTH u p", "-WRONGPASS*")]);
    assert_eq!(admin.text("ACL DELUSER u"), "1");
    assert!(client.read().is_err());
}

#[test]
fn a_blocked_client_can_be_found_and_unblocked_by_its_id() {
    let (cluster, gateway) = three_shards(0, &[]);
    let mut worker = block(&gateway, &cluster.nodes[2], "BLPOP a 0");
    let line = until("it is listed", || {
        let listed = gateway.open().text("CLIENT LIST");
        listed.lines().find(|line| line.contains("flags=b")).map(str::to_owned)
    });
    let id = line.split([' ', '=']).nth(1).unwrap();
    assert_eq!(gateway.open().text(&format!("CLIENT UNBLOCK {id}")), "1");
    assert_eq!(worker.read().unwrap(), "(nil)");
}

#[test]
fn tracked_keys_are_invalidated_and_a_lost_node_flushes_the_cache() {
    let (mut cluster, gateway) = three_shards(0, &[]);
    let mut client = gateway.open();
    client.text("HELLO 3");
    let refused = "-ERR The gateway does not support CLIENT TRACKING with REDIRECT*";
    let script = [("CLIENT TRACKING on REDIRECT 1", refused), ("CLIENT TRACKING on", "OK")];
    run(&mut client, &script);
    run(&mut client, &[("MGET a c", "[(nil), (nil)]")]);
    assert_eq!(gateway.open().text("SET a 1"), "OK");
    let mut invalidated = || text(&client.receive().unwrap().as_array().unwrap()[1]);
    assert_eq!(invalidated(), "[a]");
    cluster.nodes[1].kill();
    assert_eq!(invalidated(), "(nil)");
}

#[test]
fn a_replica_does_not_repeat_an_invalidation() {
    let cluster = Cluster::create(1, 1, &[]);
    let gateway = Gateway::start(&cluster, &[]);
    let mut client = gateway.open();
    client.text("HELLO 3");
    run(&mut client, &[("CONFIG SET hz 10", "OK"), ("CLIENT TRACKING on BCAST", "OK")]);
    run(&mut gateway.open(), &[("SET a 1", "OK"), ("WAIT 1 0", "1"), ("SET b 1", "OK")]);
    let keys = [(); 2].map(|()| text(&client.receive().unwrap().as_array().unwrap()[1]));
    assert_eq!(keys, ["[a]", "[b]"]);
}

#[test]
fn a_wrong_control_password_is_logged_and_the_gateway_stays_unready() {
    let cluster = Cluster::create(1, 0, &[]);
    let gateway = Gateway::launch(&cluster.nodes[0], "wrong", &["--request-timeout", "1"]);
    eventually("it logs the reason", || gateway.process.log().contains("password"));
    assert!(gateway.get("/readyz").starts_with("HTTP/1.1 503"));
    assert!(gateway.open().text("PING").starts_with("-CLUSTERDOWN"));
}

#[test]
fn randomkey_returns_an_expired_key_while_writes_are_paused() {
    let (_cluster, gateway) = three_shards(0, &[]);
    let mut client = gateway.open();
    run(&mut client, &[("SET key 1 PX 2000", "OK"), ("CLIENT PAUSE 60000 WRITE", "OK")]);
    eventually("the key has expired", || client.text("GET key") == "(nil)");
    (0..20).for_each(|_| run(&mut client, &[("RANDOMKEY", "key")]));
    run(&mut client, &[("CLIENT UNPAUSE", "OK"), ("RANDOMKEY", "(nil)")]);
}
