//! What the stages with I/O share: the API client, the watch caches, connections to nodes, the
//! leader's Lease, events and metrics. Logging, terminal output and manifest files are here too.

pub(crate) mod agent;
pub(crate) mod cache;
pub(crate) mod events;
pub mod lease;
pub(crate) mod link;
pub mod logging;
pub(crate) mod manifest;
pub mod metrics;
pub(crate) mod proxy;
mod sweeps;
pub mod terminal;

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use kube::Client;

use crate::validate::Defaults;
use cache::{Caches, ClusterKey};
use events::Events;
use lease::Leadership;
use link::Links;
use metrics::Metrics;

/// The clients, caches and settings that all reconciles share.
pub(crate) struct OperatorContext {
    /// The API server.
    pub client: Client,
    /// The watch caches.
    pub shelves: Arc<Caches>,
    /// Connections to nodes.
    pub links: Arc<Links>,
    /// The leader's Lease, which permits changes, and its fencing token.
    pub leadership: Arc<Leadership>,
    /// Defaults for what a spec may omit.
    pub defaults: Defaults,
    /// Whether the operator may read Node objects.
    pub node_access: bool,
    /// Whether the platform is OpenShift.
    pub is_openshift: bool,
    /// Events, and which of them were published lately.
    pub events: Events,
    /// The operator's metrics.
    pub metrics: Arc<Metrics>,
    /// Requests an immediate reconcile of a cluster.
    pub wake: tokio::sync::mpsc::UnboundedSender<ClusterKey>,
}

/// The current time in Unix milliseconds, by the local clock.
pub(crate) fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}
