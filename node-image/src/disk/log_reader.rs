//! Reads the effect log back from the AOF, for a replica that is behind the in-memory backlog.
//!
//! A separate thread reads the incremental files batch by batch, up to what has been written. It
//! then reports that and continues on request. It waits after each chunk, so a slow replica
//! consumes no memory.
//!
//! The [`LogIndex`] says where to begin. What an earlier process has written must be scanned, which
//! can take a minute. Meanwhile the chunks are empty, so that the replica gets keepalives.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use super::aof_files::{self, AofNames};
use super::load::batches::{BatchError, Found, decode, find};
use crate::base::log_index::LogIndex;
use crate::messages::disk::{FromDisk, LogChunk};
use crate::messages::{Outbox, ToCore};

const CHUNK_BYTES: usize = 256 << 10;
const READ_BYTES: usize = 256 << 10;
/// An empty chunk follows each time that this much has been scanned in vain.
const SKIPPED_BYTES_MAX: usize = 8 << 20;
/// Polling interval at the end of the file.
const REST: Duration = Duration::from_millis(5);
/// Maximum consecutive empty polls. After that, a rewrite must have replaced the wanted data.
const RESTS_MAX: u32 = 200;

/// The command thread's handle to a reader. Dropping it ends the thread.
#[derive(Debug)]
pub(crate) struct LogReader {
    go_on: Sender<()>,
}

impl LogReader {
    /// Starts reading after offset `from`. Answered by [`FromDisk::LogPiece`].
    pub(crate) fn start(
        run: u64,
        names: AofNames,
        index: Arc<LogIndex>,
        from: u64,
        core: Outbox<ToCore>,
    ) -> std::io::Result<Self> {
        let (go_on, requests) = channel();
        std::thread::Builder::new().name(format!("log-{run}")).spawn(move || {
            let tail = Tail { names, index, at: from, ..Tail::default() };
            if let Err(error) = send(run, tail, &core, &requests) {
                core.send(ToCore::Disk(FromDisk::LogPiece { run, piece: Err(error.to_string()) }));
            }
        })?;
        Ok(LogReader { go_on })
    }

    /// Requests the next chunk.
    pub(crate) fn go_on(&self) {
        // A reader that has ended has sent its error.
        let _ = self.go_on.send(());
    }
}

/// Why the log cannot be read from an offset.
#[derive(Debug, thiserror::Error)]
enum ReadError {
    #[error("no data follows that offset")]
    PastEnd,
    #[error("the file starts after that offset")]
    BeforeStart,
    #[error("{0}")]
    Damaged(&'static str),
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error(transparent)]
    Manifest(#[from] aof_files::AofError),
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

fn send(
    run: u64,
    mut tail: Tail,
    core: &Outbox<ToCore>,
    go_on: &Receiver<()>,
) -> Result<(), ReadError> {
    let mut rests = 0;
    loop {
        let mut chunk = LogChunk { bytes: Vec::new(), is_end: false };
        tail.skipped = 0;
        while chunk.bytes.len() < CHUNK_BYTES && tail.skipped < SKIPPED_BYTES_MAX && !chunk.is_end {
            chunk.is_end = !tail.read_batch(&mut chunk.bytes)?;
        }
        let is_idle = chunk.bytes.is_empty() && chunk.is_end;
        core.send(ToCore::Disk(FromDisk::LogPiece { run, piece: Ok(chunk) }));
        if go_on.recv().is_err() {
            return Ok(());
        }
        rests = if is_idle { rests + 1 } else { 0 };
        if rests > RESTS_MAX {
            return Err(ReadError::PastEnd);
        }
        if is_idle {
            std::thread::sleep(REST);
        }
    }
}

/// A reader of the incremental files, up to what is written so far.
#[derive(Default)]
struct Tail {
    names: AofNames,
    index: Arc<LogIndex>,
    /// The log offset up to which data has been returned.
    at: u64,
    /// The sequence number of the file being read.
    seq: u64,
    file: Option<File>,
    later: VecDeque<(u64, PathBuf)>,
    buffer: Vec<u8>,
    /// Bytes of `buffer` already consumed.
    done: usize,
    /// Bytes of batches before `at`, since the last chunk.
    skipped: usize,
}

impl Tail {
    /// Appends the next batch's log bytes after `at`. False at the end of the written data.
    fn read_batch(&mut self, out: &mut Vec<u8>) -> Result<bool, ReadError> {
        loop {
            let rest = self.buffer.get(self.done..).unwrap_or_default();
            if rest.starts_with(b"#TS:")
                && let Some(end) = rest.iter().position(|byte| *byte == b'\n')
            {
                self.done += end + 1;
                continue;
            }
            match find(rest) {
                Found::Batch(line, line_bytes) => {
                    let whole = line_bytes + line.bytes;
                    let batch = rest.get(line_bytes..whole).unwrap_or_default();
                    let (begin, log) = decode(&line, batch)?;
                    self.done += whole;
                    if line.end <= self.at {
                        self.skipped += whole;
                        return Ok(true);
                    }
                    let known = self.at.checked_sub(begin).ok_or(ReadError::BeforeStart)?;
                    out.extend_from_slice(log.get(known as usize..).unwrap_or_default());
                    self.at = line.end;
                    return Ok(true);
                }
                Found::Needs(bytes) => {
                    if !self.read_more(bytes)? {
                        return Ok(false);
                    }
                }
                Found::Damaged(problem) => return Err(ReadError::Damaged(problem)),
            }
        }
    }

    /// Reads until `wanted` bytes are buffered. False if they are not written yet.
    fn read_more(&mut self, wanted: usize) -> Result<bool, ReadError> {
        self.buffer.drain(..self.done);
        self.done = 0;
        while self.buffer.len() < wanted {
            let mut count = 0;
            if let Some(file) = &mut self.file {
                let chunk = file.take(READ_BYTES as u64).read_to_end(&mut self.buffer);
                count = chunk?;
            }
            // The file that is written now has no successor, and grows.
            if count == 0 && (!self.buffer.is_empty() || !self.open_next()?) {
                return Ok(false);
            }
            if count == 0 {
                return Ok(true);
            }
        }
        Ok(true)
    }

    fn open_next(&mut self) -> Result<bool, ReadError> {
        if self.later.is_empty() {
            let manifest = aof_files::read_manifest(&self.names)?;
            let files = manifest.unwrap_or_default().increments.into_iter();
            let later = files.filter(|file| file.seq > self.seq);
            self.later = later.map(|file| (file.seq, self.names.path(&file.name))).collect();
        }
        if self.later.is_empty() {
            return Ok(false);
        }
        // The file may have grown between the last read and the creation of its successor.
        if let Some(file) = &mut self.file {
            let more = file.take(READ_BYTES as u64).read_to_end(&mut self.buffer);
            if more? > 0 {
                return Ok(true);
            }
        }
        let Some((seq, path)) = self.later.pop_front() else { return Ok(false) };
        let file = self.file.insert(File::open(&path)?);
        file.seek(SeekFrom::Start(self.index.position(seq, self.at)))?;
        self.seq = seq;
        Ok(true)
    }
}
