//! Happenings for a cluster with a search index. The model refuses an early switchover.

use serde_json::json;

use super::scenarios::Happening;
use crate::model::World;

pub(super) const STORY: &[Happening] = &[
    (0, World::create_index),
    (0, |world| world.spec["image"] = json!({"tag": "2"})),
    (70, World::create_index),
    (70, |world| _ = world.annotations.insert("holdfast.dev/failover".into(), "cache-0-0".into())),
];
