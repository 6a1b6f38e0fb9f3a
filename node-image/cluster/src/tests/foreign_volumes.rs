//! Volumes retained from a deleted cluster.

use holdfast_wire::id::ClusterId;
use holdfast_wire::state::BootState;

use crate::harness::{Net, meet, share};
use crate::{ClusterCommand, CommandFacts};

/// Every cluster of the harness has this id.
const FORMER: ClusterId = ClusterId([7; 20]);
const PRESENT: ClusterId = ClusterId([9; 20]);

/// Restarts all hosts as nodes of another cluster.
fn recreated(mut net: Net) -> Net {
    for at in 0..net.hosts.len() {
        net.kill(at);
        net.hosts[at].config.cluster_id = Some(PRESENT);
    }
    (0..net.hosts.len()).for_each(|at| net.start(at));
    net
}

#[test]
fn a_volume_of_another_cluster_says_and_changes_nothing_until_it_is_adopted() {
    let mut net = Net::cluster(3, 1);
    let (id, slots) = (net.id(0), share(0, 3).ranges());
    net = recreated(net);
    let disks = |net: &Net| net.hosts.iter().map(|host| host.disk.clone()).collect::<Vec<_>>();
    let (before, said) = (disks(&net), net.sent.len());
    net.run(30_000);
    assert_eq!((disks(&net), net.sent.len()), (before, said));
    let state = net.node(0).state();
    assert_eq!((state.cluster_id, state.boot), (FORMER.to_string(), BootState::Loading));
    assert!(state.stays_out);
    assert_eq!((state.node_id, &state.slots, state.peers.len()), (id.to_string(), &slots, 5));

    for refused in [ClusterCommand::Adopt(PRESENT), ClusterCommand::BumpEpoch, meet(1)] {
        let answer = net.command(0, refused, CommandFacts::default());
        assert!(answer.unwrap_err().contains(&FORMER.to_string()));
    }
    (0..6).for_each(|at| drop(net.ok(at, ClusterCommand::Adopt(FORMER))));
    net.run_until("all is as it was", |net| {
        net.nodes().all(|node| node.health.ok && node.peers.len() == 5)
    });
    assert_eq!((net.id(0), net.node(0).state().slots), (id, slots));
    net.ok(0, ClusterCommand::Adopt(FORMER));
    net.command(0, ClusterCommand::Adopt(PRESENT), CommandFacts::default()).unwrap_err();
    net.kill(0);
    net.start(0);
    assert_eq!(net.node(0).foreign_volume(), None, "the next life knows");
}

#[test]
fn nobody_meets_a_node_whose_volume_belongs_to_another_cluster() {
    let mut net = Net::cluster(3, 0);
    net.hosts[2].disk = None;
    net = recreated(net);
    net.ok(2, meet(0));
    net.run(30_000);
    assert!(net.node(2).peers.is_empty() && net.node(2).foreign_volume().is_none());
    assert_eq!(net.node(0).peers.len(), 2);
}

#[test]
fn a_file_that_names_no_cluster_is_taken_for_this_ones() {
    let mut net = Net::cluster(3, 0);
    for host in &mut net.hosts {
        let text = host.disk.take().unwrap();
        host.disk = Some(text.replace(&format!(" clusterId {FORMER}"), ""));
    }
    net = recreated(net);
    net.run_until("ok again", |net| net.nodes().all(|node| node.health.ok));
    assert!(net.hosts.iter().all(|host| {
        host.disk.as_ref().is_some_and(|text| text.contains(&format!(" clusterId {PRESENT}")))
    }));
}

/// The slots of an abandoned node are reassigned, and then its volume returns with the old claim.
#[test]
fn slots_that_were_handed_out_again_with_a_new_epoch_do_not_go_back() {
    let mut net = Net::cluster(3, 0);
    let given_up = net.id(2);
    net.kill(2);
    net.ok(0, ClusterCommand::Forget(given_up));
    net.ok(1, ClusterCommand::Forget(given_up));
    net.ok(0, ClusterCommand::BumpEpoch);
    net.ok(0, ClusterCommand::AddSlots(share(2, 3)));
    net.run(1000);
    net.start(2);
    net.ok(0, meet(2));
    net.run_until("it is back", |net| net.nodes().all(|node| node.peers.len() == 2));
    net.run(5000);
    assert_eq!(net.owner_of(16383), net.id(0));
}
