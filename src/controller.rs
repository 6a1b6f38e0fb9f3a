//! The controller: leader election, watches, and one reconcile task per cluster (`clusters.rs`).
//!
//! It acquires the Lease, starts the watches, and reconciles. If it loses the Lease, it becomes a
//! candidate again. If it is asked to stop, it releases the Lease.

mod allocator;
mod check;
mod clusters;
mod connections;
mod deleted;
pub(crate) mod fleet_update;
mod orphaned_users;
mod platform;
mod polling;
pub(crate) mod reconcile;

pub use check::check;
pub use connections::client;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use kube::Client;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use crate::resources::CertificatePolicy;
use crate::runtime::OperatorContext;
use crate::runtime::cache::{Caches, FirstLists, start};
use crate::runtime::events::Events;
use crate::runtime::lease;
use crate::runtime::link::Links;
use crate::runtime::metrics::{Metrics, http};
use crate::validate::{Defaults, FleetSettings};

/// The prefix of the operator's identity when it has no pod name.
const CONTROLLER: &str = "holdfast";

/// The timeout for releasing the Lease when the operator stops.
const RELEASE_DEADLINE: Duration = Duration::from_secs(3);

/// The namespaces whose clusters the operator manages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Namespaces {
    /// All namespaces.
    All,
    /// Only these namespaces.
    These(Vec<String>),
}

/// What the operator is started with.
#[derive(Debug, Clone)]
pub struct Options {
    /// The namespaces whose clusters the operator manages.
    pub namespaces: Namespaces,
    /// Defaults for what a spec may omit.
    pub defaults: Defaults,
    /// The Lease for leader election.
    pub lease: lease::LeaseSettings,
    /// Whether the operator may read Node objects.
    pub node_access: bool,
    /// Whether the platform is OpenShift. `None` detects it.
    pub openshift: Option<bool>,
    /// The address on which metrics are served. `None` disables them.
    pub http_address: Option<SocketAddr>,
}

/// Why the operator ended.
#[derive(Debug, thiserror::Error)]
pub enum ControllerError {
    /// The metrics address cannot be bound.
    #[error("failed to listen on {address}: {source}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// What the system said.
        #[source]
        source: std::io::Error,
    },
}

/// The identity for leader election: the pod's name, or a random unique one.
pub fn identity(pod_name: Option<String>) -> String {
    pod_name.filter(|name| !name.is_empty()).unwrap_or_else(|| {
        let mut bytes = [0; 8];
        // Without random bytes, the process ID still distinguishes processes on one host.
        if getrandom::fill(&mut bytes).is_err() {
            bytes = u64::from(std::process::id()).to_be_bytes();
        }
        format!("{CONTROLLER}-{:016x}", u64::from_be_bytes(bytes))
    })
}

/// Runs the operator until `stopped` turns true. A spec may request only these `certificates`.
///
/// # Errors
/// When it cannot start. Once it runs, it retries after errors.
pub async fn run(
    client: Client,
    options: Options,
    certificates: CertificatePolicy,
    fleet: FleetSettings,
    mut stopped: watch::Receiver<bool>,
) -> Result<(), ControllerError> {
    let metrics = Arc::new(Metrics::default());
    let mut tasks = JoinSet::new();
    tasks.spawn(allocator::trim_periodically());
    if let Some(address) = options.http_address {
        let listener = http::listen(address)
            .await
            .map_err(|source| ControllerError::Listen { address, source })?;
        tasks.spawn(http::serve(listener, Arc::clone(&metrics)));
    }
    while !*stopped.borrow() {
        let leadership = tokio::select! {
            leadership = lease::acquire(&client, &options.lease) => Arc::new(leadership),
            _ = stopped.wait_for(|stop| *stop) => break,
        };
        tracing::info!(
            identity = options.lease.identity,
            "Acquired the Lease; this operator is now the leader."
        );
        metrics.leader.set(1);
        let term = run_as_leader(&client, &options, &certificates, &fleet, &metrics, &leadership);
        let ended = tokio::select! {
            why = leadership.keep() => Some(why),
            () = term => None,
            _ = stopped.wait_for(|stop| *stop) => None,
        };
        metrics.leader.set(0);
        // The next leader exports the clusters' metrics from now on.
        metrics.forget_all();
        match ended {
            Some(why) => tracing::warn!(error = %why, "This operator is no longer the leader."),
            None => release_lease(&leadership).await,
        }
    }
    tracing::info!("The operator has stopped.");
    Ok(())
}

async fn release_lease(leadership: &lease::Leadership) {
    match tokio::time::timeout(RELEASE_DEADLINE, leadership.release()).await {
        Ok(Ok(())) => tracing::info!("Released the Lease."),
        Ok(Err(e)) => tracing::warn!(error = %e, "Failed to release the Lease."),
        Err(_) => tracing::warn!("Timed out releasing the Lease."),
    }
}

/// Watches and reconciles; everything that it started ends with it.
async fn run_as_leader(
    client: &Client,
    options: &Options,
    certificates: &CertificatePolicy,
    fleet: &FleetSettings,
    metrics: &Arc<Metrics>,
    leadership: &Arc<lease::Leadership>,
) {
    let caches = Arc::new(Caches::default());
    let (wake, woken) = mpsc::unbounded_channel();
    let mut watches = JoinSet::new();
    let namespaces = match &options.namespaces {
        Namespaces::All => vec![None],
        Namespaces::These(names) => names.iter().map(|name| Some(name.as_str())).collect(),
    };
    let watch = |namespace| start(client, namespace, &caches, &wake, &mut watches);
    let lists: Vec<FirstLists> = namespaces.into_iter().map(watch).collect();
    let is_openshift = match options.openshift {
        Some(is_openshift) => is_openshift,
        None => platform::is_openshift(client).await,
    };
    let ctx = Arc::new(OperatorContext {
        client: client.clone(),
        shelves: caches,
        links: Arc::new(Links::new(wake.clone())),
        leadership: Arc::clone(leadership),
        defaults: options.defaults.clone(),
        node_access: options.node_access,
        is_openshift,
        events: Events::new(options.lease.identity.clone()),
        metrics: Arc::clone(metrics),
        wake,
    });
    for lists in &lists {
        watches.spawn(orphaned_users::report(Arc::clone(&ctx), lists.clone()));
    }
    let fleet = fleet_update::SharedFleet::new(fleet);
    let listed = fleet.clone().list(Arc::clone(&ctx), lists.clone());
    watches.spawn(listed.then(|()| std::future::pending()));
    tokio::select! {
        () = clusters::reconcile_all(&ctx, certificates, &fleet, &lists, woken) => {}
        _ = watches.join_next() => {
            tracing::error!("A watch ended unexpectedly; restarting it.");
        }
    }
}
