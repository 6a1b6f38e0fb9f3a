//! The scenarios in which a terminating primary waits for a replica.

use serde_json::json;

use super::scenarios::{Scenario, two_shards};

pub(super) const SCENARIOS: &[Scenario] = &[
    Scenario {
        name: "delete a replica and then its primary, without volumes",
        before: || json!({"shards": 3}),
        then: &[(0, |world| {
            world.termination.is_graceful = true;
            world.kill("cache-0-1", true);
            for pod in ["cache-0-1", "cache-0-0"] {
                world.pods.get_mut(pod).unwrap().deleting = true;
            }
        })],
    },
    Scenario {
        name: "delete a StatefulSet, without volumes",
        before: || json!({"shards": 3}),
        then: &[(0, |world| world.delete_set_with_pods("cache-0"))],
    },
    Scenario {
        name: "hibernate primaries that wait for a replica, and wake",
        before: two_shards,
        then: &[
            (0, |world| world.termination.is_graceful = true),
            (0, |world| world.spec["hibernate"] = json!(true)),
            (24, |world| world.spec["hibernate"] = json!(false)),
        ],
    },
];
