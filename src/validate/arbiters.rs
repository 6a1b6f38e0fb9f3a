//! The resources of the arbiters.

use std::collections::BTreeMap;

use holdfast_wire::voters::LARGE_SHARDS;

use super::{Faults, resources};
use crate::api::RedisCluster;

/// What decides the arbiters' requests and limits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ArbiterSizing {
    /// The cluster has or will have so many shards that arbiters monitor them.
    pub is_large: bool,
    /// The requests and limits, if the spec sets them.
    pub resources: Option<[BTreeMap<String, String>; 2]>,
}

impl ArbiterSizing {
    pub(super) fn of(object: &RedisCluster, faults: &mut Faults) -> Self {
        let current = object.status.as_ref().map_or(0, |status| status.shards);
        let set = object.spec.arbiters.resources.as_ref();
        Self {
            is_large: current.max(object.spec.shards.into()) >= LARGE_SHARDS.into(),
            resources: set.map(|set| resources("spec.arbiters.resources", set, faults)),
        }
    }
}
