//! Atomic file replacement: temporary file, fsync, rename, fsync of the directory.
//!
//! After a crash the file has either its old or its new contents.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// Makes `path` hold `bytes`, durably.
pub(crate) fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = prepare(path, bytes)?;
    publish(&temporary, path).inspect_err(|_| _ = fs::remove_file(&temporary))
}

/// Writes and syncs a file next to `path`, for [`publish`]. A failure leaves no partial file.
pub(crate) fn prepare(path: &Path, bytes: &[u8]) -> io::Result<PathBuf> {
    let temporary = temporary_beside(path);
    let mut file = File::create(&temporary)?;
    let written = file.write_all(bytes).and_then(|()| file.sync_all());
    if written.is_err() {
        // Report the write error. A failure to remove the file adds nothing.
        let _ = fs::remove_file(&temporary);
    }
    written.map(|()| temporary)
}

/// Renames a file that is already synced, and makes the name durable.
pub(crate) fn publish(temporary: &Path, path: &Path) -> io::Result<()> {
    fs::rename(temporary, path)?;
    sync_directory_of(path)
}

/// Removes a file durably. A missing file is not an error.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        result => result?,
    }
    sync_directory_of(path)
}

/// Makes the names in the directory of `path` durable.
pub(crate) fn sync_directory_of(path: &Path) -> io::Result<()> {
    let directory = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    File::open(directory)?.sync_all()
}

/// A temporary file name next to `path`.
pub(crate) fn temporary_beside(path: &Path) -> PathBuf {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    path.with_file_name(format!("temp-{}-{name}", std::process::id()))
}

/// Returns the final name of a [`temporary_beside`] file whose writer has exited. Our own PID
/// counts as a previous process's, as happens in a container, so call this only at startup.
pub(crate) fn abandoned(name: &str) -> Option<&str> {
    let (writer, wanted) = name.strip_prefix("temp-")?.split_once('-')?;
    let writer: u32 = writer.parse().ok()?;
    let is_gone = writer == std::process::id() || !Path::new(&format!("/proc/{writer}")).exists();
    is_gone.then_some(wanted)
}

/// Removes the files of a directory whose names match `left`, on a best-effort basis.
pub(crate) fn clean(directory: &Path, left: impl Fn(&str) -> bool) {
    let removed = fs::read_dir(directory).and_then(|entries| {
        for entry in entries {
            let entry = entry?;
            if entry.file_name().to_str().is_some_and(&left) {
                remove(&entry.path())?;
                tracing::info!("Removed the incomplete file {}", entry.path().display());
            }
        }
        Ok(())
    });
    if let Err(error) = removed {
        tracing::warn!("failed to remove leftover files in {}: {error}", directory.display());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaces_the_whole_and_leaves_no_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("nodes.conf");
        replace(&path, b"first, longer").unwrap();
        replace(&path, b"second").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"second");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
        remove(&path).unwrap();
        remove(&path).unwrap();
        assert!(!path.exists());
    }
}
