//! A roster in place of the nodes' lists of peers changes no plan and no status.

use holdfast::facts::{NodeView, Observed, Roster};
use holdfast::plan::plan;
use holdfast::report::{Outcome, report};
use holdfast_wire::roster::digest_of_view;

use crate::model::World;

/// Compares both forms of an observation. False if the nodes disagree.
pub(crate) fn check(world: &World, full: &Observed) -> bool {
    let states = full.pods.iter().filter_map(|pod| pod.view.state());
    let views: Vec<_> = states.map(|state| (state, digest_of_view(state))).collect();
    let cluster_id = full.carried.cluster_id.as_deref().unwrap_or_default();
    let Some(roster) = Roster::agreed(cluster_id, &views) else { return false };
    let mut brief = Observed { roster, ..full.clone() };
    for pod in &mut brief.pods {
        if let NodeView::Answered { state, .. } = &mut pod.view {
            state.peers.clear();
        }
    }
    let (object, cluster) = (world.object(), world.cluster());
    let decide = |observed| {
        let plan = plan(&cluster, observed);
        (report(&object, &cluster, observed, &plan, &Outcome::default()).status, plan)
    };
    assert_eq!(decide(&brief), decide(full));
    true
}

#[test]
fn new_nodes_disagree_until_they_have_formed_a_cluster() {
    let (mut world, mut history) = (World::new(serde_json::json!({"shards": 3})), Vec::new());
    for _ in 0..60 {
        let observed = world.observe();
        history.push(check(&world, &observed));
        plan(&world.cluster(), &observed).steps.iter().for_each(|it| drop(world.carry_out(it)));
        world.tick();
    }
    assert!(history[1..].contains(&false) && history[59], "{history:?}");
}
