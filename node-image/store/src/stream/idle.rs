//! A group's pending entries in the order of their idle time, for XREADGROUP CLAIM and XNACK.
//!
//! The index is built when a group first needs it, so other groups pay nothing for it. It is a
//! [`ChunkMap`], so that a write under a snapshot copies one chunk of it.
//!
//! An entry that XNACK has *released* has no consumer. Its delivery time is a sequence number
//! counted from `i64::MIN`. So released entries come first, in the order of their release.

use super::{IdMap, Pending, StreamId, chunk_map::ChunkMap};
use crate::heap;

/// Delivery times with their ids.
type Entries = ChunkMap<(i64, StreamId), ()>;

/// The index. It is derived data, so any two are equal.
#[derive(Clone, Debug, Default)]
pub(super) struct IdleIndex {
    entries: Option<Box<Entries>>,
    released: usize,
}

impl IdleIndex {
    pub(super) fn build(&mut self, pending: &IdMap<Pending>) {
        self.entries.get_or_insert_with(|| {
            // Times mostly rise with the ids. Sorting them first would take a second copy.
            let mut entries = Box::<Entries>::default();
            for (id, pending) in pending.iter() {
                entries.insert((pending.delivered_ms, id), ());
            }
            entries
        });
    }

    pub(super) fn is_built(&self) -> bool {
        self.entries.is_some()
    }

    /// Records a change of an entry's delivery time. `None` means that it is not pending.
    pub(super) fn moved(&mut self, id: StreamId, from_ms: Option<i64>, to_ms: Option<i64>) {
        let Some(entries) = &mut self.entries else { return };
        if let Some(from_ms) = from_ms {
            self.released -= usize::from(entries.remove((from_ms, id)).is_some() && from_ms < 0);
        }
        if let Some(to_ms) = to_ms {
            self.released += usize::from(entries.insert((to_ms, id), ()).is_none() && to_ms < 0);
        }
    }

    /// The entries delivered up to this time, oldest first.
    pub(super) fn until(&self, at_ms: i64) -> impl DoubleEndedIterator<Item = (i64, StreamId)> {
        self.entries.iter().flat_map(move |entries| entries.ids_until((at_ms, StreamId::MAX)))
    }

    /// The delivery time for the next released entry.
    pub(super) fn next_release(&self) -> i64 {
        self.until(-1).next_back().map_or(i64::MIN, |(last, _)| last + 1)
    }

    pub(super) fn released(&self) -> usize {
        self.released
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.entries.as_ref().map_or(0, |entries| heap::boxed::<Entries>() + entries.heap_bytes())
    }
}

impl PartialEq for IdleIndex {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for IdleIndex {}
