//! The scenarios of demotions and promotions. Each ends with a primary, whose status is at rest.

use serde_json::{Value, json};

use super::scenarios::Scenario;
use crate::model::World;
use crate::standby::{assert_role, demote_source, following, promote_by_force, set_token, status};

fn primary() -> Value {
    let (storage, persistence) = (json!({"size": "1Gi"}), json!({"mode": "aof"}));
    json!({"shards": 2, "storage": storage, "persistence": persistence})
}

fn demote(world: &mut World) {
    world.spec["standby"] = following();
}

fn assert_promoted(world: &World, is_forced: bool) {
    assert_role(world, "Primary False Promoted");
    assert_eq!(status(world).promotion.unwrap().forced, is_forced);
    assert_eq!(world.open_pods().len(), world.pods.len());
}

pub(super) const SCENARIOS: &[Scenario] = &[
    Scenario {
        name: "standby: create, refuse bad tokens, and promote",
        before: || Value::Null,
        then: &[
            (0, |world| world.spec = json!({"shards": 2, "standby": following()})),
            (30, |world| assert_role(world, "Standby True Following")),
            (30, |world| set_token(world, "other.1")),
            (35, |world| assert_role(world, "Standby False InvalidToken")),
            (35, |world| world.standby.behind = Some("cache-1-0")),
            (35, |world| _ = demote_source(world)),
            (40, |world| assert_role(world, "Standby False AwaitingToken")),
            (40, |world| world.standby.behind = None),
            (50, |world| assert_promoted(world, false)),
        ],
    },
    Scenario {
        name: "standby: demote with a silent pod, follow, and promote",
        before: primary,
        then: &[
            (0, World::slow_down_kubelets),
            (0, |world| world.pods.get_mut("cache-0-1").unwrap().silenced = true),
            (0, demote),
            (10, |world| assert_role(world, "Demoting False Demoting")),
            (10, |world| world.pods.get_mut("cache-0-1").unwrap().silenced = false),
            (26, |world| assert_role(world, "Standby True Following")),
            (26, |world| assert!(world.is_sealed() && status(world).demotion_token.is_some())),
            (26, World::slow_down_kubelets),
            (26, |world| _ = demote_source(world)),
            (40, |world| assert_promoted(world, false)),
        ],
    },
    Scenario {
        name: "standby: undo a demotion, demote at once, and promote by force",
        before: primary,
        then: &[
            (0, demote),
            (0, |world| world.standby.is_agent_down = true),
            (2, promote_by_force),
            (3, demote),
            (16, |world| assert_role(world, "Standby False AgentUnavailable")),
            (16, promote_by_force),
            (16, |world| world.spec["standby"]["forcePromotionTerm"] = json!(status(world).term)),
            (26, |world| assert_promoted(world, true)),
        ],
    },
];
