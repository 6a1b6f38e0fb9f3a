//! A byte array of fixed length whose clones share their pages: the tables of filters and sketches.
//!
//! ```text
//!   | page | zeros | page | tail |      a write copies one page, if a clone shares it
//! ```
//!
//! With one allocation, the first write during a snapshot would copy a filter of a gigabyte, and
//! creating it would block all clients. A page of zeros is allocated by its first write. That write
//! cannot be refused, so the page counts from the start, also as resident ([`promised_bytes`]).

use std::borrow::Cow;
use std::iter::once;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use crate::format::{DecodeError, Field, Fields};
use crate::{heap, unshared};

/// With the two reference counts, this fills a size class. No integer of up to 16 bytes at a
/// multiple of its size crosses a page.
const PAGE_BYTES: usize = 8192 - 16;

/// A longer array is written page by page, and so without compression.
const WHOLE_BYTES_MAX: usize = 1 << 20;

static ZEROS: [u8; PAGE_BYTES] = [0; PAGE_BYTES];

static PROMISED_BYTES: AtomicUsize = AtomicUsize::new(0);

/// The pages that this process's filters and sketches will allocate as they fill.
pub fn promised_bytes() -> usize {
    PROMISED_BYTES.load(Relaxed)
}

/// The part of [`promised_bytes`] that an array and its clones have together.
#[derive(Debug)]
struct Promise(AtomicUsize);

impl Promise {
    fn settle(&self, bytes: usize) {
        let before = self.0.try_update(Relaxed, Relaxed, |left| Some(left.saturating_sub(bytes)));
        PROMISED_BYTES.fetch_sub(before.unwrap_or(0).min(bytes), Relaxed);
    }
}

impl Drop for Promise {
    fn drop(&mut self) {
        self.settle(usize::MAX);
    }
}

/// See the module. Bytes beyond the end read as zero, and writes to them are ignored.
#[derive(Debug, Clone)]
pub(crate) struct Pages {
    pages: Vec<Option<Arc<[u8]>>>,
    len: usize,
    promise: Option<Arc<Promise>>,
}

impl Pages {
    pub(crate) fn zeroed(len: usize) -> Self {
        Self { pages: vec![None; len.div_ceil(PAGE_BYTES)], len, promise: None }.promised()
    }

    /// A sole page is allocated at once, which costs less than a promise.
    fn promised(mut self) -> Self {
        if self.pages.len() <= 1 {
            self.page_mut(0);
            return self;
        }
        let missing = self.pages.iter().enumerate().filter(|(_, page)| page.is_none());
        let bytes = missing.map(|(index, _)| self.zeros(index).len()).sum();
        PROMISED_BYTES.fetch_add(bytes, Relaxed);
        Self { promise: Some(Arc::new(Promise(AtomicUsize::new(bytes)))), ..self }
    }

    /// Reads a string field.
    pub(crate) fn decode(fields: &mut Fields) -> Result<Self, DecodeError> {
        let mut all = Self::zeroed(0);
        let mut open = Vec::new();
        let mut close = |page: &[u8]| {
            all.pages.push(page.iter().any(|byte| *byte != 0).then(|| page.into()));
            all.len += page.len();
        };
        fields.parts(|part| {
            open.extend(part);
            let (full, _) = open.as_chunks::<PAGE_BYTES>();
            full.iter().for_each(|page| close(page));
            open.drain(..full.len() * PAGE_BYTES);
        })?;
        if !open.is_empty() {
            close(&open);
        }
        heap::shrink(&mut all.pages);
        Ok(all.promised())
    }

    /// The memory of an array of `len` bytes.
    pub(crate) const fn heap_bytes_of(len: usize) -> usize {
        let tail = if len.is_multiple_of(PAGE_BYTES) { 0 } else { heap::shared(len % PAGE_BYTES) };
        let pointers = heap::array::<Option<Arc<[u8]>>>(len.div_ceil(PAGE_BYTES));
        let promise = if len > PAGE_BYTES { heap::shared(size_of::<Promise>()) } else { 0 };
        len / PAGE_BYTES * heap::shared(PAGE_BYTES) + tail + pointers + promise
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        Self::heap_bytes_of(self.len)
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// The `N` bytes at `at`, which must be a multiple of `N`.
    pub(crate) fn get<const N: usize>(&self, at: usize) -> [u8; N] {
        let page = self.pages.get(at / PAGE_BYTES).and_then(Option::as_deref);
        let bytes = page.and_then(|page| page.get(at % PAGE_BYTES..)?.first_chunk());
        bytes.copied().unwrap_or([0; N])
    }

    /// Sets the `N` bytes at `at`, which must be a multiple of `N`.
    pub(crate) fn set<const N: usize>(&mut self, at: usize, bytes: [u8; N]) {
        let page = self.page_mut(at / PAGE_BYTES);
        if let Some(old) = page.and_then(|page| page.get_mut(at % PAGE_BYTES..)?.first_chunk_mut())
        {
            *old = bytes;
        }
    }

    /// Copies up to `len` bytes from `at`.
    pub(crate) fn read(&self, at: usize, len: usize) -> Vec<u8> {
        let (mut bytes, mut skip) = (Vec::new(), at % PAGE_BYTES);
        for page in (at / PAGE_BYTES..self.pages.len()).map(|index| self.page(index)) {
            let rest = page.get(std::mem::take(&mut skip)..).unwrap_or_default();
            bytes.extend_from_slice(rest.get(..len - bytes.len()).unwrap_or(rest));
            if bytes.len() == len {
                break;
            }
        }
        bytes
    }

    /// The bytes from `at` to the end of their page.
    pub(crate) fn rest_of_page(&self, at: usize) -> &[u8] {
        self.page(at / PAGE_BYTES).get(at % PAGE_BYTES..).unwrap_or_default()
    }

    /// The first position from `at` whose page is allocated. The bytes before it are zero.
    pub(crate) fn next_allocated(&self, at: usize) -> Option<usize> {
        let skipped = self.pages.get(at / PAGE_BYTES..)?.iter().position(Option::is_some)?;
        Some(at.max((at / PAGE_BYTES + skipped) * PAGE_BYTES)).filter(|at| *at < self.len)
    }

    /// Drops an array that is part of a value, and reports the pages that stay with a clone.
    pub(crate) fn discard(self) {
        for page in self.pages.iter().flatten() {
            if Arc::strong_count(page) > 1 {
                unshared::add(heap::shared(page.len()));
            }
        }
    }

    /// Overwrites the bytes from `at`.
    pub(crate) fn write(&mut self, mut at: usize, mut bytes: &[u8]) {
        while !bytes.is_empty() && at < self.len {
            let page = self.page_mut(at / PAGE_BYTES);
            let old = page.and_then(|page| page.get_mut(at % PAGE_BYTES..)).unwrap_or_default();
            let (head, rest) = bytes.split_at(bytes.len().min(old.len()));
            old.split_at_mut(head.len()).0.copy_from_slice(head);
            (at, bytes) = (at + head.len(), rest);
        }
    }

    /// The array as one string.
    pub(crate) fn fields(&self) -> Box<dyn Iterator<Item = Field<'_>> + '_> {
        if self.len <= WHOLE_BYTES_MAX {
            return Box::new(once(Field::Text(self.read(0, self.len).into())));
        }
        let parts = (0..self.pages.len()).map(|index| Field::Part(Cow::Borrowed(self.page(index))));
        Box::new(once(Field::Long(self.len as u64)).chain(parts))
    }

    /// See [`crate::Object::parts`].
    pub(crate) fn parts(&self) -> usize {
        self.pages.len()
    }

    /// See [`crate::Object::free_parts`].
    pub(crate) fn free_parts(&mut self, count: usize) -> usize {
        let freed = count.min(self.pages.len());
        self.pages.truncate(self.pages.len() - freed);
        freed
    }

    fn zeros(&self, index: usize) -> &'static [u8] {
        ZEROS.get(..self.len.saturating_sub(index * PAGE_BYTES)).unwrap_or(&ZEROS)
    }

    fn page(&self, index: usize) -> &[u8] {
        self.pages.get(index).and_then(Option::as_deref).unwrap_or_else(|| self.zeros(index))
    }

    fn page_mut(&mut self, index: usize) -> Option<&mut [u8]> {
        let zeros = self.zeros(index);
        let page = self.pages.get_mut(index)?.get_or_insert_with(|| {
            self.promise.iter().for_each(|promise| promise.settle(zeros.len()));
            zeros.into()
        });
        if Arc::strong_count(page) > 1 {
            unshared::add(heap::shared(page.len()));
        }
        Some(Arc::make_mut(page))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_copies_one_page_and_leaves_the_clone_as_it_was() {
        let mut pages = Pages::zeroed(3 * PAGE_BYTES + 5);
        pages.write(PAGE_BYTES - 2, b"abcd");
        pages.write(3 * PAGE_BYTES + 3, b"xyz");
        let (clone, before) = (pages.clone(), unshared::total());
        pages.set(PAGE_BYTES, *b"CD");
        assert_eq!(unshared::total() - before, 8192);
        assert_eq!(pages.read(PAGE_BYTES - 3, 6), b"\0abCD\0");
        assert_eq!(clone.get(PAGE_BYTES), *b"cd");
        assert_eq!(pages.read(3 * PAGE_BYTES + 2, 9), b"\0xy");
    }

    #[test]
    fn arrays_of_any_length_come_back_from_their_fields() {
        for len in [0, 1, PAGE_BYTES, PAGE_BYTES + 1, WHOLE_BYTES_MAX + 7] {
            let mut pages = Pages::zeroed(len);
            (0..len).step_by(20_000).for_each(|at| pages.set(at, [7]));
            let mut fields = Fields::default();
            pages.fields().for_each(|field| fields.push(field.into_owned()));
            let again = Pages::decode(&mut fields).unwrap();
            assert_eq!((again.len(), again.read(0, len)), (len, pages.read(0, len)));
        }
    }
}
