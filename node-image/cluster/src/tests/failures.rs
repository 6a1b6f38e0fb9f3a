//! Setting and clearing PFAIL and FAIL, and the operator's reports of dead nodes.

use holdfast_wire::bus::{Body, Packet, encode, flags};
use holdfast_wire::id::BootId;

use crate::command::Reply;
use crate::harness::Net;
use crate::{Event, Token};

#[test]
fn a_refused_connection_is_suspicion_at_once_and_the_majority_makes_it_a_failure() {
    let mut net = Net::cluster(3, 0);
    let dead = net.id(2);
    net.kill(2);
    let took =
        net.run_until("FAIL everywhere", |net| net.nodes().all(|node| node.peers[&dead].failed()));
    assert!(took < 100, "{took} ms, with a node timeout of 15 s");
    net.run(200);
    assert!(net.nodes().all(|node| !node.health.ok));
}

#[test]
fn one_opinion_is_no_failure() {
    let mut net = Net::cluster(3, 0);
    let (suspect, timeout) = (net.id(2), net.node(0).config().node_timeout_ms);
    net.cut.insert((0, 2));
    net.run(timeout * 3);
    assert!(net.node(0).peers[&suspect].pfail);
    assert!(!net.node(0).peers[&suspect].failed());
    assert!(net.node(1).peers[&suspect].well());
}

#[test]
fn without_our_own_measure_silence_is_a_failure_after_the_node_timeout_only() {
    let mut net = Net::new(3);
    for host in &mut net.hosts {
        host.config.silence_ms = 0;
    }
    net.form(3);
    let dead = net.id(2);
    for other in 0..2 {
        net.cut.insert((other, 2));
    }
    let took = net.run_until("FAIL", |net| net.node(0).peers[&dead].failed());
    assert!((10_000..40_000).contains(&took), "{took} ms");
    net.run_until("the minority stops", |net| !net.node(2).health.ok);
    net.cut.clear();
    net.run_until("healed", |net| net.nodes().all(|node| node.health.ok));
}

#[test]
fn a_primary_without_replicas_that_comes_back_is_forgiven_at_once() {
    let mut net = Net::cluster(3, 0);
    let dead = net.id(2);
    net.kill(2);
    net.run_until("FAIL", |net| net.node(0).peers[&dead].failed());
    net.start(2);
    let took = net.run_until("ok", |net| net.nodes().all(|node| node.health.ok));
    assert!(took < 6000, "{took} ms");
}

#[test]
fn dead_by_the_operators_report_counts_for_that_incarnation_only() {
    let mut net = Net::cluster(3, 0);
    let id = net.id(2);
    let (boot, epoch) = (net.node(2).config().boot_id, net.node(2).config_epoch());
    let ask = |net: &mut Net, boot_id, config_epoch| {
        net.hosts[0].answers.clear();
        net.feed(0, Event::Dead { token: Token(5), node: id, boot_id, config_epoch });
        net.hosts[0].answers.remove(0).result
    };
    let another = ask(&mut net, Some(BootId([99; 16])), epoch);
    let ignored = |answer: Result<Reply, String>| match answer {
        Ok(Reply::Status(text)) => text.starts_with("IGNORED"),
        _ => false,
    };
    assert!(ignored(another));
    assert!(ignored(ask(&mut net, Some(boot), epoch + 1)));
    assert!(net.nodes().all(|node| node.peers.get(&id).is_none_or(|peer| peer.well())));
    // Its own packets would clear FAIL at once.
    net.wall_in(2);
    assert_eq!(ask(&mut net, Some(boot), epoch), Ok(Reply::Ok));
    assert!(net.node(0).peers[&id].failed());
    net.run(3);
    assert!(net.node(1).peers[&id].failed(), "FAIL is told to all at once");
}

#[test]
fn suspicions_travel_in_gossip() {
    let mut net = Net::cluster(3, 0);
    let dead = net.id(2);
    net.kill(2);
    net.run(20);
    let reported = net.sent.iter().any(|(_, at, packet)| match &packet.body {
        Body::Ping(beat) => beat
            .gossip
            .iter()
            .any(|entry| *at == 0 && entry.node == dead && entry.flags & flags::PFAIL != 0),
        _ => false,
    });
    assert!(reported);
}

/// A FAIL packet from a partitioned, replaced primary arrives when the network heals. Accepting it
/// would stop the accused primary from acknowledging writes until FAIL is cleared 3 s later.
#[test]
fn an_accusation_from_an_earlier_epoch_does_not_fail_a_primary_that_answers() {
    for (epochs_behind, is_believed) in [(1, false), (0, true)] {
        let mut net = Net::cluster(3, 1);
        let (link, accused) = (net.introduced(1, 0), net.id(2));
        let mut header = net.node(1).header();
        header.current_epoch -= epochs_behind;
        let frame = encode(&Packet { header, body: Body::Fail(accused) });
        net.feed(0, Event::Packet { link, frame });
        assert_eq!(net.node(0).peers[&accused].failed(), is_believed);
    }
}

/// A replica that restarts with its primary marked FAIL in nodes.conf must not broadcast that.
#[test]
fn a_failure_that_is_only_remembered_is_not_reported_again() {
    let mut net = Net::cluster(3, 1);
    let primary = net.id(0).to_string();
    net.kill(3);
    let mark = |line: &str| {
        let flags = if line.starts_with(&primary) { " master,fail " } else { " master " };
        line.replace(" master ", flags) + "\n"
    };
    net.hosts[3].disk = net.hosts[3].disk.as_ref().map(|text| text.lines().map(mark).collect());
    (net.hosts[3].has_keys, net.hosts[3].syncs_for_ever) = (false, true);
    net.cut.extend([(0, 3), (1, 3)]);
    net.start(3);
    net.run(200);
    net.hosts[3].held.streamed(net.now);
    net.run(1000);
    let accuses =
        |(_, at, packet): &(_, usize, Packet)| *at == 3 && matches!(packet.body, Body::Fail(_));
    assert!(net.node(3).counters().elections > 0 && !net.sent.iter().any(accuses));
}

/// The report would otherwise add up with one later suspicion to a majority.
#[test]
fn a_cleared_failure_is_withdrawn_in_every_heartbeat() {
    let mut net = Net::cluster(8, 0);
    let back = net.id(2);
    net.run(60_000);
    net.kill(2);
    net.run_until("FAIL", |net| net.node(0).peers[&back].failed());
    net.start(2);
    net.run_until("it is cleared", |net| net.node(0).peers[&back].well());
    let node = net.hosts[0].node.as_mut().unwrap();
    for _ in 0..20 {
        let beat = node.build_heartbeat(None, crate::peer::Kind::Ours);
        assert!(beat.gossip.iter().any(|entry| entry.node == back));
    }
}
