//! What an operator without history accepts as a proof of death.

use holdfast::facts::NodeView;
use holdfast::plan::{Step, plan};
use serde_json::json;

use crate::durability::created;
use crate::model::World;

const PRIMARY: &str = "cache-0-0";

/// Whether a new operator promotes the replica after each way in which the pod can fail.
fn takeovers(world: &World) -> [bool; 3] {
    let failures: [fn(&mut World); 3] = [
        |world| world.lose_identity(PRIMARY),
        |world| world.kill(PRIMARY, true),
        |world| world.lose_kube_node("machine-0"),
    ];
    failures.map(|fail| {
        let mut world = world.clone();
        fail(&mut world);
        world.tick();
        world.restart_operator();
        let mut observed = world.observe();
        // The replica is cut off from its primary, and knows it at the pod's address.
        let NodeView::Answered { state, .. } = &mut observed.pods[1].view else { panic!() };
        state.link_up = false;
        for peer in &mut state.peers {
            (peer.connected, peer.address) = (false, world.pods[PRIMARY].ip.clone());
        }
        let steps = plan(&world.cluster(), &observed).steps;
        steps.iter().any(|step| matches!(step, Step::Failover { .. }))
    })
}

#[test]
fn the_end_of_a_replacement_at_the_same_address_proves_nothing_about_its_predecessor() {
    let mut world = created(json!({"shards": 1, "storage": {"size": "1Gi"}}));
    assert_eq!(takeovers(&world), [true; 3]);
    world.force_delete(PRIMARY);
    // Its kubelet is cut off, so the process goes on.
    world.lingering.clear();
    world.volumes.remove("data-cache-0-0");
    world.tick();
    assert_eq!(takeovers(&world), [false; 3]);
}
