//! Slot claims, migrations, CLUSTER commands and views.

use holdfast_wire::bus::{Body, Header, Heartbeat, Packet, encode};
use holdfast_wire::id::NodeId;
use holdfast_wire::slot::{Slot, SlotSet};

use crate::harness::{Net, meet, share};
use crate::{
    ClusterCommand, CommandFacts, Event, FailoverKind, Reply, RoleChange, SlotChange, TransitChange,
};

#[test]
fn two_primaries_with_one_epoch_draw_apart() {
    let mut net = Net::new(2);
    for at in 0..2 {
        net.start(at);
        net.ok(at, ClusterCommand::SetConfigEpoch(4));
        net.ok(at, ClusterCommand::AddSlots(share(at, 2)));
    }
    net.ok(0, meet(1));
    net.run_until("different", |net| {
        net.nodes().all(|node| node.peers.len() == 1)
            && net.node(0).config_epoch() != net.node(1).config_epoch()
    });
    net.run(500);
    let smaller = usize::from(net.id(1) < net.id(0));
    assert_eq!(net.node(smaller).config_epoch(), 5);
    assert_eq!(net.node(1 - smaller).config_epoch(), 4);
}

#[test]
fn the_newer_epoch_wins_a_slot_and_the_loser_drops_its_keys() {
    let mut net = Net::cluster(3, 0);
    let slots = SlotSet::from_ranges(&[(0, 9)]);
    let from = net.id(0);
    net.ok(1, ClusterCommand::ClaimSlots { slots: slots.clone(), from, epoch_max: 1000 });
    let new = net.id(1);
    net.run_until("all know", |net| {
        net.nodes().all(|node| (0..10).all(|slot| node.owner(Slot(slot)) == Some(new)))
    });
    assert_eq!(net.hosts[0].dropped, slots);
    assert!(net.node(0).is_primary());
    // Asked again, it changes nothing.
    let epoch = net.node(1).config_epoch();
    net.ok(1, ClusterCommand::ClaimSlots { slots, from, epoch_max: 1000 });
    assert_eq!(net.node(1).config_epoch(), epoch);
}

#[test]
fn a_lost_slot_leaves_the_routing_while_an_own_claim_waits_for_the_disk() {
    let mut net = Net::cluster(3, 0);
    let (from, new) = (net.id(0), net.id(1));
    net.hosts[0].disk_ms = 60_000;
    let [lost, gained] = [(0, 9), (16_000, 16_000)].map(|range| SlotSet::from_ranges(&[range]));
    let command = ClusterCommand::ClaimSlots { slots: gained, from: net.id(2), epoch_max: 1000 };
    net.feed(
        0,
        Event::Command { token: crate::Token(999), command, facts: CommandFacts::default() },
    );
    net.ok(1, ClusterCommand::ClaimSlots { slots: lost.clone(), from, epoch_max: 2000 });
    net.run_until("its keys are dropped", |net| net.hosts[0].dropped == lost);
    let routing = net.node(0).routing();
    assert_eq!(routing.owner(Slot(0)).map(|owner| owner.id), Some(new));
    assert!(!routing.serves(Slot(0)) && routing.serves(Slot(10)) && !routing.serves(Slot(16_000)));
}

#[test]
fn a_claim_on_somebody_elses_slots_is_refused() {
    let mut net = Net::cluster(3, 0);
    let from = net.id(0);
    let slots = SlotSet::from_ranges(&[(16000, 16001)]);
    let result = net.command(
        1,
        ClusterCommand::ClaimSlots { slots, from, epoch_max: 1000 },
        CommandFacts::default(),
    );
    assert!(result.unwrap_err().starts_with("ERR Slot 16000 is not owned by"));
}

#[test]
fn a_claim_answers_and_is_reported_only_once_it_is_durable() {
    let mut net = Net::cluster(3, 0);
    net.hosts[1].disk_ms = 100;
    let (from, new) = (net.id(0), net.id(1));
    let slots = SlotSet::from_ranges(&[(0, 9)]);
    let start = net.now;
    net.ok(1, ClusterCommand::ClaimSlots { slots, from, epoch_max: 1000 });
    assert!(net.now.since(start) >= 100);
    let reported =
        net.sent.iter().find(|(_, at, packet)| *at == 1 && packet.header.slots.contains(Slot(0)));
    assert!(reported.is_none_or(|(at, _, _)| at.since(start) >= 100));
    net.run_until("told", |net| net.node(0).owner(Slot(0)) == Some(new));
}

#[test]
fn the_last_slot_given_away_makes_a_follower() {
    let mut net = Net::cluster(3, 1);
    let (from, new) = (net.id(0), net.id(1));
    net.ok(1, ClusterCommand::ClaimSlots { slots: share(0, 3), from, epoch_max: 1000 });
    net.run_until("both follow", |net| {
        [0, 3].iter().all(
            |at| matches!(net.hosts[*at].role, Some(RoleChange::ReplicaOf { id, .. }) if id == new),
        )
    });
    let mut net = Net::new(3);
    for host in &mut net.hosts {
        host.config.allow_replica_migration = false;
    }
    net.form(2);
    let (from, new) = (net.id(0), net.id(1));
    net.ok(1, ClusterCommand::ClaimSlots { slots: share(0, 2), from, epoch_max: 1000 });
    net.run(3000);
    assert!(net.nodes().all(|node| node.slots.count(new) == 16384));
    assert!(net.node(0).is_primary(), "cluster-allow-replica-migration no: it stays, empty");
}

#[test]
fn the_classic_way_moves_a_slot() {
    let mut net = Net::cluster(2, 0);
    let (source, target) = (net.id(0), net.id(1));
    let slots = SlotSet::from_iter([Slot(3)]);
    let set = |change| ClusterCommand::SetSlots { slots: slots.clone(), change };
    net.ok(1, set(SlotChange::Importing(source)));
    net.ok(0, set(SlotChange::Migrating(target)));
    assert_eq!(net.node(0).routing().migrating_to(Slot(3)), Some(target));
    assert_eq!(net.node(1).routing().importing_from(Slot(3)), Some(source));
    let keys = CommandFacts { keys: 5, keys_in_slots: 1, ..CommandFacts::default() };
    let held = net.command(0, set(SlotChange::Node(target)), keys);
    assert!(held.unwrap_err().contains("while I still hold keys"));
    net.ok(1, set(SlotChange::Node(target)));
    net.ok(0, set(SlotChange::Node(target)));
    net.run(500);
    assert_eq!(net.owner_of(3), target);
    assert!(net.nodes().all(|node| !node.routing().in_motion(Slot(3))));
}

/// A Valkey primary replicates SETSLOT. Its replica must accept that, or the migrating slots would
/// be left between two owners when it takes over.
#[test]
fn a_replica_goes_on_with_the_slots_that_its_primary_was_importing() {
    let mut net = Net::cluster(3, 1);
    let (primary, source) = (net.id(0), net.id(1));
    let slots = SlotSet::from_iter([Slot(6000), Slot(6001)]);
    let set = |slots: &SlotSet, change| ClusterCommand::SetSlots { slots: slots.clone(), change };
    let importing = set(&slots, SlotChange::Importing(source));
    let by_client = net.command(3, importing.clone(), CommandFacts::default());
    assert_eq!(by_client.unwrap_err(), "ERR Please use SETSLOT only with masters.");
    let said = CommandFacts { is_replicated: true, ..CommandFacts::default() };
    net.command(3, importing, said).unwrap();
    let done = SlotSet::from_iter([Slot(6001)]);
    net.command(3, set(&done, SlotChange::Node(primary)), said).unwrap();
    assert_eq!(net.node(3).owner(Slot(6001)), Some(primary));
    assert!(!net.node(3).routing().in_motion(Slot(6000)), "its clients see nothing of it");
    net.kill(0);
    net.run_until("it takes over", |net| {
        net.node(3).routing().importing_from(Slot(6000)) == Some(source)
    });
    assert_eq!(net.node(3).routing().importing_from(Slot(6001)), None);
}

#[test]
fn errors_are_the_ones_that_redis_gives() {
    let mut net = Net::cluster(2, 1);
    let foreign = NodeId([0xee; 20]);
    let primary = net.id(0);
    let keys = CommandFacts { keys: 1, ..CommandFacts::default() };
    let mut error = |at, command| net.command(at, command, keys).unwrap_err();
    assert_eq!(error(0, ClusterCommand::AddSlots(share(1, 2))), "ERR Slot 8192 is already busy");
    assert_eq!(error(0, ClusterCommand::Forget(foreign)), format!("ERR Unknown node {foreign}"));
    assert_eq!(
        error(0, ClusterCommand::Forget(primary)),
        "ERR I tried hard but I can't forget myself..."
    );
    assert_eq!(error(2, ClusterCommand::Forget(primary)), "ERR Can't forget my master!");
    assert_eq!(
        error(1, ClusterCommand::Replicate(primary)),
        "ERR To set a master the node must be empty and without assigned slots."
    );
    assert_eq!(
        error(0, ClusterCommand::Failover(crate::FailoverKind::Graceful)),
        "ERR You should send CLUSTER FAILOVER to a replica"
    );
    assert_eq!(
        error(0, ClusterCommand::SetConfigEpoch(9)),
        "ERR The user can assign a config epoch only when the node does not know any other node."
    );
    let change = SlotChange::Migrating(primary);
    let slots = share(1, 2);
    assert_eq!(
        error(0, ClusterCommand::SetSlots { slots, change }),
        "ERR I'm not the owner of hash slot 8192"
    );
}

#[test]
fn views_show_the_cluster() {
    let mut net = Net::cluster(3, 1);
    let Reply::Text(nodes) = net.ok(0, ClusterCommand::Nodes) else { panic!("no text") };
    assert_eq!(nodes.lines().count(), 6);
    let own = nodes.lines().next().unwrap();
    assert!(own.starts_with(&format!("{} 10.0.0.1:6379@16379 myself,master - 0 ", net.id(0))));
    assert!(own.ends_with(" 1 connected 0-5460"), "{own}");
    let Reply::Slots(ranges) = net.ok(0, ClusterCommand::Slots) else { panic!("no slots") };
    assert_eq!(ranges.iter().map(|range| range.nodes.len()).collect::<Vec<_>>(), [2, 2, 2]);
    let Reply::Shards(shards) = net.ok(4, ClusterCommand::Shards) else { panic!("no shards") };
    assert!(shards.iter().all(|shard| shard.nodes.len() == 2 && shard.slots.len() == 1));
    let Reply::Text(info) = net.ok(4, ClusterCommand::Info) else { panic!("no text") };
    for line in
        ["cluster_state:ok", "cluster_slots_ok:16384", "cluster_known_nodes:6", "cluster_size:3"]
    {
        assert!(info.lines().any(|reported| reported == line), "{line} in {info}");
    }
    let state = net.node(3).state();
    assert_eq!((state.primary_id, state.peers.len()), (net.id(0).to_string(), 5));
    assert!(state.link_up && state.cluster_ok && state.slots_assigned == 16384);
}

#[test]
fn a_replica_of_no_one_is_an_empty_primary_of_its_own_shard() {
    let mut net = Net::cluster(3, 1);
    let shard = net.node(3).shard();
    net.ok(3, ClusterCommand::ReplicateNoOne);
    net.run(200);
    let id = net.id(3);
    assert!(net.nodes().all(|node| node.peers.get(&id).is_none_or(|peer| !peer.is_replica)));
    assert!(net.node(3).is_primary() && net.node(3).shard() != shard);
    assert!(net.hosts[3].flushed, "its data belongs to the shard that it left");
    assert!(!net.hosts[0].flushed);
    net.ok(0, ClusterCommand::ReplicateNoOne);
    assert!(!net.hosts[0].flushed, "a primary follows no one already");
}

#[test]
fn reset_forgets_everybody() {
    let mut net = Net::cluster(2, 1);
    let (id, epoch) = (net.id(3), net.node(3).current_epoch());
    net.ok(3, ClusterCommand::Reset { hard: false });
    assert_eq!((net.id(3), net.node(3).current_epoch()), (id, epoch));
    assert!(net.node(3).is_primary());
    assert!(net.node(3).peers.is_empty());
    net.ok(3, ClusterCommand::Reset { hard: true });
    assert_ne!(net.id(3), id);
    assert_eq!(net.node(3).current_epoch(), 0);
}

#[test]
fn an_orphan_gets_a_replica_from_where_there_are_two() {
    let mut net = Net::cluster(3, 2);
    // The first primary loses both its replicas.
    net.kill(3);
    net.kill(6);
    let orphan = net.id(0);
    net.run_until("adopted", |net| net.nodes().any(|node| node.primary() == Some(orphan)));
}

/// The last replica of a shard takes over, and must then get a replica of its own.
#[test]
fn a_successor_without_replicas_is_an_orphan_too() {
    let mut net = Net::cluster(3, 2);
    net.kill(3);
    net.kill(0);
    let orphan = net.id(6);
    net.run_until("adopted", |net| net.nodes().any(|node| node.primary() == Some(orphan)));
}

/// Allows node 1 to claim slots of node 0. Returns the highest epoch for the claim.
fn let_leave(net: &mut Net, slots: &SlotSet) -> u64 {
    let change = TransitChange::Leave(net.id(1));
    let reply = net.ok(0, ClusterCommand::Transit { slots: slots.clone(), change });
    let Reply::Integer(epoch_max) = reply else { panic!("{reply:?}") };
    epoch_max as u64
}

#[test]
fn slots_that_may_be_claimed_are_not_reassigned_by_hand_until_their_target_is_forgotten() {
    let (mut net, slots) = (Net::cluster(3, 0), SlotSet::from_ranges(&[(0, 9)]));
    let_leave(&mut net, &slots);
    let delete = || ClusterCommand::DelSlots(slots.clone());
    let set = |id| ClusterCommand::SetSlots { slots: slots.clone(), change: SlotChange::Node(id) };
    for command in [delete(), ClusterCommand::FlushSlots, set(net.id(0)), set(net.id(2))] {
        let refused = net.command(0, command, CommandFacts::default()).unwrap_err();
        assert!(refused.contains("transferring"), "{refused}");
    }
    net.ok(0, ClusterCommand::DelSlots(SlotSet::from_ranges(&[(10, 10)])));
    net.ok(0, ClusterCommand::Forget(net.id(1)));
    net.ok(0, delete());
}

#[test]
fn while_slots_may_be_claimed_their_owner_takes_no_epoch_that_could_beat_the_claim() {
    let mut net = Net::cluster(3, 0);
    let slots = SlotSet::from_ranges(&[(0, 9)]);
    let epoch_max = let_leave(&mut net, &slots);
    let facts = CommandFacts::default();
    let refused = net.command(0, ClusterCommand::BumpEpoch, facts).unwrap_err();
    assert!(refused.contains("try again"), "{refused}");
    let from = net.id(0);
    net.ok(1, ClusterCommand::ClaimSlots { slots: slots.clone(), from, epoch_max });
    let new = net.id(1);
    net.run_until("the source knows", |net| net.node(0).owner(Slot(0)) == Some(new));
    assert_eq!(net.node(0).routing().transit.leaving.len(), 0);
    assert_eq!(net.node(0).routing().transit.strays, slots, "its keys are still to be deleted");
    net.ok(0, ClusterCommand::Transit { slots, change: TransitChange::Clean });
    net.ok(0, ClusterCommand::BumpEpoch);
}

/// `redis-cli --cluster reshard` may finish a slot import on a primary during its switchover. A new
/// epoch could beat the successor's, and both would own the shard for a while.
#[test]
fn a_primary_takes_no_epoch_while_it_switches_over() {
    let mut net = Net::cluster(3, 1);
    // In an epoch collision, the node with the smaller id takes a new epoch.
    let at = (0..3).min_by_key(|at| net.id(*at)).unwrap();
    let (other, successor) = ((at + 1) % 3, at + 3);
    let (id, from) = (net.id(at), net.id(other));
    let slots: SlotSet = net.node(at).slots.of(from).iter().take(1).collect();
    let set = |change| ClusterCommand::SetSlots { slots: slots.clone(), change };
    net.ok(at, set(SlotChange::Importing(from)));
    net.ok(successor, ClusterCommand::Failover(FailoverKind::Graceful));
    net.run_until("it has stopped", |net| net.hosts[at].paused);
    // Make the switchover last until its timeout.
    net.cut.extend((0..6).map(|one| (one.min(successor), one.max(successor))));
    let epoch = net.node(at).config_epoch();
    for command in [ClusterCommand::BumpEpoch, set(SlotChange::Node(id))] {
        let refused = net.command(at, command, CommandFacts::default()).unwrap_err();
        assert!(refused.contains("a manual failover is in progress"), "{refused}");
    }
    let collide = |net: &mut Net| {
        let link = net.introduced(other, at);
        let header = Header { config_epoch: epoch, ..net.node(other).header() };
        let packet = Packet { header, body: Body::Pong(Heartbeat::default()) };
        net.feed(at, Event::Packet { link, frame: encode(&packet) });
        net.node(at).config_epoch()
    };
    assert_eq!(collide(&mut net), epoch);
    net.run_until("it goes on", |net| !net.hosts[at].paused);
    assert!(collide(&mut net) > epoch);
    net.ok(at, set(SlotChange::Node(id)));
}

#[test]
fn slots_that_were_kept_beat_the_claim_of_a_node_that_made_it_and_died_before_it_could_speak() {
    let mut net = Net::cluster(3, 0);
    let slots = SlotSet::from_ranges(&[(0, 9)]);
    let (from, epoch_max) = (net.id(0), let_leave(&mut net, &slots));
    // The target's claim reaches its disk but no other node.
    net.cut.extend([(0, 1), (1, 2)]);
    net.ok(1, ClusterCommand::ClaimSlots { slots: slots.clone(), from, epoch_max });
    assert_eq!(net.node(1).owner(Slot(0)), Some(net.id(1)));
    net.ok(0, ClusterCommand::Transit { slots, change: TransitChange::Keep });
    net.cut.clear();
    net.run_until("one owner", |net| net.nodes().all(|node| node.owner(Slot(0)) == Some(from)));
    assert!(net.node(0).config_epoch() > epoch_max);
}

#[test]
fn slots_that_were_going_to_a_node_that_is_gone_do_not_hold_each_other_up() {
    let mut net = Net::cluster(3, 0);
    let some = SlotSet::from_ranges(&[(0, 9)]);
    let others = SlotSet::from_ranges(&[(10, 19)]);
    let_leave(&mut net, &some);
    let_leave(&mut net, &others);
    let keep = |slots: &SlotSet| ClusterCommand::Transit {
        slots: slots.clone(),
        change: TransitChange::Keep,
    };
    let refused = net.command(0, keep(&some), CommandFacts::default()).unwrap_err();
    assert!(refused.contains("try again"), "it may be claiming the others: {refused}");
    let id = net.id(1);
    net.kill(1);
    net.run_until("it has failed", |net| net.node(0).peers[&id].failed());
    net.run(1000 + net.node(0).config().node_timeout_ms);
    net.ok(0, keep(&some));
    net.ok(0, keep(&others));
    assert!(net.node(0).transit.leaving.is_empty());
}

#[test]
fn a_claim_that_comes_later_than_its_owner_allows_is_refused() {
    let mut net = Net::cluster(3, 0);
    let (slots, from) = (SlotSet::from_ranges(&[(0, 9)]), net.id(0));
    let late = ClusterCommand::ClaimSlots { slots, from, epoch_max: 2 };
    let refused = net.command(1, late, CommandFacts::default()).unwrap_err();
    assert!(refused.contains("higher than the source allows"), "{refused}");
    assert_eq!(net.node(1).owner(Slot(0)), Some(from));
}

/// While a node is down, a primary loses slots and later gets a higher epoch than their new owner.
/// If the node hears from that primary first, it must not route these slots to it forever.
#[test]
fn slots_that_an_owner_has_lost_do_not_rise_with_its_epoch() {
    let mut net = Net::cluster(3, 1);
    net.kill(5);
    let (slots, from) = (SlotSet::from_ranges(&[(0, 9)]), net.id(0));
    net.ok(1, ClusterCommand::ClaimSlots { slots, from, epoch_max: 1000 });
    net.run(500);
    net.ok(0, ClusterCommand::BumpEpoch);
    net.run(500);
    net.cut.extend((1..5).map(|other| (other, 5)));
    net.start(5);
    net.run(500);
    net.cut.clear();
    net.run_until("the true owner", |net| net.node(5).owner(Slot(0)) == Some(net.id(1)));
}
