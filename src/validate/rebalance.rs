//! Checks `spec.rebalance`.

use super::backup::stage;
use super::{Faults, StandbySettings, annotation, sizes};
use crate::api::{ANNOTATION_REBALANCE, BootstrapStage, RebalancePolicy, RedisCluster};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct RebalanceSettings {
    /// When slots are rebalanced among the desired shards.
    pub policy: RebalancePolicy,
    /// How far a shard may be from an even share, in percent of it.
    pub tolerance_percent: u8,
    /// A user has requested a rebalance.
    pub is_requested: bool,
    /// The maximum number of concurrent migrations.
    pub max_concurrent: usize,
    /// The bytes per second that a node may send in migrations. `None` for no limit.
    pub bytes_per_second: Option<u64>,
}

pub(super) fn check(object: &RedisCluster, faults: &mut Faults) -> RebalanceSettings {
    let spec = &object.spec;
    RebalanceSettings {
        policy: policy(object),
        tolerance_percent: spec.rebalance.tolerance_percent,
        is_requested: !annotation(object, ANNOTATION_REBALANCE).is_empty(),
        max_concurrent: usize::from(spec.rebalance.max_concurrent.max(1)),
        bytes_per_second: sizes::migration_rate(spec, faults),
    }
}

/// A slot migration restarts a load, so the loaded data must not cause one.
fn policy(object: &RedisCluster) -> RebalancePolicy {
    let is_loading = stage(object) != BootstrapStage::Completed
        || StandbySettings::of(object).lacks_first_copy();
    match object.spec.rebalance.policy {
        RebalancePolicy::Memory if is_loading => RebalancePolicy::default(),
        policy => policy,
    }
}
