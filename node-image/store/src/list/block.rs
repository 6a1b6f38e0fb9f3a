//! A run of list elements in one block of bytes, with spare room at both ends.
//!
//! ```text
//!   | room | 0^a | body of a | a^b | body of b | room |        last: b
//! ```
//!
//! Each element has a one-byte code, which gives the size of its body (`codes.rs`). The byte before
//! a body (a *link*) is the XOR of its code and the previous one, so one byte for each element lets
//! the run be walked in either direction. The last code is kept outside the bytes: 2,048 elements
//! of one size then fill a size class of the allocator exactly.
//!
//! Most pushes move nothing, because they fit into what the size class leaves over.
//!
//! Invariants: a block has at most 2,048 elements (`node.rs`); `saved_bytes` is the sum of
//! [`Codes::saved_bytes`] over them; `last` is 0 without any.

use std::ops::Range;

use super::codes::{Codes, Encoded, text_body_bytes};
use crate::entry::allocated;
use crate::listpack::Element;

/// The maximum spare room before the elements.
const START_MAX: usize = u16::MAX as usize;

/// A block with at most this capacity does not shrink when elements are removed.
const SHRINK_FROM_BYTES: usize = 64;

/// A block of up to this size is quick to move, so it fills its size class before it grows.
const TIGHT_BYTES_MAX: usize = 8 << 10;

/// See the module documentation.
#[derive(Debug, Default)]
pub(super) struct Block {
    /// Spare room, then the elements. The room at the back is the vector's spare capacity.
    bytes: Vec<u8>,
    start: u16,
    count: u16,
    saved_bytes: u16,
    last: u8,
    codes: Codes,
}

/// The size of an element of this length as text, including its link.
pub(super) fn entry_bytes(length: usize) -> usize {
    1 + text_body_bytes(length)
}

fn write(entry: &mut [u8], before: u8, element: &Encoded<'_>) {
    let Some((link, body)) = entry.split_first_mut() else { return };
    *link = before ^ element.code;
    element.write(body);
}

impl Clone for Block {
    /// The copy has no room to spare.
    fn clone(&self) -> Self {
        Self { bytes: self.as_bytes().to_vec(), start: 0, ..*self }
    }
}

impl Block {
    /// Rebuilds a block from [`Block::as_bytes`] and [`Block::codes`].
    pub(super) fn of(bytes: Vec<u8>, codes: Codes) -> Self {
        let mut elements = Iter { bytes: &bytes, left: usize::MAX, before: 0, last: 0, codes };
        let saved_bytes = elements.saved_bytes();
        let (count, last) = ((usize::MAX - elements.left) as u16, elements.before);
        Self { bytes, start: 0, count, saved_bytes, last, codes }
    }

    fn start(&self) -> usize {
        self.start.into()
    }

    /// The links and bodies, without the room.
    pub(super) fn as_bytes(&self) -> &[u8] {
        self.bytes.get(self.start()..).unwrap_or_default()
    }

    /// What its codes mean.
    pub(super) fn codes(&self) -> Codes {
        self.codes
    }

    /// How much larger it would be with its numbers as text.
    pub(super) fn saved_bytes(&self) -> u16 {
        self.saved_bytes
    }

    /// How many elements it has.
    pub(super) fn len(&self) -> usize {
        self.count.into()
    }

    /// Bytes on the heap.
    pub(super) fn heap_bytes(&self) -> usize {
        allocated(self.bytes.capacity())
    }

    /// Every element.
    pub(super) fn iter(&self) -> Iter<'_> {
        self.iter_at((0, 0), 0)
    }

    /// Where the only element lies in [`Block::as_bytes`], if it is stored as text.
    pub(super) fn only_element(&self) -> Option<Range<usize>> {
        let Element::Bytes(text) = self.iter().next().filter(|_| self.count == 1)? else {
            return None;
        };
        let head = 1 + (text_body_bytes(text.len()) - text.len()) / 2;
        Some(head..head + text.len())
    }

    /// The elements from an index on.
    pub(super) fn iter_from(&self, position: usize) -> Iter<'_> {
        self.iter_at(self.seek(position), position)
    }

    /// Like `iter_from`, when the result of `seek` is known.
    fn iter_at(&self, (offset, before): (usize, u8), position: usize) -> Iter<'_> {
        let bytes = self.as_bytes().get(offset..).unwrap_or_default();
        let left = self.len().saturating_sub(position);
        Iter { bytes, left, before, last: self.last, codes: self.codes }
    }

    /// The offset of the link before an element, and the code of the previous element.
    fn seek(&self, position: usize) -> (usize, u8) {
        let mut elements = self.iter();
        if position <= self.len() / 2 {
            (0..position).for_each(|_| _ = elements.step());
            (self.as_bytes().len() - elements.bytes.len(), elements.before)
        } else {
            (position..self.len()).for_each(|_| _ = elements.step_back());
            (elements.bytes.len(), elements.last)
        }
    }

    /// Updates the link at an offset, after the code of the element before it has changed.
    fn relink(&mut self, offset: usize, old: u8, new: u8) {
        let link = self.bytes.get_mut(usize::from(self.start) + offset);
        *link.unwrap_or(&mut self.last) ^= old ^ new;
    }

    /// Encodes an element. This may encode the others again, which invalidates offsets.
    fn encode<'a>(&mut self, text: &'a [u8]) -> Encoded<'a> {
        if self.count == 0 {
            self.codes = Codes::for_first(text);
        }
        if !self.codes.can_encode(text) {
            self.rebuild(Codes::TEXTS, |_| true);
        }
        self.codes.encode(text)
    }

    /// Inserts an element at an index.
    pub(super) fn insert(&mut self, position: usize, text: &[u8]) {
        let element = self.encode(text);
        self.insert_encoded(position, &element);
    }

    /// Inserts an element behind the last.
    pub(super) fn push(&mut self, text: &[u8]) {
        let element = self.encode(text);
        if !element.is_verbatim() || self.bytes.capacity() - self.bytes.len() <= text.len() {
            return self.insert_encoded(self.len(), &element);
        }
        self.bytes.push(self.last ^ element.code);
        self.bytes.extend_from_slice(text);
        (self.last, self.count) = (element.code, self.count + 1);
    }

    fn insert_encoded(&mut self, position: usize, element: &Encoded<'_>) {
        let ((offset, before), size) = (self.seek(position), 1 + element.body_bytes());
        write(self.open_gap(offset, size), before, element);
        self.relink(offset + size, before, element.code);
        self.count += 1;
        self.saved_bytes += element.saved_bytes();
    }

    /// Takes an element out.
    pub(super) fn remove(&mut self, position: usize) -> Option<Box<[u8]>> {
        let (offset, before) = self.seek(position);
        let (code, body) = self.iter_at((offset, before), position).step()?;
        let text: Box<[u8]> = (*self.codes.decode(code, body).text()).into();
        let (size, saved_bytes) = (entry_bytes(body.len()), text.len() - body.len());
        self.close_gap(offset, size);
        self.relink(offset, code, before);
        self.count -= 1;
        self.saved_bytes -= saved_bytes as u16;
        Some(text)
    }

    /// Replaces the element at an index.
    pub(super) fn set(&mut self, position: usize, text: &[u8]) {
        let element = self.encode(text);
        let (offset, before) = self.seek(position);
        let Some((code, body)) = self.iter_at((offset, before), position).step() else { return };
        let (old, new) = (entry_bytes(body.len()), 1 + element.body_bytes());
        self.saved_bytes =
            self.saved_bytes + element.saved_bytes() - self.codes.saved_bytes(code, body);
        if new != old {
            self.close_gap(offset, old);
            self.open_gap(offset, new);
        }
        let from = self.start() + offset;
        write(self.bytes.get_mut(from..from + new).unwrap_or_default(), before, &element);
        self.relink(offset + new, code, element.code);
    }

    /// Splits off the elements from an index on.
    pub(super) fn split_off(&mut self, position: usize) -> Self {
        let (offset, before) = self.seek(position);
        let mut rest = self.iter_at((offset, before), position);
        let (bytes, count) = (rest.bytes.to_vec(), rest.left as u16);
        // Only the shorter side is walked, which is usually a single element of a capped list.
        let saved_bytes = if rest.left <= position {
            rest.saved_bytes()
        } else {
            self.saved_bytes - Iter { left: position, ..self.iter() }.saved_bytes()
        };
        let mut tail = Self { bytes, start: 0, count, saved_bytes, ..*self };
        tail.relink(0, before, 0);
        self.close_gap(offset, tail.bytes.len());
        self.last = before;
        self.count -= count;
        self.saved_bytes -= saved_bytes;
        tail
    }

    /// Keeps the elements for which `keeps` returns true. It is called in order, first to last.
    pub(super) fn retain(&mut self, keeps: impl FnMut(&Element<'_>) -> bool) {
        self.rebuild(self.codes, keeps);
        self.trim();
    }

    /// Like `retain`, with codes that can encode all elements.
    fn rebuild(&mut self, codes: Codes, keeps: impl FnMut(&Element<'_>) -> bool) {
        let mut kept = Self::of(Vec::with_capacity(self.as_bytes().len()), codes);
        for element in self.iter().filter(keeps) {
            kept.insert_encoded(kept.len(), &codes.encode(&element.text()));
        }
        *self = kept;
    }

    /// Opens a gap of `wanted` bytes at an offset, moving the shorter side.
    fn open_gap(&mut self, offset: usize, wanted: usize) -> &mut [u8] {
        let (start, end) = (self.start(), self.bytes.len());
        let at_front = offset * 2 < end - start;
        if at_front && start >= wanted {
            self.bytes.copy_within(start..start + offset, start - wanted);
            self.start -= wanted as u16;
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
    /// overall, and otherwise reallocates.
    fn move_all(&mut self, offset: usize, wanted: usize, at_front: bool) {
        let used = self.as_bytes().len();
        let needed = used + wanted;
        let spare = used.saturating_sub(TIGHT_BYTES_MAX) / 8;
        if self.bytes.capacity() >= needed + spare {
            return self.shift(offset, wanted, at_front);
        }
        let capacity = allocated(needed + 2 * spare);
        let start = room_in_front(capacity - needed, at_front);
        let (head, tail) = self.as_bytes().split_at(offset);
        let mut bytes = Vec::with_capacity(capacity);
        bytes.resize(start, 0);
        bytes.extend_from_slice(head);
        bytes.resize(start + offset + wanted, 0);
        bytes.extend_from_slice(tail);
        (self.bytes, self.start) = (bytes, start as u16);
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
        self.start = to as u16;
    }

    /// Removes bytes at an offset. A block that is over half empty is reallocated smaller.
    fn close_gap(&mut self, offset: usize, gone: usize) {
        let (start, end) = (self.start(), self.bytes.len());
        let (from, left) = (start + offset, end - start - gone);
        // `set` can make a block arbitrarily long, so `start` could overflow.
        if offset * 2 < left && start + gone <= START_MAX {
            self.bytes.copy_within(start..from, start + gone);
            self.start += gone as u16;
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
        let start = bytes.len() as u16;
        bytes.extend_from_slice(self.as_bytes());
        (self.bytes, self.start) = (bytes, start);
    }
}

/// How much of a block's spare room goes before the elements.
fn room_in_front(room: usize, grows_there: bool) -> usize {
    let in_front = if grows_there { room - room / 4 } else { room / 4 };
    in_front.min(START_MAX)
}

/// Elements of a run, from either end. An element that is a number may still be stored as text.
#[derive(Clone, Debug)]
pub(super) struct Iter<'a> {
    /// Begins with a link.
    bytes: &'a [u8],
    left: usize,
    /// The codes of the element before them, and of their last.
    before: u8,
    last: u8,
    codes: Codes,
}

impl<'a> Iter<'a> {
    /// The code and the body of the next element, without its length fields.
    #[inline]
    fn step(&mut self) -> Option<(u8, &'a [u8])> {
        let (link, rest) = self.bytes.split_first()?;
        self.left = self.left.checked_sub(1)?;
        self.before ^= link;
        let (length, field) = self.codes.measure(self.before, rest.iter().copied())?;
        self.bytes = rest.get(2 * field + length..)?;
        Some((self.before, rest.get(field..field + length)?))
    }

    /// Like `step`, from the other end.
    #[inline]
    fn step_back(&mut self) -> Option<(u8, &'a [u8])> {
        self.left = self.left.checked_sub(1)?;
        let code = self.last;
        let (length, field) = self.codes.measure(code, self.bytes.iter().rev().copied())?;
        let (rest, body) = self.bytes.split_at(self.bytes.len().checked_sub(2 * field + length)?);
        let (link, rest) = rest.split_last()?;
        (self.bytes, self.last) = (rest, code ^ link);
        Some((code, body.get(field..field + length)?))
    }

    /// Walks to the end, and returns the sum of [`Codes::saved_bytes`].
    fn saved_bytes(&mut self) -> u16 {
        let codes = self.codes;
        std::iter::from_fn(|| self.step()).map(|(code, body)| codes.saved_bytes(code, body)).sum()
    }
}

impl<'a> Iterator for Iter<'a> {
    type Item = Element<'a>;

    #[inline]
    fn next(&mut self) -> Option<Element<'a>> {
        self.step().map(|(code, body)| self.codes.decode(code, body))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl DoubleEndedIterator for Iter<'_> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        self.step_back().map(|(code, body)| self.codes.decode(code, body))
    }
}

impl ExactSizeIterator for Iter<'_> {}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn an_element_of_any_length_is_found_from_either_side() {
        for length in [0, 1, 102, 103, 254, 255, 256, 16_383, 16_384, 70_000] {
            let mut row = Block::default();
            let element = vec![b'x'; length];
            row.insert(0, b"1000");
            row.insert(1, &element);
            row.insert(2, b"behind");
            assert_eq!(row.iter().nth(1), Some(Element::Bytes(&element)));
            assert_eq!(row.iter().rev().nth(1), Some(Element::Bytes(&element)));
            assert_eq!(row.iter_from(2).next(), Some(Element::Bytes(b"behind")));
            assert_eq!(row.remove(0).as_deref(), Some(&b"1000"[..]));
            assert_eq!(row.remove(0), Some(element.into()));
        }
    }

    #[test]
    fn short_elements_cost_one_byte_and_what_the_allocator_adds() {
        let mut row = Block::default();
        for n in 0..400_usize {
            row.insert(if n.is_multiple_of(3) { 0 } else { n }, b"0123456789");
            assert_eq!(row.heap_bytes(), allocated((n + 1) * 11));
        }
        (0..399).for_each(|_| drop(row.remove(0)));
        assert!(row.heap_bytes() <= SHRINK_FROM_BYTES, "{row:?}");
    }

    #[test]
    fn a_block_is_drained_from_the_front_beyond_the_room_that_it_can_record() {
        let element = |n: u8| vec![n; 1000];
        let mut row = Block::default();
        (0..=255).rev().for_each(|n| row.insert(0, &element(n)));
        (0..=255).for_each(|n| assert_eq!(row.remove(0), Some(element(n).into())));
    }

    fn element() -> impl Strategy<Value = Vec<u8>> {
        prop_oneof![
            1 => prop::collection::vec(any::<u8>(), 0..300),
            4 => "[-+0-9]{0,3}".prop_map(String::into_bytes),
            8 => (any::<i64>(), 0..64_u8).prop_map(|(n, by)| (n >> by).to_string().into_bytes()),
        ]
    }

    proptest! {
        #[test]
        fn behaves_like_a_plain_sequence(
            changes in prop::collection::vec((0_u8..10, any::<u16>(), element()), 0..120),
        ) {
            let mut model: Vec<Vec<u8>> = Vec::new();
            let mut row = Block::default();
            for (kind, at, element) in changes {
                let at = usize::from(at) % (model.len() + 1);
                match kind {
                    0 => {
                        row.push(&element);
                        model.push(element);
                    }
                    1..5 => {
                        row.insert(at, &element);
                        model.insert(at, element);
                    }
                    5 => {
                        let expected = (at < model.len()).then(|| model.remove(at));
                        prop_assert_eq!(row.remove(at).map(<[u8]>::into_vec), expected);
                    }
                    6 if at < model.len() => {
                        row.set(at, &element);
                        model[at] = element;
                    }
                    6 => {
                        row.retain(|kept| kept.to_vec().len() % 5 != 0);
                        model.retain(|kept| kept.len() % 5 != 0);
                    }
                    7 if at.is_multiple_of(2) => row.trim(),
                    7 => row = Block::of(row.as_bytes().to_vec(), row.codes()),
                    8 => {
                        row.split_off(at);
                        model.truncate(at);
                    }
                    _ => (row, model) = (row.split_off(at), model.split_off(at)),
                }
                prop_assert_eq!(row.len(), model.len());
                prop_assert!(row.iter().map(Element::to_vec).eq(model.iter().cloned()));
                prop_assert!(row.iter().rev().map(Element::to_vec).eq(model.iter().rev().cloned()));
                let as_text: usize = model.iter().map(|text| entry_bytes(text.len())).sum();
                prop_assert_eq!(row.as_bytes().len() + usize::from(row.saved_bytes()), as_text);
            }
        }
    }
}
