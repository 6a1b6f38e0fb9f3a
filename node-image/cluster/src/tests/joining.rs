//! Which nodes may join, and how members are found again after an address change.

use holdfast_wire::bus::{Body, Extensions, Gossip, Heartbeat, decode, encode, flags};
use holdfast_wire::id::ClusterId;

use crate::harness::{Net, ip, meet};
use crate::{ClusterCommand, Event, LinkId, Node};

fn pair(cluster_ids: [Option<u8>; 2]) -> Net {
    let mut net = Net::new(2);
    for (at, id) in cluster_ids.into_iter().enumerate() {
        net.hosts[at].config.cluster_id = id.map(|id| ClusterId([id; 20]));
        net.start(at);
    }
    net
}

fn joined(net: &Net) -> bool {
    net.nodes().all(|node| node.peers.len() == 1)
}

#[test]
fn nodes_of_one_cluster_id_or_of_none_join() {
    for ids in [[Some(1), Some(1)], [None, None]] {
        let mut net = pair(ids);
        net.ok(0, meet(1));
        net.run_until("both joined", joined);
        net.run(5000);
        assert!(joined(&net));
    }
}

#[test]
fn nodes_of_different_cluster_ids_never_join_and_it_is_counted() {
    for ids in [[Some(1), Some(2)], [Some(1), None], [None, Some(2)]] {
        let mut net = pair(ids);
        net.ok(0, meet(1));
        net.run(30_000);
        assert!(net.nodes().all(|node| node.peers.is_empty() && node.handshakes().is_empty()));
        let refused = |node: &Node| node.counters().other_cluster + node.counters().foreign;
        assert!(net.nodes().map(refused).sum::<u64>() > 0, "{ids:?}");
    }
}

#[test]
fn the_listener_for_foreign_nodes_lets_in_who_has_no_id_but_never_another_id() {
    let mut net = pair([Some(1), None]);
    for at in 0..2 {
        net.hosts[at].config.allow_foreign_nodes = true;
        net.kill(at);
        net.start(at);
    }
    net.ok(0, meet(1));
    net.run_until("both joined", joined);
    let mut net = pair([Some(1), Some(2)]);
    for at in 0..2 {
        net.hosts[at].config.allow_foreign_nodes = true;
        net.kill(at);
        net.start(at);
    }
    net.ok(0, meet(1));
    net.run(30_000);
    assert!(net.nodes().all(|node| node.peers.is_empty()));
}

/// Many nodes meet one node, which then dies. Random gossip alone would leave some unaware of its
/// replica. They would ignore that replica's packets, so it would request votes and migration
/// outcomes forever.
#[test]
fn newcomers_are_known_to_all_before_the_node_that_they_met_is_gone() {
    let mut net = Net::new(20);
    (0..20).for_each(|at| net.start(at));
    (1..20).for_each(|at| drop(net.ok(0, meet(at))));
    net.run_until("the first one knows all", |net| net.node(0).peers.len() == 19);
    net.run(200);
    net.kill(0);
    let took_ms = net.run_until("all know all", |net| net.nodes().all(|n| n.peers.len() == 19));
    assert!(took_ms <= 300, "{took_ms} ms");
}

#[test]
fn an_address_used_again_by_another_cluster_joins_nothing() {
    let mut net = Net::new(4);
    for host in &mut net.hosts[2..] {
        host.config.cluster_id = Some(ClusterId([9; 20]));
    }
    (0..4).for_each(|at| net.start(at));
    net.ok(0, meet(1));
    net.ok(2, meet(3));
    net.run_until("two clusters", joined);
    net.run(100);
    // The first cluster's second node stops, and the other cluster's takes its address.
    net.kill(1);
    net.kill(3);
    net.hosts[1].ip = ip(9);
    net.hosts[3].ip = ip(1);
    net.start(3);
    net.run(40_000);
    assert_eq!(net.node(0).peers.len(), 1);
    assert_eq!(net.node(2).peers.keys().copied().collect::<Vec<_>>(), [net.id(3)]);
    assert!(!net.node(3).peers.contains_key(&net.id(0)));
    // The old node comes back elsewhere and is found by its own pings.
    net.start(1);
    net.run_until("the old node is seen", |net| {
        net.node(0).peers.values().all(|peer| peer.well() && peer.ip == Some(ip(9)))
    });
}

/// A second cluster starts from copies of a cluster's volumes. Its nodes have the same ids, know
/// the original nodes' addresses, and send no cluster id in their first packets. They must not be
/// mistaken for members that moved, and their epochs and slots must be ignored.
#[test]
fn copies_of_a_clusters_volumes_that_start_in_another_one_change_nothing_in_it() {
    let mut net = Net::cluster(3, 0);
    net.hosts.extend(Net::new(6).hosts.drain(3..));
    for copy in 3..6 {
        // Remove the cluster id from the file. With it, the node would isolate itself.
        let text = net.hosts[copy - 3].disk.clone().unwrap();
        let tokens: Vec<&str> = text.split(" clusterId ").collect();
        let [head, tail] = tokens[..] else { panic!("{text}") };
        net.hosts[copy].disk = Some(format!("{head}{}", &tail[40..]));
        net.hosts[copy].config.cluster_id = Some(ClusterId([9; 20]));
        net.start(copy);
        net.ok(copy, ClusterCommand::BumpEpoch);
        net.ok(copy, ClusterCommand::FlushSlots);
    }
    let epoch = net.node(0).current_epoch();
    for _ in 0..400 {
        net.run(50);
        for at in 0..3 {
            let node = net.node(at);
            assert!(node.health.ok && node.slots.is_complete());
            assert_eq!((node.current_epoch(), node.counters().other_cluster), (epoch, 0));
            for other in (0..3).filter(|other| *other != at) {
                assert_eq!(node.peers[&net.id(other)].ip, Some(ip(other)));
            }
        }
    }
    assert!((3..6).all(|copy| net.node(copy).counters().other_cluster > 0), "they were answered");
}

#[test]
fn a_restarted_node_finds_its_cluster_from_its_file() {
    let mut net = Net::cluster(3, 0);
    let (id, epoch) = (net.id(1), net.node(1).config_epoch());
    net.kill(1);
    net.start(1);
    assert_eq!((net.id(1), net.node(1).config_epoch()), (id, epoch));
    net.run_until("ok again", |net| net.nodes().all(|node| node.health.ok));
}

#[test]
fn a_node_whose_address_changed_is_found_again() {
    let mut net = Net::cluster(3, 0);
    net.kill(1);
    net.hosts[1].ip = ip(20);
    net.start(1);
    net.run_until("moved", |net| {
        let id = net.id(1);
        [0, 2].iter().all(|at| net.node(*at).peers[&id].ip == Some(ip(20)))
    });
    net.run_until("ok again", |net| net.nodes().all(|node| node.health.ok));
}

#[test]
fn a_forgotten_node_does_not_come_back_by_gossip() {
    let mut net = Net::cluster(3, 0);
    let id = net.id(2);
    net.cut.insert((0, 1));
    net.run(100);
    net.kill(2);
    net.ok(0, ClusterCommand::Forget(id));
    net.run(10_000);
    assert!(net.node(1).peers.contains_key(&id), "it has not heard of the order");
    // Its gossip predates the FORGET.
    let gossip = Gossip {
        node: id,
        ping_sent_s: 0,
        pong_received_s: 0,
        ip: Some(ip(2)),
        port: 6379,
        bus_port: 16379,
        flags: flags::PRIMARY,
        second_port: 0,
    };
    let beat = Heartbeat { gossip: vec![gossip], ..Heartbeat::default() };
    let link = net.introduced(1, 0);
    net.say(1, 0, link, Body::Ping(beat));
    assert!(!net.node(0).peers.contains_key(&id));
}

/// A FORGET sent to one node, which may be a Redis server, must apply on the others too. Otherwise
/// their gossip would bring the forgotten node back.
#[test]
fn a_command_to_forget_travels() {
    let mut net = Net::cluster(3, 1);
    let (id, primary) = (net.id(5), net.id(2));
    net.kill(5);
    net.ok(0, ClusterCommand::Forget(id));
    net.run(100);
    assert!(net.nodes().all(|node| !node.peers.contains_key(&id)));
    net.ok(1, ClusterCommand::Forget(id));
    net.run(70_000);
    assert!(net.nodes().all(|node| node.peers.len() == 4), "and nobody has brought it back");
    // A replica keeps its primary, and no node forgets itself.
    let forgotten = vec![(net.id(0), 60), (net.id(3), 60), (primary, u64::MAX)];
    let extensions = Extensions { forgotten, ..Extensions::default() };
    let link = net.introduced(1, 3);
    net.say(1, 3, link, Body::Ping(Heartbeat { extensions, ..Heartbeat::default() }));
    assert!(net.node(3).peers.contains_key(&net.id(0)));
    assert!(!net.node(3).peers.contains_key(&primary));
}

#[test]
fn who_was_met_again_is_not_forgotten_by_an_older_command() {
    let mut net = Net::cluster(3, 1);
    let id = net.id(5);
    net.ok(0, ClusterCommand::Forget(id));
    net.run(2000);
    assert!([1, 2].iter().all(|at| !net.node(*at).peers.contains_key(&id)));
    net.ok(0, meet(5));
    net.run_until("met again", |net| net.node(0).peers.contains_key(&id));
    net.run(20_000);
    assert!(net.node(0).peers.contains_key(&id), "the others still tell of the order");
    net.run_until("known to all", |net| net.nodes().all(|node| node.peers.len() == 5));
}

#[test]
fn nothing_but_the_hostname_is_reported_to_a_stock_node() {
    let mut net = pair([None, None]);
    net.hosts[0].config.hostname = "zero.example".to_owned();
    net.kill(0);
    net.start(0);
    net.ok(0, meet(1));
    net.run_until("both joined", joined);
    net.run(2000);
    let extensions = |packet: &holdfast_wire::bus::Packet| match &packet.body {
        Body::Ping(beat) | Body::Pong(beat) | Body::Meet(beat) => Some(beat.extensions.clone()),
        _ => None,
    };
    let ours: Vec<_> =
        net.sent.iter().filter(|(_, at, _)| *at == 0).filter_map(|s| extensions(&s.2)).collect();
    assert!(ours.iter().any(|reported| reported.holdfast.is_some()));
    assert!(ours.first().unwrap().holdfast.is_none(), "MEET must carry no extension");
    // The same packet without the Holdfast mark, as Redis would send it.
    let (_, _, mut ping) = net.sent.iter().rfind(|(_, at, _)| *at == 1).unwrap().clone();
    ping.header.ours = false;
    ping.header.extensions = true;
    ping.body = Body::Ping(holdfast_wire::bus::Heartbeat::default());
    let link = LinkId::inbound(1 << 40);
    let node = net.hosts[0].node.as_mut().unwrap();
    let accepted = Event::Accepted { link, peer_ip: ip(1), local_ip: ip(0) };
    node.handle(net.now, accepted);
    let ready = node.handle(net.now, Event::Packet { link, frame: encode(&ping) });
    let pong = decode(&ready.send.iter().find(|send| send.link == link).unwrap().frame).unwrap();
    let reported = extensions(&pong).unwrap();
    assert_eq!(reported.hostname.as_deref(), Some("zero.example"));
    assert_eq!((reported.holdfast, reported.shard, reported.human_name), (None, None, None));
}

#[test]
fn a_name_is_asked_again_when_a_link_fails() {
    let mut net = pair([None, None]);
    net.hosts[1].config.hostname = "one.example".to_owned();
    net.kill(1);
    net.start(1);
    net.ok(0, meet(1));
    net.run_until("the name is known", |net| {
        net.node(0).peers.values().any(|peer| peer.hostname == "one.example")
    });
    let id = net.id(1);
    let now = net.now.plus(1);
    let node = net.hosts[0].node.as_mut().unwrap();
    let link = node.peers[&id].link.unwrap();
    let ready = node.handle(now, Event::Closed { link, reset: true });
    assert_eq!(ready.resolve.len(), 1);
    assert_eq!(ready.resolve[0].hostname, "one.example");
    let node_ip = Some(ip(33));
    let ready = node.handle(now.plus(50), Event::Resolved { node: id, ip: node_ip });
    assert!(ready.connect.iter().any(|connect| connect.address.ip() == ip(33)));
}

#[test]
fn random_bytes_on_a_link_are_counted_and_change_nothing() {
    let mut net = Net::cluster(3, 0);
    let before = net.node(0).state();
    let link = LinkId::inbound(1 << 40);
    let node = net.hosts[0].node.as_mut().unwrap();
    node.handle(net.now, Event::Accepted { link, peer_ip: ip(9), local_ip: ip(0) });
    for length in [0usize, 7, 2256, 4000] {
        let frame = (0..length).map(|byte| (byte * 37 + length) as u8).collect();
        node.handle(net.now, Event::Packet { link, frame });
    }
    assert_eq!(node.counters().malformed, 4);
    assert_eq!(node.state().peers, before.peers);
}

/// New primaries start with the same epoch. If each broadcast every new epoch, at 6 KB per packet,
/// 100 nodes would overload two cores. All would then suspect each other, and their reports would
/// sustain the overload, so the cluster would never form.
#[test]
fn what_many_nodes_say_while_they_meet_is_bounded() {
    const ALL: usize = 40;
    let mut net = Net::new(ALL);
    (0..ALL).for_each(|at| net.start(at));
    (1..ALL).for_each(|at| drop(net.ok(0, meet(at))));
    net.run_until("all know all", |net| net.nodes().all(|n| n.peers.len() == ALL - 1));
    net.run(1000);
    let pairs = (ALL * (ALL - 1)) as u64;
    assert_eq!(net.nodes().map(|node| node.links_opened.count()).sum::<u64>(), pairs);
    let pongs: u64 = net.nodes().map(|node| node.counters().sent.pong).sum();
    assert!(pongs < 5 * pairs, "{pongs} for {pairs} pairs");
}

#[test]
fn a_primary_keeps_no_lease_answer_of_a_forgotten_node() {
    let mut net = Net::cluster(4, 0);
    let id = net.id(3);
    net.run_until("it has granted", |net| net.node(0).leases.grants.contains_key(&id));
    net.kill(3);
    net.ok(0, ClusterCommand::Forget(id));
    let leases = &net.node(0).leases;
    assert!(!leases.grants.contains_key(&id) && !leases.known.contains_key(&id));
}
