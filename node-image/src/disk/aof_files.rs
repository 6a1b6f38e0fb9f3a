//! The set of files that make up the AOF.
//!
//! The manifest on disk defines the set. Every change replaces the manifest atomically, so a crash
//! leaves the old set or the new one:
//!
//! ```text
//!   append      -> the last incremental file
//!   rewrite     -> 1. a new incremental file, listed in the manifest, takes all later bytes
//!                  2. a base file is written (a snapshot of exactly that moment)
//!                  3. a new manifest lists both; the files that they replace are deleted
//! ```
//!
//! When the AOF is enabled at run time, or its data is replaced, step 1 leaves the manifest alone,
//! because the incremental file is meaningless without a base. Files from an interrupted attempt
//! are not part of the set ([`leftovers`]), and a new incremental file always starts empty.
//!
//! After an error the set is unchanged, unless [`AofError::is_final`].

mod leftovers;
mod sync;
pub(crate) mod syscalls;

use std::ffi::OsStr;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_store::aof::{AofFile, FileKind, Manifest};
use holdfast_store::rdb::{Writer, WriterOptions};
use thiserror::Error;

use crate::base::durable;

pub use leftovers::retire;
pub(crate) use sync::BackgroundSync;

/// Where the set lies and what its files are called.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AofNames {
    /// `dir`.
    pub dir: PathBuf,
    /// `appenddirname`.
    pub directory: String,
    /// `appendfilename`.
    pub stem: String,
    /// `dbfilename`: the snapshot that an empty set begins with, when there is one.
    pub snapshot: String,
    /// A base is a row of commands, not a snapshot.
    pub plain_base: bool,
}

impl AofNames {
    /// The path of a file of the set.
    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.join(&self.directory).join(name)
    }

    /// The whole append-only file of the time before there were sets.
    fn single(&self) -> PathBuf {
        self.dir.join(&self.stem)
    }

    fn manifest(&self) -> PathBuf {
        self.path(&format!("{}.manifest", self.stem))
    }

    /// The manifest of a set that a start must not read; see [`condemn`].
    fn condemned(&self) -> PathBuf {
        self.path(&format!("{}.manifest.condemned", self.stem))
    }
}

/// Why a set cannot be used.
#[derive(Debug, Error)]
pub enum AofError {
    /// The disk refused.
    #[error("failed to access {path}: {error}")]
    Io {
        /// The file.
        path: PathBuf,
        /// Why.
        error: io::Error,
    },
    /// The manifest is not one.
    #[error("{path}: {error}")]
    Manifest {
        /// The file.
        path: PathBuf,
        /// Why.
        error: holdfast_store::aof::ManifestError,
    },
    /// The manifest names a file that is not there.
    #[error("the append only file {path} of the manifest: No such file or directory")]
    Missing {
        /// The file.
        path: PathBuf,
    },
    /// The disk has not made durable what it took.
    #[error("failed to sync the append only file {path}: {error}")]
    NotSynced {
        /// The file or directory.
        path: PathBuf,
        /// Why.
        error: io::Error,
    },
    /// A rewrite was asked of a set that no manifest names yet.
    #[error("the append only file has no base file yet")]
    WithoutBase,
    /// A rewrite was asked of no set.
    #[error("the append only file is disabled")]
    Off,
    /// The set lacks bytes that the disk does not take.
    #[error("the disk is rejecting writes")]
    Refused,
}

impl AofError {
    /// True when nobody knows what a start would find: nothing may be added any more.
    pub fn is_final(&self) -> bool {
        matches!(self, AofError::NotSynced { .. })
    }
}

/// True when a set lies on the disk.
pub fn exists(names: &AofNames) -> bool {
    names.manifest().is_file()
}

/// True when a set lies on the disk or was put aside: a snapshot beside it is older.
pub fn outdates_snapshot(names: &AofNames) -> bool {
    exists(names) || names.condemned().exists()
}

fn at<T>(path: &Path, result: io::Result<T>) -> Result<T, AofError> {
    result.map_err(|error| AofError::Io { path: path.to_owned(), error })
}

fn synced<T>(path: &Path, result: io::Result<T>) -> Result<T, AofError> {
    result.map_err(|error| AofError::NotSynced { path: path.to_owned(), error })
}

/// The node has got other data, and may soon be the only one to have it. From now on a start finds
/// no data instead of the old, until the base of the new data is complete. That takes no room on a
/// disk, and is undone by nobody but the next manifest.
pub fn condemn(names: &AofNames) -> Result<(), AofError> {
    let (path, condemned) = (names.manifest(), names.condemned());
    match fs::rename(&path, &condemned) {
        Err(error) if error.kind() == io::ErrorKind::NotFound && !condemned.exists() => Ok(()),
        Err(error) if error.kind() != io::ErrorKind::NotFound => at(&path, Err(error)),
        // Also when it was renamed before: that may not be durable yet.
        _ => at(&path, durable::sync_directory_of(&path)),
    }
}

/// Removes what an attempt at a first base has left, where a start reads no set.
pub fn tidy(names: &AofNames) -> Result<(), AofError> {
    if let Some(condemned) = read(names.condemned())? {
        leftovers::remove(names, &condemned);
    }
    Ok(())
}

/// Reads the manifest; `None` when there is none.
pub fn read_manifest(names: &AofNames) -> Result<Option<Manifest>, AofError> {
    read(names.manifest())
}

fn read(path: PathBuf) -> Result<Option<Manifest>, AofError> {
    match fs::read_to_string(&path) {
        Ok(text) => Manifest::parse(&text)
            .map(Some)
            .map_err(|error| AofError::Manifest { path: path.clone(), error }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(AofError::Io { path, error }),
    }
}

/// Finds the set on the disk; `None` when there is no set. A set from before manifests (one
/// file in `dir`) and a snapshot without a set become a set first, so that switching the
/// append-only file on over existing data never starts empty.
pub fn find(names: &AofNames) -> Result<Option<Manifest>, AofError> {
    let Some(manifest) = read_manifest(names)? else {
        return if names.condemned().exists() { Ok(None) } else { adopt(names) };
    };
    move_single(names, &manifest)?;
    for file in manifest.base.iter().chain(&manifest.increments) {
        let path = names.path(&file.name);
        if !path.exists() {
            return Err(AofError::Missing { path });
        }
    }
    Ok(Some(manifest))
}

fn adopt(names: &AofNames) -> Result<Option<Manifest>, AofError> {
    let (single, snapshot) = (names.single(), names.dir.join(&names.snapshot));
    if !single.is_file() && !snapshot.is_file() {
        return Ok(None);
    }
    leftovers::set_aside(names)?;
    let directory = names.path("");
    let (source, name) = if single.is_file() {
        at(&directory, fs::create_dir_all(&directory))?;
        (single, names.stem.clone())
    } else {
        at(&directory, fs::create_dir_all(&directory))?;
        let name = format!("{}.1.base.rdb", names.stem);
        let target = names.path(&name);
        let copy = durable::temporary_beside(&target);
        at(&copy, fs::copy(&snapshot, &copy).and_then(|_| File::open(&copy)?.sync_all()))?;
        at(&target, durable::publish(&copy, &target))?;
        (snapshot, name)
    };
    let base = AofFile { name, seq: 1, kind: FileKind::Base };
    let manifest = Manifest { base: Some(base), ..Manifest::default() };
    at(&names.manifest(), durable::replace(&names.manifest(), manifest.text().as_bytes()))?;
    move_single(names, &manifest)?;
    tracing::info!("The append only file starts with {}", source.display());
    Ok(Some(manifest))
}

/// A file from before sets moves into the directory once the manifest names it: whoever is
/// interrupted between the two goes on from here.
fn move_single(names: &AofNames, manifest: &Manifest) -> Result<(), AofError> {
    let (from, to) = (names.single(), names.path(&names.stem));
    let is_named = manifest.base.as_ref().is_some_and(|base| base.name == names.stem);
    if !is_named || to.exists() || !from.is_file() {
        return Ok(());
    }
    at(&to, durable::publish(&from, &to))?;
    at(&from, durable::sync_directory_of(&from))
}

/// A set that begins with nothing has a base that holds nothing, as those of Redis have.
fn begin_empty(names: &AofNames) -> Result<Manifest, AofError> {
    leftovers::set_aside(names)?;
    let (form, bytes) = if names.plain_base {
        ("aof", Vec::new())
    } else {
        let mut writer = Writer::new(WriterOptions::default());
        writer.finish();
        ("rdb", writer.take())
    };
    let base = Manifest::default().next_base(&names.stem, form);
    let path = names.path(&base.name);
    at(&path, durable::replace(&path, &bytes))?;
    Ok(Manifest { base: Some(base), ..Manifest::default() })
}

/// A set that is being written.
#[derive(Debug)]
pub struct AofSet {
    names: AofNames,
    manifest: Manifest,
    open: Arc<File>,
    open_bytes: u64,
    /// Bytes of base and increments when the last rewrite ended (or at start).
    base_bytes: u64,
    /// A start would find it. One that begins while the node runs is named with its first base.
    is_named: bool,
}

impl AofSet {
    /// Opens the set to append to it. Without a manifest it begins empty, which is right only
    /// when the store is empty too.
    pub fn open(names: AofNames, manifest: Option<Manifest>) -> Result<Self, AofError> {
        let directory = names.path("");
        at(&directory, fs::create_dir_all(&directory))?;
        at(&directory, durable::sync_directory_of(&directory))?;
        if let Some(manifest) = &manifest {
            leftovers::remove(&names, manifest);
            at(&directory, durable::remove(&names.condemned()))?;
        }
        let mut manifest = manifest.map_or_else(|| begin_empty(&names), Ok)?;
        let history = std::mem::take(&mut manifest.history);
        let is_new = manifest.increments.is_empty();
        if is_new {
            manifest = manifest.with_new_increment(&names.stem);
        }
        let (open, open_bytes) = open_last(&names, &manifest, is_new)?;
        let mut set = Self { names, manifest, open, open_bytes, base_bytes: 0, is_named: true };
        if is_new {
            set.write_manifest()?;
        } else {
            // The last life may have ended before it synced what this one has read and builds on.
            set.sync()?;
        }
        set.forget(&history)?;
        set.base_bytes = set.bytes();
        Ok(set)
    }

    /// Begins a set whose manifest is not written before its base is there.
    pub fn open_without_base(names: AofNames) -> Result<Self, AofError> {
        let directory = names.path("");
        at(&directory, fs::create_dir_all(&directory))?;
        let old = match find(&names) {
            // What the node holds takes the place of the old set, which need not be whole for that.
            Err(AofError::Missing { .. }) => read_manifest(&names)?,
            found => found?,
        };
        let old = match old {
            None => read(names.condemned())?,
            named => named,
        };
        if old.is_none() {
            leftovers::set_aside(&names)?;
        }
        let manifest = old.unwrap_or_default().with_new_increment(&names.stem);
        let (open, open_bytes) = open_last(&names, &manifest, true)?;
        Ok(Self { names, manifest, open, open_bytes, base_bytes: 0, is_named: false })
    }

    /// Nothing more is appended. A set whose first base never came leaves nothing behind.
    pub fn end(self) {
        if !self.is_named
            && let Some(begun) = self.manifest.increments.last()
        {
            self.delete(std::slice::from_ref(begun));
        }
    }

    /// Appends to the last increment; gives how much was written when the disk refuses.
    pub fn append(&mut self, bytes: &[u8]) -> Result<(), (usize, io::Error)> {
        let mut written = 0;
        while let Some(rest) = bytes.get(written..).filter(|rest| !rest.is_empty()) {
            match syscalls::write(&self.open, rest) {
                Ok(0) => return Err((written, io::ErrorKind::WriteZero.into())),
                Ok(count) => {
                    written += count;
                    self.open_bytes += count as u64;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err((written, error)),
            }
        }
        Ok(())
    }

    /// Appends all of it or nothing.
    pub fn append_whole(&mut self, bytes: &[u8]) -> Result<(), AofError> {
        let Err((written, error)) = self.append(bytes) else { return Ok(()) };
        let path = self.open_path();
        self.open_bytes -= written as u64;
        synced(&path, self.open.set_len(self.open_bytes))?;
        Err(AofError::Io { path, error })
    }

    fn open_path(&self) -> PathBuf {
        self.names.path(self.manifest.increments.last().map_or("", |file| &file.name))
    }

    /// A start would find it.
    pub fn is_named(&self) -> bool {
        self.is_named
    }

    /// A new increment takes all later bytes: step 1 of a rewrite. The old one is synced first.
    pub fn next_increment(&mut self) -> Result<(), AofError> {
        if !self.is_named {
            // The old base and the new data would become one set.
            return Err(AofError::WithoutBase);
        }
        self.sync()?;
        let next = self.manifest.with_new_increment(&self.names.stem);
        let (open, open_bytes) = open_last(&self.names, &next, true)?;
        self.replace_manifest(next)?;
        (self.open, self.open_bytes) = (open, open_bytes);
        Ok(())
    }

    /// Number of the increment that is written now.
    pub fn increment(&self) -> u64 {
        self.manifest.increments.last().map_or(0, |file| file.seq)
    }

    /// Where the base of a rewrite is to be written, before [`AofSet::adopt_base`].
    pub fn temporary_base(&self) -> PathBuf {
        let base = self.manifest.next_base(&self.names.stem, "rdb");
        durable::temporary_beside(&self.names.path(&base.name))
    }

    /// Step 3 of a rewrite: the synced file at `temporary`, whose name ends as its form wants, is
    /// the base, and `first_increment` the first increment that still counts.
    pub fn adopt_base(&mut self, temporary: &Path, first_increment: u64) -> Result<(), AofError> {
        let form = temporary.extension().and_then(OsStr::to_str).unwrap_or("rdb");
        let base = self.manifest.next_base(&self.names.stem, form);
        let path = self.names.path(&base.name);
        let next = self.manifest.with_base(base.clone(), first_increment);
        let adopted = at(&path, durable::publish(temporary, &path));
        if let Err(error) = adopted.and_then(|()| self.replace_manifest(next)) {
            if !error.is_final() {
                // No manifest names it, and the disk may be full.
                self.delete(&[base]);
            }
            return Err(error);
        }
        self.is_named = true;
        // While both are there the manifest counts.
        let condemned = self.names.condemned();
        at(&condemned, durable::remove(&condemned))?;
        let history = std::mem::take(&mut self.manifest.history);
        self.forget(&history)?;
        self.base_bytes = self.bytes();
        Ok(())
    }

    /// Bytes of base and increments now, and after the last rewrite.
    pub fn sizes(&self) -> (u64, u64) {
        (self.bytes(), self.base_bytes)
    }

    fn bytes(&self) -> u64 {
        let files = self.manifest.base.iter().chain(&self.manifest.increments);
        let open = self.increment();
        files
            .map(|file| match file.kind {
                FileKind::Increment if file.seq == open => self.open_bytes,
                _ => fs::metadata(self.names.path(&file.name)).map_or(0, |meta| meta.len()),
            })
            .sum()
    }

    fn replace_manifest(&mut self, next: Manifest) -> Result<(), AofError> {
        let before = std::mem::replace(&mut self.manifest, next);
        let written = self.write_manifest();
        if written.is_err() {
            self.manifest = before;
        }
        written
    }

    /// Once the new manifest has its name, a crash may find it or the old one until the name is
    /// synced: when that fails, whoever went on with either might go on with the wrong one.
    fn write_manifest(&self) -> Result<(), AofError> {
        let path = self.names.manifest();
        let temporary = at(&path, durable::prepare(&path, self.manifest.text().as_bytes()))?;
        at(&path, fs::rename(temporary, &path))?;
        synced(&path, durable::sync_directory_of(&path))
    }

    /// Deletes what was replaced, and then its names. A start would find only that the files are
    /// gone; but who copies the set looks for each. So a full disk is no reason to fail here.
    fn forget(&self, history: &[AofFile]) -> Result<(), AofError> {
        if history.is_empty() {
            return Ok(());
        }
        self.delete(history);
        match self.write_manifest() {
            Err(error) if !error.is_final() => {
                tracing::warn!("The AOF manifest still lists deleted files: {error}");
                Ok(())
            }
            result => result,
        }
    }

    fn delete(&self, history: &[AofFile]) {
        for file in history {
            let path = self.names.path(&file.name);
            if let Err(error) = durable::remove(&path) {
                tracing::warn!("failed to delete {}: {error}", path.display());
            }
        }
    }
}

/// Opens the last increment, with its length. A new one is empty: what an attempt that was cut
/// short has left under its name belongs to another moment, and would be read before what is to
/// come.
fn open_last(
    names: &AofNames,
    manifest: &Manifest,
    is_new: bool,
) -> Result<(Arc<File>, u64), AofError> {
    let name = manifest.increments.last().map_or("", |file| &file.name);
    let path = names.path(name);
    let file = at(&path, OpenOptions::new().create(true).append(true).open(&path))?;
    let mut bytes = at(&path, file.metadata())?.len();
    if is_new && bytes > 0 {
        // The cut is on the disk before anything counts that comes behind it.
        synced(&path, file.set_len(0).and_then(|()| file.sync_all()))?;
        bytes = 0;
    }
    at(&path, durable::sync_directory_of(&path))?;
    Ok((Arc::new(file), bytes))
}

#[cfg(test)]
pub(crate) mod tests;
