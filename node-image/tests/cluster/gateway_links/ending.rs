//! How streams end when slots move, roles change and nodes stop.

use std::time::Duration;

use holdfast_testkit::eventually;
use holdfast_wire::gateway::End;

use super::fake::Link;
use super::{await_field, single};
use crate::arbiters::add_arbiters;
use crate::nodes::{Cluster, Server};

/// The slot of `{bar}`, which the first of two shards has. The second has `{foo}`.
pub(super) const BAR: u16 = 5061;

/// Starts moving a slot key by key.
pub(super) fn open_slot(slot: u16, source: &Server, target: &Server) {
    assert_eq!(target.ask(&format!("CLUSTER SETSLOT {slot} IMPORTING {}", source.id())), "OK");
    assert_eq!(source.ask(&format!("CLUSTER SETSLOT {slot} MIGRATING {}", target.id())), "OK");
}

pub(super) fn migrate(source: &Server, ranges: &str, target: &Server) {
    let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {ranges} NODE {}", target.id());
    assert_eq!(source.control().text(&command), "OK");
}

#[test]
fn a_view_has_the_served_slots_and_the_peers_are_the_data_nodes() {
    let cluster = Cluster::create(1, 1, &[]);
    let _arbiters = add_arbiters(&cluster);
    let [primary, replica] = &cluster.nodes[..] else { unreachable!() };
    let (link, to_replica) = (Link::to(primary), Link::to(replica));
    let view = link.view();
    assert_eq!((view.node_id, view.slots, view.is_sharded), (primary.id(), vec![(0, 16383)], true));
    assert_eq!(
        (view.config_epoch, to_replica.view().slots),
        (primary.state().config_epoch, vec![])
    );
    let [peer] = &link.state().peers.clone()[..] else { panic!("not one peer") };
    assert_eq!((&peer.node_id, peer.address.unwrap().port()), (&replica.id(), replica.bus_port));
    let is_quiet = || link.state().announcements == 2;
    primary.assert_for(Duration::from_secs(1), "nothing has changed", is_quiet);

    for request in ["DBSIZE", "KEYS *", "FLUSHALL", "EVAL return 0", "PUBLISH a b", "WAIT 0 0"] {
        to_replica.open().run(request, &["Retry: CLUSTERDOWN"]);
    }
    to_replica.open().run("READONLY; GET key", &["OK", "Retry"]);
    let requests = "CONFIG SET hz 20; ACL WHOAMI; SCRIPT FLUSH; PUBSUB NUMPAT";
    to_replica.open().run(requests, &["OK", "default", "OK", "0"]);
    assert_eq!(primary.ask("CONFIG SET holdfast-mode standalone"), "OK");
    eventually("the mode is announced", || !link.view().is_sharded);
}

#[test]
fn a_refusal_for_a_slot_ends_the_stream_and_nothing_overtakes_it() {
    let cluster = Cluster::create(2, 0, &[]);
    let [source, target] = &cluster.nodes[..] else { unreachable!() };
    let link = Link::to(source);
    link.open().run("SET {bar}a 1; GET foo; INCR {bar}never", &["OK", "Retry: MOVED 12182 "]);
    link.open().run("MULTI; INCR foo; EXEC", &["OK", "Retry: MOVED"]);
    link.open().run(r"EVAL return{err='LOADING\32x'} 0; PING", &["-LOADING x", "PONG"]);

    let (queued, blocked) = (link.open(), link.open());
    queued.run("MULTI; INCR {bar}never", &["OK", "QUEUED"]);
    blocked.run("BLPOP {bar}list 0", &["blocked"]);
    open_slot(BAR, source, target);
    let ask = format!("{:?}: ASK", End::Ask(target.id().parse().unwrap()));
    queued.run("EXEC", &[&ask]);
    link.open().run("MGET {bar}a {bar}b", &["Retry: TRYAGAIN"]);
    Link::to(target).open().run("ASKING; GET {bar}never", &["OK", "(nil)"]);
    for node in [source, target] {
        assert_eq!(node.ask(&format!("CLUSTER SETSLOT {BAR} STABLE")), "OK");
    }

    let (cache, watcher) = (link.open(), link.open());
    cache.run("HELLO 3; CLIENT TRACKING on", &["session", "[server", "OK"]);
    cache.run("GET {bar}never", &["(nil)"]);
    watcher.run("WATCH {bar}absent", &["OK"]);
    migrate(source, &format!("{BAR} {BAR}"), target);
    blocked.expect(&["Retry: MOVED"]);
    assert_eq!(link.state().view_at_end.slots, [(0, BAR - 1), (BAR + 1, 8191)]);
    cache.expect(&[">[invalidate, [{bar}never]]"]);
    watcher.run("MULTI; PING; EXEC", &["OK", "QUEUED", "(nil)"]);

    // The source may then follow the target, but it has lost no write.
    watcher.run("BLPOP b 0", &["blocked"]);
    migrate(source, &format!("0 {} {} 8191", BAR - 1, BAR + 1), target);
    watcher.expect(&["Retry"]);
}

#[test]
fn a_switchover_ends_streams_for_a_retry_in_both_modes() {
    for cluster in [Cluster::create(1, 1, &[]), crate::standalone::shard(&[]).0] {
        let [primary, replica] = &cluster.nodes[..] else { unreachable!() };
        let (link, next) = (Link::to(primary), Link::to(replica));
        let [writer, blocked, waiting, idle] = [(); 4].map(|()| link.open());
        blocked.run("BLPOP list 0", &["blocked"]);
        waiting.send("WAIT 5 0");
        idle.run("WATCH key", &["OK"]);
        let acknowledged = std::thread::scope(|scope| {
            scope.spawn(|| cluster.switch_over(1));
            let (mut count, requests) = (0, ["INCR count"; 10].join("; "));
            loop {
                writer.send(&requests);
                for _ in 0..10 {
                    match writer.next() {
                        end if end.starts_with("Retry") => return count,
                        reply => assert_eq!(reply, (count + 1).to_string()),
                    }
                    count += 1;
                }
            }
        });
        [blocked, waiting, idle].iter().for_each(|stream| stream.expect(&["Retry"]));
        assert_eq!(link.state().view_at_end.slots, []);
        eventually("the successor serves", || next.view().slots == [(0, 16383)]);
        assert!(next.view().config_epoch > 0);
        assert_eq!(next.open().ask("INCRBY count 0"), acknowledged.to_string());
    }
}

#[test]
fn a_primary_that_was_replaced_ends_as_lost_only_the_streams_that_are_owed_a_reply() {
    let cluster = Cluster::create(1, 1, &[]);
    let [primary, replica] = &cluster.nodes[..] else { unreachable!() };
    let link = Link::to(primary);
    let (idle, waiting, listener) = (link.open(), link.open(), link.listen("SUBSCRIBE news"));
    idle.run("SET key 1", &["OK"]);
    waiting.send("WAIT 5 0");
    await_field(primary, "blocked_clients", "1");
    assert_eq!(replica.control().text("CLUSTER FAILOVER TAKEOVER"), "OK");
    idle.expect(&["Retry"]);
    waiting.expect(&["Lost"]);
    assert_eq!(primary.ask("PUBLISH news still"), "1");
    listener.expect(&[">[message, news, still]"]);
}

#[test]
fn an_uncommitted_write_gets_no_reply_and_its_stream_is_lost() {
    let (cluster, _arbiters) = crate::durable_mode::shard(&["--holdfast-min-copies", "2"]);
    let link = Link::to(&cluster.nodes[0]);
    let (writer, reader) = (link.open(), link.open());
    writer.run("SET committed 1", &["OK"]);
    cluster.nodes[1].signal("STOP");
    writer.send("SET new 1");
    reader.run("GET old", &["1"]);
    writer.expect(&["Lost"]);
    reader.run("SET other 1", &["-NOREPLICAS"]);
}

#[test]
fn a_change_of_mode_ends_only_command_streams() {
    let (cluster, link) = single(&[]);
    assert_eq!(cluster.nodes[0].ask("CONFIG SET holdfast-mode standalone"), "OK");
    let (client, listener) = (link.open(), link.listen("SSUBSCRIBE bar foo"));
    client.run("MSET bar 1 foo 2", &["OK"]);
    client.run("CONFIG SET holdfast-mode cluster; INCR bar", &["OK", "Retry"]);
    assert!(link.state().view_at_end.is_sharded);
    assert_eq!(cluster.nodes[0].ask("GET bar"), "1");
    link.open().run("SPUBLISH foo text", &["1"]);
    listener.expect(&[">[smessage, foo, text]"]);
}

#[test]
fn a_loading_node_sends_heartbeats_and_serves_only_listeners() {
    let mut cluster = Cluster::create(1, 0, &["--key-load-delay", "20000"]);
    let node = &mut cluster.nodes[0];
    let mut client = node.open();
    (0..2000).for_each(|n| assert_eq!(client.text(&format!("SET {n} 1")), "OK"));
    assert_eq!(client.text("SAVE"), "OK");
    node.kill();
    node.launch();
    eventually("it loads", || node.ask("PING").starts_with("-LOADING"));
    let link = Link::to(node);
    let listener = link.listen("SSUBSCRIBE news");
    link.open().run("DBSIZE", &["Retry: LOADING"]);
    eventually("it sends heartbeats", || link.state().heartbeats >= 3);
    assert_eq!(link.view().slots, []);
    assert_eq!(node.ask("CONFIG SET key-load-delay 0"), "OK");
    eventually("it serves", || !link.view().slots.is_empty());
    link.open().run("DBSIZE; SPUBLISH news back", &["2000", "1"]);
    listener.expect(&[">[smessage, news, back]"]);
}

#[test]
fn a_node_without_replicas_says_what_has_not_run_before_it_exits_and_during_a_restore() {
    let (mut cluster, link) = single(&["--appendonly", "yes"]);
    let (writer, blocked) = (link.open(), link.open());
    blocked.run("BLPOP list 0", &["blocked"]);
    let mut count = 0;
    let end = loop {
        let reply = writer.ask("INCR count");
        if reply != (count + 1).to_string() {
            break reply;
        }
        count += 1;
        if count == 20 {
            cluster.nodes[0].signal("TERM");
        }
    };
    assert!(end.starts_with("Retry"), "{end}");
    blocked.expect(&["Retry"]);
    assert_eq!(link.state().view_at_end.slots, []);
    assert!(link.next().contains("shutting down"));
    drop(link);
    let node = &mut cluster.nodes[0];
    assert_eq!(node.exit_code(), Some(0));

    node.add_args(&["--holdfast-bootstrap", "yes"]);
    node.launch();
    eventually("it listens", || node.ask("GET count").starts_with("-LOADING"));
    let link = Link::to(node);
    let listener = link.listen("SSUBSCRIBE news");
    link.open().run("GET count", &["Retry: LOADING"]);
    assert_eq!(link.view().slots, []);
    assert_eq!(node.ask("CONFIG SET holdfast-bootstrap no"), "OK");
    eventually("it serves", || !link.view().slots.is_empty());
    link.open().run("GET count; SPUBLISH news back", &[&count.to_string(), "1"]);
    listener.expect(&[">[smessage, news, back]"]);
}

#[test]
fn a_message_that_follows_the_first_slot_too_late_is_retried() {
    let cluster = Cluster::create(2, 0, &[]);
    let [source, target] = &cluster.nodes[..] else { unreachable!() };
    let link = Link::to(source);
    link.open().run("PUBLISH a b", &["0"]);
    migrate(source, "0 0", target);
    eventually("the slot has moved", || link.view().slots.first().is_some_and(|it| it.0 == 1));
    link.open().run("DBSIZE; PUBLISH a b", &["0", "Retry: TRYAGAIN"]);
    link.open().run("MULTI; INCR bar; PUBLISH a b; EXEC", &["OK", "QUEUED", "QUEUED", "[1, 0]"]);
    assert_eq!(source.ask("PUBLISH a b"), "0");
    source.assert_for(Duration::from_millis(3100), "it serves", || !link.view().slots.is_empty());
    link.open().run("PUBLISH a b", &["0"]);
}
