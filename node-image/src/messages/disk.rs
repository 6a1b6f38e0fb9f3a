//! Messages from the disk threads, and the keys that a snapshot hands to another thread.
//!
//! Requests to the disk thread are [`crate::disk::ToDisk`]. They stay there because they carry open
//! files.

use std::path::PathBuf;
use std::time::Duration;

use holdfast_store::{Usage, Value};

use crate::base::latency_event::Event;

/// A message from the disk thread or an encoder to the command thread.
#[derive(Debug)]
pub enum FromDisk {
    /// Everything up to this offset of the effect log has reached the kernel. Not sent under
    /// `appendfsync always`.
    Written {
        /// The offset.
        offset: u64,
    },
    /// [`crate::disk::ToDisk::Begin`] was processed. Later offsets refer to the new file set.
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
    /// The disk is full. The appended bytes are kept and the write is retried.
    WriteRefused(String),
    /// Writes succeed again.
    WriteResumed,
    /// An fsync failed. This is permanent.
    SyncFailed(String),
    /// A part of the log was read from the append-only file.
    LogPiece {
        /// Number of the run.
        run: u64,
        /// The part, or why there is none.
        piece: Result<LogChunk, String>,
    },
    /// A spool has finished a read or write. Poll it for the result.
    Spooled,
    /// Somebody has deleted the append-only file.
    Vanished,
    /// The data mark is durable as requested.
    Marked {
        /// It is set.
        has_data: bool,
    },
    /// The old data's file set is invalidated and will not be loaded at startup, or the error.
    Condemned(Result<(), String>),
    /// The data mark could not be changed.
    MarkFailed(String),
    /// A rewrite has finished.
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
        /// Only part of the batch. The encoder waits for permission to continue.
        is_part: bool,
    },
    /// The snapshot has completed, failed or been aborted.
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
    /// Its bytes, which follow those of the previous chunk.
    pub bytes: Vec<u8>,
    /// The file had no more when this was read.
    pub is_end: bool,
}

/// A key with its value, as passed to another thread.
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
    /// Its LRU or LFU data, if the eviction policy uses it.
    pub usage: Option<Usage>,
}
