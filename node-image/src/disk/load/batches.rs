//! Classifies the batches of an incremental file as complete, corrupt or never written.
//!
//! Each batch must start where the previous one ended, both in the file and in the effect log. A
//! damaged batch has two possible causes. After a power loss, unsynced pages may be missing
//! although later ones reached the disk. That data was never promised to be durable, so it is
//! truncated. Anything else is corruption of durable data, and is refused.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::Path;

use holdfast_store::aof::batch::{BatchLine, LINE_BYTES_MAX, Note, START, StreamNames};
use holdfast_store::aof::{Step, read_command};

/// Why the content of an append-only file is invalid.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BatchError {
    #[error("a batch has no replication id")]
    NoId,
    #[error("a batch is longer than its end offset allows")]
    TooLong,
    #[error("commands before this offset are not part of any batch")]
    Unbatched,
    #[error("a batch starts at replication offset {0}, but the previous one ends at {1}")]
    Gap(u64, u64),
    #[error("a batch ends inside a command")]
    Incomplete,
    #[error("an annotation is corrupt")]
    Annotation,
    #[error(transparent)]
    Command(#[from] holdfast_store::aof::BadCommand),
}

/// Where the log of the files ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LogEnd {
    /// The log's replication IDs.
    pub names: StreamNames,
    /// The offset.
    pub offset: u64,
    /// It ended with a clean shutdown, so no other node has more of it.
    pub is_orderly: bool,
}

/// What the files read so far reveal about the effect log.
#[derive(Debug, Default)]
pub(super) struct Chain {
    end: Option<LogEnd>,
    /// There were commands outside any batch, so another server wrote them.
    has_foreign_commands: bool,
    id: Option<[u8; 40]>,
    offset: Option<u64>,
    has_snapshot: bool,
    has_aux: bool,
}

impl Chain {
    /// Where the log ends, unless the data includes commands that are not in it.
    pub(crate) fn end(&self) -> Option<LogEnd> {
        self.end.filter(|_| !self.has_foreign_commands)
    }

    /// Whether Holdfast wrote the latest data. Its very first base has no auxiliary fields, whereas
    /// other servers' snapshots name their server.
    fn is_ours(&self) -> bool {
        !self.has_foreign_commands && (self.end.is_some() || (self.has_snapshot && !self.has_aux))
    }

    pub(crate) fn on_snapshot(&mut self) {
        self.has_snapshot = true;
    }

    pub(crate) fn on_foreign_command(&mut self) {
        self.has_foreign_commands = true;
    }

    /// Records that the tail was truncated.
    pub(crate) fn on_torn(&mut self) {
        if let Some(end) = &mut self.end {
            end.is_orderly = false;
        }
    }

    /// Reads a snapshot's replication ID and offset from its auxiliary fields.
    pub(crate) fn on_aux(&mut self, key: &[u8], value: &[u8]) {
        self.has_aux = true;
        match key {
            b"repl-id" => self.id = value.try_into().ok(),
            b"repl-offset" => {
                self.offset = std::str::from_utf8(value).ok().and_then(|text| text.parse().ok());
            }
            _ => return,
        }
        if let (Some(id), Some(offset)) = (self.id, self.offset) {
            let names = StreamNames { id, second: None };
            self.end = Some(LogEnd { names, offset, is_orderly: false });
        }
    }

    /// Records a batch that covers `log_bytes` of the log.
    pub(crate) fn on_batch(&mut self, line: &BatchLine, log_bytes: u64) -> Result<(), BatchError> {
        let before = self.end.map(|end| end.names);
        let names = line.names.or(before).ok_or(BatchError::NoId)?;
        let begin = line.end.checked_sub(log_bytes).ok_or(BatchError::TooLong)?;
        let is_new = before.is_none_or(|before| before.id != names.id);
        if self.has_foreign_commands && !is_new {
            return Err(BatchError::Unbatched);
        }
        if let Some(end) = self.end.filter(|end| end.offset != begin && !self.has_foreign_commands)
        {
            return Err(BatchError::Gap(begin, end.offset));
        }
        self.has_foreign_commands = false;
        self.end = Some(LogEnd { names, offset: line.end, is_orderly: line.is_last });
        Ok(())
    }
}

/// A batch that is being read.
#[derive(Debug)]
pub(super) struct Running {
    pub line: BatchLine,
    /// The file offset of its end.
    pub until: u64,
    /// Its part of the log, after the last long gap.
    pub log: Vec<u8>,
    /// Bytes of the log before that.
    pub passed: u64,
    /// The next command is not part of the log.
    pub skips: bool,
}

impl Running {
    /// The log had bytes here that change nothing.
    pub(crate) fn gap(&mut self, bytes: u64) {
        /// Longer gaps are not needed, and a length in the file must not cause a large allocation.
        const KEPT_BYTES_MAX: u64 = 64 << 10;
        if bytes <= KEPT_BYTES_MAX {
            // Newlines have no effect either, and a resync may start at any offset in them.
            self.log.resize(self.log.len() + bytes as usize, b'\n');
        } else {
            self.passed = self.passed.saturating_add(self.log.len() as u64).saturating_add(bytes);
            self.log.clear();
        }
    }

    /// Adds a command or an annotation to the reconstructed log.
    pub(crate) fn note(&mut self, raw: &[u8], is_command: bool) {
        if is_command {
            if !std::mem::take(&mut self.skips) {
                self.log.extend_from_slice(raw);
            }
            return;
        }
        match Note::parse(raw) {
            Note::Gap(bytes) => self.gap(bytes),
            Note::Own => self.skips = true,
            Note::None => {}
        }
    }
}

/// The log of a whole batch, with the offset where it begins.
pub(crate) fn decode(line: &BatchLine, batch: &[u8]) -> Result<(u64, Vec<u8>), BatchError> {
    let log = Vec::with_capacity(line.bytes);
    let mut running = Running { line: *line, until: 0, log, passed: 0, skips: false };
    let mut rest = batch;
    while !rest.is_empty() {
        let (bytes, is_command) = match read_command(rest)? {
            Step::Command(_, bytes) => (bytes, true),
            Step::Annotation(bytes) => (bytes, false),
            Step::Incomplete => return Err(BatchError::Incomplete),
        };
        let (raw, behind) = rest.split_at(bytes);
        running.note(raw, is_command);
        rest = behind;
    }
    let begin = line.end.checked_sub(running.log.len() as u64);
    Ok((begin.ok_or(BatchError::TooLong)?, running.log))
}

/// The result of parsing bytes that begin with [`START`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Found {
    /// A complete batch, and the length of its header line.
    Batch(BatchLine, usize),
    /// This many bytes are needed to decide.
    Needs(usize),
    /// The header or the batch is corrupt.
    Damaged(&'static str),
}

pub(crate) fn find(bytes: &[u8]) -> Found {
    let Some(newline) = bytes.iter().take(LINE_BYTES_MAX).position(|byte| *byte == b'\n') else {
        return match bytes.len() {
            len if len < LINE_BYTES_MAX => Found::Needs(len + 1),
            _ => Found::Damaged("a batch header is not terminated"),
        };
    };
    let line_bytes = newline + 1;
    let Ok(line) = BatchLine::parse(bytes.get(..line_bytes).unwrap_or_default()) else {
        return Found::Damaged("a batch header does not match its checksum");
    };
    let whole = line_bytes.saturating_add(line.bytes);
    match bytes.get(line_bytes..whole) {
        None => Found::Needs(whole),
        Some(batch) if crc32c::crc32c(batch) == line.sum => Found::Batch(line, line_bytes),
        Some(_) => Found::Damaged("a batch does not match its checksum"),
    }
}

/// Rejects an annotation with NUL bytes. Real ones are text, so this is a lost page.
pub(super) fn believe(bytes: &[u8]) -> impl Fn(Step) -> Result<Step, BatchError> {
    move |step| match step {
        Step::Annotation(length) if bytes.iter().take(length).any(|byte| *byte == 0) => {
            Err(BatchError::Annotation)
        }
        step => Ok(step),
    }
}

/// True if the damage after `offset` looks like unsynced data after a power loss: zeroed pages, and
/// no later batch that records them as durable.
pub(super) fn was_never_synced(path: &Path, offset: u64, chain: &Chain) -> bool {
    /// No more than this is ever unsynced.
    const UNSYNCED_BYTES_MAX: u64 = 256 << 20;
    let mut rest = Vec::new();
    let read = File::open(path).and_then(|mut file| {
        file.seek(SeekFrom::Start(offset))?;
        file.take(UNSYNCED_BYTES_MAX + 1).read_to_end(&mut rest)
    });
    read.is_ok_and(|bytes| bytes as u64 <= UNSYNCED_BYTES_MAX)
        && is_hole(&rest, offset, chain.is_ours())
}

/// `follows_ours`: Holdfast wrote the preceding files, and no other server has written since.
fn is_hole(rest: &[u8], offset: u64, follows_ours: bool) -> bool {
    const PAGE_BYTES: u64 = 4096;
    /// A batch's timestamp precedes its header, and is written with it.
    const STAMP_BYTES_MAX: usize = 26;
    let lines = (1..rest.len()).filter_map(|at| {
        let bytes = rest.get(at..).filter(|bytes| bytes.starts_with(START))?;
        let newline = bytes.iter().take(LINE_BYTES_MAX).position(|byte| *byte == b'\n')?;
        Some((at, BatchLine::parse(bytes.get(..=newline)?).ok()?))
    });
    // Another server's file has no batch headers, so a lost page cannot be recognised.
    let mut is_ours = follows_ours || offset > 0 || rest.iter().all(|byte| *byte == 0);
    // Earlier crashes may have left the timestamps of truncated batches.
    let is_stamp = |line: &&[u8]| line.starts_with(b"#TS:") && line.len() <= STAMP_BYTES_MAX;
    let stamps = rest.split_inclusive(|byte| *byte == b'\n').take_while(is_stamp);
    let first_line_max = stamps.map(<[u8]>::len).sum::<usize>() + STAMP_BYTES_MAX;
    let mut damaged = rest.len();
    for (at, line) in lines {
        is_ours = true;
        if at <= first_line_max {
            continue;
        }
        if line.is_durable_before || line.durable_bytes.is_some_and(|bytes| bytes > offset) {
            return false;
        }
        damaged = damaged.min(at);
    }
    let page_ends =
        |at: &usize| (offset + *at as u64).is_multiple_of(PAGE_BYTES) || *at == rest.len();
    let is_empty_before = |at: usize| rest.get(at - 1) == Some(&0);
    is_ours && (1..=damaged).filter(page_ends).any(is_empty_before)
}
