//! The key table: linear hashing (see `table.rs`) with buckets of one cache line.
//!
//! ```text
//!   bucket, 64 bytes   | entry | entry | entry | entry | entry | entry | more: pointer, length |
//!                        8 bytes each: a tag and an address (`entry.rs`)        |
//!                                                               | entry | entry | ... exactly fits
//! ```
//!
//! A lookup reads one cache line, compares tags, and follows a pointer only on a match. Entries
//! that do not fit go to an exactly sized overflow array, so the table stays nearly full however
//! the keys are distributed. A bucket holds [`SPLIT_LOAD`] entries on average.
//!
//! Buckets are stored in segments of 64. The last segment grows a quarter at a time, so growth
//! never moves more than 4 KiB of buckets. Each segment keeps a lower bound of its earliest
//! deadline. The first segment is inline in the table, because most per-slot tables have no other.
//!
//! An entry stores only half of its hash. A split recomputes the rest, so callers pass the seed.
//!
//! Invariants: each entry is in the bucket that its hash selects, once; a bucket has no gaps, and
//! overflows only when it is full; `len` counts the entries; a segment's `earliest_ms` is at most
//! its earliest deadline; `bytes` is the heap size of the segments and overflow arrays.

mod bucket;

use bucket::Bucket;
pub(crate) use bucket::prefetch;

use super::{NEVER, bucket_of, depth_of, is_before};
use crate::{
    entry::{Entry, allocated},
    limits::HashSeed,
};

/// Buckets in a segment.
const SEGMENT: usize = 64;

/// Entries per bucket, on average, above which a bucket is split.
const SPLIT_LOAD: usize = 9;

/// Entries per bucket, on average, below which a split is undone.
const MERGE_LOAD: usize = 3;

#[derive(Debug)]
#[repr(C)]
struct Segment {
    buckets: Vec<Bucket>,
    earliest_ms: i64,
}

impl Default for Segment {
    fn default() -> Self {
        Segment { buckets: Vec::new(), earliest_ms: NEVER }
    }
}

impl Segment {
    fn bytes(&self) -> usize {
        allocated(self.buckets.capacity() * size_of::<Bucket>())
    }
}

/// A position in a table.
#[derive(Clone, Copy, Debug)]
pub(crate) struct At {
    bucket: usize,
    index: usize,
}

/// The table. See the module documentation.
#[derive(Debug, Default)]
#[repr(C)] // The fields that a lookup needs fit in one cache line.
pub(crate) struct KeyTable {
    buckets: usize,
    len: usize,
    /// The segments after the first.
    segments: Vec<Segment>,
    /// Without buckets when the table is empty.
    first: Segment,
    bytes: usize,
}

impl KeyTable {
    /// How many entries it has.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The heap size, excluding the entries.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes + allocated(self.segments.capacity() * size_of::<Segment>())
    }

    fn segment(&self, index: usize) -> Option<&Segment> {
        match index.checked_sub(1) {
            None => Some(&self.first),
            Some(index) => self.segments.get(index),
        }
    }

    fn segment_mut(&mut self, index: usize) -> Option<&mut Segment> {
        match index.checked_sub(1) {
            None => Some(&mut self.first),
            Some(index) => self.segments.get_mut(index),
        }
    }

    fn all_segments(&self) -> impl Iterator<Item = &Segment> {
        std::iter::once(&self.first).chain(&self.segments)
    }

    fn bucket(&self, index: usize) -> Option<&Bucket> {
        self.segment(index / SEGMENT)?.buckets.get(index % SEGMENT)
    }

    fn bucket_mut(&mut self, index: usize) -> Option<&mut Bucket> {
        self.segment_mut(index / SEGMENT)?.buckets.get_mut(index % SEGMENT)
    }

    /// The position of a key's entry, valid until an entry is added or removed.
    pub(crate) fn locate(&self, hash: u32, key: &[u8]) -> Option<At> {
        Some(self.locate_entry(hash, key)?.0)
    }

    /// Like `locate`, but also returns the entry.
    pub(crate) fn locate_entry(&self, hash: u32, key: &[u8]) -> Option<(At, &Entry)> {
        if self.buckets == 0 {
            return None;
        }
        let at = bucket_of(hash, self.buckets);
        let bucket = self.bucket(at)?;
        let index = bucket.position(Entry::tag_of(hash), key)?;
        Some((At { bucket: at, index }, bucket.get(index)?))
    }

    /// The entry at a position.
    pub(crate) fn at(&self, at: At) -> Option<&Entry> {
        self.bucket(at.bucket)?.get(at.index)
    }

    /// Like `at`, but mutable. The key must not change, and an earlier deadline must be reported
    /// with [`KeyTable::note_deadline`].
    pub(crate) fn at_mut(&mut self, at: At) -> Option<&mut Entry> {
        self.bucket_mut(at.bucket)?.get_mut(at.index)
    }

    /// Prefetches the bucket of a hash.
    pub(crate) fn prefetch_bucket(&self, hash: u32) {
        if self.buckets > 0
            && let Some(bucket) = self.bucket(bucket_of(hash, self.buckets))
        {
            prefetch(std::ptr::from_ref(bucket).cast());
        }
    }

    /// Prefetches the entry of a hash, after its bucket was prefetched. If the entry can only be in
    /// the overflow array, prefetches that instead and returns false.
    pub(crate) fn prefetch_entry(&self, hash: u32) -> bool {
        if self.buckets == 0 {
            return true;
        }
        let Some(bucket) = self.bucket(bucket_of(hash, self.buckets)) else { return true };
        bucket.prefetch_entry(Entry::tag_of(hash))
    }

    /// Prefetches the entry of a hash from the overflow array, after that was prefetched.
    pub(crate) fn prefetch_entry_behind(&self, hash: u32) {
        if self.buckets > 0
            && let Some(bucket) = self.bucket(bucket_of(hash, self.buckets))
        {
            bucket.prefetch_entry_behind(Entry::tag_of(hash));
        }
    }

    /// The first entry whose tag matches the hash, without comparing keys.
    pub(crate) fn likely_entry(&self, hash: u32) -> Option<&Entry> {
        let bucket = self.bucket(bucket_of(hash, self.buckets.max(1)))?;
        bucket.likely(Entry::tag_of(hash))
    }

    /// Adds an entry whose key is not in the table.
    pub(crate) fn insert(&mut self, hash: u32, entry: Entry, seed: &HashSeed) {
        if self.buckets == 0 {
            self.add_bucket(Bucket::default(), NEVER);
        }
        let index = bucket_of(hash, self.buckets);
        let Some(segment) = self.segment_mut(index / SEGMENT) else { return };
        segment.earliest_ms = segment.earliest_ms.min(entry.due_ms());
        let Some(bucket) = segment.buckets.get_mut(index % SEGMENT) else { return };
        let grown = bucket.push(entry);
        self.bytes += grown;
        self.len += 1;
        if self.len > self.buckets * SPLIT_LOAD {
            self.split(seed);
        }
    }

    /// Takes an entry out.
    pub(crate) fn remove(&mut self, hash: u32, key: &[u8]) -> Option<Entry> {
        let At { bucket, index } = self.locate(hash, key)?;
        let (entry, freed) = self.bucket_mut(bucket)?.remove(index);
        self.bytes -= freed;
        self.len -= 1;
        if self.len == 0 {
            *self = Self::default();
        } else if self.len < self.buckets * MERGE_LOAD && self.buckets > 1 {
            self.merge();
        }
        entry
    }

    fn add_bucket(&mut self, bucket: Bucket, earliest_ms: i64) {
        if self.buckets > 0 && self.buckets.is_multiple_of(SEGMENT) {
            self.segments.push(Segment::default());
        }
        let segment = self.segments.last_mut().unwrap_or(&mut self.first);
        segment.earliest_ms = segment.earliest_ms.min(earliest_ms);
        if segment.buckets.len() == segment.buckets.capacity() {
            let before = segment.bytes();
            let len = segment.buckets.len();
            // Four steps per doubling, which matches the allocator's size classes.
            let step = len.checked_ilog2().map_or(1, |bits| 1 << bits.saturating_sub(2));
            segment.buckets.reserve_exact(step);
            self.bytes = self.bytes + segment.bytes() - before;
        }
        segment.buckets.push(bucket);
        self.buckets += 1;
    }

    /// Splits the next bucket. Entries with the additional hash bit move to a new last bucket.
    fn split(&mut self, seed: &HashSeed) {
        let low = 1_usize << self.buckets.ilog2();
        let target = self.buckets;
        let Some(source) = self.bucket_mut(target - low) else { return };
        let whole = std::mem::take(source);
        whole.prefetch_all();
        let (mut kept, mut moved) = (Bucket::default(), Bucket::default());
        let mut earliest_ms = NEVER;
        let (mut grown, freed) = (0, whole.more_bytes());
        for entry in whole.into_entries() {
            if seed.hash(entry.key()) as usize & (2 * low - 1) == target {
                earliest_ms = earliest_ms.min(entry.due_ms());
                grown += moved.push(entry);
            } else {
                grown += kept.push(entry);
            }
        }
        *source = kept;
        self.bytes = self.bytes + grown - freed;
        self.add_bucket(moved, earliest_ms);
    }

    /// Undoes the last split.
    fn merge(&mut self) {
        let last = self.buckets - 1;
        let segment = self.segments.last_mut().unwrap_or(&mut self.first);
        let earliest_ms = segment.earliest_ms;
        let Some(mut bucket) = segment.buckets.pop() else { return };
        let before = segment.bytes();
        if segment.buckets.is_empty() {
            self.segments.pop();
            self.bytes -= before;
        } else if segment.buckets.len() * 2 < segment.buckets.capacity() {
            segment.buckets.shrink_to_fit();
            self.bytes = self.bytes + segment.bytes() - before;
        }
        self.buckets = last;
        let target = last - (1_usize << last.ilog2());
        let Some(segment) = self.segment_mut(target / SEGMENT) else { return };
        segment.earliest_ms = segment.earliest_ms.min(earliest_ms);
        let Some(into) = segment.buckets.get_mut(target % SEGMENT) else { return };
        let mut bytes = (0, 0);
        while let (Some(entry), freed) = bucket.pop() {
            bytes = (bytes.0 + into.push(entry), bytes.1 + freed);
        }
        self.bytes = self.bytes + bytes.0 - bytes.1;
    }

    /// Every entry, in no order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Entry> {
        self.all_segments().flat_map(|segment| segment.buckets.iter().flat_map(Bucket::iter))
    }

    /// Visits the bucket at the cursor and returns the next cursor, or 0 at the end. Start with 0.
    /// After a merge, entries before the cursor may be visited again.
    pub(crate) fn scan(&self, cursor: u32, show: impl FnMut(&Entry)) -> u32 {
        if self.buckets == 0 {
            return 0;
        }
        let index = bucket_of(cursor, self.buckets);
        self.bucket(index).into_iter().flat_map(Bucket::iter).for_each(show);
        self.cursor_behind(index)
    }

    /// Like `scan`, but skips entries before the cursor. Each entry is visited once, whatever
    /// splits and merges happen between the calls.
    pub(crate) fn scan_on(
        &self,
        cursor: u32,
        seed: &HashSeed,
        mut show: impl FnMut(&Entry),
    ) -> u32 {
        if self.buckets == 0 {
            return 0;
        }
        let index = bucket_of(cursor, self.buckets);
        self.prefetch_bucket(self.cursor_behind(index));
        if let Some(bucket) = self.bucket(index) {
            bucket.prefetch_all();
            bucket.prefetch_values();
        }
        // Only a bucket that has been merged since begins before the cursor.
        let is_whole = (index as u32).reverse_bits() >= cursor.reverse_bits();
        for entry in self.bucket(index).into_iter().flat_map(Bucket::iter) {
            if is_whole || !is_before(seed.hash(entry.key()), cursor) {
                show(entry);
            }
        }
        self.cursor_behind(index)
    }

    fn cursor_behind(&self, index: usize) -> u32 {
        let depth = depth_of(index, self.buckets);
        if depth == 0 {
            return 0;
        }
        // Advance by the width of this bucket's interval, in reversed-bit order.
        let width = 1_u32 << (32 - depth);
        (index as u32).reverse_bits().wrapping_add(width).reverse_bits()
    }

    /// A uniformly random entry. `random` must return a new number on each call.
    pub(crate) fn random(&self, mut random: impl FnMut() -> u64) -> Option<&Entry> {
        // Rejection sampling: draw one of `ROOM` positions in a bucket, and retry if it is empty.
        // All entries in buckets of up to that size are equally likely.
        const ROOM: usize = 4 * SPLIT_LOAD;
        if self.len == 0 {
            return None;
        }
        for _ in 0..512 {
            let drawn = random();
            let bucket = self.bucket((drawn >> 32) as usize % self.buckets)?;
            let room = ROOM.max(bucket.len());
            if let Some(entry) = bucket.get(drawn as u32 as usize % room) {
                return Some(entry);
            }
        }
        self.iter().next()
    }

    /// Records a new deadline of the entry with this hash, or of one of its fields.
    pub(crate) fn note_deadline(&mut self, hash: u32, deadline_ms: i64) {
        if self.buckets > 0 {
            let index = bucket_of(hash, self.buckets);
            if let Some(segment) = self.segment_mut(index / SEGMENT) {
                segment.earliest_ms = segment.earliest_ms.min(deadline_ms);
            }
        }
    }

    /// How many buckets it has.
    pub(crate) fn bucket_count(&self) -> usize {
        self.buckets
    }

    /// How many entries a bucket has.
    pub(crate) fn bucket_len(&self, bucket: usize) -> usize {
        self.bucket(bucket).map_or(0, Bucket::len)
    }

    /// An entry by its bucket and its index in that bucket.
    pub(crate) fn entry_in(&self, bucket: usize, index: usize) -> Option<&Entry> {
        self.bucket(bucket)?.get(index)
    }

    /// The entries of a bucket, to be changed as [`KeyTable::at_mut`] allows.
    pub(crate) fn bucket_entries_mut(&mut self, bucket: usize) -> impl Iterator<Item = &mut Entry> {
        let bucket = self.bucket_mut(bucket).inspect(|bucket| bucket.prefetch_all());
        bucket.into_iter().flat_map(Bucket::iter_mut)
    }

    /// The segment of a bucket.
    pub(crate) fn segment_of(bucket: usize) -> usize {
        bucket / SEGMENT
    }

    /// The first bucket of a segment.
    pub(crate) fn segment_start(segment: usize) -> usize {
        segment * SEGMENT
    }

    /// How many segments it has.
    pub(crate) fn segment_count(&self) -> usize {
        self.buckets.div_ceil(SEGMENT)
    }

    /// A lower bound of the deadlines in a segment.
    pub(crate) fn segment_earliest_ms(&self, segment: usize) -> i64 {
        self.segment(segment).map_or(NEVER, |segment| segment.earliest_ms)
    }

    /// The entries of one segment.
    pub(crate) fn segment_entries(&self, segment: usize) -> impl Iterator<Item = &Entry> {
        let buckets = self.segment(segment).into_iter().flat_map(|s| s.buckets.iter());
        buckets.flat_map(Bucket::iter)
    }

    /// Makes a segment's bound exact again.
    pub(crate) fn refresh_segment_earliest(&mut self, segment: usize) {
        let earliest = self.segment_entries(segment).map(Entry::due_ms).min();
        if let Some(segment) = self.segment_mut(segment) {
            segment.earliest_ms = earliest.unwrap_or(NEVER);
        }
    }

    /// Passes the entries of one segment to `take`, for lazy freeing. Returns how many, or `None`
    /// if no segment remains. Afterwards the table is only valid for further freeing and for `len`,
    /// which counts the remaining entries.
    pub(crate) fn crumble_into(&mut self, mut take: impl FnMut(Entry)) -> Option<usize> {
        let segment = match self.segments.pop() {
            Some(segment) => segment,
            None if self.first.buckets.is_empty() => return None,
            None => std::mem::take(&mut self.first),
        };
        self.buckets = 0;
        self.bytes = 0;
        let mut count = 0;
        for bucket in segment.buckets {
            for entry in bucket.into_entries() {
                count += 1;
                take(entry);
            }
        }
        self.len = self.len.saturating_sub(count);
        Some(count)
    }
}

#[cfg(test)]
mod tests;
