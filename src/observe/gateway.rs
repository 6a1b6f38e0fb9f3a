//! Observes the gateway: its Deployment, and what only its pods show.

use super::ClusterHistory;
use super::kube::fact;
use super::obstacles::Suspect;
use super::ownership::is_own;
use crate::api::RedisCluster;
use crate::facts::{GatewayPods, Observed};
use crate::resources::{Kind, gateway_name, is_gateway_pod};
use crate::runtime::cache::ClusterKey;
use crate::runtime::{OperatorContext, now_ms};

/// Without `may_read`, no request is sent.
pub(super) async fn observe(
    ctx: &OperatorContext,
    key: &ClusterKey,
    cluster: &RedisCluster,
    history: &mut ClusterHistory,
    observed: &mut Observed,
    may_read: bool,
) {
    let deployment = ctx.shelves.deployments.get(key, &gateway_name(&key.name));
    let Some(deployment) = deployment.filter(|it| is_own(Kind::Deployment, &**it, cluster)) else {
        return;
    };
    let mut pods = ctx.shelves.pods.of(key);
    pods.retain(|pod| is_gateway_pod(&**pod));
    // The timestamp is the end of the grace period. A pod that outlasts it is on a lost node.
    let deadlines = pods.iter().filter_map(|pod| pod.metadata.deletion_timestamp.as_ref());
    let draining = deadlines.filter(|deadline| deadline.0.as_millisecond() > now_ms()).count();
    let stuck = pods.iter().filter_map(|pod| Suspect::of_live_pod(pod)).collect();
    let obstacles = history.gateway_obstacles.refresh(ctx, key, stuck, may_read).await;
    let obstacle = obstacles.first().map(ToString::to_string);
    observed.objects.push(fact(Kind::Deployment, &*deployment));
    observed.gateway_pods = GatewayPods { draining, obstacle };
}
