//! Search indexes on hashes and JSON, their queries, and how a query spans shards (ADR 55). No I/O
//! and no clock.
//!
//! ```text
//!   FT.* ── command ──> tasks ── cluster ──> each shard: index ──> rows ── command ──> reply
//!              └─> a change of the catalog ──> each shard: indexes ── the store's change feed
//! ```
//!
//! This crate is for Holdfast's own programs, and can change in any release. Only the CRDs' types
//! in `holdfast::api` are meant for other programs.

#![warn(unreachable_pub)]
#![deny(clippy::indexing_slicing)]

mod aggregate;
mod catalog;
mod cluster;
mod codec;
mod command;
mod corpus;
mod cursor;
mod expression;
mod foreign;
mod index;
mod indexes;
mod query;
mod rows;
mod run;
mod schema;
mod shape;
mod task;
mod text;

pub use catalog::{Catalog, Exchanged, Section};
pub use cluster::{
    Call, Cluster, Job, Limits, MayAccess, Node, Request, Response, SharedCursors, Step,
    coordinate, harness, serve_cursor, spread, too_large,
};
pub use command::{COMMANDS, CommandInfo, MANUAL};
pub use foreign::{Definitions, Replayed};
pub use indexes::{IndexGraph, Indexes, Summary};

pub use index::{Append, Contents};
