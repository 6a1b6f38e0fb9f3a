//! An array that grows by pages, and whose clones share them.
//!
//! ```text
//!   | page | page | page | last |      a write copies one page, if a clone shares it
//! ```
//!
//! One allocation would have to be copied as a whole to grow, and at the first write during a
//! snapshot. Only the first page starts small, so that a small graph takes little memory.
//!
//! Invariant: every page but the last has `PAGE_ITEMS` items. Unused items have the default value.

use std::sync::Arc;

use crate::heap;

/// With the two reference counts, items of 16 bytes fill a size class.
const PAGE_ITEMS: usize = 63;

#[derive(Debug, Clone, Default)]
pub(crate) struct Pages<T> {
    pages: Vec<Arc<[T]>>,
}

impl<T: Clone + Default> Pages<T> {
    #[inline]
    pub(crate) fn get(&self, at: usize) -> Option<&T> {
        self.pages.get(at / PAGE_ITEMS)?.get(at % PAGE_ITEMS)
    }

    /// Replaces an item, or adds the next one. Returns the old item, and the bytes that only a
    /// clone holds from now on. `owned` is the memory that the copy of an item allocates.
    pub(crate) fn set(&mut self, at: usize, item: T, owned: impl Fn(&T) -> usize) -> (T, usize) {
        let (index, offset) = (at / PAGE_ITEMS, at % PAGE_ITEMS);
        while self.pages.len() <= index {
            self.pages.push(Arc::new([]));
        }
        let page = &mut self.pages[index];
        let mut unshared = 0;
        if Arc::strong_count(page) > 1 {
            unshared = Self::page_bytes(page.len()) + page.iter().map(owned).sum::<usize>();
        }
        if page.len() <= offset {
            let len = if index == 0 { (2 * offset + 1).min(PAGE_ITEMS) } else { PAGE_ITEMS };
            *page = (0..len).map(|at| page.get(at).cloned().unwrap_or_default()).collect();
        }
        (std::mem::replace(&mut Arc::make_mut(page)[offset], item), unshared)
    }

    /// Drops the last page. Returns how many items it had room for.
    pub(crate) fn pop_page(&mut self) -> usize {
        self.pages.pop().map_or(0, |page| page.len())
    }

    /// Without what the items own.
    pub(crate) fn heap_bytes(&self) -> usize {
        let each = self.pages.first().map_or(0, |page| Self::page_bytes(page.len()));
        self.pages.len() * each + heap::block(size_of_val(self.pages.as_slice()))
    }

    fn page_bytes(items: usize) -> usize {
        heap::shared(items * size_of::<T>())
    }
}
