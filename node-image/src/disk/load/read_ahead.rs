//! Reads, checksums and decodes files on a separate thread while the command thread loads them.
//!
//! Only a few chunks are in flight, so the thread is never far ahead.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, sync_channel};

use super::{LoadError, Loaded, Loader, LogEnd, Progress};

/// Maximum parts queued for the command thread.
const PARTS_MAX: usize = 4;
/// A part ends with each chunk of the file, or after this many items.
const LOADED_MAX: usize = 1024;

/// Consecutive items of one file.
#[derive(Debug, Default)]
pub(crate) struct Part {
    /// Each item with its end offset, if it is in the last file.
    pub loaded: Vec<(Loaded, Option<u64>)>,
    /// Bytes read so far and bytes in all.
    pub progress: (u64, u64),
    /// Set in the last part: where the log ends, or why the rest cannot be read.
    pub end: Option<Result<Option<LogEnd>, LoadError>>,
}

/// The command thread's handle. Dropping it ends the thread.
#[derive(Debug)]
pub(crate) struct ReadAhead {
    /// The parts, in order.
    pub parts: Receiver<Part>,
    last_file: Option<PathBuf>,
}

impl ReadAhead {
    /// Begins to read.
    pub(crate) fn start(mut loader: Loader) -> io::Result<Self> {
        let last_file = loader.files.back().cloned();
        let (sender, parts) = sync_channel(PARTS_MAX);
        std::thread::Builder::new().name("load".to_owned()).spawn(move || {
            loop {
                let part = next_part(&mut loader);
                let is_last = part.end.is_some();
                if sender.send(part).is_err() || is_last {
                    return;
                }
            }
        })?;
        Ok(Self { parts, last_file })
    }

    /// The last of the files.
    pub(crate) fn last_file(&self) -> Option<&Path> {
        self.last_file.as_deref()
    }
}

fn next_part(loader: &mut Loader) -> Part {
    let mut part = Part::default();
    while part.end.is_none() && part.loaded.len() < LOADED_MAX {
        match loader.go_on() {
            Ok(Progress::Loaded(loaded)) => {
                part.loaded.push((loaded, loader.place_in_last().map(|(_, end)| end)));
            }
            Ok(Progress::Reading) => break,
            Ok(Progress::Done) => part.end = Some(Ok(loader.log_end())),
            Err(error) => part.end = Some(Err(error)),
        }
    }
    part.progress = loader.progress();
    part
}
