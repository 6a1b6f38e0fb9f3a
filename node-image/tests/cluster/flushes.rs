//! FLUSHALL during a slot migration empties the node that received it, and no key reappears.

use crate::atomic_migration::{
    EXTRA, MOVING, args_of, job, keys_below, pour, start_migration, wait_job,
};
use crate::nodes::{Cluster, until};

/// Keys in slots of the last node.
const OWN: usize = 50;

/// 100 keys of the first node are on their way to the last one, and all of them have arrived.
fn nearly_moved() -> (Cluster, Vec<String>) {
    let cluster = Cluster::create(3, 0, EXTRA);
    let moving = keys_below(MOVING, 100);
    let set = |key: &String| args_of(&format!("SET {key} 1"));
    pour(cluster.nodes[0].port, &moving.iter().map(set).collect::<Vec<_>>());
    let own = (0..OWN).map(|n| format!("{{key:3}}:{n}"));
    pour(cluster.nodes[2].port, &own.map(|key| set(&key)).collect::<Vec<_>>());
    cluster.nodes[0].ask("DEBUG MIGRATION-HOLD 1");
    start_migration(&cluster, 0, 2);
    until("all keys have come", || (job(&cluster, 0).1 == 100).then_some(()));
    (cluster, moving)
}

fn finish(cluster: &Cluster) -> Vec<String> {
    cluster.nodes[0].ask("DEBUG MIGRATION-HOLD 0");
    wait_job(cluster, 0);
    cluster.nodes.iter().map(|node| node.ask("DBSIZE")).collect()
}

#[test]
fn a_flush_in_a_transaction_about_a_moving_slot_spares_the_node_that_it_moves_to() {
    let (cluster, moving) = nearly_moved();
    let set = format!("SET {} 2", moving[0]);
    let transaction = ["MULTI", &set, "FLUSHALL", "EXEC"].map(args_of);
    pour(cluster.nodes[0].port, &transaction);
    assert_eq!(finish(&cluster), ["0", "0", &OWN.to_string()]);
}

#[test]
fn what_was_on_its_way_to_a_node_that_is_flushed_comes_again() {
    let (cluster, moving) = nearly_moved();
    assert_eq!(cluster.nodes[2].ask("FLUSHALL"), "OK");
    assert_eq!(finish(&cluster), ["0", "0", &moving.len().to_string()]);
}
