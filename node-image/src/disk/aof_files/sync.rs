//! Syncs the current incremental file, inline or on another thread.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::sync::{Arc, OnceLock};

use super::{AofError, AofSet};

/// One fsync that runs while more is appended.
#[derive(Debug)]
pub(crate) struct BackgroundSync {
    file: Arc<File>,
    /// Length of the file when the fsync was requested.
    pub(crate) bytes: u64,
    result: OnceLock<io::Result<()>>,
}

impl BackgroundSync {
    /// The first caller runs the fsync; a second one waits for its result.
    pub(crate) fn run(&self) -> &io::Result<()> {
        self.result.get_or_init(|| super::syscalls::sync(&self.file))
    }

    pub(crate) fn is_done(&self) -> bool {
        self.result.get().is_some()
    }
}

impl AofSet {
    /// Makes everything appended so far durable.
    pub(crate) fn sync(&mut self) -> Result<(), AofError> {
        let synced = super::syscalls::sync(&self.open);
        synced.map_err(|error| AofError::NotSynced { path: self.open_path(), error })
    }

    /// Prepares an fsync of everything appended so far. The kernel reports a write error only
    /// once, so it must be finished before the next [`AofSet::sync`] can be trusted.
    pub(crate) fn begin_sync(&self) -> BackgroundSync {
        let file = Arc::clone(&self.open);
        BackgroundSync { file, bytes: self.open_bytes, result: OnceLock::new() }
    }

    /// Waits for that fsync.
    pub(crate) fn finish_sync(&self, sync: &BackgroundSync) -> Result<(), AofError> {
        let Err(error) = sync.run() else { return Ok(()) };
        let error = io::Error::new(error.kind(), error.to_string());
        Err(AofError::NotSynced { path: self.open_path(), error })
    }

    /// Bytes appended since that fsync was requested.
    pub(crate) fn bytes_since(&self, sync: &BackgroundSync) -> u64 {
        self.open_bytes.saturating_sub(sync.bytes)
    }

    /// True if the current incremental file was deleted, so that its content is lost when the
    /// process exits.
    pub(crate) fn has_vanished(&self) -> bool {
        self.open.metadata().is_ok_and(|found| found.nlink() == 0)
    }

    /// Opens every file of the set. The blocks of a deleted file are freed by its last close, which
    /// can take seconds: with these handles the caller chooses the thread that waits for it.
    pub(crate) fn pin_files(&self) -> Vec<File> {
        let files = self.manifest.base.iter().chain(&self.manifest.increments);
        files.filter_map(|file| File::open(self.names.path(&file.name)).ok()).collect()
    }
}
