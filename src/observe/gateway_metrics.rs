//! Reads from the gateway pods' metrics how many clients they have closed.
//!
//! A gateway has no control port. A pod that does not answer is no error: nothing depends on it.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use futures::future::join_all;
use http_body_util::{BodyExt, Limited};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use tower::BoxError;

use crate::report::GatewayCount;
use crate::resources::{ADMIN_PORT, is_gateway_pod};
use crate::runtime::OperatorContext;
use crate::runtime::cache::ClusterKey;

const METRIC: &str = "holdfast_gateway_evicted_clients_total ";
const REPLY_BYTES_MAX: usize = 64 << 10;
/// Short, because the cluster's reconcile waits for it.
const TIMEOUT: Duration = Duration::from_millis(300);
const INTERVAL_MIN: Duration = Duration::from_secs(10);

/// When the pods were last asked.
#[derive(Default)]
pub(super) struct GatewayMetrics(Option<Instant>);

impl GatewayMetrics {
    /// Every gateway pod. Without `may_read`, no request is sent.
    pub(super) async fn read(
        &mut self,
        ctx: &OperatorContext,
        key: &ClusterKey,
        may_read: bool,
    ) -> Vec<GatewayCount> {
        let mut pods = ctx.shelves.pods.of(key);
        pods.retain(|pod| is_gateway_pod(&**pod));
        let is_due = may_read && self.0.is_none_or(|at| at.elapsed() >= INTERVAL_MIN);
        if is_due && !pods.is_empty() {
            self.0 = Some(Instant::now());
        }
        let counts = pods.iter().map(|pod| async move {
            let evicted = if is_due { evicted(pod).await } else { None };
            GatewayCount { uid: pod.uid().unwrap_or_default(), name: pod.name_any(), evicted }
        });
        join_all(counts).await
    }
}

async fn evicted(pod: &Pod) -> Option<u64> {
    let ip = pod.status.as_ref()?.pod_ip.as_deref()?;
    let text = tokio::time::timeout(TIMEOUT, get_metrics(ip)).await.ok()?.ok()?;
    text.lines().find_map(|line| line.strip_prefix(METRIC)?.parse().ok())
}

async fn get_metrics(ip: &str) -> Result<String, BoxError> {
    let uri = format!("http://{}/metrics", SocketAddr::new(ip.parse()?, ADMIN_PORT)).parse()?;
    let client = Client::builder(TokioExecutor::new()).build_http::<String>();
    let body = Limited::new(client.get(uri).await?.into_body(), REPLY_BYTES_MAX);
    Ok(String::from_utf8(body.collect().await?.to_bytes().into())?)
}
