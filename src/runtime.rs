//! What the stages with I/O share: the API client, the watch caches, connections to nodes, the
//! leader's Lease, events and metrics. Logging and terminal output are here too.

pub mod cache;
pub mod events;
pub mod lease;
pub mod link;
pub mod logging;
pub mod metrics;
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

#[doc(hidden)]
pub use crate::compat::runtime::*;

/// Everything that the operator reaches the world through.
pub struct OperatorContext {
    /// The API server.
    pub client: Client,
    /// What the watches have brought.
    pub shelves: Arc<Caches>,
    /// Connections to nodes.
    pub links: Arc<Links>,
    /// The right to change anything, and the token that proves it.
    pub leadership: Arc<Leadership>,
    /// What objects may leave out.
    pub defaults: Defaults,
    /// Whether Node objects and their Leases may be read.
    pub node_access: bool,
    /// Events, and which of them were published lately.
    pub events: Events,
    /// What is counted.
    pub metrics: Arc<Metrics>,
    /// Clusters that shall be looked at now.
    pub wake: tokio::sync::mpsc::UnboundedSender<ClusterKey>,
}

/// Milliseconds since 1970 by this machine's clock.
pub fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}
