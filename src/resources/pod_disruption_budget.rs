//! One PodDisruptionBudget per shard, which allows one eviction at a time.

use serde_json::json;

use super::{Kind, Object, common_labels, metadata, selector_labels, shard_name, with_shard};
use crate::validate::ValidatedCluster;

/// Allows one eviction if the shard has replicas, else none, because that would take it down. The
/// spec's replica count is not enough: a shard being removed keeps its current number of `pods`.
pub(super) fn of_shard(cluster: &ValidatedCluster, shard: u16, pods: u16) -> Object {
    let name = shard_name(&cluster.name, shard);
    let max_unavailable = u16::from(cluster.replicas_per_shard > 0 && pods > 1);
    let manifest = json!({
        "metadata": metadata(cluster, &name, &with_shard(common_labels(cluster), shard)),
        "spec": {
            "maxUnavailable": max_unavailable,
            "selector": {"matchLabels": with_shard(selector_labels(cluster), shard)},
        },
    });
    Object::new(Kind::PodDisruptionBudget, name, manifest)
}
