//! Which nodes of a large cluster receive a shard's records in durable mode.

use holdfast_wire::bus::in_sync::Record;
use holdfast_wire::durability::Mode;
use holdfast_wire::slot::SlotSet;

use crate::harness::Net;
use crate::{ClusterCommand, Event};

/// The record of the first host's shard, as a host knows it.
fn known(net: &Net, at: usize) -> Record {
    let mut records = net.node(at).records().map(|(_, record)| record);
    records.find(|record| record.primary == net.id(0)).unwrap().clone()
}

#[test]
fn other_shards_get_every_change_of_a_record_but_not_its_renewals() {
    let mut net = Net::new(6);
    for host in &mut net.hosts {
        (host.config.durability, host.config.large_shards) = (Mode::Sync, 1);
    }
    net.form(3);
    (0..6).for_each(|at| net.feed(at, Event::Booted { has_data_mark: false, keys: 0 }));
    net.run(5000);
    let before = known(&net, 1);
    assert_eq!(before.witnesses.len(), 3);

    // A regained lease needs a new record.
    let version = known(&net, 0).version;
    net.hosts[0].frozen = true;
    net.run(500);
    net.thaw(0);
    net.run(5000);
    assert!(known(&net, 0).version > version);
    assert_eq!(known(&net, 3), known(&net, 0), "its replica");
    assert_eq!(known(&net, 1), before, "a witness");

    net.ok(0, ClusterCommand::DelSlots(SlotSet::from_ranges(&[(0, 0)])));
    net.run(100);
    assert_ne!(known(&net, 0).slots, before.slots);
    (1..6).for_each(|at| assert_eq!(known(&net, at).slots, known(&net, 0).slots));
}
