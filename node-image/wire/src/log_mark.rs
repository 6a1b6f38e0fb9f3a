//! What a node tells the backup agent: the marks in its replication stream, and its position.

use serde::{Deserialize, Serialize};

use crate::slot::SlotSet;

/// The name of a mark's REPLCONF option in the stream, and of its field in a snapshot's header.
pub const NAME: &str = "holdfast-mark";

/// The time and the slots of a shard, from this point of its stream to the next mark.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LogMark {
    /// The primary's Unix time. Writes up to the next mark are from the same second.
    pub time_ms: i64,
    /// The time of the previous mark, so that a reader notices a missing one. 0 if it is unknown.
    pub previous_ms: i64,
    /// The primary's config epoch.
    pub epoch: u64,
    /// The slots of which the shard has all keys.
    #[serde(with = "as_ranges")]
    pub slots: SlotSet,
}

/// A mark as the stream carries it: one JSON object with the fields of both structs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StreamMark {
    /// What applies up to the next mark.
    #[serde(flatten)]
    pub mark: LogMark,
    /// The primary is shutting down without a successor, and accepts no more writes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_final: bool,
    /// The shard was demoted with this token, and its keys are still its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
}

impl StreamMark {
    /// An ordinary or a final mark.
    pub fn new(mark: LogMark, is_final: bool) -> Self {
        Self { mark, is_final, token: None }
    }
}

/// The reply to `HOLDFAST POSITION`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Position {
    /// `holdfast-cluster-id`.
    pub cluster_id: String,
    /// The node is a primary, and its cluster state is `ok`.
    pub is_serving: bool,
    /// The replication ID.
    pub stream: String,
    /// The replication offset.
    pub offset: u64,
    /// The previous replication ID, and the offset up to which this node shares its history.
    pub fork: Option<(String, u64)>,
    /// The node's Unix time.
    pub time_ms: i64,
    /// In standalone mode, the ports on which replicas serve without relaying: plain and TLS.
    pub read_ports: Option<(u16, u16)>,
    /// The databases that clients can use.
    pub databases: usize,
    /// `maxmemory`, or 0.
    pub max_memory_bytes: u64,
    /// The keys in all databases, including expired ones.
    pub keys: u64,
    /// `holdfast-bootstrap` is on.
    pub is_closed: bool,
    /// Writes are refused for lack of memory.
    pub is_full: bool,
    /// The node is a primary that was just promoted, or was serving when it lost the backup agent.
    /// Its stream continues the shard's history, even if the cluster is down.
    pub expects_observer: bool,
}

/// Serializes a [`SlotSet`] as pairs of a first and a last slot.
pub mod as_ranges {
    use serde::de::Error as _;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use crate::slot::{SLOTS, SlotSet};

    /// For `#[serde(with)]`.
    pub fn serialize<S: Serializer>(slots: &SlotSet, to: S) -> Result<S::Ok, S::Error> {
        slots.ranges().serialize(to)
    }

    /// For `#[serde(with)]`.
    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<SlotSet, D::Error> {
        let ranges = Vec::<(u16, u16)>::deserialize(from)?;
        if ranges.iter().flat_map(|(first, last)| [*first, *last]).chain([SLOTS - 1]).is_sorted() {
            Ok(SlotSet::from_ranges(&ranges).interned())
        } else {
            Err(D::Error::custom("invalid slot ranges"))
        }
    }
}
