//! The durability modes, and what a node reports about them in `HOLDFAST STATE`.

use serde::{Deserialize, Serialize};

/// When a primary acknowledges a write. Both modes with an in-sync set are called durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Mode {
    /// Without waiting for replicas.
    #[default]
    Async,
    /// When every in-sync copy has it in memory.
    Replicated,
    /// When every in-sync copy has it on disk.
    Sync,
}

impl Mode {
    /// The mode with this value of `holdfast-durability`.
    pub fn named(name: &str) -> Option<Self> {
        [Self::Async, Self::Replicated, Self::Sync].into_iter().find(|mode| mode.name() == name)
    }

    /// Its value of `holdfast-durability`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Async => "async",
            Self::Replicated => "replicated",
            Self::Sync => "sync",
        }
    }

    /// True if each shard keeps an in-sync set.
    pub fn is_durable(self) -> bool {
        self != Self::Async
    }
}

/// A node's durability settings, and the newest in-sync set that it knows for its shard.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct DurabilityState {
    /// `holdfast-durability` is not `async`.
    pub is_configured: bool,
    /// It is `replicated`, or this node's files still lack what it acknowledged in that mode.
    pub is_in_memory: bool,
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
    /// Changes whenever the shard goes on from a copy that may lack acknowledged writes.
    pub loss_id: u64,
}
