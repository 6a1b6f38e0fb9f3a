//! Finds out whether a namespace has a default memory limit, which goes before the operator's.

use std::time::Duration;

use k8s_openapi::api::core::v1::LimitRange;
use kube::Api;
use kube::api::ListParams;

use super::ObserveError;
use super::kube::within;
use crate::api::RedisCluster;
use crate::runtime::OperatorContext;
use crate::runtime::cache::ClusterKey;

const DEADLINE: Duration = Duration::from_secs(5);

/// Asks only for a new cluster that would get the operator's default. False also where the operator
/// may not list LimitRanges, or the API has none.
pub(super) async fn limits_memory(
    ctx: &OperatorContext,
    key: &ClusterKey,
    object: &RedisCluster,
) -> Result<bool, ObserveError> {
    if object.status.iter().any(|status| !status.cluster_id.is_empty())
        || ctx.defaults.for_new_clusters.memory_limit.is_none()
        || object.spec.resources.limits.contains_key("memory")
    {
        return Ok(false);
    }
    let api: Api<LimitRange> = Api::namespaced(ctx.client.clone(), &key.namespace);
    let list = async {
        match api.list(&ListParams::default()).await {
            Err(kube::Error::Api(status)) if matches!(status.code, 403 | 404) => Ok(Vec::new()),
            listed => listed.map(|list| list.items),
        }
    };
    let ranges = within(DEADLINE, "the LimitRanges", list).await?;
    // The API server fills a missing default from the maximum.
    let mut items = ranges.into_iter().filter_map(|range| range.spec).flat_map(|spec| spec.limits);
    Ok(items.any(|item| item.default.is_some_and(|limits| limits.contains_key("memory"))))
}
