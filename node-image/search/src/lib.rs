//! Search indexes on hashes and JSON, their queries, and how a query spans shards (ADR 55). No I/O
//! and no clock.
//!
//! ```text
//!   FT.* ── command ──> tasks ── cluster ──> each shard: index ──> rows ── command ──> reply
//!              └─> a change of the catalog ──> each shard: indexes ── the store's change feed
//! ```

#![deny(clippy::indexing_slicing)]

mod catalog;

mod codec;

mod expression;

mod rows;

mod aggregate;
mod command;
mod cursor;
pub use command::{COMMANDS, CommandInfo, MANUAL};

mod query;

mod schema;

mod shape;

mod task;

mod text;

mod index;

mod run;
