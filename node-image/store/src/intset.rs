//! Intset: sorted integers, all stored at the width of the widest.
//!
//! ```text
//!   width (u32 LE: 2, 4 or 8) | numbers (u32 LE) | number (LE) ... in ascending order
//! ```
//!
//! The layout is that of RDB files and DUMP payloads. A number that does not fit widens all
//! elements. As in Redis, the set never narrows again. Lookup is a binary search and a change
//! shifts the tail, so this suits sets below `set-max-intset-entries`.

use thiserror::Error;

const HEADER_BYTES: usize = 8;

/// A block that is not an intset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("failed to read an intset: {0}")]
pub(crate) struct Damaged(&'static str);

/// An intset in its serialised form. See the module documentation.
#[derive(Clone, Debug)]
pub(crate) struct IntSet {
    bytes: Vec<u8>,
}

impl Default for IntSet {
    fn default() -> Self {
        Self { bytes: vec![2, 0, 0, 0, 0, 0, 0, 0] }
    }
}

/// The width that a number needs.
fn width_of(number: i64) -> usize {
    if i16::try_from(number).is_ok() {
        2
    } else if i32::try_from(number).is_ok() {
        4
    } else {
        8
    }
}

fn decode(bytes: &[u8]) -> i64 {
    let unused_bits = 64 - 8 * bytes.len() as u32;
    let number = bytes.iter().rev().fold(0_i64, |number, byte| number << 8 | i64::from(*byte));
    number << unused_bits >> unused_bits
}

impl IntSet {
    /// The count in the header of an intset that has not been validated.
    pub(crate) fn declared_len(bytes: &[u8]) -> Option<usize> {
        Some(u32::from_le_bytes(*bytes.first_chunk::<HEADER_BYTES>()?.last_chunk()?) as usize)
    }

    /// Validates and copies an intset from untrusted input.
    pub(crate) fn read(bytes: &[u8]) -> Result<Self, Damaged> {
        let (header, numbers) =
            bytes.split_first_chunk::<HEADER_BYTES>().ok_or(Damaged("no header"))?;
        let [w0, w1, w2, w3, n0, n1, n2, n3] = *header;
        let width = u32::from_le_bytes([w0, w1, w2, w3]) as usize;
        let count = u32::from_le_bytes([n0, n1, n2, n3]) as usize;
        if !matches!(width, 2 | 4 | 8) {
            return Err(Damaged("invalid element width"));
        }
        if count == 0 || count.checked_mul(width) != Some(numbers.len()) {
            return Err(Damaged("its length does not match"));
        }
        let set = Self { bytes: bytes.to_vec() };
        if !set.iter().is_sorted_by(|left, right| left < right) {
            return Err(Damaged("its numbers are not in order"));
        }
        Ok(set)
    }

    /// The inverse of [`IntSet::as_bytes`].
    pub(crate) fn from_block(block: &[u8]) -> Self {
        Self { bytes: block.to_vec() }
    }

    /// The block itself.
    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    fn width(&self) -> usize {
        self.bytes.first().map_or(2, |width| usize::from(*width))
    }

    /// How many numbers it has.
    pub(crate) fn len(&self) -> usize {
        (self.bytes.len() - HEADER_BYTES) / self.width()
    }

    /// Bytes on the heap.
    pub(crate) fn heap_bytes(&self) -> usize {
        crate::heap::block(self.bytes.capacity())
    }

    /// The numbers, in ascending order.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = i64> + ExactSizeIterator + '_ {
        let numbers = self.bytes.get(HEADER_BYTES..).unwrap_or_default();
        numbers.chunks_exact(self.width()).map(decode)
    }

    /// The number at an index.
    pub(crate) fn get(&self, index: usize) -> Option<i64> {
        let width = self.width();
        let start = index.checked_mul(width)?.checked_add(HEADER_BYTES)?;
        self.bytes.get(start..start + width).map(decode)
    }

    /// Where a number is, or where it would go.
    fn search(&self, number: i64) -> Result<usize, usize> {
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = low.midpoint(high);
            match self.get(middle) {
                Some(found) if found == number => return Ok(middle),
                Some(found) if found < number => low = middle + 1,
                _ => high = middle,
            }
        }
        Err(low)
    }

    /// Whether it has a number.
    pub(crate) fn contains(&self, number: i64) -> bool {
        self.search(number).is_ok()
    }

    /// Adds a number; false when it was there.
    pub(crate) fn insert(&mut self, number: i64) -> bool {
        let Err(index) = self.search(number) else { return false };
        let wide = width_of(number);
        if wide > self.width() {
            self.widen(wide);
        }
        let width = self.width();
        let start = HEADER_BYTES + index * width;
        let bytes = number.to_le_bytes();
        self.bytes.reserve_exact(width);
        self.bytes.splice(start..start, bytes.into_iter().take(width));
        self.write_count();
        true
    }

    /// Removes a number; false when it was not there.
    pub(crate) fn remove(&mut self, number: i64) -> bool {
        let Ok(index) = self.search(number) else { return false };
        let width = self.width();
        let start = HEADER_BYTES + index * width;
        self.bytes.drain(start..start + width);
        crate::heap::shrink(&mut self.bytes);
        self.write_count();
        true
    }

    fn widen(&mut self, width: usize) {
        let mut bytes = Vec::with_capacity(HEADER_BYTES + (self.len() + 1) * width);
        bytes.extend_from_slice(&(width as u32).to_le_bytes());
        bytes.extend_from_slice(&[0; 4]);
        for number in self.iter() {
            bytes.extend(number.to_le_bytes().into_iter().take(width));
        }
        self.bytes = bytes;
        self.write_count();
    }

    fn write_count(&mut self) {
        let count = (self.len() as u32).to_le_bytes();
        for (byte, value) in self.bytes.iter_mut().skip(4).zip(count) {
            *byte = value;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_number_that_does_not_fit_widens_all_and_none_makes_it_narrower() {
        let mut set = IntSet::default();
        set.insert(5);
        assert_eq!(set.as_bytes(), b"\x02\0\0\0\x01\0\0\0\x05\0");
        set.insert(-70_000);
        assert_eq!(set.as_bytes(), b"\x04\0\0\0\x02\0\0\0\x90\xee\xfe\xff\x05\0\0\0");
        set.remove(-70_000);
        assert_eq!(set.as_bytes(), b"\x04\0\0\0\x01\0\0\0\x05\0\0\0");
    }

    #[test]
    fn a_block_that_is_none_is_refused() {
        let blocks: [&[u8]; 6] = [
            b"",
            b"\x02\0\0\0\0\0\0\0",
            b"\x03\0\0\0\x01\0\0\0\x05\0\0",
            b"\x02\0\0\0\x02\0\0\0\x05\0",
            b"\x02\0\0\0\x02\0\0\0\x05\0\x05\0",
            b"\x02\0\0\0\x02\0\0\0\x05\0\x04\0",
        ];
        for block in blocks {
            assert!(IntSet::read(block).is_err(), "{block:?}");
        }
    }

    proptest! {
        #[test]
        fn behaves_like_a_plain_set(changes in prop::collection::vec(
            (any::<bool>(), prop_oneof![any::<i64>(), -40_000..40_000_i64, -9..9_i64]), 0..200,
        )) {
            let mut set = IntSet::default();
            let mut model = BTreeSet::new();
            for (insert, number) in changes {
                if insert {
                    prop_assert_eq!(set.insert(number), model.insert(number));
                } else {
                    prop_assert_eq!(set.remove(number), model.remove(&number));
                }
                prop_assert_eq!(set.contains(number), insert);
            }
            prop_assert!(set.iter().eq(model.iter().copied()));
            if !model.is_empty() {
                let read = IntSet::read(set.as_bytes()).unwrap();
                prop_assert_eq!(read.as_bytes(), set.as_bytes());
            }
        }
    }
}
