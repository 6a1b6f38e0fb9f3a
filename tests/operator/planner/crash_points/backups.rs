//! A restore with a restarting agent, and then scheduled backups that expire.

use holdfast::api::{BackupPhase, RedisBackup};
use serde_json::json;

use super::scenarios::Happening;
use crate::model::World;

pub(super) const STORY: &[Happening] = &[
    (0, |world| {
        let store = json!({"url": "s3://bucket"});
        world.spec = json!({
            "shards": 1,
            "replicasPerShard": 0,
            "bootstrap": {"recovery": {"source": store}},
            "backup": {"destination": store, "schedule": "@yearly"},
        });
    }),
    (8, |world| world.agent.process = None),
    (11, |world| world.agent.process = None),
    (35, |world| {
        assert_one_backup(world);
        world.spec["backup"]["retention"] = json!("1d");
        world.agent.store.clear();
        world.now_ms += 366 * 24 * 3_600_000;
    }),
    (55, |world| assert_one_backup(world)),
];

fn assert_one_backup(world: &World) {
    let phases: Vec<_> = world.agent.objects.values().map(RedisBackup::phase).collect();
    assert_eq!((phases, world.agent.store.len()), (vec![BackupPhase::Completed], 1));
    assert_eq!(world.agent.status.phase, "Ready");
}
