//! The reply of `HOLDFAST TOP seconds` on the control port: a node's hot and large keys.

use serde::{Deserialize, Serialize};

/// The longest sample.
pub const SECONDS_MAX: u64 = 600;
/// The most keys in a list, which is also the limit of Redis' HOTKEYS.
pub const KEYS_MAX: usize = 64;

/// What a node has found. Each list has its highest amount first.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// By the number of commands.
    pub commands: Vec<RankedKey>,
    /// By the time of their commands.
    pub cpu_ns: Vec<RankedKey>,
    /// By the size of their requests and replies.
    pub network_bytes: Vec<RankedKey>,
    /// By the memory of key and value.
    pub memory_bytes: Vec<RankedKey>,
    /// `None` unless the node was a primary with its data loaded.
    pub search: Option<Search>,
}

/// A key in a list.
#[derive(Debug, Default, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RankedKey {
    /// The number of its database.
    pub database: usize,
    /// A long name is abbreviated, in the same way on every node.
    pub name: Vec<u8>,
    /// In the unit of the list.
    pub amount: u64,
    /// The reply of TYPE for a large key, and otherwise empty.
    pub type_name: String,
}

/// How far the search for large keys came.
#[derive(Debug, Default, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Search {
    /// The keys that it has visited.
    pub visited: usize,
    /// The node's keys when it began.
    pub keys: usize,
    /// It has reached the end of the last database.
    pub is_complete: bool,
}
