//! Where the terms of a document occur: a list that is sorted by term, and then by position.
//!
//! A record has the term's id in 4 bytes, and the position in as few as the last one needs.

use holdfast_types::heap;

const TERM_BYTES: usize = 4;

/// The size of a record until the list is finished.
pub(super) const RECORD_BYTES_MAX: usize = 8;

/// A longer list is not copied to a block of its exact size. Its unused pages are not resident.
const COPIED_BYTES_MAX: usize = 2 << 20;

/// Saves a usual list from growing in steps.
const FIRST_BYTES: usize = 1024;

/// The end of a longer run is found by binary search.
const FEW_RECORDS: usize = 16;

/// A list, or a part of one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Occurrences<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) record_bytes: usize,
}

pub(super) struct Builder(Vec<u8>);

impl Builder {
    pub(super) fn reusing(former: Box<[u8]>) -> Self {
        let mut bytes = former.into_vec();
        bytes.clear();
        bytes.reserve(FIRST_BYTES);
        Self(bytes)
    }

    pub(super) fn push(&mut self, term: u32, position: u32) {
        self.0.extend_from_slice(&(u64::from(position) << 32 | u64::from(term)).to_le_bytes());
    }

    /// Returns the list and the size of its records.
    pub(super) fn finish(self, position_max: u32) -> (Box<[u8]>, u8) {
        let mut size = RECORD_BYTES_MAX;
        if self.0.len() <= COPIED_BYTES_MAX {
            size -= (position_max | 1).leading_zeros() as usize / 8;
        }
        (self.into_records(size), size as u8)
    }

    pub(super) fn into_records(mut self, size: usize) -> Box<[u8]> {
        let records = self.0.as_chunks_mut::<RECORD_BYTES_MAX>().0;
        records.sort_unstable_by_key(|record| u64::from_le_bytes(*record).rotate_left(32));
        let len = records.len();
        if size < RECORD_BYTES_MAX || self.0.len() <= COPIED_BYTES_MAX {
            for at in 0..len {
                self.0.copy_within(at * RECORD_BYTES_MAX..(at + 1) * RECORD_BYTES_MAX, at * size);
            }
            self.0.truncate(len * size);
            heap::shrink(&mut self.0);
        }
        self.0.into()
    }
}

impl Occurrences<'_> {
    pub(crate) fn len(self) -> usize {
        // Most terms occur once, and a division is slow.
        if self.bytes.len() < 2 * self.record_bytes {
            self.bytes.len().min(1)
        } else {
            self.bytes.len() / self.record_bytes
        }
    }

    pub(crate) fn positions(mut self) -> impl Iterator<Item = u32> {
        std::iter::from_fn(move || self.bytes.split_off(..self.record_bytes)).map(|record| {
            let bytes = record.get(TERM_BYTES..).unwrap_or_default();
            bytes.iter().rfold(0, |position, byte| position << 8 | u32::from(*byte))
        })
    }

    /// Each term and stem.
    pub(crate) fn by_term(mut self) -> impl Iterator<Item = (u32, Self)> {
        std::iter::from_fn(move || self.term_at(0).map(|term| (term, self.take(term))))
    }

    pub(crate) fn of_term(mut self, term: u32) -> Self {
        self.bytes = self.bytes.split_at(self.bytes_below(term)).1;
        self.take(term)
    }

    /// Above every position that a record can hold.
    pub(super) fn position_end(self) -> usize {
        1 << (8 * (self.record_bytes - TERM_BYTES))
    }

    /// The size of the records of all lower terms.
    pub(super) fn bytes_below(self, term: u32) -> usize {
        let (mut first, mut len) = (0, self.len() + 1);
        while len > 1 {
            let half = len / 2;
            let is_below = self.term_at(first + half - 1).is_some_and(|it| it < term);
            (first, len) = (first + half * usize::from(is_below), len - half);
        }
        first * self.record_bytes
    }

    /// Splits off the leading records of a term.
    fn take(&mut self, term: u32) -> Self {
        let few = (0..FEW_RECORDS).find(|at| self.term_at(*at) != Some(term));
        let bytes = few.map_or_else(|| self.bytes_below(term + 1), |len| len * self.record_bytes);
        Self { bytes: self.bytes.split_off(..bytes).unwrap_or_default(), ..*self }
    }

    #[inline]
    fn term_at(self, at: usize) -> Option<u32> {
        Some(u32::from_le_bytes(*self.bytes.get(at * self.record_bytes..)?.first_chunk()?))
    }
}
