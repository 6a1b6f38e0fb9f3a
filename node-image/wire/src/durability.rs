//! What a node reports about durable mode in `HOLDFAST STATE`.

use serde::{Deserialize, Serialize};

/// A node's durability settings, and the newest in-sync set that it knows for its shard.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct DurabilityState {
    /// `holdfast-durability` is `sync`.
    pub is_configured: bool,
    /// `holdfast-min-copies`.
    pub min_copies: u32,
    /// The shard has an in-sync set, and only its members can become primary.
    pub is_active: bool,
    /// Orders the in-sync sets of a shard: the higher one is newer.
    pub version: (u64, u64),
    /// The node IDs in the set, including the primary's.
    pub members: Vec<String>,
    /// The node IDs of the voters whose majority a change needs while a member is absent.
    pub witnesses: Vec<String>,
    /// This node is in the set, and still has the copy of the data with which it joined.
    pub is_member: bool,
    /// On a primary that serves: the members that keep up, including itself. Otherwise 0.
    pub copies: u32,
}
