//! The Holdfast operator: it runs Redis Clusters that are described by `RedisCluster` objects.
//!
//! One reconcile of a cluster has five stages: observe, validate, plan, act and report. The modules
//! are listed in reading order. Each imports only from those above it, which `tests/tidy` enforces.
//!
//! | Module | Job | Feature |
//! |---|---|---|
//! | [`api`] | the `RedisCluster` object: spec, status, schema and rules | |
//! | `internal::conditions` | the types of conditions | |
//! | `internal::validate` | stage 2: checks a spec and fills in defaults | |
//! | `internal::resources` | renders the Kubernetes objects of a cluster | |
//! | `internal::facts` | the observed state of a cluster, as plain data | |
//! | `internal::plan` | stage 3: decides the next steps from the spec and the facts | |
//! | `internal::report` | stage 5: computes status, conditions and events | |
//! | `runtime` | watch caches, node connections, leader election, metrics, logging | `client` |
//! | `internal::observe` | stage 1: collects the facts from Kubernetes and the nodes | `client` |
//! | `internal::act` | stage 4: carries out the steps, and writes the report | `client` |
//! | `controller` | calls the stages, and decides when to reconcile | `client` |
//! | `plugin` | `kubectl holdfast` | `client` |
//! | `local` | `holdfast local`: an embedded Kubernetes for trials and tests | `local` |
//!
//! The modules that need no feature are pure: they use no client, no clock and no async runtime.
//!
//! Any module `internal`, and any `#[doc(hidden)]` member that 0.3.0 did not have, is for
//! Holdfast's own crates. It can change in any release.

pub mod api;
#[cfg(feature = "client")]
pub mod controller;
#[cfg(feature = "local")]
pub mod local;
#[cfg(feature = "client")]
pub mod plugin;
#[cfg(feature = "client")]
pub mod runtime;

/// The stages of a reconcile. Their files are directly in `src`. Public only for the tests.
#[doc(hidden)]
#[path = ""]
#[allow(missing_docs)]
pub mod internal {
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
}

mod compat;

// The released paths, such as `holdfast::plan`.
#[doc(hidden)]
pub use compat::root::*;
