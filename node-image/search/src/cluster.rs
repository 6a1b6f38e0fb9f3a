//! How a search command spans the shards of a cluster (ADR 55).
//!
//! ```text
//!   coordinator                                  shard
//!   gives each owner its slots ── Request ─────> compares the catalogs, runs the tasks
//!   keeps the rows           <─── Response ───── for those of the slots that it served throughout
//!   asks again for the slots that nobody has answered for
//! ```
//!
//! The sets of slots in one round are disjoint, and a slot that is answered is never asked for
//! again. So a query makes progress however often slots move, where one that compared complete
//! answers would have to start over.
//!
//! Invariants:
//!
//! - Q1: A reply has each slot exactly once, as its owner had it after the command began.
//! - Q2: All parts of a reply come from equal catalogs. The one that is behind catches up first.
//! - Q3: The owner of slot 0 accepts a change only on top of the catalog that it was checked
//!   against. It is acknowledged once the owner of every slot has it.

mod call;
mod coordinator;
pub mod harness;
mod message;
mod permits;
mod room;
mod shard;
#[cfg(test)]
mod tests;

pub use call::{Call, Limits, MayAccess, SharedCursors};
pub use coordinator::{Cluster, coordinate, serve_cursor, spread, too_large};
pub use message::{Request, Response};
pub(crate) use permits::Permits;
pub use shard::{Job, Node, Step};
