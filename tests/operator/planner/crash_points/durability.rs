//! Happenings for the scenarios of durable mode.

use serde_json::{Value, json};

use super::scenarios::Happening;
use crate::durability::{accept_loss, lose_last_copy};
use crate::model::World;

pub(super) fn spec() -> Value {
    json!({"shards": 1, "storage": {"size": "1Gi"}, "durability": {"mode": "Sync"}})
}

pub(super) const ON_AND_OFF: &[Happening] = &[
    (0, |world| world.spec["durability"] = json!({"mode": "Sync"})),
    (0, |world| world.spec["replicasPerShard"] = json!(2)),
    (40, |world| assert_eq!(world.written_min_copies(), Some(2))),
    (40, |world| world.spec["durability"] = json!({})),
];

pub(super) const MEMORY_AND_DISK: &[Happening] = &[
    (0, |world| world.spec["durability"] = json!({"mode": "Replicated"})),
    (20, |world| assert!(world.says_replicated())),
    (20, |world| world.spec["durability"] = json!({"mode": "Sync"})),
];

pub(super) const RECOVERY: &[Happening] = &[
    (0, crate::replicated::kill_most_voters),
    (20, |world| assert_ne!(world.in_sync.accepted_losses, 0)),
    (20, |world| world.pods.values_mut().for_each(|pod| pod.broken = false)),
];

pub(super) const LOSS: &[Happening] = &[
    (0, lose_last_copy),
    (8, accept_loss),
    (18, |world| assert_eq!(world.in_sync.accepted_losses, 1)),
];

pub(super) const LOSS_BEFORE_FIRST_SET: &[Happening] = &[
    (0, |world| world.delete_claim("cache-0-0")),
    (0, World::forget_sets),
    (8, accept_loss),
    (18, |world| assert_eq!(world.in_sync.accepted_losses, 1)),
];
