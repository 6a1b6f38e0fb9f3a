//! Values by a small number, which is free again after a removal.
//!
//! ```text
//!   id ──> pages[id / PAGE_LEN][id % PAGE_LEN]
//! ```
//!
//! One vector would be copied as a whole when it grows, and could never shrink. The lowest free id
//! is taken first, which keeps bitmaps of ids dense.
//!
//! Invariants: `free` has exactly the ids below `end` without a value. An empty page has no memory.

use std::ops::Range;

use holdfast_store::heap;
use holdfast_vectors::prefetch;
use roaring::RoaringBitmap;

const PAGE_LEN: usize = 256;

#[derive(Debug)]
pub(super) struct Slab<T> {
    pages: Vec<Page<T>>,
    free: RoaringBitmap,
    end: u32,
    len: u32,
    page_bytes: usize,
}

#[derive(Debug)]
struct Page<T> {
    slots: Vec<Option<T>>,
    len: usize,
}

impl<T> Default for Slab<T> {
    fn default() -> Self {
        Self { pages: Vec::new(), free: RoaringBitmap::new(), end: 0, len: 0, page_bytes: 0 }
    }
}

impl<T> Slab<T> {
    /// `None` if all ids are taken.
    pub(super) fn insert(&mut self, value: T) -> Option<u32> {
        let id = self.free.min().unwrap_or(self.end);
        if !self.free.remove(id) {
            self.end = id.checked_add(1)?;
        }
        let (page, at) = split(id);
        if page == self.pages.len() {
            self.pages.push(Page { slots: Vec::new(), len: 0 });
        }
        let page = self.pages.get_mut(page)?;
        if at >= page.slots.len() {
            self.page_bytes -= heap::array::<Option<T>>(page.slots.capacity());
            page.slots.resize_with(at + 1, || None);
            self.page_bytes += heap::array::<Option<T>>(page.slots.capacity());
        }
        *page.slots.get_mut(at)? = Some(value);
        page.len += 1;
        self.len += 1;
        Some(id)
    }

    pub(super) fn remove(&mut self, id: u32) -> Option<T> {
        let (page, at) = split(id);
        let page = self.pages.get_mut(page)?;
        let value = page.slots.get_mut(at)?.take()?;
        page.len -= 1;
        if page.len == 0 {
            self.page_bytes -= heap::array::<Option<T>>(std::mem::take(&mut page.slots).capacity());
        }
        self.free.insert(id);
        self.len -= 1;
        if self.len == 0 {
            *self = Self::default();
        }
        Some(value)
    }

    pub(super) fn get(&self, id: u32) -> Option<&T> {
        let (page, at) = split(id);
        self.pages.get(page)?.slots.get(at)?.as_ref()
    }

    pub(super) fn prefetch(&self, id: u32) {
        let (page, at) = split(id);
        // The value can end in the line where the next one begins.
        let slots = self.pages.get(page).and_then(|page| page.slots.get(at..));
        slots.unwrap_or_default().iter().take(2).for_each(prefetch);
    }

    pub(super) fn get_mut(&mut self, id: u32) -> Option<&mut T> {
        let (page, at) = split(id);
        self.pages.get_mut(page)?.slots.get_mut(at)?.as_mut()
    }

    pub(super) fn ids(&self) -> RoaringBitmap {
        let mut ids = RoaringBitmap::new();
        ids.insert_range(..self.end);
        ids - &self.free
    }

    /// The ids of a range that have no value.
    pub(super) fn unused(&self, ids: Range<u32>) -> impl Iterator<Item = u32> {
        self.free.range(ids.clone()).chain(self.end.max(ids.start)..ids.end)
    }

    /// Counts a bit for each id, which is about the most that `free` takes.
    pub(super) fn heap_bytes(&self) -> usize {
        self.page_bytes + heap::array::<Page<T>>(self.pages.capacity()) + self.end as usize / 8
    }
}

fn split(id: u32) -> (usize, usize) {
    (id as usize / PAGE_LEN, id as usize % PAGE_LEN)
}
