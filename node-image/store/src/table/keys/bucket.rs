//! A bucket of the key table: one cache line, plus an overflow array.

use crate::entry::{Content, Entry, allocated};

/// The number of entries stored inline in a bucket.
const FIRST: usize = 6;

#[derive(Debug, Default)]
#[repr(align(64))]
pub(super) struct Bucket {
    first: [Option<Entry>; FIRST],
    more: Option<Box<[Entry]>>,
}

const _: () = assert!(size_of::<Bucket>() == 64);

/// Prefetches a cache line. Any address is allowed, because nothing is dereferenced.
#[cfg(target_arch = "x86_64")]
#[allow(unsafe_code)]
pub(crate) fn prefetch(address: *const u8) {
    use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
    // SAFETY: a prefetch has no effect but on the cache, whatever the address.
    unsafe { _mm_prefetch::<_MM_HINT_T0>(address.cast()) }
}

/// Stable Rust has no prefetch intrinsic for other architectures.
#[cfg(not(target_arch = "x86_64"))]
pub(crate) fn prefetch(_: *const u8) {}

/// Prefetches the cache lines of an entry with a short key and a short string.
fn prefetch_whole(entry: &Entry) {
    const SHORT_BYTES: usize = 48;
    let address = entry.address();
    prefetch(address);
    prefetch(address.wrapping_add(SHORT_BYTES - 1));
}

/// Prefetches an entry that a command is about to use, with a string of about 100 bytes.
fn prefetch_wanted(entry: &Entry) {
    for offset in [0, 64, 128] {
        prefetch(entry.address().wrapping_add(offset));
    }
}

/// The heap size of an overflow array of `len` entries.
fn more_bytes(len: usize) -> usize {
    allocated(len * size_of::<Entry>())
}

impl Bucket {
    pub(super) fn iter(&self) -> impl Iterator<Item = &Entry> {
        let more = self.more.as_deref().unwrap_or_default();
        self.first.iter().map_while(Option::as_ref).chain(more)
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Entry> {
        let more = self.more.as_deref_mut().unwrap_or_default();
        self.first.iter_mut().map_while(Option::as_mut).chain(more)
    }

    /// Prefetches all entries, for a caller that is about to read each one.
    pub(super) fn prefetch_all(&self) {
        self.iter().for_each(prefetch_whole);
    }

    /// Prefetches the heap data of the entries' values.
    pub(super) fn prefetch_values(&self) {
        for entry in self.iter() {
            if let Content::Value(value) = entry.content() {
                value.prefetch();
            }
        }
    }

    pub(super) fn len(&self) -> usize {
        match &self.more {
            Some(more) => FIRST + more.len(),
            None => self.first.iter().filter(|cell| cell.is_some()).count(),
        }
    }

    pub(super) fn get(&self, index: usize) -> Option<&Entry> {
        match index.checked_sub(FIRST) {
            Some(index) => self.more.as_deref()?.get(index),
            None => self.first.get(index)?.as_ref(),
        }
    }

    pub(super) fn get_mut(&mut self, index: usize) -> Option<&mut Entry> {
        match index.checked_sub(FIRST) {
            Some(index) => self.more.as_deref_mut()?.get_mut(index),
            None => self.first.get_mut(index)?.as_mut(),
        }
    }

    /// Prefetches the entry with this tag. If it can only be in the overflow array, prefetches that
    /// instead and returns false.
    pub(super) fn prefetch_entry(&self, tag: usize) -> bool {
        if let Some(entry) = self.first.iter().flatten().find(|entry| entry.tag() == tag) {
            prefetch_wanted(entry);
            return true;
        }
        let Some(more) = &self.more else { return true };
        prefetch(more.as_ptr().cast());
        false
    }

    /// Prefetches the entry with this tag from the overflow array, after that was prefetched.
    pub(super) fn prefetch_entry_behind(&self, tag: usize) {
        let more = self.more.as_deref().unwrap_or_default();
        if let Some(entry) = more.iter().find(|entry| entry.tag() == tag) {
            prefetch_wanted(entry);
        }
    }

    /// The first entry with this tag, which is probably the wanted key's.
    pub(super) fn likely(&self, tag: usize) -> Option<&Entry> {
        self.iter().find(|entry| entry.tag() == tag)
    }

    /// Consumes the bucket and yields its entries.
    pub(super) fn into_entries(self) -> impl Iterator<Item = Entry> {
        let more = self.more.map_or_else(Vec::new, Vec::from);
        self.first.into_iter().flatten().chain(more)
    }

    /// The heap size of the overflow array.
    pub(super) fn more_bytes(&self) -> usize {
        self.more.as_deref().map_or(0, |more| more_bytes(more.len()))
    }

    /// Where the entry of a key is.
    pub(super) fn position(&self, tag: usize, key: &[u8]) -> Option<usize> {
        self.iter().position(|entry| {
            entry.tag() == tag && {
                // The value's cache lines then arrive together with the key's.
                prefetch_wanted(entry);
                entry.key() == key
            }
        })
    }

    /// Adds an entry. Returns the number of bytes by which the overflow array grew.
    pub(super) fn push(&mut self, entry: Entry) -> usize {
        if let Some(cell) = self.first.iter_mut().find(|cell| cell.is_none()) {
            *cell = Some(entry);
            return 0;
        }
        let mut more = self.more.take().map_or_else(Vec::new, Vec::from);
        let before = more_bytes(more.len());
        more.reserve_exact(1);
        more.push(entry);
        let after = more_bytes(more.len());
        self.more = Some(more.into_boxed_slice());
        after - before
    }

    /// Removes the last entry. Also returns the bytes by which the overflow array shrank.
    pub(super) fn pop(&mut self) -> (Option<Entry>, usize) {
        let Some(more) = self.more.take() else {
            let last = self.first.iter_mut().rev().find(|cell| cell.is_some());
            return (last.and_then(Option::take), 0);
        };
        let mut more = Vec::from(more);
        let before = more_bytes(more.len());
        let last = more.pop();
        let after = more_bytes(more.len());
        self.more = (!more.is_empty()).then(|| more.into_boxed_slice());
        (last, before - after)
    }

    /// Removes the entry at an index. The last entry fills the gap.
    pub(super) fn remove(&mut self, index: usize) -> (Option<Entry>, usize) {
        let (last, freed) = self.pop();
        match (last, self.get_mut(index)) {
            (Some(last), Some(gap)) => (Some(std::mem::replace(gap, last)), freed),
            (last, _) => (last, freed),
        }
    }
}
