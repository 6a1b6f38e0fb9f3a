//! A run of short list elements in one block of bytes, with spare room at both ends.
//!
//! ```text
//!   | room | 0^a | element a | a^b | element b | b^0 | room |
//! ```
//!
//! The byte between two elements (a *link*) is the XOR of their lengths, so one byte for each
//! element lets the run be walked in either direction. A length counts as at most 255 there. Such
//! a long element has its true length on both sides.
//!
//! Most pushes move nothing: a growing block reserves room for a few more elements, and
//! [`Block::trim`] releases it once pushes go to another node.

use std::ops::Range;

use crate::entry::allocated;

/// The maximum spare room before the elements.
const START_MAX: usize = u32::MAX as usize;

/// A block with at most this capacity does not shrink when elements are removed.
const SHRINK_FROM_BYTES: usize = 64;

/// The length of a long element, as far as links are concerned.
const LONG: u8 = u8::MAX;

/// See the module documentation.
#[derive(Debug, Default)]
pub(super) struct Block {
    /// Spare room, then the elements. The room at the back is the vector's spare capacity.
    bytes: Vec<u8>,
    start: u32,
    count: u32,
}

/// The encoded length of a long element, in the byte order used before it.
struct Length {
    bytes: [u8; 5],
    len: usize,
}

impl Length {
    fn of(length: usize) -> Self {
        let [a, b, c, d] = (length as u32).to_le_bytes();
        match length {
            0..0xff => Self { bytes: [0; 5], len: 0 },
            0xff..0x4000 => Self { bytes: [0x80 | b, a, 0, 0, 0], len: 2 },
            _ => Self { bytes: [0xc0, a, b, c, d], len: 5 },
        }
    }

    /// Decodes a length from bytes read towards the element, from either side. Returns the length
    /// and the size of its encoding.
    fn read(code: u8, mut bytes: impl Iterator<Item = u8>) -> Option<(usize, usize)> {
        if code != LONG {
            return Some((usize::from(code), 0));
        }
        let first = bytes.next()?;
        match first {
            0x80..0xc0 => Some((usize::from(first & 0x3f) << 8 | usize::from(bytes.next()?), 2)),
            _ => {
                let four = [bytes.next()?, bytes.next()?, bytes.next()?, bytes.next()?];
                Some((u32::from_le_bytes(four) as usize, 5))
            }
        }
    }
}

/// What an element contributes to the links on both sides.
fn code_of(element: &[u8]) -> u8 {
    u8::try_from(element.len()).unwrap_or(LONG)
}

/// The encoded size of an element of this length, including one link.
pub(super) fn entry_bytes(length: usize) -> usize {
    1 + length + 2 * Length::of(length).len
}

fn write(entry: &mut [u8], before: u8, element: &[u8]) {
    let Some((link, entry)) = entry.split_first_mut() else { return };
    *link = before ^ code_of(element);
    let Length { bytes, len } = Length::of(element.len());
    let (front, rest) = entry.split_at_mut(len);
    let (middle, back) = rest.split_at_mut(element.len());
    middle.copy_from_slice(element);
    front.iter_mut().zip(&bytes).for_each(|(to, from)| *to = *from);
    back.iter_mut().rev().zip(&bytes).for_each(|(to, from)| *to = *from);
}

impl Clone for Block {
    /// The copy has no room to spare.
    fn clone(&self) -> Self {
        Self::of(self.as_bytes().to_vec(), self.len())
    }
}

impl Block {
    /// Rebuilds a block from the output of [`Block::as_bytes`].
    pub(super) fn of(bytes: Vec<u8>, count: usize) -> Self {
        Self { bytes, start: 0, count: count as u32 }
    }

    /// Like `of`, but counts the elements.
    pub(super) fn from_block(bytes: &[u8]) -> Self {
        let mut elements = Iter { bytes, left: usize::MAX, before: 0, behind: 0 };
        while elements.bytes.len() > 1 && elements.next().is_some() {}
        Self::of(bytes.to_vec(), usize::MAX - elements.left)
    }

    fn start(&self) -> usize {
        self.start as usize
    }

    /// The elements with their lengths, without the room.
    pub(super) fn as_bytes(&self) -> &[u8] {
        self.bytes.get(self.start()..).unwrap_or_default()
    }

    /// How many elements it has.
    pub(super) fn len(&self) -> usize {
        self.count as usize
    }

    /// Bytes on the heap.
    pub(super) fn heap_bytes(&self) -> usize {
        allocated(self.bytes.capacity())
    }

    /// Every element.
    pub(super) fn iter(&self) -> Iter<'_> {
        self.iter_at((0, 0), 0)
    }

    /// Where the only element lies in [`Block::as_bytes`].
    pub(super) fn only_element(&self) -> Option<Range<usize>> {
        let length = self.iter().next().filter(|_| self.count == 1)?.len();
        let head = 1 + Length::of(length).len;
        Some(head..head + length)
    }

    /// The elements from an index on.
    pub(super) fn iter_from(&self, offset: usize) -> Iter<'_> {
        self.iter_at(self.seek(offset), offset)
    }

    /// Like `iter_from`, when the result of `seek` is known.
    fn iter_at(&self, (offset, before): (usize, u8), position: usize) -> Iter<'_> {
        let bytes = self.as_bytes().get(offset..).unwrap_or_default();
        Iter { bytes, left: self.len().saturating_sub(position), before, behind: 0 }
    }

    /// The offset of the link before an element, and the code of the previous element.
    fn seek(&self, offset: usize) -> (usize, u8) {
        let mut elements = self.iter();
        if offset <= self.len() / 2 {
            elements.by_ref().take(offset).for_each(drop);
            (self.as_bytes().len() - elements.bytes.len(), elements.before)
        } else {
            elements.by_ref().rev().take(self.len().saturating_sub(offset)).for_each(drop);
            let last = elements.bytes.split_last();
            last.map_or((0, 0), |(link, rest)| (rest.len(), link ^ elements.behind))
        }
    }

    /// Updates the link at an offset, after the code of the element before it has changed.
    fn relink(&mut self, offset: usize, old: u8, new: u8) {
        if let Some(link) = self.bytes.get_mut(self.start as usize + offset) {
            *link ^= old ^ new;
        }
    }

    /// Inserts an element at an index.
    pub(super) fn insert(&mut self, position: usize, element: &[u8]) {
        let ((offset, before), size) = (self.seek(position), entry_bytes(element.len()));
        let gap = self.open_gap(offset, size + usize::from(self.as_bytes().is_empty()));
        let (entry, last_link) = gap.split_at_mut(size);
        last_link.fill(0);
        write(entry, before, element);
        self.relink(offset + size, before, code_of(element));
        self.count += 1;
    }

    /// Takes an element out.
    pub(super) fn remove(&mut self, position: usize) -> Option<Box<[u8]>> {
        let (offset, before) = self.seek(position);
        let element: Box<[u8]> = self.iter_at((offset, before), position).next()?.into();
        self.close_gap(offset, entry_bytes(element.len()));
        self.relink(offset, code_of(&element), before);
        self.count -= 1;
        Some(element)
    }

    /// Replaces the element at an index.
    pub(super) fn set(&mut self, position: usize, element: &[u8]) {
        let (offset, before) = self.seek(position);
        let Some(old) = self.iter_at((offset, before), position).next() else { return };
        let (code, old, new) = (code_of(old), entry_bytes(old.len()), entry_bytes(element.len()));
        if new != old {
            self.close_gap(offset, old);
            self.open_gap(offset, new);
        }
        let from = self.start() + offset;
        write(self.bytes.get_mut(from..from + new).unwrap_or_default(), before, element);
        self.relink(offset + new, code, code_of(element));
    }

    /// Splits off the elements from an index on.
    pub(super) fn split_off(&mut self, position: usize) -> Self {
        let (offset, before) = self.seek(position);
        let rest = self.iter_at((offset, before), position);
        let mut tail = Self::of(rest.bytes.to_vec(), rest.left);
        let Some((last_link, gone)) = tail.bytes.split_last() else { return tail };
        self.close_gap(offset, gone.len());
        self.relink(offset, *last_link, before);
        tail.relink(0, before, 0);
        self.count -= tail.count;
        tail
    }

    /// Keeps the elements for which `keeps` returns true. It is called in order, first to last.
    pub(super) fn retain(&mut self, mut keeps: impl FnMut(&[u8]) -> bool) {
        let mut kept = Self::of(Vec::with_capacity(self.as_bytes().len()), 0);
        for element in self.iter().filter(|element| keeps(element)) {
            kept.insert(kept.len(), element);
        }
        kept.trim();
        *self = kept;
    }

    /// Opens a gap of `wanted` bytes at an offset, moving the shorter side.
    fn open_gap(&mut self, offset: usize, wanted: usize) -> &mut [u8] {
        let (start, end) = (self.start(), self.bytes.len());
        let at_front = offset * 2 < end - start;
        if at_front && start >= wanted {
            self.bytes.copy_within(start..start + offset, start - wanted);
            self.start -= wanted as u32;
        } else if !at_front && self.bytes.capacity() - end >= wanted {
            self.bytes.resize(end + wanted, 0);
            self.bytes.copy_within(start + offset..end, start + offset + wanted);
        } else {
            self.move_all(offset, wanted, at_front);
        }
        let hole = self.start() + offset;
        self.bytes.get_mut(hole..hole + wanted).unwrap_or_default()
    }

    /// Opens a gap when that side has no room. Shifts the elements if the block has enough room
    /// overall, and otherwise reallocates with spare capacity.
    fn move_all(&mut self, offset: usize, wanted: usize, at_front: bool) {
        let used = self.as_bytes().len();
        let needed = used + wanted;
        if self.bytes.capacity() >= needed + used / 8 {
            return self.shift(offset, wanted, at_front);
        }
        let capacity = allocated(needed + used / 4);
        let start = room_in_front(capacity - needed, at_front);
        let (head, tail) = self.as_bytes().split_at(offset);
        let mut bytes = Vec::with_capacity(capacity);
        bytes.resize(start, 0);
        bytes.extend_from_slice(head);
        bytes.resize(start + offset + wanted, 0);
        bytes.extend_from_slice(tail);
        (self.bytes, self.start) = (bytes, start as u32);
    }

    /// Opens a gap without reallocating, and moves most of the spare room to the growing side.
    fn shift(&mut self, offset: usize, wanted: usize, at_front: bool) {
        let (from, end) = (self.start(), self.bytes.len());
        let needed = end - from + wanted;
        let to = room_in_front(self.bytes.capacity() - needed, at_front);
        self.bytes.resize(end.max(to + needed), 0);
        let (head, tail) = (from..from + offset, from + offset..end);
        if to > from {
            // When moving right, copy the tail first, or the head would overwrite it.
            self.bytes.copy_within(tail, to + offset + wanted);
            self.bytes.copy_within(head, to);
        } else {
            self.bytes.copy_within(head, to);
            self.bytes.copy_within(tail, to + offset + wanted);
        }
        self.bytes.truncate(to + needed);
        self.start = to as u32;
    }

    /// Removes bytes at an offset. A block that is over half empty is reallocated smaller.
    fn close_gap(&mut self, offset: usize, gone: usize) {
        let (start, end) = (self.start(), self.bytes.len());
        let (from, left) = (start + offset, end - start - gone);
        // `set` can make a block arbitrarily long, so `start` could overflow.
        if offset * 2 < left && start + gone <= START_MAX {
            self.bytes.copy_within(start..from, start + gone);
            self.start += gone as u32;
        } else {
            self.bytes.copy_within(from + gone.., from);
            self.bytes.truncate(end - gone);
        }
        let capacity = self.bytes.capacity();
        if capacity > SHRINK_FROM_BYTES && left * 2 < capacity {
            self.fit(allocated(left + left / 4));
        }
    }

    /// Releases the spare capacity.
    pub(super) fn trim(&mut self) {
        let capacity = allocated(self.as_bytes().len());
        if capacity < allocated(self.bytes.capacity()) {
            self.fit(capacity);
        }
    }

    /// Reallocates to `capacity`, which must hold all elements. The spare room is split evenly,
    /// because either side may grow next.
    fn fit(&mut self, capacity: usize) {
        let mut bytes = Vec::with_capacity(capacity);
        bytes.resize(((capacity - self.as_bytes().len()) / 2).min(START_MAX), 0);
        let start = bytes.len() as u32;
        bytes.extend_from_slice(self.as_bytes());
        (self.bytes, self.start) = (bytes, start);
    }
}

/// How much of a block's spare room goes before the elements.
fn room_in_front(room: usize, grows_there: bool) -> usize {
    let in_front = if grows_there { room - room / 4 } else { room / 4 };
    in_front.min(START_MAX)
}

/// Elements of a run, from either end.
#[derive(Clone, Debug)]
pub(super) struct Iter<'a> {
    /// Begins and ends with a link.
    bytes: &'a [u8],
    left: usize,
    /// The codes of the elements on both sides of them.
    before: u8,
    behind: u8,
}

impl<'a> Iterator for Iter<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        self.left = self.left.checked_sub(1)?;
        let (link, rest) = self.bytes.split_first()?;
        self.before ^= link;
        let (length, head) = Length::read(self.before, rest.iter().copied())?;
        self.bytes = rest.get(2 * head + length..)?;
        rest.get(head..head + length)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl DoubleEndedIterator for Iter<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        let (link, rest) = self.bytes.split_last()?;
        self.behind ^= link;
        let (length, head) = Length::read(self.behind, rest.iter().rev().copied())?;
        let start = rest.len().checked_sub(2 * head + length)?;
        self.bytes = rest.get(..start)?;
        rest.get(start + head..start + head + length)
    }
}

impl ExactSizeIterator for Iter<'_> {}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn an_element_of_any_length_is_found_from_either_side() {
        for length in [0, 1, 254, 255, 256, 16_383, 16_384, 70_000] {
            let mut row = Block::default();
            let element = vec![b'x'; length];
            row.insert(0, b"before");
            row.insert(1, &element);
            row.insert(2, b"behind");
            assert_eq!(row.iter().nth(1), Some(&element[..]));
            assert_eq!(row.iter().rev().nth(1), Some(&element[..]));
            assert_eq!(row.iter_from(2).next(), Some(&b"behind"[..]));
        }
    }

    #[test]
    fn short_elements_cost_one_byte_and_what_the_allocator_adds() {
        let mut row = Block::default();
        (0..400).for_each(|n: usize| {
            row.insert(if n.is_multiple_of(3) { 0 } else { n }, b"0123456789");
        });
        assert_eq!(row.as_bytes().len(), 400 * 11 + 1);
        assert!(row.heap_bytes() <= allocated(400 * 12 * 5 / 4), "{}", row.heap_bytes());
        row.trim();
        assert_eq!(row.heap_bytes(), allocated(400 * 12));
        (0..399).for_each(|_| drop(row.remove(0)));
        assert!(row.heap_bytes() <= SHRINK_FROM_BYTES, "{row:?}");
    }

    proptest! {
        #[test]
        fn behaves_like_a_plain_sequence(
            changes in prop::collection::vec(
                (0_u8..7, any::<u16>(), prop::collection::vec(any::<u8>(), 0..300)), 0..120,
            ),
        ) {
            let mut model: Vec<Vec<u8>> = Vec::new();
            let mut row = Block::default();
            for (kind, at, element) in changes {
                let at = usize::from(at) % (model.len() + 1);
                match kind {
                    0..3 => {
                        row.insert(at, &element);
                        model.insert(at, element);
                    }
                    3 => {
                        let expected = (at < model.len()).then(|| model.remove(at));
                        prop_assert_eq!(row.remove(at).map(<[u8]>::into_vec), expected);
                    }
                    4 if at < model.len() => {
                        row.set(at, &element);
                        model[at] = element;
                    }
                    4 => {
                        row.retain(|kept| kept.len() % 5 != 0);
                        model.retain(|kept| kept.len() % 5 != 0);
                    }
                    5 => row.trim(),
                    _ => {
                        let tail = row.split_off(at);
                        prop_assert!(tail.iter().eq(model.iter().skip(at).map(|e| &e[..])));
                        model.truncate(at);
                    }
                }
                prop_assert_eq!(row.len(), model.len());
                prop_assert!(row.iter().eq(model.iter().map(|element| &element[..])));
                prop_assert!(row.iter().rev().eq(model.iter().rev().map(|element| &element[..])));
            }
        }
    }
}
