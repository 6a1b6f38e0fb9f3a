//! Listpack: the Redis format for a sequence of small strings and integers in one block.
//!
//! ```text
//!   total bytes (u32 LE) | elements (u16 LE, 65535 = count them) | entry ... entry | 0xff
//!   entry: encoding and value | length of that, in 7-bit groups to be read from the right
//! ```
//!
//! The length after each entry allows walking backwards. Strings that are canonical integers are
//! stored as integers, so equal elements always give equal bytes. The format is part of RDB files
//! and DUMP payloads, and matches Redis 7 byte for byte.

use thiserror::Error;

use crate::number::IntText;
use crate::string::Text;

const HEADER_BYTES: usize = 6;
const END: u8 = 0xff;

/// Bytes of a listpack without elements.
pub(crate) const EMPTY_BYTES: usize = HEADER_BYTES + 1;
const COUNT_UNKNOWN: u16 = u16::MAX;

/// A block that is not a listpack.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("failed to read a listpack: {0}")]
pub struct Damaged(&'static str);

/// An element in its stored form.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Element<'a> {
    /// A string that is not a canonical integer.
    Bytes(&'a [u8]),
    /// A string that is a canonical integer.
    Integer(i64),
}

impl<'a> Element<'a> {
    /// Picks the stored form of a string.
    pub(crate) fn of(bytes: &'a [u8]) -> Self {
        canonical_integer(bytes).map_or(Element::Bytes(bytes), Element::Integer)
    }

    /// Like [`Element::to_vec`], without a copy.
    pub(crate) fn text(self) -> Text<'a> {
        match self {
            Element::Bytes(bytes) => Text::Bytes(bytes),
            Element::Integer(number) => Text::Int(IntText::new(number)),
        }
    }

    /// The element as the string that was pushed.
    pub fn to_vec(self) -> Vec<u8> {
        self.text().to_vec()
    }
}

/// The integer that `bytes` spells canonically: no plus sign, no leading zero, no `-0`.
pub(crate) fn canonical_integer(bytes: &[u8]) -> Option<i64> {
    let digits = bytes.strip_prefix(b"-").unwrap_or(bytes);
    let first = *digits.first()?;
    if digits.len() > 19 || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    if first == b'0' {
        return (bytes == b"0").then_some(0);
    }
    std::str::from_utf8(bytes).ok()?.parse().ok()
}

/// Builds a listpack from its first element to its last.
#[derive(Debug, Clone)]
pub struct Builder {
    pub(crate) bytes: Vec<u8>,
    count: usize,
}

impl Default for Builder {
    fn default() -> Self {
        Self { bytes: vec![0; HEADER_BYTES], count: 0 }
    }
}

impl Builder {
    /// Appends one element.
    pub fn push(&mut self, element: &[u8]) {
        self.push_element(Element::of(element));
    }

    /// Appends an element that is already in its stored form.
    pub(crate) fn push_element(&mut self, element: Element<'_>) {
        write_entry(&mut self.bytes, element);
        self.count += 1;
    }

    /// Number of elements so far.
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// The listpack.
    pub fn finish(mut self) -> Vec<u8> {
        self.bytes.push(END);
        write_header(&mut self.bytes, self.count);
        self.bytes
    }
}

/// Writes the header of a whole listpack over its first bytes.
fn write_header(bytes: &mut [u8], count: usize) {
    let total = (bytes.len() as u32).to_le_bytes();
    let count = u16::try_from(count).unwrap_or(COUNT_UNKNOWN).to_le_bytes();
    for (byte, value) in bytes.iter_mut().zip(total.into_iter().chain(count)) {
        *byte = value;
    }
}

/// Appends one entry, followed by its length.
fn write_entry(out: &mut Vec<u8>, element: Element<'_>) {
    let (head, head_bytes) = head_of(element);
    let text = if let Element::Bytes(text) = element { text } else { &[] };
    out.extend_from_slice(head.get(..head_bytes).unwrap_or_default());
    out.extend_from_slice(text);
    push_back_length(out, head_bytes + text.len());
}

/// Bytes that [`write_entry`] appends.
pub(crate) fn entry_bytes(element: Element<'_>) -> usize {
    let text_bytes = if let Element::Bytes(text) = element { text.len() } else { 0 };
    let length = head_of(element).1 + text_bytes;
    length + back_length_bytes(length)
}

/// An element's header and the header's length. For an integer this is the whole encoding; for a
/// string it is the part before the text.
pub(crate) fn head_of(element: Element<'_>) -> ([u8; 9], usize) {
    match element {
        Element::Integer(number) => head_of_integer(number),
        Element::Bytes(text) => head_of_string(text.len()),
    }
}

fn head_of_integer(number: i64) -> ([u8; 9], usize) {
    let [a, b, c, d, e, f, g, h] = number.to_le_bytes();
    match number {
        0..=127 => ([a, 0, 0, 0, 0, 0, 0, 0, 0], 1),
        -4096..=4095 => ([0xc0 | b & 0x1f, a, 0, 0, 0, 0, 0, 0, 0], 2),
        -0x8000..=0x7fff => ([0xf1, a, b, 0, 0, 0, 0, 0, 0], 3),
        -0x80_0000..=0x7f_ffff => ([0xf2, a, b, c, 0, 0, 0, 0, 0], 4),
        -0x8000_0000..=0x7fff_ffff => ([0xf3, a, b, c, d, 0, 0, 0, 0], 5),
        _ => ([0xf4, a, b, c, d, e, f, g, h], 9),
    }
}

fn head_of_string(length: usize) -> ([u8; 9], usize) {
    let [a, b, c, d, ..] = length.to_le_bytes();
    match length {
        0..64 => ([0x80 | a, 0, 0, 0, 0, 0, 0, 0, 0], 1),
        64..4096 => ([0xe0 | b, a, 0, 0, 0, 0, 0, 0, 0], 2),
        _ => ([0xf0, a, b, c, d, 0, 0, 0, 0], 5),
    }
}

/// The size of an entry's trailing length. Redis 7's thresholds are one below full.
fn back_length_bytes(length: usize) -> usize {
    match length {
        0..=127 => 1,
        128..16_383 => 2,
        16_383..2_097_151 => 3,
        2_097_151..268_435_455 => 4,
        _ => 5,
    }
}

/// True for an entry whose trailing length Redis 8.8 and Valkey 9.1 write without the leading zero
/// that earlier versions have. They misread the earlier form.
pub(crate) fn is_disputed(length: usize) -> bool {
    matches!(length, 16_383 | 2_097_151 | 268_435_455)
}

fn push_back_length(out: &mut Vec<u8>, length: usize) {
    if length < 128 {
        return out.push(length as u8);
    }
    let groups = back_length_bytes(length);
    for group in (0..groups).rev() {
        let more = if group + 1 == groups { 0 } else { 0x80 };
        out.push(((length >> (7 * group)) & 0x7f) as u8 | more);
    }
}

/// Reads a listpack from untrusted input.
///
/// The header is checked here, each entry when the iterator reaches it; after an error the iterator
/// is exhausted.
pub fn read(bytes: &[u8]) -> Result<Elements<'_>, Damaged> {
    let total = bytes.first_chunk::<4>().ok_or(Damaged("no header"))?;
    if u32::from_le_bytes(*total) as usize != bytes.len() {
        return Err(Damaged("its length does not match"));
    }
    let count = bytes.get(4..).and_then(|rest| rest.first_chunk::<2>());
    let count = u16::from_le_bytes(*count.ok_or(Damaged("no header"))?);
    let rest = bytes.get(HEADER_BYTES..).ok_or(Damaged("no header"))?;
    let left = (count != COUNT_UNKNOWN).then_some(count as usize);
    Ok(Elements { rest, left })
}

/// The number of elements, if the header has it.
pub(crate) fn declared_len(bytes: &[u8]) -> Option<usize> {
    read(bytes).ok()?.left
}

/// The elements of a listpack, see [`read`].
#[derive(Debug, Clone)]
pub struct Elements<'a> {
    rest: &'a [u8],
    left: Option<usize>,
}

impl<'a> Elements<'a> {
    fn entry(&mut self) -> Result<Option<Element<'a>>, Damaged> {
        const CUT: Damaged = Damaged("it ends inside an entry");
        let first = *self.rest.first().ok_or(Damaged("the terminator is missing"))?;
        if first == END {
            return if self.rest.len() == 1 && self.left.is_none_or(|left| left == 0) {
                Ok(None)
            } else {
                Err(Damaged("data follows the terminator"))
            };
        }
        let (element, length) = decode(self.rest).ok_or(CUT)?;
        let is_compact = is_disputed(length) && self.rest.get(length) != Some(&0);
        let back_bytes = back_length_bytes(length) - usize::from(is_compact);
        let back = self.rest.get(length..length + back_bytes).ok_or(CUT)?;
        let reported = back.iter().fold(0usize, |sum, byte| sum << 7 | (byte & 0x7f) as usize);
        if reported != length {
            return Err(Damaged("an entry's length does not match"));
        }
        self.rest = self.rest.get(length + back_bytes..).ok_or(CUT)?;
        if let Some(left) = &mut self.left {
            *left = left
                .checked_sub(1)
                .ok_or(Damaged("it has more entries than its header declares"))?;
        }
        Ok(Some(element))
    }
}

impl<'a> Iterator for Elements<'a> {
    type Item = Result<Element<'a>, Damaged>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let entry = self.entry();
        if !matches!(entry, Ok(Some(_))) {
            self.rest = &[];
        }
        entry.transpose()
    }
}

/// The element at the start of `bytes`, and how many bytes encoding and value take.
pub(crate) fn decode(bytes: &[u8]) -> Option<(Element<'_>, usize)> {
    let first = *bytes.first()?;
    let second = || bytes.get(1).copied();
    let string = |header: usize, length: usize| {
        let end = header.checked_add(length)?;
        Some((Element::Bytes(bytes.get(header..end)?), end))
    };
    let integer = |width: usize| {
        let mut wide = [0u8; 8];
        let value = bytes.get(1..=width)?;
        wide.iter_mut().zip(value).for_each(|(to, from)| *to = *from);
        let unused_bits = 64 - 8 * width as u32;
        let number = i64::from_le_bytes(wide) << unused_bits >> unused_bits;
        Some((Element::Integer(number), width + 1))
    };
    match first {
        0..0x80 => Some((Element::Integer(i64::from(first)), 1)),
        0x80..0xc0 => string(1, (first & 0x3f) as usize),
        0xc0..0xe0 => {
            let raw = i64::from(first & 0x1f) << 8 | i64::from(second()?);
            let number = if raw >= 1 << 12 { raw - (1 << 13) } else { raw };
            Some((Element::Integer(number), 2))
        }
        0xe0..0xf0 => string(2, ((first & 0x0f) as usize) << 8 | second()? as usize),
        0xf0 => {
            let length = bytes.get(1..)?.first_chunk::<4>()?;
            string(5, u32::from_le_bytes(*length) as usize)
        }
        0xf1 => integer(2),
        0xf2 => integer(3),
        0xf3 => integer(4),
        0xf4 => integer(8),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn pack<E: AsRef<[u8]>>(elements: &[E]) -> Vec<u8> {
        let mut builder = Builder::default();
        for element in elements {
            builder.push(element.as_ref());
        }
        builder.finish()
    }

    fn unpack(bytes: &[u8]) -> Result<Vec<Vec<u8>>, Damaged> {
        read(bytes)?.map(|element| element.map(Element::to_vec)).collect()
    }

    #[test]
    fn bytes_are_those_of_redis() {
        // OBJECT ENCODING listpack, DUMP of `HSET h a 1 b -5 c 4096`, taken from Redis 7.0.
        let expected =
            b"\x19\0\0\0\x06\0\x81a\x02\x01\x01\x81b\x02\xdf\xfb\x02\x81c\x02\xf1\0\x10\x03\xff";
        assert_eq!(pack(&["a", "1", "b", "-5", "c", "4096"]), expected[..].to_vec());
    }

    #[test]
    fn every_width_of_integer_comes_back() {
        let edges = [0, 127, 128, 4095, 4096, 32767, 32768, 8_388_607, 8_388_608, i64::MAX];
        let spelled: Vec<String> = edges
            .iter()
            .flat_map(|edge| [edge.to_string(), (-edge - 1).to_string()])
            .chain([i32::MAX.to_string(), i32::MIN.to_string(), i64::MIN.to_string()])
            .collect();
        let bytes: Vec<Vec<u8>> = spelled.iter().map(|s| s.clone().into_bytes()).collect();
        assert_eq!(unpack(&pack(&spelled)), Ok(bytes));
    }

    #[test]
    fn only_the_canonical_spelling_is_an_integer() {
        for text in ["", "-", "-0", "00", "+1", " 1", "1 ", "01", "9223372036854775808", "1e3"] {
            assert_eq!(canonical_integer(text.as_bytes()), None, "{text:?}");
        }
        assert_eq!(canonical_integer(b"-9223372036854775808"), Some(i64::MIN));
    }

    #[test]
    fn long_strings_cross_every_border_of_the_back_length() {
        for length in [63, 64, 125, 126, 127, 4095, 4096, 16377, 16378, 16379, 2_097_146] {
            let element = vec![b'x'; length];
            assert_eq!(unpack(&pack(&[&element, &element])), Ok(vec![element.clone(), element]));
        }
    }

    #[test]
    fn a_back_length_at_a_threshold_is_read_in_its_compact_form_too() {
        for length in [16_383, 2_097_151] {
            let element = vec![b'x'; length - 5];
            let mut bytes = pack(&[&element[..], b"next"].map(<[u8]>::to_vec));
            assert_eq!(bytes.remove(HEADER_BYTES + length), 0);
            let total = (bytes.len() as u32).to_le_bytes();
            bytes[..4].copy_from_slice(&total);
            assert_eq!(unpack(&bytes), Ok(vec![element, b"next".to_vec()]));
        }
    }

    proptest! {
        #[test]
        fn elements_come_back(
            elements in proptest::collection::vec(
                proptest::collection::vec(any::<u8>(), 0..80), 0..40,
            )
        ) {
            prop_assert_eq!(unpack(&pack(&elements)), Ok(elements));
        }

        #[test]
        fn a_changed_byte_is_an_answer_and_never_a_panic(
            at in 0usize..60, byte in any::<u8>(), cut in 0usize..70,
        ) {
            let mut bytes = pack(&["field", "12345", "a somewhat longer value here", "-7", "x"]);
            if let Some(slot) = bytes.get_mut(at) { *slot = byte; }
            bytes.truncate(cut);
            let _ = unpack(&bytes);
        }
    }
}
