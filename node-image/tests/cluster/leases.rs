//! A primary acknowledges writes only while it holds a write lease from a majority.

use std::io::{Read, Write};
use std::time::{Duration, Instant};

use holdfast_wire::resp::request;

use super::nodes::{Cluster, TIMEOUT, until};

/// A key of the first third of the slots.
const KEY: &str = "{bar}key";

#[test]
fn a_primary_without_its_majority_acknowledges_nothing_and_goes_on_with_it() {
    // Suspicion comes late, so that nothing but the lease can stop the write.
    let cluster = Cluster::create(3, 0, &["--cluster-node-timeout", "20000"]);
    let [first, others @ ..] = &cluster.nodes[..] else { unreachable!() };
    until("leases are held", || (first.info("holdfast_lease") == "held").then_some(()));
    assert_eq!(first.ask(&format!("SET {KEY} before")), "OK");

    others.iter().for_each(|node| node.signal("STOP"));
    until("the lease is missing", || (first.info("holdfast_lease") == "missing").then_some(()));
    let mut writer = first.open();
    let began = Instant::now();
    let goes_on = std::thread::scope(|scope| {
        let answer =
            scope.spawn(move || (writer.text(&format!("SET {KEY} after")), began.elapsed()));
        until("it waits", || first.ask("INFO clients").contains("blocked_clients:1").then_some(()));
        first.assert_for(Duration::from_millis(1500), "no reply", || !answer.is_finished());
        // Reads do not wait, and the write has not happened yet.
        assert_eq!(first.ask(&format!("GET {KEY}")), "before");
        assert!(!answer.is_finished(), "a write was answered without leave");
        others.iter().for_each(|node| node.signal("CONT"));
        answer.join().unwrap()
    });
    assert_eq!(goes_on.0, "OK");
    assert!(goes_on.1 >= Duration::from_millis(1500));
    assert_eq!(first.ask(&format!("GET {KEY}")), "after");
}

#[test]
fn leases_can_be_switched_off_and_the_nodes_say_so() {
    let cluster = Cluster::create(3, 0, &["--holdfast-lease-ms", "0"]);
    for node in &cluster.nodes {
        assert_eq!(node.info("holdfast_lease"), "off");
        assert_eq!(node.info("cluster_state"), "ok");
    }
    assert_eq!(cluster.nodes[0].ask(&format!("SET {KEY} value")), "OK");
}

/// The story: a primary was stopped and replaced. The turn in which it woke also sent replicas the
/// ping that was due, so the reply of a command that had written nothing was withheld for want of
/// leave, and the client was cut off.
#[test]
fn who_has_written_nothing_hears_a_primary_that_was_replaced_meanwhile() {
    let options = ["--enable-debug-command", "yes", "--repl-ping-replica-period", "1"];
    let cluster = Cluster::create(3, 1, &options);
    let first = &cluster.nodes[0];
    until("leases are held", || (first.info("holdfast_lease") == "held").then_some(()));
    assert_eq!(first.open().text("DEBUG SLEEP 4"), "OK");
    until("it was replaced", || {
        first.info("cluster_my_epoch").parse::<u64>().ok().filter(|e| *e > 3)
    });
}

/// The story: the host was cut off while a script ran, and back before it ended. The bus thread
/// followed the successor at once, the core said OK for what the successor did not have.
#[test]
fn a_primary_that_was_replaced_within_a_turn_does_not_acknowledge_what_it_wrote_in_it() {
    let cluster = Cluster::create(3, 1, &["--enable-debug-command", "yes"]);
    let first = &cluster.nodes[0];
    until("leases are held", || (first.info("holdfast_lease") == "held").then_some(()));
    // The reply to a node's first write of all waits for the disk.
    assert_eq!(first.ask(&format!("SET {KEY} before")), "OK");
    let script = "local began = os.clock() while os.clock() < began + 1.5 do end return 1";
    // The bus sleeps in the first part of the turn, and hears the others in the second.
    let requests = [
        request::encode(&["SET", KEY, "lost"]),
        request::encode(&["DEBUG", "SLEEP", "3"]),
        request::encode(&["EVAL", script, "0"]),
    ];
    let mut client = std::net::TcpStream::connect(("127.0.0.1", first.port)).unwrap();
    client.write_all(&requests.concat()).unwrap();
    client.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut heard = Vec::new();
    // The connection may end by a reset.
    let _ = client.read_to_end(&mut heard);
    assert_eq!(String::from_utf8_lossy(&heard), "");
    until("it follows", || (first.info("cluster_my_epoch").parse::<u64>().ok()? > 3).then_some(()));
}

/// The story: a write waited for a slow disk while its node was cut off and replaced, and was
/// acknowledged when the disk had it.
#[test]
fn what_the_disk_has_late_is_not_acknowledged_without_a_lease() {
    let durable = ["--appendonly", "yes", "--appendfsync", "always"];
    let long_timeout = ["--cluster-node-timeout", "20000", "--enable-debug-command", "yes"];
    let options = [durable, long_timeout].concat();
    let cluster = Cluster::create(3, 0, &options);
    let [first, others @ ..] = &cluster.nodes[..] else { unreachable!() };
    until("leases are held", || (first.info("holdfast_lease") == "held").then_some(()));
    assert_eq!(first.ask("DEBUG AOF-FLUSH-SLEEP 1500000"), "OK");
    let mut writer = first.open();
    std::thread::scope(|scope| {
        let answer = scope.spawn(move || writer.text(&format!("SET {KEY} value")));
        until("it has run", || (first.state().keys == 1).then_some(()));
        others.iter().for_each(|node| node.signal("STOP"));
        first.assert_for(Duration::from_millis(2500), "no reply", || !answer.is_finished());
        others.iter().for_each(|node| node.signal("CONT"));
        assert_eq!(answer.join().unwrap(), "OK");
    });
}
