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

pub(crate) use leftovers::retire;
pub(crate) use sync::BackgroundSync;

/// The location and file names of an AOF file set.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AofNames {
    /// `dir`.
    pub dir: PathBuf,
    /// `appenddirname`.
    pub directory: String,
    /// `appendfilename`.
    pub stem: String,
    /// `dbfilename`. If that RDB file exists, it becomes the base of a new set.
    pub snapshot: String,
    /// The base is written as commands, not as RDB.
    pub plain_base: bool,
}

impl AofNames {
    /// The path of a file of the set.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.join(&self.directory).join(name)
    }

    /// The path of a legacy single-file AOF.
    fn single(&self) -> PathBuf {
        self.dir.join(&self.stem)
    }

    pub(crate) fn manifest(&self) -> PathBuf {
        self.path(&format!("{}.manifest", self.stem))
    }

    /// The manifest of an invalidated set, which startup must not load. See [`condemn`].
    fn invalidated(&self) -> PathBuf {
        self.path(&format!("{}.manifest.condemned", self.stem))
    }
}

/// Why a set cannot be used.
#[derive(Debug, Error)]
pub(crate) enum AofError {
    /// An I/O operation failed.
    #[error("failed to access {path}: {error}")]
    Io {
        /// The file.
        path: PathBuf,
        /// Why.
        error: io::Error,
    },
    /// The manifest cannot be parsed.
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
    /// An fsync failed.
    #[error("failed to sync the append only file {path}: {error}")]
    NotSynced {
        /// The file or directory.
        path: PathBuf,
        /// Why.
        error: io::Error,
    },
    /// A rewrite was requested for a set that has no manifest yet.
    #[error("the append only file has no base file yet")]
    WithoutBase,
    /// A rewrite was requested while the AOF is off.
    #[error("the append only file is disabled")]
    Off,
    /// The set lacks bytes that the disk has rejected.
    #[error("the disk is rejecting writes")]
    Refused,
}

impl AofError {
    /// True if the state on disk is unknown, so that nothing more may be appended.
    pub(crate) fn is_final(&self) -> bool {
        matches!(self, AofError::NotSynced { .. })
    }
}

/// True if a set exists on disk.
pub(crate) fn exists(names: &AofNames) -> bool {
    names.manifest().is_file()
}

/// True if a set exists, even an invalidated one. An RDB file next to it is older.
pub(crate) fn outdates_snapshot(names: &AofNames) -> bool {
    exists(names) || names.invalidated().exists()
}

fn at<T>(path: &Path, result: io::Result<T>) -> Result<T, AofError> {
    result.map_err(|error| AofError::Io { path: path.to_owned(), error })
}

fn synced<T>(path: &Path, result: io::Result<T>) -> Result<T, AofError> {
    result.map_err(|error| AofError::NotSynced { path: path.to_owned(), error })
}

/// Invalidates the set, because the node's data was replaced and it may soon hold the only copy.
/// Until the new base is complete, a restart finds no data instead of the old data. This needs no
/// disk space, and only the next manifest undoes it.
pub(crate) fn condemn(names: &AofNames) -> Result<(), AofError> {
    let (path, invalidated) = (names.manifest(), names.invalidated());
    match fs::rename(&path, &invalidated) {
        Err(error) if error.kind() == io::ErrorKind::NotFound && !invalidated.exists() => Ok(()),
        Err(error) if error.kind() != io::ErrorKind::NotFound => at(&path, Err(error)),
        // Sync even if it was renamed earlier, because that may not be durable yet.
        _ => at(&path, durable::sync_directory_of(&path)),
    }
}

/// Removes the leftovers of an interrupted first base when startup loads no set.
pub(crate) fn tidy(names: &AofNames) -> Result<(), AofError> {
    if let Some(invalidated) = read(names.invalidated())? {
        leftovers::remove(names, &invalidated);
    }
    Ok(())
}

/// Reads the manifest; `None` when there is none.
pub(crate) fn read_manifest(names: &AofNames) -> Result<Option<Manifest>, AofError> {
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

/// Finds the set on disk, or returns `None`. A legacy single-file AOF in `dir`, or an RDB file
/// without a set, is first converted to a set. So enabling the AOF over existing data never starts
/// empty.
pub(crate) fn find(names: &AofNames) -> Result<Option<Manifest>, AofError> {
    let Some(manifest) = read_manifest(names)? else {
        return if names.invalidated().exists() { Ok(None) } else { adopt(names) };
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

/// Moves a legacy single-file AOF into the directory once the manifest lists it. After a crash
/// between the two steps, the next startup continues here.
fn move_single(names: &AofNames, manifest: &Manifest) -> Result<(), AofError> {
    let (from, to) = (names.single(), names.path(&names.stem));
    let is_named = manifest.base.as_ref().is_some_and(|base| base.name == names.stem);
    if !is_named || to.exists() || !from.is_file() {
        return Ok(());
    }
    at(&to, durable::publish(&from, &to))?;
    at(&from, durable::sync_directory_of(&from))
}

/// Creates the empty base with which a new set starts, as in Redis.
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
    /// Total bytes of the base and incremental files after the last rewrite, or at startup.
    base_bytes: u64,
    /// The manifest on disk lists it. For a set started at run time, only once it has a base.
    is_named: bool,
}

impl AofSet {
    /// Opens the set for appending. Without a manifest it starts empty, which is correct only if
    /// the keyspace is empty too.
    pub(crate) fn open(names: AofNames, manifest: Option<Manifest>) -> Result<Self, AofError> {
        let directory = names.path("");
        at(&directory, fs::create_dir_all(&directory))?;
        at(&directory, durable::sync_directory_of(&directory))?;
        if let Some(manifest) = &manifest {
            leftovers::set_aside_except(&names, Some(manifest))?;
            leftovers::remove(&names, manifest);
            at(&directory, durable::remove(&names.invalidated()))?;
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
            // The previous process may have exited without syncing what this one has loaded.
            set.sync()?;
        }
        set.forget(&history)?;
        set.base_bytes = set.bytes();
        Ok(set)
    }

    /// Starts a set whose manifest is written only once its base is complete.
    pub(crate) fn open_without_base(names: AofNames) -> Result<Self, AofError> {
        let directory = names.path("");
        at(&directory, fs::create_dir_all(&directory))?;
        let old = match find(&names) {
            // The data in memory replaces the old set, so that set may be incomplete.
            Err(AofError::Missing { .. }) => read_manifest(&names)?,
            found => found?,
        };
        let old = match old {
            None => read(names.invalidated())?,
            named => named,
        };
        if old.is_none() {
            leftovers::set_aside(&names)?;
        }
        let manifest = old.unwrap_or_default().with_new_increment(&names.stem);
        let (open, open_bytes) = open_last(&names, &manifest, true)?;
        Ok(Self { names, manifest, open, open_bytes, base_bytes: 0, is_named: false })
    }

    /// Closes the set. If it never got a base, its incremental file is deleted.
    pub(crate) fn end(self) {
        if !self.is_named
            && let Some(begun) = self.manifest.increments.last()
        {
            self.delete(std::slice::from_ref(begun));
        }
    }

    /// Appends to the last incremental file. An error includes the number of bytes written.
    pub(crate) fn append(&mut self, bytes: &[u8]) -> Result<(), (usize, io::Error)> {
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
    pub(crate) fn append_whole(&mut self, bytes: &[u8]) -> Result<(), AofError> {
        let Err((written, error)) = self.append(bytes) else { return Ok(()) };
        let path = self.open_path();
        self.open_bytes -= written as u64;
        synced(&path, self.open.set_len(self.open_bytes))?;
        Err(AofError::Io { path, error })
    }

    fn open_path(&self) -> PathBuf {
        self.names.path(self.manifest.increments.last().map_or("", |file| &file.name))
    }

    /// True if a restart would load this set.
    pub(crate) fn is_named(&self) -> bool {
        self.is_named
    }

    /// Step 1 of a rewrite: syncs the current incremental file and switches to a new one.
    pub(crate) fn next_increment(&mut self) -> Result<(), AofError> {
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

    /// The sequence number of the current incremental file.
    pub(crate) fn increment(&self) -> u64 {
        self.manifest.increments.last().map_or(0, |file| file.seq)
    }

    /// Where the base of a rewrite is to be written, before [`AofSet::adopt_base`].
    #[cfg(test)]
    pub(crate) fn temporary_base(&self) -> PathBuf {
        let base = self.manifest.next_base(&self.names.stem, "rdb");
        durable::temporary_beside(&self.names.path(&base.name))
    }

    /// Step 3 of a rewrite: makes the synced file at `temporary` the base. Its extension gives its
    /// format. `first_increment` is the first incremental file to keep.
    pub(crate) fn adopt_base(
        &mut self,
        temporary: &Path,
        first_increment: u64,
    ) -> Result<(), AofError> {
        let form = temporary.extension().and_then(OsStr::to_str).unwrap_or("rdb");
        let base = self.manifest.next_base(&self.names.stem, form);
        let path = self.names.path(&base.name);
        let next = self.manifest.with_base(base.clone(), first_increment);
        let adopted = at(&path, durable::publish(temporary, &path));
        if let Err(error) = adopted.and_then(|()| self.replace_manifest(next)) {
            if !error.is_final() {
                // No manifest lists it, and the disk may be full.
                self.delete(&[base]);
            }
            return Err(error);
        }
        self.is_named = true;
        // If both files exist, the manifest takes precedence.
        let invalidated = self.names.invalidated();
        at(&invalidated, durable::remove(&invalidated))?;
        let history = std::mem::take(&mut self.manifest.history);
        self.forget(&history)?;
        self.base_bytes = self.bytes();
        Ok(())
    }

    /// The length of the last incremental file.
    pub(super) fn increment_bytes(&self) -> u64 {
        self.open_bytes
    }

    /// Total bytes of the base and incremental files now, and after the last rewrite.
    pub(crate) fn sizes(&self) -> (u64, u64) {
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

    /// Between the rename and the directory sync, a crash may leave either manifest. So a failed
    /// sync is final: continuing with either one could be wrong.
    fn write_manifest(&self) -> Result<(), AofError> {
        let path = self.names.manifest();
        let temporary = at(&path, durable::prepare(&path, self.manifest.text().as_bytes()))?;
        at(&path, fs::rename(temporary, &path))?;
        synced(&path, durable::sync_directory_of(&path))
    }

    /// Deletes replaced files, then removes them from the manifest. Startup tolerates their
    /// absence, but a backup tool looks for each. So a full disk is only a warning here.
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

/// Opens the last incremental file and returns its length. A new one is truncated: anything that an
/// interrupted attempt left under its name is stale, and would be replayed before the new data.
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
        // The truncation must be durable before anything is appended.
        synced(&path, file.set_len(0).and_then(|()| file.sync_all()))?;
        bytes = 0;
    }
    at(&path, durable::sync_directory_of(&path))?;
    Ok((Arc::new(file), bytes))
}

#[cfg(test)]
pub(crate) mod tests;
