//! Reads the AOF files, or a single RDB file, in steps at startup.
//!
//! ```text
//!   base (snapshot or commands) -> increment -> increment -> ...
//! ```
//!
//! Holdfast's incremental files consist of checksummed batches (`aof/batch.rs` in
//! `holdfast-store`), and a batch is loaded completely or not at all. Those of other servers are
//! plain commands.
//!
//! Only the tail may be incomplete: a last batch, a last command, or a MULTI without its EXEC. If
//! `aof-load-truncated` allows, it is truncated and logged. Any other damage is an error with the
//! file and offset, because what follows cannot be trusted.

pub(crate) mod batches;
mod error;
pub(crate) mod read_ahead;

use std::collections::VecDeque;
use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use holdfast_store::aof::batch::START;
use holdfast_store::aof::{Manifest, Step, read_command};
use holdfast_store::rdb::COMPRESSED_MAGIC;
use holdfast_store::rdb::{AUX_SKIPPED, Item, Reader};
use holdfast_store::{Limits, Usage, Value};

use super::aof_files::AofNames;
use batches::{Chain, Found, Running};

pub(crate) use batches::LogEnd;
pub use error::LoadError;

const CHUNK_BYTES: usize = 256 << 10;

/// What was read.
#[derive(Debug, PartialEq)]
pub enum Loaded {
    /// A key of a snapshot.
    Entry {
        /// Number of its database.
        db: u32,
        /// Its name.
        key: Vec<u8>,
        /// Its value.
        value: Value,
        /// When it expires, in Unix milliseconds.
        expires_at_ms: Option<u64>,
        /// Its LRU or LFU data, if the file has it.
        usage: Option<Usage>,
    },
    /// A command of an incremental file.
    Command(Vec<Vec<u8>>),
    /// The part of the effect log that the preceding commands came from.
    Log {
        /// Its offset.
        begin: u64,
        /// Its bytes.
        bytes: Vec<u8>,
    },
    /// An auxiliary field of the snapshot.
    Aux(Vec<u8>, Vec<u8>),
    /// The source code of the snapshot's libraries. Returned only at its end, so that an unreadable
    /// snapshot loads none of them.
    Libraries(Vec<Vec<u8>>),
}

/// The result of one step.
#[derive(Debug)]
pub(crate) enum Progress {
    /// An item is complete.
    Loaded(Loaded),
    /// No item yet. Call again.
    Reading,
    /// The last file has ended.
    Done,
}

/// How to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LoadOptions {
    /// `aof-load-truncated`.
    pub cut_torn_tail: bool,
    /// The thresholds for compact encodings.
    pub limits: Limits,
}

#[derive(Debug)]
enum Form {
    /// Not enough bytes yet to tell.
    Unknown,
    Snapshot(Box<Reader>),
    Commands,
}

#[derive(Debug)]
struct Open {
    path: PathBuf,
    file: File,
    limits: Limits,
    form: Form,
    buffer: Vec<u8>,
    at: usize,
    /// Offset in the file of `buffer[at]`.
    offset: u64,
    /// Libraries of the snapshot.
    libraries: Vec<Vec<u8>>,
    /// Commands since MULTI, and the offset of MULTI.
    unit: Option<(u64, Vec<Vec<Vec<u8>>>)>,
    /// The batch that is being read.
    batch: Option<Running>,
    /// The file offset after the last complete batch.
    batches_end: u64,
    /// The rest of a complete transaction.
    ready: VecDeque<Vec<Vec<u8>>>,
    /// The number of empty keys skipped in a snapshot.
    empty_keys: u64,
    ended: bool,
    /// Parsing is not retried until the buffer has grown to this length.
    retry_at: usize,
}

/// Loads the data files at startup. See the module documentation.
#[derive(Debug)]
pub struct Loader {
    files: VecDeque<PathBuf>,
    open: Option<Open>,
    chain: Chain,
    options: LoadOptions,
    total_bytes: u64,
    read_bytes: u64,
}

impl Loader {
    /// Reads the files of a set.
    pub(crate) fn of_set(names: &AofNames, manifest: &Manifest, options: LoadOptions) -> Self {
        let files = manifest.base.iter().chain(&manifest.increments);
        Self::of(files.map(|file| names.path(&file.name)).collect(), options)
    }

    /// Reads one snapshot file.
    pub(crate) fn of_snapshot(path: PathBuf, limits: Limits) -> Self {
        Self::of(VecDeque::from([path]), LoadOptions { cut_torn_tail: false, limits })
    }

    /// Reads these files in order.
    pub fn of(files: VecDeque<PathBuf>, options: LoadOptions) -> Self {
        let size = |path: &PathBuf| std::fs::metadata(path).map_or(0, |meta| meta.len());
        let total_bytes = files.iter().map(size).sum();
        let chain = Chain::default();
        Self { files, open: None, chain, options, total_bytes, read_bytes: 0 }
    }

    /// Bytes read so far and bytes in all.
    pub(crate) fn progress(&self) -> (u64, u64) {
        (self.read_bytes, self.total_bytes)
    }

    /// The last file, once it is being read, and the offset after the last returned item.
    pub(crate) fn place_in_last(&self) -> Option<(&Path, u64)> {
        let open = self.open.as_ref().filter(|_| self.files.is_empty());
        open.map(|open| (open.path.as_path(), open.offset))
    }

    /// Where the effect log of the loaded data ends, if known.
    pub(crate) fn log_end(&self) -> Option<LogEnd> {
        self.chain.end()
    }

    /// The next item, or `None` at the end of the last file.
    pub fn load_next(&mut self) -> Result<Option<Loaded>, LoadError> {
        loop {
            match self.go_on()? {
                Progress::Loaded(loaded) => return Ok(Some(loaded)),
                Progress::Reading => {}
                Progress::Done => return Ok(None),
            }
        }
    }

    /// Takes one step, which reads at most one chunk of a file.
    pub(crate) fn go_on(&mut self) -> Result<Progress, LoadError> {
        let Some(open) = &mut self.open else {
            let Some(path) = self.files.pop_front() else { return Ok(Progress::Done) };
            self.open = Some(Open::new(path, self.options.limits)?);
            return Ok(Progress::Reading);
        };
        if let Some(loaded) = open.next(&mut self.chain)? {
            return Ok(Progress::Loaded(loaded));
        }
        if open.ended {
            let last = self.files.is_empty();
            open.end(last && self.options.cut_torn_tail, &mut self.chain)?;
            self.open = None;
        } else {
            self.read_bytes += open.read_more()?;
        }
        Ok(Progress::Reading)
    }
}

impl Open {
    fn new(path: PathBuf, limits: Limits) -> Result<Self, LoadError> {
        let file = File::open(&path).map_err(|error| io_error(&path, error))?;
        Ok(Self {
            path,
            file,
            limits,
            form: Form::Unknown,
            empty_keys: 0,
            buffer: Vec::new(),
            at: 0,
            offset: 0,
            libraries: Vec::new(),
            unit: None,
            batch: None,
            batches_end: 0,
            ready: VecDeque::new(),
            ended: false,
            retry_at: 0,
        })
    }

    fn read_more(&mut self) -> Result<u64, LoadError> {
        let mut chunk = vec![0; CHUNK_BYTES];
        let count = loop {
            match self.file.read(&mut chunk) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                result => break result.map_err(|error| io_error(&self.path, error))?,
            }
        };
        let chunk = chunk.get(..count).unwrap_or_default();
        if let Form::Snapshot(reader) = &mut self.form {
            reader.feed(chunk);
        } else {
            self.buffer.drain(..self.at);
            self.retry_at = self.retry_at.saturating_sub(self.at);
            self.at = 0;
            self.buffer.extend_from_slice(chunk);
        }
        if count == 0 {
            self.ended = true;
            self.retry_at = 0;
        }
        Ok(count as u64)
    }

    fn next(&mut self, chain: &mut Chain) -> Result<Option<Loaded>, LoadError> {
        if let Some(args) = self.ready.pop_front() {
            return Ok(Some(Loaded::Command(args)));
        }
        if matches!(self.form, Form::Unknown) {
            self.find_form();
        }
        match &mut self.form {
            Form::Unknown => Ok(None),
            Form::Commands => self.next_command(chain),
            Form::Snapshot(_) => self.next_entry(chain),
        }
    }

    fn find_form(&mut self) {
        const LONGEST_MAGIC: usize = 6;
        if self.buffer.len() < LONGEST_MAGIC && !self.ended {
            return;
        }
        // Otherwise an emptied snapshot would pass for a file without commands.
        let is_cut =
            self.buffer.len() < LONGEST_MAGIC && self.path.extension() == Some("rdb".as_ref());
        let magics = [COMPRESSED_MAGIC, b"REDIS", b"VALKEY"];
        if is_cut || magics.iter().any(|magic| self.buffer.starts_with(magic)) {
            let mut reader = Box::new(Reader::new(self.limits));
            reader.feed(&std::mem::take(&mut self.buffer));
            self.form = Form::Snapshot(reader);
        } else {
            self.form = Form::Commands;
        }
    }

    fn next_entry(&mut self, chain: &mut Chain) -> Result<Option<Loaded>, LoadError> {
        let Form::Snapshot(reader) = &mut self.form else { return Ok(None) };
        loop {
            let item = reader.next_item();
            let item =
                item.map_err(|error| LoadError::Snapshot { path: self.path.clone(), error })?;
            match item {
                Some(Item::Entry { db, key, value, expires_at_ms, usage }) => {
                    return Ok(Some(Loaded::Entry { db, key, value, expires_at_ms, usage }));
                }
                Some(Item::Aux { key, value }) if key == AUX_SKIPPED => {
                    tracing::warn!("{}: {}.", self.path.display(), String::from_utf8_lossy(&value));
                }
                Some(Item::Aux { key, value }) => {
                    chain.on_aux(&key, &value);
                    return Ok(Some(Loaded::Aux(key, value)));
                }
                Some(Item::Library(source)) => self.libraries.push(source),
                Some(Item::Sizes { .. }) => {}
                Some(Item::Empty { key }) => {
                    tracing::info!("skipping empty key: {}", key.escape_ascii());
                    self.empty_keys += 1;
                }
                // A legacy AOF may have commands after its RDB preamble.
                Some(Item::End) => {
                    chain.on_snapshot();
                    if self.empty_keys > 0 {
                        tracing::info!("Loaded, empty keys skipped: {}.", self.empty_keys);
                    }
                    self.offset = reader.offset();
                    self.buffer = reader.leftover().to_vec();
                    self.form = Form::Commands;
                    if !self.libraries.is_empty() {
                        let libraries = std::mem::take(&mut self.libraries);
                        return Ok(Some(Loaded::Libraries(libraries)));
                    }
                    return self.next_command(chain);
                }
                None => return Ok(None),
            }
        }
    }

    fn next_command(&mut self, chain: &mut Chain) -> Result<Option<Loaded>, LoadError> {
        while self.buffer.len() >= self.retry_at {
            if let Some(batch) = self.batch.take_if(|batch| batch.until == self.offset) {
                return self.end_batch(batch, chain).map(Some);
            }
            let rest = self.buffer.get(self.at..).unwrap_or_default();
            if self.batch.is_none() && rest.starts_with(START) {
                match self.begin_batch() {
                    Ok(true) => continue,
                    Ok(false) => return Ok(None),
                    Err(problem) => return self.broken(problem, chain),
                }
            }
            let step = read_command(rest).map_err(batches::BatchError::from);
            let step = match step.and_then(batches::believe(rest)) {
                Ok(step) => step,
                Err(problem) => return self.broken(&problem.to_string(), chain),
            };
            let (args, bytes) = match step {
                // A large command is not parsed again until its buffer has doubled.
                Step::Incomplete => {
                    self.retry_at = self.at + rest.len() * 2;
                    return Ok(None);
                }
                Step::Annotation(bytes) => (None, bytes),
                Step::Command(args, bytes) => (Some(args), bytes),
            };
            self.note_log(bytes, args.is_some(), chain);
            let start = self.offset;
            self.at += bytes;
            self.offset += bytes as u64;
            if let Some(args) = args
                && let Some(loaded) = self.in_unit(args, start)
            {
                return Ok(Some(loaded));
            }
        }
        Ok(None)
    }

    /// Starts a batch. False if it is not completely buffered yet.
    fn begin_batch(&mut self) -> Result<bool, &'static str> {
        match batches::find(self.buffer.get(self.at..).unwrap_or_default()) {
            Found::Batch(line, line_bytes) => {
                self.at += line_bytes;
                self.offset += line_bytes as u64;
                let until = self.offset + line.bytes as u64;
                let log = Vec::with_capacity(line.bytes);
                self.batch = Some(Running { line, until, log, passed: 0, skips: false });
                Ok(true)
            }
            Found::Needs(bytes) => {
                self.retry_at = self.at + bytes;
                Ok(false)
            }
            Found::Damaged(problem) => Err(problem),
        }
    }

    /// Handles unparsable bytes. If they were never synced, the file is treated as torn after its
    /// last batch. Otherwise it is corrupt.
    fn broken(&mut self, problem: &str, chain: &Chain) -> Result<Option<Loaded>, LoadError> {
        if self.batch.is_some() || !batches::was_never_synced(&self.path, self.batches_end, chain) {
            return Err(self.damaged(problem));
        }
        self.offset = self.batches_end;
        self.unit = None;
        self.ended = true;
        Ok(None)
    }

    fn end_batch(&mut self, batch: Running, chain: &mut Chain) -> Result<Loaded, LoadError> {
        if self.unit.is_some() {
            return Err(self.damaged("a batch ends inside a transaction"));
        }
        let log_bytes = batch.passed.saturating_add(batch.log.len() as u64);
        chain
            .on_batch(&batch.line, log_bytes)
            .map_err(|problem| self.damaged(&problem.to_string()))?;
        self.batches_end = self.offset;
        Ok(Loaded::Log { begin: batch.line.end - batch.log.len() as u64, bytes: batch.log })
    }

    /// Adds the next `bytes` to the reconstructed effect log.
    fn note_log(&mut self, bytes: usize, is_command: bool, chain: &mut Chain) {
        let raw = self.buffer.get(self.at..self.at + bytes).unwrap_or_default();
        let Some(batch) = &mut self.batch else {
            if is_command {
                chain.on_foreign_command();
            }
            return;
        };
        batch.note(raw, is_command);
    }

    fn damaged(&self, problem: &str) -> LoadError {
        let (path, offset) = (self.path.clone(), self.offset);
        LoadError::Damaged { path, offset, problem: problem.to_owned() }
    }

    /// Holds back the commands of a transaction until its EXEC is read.
    fn in_unit(&mut self, args: Vec<Vec<u8>>, start: u64) -> Option<Loaded> {
        let is = |name: &[u8]| args.first().is_some_and(|first| first.eq_ignore_ascii_case(name));
        match &mut self.unit {
            None if is(b"MULTI") => {
                self.unit = Some((start, Vec::new()));
                None
            }
            None => Some(Loaded::Command(args)),
            Some(_) if is(b"DISCARD") => {
                self.unit = None;
                None
            }
            Some((_, commands)) if is(b"EXEC") => {
                self.ready = std::mem::take(commands).into();
                self.unit = None;
                self.ready.pop_front().map(Loaded::Command)
            }
            Some((_, commands)) => {
                commands.push(args);
                None
            }
        }
    }

    fn end(&mut self, cut_torn_tail: bool, chain: &mut Chain) -> Result<(), LoadError> {
        if let Form::Snapshot(reader) = &self.form {
            let path = self.path.clone();
            return reader.finish().map_err(|error| LoadError::Snapshot { path, error });
        }
        // Its checksum was right, so it is not torn.
        if self.batch.is_some() {
            return Err(self.damaged("a batch ends inside a command"));
        }
        let whole = self.unit.as_ref().map_or(self.offset, |(start, _)| *start);
        let torn = self.buffer.len() > self.at || self.unit.is_some();
        if !torn {
            return Ok(());
        }
        if !cut_torn_tail {
            return Err(LoadError::Truncated { path: self.path.clone(), offset: whole });
        }
        tracing::warn!(
            "{} ends inside a command: truncating it at offset {whole}",
            self.path.display()
        );
        chain.on_torn();
        let file = OpenOptions::new().write(true).open(&self.path);
        file.and_then(|file| file.set_len(whole).and_then(|()| file.sync_all()))
            .map_err(|error| io_error(&self.path, error))
    }
}

fn io_error(path: &Path, error: io::Error) -> LoadError {
    LoadError::Io { path: path.to_owned(), error }
}

#[cfg(test)]
mod tests;
