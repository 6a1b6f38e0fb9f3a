//! The store and the rules of the embedded Kubernetes API, without I/O.
//!
//! [`ApiStore`] holds objects as JSON and serves get, list, create, update, patch, delete and watch
//! like a Kubernetes API server. It implements resource versions, generations, finalizers, owner
//! references, server-side apply, the status and scale subresources, schema defaulting, pruning and
//! validation, selectors and tables.
//!
//! It is deterministic. The time is an argument of each call, random ids come from a seed, and a
//! watch is a query for the changes after a version. A clone is a snapshot.
//!
//! ```text
//!   request -> Target + Context -> patch.rs  -> schema.rs  -> apply.rs  -> store.rs -> watch.rs
//!                                  (build the   (default,     (field       (version,   (event
//!                                   new body)    prune, deny)  ownership)   commit)     log)
//! ```
//!
//! Not supported: admission webhooks, RBAC, CEL (a rule is a Rust predicate), version conversion,
//! most validation of built-in kinds, and merging of lists that [`lists`] does not name. It is not
//! meant for production.
//!
//! This crate is for Holdfast's own programs, and can change in any release. Only the CRDs' types
//! in `holdfast::api` are meant for other programs.

#![warn(unreachable_pub)]

mod apply;
pub mod defaults;
pub mod discovery;
mod events;
mod failure;
mod fields;
mod garbage;
mod jsonpath;
mod lists;
pub mod object;
pub mod openapi;
pub mod patch;
#[deny(clippy::indexing_slicing)]
pub mod protobuf;
pub mod resource;
pub mod schema;
pub mod selector;
pub mod store;
mod strategic;
pub mod table;
mod watch;

pub use failure::Failure;
pub use resource::{ResourceType, Rule, TypeId};
pub use store::{ApiStore, Context, DeleteOptions, FieldValidation, Propagation, Target};
pub use watch::{Change, WatchEvent};
