//! Reports the RedisUsers whose cluster does not exist, and which no reconcile therefore sees.

use std::sync::Arc;
use std::time::Duration;

use crate::act::perform_for_user;
use crate::plan::users::{Cause, unserved};
use crate::runtime::cache::{ClusterKey, FirstLists};
use crate::runtime::{OperatorContext, now_ms};

const INTERVAL: Duration = Duration::from_secs(3);

/// Reads only the caches, and never returns.
pub(super) async fn report(ctx: Arc<OperatorContext>, lists: FirstLists) {
    lists.clone().complete().await;
    let (clusters, users) = (&ctx.shelves.clusters, &ctx.shelves.users);
    let is_missing = |key: &ClusterKey| lists.cover(key) && clusters.get(key, &key.name).is_none();
    loop {
        tokio::time::sleep(INTERVAL).await;
        users.secrets().retain(|key, _| !is_missing(key));
        for key in users.objects.clusters() {
            for user in users.objects.of(&key) {
                if is_missing(&key)
                    && ctx.leadership.is_valid()
                    && let Some(step) = unserved(&user, &Cause::NoCluster, now_ms())
                    && let Err(error) = perform_for_user(&ctx, &key, None, &step).await
                {
                    tracing::warn!(namespace = key.namespace, %error, "An action failed.");
                }
            }
        }
    }
}
