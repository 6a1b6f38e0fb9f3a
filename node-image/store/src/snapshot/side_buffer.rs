//! The side buffer: old states of entries that changed before the snapshot reached them.
//!
//! Small entries count in full here, and large values by their loans (`loans.rs`).
//!
//! Invariant: `bytes` is the sum of the small entries' sizes.

use std::collections::VecDeque;

use super::Loan;
use crate::entry::Entry;

/// A string up to this size is copied, so that the new value can overwrite it in place. Keeping the
/// original would fragment the heap: a snapshot under load would use about 10% more pages.
const OWN_BYTES_MAX: usize = 4 << 10;

/// The clone of an entry for a side buffer.
pub(super) fn clone_of(entry: &Entry, is_replaced: bool) -> Entry {
    let mut clone = entry.clone();
    if is_replaced && clone.bytes() <= OWN_BYTES_MAX {
        clone.own_its_text();
    }
    clone
}

/// Entries with the number that their database had at the snapshot point.
#[derive(Debug, Default)]
pub(super) struct SideBuffer {
    small: VecDeque<(usize, Entry)>,
    large: VecDeque<(usize, Entry, Loan)>,
    bytes: usize,
}

impl SideBuffer {
    pub(super) fn is_empty(&self) -> bool {
        self.small.is_empty() && self.large.is_empty()
    }

    /// The memory that the small entries retain.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn keep(&mut self, label: usize, entry: Entry, loan: Option<Loan>) {
        if let Some(loan) = loan {
            return self.large.push_back((label, entry, loan));
        }
        self.bytes += entry.bytes();
        self.small.push_back((label, entry));
    }

    /// Removes one entry. Small ones come first, because a large one keeps the reader busy.
    pub(super) fn pop(&mut self) -> Option<(usize, Entry, Option<Loan>)> {
        let Some((label, entry)) = self.small.pop_front() else {
            return self.large.pop_front().map(|(label, entry, loan)| (label, entry, Some(loan)));
        };
        self.bytes -= entry.bytes();
        if self.small.is_empty() {
            self.small = VecDeque::new();
        }
        Some((label, entry, None))
    }
}
