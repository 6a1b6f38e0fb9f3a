//! The saved vector graphs: a cache with one file for each, beside the data files (ADR 67).

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, ErrorKind};
use std::path::{Path, PathBuf};

use holdfast_search::IndexGraph;

use crate::base::durable;
use crate::config::Config;
use crate::config::allocator::stays_below;

const BUFFER_BYTES: usize = 64 << 10;
/// What a restore holds besides the links.
const RESTORE_BYTES_PER_VECTOR: usize = 64;
const EXTENSION: &str = "graph";

pub(crate) fn directory(config: &Config) -> PathBuf {
    super::path_in_dir(config, "search-graphs")
}

/// Starts a new graph from its file, if that is usable.
pub(crate) fn restore(directory: &Path, graph: &IndexGraph, hard_bytes: usize) {
    let path = path_of(directory, graph);
    let read = |file: File| {
        let lists = RESTORE_BYTES_PER_VECTOR * graph.worker.progress().queued;
        if !stays_below(hard_bytes, lists + 2 * file.metadata()?.len() as usize) {
            return Err(ErrorKind::OutOfMemory.into());
        }
        graph.worker.restore(&mut BufReader::with_capacity(BUFFER_BYTES, file))
    };
    match File::open(&path).and_then(read) {
        Ok(count) => {
            tracing::info!("Restored the links of {count} vectors from {}.", path.display());
        }
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => {
            tracing::warn!("Building a vector graph without {}: {error}.", path.display());
        }
    }
}

/// See [`holdfast_search::Worker::save`]. A failure leaves the former file.
pub(crate) fn save(directory: &Path, graph: &IndexGraph, may_copy: bool) {
    let (path, progress) = (path_of(directory, graph), graph.worker.progress());
    let temporary = durable::temporary_beside(&path);
    let write = || -> io::Result<()> {
        // If this fails, so does the next step.
        let _ = fs::create_dir(directory);
        let mut out = BufWriter::with_capacity(BUFFER_BYTES, File::create(&temporary)?);
        graph.worker.save(&mut out, may_copy)?;
        out.into_inner()?.sync_all()?;
        durable::publish(&temporary, &path)
    };
    match write() {
        Ok(()) => graph.worker.note_saved(progress),
        Err(error) => {
            let _ = fs::remove_file(&temporary);
            tracing::warn!(
                "Failed to save {}, so a restart takes longer: {error}.",
                path.display()
            );
        }
    }
}

/// Removes the files of all other graphs, and unfinished ones.
pub(crate) fn keep_only<'a>(directory: &Path, graphs: impl Iterator<Item = &'a IndexGraph>) {
    let kept: BTreeSet<_> = graphs.map(|graph| path_of(directory, graph)).collect();
    for path in fs::read_dir(directory).into_iter().flatten().flatten().map(|it| it.path()) {
        if path.extension().is_some_and(|it| it == EXTENSION) && !kept.contains(&path) {
            let _ = fs::remove_file(path);
        }
    }
}

fn path_of(directory: &Path, graph: &IndexGraph) -> PathBuf {
    directory.join(format!("{:016x}.{EXTENSION}", graph.id))
}
