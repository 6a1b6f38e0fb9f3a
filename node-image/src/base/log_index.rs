//! Where offsets of the effect log are in the incremental files, so that a reader can seek.
//!
//! Those files grow as large as the data before a rewrite, and a replica wants their end. They
//! cannot be bisected, because a client's value may look like a batch. So the disk thread notes
//! the position of some batches that it appends.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// The distance between two entries, and so the most that a reader must skip.
const SPACING_BYTES: u64 = 4 << 20;

/// The start of a batch. Nothing before it in its file is after `offset` in the log.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Entry {
    /// The sequence number of the file.
    pub(crate) increment: u64,
    pub(crate) position: u64,
    pub(crate) offset: u64,
}

/// It covers only what this process has appended.
#[derive(Debug, Default)]
pub(crate) struct LogIndex(Mutex<Vec<Entry>>);

impl LogIndex {
    /// Call for each batch, in order.
    pub(crate) fn note(&self, entry: Entry) {
        let mut entries = self.entries();
        let is_near = |last: &Entry| {
            last.increment == entry.increment && entry.position < last.position + SPACING_BYTES
        };
        if !entries.last().is_some_and(is_near) {
            entries.push(entry);
        }
    }

    /// Where in this file to start reading, for the log after `offset`.
    pub(crate) fn position(&self, increment: u64, offset: u64) -> u64 {
        let precedes = |entry: &&Entry| entry.increment == increment && entry.offset <= offset;
        self.entries().iter().rfind(precedes).map_or(0, |entry| entry.position)
    }

    /// The files before this one are gone.
    pub(crate) fn forget_before(&self, increment: u64) {
        self.entries().retain(|entry| entry.increment >= increment);
    }

    /// Another set of files can have the same sequence numbers.
    pub(crate) fn clear(&self) {
        self.entries().clear();
    }

    fn entries(&self) -> MutexGuard<'_, Vec<Entry>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
