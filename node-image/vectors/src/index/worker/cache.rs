//! Saves a worker's graph, and starts a new graph from a saved one.
//!
//! A restored graph has most of the handles below some end. The others, its *gaps*, stay queued.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::sync::Arc;

use super::{Handle, Linked, Planned, Queue, Shared, Vector, Worker};

/// The queue is copied in parts of this length, because writers wait meanwhile.
const COPIED_AT_ONCE: usize = 1024;

/// How far a graph has come.
#[derive(Debug, Clone, Copy, Default)]
pub struct GraphProgress {
    /// The vectors in the graph.
    pub linked: usize,
    /// Those that wait for it.
    pub queued: usize,
    /// Its insertions and removals since it was saved or restored.
    pub unsaved: usize,
    /// Its memory without the vectors, which is more than its saved size.
    pub bytes: usize,
    /// It has never had a vector.
    pub is_new: bool,
}

impl Worker {
    /// All zero if the index is gone.
    pub fn progress(&self) -> GraphProgress {
        self.0.upgrade().map_or_else(GraphProgress::default, |shared| {
            let (queue, Linked { graph, .. }) = (shared.queue(), &*shared.linked());
            GraphProgress {
                linked: graph.len(),
                queued: queue.insertions.len(),
                unsaved: queue.unsaved,
                bytes: graph.heap_bytes() - graph.len() * graph.space().vector_bytes(),
                is_new: !queue.has_begun,
            }
        })
    }

    /// With `may_copy`, steps go on meanwhile, and copy up to [`GraphProgress::bytes`].
    pub fn save(&self, out: &mut dyn Write, may_copy: bool) -> io::Result<()> {
        let shared = self.0.upgrade().ok_or_else(gone)?;
        shared.queue().is_frozen = !may_copy;
        let graph = shared.linked().graph.clone();
        let written = graph.write_cache(out);
        drop(graph);
        shared.queue().is_frozen = false;
        written
    }

    /// Call it once a save is durable, with the progress from before that save.
    pub fn note_saved(&self, saved: GraphProgress) {
        if let Some(shared) = self.0.upgrade() {
            let mut queue = shared.queue();
            queue.unsaved = queue.unsaved.saturating_sub(saved.unsaved);
        }
    }

    /// Gives a new graph the saved links of its queued vectors, and returns how many have some.
    pub fn restore(&self, input: &mut dyn Read) -> io::Result<usize> {
        let Some(shared) = self.0.upgrade() else { return Ok(0) };
        let (_turn, mut queue) = (shared.turn(), shared.queue());
        let last = queue.insertions.keys().next_back().filter(|_| !queue.has_begun);
        let Some(end) = last.map(|last| Handle(last.0 + 1)) else { return Ok(0) };
        // Nothing is there to be cleared.
        (queue.is_all_removed, queue.planned, queue.is_restoring) = (false, None, true);
        drop(queue);
        let empty = shared.linked().graph.clone();
        // Nothing counts the vectors of a dropped index, so they must not stay.
        let check = || (Arc::strong_count(&shared) > 1).then_some(()).ok_or_else(gone);
        let read = empty.read_cache(input, shared.queued_below(end), check);
        let (graph, others) = read.inspect_err(|_| shared.queue().is_restoring = false)?;
        let others: BTreeMap<_, _> =
            others.into_iter().map(|(key, it)| (Handle(key), it)).collect();
        let ids = graph.ids().filter_map(|id| Some((Handle(graph.key(id)?), id))).collect();
        let gaps: Vec<_> = others.keys().copied().collect();
        let (len, unlinked_from) = (graph.len(), gaps.first().copied().unwrap_or(end));
        let linked = Linked { graph, unlinked_from, ids, gaps, gaps_end: end };
        let mut queue = shared.queue();
        (queue.planned, queue.has_begun) = (Some(Planned::Restoring(linked.into(), others)), true);
        shared.try_commit(&mut queue);
        Ok(len)
    }
}

impl Shared {
    fn queued_below(&self, end: Handle) -> impl Iterator<Item = (u64, Vector)> {
        let mut next = Handle(0);
        let parts = std::iter::from_fn(move || {
            let queue = self.queue();
            let part = queue.insertions.range(next..end).take(COPIED_AT_ONCE);
            let part: Vec<_> = part.map(|(handle, vector)| (handle.0, vector.clone())).collect();
            next = Handle(part.last()?.0 + 1);
            Some(part)
        });
        parts.flatten()
    }
}

impl Queue {
    /// Keeps only the gaps of a restored graph, and what has come since.
    pub(super) fn on_restored(&mut self, mut gaps: BTreeMap<Handle, Vector>, end: Handle) {
        self.removals.retain(|handle| gaps.remove(handle).is_none());
        gaps.extend(self.insertions.range(end..).map(|(handle, it)| (*handle, it.clone())));
        self.unused = Some(Box::new(std::mem::replace(&mut self.insertions, gaps)));
        self.is_restoring = false;
    }
}

fn gone() -> io::Error {
    io::Error::other("its index is gone")
}
