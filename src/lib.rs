//! The Holdfast operator: it runs Redis Clusters that are described by `RedisCluster` objects.
//!
//! One reconcile of a cluster has five stages: observe, validate, plan, act and report. The modules
//! are listed in reading order. Each imports only from those above it, which `tests/tidy` enforces.
//!
//! | Module | Job | Feature |
//! |---|---|---|
//! | [`api`] | the `RedisCluster` object: spec, status, schema and rules | |
//! | `conditions` | the types of conditions | |
//! | `validate` | stage 2: checks a spec and fills in defaults | |
//! | `resources` | renders the Kubernetes objects of a cluster | |
//! | `facts` | the observed state of a cluster, as plain data | |
//! | `plan` | stage 3: decides the next steps from the spec and the facts | |
//! | `report` | stage 5: computes status, conditions and events | |
//! | `runtime` | watch caches, node connections, leader election, metrics, logging | `client` |
//! | `observe` | stage 1: collects the facts from Kubernetes and the nodes | `client` |
//! | `act` | stage 4: carries out the steps, and writes the report | `client` |
//! | `controller` | calls the stages, and decides when to reconcile | `client` |
//! | `plugin` | `kubectl holdfast` | `client` |
//! | `local` | `holdfast local`: an embedded Kubernetes for trials and tests | `local` |
//!
//! The modules that need no feature are pure: they use no client, no clock and no async runtime.
//!
//! Only the CRDs' types in [`api`] are meant for other programs. Everything else is public for
//! Holdfast's own programs and tests, and can change in any release.

#![warn(unreachable_pub)]
// Without all features, some items have no user.
#![cfg_attr(not(feature = "local"), allow(dead_code, unused_imports))]

#[cfg(feature = "client")]
mod act;
pub mod api;
pub mod conditions;
#[cfg(feature = "client")]
pub mod controller;
pub mod facts;
#[cfg(feature = "local")]
pub mod local;
#[cfg(feature = "client")]
mod observe;
#[allow(missing_docs, reason = "the fields of a step are named in the comment of the step")]
pub mod plan;
#[cfg(feature = "client")]
pub mod plugin;
pub mod report;
pub mod resources;
#[cfg(feature = "client")]
pub mod runtime;
pub mod validate;
