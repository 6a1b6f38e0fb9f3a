//! Keeps the data files out of the page cache before a lower memory limit (ADR 57).
//!
//! The kubelet lowers a running container's limit only if its usage is below the new one, and it
//! counts cached files as usage. So the operator sets `holdfast-shrink` first.

use std::fs::{self, File};
use std::path::Path;

use rustix::fs::{Advice, fadvise};

/// Drops the clean pages of the files in `dir`, and in `depth` levels of directories below it. This
/// is only a hint, so errors are ignored.
pub(super) fn release(dir: &Path, depth: u8) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        match entry.file_type() {
            Ok(kind) if kind.is_dir() && depth > 0 => release(&entry.path(), depth - 1),
            Ok(kind) if kind.is_file() => {
                if let Ok(file) = File::open(entry.path()) {
                    let _ = fadvise(&file, 0, None, Advice::DontNeed);
                }
            }
            _ => {}
        }
    }
}
