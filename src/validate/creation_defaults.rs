//! Fills a spec from the defaults of its cluster's creation, before anything else reads it.

use super::{AUTO_PERCENT, Defaults};
use crate::api::quantity::{self, Amount, text_of};
use crate::api::{CreationDefaults, RedisCluster, RedisClusterSpec};

/// The request beside the default limit. Without one, Kubernetes would reserve the whole limit.
const REQUEST_BYTES: u64 = 128 << 20;

/// The recorded defaults, or the operator's until the cluster has its ID.
pub(super) fn of<'a>(object: &'a RedisCluster, defaults: &'a Defaults) -> &'a CreationDefaults {
    let status = object.status.as_ref().filter(|status| !status.cluster_id.is_empty());
    status.map_or(&defaults.for_new_clusters, |status| &status.defaults)
}

/// The object as if its manifest had these values.
pub(super) fn filled(object: &RedisCluster, defaults: &CreationDefaults) -> RedisCluster {
    let mut object = object.clone();
    let spec = &mut object.spec;
    let mode = defaults.persistence_mode.filter(|_| spec.storage.is_some());
    spec.persistence.mode.get_or_insert(mode.unwrap_or_default());
    if let Some(bytes) = defaults.memory_limit.as_deref().and_then(quantity::bytes) {
        limit_memory(spec, bytes);
    }
    object
}

/// The default must not contradict a request, or cap a `maxMemory`, so it rises with them.
fn limit_memory(spec: &mut RedisClusterSpec, default_bytes: u64) {
    let resources = &mut spec.resources;
    if resources.limits.contains_key("memory") {
        return;
    }
    let request = resources.requests.get("memory").and_then(|it| quantity::bytes(&text_of(it)));
    let max_memory = spec.max_memory.as_ref().and_then(|it| quantity::size(&text_of(it)));
    let needed =
        max_memory.map(|bytes| (bytes.saturating_mul(100) / AUTO_PERCENT).div_ceil(1 << 20) << 20);
    let limit = default_bytes.max(request.max(needed).unwrap_or(0));
    let amount = |bytes| Amount::Text(quantity::of_bytes(bytes));
    resources.limits.insert("memory".to_owned(), amount(limit));
    resources.requests.entry("memory".to_owned()).or_insert(amount(REQUEST_BYTES.min(limit)));
}
