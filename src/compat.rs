//! The public items of releases 0.1.0 to 0.3.0 that the operator no longer uses.
//!
//! Where a type of `crate::internal` has changed, its released form is here, and so is each
//! function that takes it. Such a function converts, calls the current one and converts back.
//! Nothing here grows: what a released type cannot express is left out. See ADR 61.

#![allow(deprecated, missing_docs, clippy::wildcard_imports)]

#[macro_use]
mod mirror;

#[cfg(feature = "client")]
pub mod act;
pub mod conditions;
pub mod facts;
#[cfg(feature = "client")]
pub mod observe;
pub mod plan;
pub mod report;
pub mod resources;
pub mod validate;

pub(crate) mod root {
    #[cfg(feature = "client")]
    pub use super::{act, observe};
    pub use super::{facts, facts as observed, plan, report, resources, validate};
    #[cfg(feature = "client")]
    pub use crate::controller::reconcile;
    #[cfg(feature = "client")]
    pub use crate::runtime::{self as world, link, logging as log, metrics, terminal};
}

#[cfg(feature = "client")]
pub(crate) mod reconcile {
    use super::resources::CertificatePolicy;
    use super::{act::PublishState, observe::ClusterHistory, plan::Plan};
    use crate::controller::fleet_update::SharedFleet;
    use crate::controller::reconcile::{ReconcileError, Reconciled, reconcile_once};
    use crate::runtime::{OperatorContext, cache::ClusterKey};

    #[deprecated]
    #[derive(Debug, Default)]
    pub struct Pass {
        pub silent_nodes: i64,
        pub is_under_way: bool,
        pub plan: Plan,
        pub agent_poll: Option<std::time::Duration>,
    }

    #[deprecated]
    pub async fn reconcile(
        ctx: &OperatorContext,
        key: &ClusterKey,
        history: &mut ClusterHistory,
        published: &mut PublishState,
    ) -> Result<Option<Pass>, ReconcileError> {
        let (policy, fleet) = (CertificatePolicy::default(), SharedFleet::default());
        let done = Box::pin(reconcile_once(ctx, &policy, &fleet, key, history, published)).await?;
        Ok(done.map(|Reconciled { silent_nodes, is_under_way, plan, agent_poll, .. }| Pass {
            silent_nodes,
            is_under_way,
            plan: Plan::of(plan),
            agent_poll,
        }))
    }
}

#[cfg(feature = "client")]
pub(crate) mod runtime {
    pub use crate::runtime::OperatorContext as World;
}

#[cfg(feature = "client")]
pub(crate) mod controller {
    use super::resources::CertificatePolicy;
    use crate::controller::{ControllerError, Options, run_with_policy};
    pub use crate::runtime::lease::{Leadership, LeaseError, LeaseSettings, acquire};

    #[deprecated = "use run_with_policy"]
    pub async fn run(
        client: kube::Client,
        options: Options,
        stopped: tokio::sync::watch::Receiver<bool>,
    ) -> Result<(), ControllerError> {
        run_with_policy(client, options, CertificatePolicy::default(), stopped).await
    }
}

#[cfg(feature = "local")]
pub(crate) mod local {
    /// Now `local::bootstrap`.
    pub mod world {
        pub use crate::local::bootstrap::{
            empty_store, reset_pods as forget_lives, seed_objects as furnish,
        };
    }
}

#[cfg(feature = "local")]
pub(crate) mod http {
    pub use crate::local::http::Server as Door;
}

#[cfg(feature = "local")]
pub(crate) mod progress {
    pub use crate::local::progress::current as look;
}

#[cfg(test)]
mod tests;
