//! The scenario of a fleet update.

use holdfast::api::{FleetUpdateState, RedisCluster};
use holdfast::report::Fleet;
use holdfast::validate::FleetSettings;
use serde_json::json;

use super::scenarios::Scenario;
use crate::model::World;

const TAG: &str = "fleet";

pub(super) const SCENARIOS: &[Scenario] = &[Scenario {
    name: "a fleet update reaches nodes, arbiters, gateway and agent",
    before: || {
        let backup = json!({"destination": {"url": "s3://backups"}});
        json!({"shards": 1, "arbiters": {"enabled": true}, "gateway": {}, "backup": backup})
    },
    then: &[(0, |world| world.operators_tag = TAG.into()), (90, |world| assert!(is_done(world)))],
}];

/// As a new leader has it.
pub(super) fn fleet(world: &World, object: &RedisCluster) -> Fleet {
    let mut fleet = Fleet::new(FleetSettings {
        fleet_updates: world.operators_tag == TAG,
        fleet_accept_changes: vec![format!("1:{TAG}")],
        fleet_min_ready_seconds: 0,
        ..FleetSettings::default()
    });
    fleet.list([object]);
    fleet
}

/// Whether the status says so. Panics if that is too early.
pub(super) fn is_done(world: &World) -> bool {
    let update = world.agent.status.fleet_update.as_ref();
    let is_done = update.is_some_and(|update| update.state == FleetUpdateState::Updated);
    if is_done {
        let observed = world.clone().observe();
        let all = format!("{:?}", (&world.objects, &world.pods, &world.gateway.pods));
        assert!(all.contains("holdfast/node:fleet") && !all.contains("holdfast/node:1"));
        let is_new = |it: &&holdfast::facts::PodFact| {
            it.ready && format!("{:?}", world.objects).contains(&it.revision)
        };
        assert_eq!(observed.arbiters.iter().filter(is_new).count(), 3);
        assert!(!observed.backups.agent.unwrap().is_outdated);
    }
    is_done
}
