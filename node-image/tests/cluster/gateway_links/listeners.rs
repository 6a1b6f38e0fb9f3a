//! A listener on every node gets each message, event and line of MONITOR once.

use holdfast_testkit::eventually;

use super::fake::{Link, Stream};
use crate::nodes::Cluster;

/// Publishes and writes on a primary, and checks that only its own listener hears that.
fn assert_heard_once(links: &[Link; 2], listeners: &[Stream<'_>; 2], primary: usize) {
    let client = links[primary].open();
    client.run("PUBLISH news a; SPUBLISH bar b; SET key c", &["1", "1", "OK"]);
    let key_event = ">[pmessage, __keyspace*, __keyspace@0__:key, set]";
    listeners[primary].expect(&[">[message, news, a]", ">[smessage, bar, b]", key_event]);
    eventually("the replica has the write", || client.ask("WAIT 1 100") == "1");
    listeners[1 - primary].run("PING", &["PONG"]);
}

#[test]
fn a_message_reaches_only_the_listener_of_its_node_before_and_after_a_switchover() {
    let options = ["--notify-keyspace-events", "KA"];
    for cluster in [Cluster::create(1, 1, &options), crate::standalone::shard(&options).0] {
        let links = [0, 1].map(|index| Link::to(&cluster.nodes[index]));
        let listeners = links.each_ref().map(|link| link.listen("SUBSCRIBE news"));
        for listener in &listeners {
            listener.run("SSUBSCRIBE bar foo; PSUBSCRIBE __keyspace*", &["OK", "OK"]);
        }
        assert_heard_once(&links, &listeners, 0);
        cluster.switch_over(1);
        let serves = || !links[1].view().slots.is_empty();
        eventually("the roles are swapped", || serves() && cluster.nodes[0].state().link_up);
        assert_heard_once(&links, &listeners, 1);
        let client = links[0].open();
        client.run("PUBSUB NUMSUB news", &["[news, 1]"]);
        listeners[0].run("UNSUBSCRIBE; GET key", &["OK", "-ERR GET is not available"]);
        client.run("PUBSUB NUMSUB news", &["[news, 0]"]);

        let monitors = links.each_ref().map(|link| link.listen("MONITOR"));
        let writer = links[1].open();
        writer.run("DEL key; WAIT 1 0", &["1", "1"]);
        assert!(monitors[1].next().ends_with(r#""DEL" "key""#));
        monitors[0].run("PING", &["PONG"]);
    }
}

#[test]
fn a_listener_ignores_slots_and_a_cluster_that_is_down_but_not_its_permissions() {
    let mut cluster = Cluster::create(2, 0, &["--notify-keyspace-events", "KA"]);
    let [source, target] = &cluster.nodes[..] else { unreachable!() };
    let links = [Link::to(source), Link::to(target)];
    assert_eq!(source.ask("SET bar 1"), "OK");
    let listeners = links.each_ref().map(|link| link.listen("SSUBSCRIBE bar"));
    listeners.iter().for_each(|listener| listener.run("PSUBSCRIBE *", &["OK"]));
    let mut direct = target.open();
    direct.text("SUBSCRIBE news");
    assert_eq!(source.ask("PUBLISH news a"), "1");
    assert_eq!(direct.read().unwrap(), "[message, news, a]");
    listeners[0].expect(&[">[pmessage, *, news, a]"]);

    super::ending::migrate(source, "5000 5100", target);
    eventually("the slot has moved", || target.ask("SPUBLISH bar b") == "1");
    listeners[1].expect(&[">[smessage, bar, b]"]);
    eventually("the source has deleted the key", || source.state().keys == 0);
    listeners[0].run("PING", &["PONG"]);

    cluster.nodes[1].kill();
    eventually("the cluster is down", || links[0].view().slots.is_empty());
    listeners[0].run("SSUBSCRIBE foo", &["OK"]);
    assert_eq!(cluster.nodes[0].ask("ACL SETUSER default resetchannels"), "OK");
    listeners[0].expect(&["Closed"]);
}

#[test]
fn a_listener_that_takes_no_marks_is_refused() {
    let cluster = Cluster::create(1, 0, &[]);
    let link = Link::to(&cluster.nodes[0]);
    link.open_with(|it| it.is_listener = true).expect(&["Denied: ERR The gateway is too old"]);
}
