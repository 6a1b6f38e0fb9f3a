//! The vectors of one field of a search index, with a graph that another thread maintains.
//!
//! ```text
//!   handles   0 . . . . . . . . . . . . | unlinked_from . . . . | next
//!             in the graph: walked        queued: scanned exactly
//! ```
//!
//! An insertion into the graph takes up to milliseconds, which the command thread cannot spare. So
//! the index holds all live vectors itself, without a lock, and only queues the graph's work. The
//! queue and the graph share each vector's memory with it.
//!
//! Invariants: the worker inserts by ascending handle. The graph holds every live handle below
//! `unlinked_from`, and higher ones only after a restore. Any other handle in it has a removal that
//! is not committed yet.

mod reader;
#[cfg(test)]
mod tests;
mod worker;

use std::collections::BTreeMap;
use std::sync::Arc;

pub use reader::Reader;
use worker::Shared;
pub use worker::Worker;

use crate::heap;
use crate::space::{Space, Vector};

/// An entry of a B-tree that is filled in ascending sequence, and so is half full.
const TREE_ENTRY_BYTES: usize = 36;

/// Identifies a vector in its index. Handles ascend and are never reused.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Handle(pub u64);

/// See the module.
#[derive(Debug)]
pub struct VectorIndex {
    space: Space,
    vectors: BTreeMap<Handle, Vector>,
    next: Handle,
    /// `None` for FLAT.
    shared: Option<Arc<Shared>>,
    bytes_each: usize,
}

impl VectorIndex {
    /// An index that is only scanned.
    pub fn flat(space: Space) -> Self {
        let bytes_each = space.vector_bytes() + TREE_ENTRY_BYTES;
        Self { space, vectors: BTreeMap::new(), next: Handle(0), shared: None, bytes_each }
    }

    /// An index with a graph. The same seed, calls and steps of the worker give the same graph.
    pub fn hnsw(space: Space, m: usize, ef_construction: usize, seed: u64) -> Self {
        let flat = Self::flat(space);
        // Two slots of 16 bytes, and a list that is about three quarters full.
        let node_bytes = TREE_ENTRY_BYTES + 32 + heap::block(6 * m.clamp(2, 64) + 8);
        let shared = Some(Arc::new(Shared::new(space, m, ef_construction, seed)));
        Self { shared, bytes_each: flat.bytes_each + node_bytes, ..flat }
    }

    /// The space of its vectors.
    pub fn space(&self) -> &Space {
        &self.space
    }

    /// Adds a vector of its space. Readers see it at once.
    pub fn add(&mut self, vector: Vector) -> Handle {
        let handle = self.next;
        self.next.0 += 1;
        if let Some(shared) = &self.shared {
            shared.queue_insertion(handle, vector.clone());
        }
        self.vectors.insert(handle, vector);
        handle
    }

    /// Removes a vector, if it is there. Readers miss it at once.
    pub fn remove(&mut self, handle: Handle) {
        if let (Some(_), Some(shared)) = (self.vectors.remove(&handle), &self.shared) {
            shared.queue_removal(handle, self.vectors.is_empty());
        }
    }

    /// Whether the handle is live and has this vector.
    pub fn holds(&self, handle: Handle, vector: &Vector) -> bool {
        self.vectors.get(&handle) == Some(vector)
    }

    /// The number of live vectors.
    pub fn len(&self) -> usize {
        self.vectors.len()
    }

    /// An estimate of its memory once the worker has caught up.
    pub fn heap_bytes(&self) -> usize {
        self.len() * self.bytes_each
    }

    /// The insertions that the graph still lacks. The worker may also have removals to do.
    pub fn backlog(&self) -> usize {
        self.shared.as_ref().map_or(0, |shared| shared.backlog())
    }

    /// `None` for FLAT.
    pub fn worker(&self) -> Option<Worker> {
        self.shared.as_ref().map(Worker::new)
    }

    /// Answers one step of a query. The graph does not change while a reader exists. There may be
    /// several at once.
    pub fn reader(&self, query: &Vector) -> Reader<'_> {
        Reader::new(self, query.clone())
    }
}
