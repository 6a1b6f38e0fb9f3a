//! The ids of the documents that have a tag, or lack a field.
//!
//! ```text
//!   One(id)  <──>  Few(sorted ids)  <──>  Many(bitmap)
//! ```
//!
//! Most tags are in very few documents, and a bitmap takes over 100 bytes for one id.
//!
//! Invariant: `Few` has at most [`FEW_MAX`] ids, and `Many` at least half as many.

use holdfast_store::heap;
use roaring::RoaringBitmap;

use super::Id;
use super::dictionary::IdList;

const FEW_MAX: usize = 64;

/// Measuring a bitmap visits each of its containers, so it is done after this many changes.
const CHANGES_PER_MEASUREMENT: u32 = 16;

const CONTAINER_BYTES: usize = 40;
const BITSET_BYTES: usize = 8192;

#[derive(Debug)]
pub(crate) enum Postings {
    One(Id),
    Few(Box<[Id]>),
    Many(Box<Many>),
}

#[derive(Debug)]
pub(crate) struct Many {
    ids: RoaringBitmap,
    len: u32,
    changes: u32,
    heap_bytes: usize,
}

impl Default for Postings {
    fn default() -> Self {
        Self::Few(Box::default())
    }
}

impl IdList for Postings {
    fn len(&self) -> usize {
        if let Self::Many(many) = self { many.len as usize } else { self.few().len() }
    }

    fn ids_from(&self, first: Id) -> impl Iterator<Item = Id> {
        let many = if let Self::Many(many) = self { Some(many.ids.range(first..)) } else { None };
        let few = self.few().iter().copied().skip_while(move |id| *id < first);
        few.chain(many.into_iter().flatten())
    }

    fn remove(&mut self, id: Id) {
        if let Self::Many(many) = self
            && many.len as usize > FEW_MAX / 2
        {
            many.len -= u32::from(many.ids.remove(id));
            return many.note_change();
        }
        let mut ids = Vec::with_capacity(self.len().saturating_sub(1));
        ids.extend(self.ids_from(0).filter(|other| *other != id));
        *self = Self::of(ids);
    }

    fn heap_bytes(&self) -> usize {
        match self {
            Self::One(_) => 0,
            Self::Few(ids) => heap::array::<Id>(ids.len()),
            Self::Many(many) => many.heap_bytes,
        }
    }

    fn moved_bytes(&self) -> usize {
        let next = heap::array::<Id>(self.few().len() + 1);
        if matches!(self, Self::Many(_)) || next == self.heap_bytes() { 0 } else { next }
    }
}

impl Postings {
    pub(crate) fn contains(&self, id: Id) -> bool {
        if let Self::Many(many) = self { many.ids.contains(id) } else { self.few().contains(&id) }
    }

    pub(super) fn insert(&mut self, id: Id) {
        if let Self::Many(many) = self {
            many.len += u32::from(many.ids.insert(id));
            return many.note_change();
        }
        if let Err(at) = self.few().binary_search(&id) {
            let (below, above) = self.few().split_at(at);
            *self = Self::of([below, &[id], above].concat());
        }
    }

    fn of(ids: Vec<Id>) -> Self {
        match *ids {
            [id] => Self::One(id),
            _ if ids.len() <= FEW_MAX => Self::Few(ids.into()),
            _ => {
                let (len, ids) = (ids.len() as u32, ids.into_iter().collect());
                let mut many = Box::new(Many { ids, len, changes: 0, heap_bytes: 0 });
                many.note_change();
                Self::Many(many)
            }
        }
    }

    fn few(&self) -> &[Id] {
        match self {
            Self::One(id) => std::slice::from_ref(id),
            Self::Few(ids) => ids,
            Self::Many(_) => &[],
        }
    }
}

impl Many {
    fn note_change(&mut self) {
        if self.changes == 0 {
            let sizes = self.ids.statistics();
            // The library reports 4 bytes for each 16-bit element of an array.
            let arrays = sizes.n_bytes_array_containers as usize / 2;
            self.heap_bytes = heap::boxed::<Self>()
                + CONTAINER_BYTES * (sizes.n_containers as usize).next_power_of_two().max(4)
                + arrays.max(heap::block(1) * sizes.n_array_containers as usize)
                + BITSET_BYTES * sizes.n_bitset_containers as usize;
        }
        self.changes = (self.changes + 1) % CHANGES_PER_MEASUREMENT;
    }
}
