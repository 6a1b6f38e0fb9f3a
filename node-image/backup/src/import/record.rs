//! What an import knows about its copy. A restarted agent reads it from the nodes.
//!
//! The record is a comment in a function library. A library is replicated and saved in order with
//! the keys, is lost together with them, and is not counted as a key. So a node that has a record
//! also has everything that was written before it. The record is deleted when the cluster opens.

use holdfast_wire::log_mark::as_ranges;
use holdfast_wire::slot::SlotSet;
use serde::{Deserialize, Serialize};

use super::locate::Peer;
use crate::error::Result;
use crate::target::{RECORD_LIBRARY, Target};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Record {
    /// Identifies the copy.
    pub(crate) id: String,
    /// The first copy was completed.
    pub(crate) is_whole: bool,
    /// It is incomplete, but the other keys are those of an older copy that was complete.
    pub(crate) has_older: bool,
    /// The consent to copy again that this copy has used up.
    pub(crate) recopy: Option<String>,
    /// The last refused cutover. It must not be tried again.
    pub(crate) refused_cutover: Option<(String, String)>,
    /// The job's address, and the other nodes or Sentinels that it has led to.
    pub(crate) address: String,
    pub(crate) peers: Vec<Peer>,
    pub(super) shards: Vec<SourceShard>,
    pub(super) doubts: Doubts,
}

/// What a cutover must make up for, whichever agent has seen it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Doubts {
    /// A request's effect on the keys was not certain.
    pub(super) is_uncertain: bool,
    /// They can change without a request in the stream.
    pub(super) has_vector_sets: bool,
    /// The open bucket of a series was computed from its samples.
    pub(super) has_estimates: bool,
}

impl Doubts {
    pub(super) fn and(self, other: Self) -> Self {
        Self {
            is_uncertain: self.is_uncertain || other.is_uncertain,
            has_vector_sets: self.has_vector_sets || other.has_vector_sets,
            has_estimates: self.has_estimates || other.has_estimates,
        }
    }
}

/// A primary of the source, as last seen.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SourceShard {
    #[serde(with = "as_ranges")]
    pub(super) slots: SlotSet,
    /// Its replication ID.
    pub(super) history: String,
    /// Its run ID, and a Unix time at which that process was the primary.
    pub(super) process: String,
    pub(super) seen_ms: i64,
    /// About how many of its keys the copy has, or 0 if that is unknown.
    pub(super) keys: u64,
}

fn header() -> String {
    let name = RECORD_LIBRARY;
    format!("#!lua name={name}\nredis.register_function('{name}', function() end)\n-- ")
}

impl Record {
    /// The default if there is none. The copy is whole only if every shard says so.
    pub(crate) fn read(target: &mut Target) -> Result<Self> {
        let find = |libraries: Vec<Vec<u8>>| libraries.iter().find_map(|one| Self::parse(one));
        let all: Vec<_> = target.stored_libraries()?.into_iter().map(find).collect();
        let mut record = all.iter().flatten().next().cloned().unwrap_or_default();
        let every = |holds: fn(&Self) -> bool| {
            all.iter().all(|one| one.as_ref().is_some_and(|one| holds(one) && one.id == record.id))
        };
        let (is_whole, can_open) = (every(|one| one.is_whole), every(Self::can_open));
        (record.is_whole, record.has_older) = (is_whole, can_open && !is_whole);
        Ok(record)
    }

    /// Whether the target has a version of every key.
    pub(crate) fn can_open(&self) -> bool {
        self.is_whole || self.has_older
    }

    pub(crate) fn parse(library: &[u8]) -> Option<Self> {
        serde_json::from_slice(library.strip_prefix(header().as_bytes())?).ok()
    }

    /// JSON has no line breaks, so no text can leave the comment.
    pub(super) fn library(&self) -> Vec<u8> {
        format!("{}{}", header(), serde_json::json!(self)).into_bytes()
    }
}
