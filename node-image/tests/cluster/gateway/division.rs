//! Requests for several shards: transactions, permissions, and exact results while slots move.

use std::collections::BTreeSet;
use std::thread;

use holdfast_testkit::{Connection, eventually};
use holdfast_wire::resp::request::encode;

use super::continuity::move_slots;
use super::{SPLIT, run, three_shards};
use crate::nodes::Cluster;

fn exec(client: &mut Connection, commands: &str) -> String {
    assert_eq!(client.text("MULTI"), "OK");
    commands.split("; ").for_each(|command| assert_eq!(client.text(command), "QUEUED"));
    client.text("EXEC")
}

/// Repeats `step` while the slot of `b` moves there and back.
fn while_moving(cluster: &Cluster, mut step: impl FnMut()) {
    thread::scope(|scope| {
        let mover = scope.spawn(|| {
            for (from, to) in [(0, 1), (1, 0)].repeat(8) {
                move_slots(cluster, (from, to), "3300 3300");
                eventually("the source is empty", || {
                    cluster.nodes[from].ask("CLUSTER COUNTKEYSINSLOT 3300") == "0"
                });
            }
        });
        while !mover.is_finished() {
            step();
        }
    });
}

#[test]
fn on_request_a_transaction_without_watch_is_divided_by_slot() {
    let (_cluster, gateway) = three_shards(0, &SPLIT);
    let client = &mut gateway.open();
    let commands = "PING; SET a 1 EX 99; MSET b 2 c 3; INCR a; MGET c x a; DEL b c x; LLEN a";
    let reply = exec(client, commands);
    assert!(reply.starts_with("[PONG, OK, OK, 2, [3, (nil), 2], 2, -WRONGTYPE"), "{reply}");
    for whole in ["RENAME a b", "SELECT 0", "FLUSHALL", "EVALSHA 0 1 a"] {
        assert!(exec(client, &format!("INCR a; INCR b; {whole}")).starts_with("-CROSSSLOT"));
    }
    assert_eq!(client.text("WATCH a"), "OK");
    assert!(exec(client, "INCR a; INCR b").starts_with("-CROSSSLOT"));
    assert_eq!(client.text("MGET a b"), "[2, (nil)]");
}

#[test]
fn by_default_no_write_is_divided() {
    let (_cluster, gateway) = three_shards(0, &[]);
    let client = &mut gateway.open();
    run(client, &[("MSET a 1 {a}x 1", "OK"), ("SET b 1", "OK")]);
    let writes =
        ["MSET a 2 b 2", "MSETEX 2 a 2 b 2 EX 9", "DEL a b", "UNLINK a b", "TS.MADD s 1 1 t 1 1"];
    for write in writes {
        for reply in [client.text(write), exec(client, &format!("{write}; EXPIRE a 99"))] {
            assert!(
                reply.starts_with("-CROSSSLOT") && reply.contains("splitTransactions"),
                "{reply}"
            );
        }
    }
    run(client, &[("MGET a b", "[1, 1]"), ("EXISTS a b c", "2"), ("TOUCH a b", "2")]);
}

#[test]
fn a_script_cannot_take_its_shard_for_the_whole_keyspace() {
    let (cluster, gateway) = three_shards(0, &SPLIT);
    let client = &mut gateway.open();
    assert_eq!(client.text("MSET {a}x 1 b 1"), "OK");
    let eval =
        |key: &str, call: &str| format!("EVAL return(redis.call(unpack(ARGV))) 1 {key} {call}");
    let calls =
        "KEYS *;SCAN 0;DBSIZE;RANDOMKEY;FLUSHDB;FLUSHALL;KEYS {a}*;SCAN 0 MATCH {b}* MATCH *";
    for call in calls.split(';') {
        run(client, &[(&eval("b", call), "-CROSSSLOT*")]);
    }
    run(
        client,
        &[(&eval("a", "KEYS {a}*"), "[{a}x]"), (&eval("a", "SCAN 0 MATCH {a}*"), "[0, [{a}x]]")],
    );
    assert_eq!(client.text("DBSIZE"), "2");
    assert_eq!(
        cluster.nodes[0].ask(&eval("b", "KEYS *")),
        "[b]",
        "a cluster client knows of shards"
    );
}

#[test]
fn no_part_of_a_write_runs_if_another_is_denied() {
    let (_cluster, gateway) = three_shards(0, &SPLIT);
    let (admin, client) = (&mut gateway.open(), &mut gateway.open());
    assert_eq!(admin.text("ACL SETUSER u on nopass ~* +@all -expire"), "OK");
    run(client, &[("AUTH u x", "OK"), ("MSET a 1 b 1 c 1", "OK")]);
    assert!(exec(client, "MSET a 2 b 2; EXPIRE b 9").contains("NOPERM"));
    assert_eq!(admin.text("ACL SETUSER u resetkeys ~a ~b (~c +@all)"), "OK");
    let later = &mut gateway.open();
    run(later, &[("AUTH u x", "OK"), ("DEL a x", "-NOPERM*"), ("_permissions", "-ERR unknown*")]);
    run(client, &[("MSET a 3 x 3", "-NOPERM*"), ("UNLINK b c", "-NOPERM*")]);
    assert_eq!(admin.text("MGET a b c"), "[1, 1, 1]");
    assert_eq!(client.pipeline(b"MSET a 4 b 4\r\nINCR a\r\nDEL a b\r\n", 3), ["OK", "5", "2"]);
}

#[test]
fn keys_are_counted_listed_and_flushed_exactly_while_their_slot_moves() {
    let (cluster, gateway) = three_shards(0, &[]);
    let client = &mut gateway.open();
    assert_eq!(client.text("SET b 1"), "OK");
    while_moving(&cluster, || run(client, &[("DBSIZE", "1"), ("KEYS *", "[b]")]));
    assert_eq!(cluster.nodes[2].ask("CLIENT PAUSE 60000 WRITE"), "OK");
    client.send(&["FLUSHDB"]).unwrap();
    eventually("it waits", || super::blocked(&cluster.nodes[2]) == 1);
    move_slots(&cluster, (0, 1), "0 9");
    assert_eq!(cluster.nodes[2].ask("CLIENT UNPAUSE"), "OK");
    assert_eq!(client.read().unwrap(), "OK");
    assert_eq!(client.text("DBSIZE"), "0");
}

#[test]
fn each_expiry_is_announced_once_while_its_slot_moves() {
    let (cluster, gateway) = three_shards(0, &[]);
    let (mut client, mut subscriber, mut count) = (gateway.open(), gateway.open(), 0);
    assert_eq!(client.text("CONFIG SET notify-keyspace-events Ex hz 500"), "OK");
    assert!(subscriber.text("SUBSCRIBE __keyevent@0__:expired").starts_with("[subscribe"));
    while_moving(&cluster, || {
        let set = |n| encode(&["SET", &format!("{{b}}{count}:{n}"), "1", "PX", &format!("{n}")]);
        client.pipeline(&(1..=20).flat_map(set).collect::<Vec<_>>(), 20);
        let events: BTreeSet<_> = (0..20).map(|_| subscriber.read().unwrap()).collect();
        let own = events.iter().filter(|event| event.contains(&format!("{{b}}{count}:")));
        assert_eq!(own.count(), 20, "{events:?}");
        count += 1;
    });
}
