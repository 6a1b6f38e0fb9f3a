//! Failover of a primary that died while it was transferring slots.

use std::collections::BTreeMap;

use holdfast_wire::slot::{Slot, SlotSet};

use crate::harness::Net;
use crate::{ClusterCommand, CommandFacts, Event, Reply, Token, TransitChange};

/// The source, the target, the source's replica, and the target's.
const SOURCE: usize = 0;
const TARGET: usize = 1;
const SUCCESSOR: usize = 5;
const TARGETS_SUCCESSOR: usize = 6;

fn moving() -> SlotSet {
    SlotSet::from_ranges(&[(0, 9)])
}

/// Five shards with a replica each. The source allows the target to claim some slots, and its
/// replica knows that if `is_reported`. Returns the highest epoch for the claim.
fn let_leave(is_reported: bool) -> (Net, u64) {
    let mut net = Net::cluster(5, 1);
    let change = TransitChange::Leave(net.id(TARGET));
    let reply = net.ok(SOURCE, ClusterCommand::Transit { slots: moving(), change });
    let Reply::Integer(epoch_max) = reply else { panic!("{reply:?}") };
    if is_reported {
        let promised = net.node(SOURCE).routing().transit.leaving.clone();
        net.ok(SUCCESSOR, ClusterCommand::HearPrimary { promised, is_taking: false });
    }
    (net, epoch_max as u64)
}

/// Starts the target's claim without waiting for the reply.
fn begin_claim(net: &mut Net, epoch_max: u64) {
    let command = ClusterCommand::ClaimSlots { slots: moving(), from: net.id(SOURCE), epoch_max };
    let facts = CommandFacts::default();
    net.feed(TARGET, Event::Command { token: Token(9), command, facts });
}

/// Isolates a host from all others.
fn cut_off(net: &mut Net, at: usize) {
    let others = (0..net.hosts.len()).filter(|other| *other != at);
    net.cut.extend(others.map(|other| (at.min(other), at.max(other))));
}

/// Runs for `ms`, and checks that two nodes never serve the migrated slot at once.
fn run_with_one_owner(net: &mut Net, ms: u64) {
    for _ in 0..ms {
        net.run(1);
        let serves = |at: &usize| {
            let node = net.hosts[*at].node.as_ref();
            let owner = node.and_then(|node| node.routing().owner(Slot(0)).map(|one| one.id));
            owner.is_some() && owner == node.map(|node| node.id())
        };
        let owners: Vec<usize> = (0..net.hosts.len()).filter(serves).collect();
        assert!(owners.len() <= 1, "{owners:?} serve the slot");
    }
}

#[test]
fn a_source_that_dies_while_the_claim_waits_for_the_disk_leaves_the_slots_to_the_target() {
    for disk_ms in [1, 50, 400, 800, 1600, 3000] {
        let (mut net, epoch_max) = let_leave(true);
        net.hosts[TARGET].disk_ms = disk_ms;
        begin_claim(&mut net, epoch_max);
        net.kill(SOURCE);
        run_with_one_owner(&mut net, disk_ms + 4000);
        assert_eq!(net.owner_of(0), net.id(TARGET), "with a disk of {disk_ms} ms");
        assert_eq!(net.owner_of(10), net.id(SUCCESSOR), "the others are the successor's");
    }
}

#[test]
fn a_successor_takes_all_slots_as_soon_as_it_knows_that_none_was_claimed() {
    let (mut net, _) = let_leave(true);
    net.kill(SOURCE);
    net.run_until("it asks", |net| net.node(SUCCESSOR).routing().transit.wants_outcome);
    run_with_one_owner(&mut net, 3000);
    assert!(!net.node(SUCCESSOR).is_primary(), "it knows nothing yet");
    net.ok(SUCCESSOR, ClusterCommand::Transit { slots: moving(), change: TransitChange::Stay });
    let took_ms = net.run_until("it leads", |net| net.node(SUCCESSOR).is_primary());
    assert!(took_ms < 500, "{took_ms} ms");
    run_with_one_owner(&mut net, 1000);
    assert_eq!((net.owner_of(0), net.owner_of(10)), (net.id(SUCCESSOR), net.id(SUCCESSOR)));
    assert!(net.node(SUCCESSOR).transit.promised.is_empty());
}

#[test]
fn a_claim_on_the_disk_of_a_dead_target_is_worth_nothing_once_the_successor_is_primary() {
    let (mut net, epoch_max) = let_leave(true);
    let (promised, is_taking) = (BTreeMap::new(), true);
    net.ok(TARGETS_SUCCESSOR, ClusterCommand::HearPrimary { promised, is_taking });
    // The claim reaches the target's disk but no other node.
    cut_off(&mut net, TARGET);
    begin_claim(&mut net, epoch_max);
    net.run(20);
    assert_eq!(net.node(TARGET).owner(Slot(0)), Some(net.id(TARGET)));
    net.kill(TARGET);
    net.kill(SOURCE);
    net.cut.clear();
    net.run_until("both have successors", |net| {
        net.node(SUCCESSOR).is_primary() && net.node(TARGETS_SUCCESSOR).is_primary()
    });
    assert!(net.node(SUCCESSOR).config_epoch() > epoch_max);
    net.start(TARGET);
    net.run(3000);
    assert_eq!(net.owner_of(0), net.id(SUCCESSOR));
    assert_eq!(
        net.owner_of(4000),
        net.id(TARGETS_SUCCESSOR),
        "the target's own are its successor's"
    );
}

#[test]
fn a_claim_that_nobody_has_heard_yields_to_a_successor_that_knew_nothing_of_it() {
    let (mut net, epoch_max) = let_leave(false);
    net.hosts[TARGET].disk_ms = 5000;
    // Its heartbeats would reveal the new epoch.
    cut_off(&mut net, TARGET);
    begin_claim(&mut net, epoch_max);
    net.kill(SOURCE);
    net.run_until("a successor leads", |net| net.node(SUCCESSOR).is_primary());
    assert_eq!(net.node(SUCCESSOR).config_epoch(), net.node(TARGET).config_epoch());
    net.cut.clear();
    run_with_one_owner(&mut net, 9000);
    assert_eq!(net.owner_of(0), net.id(SUCCESSOR));
}

#[test]
fn slots_of_a_primary_that_has_failed_are_not_claimed_on_its_request() {
    let (mut net, epoch_max) = let_leave(true);
    let from = net.id(SOURCE);
    net.kill(SOURCE);
    net.run_until("it has failed", |net| net.node(TARGET).peers[&from].failed());
    let claim = ClusterCommand::ClaimSlots { slots: moving(), from, epoch_max };
    let refused = net.command(TARGET, claim, CommandFacts::default()).unwrap_err();
    assert!(refused.contains("has failed"), "{refused}");
}

/// A primary takes a new epoch and dies before its replica learns of it. The voters know the epoch
/// and deny their votes. Unless they send it to the replica, it runs for election forever.
#[test]
fn a_replica_that_missed_the_last_epoch_of_its_dead_primary_hears_of_it_from_the_voters() {
    let mut net = Net::cluster(3, 1);
    let old = net.id(0);
    net.cut.insert((0, 3));
    net.ok(0, ClusterCommand::BumpEpoch);
    let epoch = net.node(0).config_epoch();
    net.run_until("the voters know", |net| {
        [1, 2].iter().all(|at| net.node(*at).config_epoch_of(old) == epoch)
    });
    assert!(net.node(3).config_epoch_of(old) < epoch);
    net.cut.clear();
    net.kill(0);
    let took_ms = net.run_until("it leads", |net| net.node(3).is_primary());
    assert!(took_ms < 500, "{took_ms} ms");
    net.run(100);
    assert_eq!(net.owner_of(0), net.id(3));
}

/// The target's command thread may be busy with a script while a dead source's shard waits for the
/// outcome. The bus thread answers instead, and its answer binds the command thread.
#[test]
fn a_target_that_says_that_it_has_not_taken_slots_does_not_take_them_afterwards() {
    let (mut net, epoch_max) = let_leave(true);
    let (owner, target) = (net.id(SOURCE), net.id(TARGET));
    let ask = || ClusterCommand::AskOutcome { target, owner, slots: moving() };
    let claim = || ClusterCommand::ClaimSlots { slots: moving(), from: owner, epoch_max };
    net.kill(SOURCE);
    net.ok(SUCCESSOR, ask());
    let refused = net.command(TARGET, claim(), CommandFacts::default()).unwrap_err();
    assert!(refused.contains("claim was cancelled"), "{refused}");
    // A new import of the slots starts.
    net.run_until("it has failed", |net| net.node(TARGET).peers[&owner].failed());
    net.start(SOURCE);
    net.run_until("it is back", |net| !net.node(TARGET).peers[&owner].failed());
    net.ok(TARGET, ClusterCommand::Transit { slots: moving(), change: TransitChange::Stray });
    net.ok(TARGET, claim());
    assert!(
        net.command(SUCCESSOR, ask(), CommandFacts::default()).unwrap_err().contains("claimed")
    );
    net.kill(TARGET);
    assert!(net.command(SUCCESSOR, ask(), CommandFacts::default()).is_err());
    net.run(2);
    assert!(net.command(SUCCESSOR, ask(), CommandFacts::default()).is_err());
}

/// The target dies when only the source has seen its claim and deleted its keys. Unless the claim
/// is relayed, the target's replica takes over without these slots and deletes their keys too,
/// because it considers the source their owner.
#[test]
fn what_only_the_source_has_heard_of_a_claim_everybody_knows_before_the_target_is_replaced() {
    let (mut net, epoch_max) = let_leave(true);
    let others = (2..net.hosts.len()).map(|other| (TARGET, other));
    net.cut.extend(others);
    begin_claim(&mut net, epoch_max);
    let target = net.id(TARGET);
    net.run_until("the source deletes", |net| !net.hosts[SOURCE].dropped.is_empty());
    net.run(1);
    assert!(net.nodes().all(|node| node.owner(Slot(0)) == Some(target)));
    net.cut.clear();
    net.kill(TARGET);
    run_with_one_owner(&mut net, 1000);
    assert_eq!(net.owner_of(0), net.id(TARGETS_SUCCESSOR));
}
