//! A hash table that grows one bucket at a time (linear hashing), for large collections.
//!
//! There is no rehash pause and no second table. With `n` buckets and `L = floor(log2(n))`, the
//! buckets below `n - 2^L` have been split and use one more hash bit:
//!
//! ```text
//!   n = 6, L = 2     bucket   0    1    2   3    4    5
//!                    suffix  000  001   10  11  100  101      next to split: 2 -> 010 and 110
//! ```
//!
//! A bucket is thus a leaf in a binary tree of hash *suffixes*. With its bits reversed, a hash is a
//! point on a line, a bucket is an interval, and a split halves an interval. A cursor is a point on
//! that line: everything before it has been visited, whatever splits and merges happened since.
//! SCAN's guarantee and snapshot cursors rely on this.
//!
//! Buckets are stored in reference-counted segments of 32. The directory grows by one pointer per
//! segment, and a clone shares each segment until either side writes to it.
//!
//! Items may have deadlines. Each segment keeps a lower bound of its deadlines, so expired items
//! are found without a full scan. `timed` counts the items that have one.
//!
//! Invariants: every item is in the bucket that its hash selects; `len` counts the items; `bytes`
//! is the sum over the segments, their buckets and the items' heap data.
//!
//! Keys have their own table, `table/keys.rs`, which grows in the same way.

mod element;
pub(crate) mod keys;

use std::sync::Arc;

pub(crate) use element::Element;

use crate::heap::{self, Tally};
use crate::limits::HashSeed;
use crate::unshared;

/// The deadline of what never expires.
pub(crate) const NEVER: i64 = i64::MAX;

/// Buckets in a segment.
const SEGMENT: usize = 32;

/// Items per bucket, on average, above which a bucket is split.
const SPLIT_LOAD: usize = 8;

/// What a table holds.
pub(crate) trait Item: Clone {
    /// The references that one collection has to the element.
    const REFERENCES: u32 = 1;

    /// The element that has its name, and was created with the hash of that name.
    fn element(&self) -> &Element;

    /// Call before a write drops it: a clone of the collection may keep it allocated.
    fn before_drop(&self) {
        self.element().before_drop(Self::REFERENCES);
    }

    /// What identifies it.
    fn name(&self) -> &[u8] {
        self.element()
    }

    /// Whether it has that name, whose hash is given.
    fn is(&self, hash: u32, name: &[u8]) -> bool {
        self.element().may_have(hash) && self.name() == name
    }

    /// The heap size of the data that the item owns.
    fn heap_bytes(&self) -> usize {
        self.element().heap_bytes()
    }

    /// The expiry time, or [`NEVER`] if the item has none.
    fn deadline_ms(&self) -> i64 {
        NEVER
    }
}

impl Item for Element {
    fn element(&self) -> &Element {
        self
    }
}

#[derive(Debug)]
struct Segment<T> {
    buckets: Vec<Vec<T>>,
    /// Never later than the earliest deadline in it.
    earliest_ms: i64,
}

impl<T: Clone> Clone for Segment<T> {
    fn clone(&self) -> Self {
        let mut buckets = Vec::with_capacity(self.buckets.capacity());
        buckets.extend(self.buckets.iter().map(heap::copy));
        unshared::add(self.own_bytes() + buckets.iter().map(bucket_bytes).sum::<usize>());
        Self { buckets, earliest_ms: self.earliest_ms }
    }
}

impl<T> Segment<T> {
    /// The segment's heap size, excluding its buckets.
    fn own_bytes(&self) -> usize {
        heap::shared(size_of::<Self>()) + heap::array::<Vec<T>>(self.buckets.capacity())
    }
}

fn bucket_bytes<T>(bucket: &Vec<T>) -> usize {
    heap::array::<T>(bucket.capacity())
}

/// The table. See the module documentation.
#[derive(Clone, Debug)]
pub(crate) struct Table<T> {
    segments: Vec<Arc<Segment<T>>>,
    /// A hash has 32 bits, so more buckets than these would stay empty.
    buckets: u32,
    timed: u32,
    len: usize,
    bytes: Tally,
}

impl<T> Default for Table<T> {
    fn default() -> Self {
        Self { segments: Vec::new(), buckets: 0, timed: 0, len: 0, bytes: Tally(0) }
    }
}

/// The bucket of a hash among `buckets`, which is not zero.
fn bucket_of(hash: u32, buckets: usize) -> usize {
    let low = 1_usize << buckets.ilog2();
    let wide = hash as usize & (2 * low - 1);
    if wide < buckets { wide } else { wide & (low - 1) }
}

/// The number of hash bits that identify this bucket.
fn depth_of(bucket: usize, buckets: usize) -> u32 {
    let low = 1_usize << buckets.ilog2();
    let split = buckets - low;
    buckets.ilog2() + u32::from(bucket < split || bucket >= low)
}

/// Whether a cursor has passed an item of that hash.
pub(crate) fn is_before(hash: u32, cursor: u32) -> bool {
    hash.reverse_bits() < cursor.reverse_bits()
}

impl<T: Item> Table<T> {
    /// How many items it has.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// How many buckets it has.
    pub(crate) fn bucket_count(&self) -> usize {
        self.buckets as usize
    }

    /// The heap size, including the data that the items own.
    pub(crate) fn heap_bytes(&self) -> usize {
        self.bytes.0 + heap::array::<Arc<Segment<T>>>(self.segments.capacity())
    }

    /// Records that the heap size of an item changed in place.
    pub(crate) fn resized_item(&mut self, before: usize, after: usize) {
        self.bytes.resize(before, after);
    }

    /// How many items have a deadline.
    pub(crate) fn timed(&self) -> usize {
        self.timed as usize
    }

    /// A lower bound of all deadlines; [`NEVER`] without any.
    pub(crate) fn earliest_ms(&self) -> i64 {
        if self.timed == 0 {
            return NEVER;
        }
        self.segments.iter().map(|segment| segment.earliest_ms).min().unwrap_or(NEVER)
    }

    fn bucket(&self, index: usize) -> &Vec<T> {
        &self.segments[index / SEGMENT].buckets[index % SEGMENT]
    }

    fn segment_mut(&mut self, bucket: usize) -> &mut Segment<T> {
        Arc::make_mut(&mut self.segments[bucket / SEGMENT])
    }

    /// Changes a bucket, and counts what that does to its capacity.
    fn change_bucket<R>(&mut self, index: usize, change: impl FnOnce(&mut Vec<T>) -> R) -> R {
        let bucket = &mut self.segment_mut(index).buckets[index % SEGMENT];
        let before = bucket.capacity();
        let result = change(bucket);
        let after = bucket.capacity();
        if before != after {
            self.bytes.resize(heap::array::<T>(before), heap::array::<T>(after));
        }
        result
    }

    /// The item with that name, whose hash is given.
    pub(crate) fn find(&self, hash: u32, name: &[u8]) -> Option<&T> {
        if self.len == 0 {
            return None;
        }
        let bucket = self.bucket(bucket_of(hash, self.bucket_count()));
        bucket.iter().find(|item| item.is(hash, name))
    }

    /// Like `find`, but mutable. The item's name must not change.
    pub(crate) fn find_mut(&mut self, hash: u32, name: &[u8]) -> Option<&mut T> {
        if self.len == 0 {
            return None;
        }
        let index = bucket_of(hash, self.bucket_count());
        // Search first, so that a miss does not copy a shared segment.
        let position = self.bucket(index).iter().position(|item| item.is(hash, name))?;
        self.segment_mut(index).buckets[index % SEGMENT].get_mut(position)
    }

    /// Adds an item that is not in the table.
    pub(crate) fn insert(&mut self, hash: u32, item: T, seed: &HashSeed) {
        if self.buckets == 0 {
            self.add_bucket(Vec::new(), NEVER);
        }
        let index = bucket_of(hash, self.bucket_count());
        let deadline_ms = item.deadline_ms();
        self.bytes.0 += item.heap_bytes();
        self.change_bucket(index, |bucket| {
            heap::reserve_one(bucket);
            bucket.push(item);
        });
        self.moved_deadline_in(index, NEVER, deadline_ms);
        self.len += 1;
        if self.len > self.bucket_count() * SPLIT_LOAD && self.buckets < u32::MAX / 2 {
            self.split(seed);
        }
    }

    /// Takes an item out.
    pub(crate) fn remove(&mut self, hash: u32, name: &[u8]) -> Option<T> {
        if self.len == 0 {
            return None;
        }
        let index = bucket_of(hash, self.bucket_count());
        let position = self.bucket(index).iter().position(|item| item.is(hash, name))?;
        let item = self.change_bucket(index, |bucket| {
            let item = bucket.swap_remove(position);
            if bucket.len() <= bucket.capacity() / 2 {
                heap::shrink(bucket);
            }
            item
        });
        item.before_drop();
        self.bytes.0 -= item.heap_bytes();
        self.len -= 1;
        self.timed -= u32::from(item.deadline_ms() != NEVER);
        if self.len == 0 {
            *self = Self::default();
        } else if self.len < 2 * self.bucket_count() && self.buckets > 1 {
            self.merge();
        }
        Some(item)
    }

    fn add_bucket(&mut self, items: Vec<T>, earliest_ms: i64) {
        self.bytes.0 += bucket_bytes(&items);
        if self.bucket_count().is_multiple_of(SEGMENT) {
            let segment = Segment { buckets: vec![items], earliest_ms };
            self.bytes.0 += segment.own_bytes();
            self.segments.push(Arc::new(segment));
        } else {
            let next = self.bucket_count();
            let segment = self.segment_mut(next);
            let before = segment.own_bytes();
            segment.earliest_ms = segment.earliest_ms.min(earliest_ms);
            segment.buckets.push(items);
            let after = segment.own_bytes();
            self.bytes.resize(before, after);
        }
        self.buckets += 1;
    }

    /// Records that the deadline of the item with this hash has changed.
    pub(crate) fn moved_deadline(&mut self, hash: u32, from_ms: i64, to_ms: i64) {
        if self.buckets > 0 {
            self.moved_deadline_in(bucket_of(hash, self.bucket_count()), from_ms, to_ms);
        }
    }

    fn moved_deadline_in(&mut self, index: usize, from_ms: i64, to_ms: i64) {
        if from_ms == to_ms {
            return;
        }
        let segment = self.segment_mut(index);
        segment.earliest_ms = segment.earliest_ms.min(to_ms);
        let (had, has) = (u32::from(from_ms != NEVER), u32::from(to_ms != NEVER));
        self.timed = self.timed + has - had;
    }

    /// Visits up to `wanted` expired items, segment by segment. The bounds of the examined segments
    /// become exact once the caller has removed those items.
    pub(crate) fn due(&mut self, now_ms: i64, wanted: usize, mut show: impl FnMut(&T)) {
        if self.timed == 0 {
            return;
        }
        let mut shown = 0;
        for index in 0..self.segments.len() {
            if shown >= wanted || self.segments[index].earliest_ms >= now_ms {
                continue;
            }
            let mut left_ms = NEVER;
            for item in self.segments[index].buckets.iter().flatten() {
                let deadline_ms = item.deadline_ms();
                if deadline_ms >= now_ms {
                    left_ms = left_ms.min(deadline_ms);
                } else if shown < wanted {
                    shown += 1;
                    show(item);
                } else {
                    left_ms = left_ms.min(deadline_ms);
                }
            }
            self.segment_mut(index * SEGMENT).earliest_ms = left_ms;
        }
    }

    /// Splits the next bucket. Items with the additional hash bit move to a new last bucket.
    fn split(&mut self, seed: &HashSeed) {
        let low = 1_usize << self.buckets.ilog2();
        let target = self.bucket_count();
        let source = target - low;
        let earliest_ms = self.segments[source / SEGMENT].earliest_ms;
        let moves = |item: &mut T| {
            let known = item.element().hash_bit(low.ilog2());
            known.unwrap_or_else(|| seed.hash(item.name()) as usize & low != 0)
        };
        let moved = self.change_bucket(source, |bucket| {
            let mut moved = bucket.extract_if(.., moves).collect();
            heap::shrink(bucket);
            heap::shrink(&mut moved);
            moved
        });
        self.add_bucket(moved, earliest_ms);
    }

    /// Undoes the last split.
    fn merge(&mut self) {
        let last = self.bucket_count() - 1;
        let target = last - (1_usize << last.ilog2());
        let segment = self.segment_mut(last);
        let earliest_ms = segment.earliest_ms;
        let Some(items) = segment.buckets.pop() else { return };
        if segment.buckets.is_empty() {
            self.bytes.0 -= self.segments.pop().map_or(0, |segment| segment.own_bytes());
        }
        self.bytes.0 -= bucket_bytes(&items);
        self.buckets -= 1;
        let segment = self.segment_mut(target);
        segment.earliest_ms = segment.earliest_ms.min(earliest_ms);
        self.change_bucket(target, |bucket| bucket.extend(items));
    }

    /// Every item, in no order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.segments.iter().flat_map(|segment| segment.buckets.iter().flatten())
    }

    /// Visits the bucket at the cursor and returns the next cursor, or 0 at the end. Start with 0.
    /// After a merge, items before the cursor may be visited again.
    pub(crate) fn scan(&self, cursor: u32, mut show: impl FnMut(&T)) -> u32 {
        if self.buckets == 0 {
            return 0;
        }
        let index = bucket_of(cursor, self.bucket_count());
        for item in self.bucket(index) {
            show(item);
        }
        let depth = depth_of(index, self.bucket_count());
        if depth == 0 {
            return 0;
        }
        // Advance by the width of this bucket's interval, in reversed-bit order.
        let width = 1_u32 << (32 - depth);
        let start = (index as u32).reverse_bits();
        start.wrapping_add(width).reverse_bits()
    }

    /// A uniformly random item. `random` must return a new number on each call.
    pub(crate) fn random(&self, mut random: impl FnMut() -> u64) -> Option<&T> {
        // Rejection sampling: draw one of 32 positions in a bucket, and retry if it is empty. All
        // items in buckets of up to that size are equally likely.
        const ROOM: usize = 4 * SPLIT_LOAD;
        if self.len == 0 {
            return None;
        }
        for _ in 0..512 {
            let drawn = random();
            let bucket = self.bucket((drawn >> 32) as usize % self.bucket_count());
            let room = ROOM.max(bucket.len());
            if let Some(item) = bucket.get(drawn as u32 as usize % room) {
                return Some(item);
            }
        }
        self.iter().next()
    }

    /// Frees one segment, for lazy freeing. Returns the number of items freed, or `None` if no
    /// segment remains. Afterwards the table is only valid for further freeing.
    pub(crate) fn crumble(&mut self) -> Option<usize> {
        let segment = self.segments.pop()?;
        self.buckets = 0;
        self.timed = 0;
        self.len = 0;
        Some(segment.buckets.iter().map(Vec::len).sum())
    }
}

#[cfg(test)]
impl<T: Item> Table<T> {
    /// Asserts that the running byte count matches a full recount.
    pub(crate) fn check_bytes(&self) {
        let of_segment = |segment: &Arc<Segment<T>>| {
            segment.own_bytes() + segment.buckets.iter().map(bucket_bytes).sum::<usize>()
        };
        let items: usize = self.iter().map(Item::heap_bytes).sum();
        assert_eq!(self.bytes.0, self.segments.iter().map(of_segment).sum::<usize>() + items);
    }
}

#[cfg(test)]
mod tests;
