//! Messages from the disk threads, and the keys that a snapshot hands to another thread.
//!
//! Requests to the disk thread are [`crate::disk::ToDisk`]. They stay there because they carry open
//! files.

use std::path::PathBuf;
use std::time::Duration;

use holdfast_store::{Usage, Value};

use crate::base::latency_event::Event;

/// What the core hears from the disk thread and from encoders.
#[derive(Debug)]
pub enum FromDisk {
    /// Everything up to this offset of the effect log has reached the kernel. Not sent under
    /// `appendfsync always`.
    Written {
        /// The offset.
        offset: u64,
    },
    /// [`crate::disk::ToDisk::Begin`] was taken: later offsets are those of the new set.
    Begun,
    /// Everything up to this offset of the effect log is synced.
    Synced {
        /// The offset.
        offset: u64,
    },
    /// Something took a millisecond or longer.
    Took {
        /// What.
        event: Event,
        /// How long.
        time: Duration,
    },
    /// The disk takes no more bytes (it is full); what was appended is kept and tried again.
    WriteRefused(String),
    /// It takes bytes again.
    WriteResumed,
    /// A sync failed: final.
    SyncFailed(String),
    /// A part of the log was read from the append-only file.
    LogPiece {
        /// Number of the run.
        run: u64,
        /// The part, or why there is none.
        piece: Result<LogChunk, String>,
    },
    /// A spool has written or read something; it says what when it is asked.
    Spooled,
    /// Somebody has deleted the append-only file.
    Vanished,
    /// The mark is durable as asked.
    Marked {
        /// It is set.
        has_data: bool,
    },
    /// The set of the old data is not found any more by a start, or why it still is.
    Condemned(Result<(), String>),
    /// The mark could not be changed.
    MarkFailed(String),
    /// A rewrite came to its end.
    RewriteEnded {
        /// Its number.
        attempt: u64,
        /// Done, or why not.
        result: Result<(), String>,
    },
    /// Size of the set now, and after the last rewrite.
    Sizes {
        /// Now.
        bytes: u64,
        /// After the last rewrite.
        base_bytes: u64,
    },
    /// A batch was encoded; for a stream, its bytes.
    SnapshotPiece {
        /// Number of the run.
        run: u64,
        /// Bytes of a stream; empty for a file.
        bytes: Vec<u8>,
        /// It was only a part of the batch: the encoder waits for leave to go on.
        is_part: bool,
    },
    /// The snapshot is whole, with its size in bytes, or failed.
    SnapshotEnded {
        /// Number of the run.
        run: u64,
        /// Its bytes, or why it failed.
        result: Result<u64, String>,
        /// Where it is, when that is a file.
        file: Option<PathBuf>,
    },
    /// [`crate::disk::ToDisk::Publish`] is done.
    Published {
        /// Number of the run.
        run: u64,
        /// Done, or why not.
        result: Result<(), String>,
    },
}

/// A part of the log.
#[derive(Debug)]
pub struct LogChunk {
    /// Its bytes; they follow those of the piece before.
    pub bytes: Vec<u8>,
    /// The file had no more when this was read.
    pub is_end: bool,
}

/// An entry on its way.
#[derive(Debug)]
pub struct SnapshotEntry {
    /// Number of its database.
    pub db: u32,
    /// Its name.
    pub key: Vec<u8>,
    /// Its value.
    pub value: Value,
    /// When it expires, in Unix milliseconds.
    pub expires_at_ms: Option<u64>,
    /// How it was used, where the policy of eviction asks for it.
    pub usage: Option<Usage>,
}
