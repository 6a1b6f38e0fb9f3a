//! Cleans up files left in the AOF directory by a crash or by disabling the AOF.
//!
//! ```text
//!   incomplete (temp-...)                         -> removed at startup
//!   a base numbered above the set                 -> removed at startup
//!   part of a set whose manifest is missing       -> kept under another name
//!   increments numbered above the set             -> the same
//!   a set older than the RDB file                 -> removed when that file is written
//! ```
//!
//! A base file is as large as the data, so a volume sized for two has no room for an unused third.
//! But a set that lost its manifest may be the only copy, so it is never overwritten.

use std::fs::{self, DirEntry};
use std::io;

use holdfast_store::aof::{FileKind, Manifest};

use super::{AofError, AofNames, at, read};
use crate::base::clock::unix_ms;
use crate::base::durable;

/// Removes the files that no startup will read. Call after the set is loaded.
pub(super) fn remove(names: &AofNames, manifest: &Manifest) {
    let base = manifest.base.as_ref().map_or(0, |file| file.seq);
    let increment = manifest.increments.last().map_or(0, |file| file.seq);
    let is_left = |name: &str| match part_of_set(&names.stem, name) {
        Some((FileKind::Increment, seq)) => seq > increment,
        Some((_, seq)) => seq > base,
        None => durable::abandoned(name).is_some(),
    };
    durable::clean(&names.path(""), is_left);
}

/// For a missing manifest: renames every non-empty file that looks like part of a set, so that the
/// new set does not overwrite it.
pub(super) fn set_aside(names: &AofNames) -> Result<(), AofError> {
    set_aside_except(names, None)
}

/// The same for the increments after those of this manifest, which may have lost its last lines.
pub(super) fn set_aside_except(names: &AofNames, set: Option<&Manifest>) -> Result<(), AofError> {
    let directory = names.path("");
    for entry in at(&directory, entries(names))? {
        let name = entry.file_name();
        let Some(name) = name.to_str().filter(|name| part_of_set(&names.stem, name).is_some())
        else {
            continue;
        };
        let path = entry.path();
        let is_spared = set.is_some_and(|set| {
            let last = set.increments.last().map_or(0, |file| file.seq);
            let part = part_of_set(&names.stem, name);
            !matches!(part, Some((FileKind::Increment, seq)) if seq > last)
        });
        if is_spared || at(&path, entry.metadata())?.len() == 0 {
            continue;
        }
        let kept = names.path(&format!("{name}.backup-{}", unix_ms()));
        at(&path, durable::publish(&path, &kept))?;
        tracing::warn!(
            "The AOF manifest is missing or incomplete, but {} exists. It was renamed to {}; \
             remove it if you do not need it",
            path.display(),
            kept.display()
        );
    }
    Ok(())
}

/// Removes the set, even an invalidated one, because the RDB file holds newer data. The manifest
/// goes first: from then on startup loads the RDB file, whatever else remains.
pub(crate) fn retire(names: &AofNames) -> Result<(), AofError> {
    for path in [names.manifest(), names.invalidated()] {
        // An unreadable manifest lists no files, but must still be removed.
        let set = read(path.clone()).ok().flatten().unwrap_or_default();
        at(&path, durable::remove(&path))?;
        for file in set.base.iter().chain(&set.increments).chain(&set.history) {
            let path = names.path(&file.name);
            at(&path, durable::remove(&path))?;
        }
    }
    Ok(())
}

fn entries(names: &AofNames) -> io::Result<Vec<DirEntry>> {
    match fs::read_dir(names.path("")) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        found => found?.collect(),
    }
}

/// The kind and sequence number of a file whose name matches the set's pattern.
fn part_of_set(stem: &str, name: &str) -> Option<(FileKind, u64)> {
    let (seq, form) = name.strip_prefix(stem)?.strip_prefix('.')?.split_once('.')?;
    let kind = match form {
        "incr.aof" => FileKind::Increment,
        "base.rdb" | "base.aof" => FileKind::Base,
        _ => return None,
    };
    Some((kind, seq.parse().ok()?))
}
