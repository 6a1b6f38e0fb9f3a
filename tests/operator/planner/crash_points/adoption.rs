//! The scenarios in which a cluster adopts the volumes of an earlier one.

use serde_json::json;

use super::scenarios::{Scenario, set_spec, three_shards, two_shards};
use crate::model::World;

/// A cluster with a new shard is deleted as soon as that shard has its volumes.
fn add_blank_volumes(world: &mut World) {
    world.recreate();
    set_spec(world, "shards", json!(3));
    while world.node_in("cache-2-0").is_none() {
        crate::tls::step(world);
    }
    world.recreate();
}

pub(super) const SCENARIOS: &[Scenario] = &[
    Scenario {
        name: "made anew over its volumes",
        before: three_shards,
        then: &[(0, World::recreate)],
    },
    Scenario {
        name: "made anew with a shard less, and again meanwhile",
        before: three_shards,
        then: &[
            (0, World::recreate),
            (0, |world| set_spec(world, "shards", json!(2))),
            (5, World::recreate),
        ],
    },
    Scenario {
        name: "made anew over its volumes and blank ones",
        before: two_shards,
        then: &[(0, add_blank_volumes)],
    },
];
