//! The scenarios of restores, backups and their agent.

use holdfast::api::{BackupPhase, RedisBackup};
use serde_json::{Value, json};

use super::scenarios::Happening;
use crate::model::World;

/// A restore with a restarting agent, and then scheduled backups that expire.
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

pub(super) fn archiving() -> Value {
    let backup = json!({"destination": {"url": "s3://bucket"}, "continuous": true});
    let (storage, persistence) = (json!({"size": "1Gi"}), json!({"mode": "aof"}));
    json!({"shards": 1, "storage": storage, "persistence": persistence, "backup": backup})
}

pub(super) const REQUESTS: &[Happening] = &[
    (0, |world| world.annotate_backup("a", "keep", Some("true"))),
    (0, |world| world.annotate_backup("b", "delete-backup", Some("true"))),
    (3, |world| world.agent.is_stranded = true),
    (20, |world| {
        assert_one_backup(world);
        assert!(world.agent.store["a."].is_kept);
        world.annotate_backup("a", "delete-backup", Some("true"));
    }),
    (26, |world| {
        assert_one_backup(world);
        world.annotate_backup("a", "keep", Some("false"));
    }),
    (40, |world| assert!(world.agent.store.is_empty() && world.agent.objects.is_empty())),
];

pub(super) const RETRY: &[Happening] = &[
    (0, |world| world.agent.is_store_down = true),
    (0, |world| world.spec["backup"]["schedule"] = json!("@yearly")),
    (12, |world| world.agent.is_store_down = false),
    (12, |world| world.now_ms += 30_000),
    (24, |world| assert_eq!((world.agent.objects.len(), world.agent.store.len()), (2, 1))),
];

pub(super) const HIBERNATION: &[Happening] = &[
    (0, |world| world.spec["hibernate"] = json!(true)),
    // The agent outlives the nodes by 12 reconciles, which each of three operators counts again.
    (14 + 3 * 12, |world| {
        assert!(world.agent.status.phase == "Hibernated" && world.agent.process.is_none());
        world.spec["hibernate"] = json!(false);
    }),
];

fn assert_one_backup(world: &World) {
    let phases: Vec<_> = world.agent.objects.values().map(RedisBackup::phase).collect();
    assert_eq!((phases, world.agent.store.len()), (vec![BackupPhase::Completed], 1));
    assert_eq!(world.agent.status.phase, "Ready");
}
