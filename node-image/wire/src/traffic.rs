//! The reply of `HOLDFAST TRAFFIC`: what a standalone node has seen that cluster mode would break.
//!
//! The node sends a [`Report`] as one JSON bulk string. It has no keys and no values. Times are
//! Unix times in milliseconds, by the node's clock.

use serde::{Deserialize, Serialize};

/// Two terms count as one if at most this much time is between them. That covers a switchover, the
/// second between two samples, and the difference between two clocks.
pub const TERM_GAP_MS_MAX: i64 = 5000;

/// The record of one process.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Report {
    /// When the record began. `None` if the node is not in standalone mode, or is still starting.
    pub since_ms: Option<i64>,
    /// The starts and ends of its latest terms as the primary, oldest first. At other times, the
    /// requests went to another node.
    pub terms: Vec<(i64, i64)>,
    /// The last of those terms has not ended.
    pub is_primary: bool,
    /// One for each pair of a command and a cause.
    pub findings: Vec<Finding>,
    /// The hosts whose clients last used data without a gateway, and when, to within 10 seconds.
    pub direct_hosts: Vec<(String, i64)>,
    /// Earlier hosts were dropped from that list.
    pub has_more_hosts: bool,
}

/// Requests that would not work through the gateway of a sharded cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Finding {
    /// In upper case. For a transaction, the first command that did not fit into it.
    pub command: String,
    /// Why they would not work.
    pub cause: Cause,
    /// How many there were.
    pub count: u64,
    /// When the last one ran.
    pub last_ms: i64,
}

impl Finding {
    /// A finding without requests.
    pub fn new(command: String, cause: Cause) -> Self {
        Self { command, cause, count: 0, last_ms: 0 }
    }
}

/// Why a request would not work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Cause {
    /// Its keys are in several slots, and the gateway does not split it.
    CrossSlot,
    /// The keys of a transaction, with those that it watches, are in several slots.
    CrossSlotTransaction,
    /// A transaction contains a command for all shards.
    AllShardsInTransaction,
    /// A script uses a key outside the slot of its declared keys.
    UndeclaredSlot,
    /// A script calls a command for all shards.
    AllShardsInScript,
    /// A script has the flag `no-cluster`.
    NoClusterFlag,
    /// SORT has BY with a pattern, or GET.
    SortPattern,
    /// Cluster mode does not have the command. Also any cause that a later version adds.
    #[serde(other)]
    Unsupported,
}
