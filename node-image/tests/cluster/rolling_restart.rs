//! A rolling restart of every node needs no full sync.

use holdfast_wire::state::NodeRole;

use crate::client::{PLAIN, assert_kept, write_lists};
use crate::nodes::{Cluster, until};

/// A field of INFO.
fn info(cluster: &Cluster, at: usize, field: &str) -> String {
    let text = cluster.nodes[at].ask("INFO everything");
    let prefix = format!("{field}:");
    text.lines().find_map(|line| line.strip_prefix(&prefix)).unwrap_or("").trim().to_owned()
}

#[test]
fn a_rolling_restart_costs_no_full_synchronisation_and_no_acknowledged_write() {
    let mut cluster = Cluster::create(3, 1, &["--appendonly", "yes"]);
    let writer = write_lists(PLAIN, &cluster.ports(), 1000);
    let count = cluster.nodes.len();
    for at in 0..count {
        // A node that has never had a write comes back with a full sync.
        until("it has a key", || (cluster.nodes[at].ask("DBSIZE") != "0").then_some(()));
        until("the file is whole", || {
            (info(&cluster, at, "aof_rewrite_in_progress") == "0").then_some(())
        });
    }
    // Replicas first, as the operator does it; then what were the primaries.
    let mut order: Vec<usize> = (0..count).collect();
    order.sort_by_key(|at| cluster.nodes[*at].state().role != NodeRole::Replica);
    for at in order {
        for node in &cluster.nodes {
            assert_eq!(node.ask("CONFIG RESETSTAT"), "OK");
        }
        let (code, _) = cluster.nodes[at].terminate();
        assert_eq!(code, Some(0), "{}", cluster.nodes[at].log());
        cluster.nodes[at].restart();
        cluster.wait_ok();
        for other in 0..count {
            let full = info(&cluster, other, "sync_full");
            let log = cluster.nodes[at].log();
            assert_eq!(full, "0", "node {other} after the restart of {at}: {log}");
        }
    }
    assert!(assert_kept(&cluster.ports(), &writer.stop()) > 100);
}
