//! Lets the nodes of a deleted cluster exit without waiting for another copy of their shards.
//!
//! This is no step of a plan, because the RedisCluster and the Secret with the control password can
//! be gone before the pods. The open connections remain. Without them, the pods only take longer.

use kube::ResourceExt;

use crate::api::DeletionPolicy;
use crate::runtime::OperatorContext;
use crate::runtime::cache::ClusterKey;

/// `uid` is that of the object at the last call. Another one has replaced a deleted cluster.
pub(super) async fn release_nodes(
    ctx: &OperatorContext,
    key: &ClusterKey,
    uid: &mut Option<String>,
) {
    let object = ctx.shelves.clusters.get(key, &key.name);
    let former = std::mem::replace(uid, object.as_ref().and_then(|object| object.uid()));
    let is_going = object.is_some_and(|object| {
        object.metadata.deletion_timestamp.is_some()
            && object.spec.deletion_policy != DeletionPolicy::Protect
            && !object.spec.paused
    });
    if is_going || former.is_some() && former != *uid {
        ctx.links.notify_all(key, redis::cmd("HOLDFAST").arg("RELEASE")).await;
    }
}
