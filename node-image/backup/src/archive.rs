//! The continuous archive: each shard's replication stream in segments, and a catalog of them.
//!
//! Streams are appended in memory (`follow.rs`). [`Archive::publish`] uploads the segments and then
//! the catalog, so the stored catalog names only what is stored. A new process continues from it.

mod catalog;
mod chain;
pub(crate) mod follow;

pub(crate) use catalog::{Catalog, Piece};
pub(crate) use chain::Chain;

use std::sync::Mutex;

use holdfast_wire::log_mark::{self, LogMark};

use crate::error::{Reason, Result, lock};
use crate::format::{CATALOG, OBJECT_BYTES_MAX, Packer, segment_name, to_document};
use crate::store::{Store, in_parallel};

/// The mark that a request of the stream carries.
pub(crate) fn mark_in(args: &[&[u8]]) -> Result<Option<LogMark>> {
    match args {
        [b"REPLCONF", _, _, name, json] if *name == log_mark::NAME.as_bytes() => {
            serde_json::from_slice(json).map(Some).map_err(|error| {
                Reason::CorruptObject.error(format!("invalid mark in the stream: {error}"))
            })
        }
        _ => Ok(None),
    }
}

struct Segment {
    stream: String,
    start: u64,
    bytes: Vec<u8>,
}

impl Segment {
    fn end(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }

    fn upload(&self, store: &dyn Store) -> Result {
        let (name, mut packer) =
            (segment_name(&self.stream, &(self.start..self.end())), Packer::new()?);
        packer.write(&self.bytes)?;
        store.put(&name, packer.finish(&name)?)
    }
}

/// A catalog, and the segments that it needs beyond the stored one.
struct Batch {
    catalog: Catalog,
    segments: Vec<Segment>,
}

pub(crate) struct Archive {
    current: Mutex<Batch>,
    /// The stored catalog, and the batch whose upload has failed.
    stored: Mutex<(Catalog, Option<Batch>)>,
}

impl Archive {
    pub(crate) fn open(store: &dyn Store) -> Result<Self> {
        let catalog: Catalog = store.document(CATALOG)?.unwrap_or_default();
        let stored = Mutex::new((catalog.clone(), None));
        Ok(Self { current: Mutex::new(Batch { catalog, segments: Vec::new() }), stored })
    }

    pub(crate) fn with_catalog<T>(&self, change: impl FnOnce(&mut Catalog) -> T) -> T {
        change(&mut lock(&self.current).catalog)
    }

    pub(crate) fn pending_bytes(&self) -> usize {
        lock(&self.current).segments.iter().map(|segment| segment.bytes.len()).sum()
    }

    /// Appends whole requests at `start`. Each mark comes with the offset after it. False if the
    /// stream's chain does not continue there, as after a failover.
    pub(crate) fn append(
        &self,
        stream: &str,
        mut start: u64,
        bytes: &[u8],
        marks: &[(u64, LogMark)],
    ) -> bool {
        let Batch { catalog, segments } = &mut *lock(&self.current);
        let Some(chain) = catalog.open_chain(stream).filter(|chain| chain.end == start) else {
            return false;
        };
        chain.end += bytes.len() as u64;
        for chunk in bytes.chunks(OBJECT_BYTES_MAX) {
            let continues = |one: &&mut Segment| one.stream == stream && one.end() == start;
            match segments.iter_mut().rfind(continues) {
                Some(last) if last.bytes.len() + chunk.len() <= OBJECT_BYTES_MAX => {
                    last.bytes.extend_from_slice(chunk);
                }
                _ => segments.push(Segment {
                    stream: stream.to_owned(),
                    start,
                    bytes: chunk.to_vec(),
                }),
            }
            start += chunk.len() as u64;
        }
        marks.iter().all(|(offset, mark)| chain.add_mark(*offset, mark))
    }

    /// Stores everything so far, and returns the stored catalog.
    pub(crate) fn publish(&self, store: &dyn Store) -> Result<Catalog> {
        let (stored, failed) = &mut *lock(&self.stored);
        for _ in 0..=usize::from(failed.is_some()) {
            let batch = failed.get_or_insert_with(|| {
                let Batch { catalog, segments } = &mut *lock(&self.current);
                Batch { catalog: catalog.clone(), segments: std::mem::take(segments) }
            });
            in_parallel(
                &batch.segments,
                |segment| segment.upload(store),
                |done| done.map(|()| true),
            )?;
            batch.segments.clear();
            if batch.catalog != *stored {
                store.put(CATALOG, to_document(CATALOG, &batch.catalog)?)?;
            }
            *stored = std::mem::take(&mut batch.catalog);
            *failed = None;
        }
        Ok(stored.clone())
    }
}
