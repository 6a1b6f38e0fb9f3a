//! A replica's data decides whether it may be promoted, and with which rank.

use holdfast_wire::id::NodeId;
use holdfast_wire::slot::Slot;

use crate::harness::{Net, meet};
use crate::{ClusterCommand, CommandFacts, Event, FailoverKind};

const KINDS: [FailoverKind; 3] =
    [FailoverKind::Graceful, FailoverKind::Force, FailoverKind::Takeover];

fn request_failover(net: &mut Net, at: usize, kind: FailoverKind) -> Result<(), String> {
    net.command(at, ClusterCommand::Failover(kind), CommandFacts::default()).map(drop)
}

fn own(net: &Net, id: NodeId) -> usize {
    (0..net.hosts.len()).find(|at| net.hosts[*at].node.is_some() && net.id(*at) == id).unwrap()
}

/// Kills the primary. Returns the replica that replaced it, and the other one.
fn replace(net: &mut Net, primary: usize, replicas: [usize; 2]) -> (usize, usize) {
    let old = net.id(primary);
    net.kill(primary);
    net.run_until("a new owner", |net| {
        net.nodes().all(|node| node.health.ok && node.owner(Slot(0)) != Some(old))
    });
    let successor = own(net, net.owner_of(0));
    assert!(replicas.contains(&successor));
    (successor, replicas[usize::from(replicas[0] == successor)])
}

/// A replica with a high offset from another shard is asked to take over during its first sync. If
/// it won, its new shard would get the keys of the old one.
#[test]
fn a_replica_in_its_first_sync_takes_nobodys_place() {
    let mut net = Net::cluster(3, 1);
    (net.hosts[0].offset, net.hosts[1].offset) = (5000, 1_000_000);
    net.run(50);
    assert_eq!(net.hosts[4].offset, 1_000_000);
    net.hosts[4].syncs_for_ever = true;
    let primary = net.id(0);
    net.ok(4, ClusterCommand::Replicate(primary));
    for kind in KINDS {
        let error = request_failover(&mut net, 4, kind).unwrap_err();
        assert!(error.contains("try again once its master_link_status is up"), "{error}");
    }
    net.run(1000);
    assert_eq!(net.owner_of(0), primary);
    assert!(!net.hosts[0].paused, "its writes were never stopped for this");
    assert_eq!(net.node(3).peers[&net.id(4)].offset, 0, "who has nothing says so");
    // When the primary dies, the replica with the data runs, although its offset is lower.
    let successor = net.id(3);
    net.kill(0);
    net.run_until("a new owner", |net| net.nodes().all(|node| node.slots.has_slots(successor)));
    assert_eq!(net.node(4).counters().elections, 0);
}

#[test]
fn slots_whose_data_is_lost_can_be_taken_over_without_a_copy() {
    let mut net = Net::cluster(3, 1);
    let (primary, successor) = (net.id(0), net.id(4));
    net.kill(3);
    net.hosts[4].syncs_for_ever = true;
    net.ok(4, ClusterCommand::Replicate(primary));
    net.kill(0);
    net.run_until("a failure", |net| net.node(4).peers[&primary].failed());
    assert!(request_failover(&mut net, 4, FailoverKind::Force).unwrap_err().contains("TAKEOVER"));
    request_failover(&mut net, 4, FailoverKind::Takeover).unwrap();
    net.run_until("taken over", |net| net.nodes().all(|node| node.slots.has_slots(successor)));
}

/// A replica is emptied by RESET and moved to a shard whose primary then restarts without its data.
/// If the old offset gave it the best rank, the good copy would be wiped.
#[test]
fn a_recycled_replica_leaves_a_dataless_primary_to_those_with_its_data() {
    let mut net = Net::cluster(3, 1);
    (net.hosts[0].offset, net.hosts[1].offset) = (5000, 1_000_000);
    net.run(50);
    net.ok(4, ClusterCommand::Reset { hard: false });
    net.ok(0, meet(4));
    net.run_until("known again", |net| net.node(4).peers.len() == 5);
    net.hosts[4].syncs_for_ever = true;
    let (primary, successor) = (net.id(0), net.id(3));
    net.ok(4, ClusterCommand::Replicate(primary));
    net.run(100);
    (net.hosts[0].offset, net.hosts[0].has_keys) = (0, false);
    net.kill(0);
    net.start(0);
    net.feed(0, Event::Booted { has_data_mark: true, keys: 0 });
    net.run_until("replaced", |net| net.nodes().all(|node| node.slots.has_slots(successor)));
    assert_eq!(net.node(4).counters().elections, 0);
}

/// A primary dies, and so does its successor before the other replica has resumed its stream. That
/// replica has all the data and must take over, although it never synced with the successor.
#[test]
fn a_successor_that_dies_at_once_is_replaced_by_the_next_replica() {
    let mut net = Net::cluster(3, 2);
    net.hosts[0].offset = 5000;
    net.run(50);
    (net.hosts[3].syncs_for_ever, net.hosts[6].syncs_for_ever) = (true, true);
    let (successor, other) = replace(&mut net, 0, [3, 6]);
    let last = net.id(other);
    net.kill(successor);
    let took = net.run_until("the last one", |net| {
        net.nodes().all(|node| node.health.ok && node.slots.has_slots(last))
    });
    assert!(took < 2000, "{took} ms");
}

#[test]
fn a_primary_that_has_just_switched_over_takes_its_place_again_when_its_successor_dies() {
    let mut net = Net::cluster(3, 1);
    let (first, successor) = (net.id(0), net.id(3));
    net.hosts[0].syncs_for_ever = true;
    net.run(2000);
    request_failover(&mut net, 3, FailoverKind::Graceful).unwrap();
    net.run_until("handed over", |net| net.nodes().all(|node| node.slots.has_slots(successor)));
    net.kill(3);
    net.run_until("taken back", |net| net.nodes().all(|node| node.slots.has_slots(first)));
}

/// Offsets count the bytes of one history. Writes that the successor never received are lost, so a
/// replica that still has them is not ahead of those that resumed the successor's stream.
#[test]
fn writes_that_were_lost_give_no_rank() {
    let mut net = Net::cluster(3, 3);
    net.hosts[0].offset = 1000;
    net.run(300);
    // Host 6 alone hears the last writes, and no voter hears host 6.
    let alone = [(0, 3), (0, 9), (1, 6), (2, 6)];
    net.cut.extend(alone);
    net.hosts[0].offset = 9000;
    net.run(300);
    assert_eq!((net.hosts[3].offset, net.hosts[6].offset), (1000, 9000));
    net.kill(0);
    net.run_until("a successor", |net| {
        [3, 9].iter().any(|at| net.node(1).slots.has_slots(net.id(*at)))
    });
    net.hosts[6].syncs_for_ever = true;
    net.cut.clear();
    let successor = own(&net, net.node(1).owner(Slot(0)).unwrap());
    net.run_until("all follow", |net| {
        net.nodes().all(|node| node.slots.has_slots(net.id(successor)) && node.health.ok)
    });
    net.hosts[successor].offset = 2000;
    net.run(500);
    let other = if successor == 3 { 9 } else { 3 };
    assert_eq!((net.hosts[other].offset, net.hosts[6].offset), (2000, 9000));
    assert!(net.node(6).own_offset() <= 1000);
    let best = net.id(other);
    net.kill(successor);
    net.run_until("the one in sync", |net| net.nodes().all(|node| node.slots.has_slots(best)));
    assert_eq!(net.node(6).counters().elections, 0);
}

/// A drained primary and its replicas follow the new owner of its slots. They have none of the data
/// that this owner held before.
#[test]
fn who_follows_its_slots_into_another_shard_has_no_copy_of_it() {
    let mut net = Net::cluster(3, 1);
    (net.hosts[0].syncs_for_ever, net.hosts[3].syncs_for_ever) = (true, true);
    let (from, to) = (net.id(0), net.id(1));
    let slots = net.node(0).slots.of(from);
    let epoch_max = 1000;
    net.ok(1, ClusterCommand::ClaimSlots { slots, from, epoch_max });
    net.run_until("all follow", |net| [0, 3].iter().all(|at| net.node(*at).primary() == Some(to)));
    net.run(100);
    for at in [0, 3] {
        assert_eq!((net.node(at).copy(), net.node(at).own_offset()), (None, 0), "host {at}");
    }
}

/// A replica is moved to another shard and restarts before its first sync. The old shard's keys on
/// its disk must not count as a copy, or it could win an election with them.
#[test]
fn keys_of_a_former_shard_are_no_copy_after_a_restart_either() {
    for has_synced in [false, true] {
        let mut net = Net::cluster(3, 1);
        net.run(50);
        (net.hosts[4].has_keys, net.hosts[4].syncs_for_ever) = (true, !has_synced);
        net.ok(4, ClusterCommand::Replicate(net.id(0)));
        net.run(500);
        net.kill(4);
        net.hosts[4].syncs_for_ever = true;
        net.start(4);
        net.run(500);
        assert_eq!(net.node(4).copy().is_some(), has_synced);
    }
}
