//! Elections, switchovers and primaries that restart without data: votes, winners, durability.

use std::collections::BTreeMap;

use holdfast_wire::bus::{Body, Header, Heartbeat, Packet, encode};
use holdfast_wire::id::NodeId;
use holdfast_wire::slot::Slot;

use crate::harness::Net;
use crate::{ClusterCommand, Event, FailoverKind, RoleChange, SwitchoverResult};

/// Sends node 0 a request for votes by a replica, as if from the network.
fn request(net: &mut Net, from: usize, epoch: u64) {
    let link = net.introduced(from, 0);
    let header = net.node(from).header();
    let header = Header { current_epoch: epoch, force_vote: true, ..header };
    let packet = Packet { header, body: Body::VoteRequest };
    net.feed(0, Event::Packet { link, frame: encode(&packet) });
}

/// Votes by node 0, by epoch.
fn votes(net: &Net) -> BTreeMap<u64, usize> {
    let mut votes = BTreeMap::new();
    for (_, at, packet) in &net.sent {
        if *at == 0 && packet.body == Body::Vote {
            *votes.entry(packet.header.current_epoch).or_default() += 1;
        }
    }
    votes
}

#[test]
fn votes_once_per_epoch() {
    let mut net = Net::cluster(3, 2);
    request(&mut net, 4, 100);
    request(&mut net, 7, 100);
    net.run(5);
    assert_eq!(votes(&net), BTreeMap::from([(100, 1)]));
}

#[test]
fn votes_once_per_epoch_even_across_a_crash() {
    let mut net = Net::cluster(3, 2);
    request(&mut net, 4, 100);
    net.run(5);
    assert_eq!(votes(&net).len(), 1);
    net.kill(0);
    net.start(0);
    net.run_until("links", |net| net.node(0).all_links().len() == 8);
    assert_eq!(net.node(0).last_vote_epoch(), 100);
    request(&mut net, 7, 100);
    net.run(20);
    assert_eq!(votes(&net), BTreeMap::from([(100, 1)]));
}

#[test]
fn a_vote_waits_for_the_disk_and_is_lost_with_it() {
    let mut net = Net::cluster(3, 2);
    net.hosts[0].disk_ms = 50;
    request(&mut net, 4, 100);
    net.run(40);
    assert_eq!(votes(&net), BTreeMap::new());
    net.kill(0);
    net.start(0);
    net.run(200);
    assert_eq!(votes(&net), BTreeMap::new(), "a vote that was not durable was never given");
    net.run_until("links", |net| net.node(0).all_links().len() == 8);
    request(&mut net, 7, 100);
    net.run(60);
    assert_eq!(votes(&net), BTreeMap::from([(100, 1)]), "so another may get it");
}

#[test]
fn a_node_with_a_broken_disk_neither_votes_nor_stands() {
    let mut net = Net::cluster(3, 1);
    net.hosts[0].disk_broken = true;
    request(&mut net, 4, 100);
    net.run(20);
    request(&mut net, 5, 101);
    net.run(20);
    assert_eq!(votes(&net), BTreeMap::new());
    net.hosts[3].disk_broken = true;
    net.kill(0);
    net.run(5000);
    assert!(!net.node(3).is_primary());
    assert_eq!(net.node(3).counters().elections_won, 0);
}

#[test]
fn the_same_request_gets_the_same_vote_again() {
    let mut net = Net::cluster(3, 1);
    for _ in 0..2 {
        request(&mut net, 4, 100);
        net.run(5);
    }
    assert_eq!(votes(&net), BTreeMap::from([(100, 2)]));
    assert_eq!(net.node(0).counters().votes, 1);
}

#[test]
fn a_killed_primary_is_replaced_and_follows_when_it_comes_back() {
    let mut net = Net::cluster(3, 1);
    let (old, new) = (net.id(0), net.id(3));
    net.kill(0);
    let took = net.run_until("a new owner", |net| {
        net.nodes().all(|node| node.health.ok && node.slots.has_slots(new))
    });
    assert!(took < 500, "{took} ms, with a node timeout of 15 s");
    assert_eq!(net.owner_of(0), new);
    net.start(0);
    net.run_until(
        "the old one follows",
        |net| matches!(net.hosts[0].role, Some(RoleChange::ReplicaOf { id, .. }) if id == new),
    );
    net.run(2000);
    assert_eq!(net.owner_of(0), new);
    assert!(net.nodes().all(|node| node.health.ok && !node.slots.has_slots(old)));
}

/// Redis and Valkey voters vote only once they know of the failure, and then not again for a long
/// time. The replica must not wait up to a second for the news to spread.
#[test]
fn a_replica_brings_stock_voters_the_news_and_asks_once() {
    let mut net = Net::new(9);
    for host in &mut net.hosts {
        host.config.allow_foreign_nodes = true;
        (host.config.silence_ms, host.config.lease_ms) = (0, 0);
    }
    net.form(3);
    (net.hosts[1].stock, net.hosts[2].stock) = (true, true);
    net.run(20_000);
    let old = net.id(0);
    net.kill(0);
    net.run_until("a failure", |net| [3, 6].iter().all(|at| net.node(*at).peers[&old].failed()));
    let from = net.sent.len();
    let took = net.run_until("a new owner", |net| {
        [3, 6].iter().any(|at| net.node(1).slots.has_slots(net.id(*at)))
    });
    assert!(took < 200, "{took} ms");
    let successor = if net.node(3).is_primary() { 3 } else { 6 };
    assert_eq!(net.id(successor), net.id(3).min(net.id(6)), "of two that are level the smaller id");
    let said: Vec<&Body> = net.sent[from - 50..]
        .iter()
        .filter(|(_, at, _)| *at == successor)
        .map(|(_, _, packet)| &packet.body)
        .filter(|body| matches!(body, Body::Fail(_) | Body::VoteRequest))
        .collect();
    assert_eq!(said.first(), Some(&&Body::Fail(old)));
    assert!(said.contains(&&Body::VoteRequest));
    let stood: u64 = net.nodes().map(|node| node.counters().elections).sum();
    assert_eq!(stood, 1);
}

#[test]
fn every_primary_may_die_in_turn() {
    let mut net = Net::cluster(3, 2);
    for round in 0..6 {
        let owner = net.owner_of(round * 2700);
        let at = (0..9).find(|at| net.id(*at) == owner).unwrap();
        net.kill(at);
        net.run_until("a new owner", |net| {
            net.nodes().all(|node| {
                node.health.ok && node.owner(holdfast_wire::slot::Slot(round * 2700)) != Some(owner)
            })
        });
        net.start(at);
        net.run_until("whole again", |net| {
            net.nodes().all(|node| node.health.ok && node.peers.values().all(|peer| peer.well()))
                && net.nodes().filter(|node| node.is_primary()).count() == 3
        });
    }
}

#[test]
fn the_replica_that_has_most_wins() {
    let mut net = Net::cluster(3, 2);
    net.hosts[0].offset = 1000;
    net.run(300);
    // The second replica hears nothing of the last writes.
    net.cut.insert((0, 3));
    net.hosts[0].offset = 2000;
    net.run(500);
    assert_eq!((net.hosts[3].offset, net.hosts[6].offset), (1000, 2000));
    let best = net.id(6);
    net.kill(0);
    net.run_until("a new owner", |net| net.node(1).slots.has_slots(best));
}

#[test]
fn a_replica_without_a_copy_never_stands() {
    let mut net = Net::cluster(3, 0);
    net.hosts.push(Net::new(4).hosts.remove(3));
    net.start(3);
    net.ok(0, crate::harness::meet(3));
    net.run_until("known", |net| net.nodes().all(|node| node.peers.len() == 3));
    net.cut.insert((0, 3));
    let primary = net.id(0);
    net.ok(3, ClusterCommand::Replicate(primary));
    net.run(500);
    net.kill(0);
    net.run(10_000);
    assert!(net.node(3).peers[&primary].failed());
    assert!(!net.node(3).is_primary());
}

#[test]
fn a_manual_failover_loses_no_offset() {
    let mut net = Net::cluster(3, 1);
    let new = net.id(3);
    net.hosts[0].offset = 5000;
    net.ok(3, ClusterCommand::Failover(FailoverKind::Graceful));
    // Writes go on until the primary pauses.
    let mut written = 5000;
    while net.node(0).is_primary() {
        if !net.hosts[0].paused {
            written += 10;
            net.hosts[0].offset = written;
        }
        net.run(1);
        assert!(net.node(3).slots.count(new) == 0 || net.hosts[3].offset == written);
    }
    assert_eq!(net.hosts[3].offset, written);
    net.run(500);
    assert_eq!(net.owner_of(0), new);
    assert!(!net.hosts[0].paused, "writes are let go when the failover is over");
}

/// A node may hear from a replaced primary before it hears from the successor. The slots must have
/// an owner meanwhile, or its clients would see the cluster down during each switchover.
#[test]
fn a_replaced_primary_names_the_new_owner_of_its_slots() {
    let mut net = Net::cluster(3, 1);
    net.cut.insert((2, 3));
    net.ok(3, ClusterCommand::Failover(FailoverKind::Graceful));
    while net.node(2).owner(Slot(0)) != Some(net.id(3)) {
        net.run(1);
        assert!(net.node(2).slots.is_complete() && net.node(2).health.ok);
    }
    assert_eq!(net.node(0).primary(), Some(net.id(3)));
}

/// The same risk: a successor's last packet as a replica arrives late, on the slower link.
#[test]
fn what_a_new_primary_said_as_a_replica_takes_no_slots_from_it() {
    let mut net = Net::cluster(3, 1);
    let old = Packet { header: net.node(3).header(), body: Body::Pong(Heartbeat::default()) };
    net.ok(3, ClusterCommand::Failover(FailoverKind::Graceful));
    net.run_until("the claim", |net| net.node(2).owner(Slot(0)) == Some(net.id(3)));
    let link = net.introduced(3, 2);
    net.feed(2, Event::Packet { link, frame: encode(&old) });
    assert_eq!(net.node(2).owner(Slot(0)), Some(net.id(3)));
    assert!(net.node(2).health.ok);
}

#[test]
fn force_and_takeover_need_less() {
    let mut net = Net::cluster(3, 1);
    let new = net.id(3);
    net.ok(3, ClusterCommand::Failover(FailoverKind::Force));
    net.run_until("forced", |net| net.nodes().all(|node| node.slots.has_slots(new)));
    let mut net = Net::cluster(1, 1);
    let new = net.id(1);
    net.kill(0);
    net.run(3000);
    assert!(!net.node(1).is_primary(), "nobody can vote");
    net.ok(1, ClusterCommand::Failover(FailoverKind::Takeover));
    let took = net.run_until("taken over", |net| net.nodes().all(|node| node.health.ok));
    assert!(took < 100, "{took} ms: nobody knows better than the one that has just taken over");
    assert_eq!(net.owner_of(0), new);
}

#[test]
fn a_takeover_that_was_acknowledged_survives_a_crash() {
    let mut net = Net::cluster(1, 1);
    net.kill(0);
    net.hosts[1].disk_ms = 50;
    net.ok(1, ClusterCommand::Failover(FailoverKind::Takeover));
    net.kill(1);
    net.start(1);
    assert!(net.node(1).is_primary());
}

#[test]
fn a_restarted_replica_that_takes_over_keeps_the_slots_when_its_primary_returns() {
    let mut net = Net::cluster(1, 1);
    // Twice, because the order of the ids would settle a tie.
    for (old, new) in [(0, 1), (1, 0)] {
        net.kill(new);
        net.start(new);
        net.run(3000);
        let epoch = net.node(old).config_epoch();
        net.kill(old);
        net.ok(new, ClusterCommand::Failover(FailoverKind::Takeover));
        assert!(net.node(new).config_epoch() > epoch);
        net.start(old);
        net.run(3000);
        assert!(net.node(new).is_primary() && !net.node(old).is_primary());
    }
}

#[test]
fn a_dataless_primary_is_replaced_also_when_it_is_the_only_voter() {
    for primaries in [1, 2, 3] {
        let mut net = Net::cluster(primaries, 1);
        let new = net.id(primaries);
        let old = net.id(0);
        // It restarts empty before any node notices that it was gone.
        let host = &mut net.hosts[0];
        (host.offset, host.has_keys) = (0, false);
        net.kill(0);
        net.start(0);
        net.feed(0, Event::Booted { has_data_mark: true, keys: 0 });
        assert!(net.node(0).routing().lame);
        let took = net.run_until("replaced", |net| {
            net.nodes().all(|node| node.slots.has_slots(new) && !node.slots.has_slots(old))
        });
        assert!(took < 3000, "{took} ms with {primaries} primaries");
        net.run_until("ok", |net| net.nodes().all(|node| node.health.ok));
        assert!(!net.node(0).lost_data() && !net.node(0).is_primary());
    }
}

#[test]
fn a_primary_that_leaves_switches_over_first() {
    let mut net = Net::cluster(3, 1);
    let new = net.id(3);
    net.feed(0, Event::Leave { deadline_ms: 5000 });
    let took = net.run_until("an end", |net| net.hosts[0].switchover.is_some());
    assert_eq!(net.hosts[0].switchover, Some(SwitchoverResult::Done));
    assert!(took < 200, "{took} ms");
    net.run(200);
    assert_eq!(net.owner_of(0), new);
}

#[test]
fn a_primary_without_a_successor_and_a_replica_leave_at_once() {
    let mut net = Net::cluster(3, 1);
    net.feed(3, Event::Leave { deadline_ms: 5000 });
    assert_eq!(net.hosts[3].switchover, Some(SwitchoverResult::Done));
    net.kill(3);
    net.run(500);
    net.feed(0, Event::Leave { deadline_ms: 5000 });
    assert_eq!(net.hosts[0].switchover, Some(SwitchoverResult::Failed));
}

/// A primary that is stopped right after its replica was set to no-failover must not switch over to
/// that replica.
#[test]
fn a_replica_that_shall_not_fail_over_takes_no_switchover_either() {
    let mut net = Net::cluster(3, 1);
    let (old, mut config) = (net.id(0), net.hosts[3].config.clone());
    config.replica_no_failover = true;
    net.feed(3, Event::Reconfigured(Box::new(config)));
    net.feed(0, Event::Leave { deadline_ms: 5000 });
    let took = net.run_until("an end", |net| net.hosts[0].switchover.is_some());
    assert_eq!(net.hosts[0].switchover, Some(SwitchoverResult::Failed));
    assert!(took < 1000, "{took} ms");
    assert_eq!(net.owner_of(0), old);
}

#[test]
fn a_win_is_reported_to_nobody_before_it_is_durable() {
    let mut net = Net::cluster(3, 1);
    let new = net.id(3);
    net.hosts[3].disk_ms = 100;
    net.kill(0);
    net.run_until("won", |net| net.node(3).counters().elections_won == 1);
    let from = net.sent.len();
    net.run(50);
    assert!(net.sent[from..].iter().filter(|(_, at, _)| *at == 3).all(|(_, _, packet)| {
        packet.header.replica_of.is_some() && packet.header.config_epoch == 1
    }));
    assert!(net.node(1).slots.count(new) == 0);
    // It crashes before the claim is durable, so no node has seen the claim.
    net.kill(3);
    net.hosts[3].disk_ms = 1;
    net.start(3);
    assert!(!net.node(3).is_primary());
}

#[test]
fn an_epoch_is_never_lower_on_disk_than_before() {
    let mut net = Net::cluster(3, 1);
    let epochs = |net: &Net| -> Vec<u64> {
        let read = |text: &String| crate::nodes_conf::read(text).unwrap().current_epoch;
        net.hosts.iter().map(|host| host.disk.as_ref().map_or(0, read)).collect()
    };
    let mut last = epochs(&net);
    for victim in [0, 1, 3] {
        net.kill(victim);
        for _ in 0..20 {
            net.run(100);
            let now = epochs(&net);
            assert!(now.iter().zip(&last).all(|(now, last)| now >= last));
            last = now;
        }
        net.start(victim);
        net.run(5000);
    }
    let winner: NodeId = net.owner_of(0);
    assert!(net.nodes().any(|node| node.id() == winner));
}

#[test]
fn a_dataless_primary_whose_slots_are_taken_away_is_an_empty_primary() {
    let mut net = Net::cluster(1, 0);
    net.kill(0);
    net.start(0);
    net.feed(0, Event::Booted { has_data_mark: true, keys: 0 });
    net.run(5000);
    assert!(net.node(0).routing().lame);
    net.ok(0, ClusterCommand::FlushSlots);
    assert!(!net.node(0).routing().lame);
}

#[test]
fn who_stands_never_votes_for_another_in_that_epoch() {
    let mut net = Net::cluster(3, 2);
    net.kill(0);
    net.run_until("won", |net| net.nodes().any(|node| node.counters().elections_won == 1));
    let winner = net.nodes().find(|node| node.counters().elections_won == 1).unwrap();
    assert_eq!(winner.last_vote_epoch(), winner.config_epoch());
}

/// A partitioned primary that does not know it was replaced may vote for another shard's replica.
/// If its successor voted in the same epoch for a third shard's, one shard would have two votes,
/// and the epoch could have two winners.
#[test]
fn a_new_primary_gives_no_vote_in_an_epoch_that_its_predecessor_may_have_voted_in() {
    let mut net = Net::cluster(3, 1);
    net.kill(0);
    net.run_until("the successor is let in", |net| {
        let successor = net.node(3);
        successor.is_primary() && !successor.leases.entering
    });
    assert_eq!(net.node(3).last_vote_epoch(), net.node(3).current_epoch());
}

/// After a partition heals, TCP may deliver what a successor sent as a replica later than its
/// claim. If the former primary applied that, the slots would have no owner in its view, and it
/// would not run for election when the successor died.
#[test]
fn what_a_new_primary_said_as_a_replica_is_no_news_however_late_it_comes() {
    let mut net = Net::cluster(3, 1);
    let said_before = |(_, at, packet): &&(_, usize, Packet)| {
        *at == 3 && packet.header.replica_of.is_some() && matches!(packet.body, Body::Pong(_))
    };
    let late = net.sent.iter().rfind(said_before).unwrap().2.clone();
    net.ok(3, ClusterCommand::Failover(FailoverKind::Graceful));
    net.run_until("the replica leads", |net| net.node(0).primary() == Some(net.id(3)));
    net.run(5000);
    let link = net.introduced(3, 0);
    net.feed(0, Event::Packet { link, frame: encode(&late) });
    assert_eq!(net.node(0).owner(Slot(0)), Some(net.id(3)));
    assert_eq!(net.node(0).primary(), Some(net.id(3)));
}
