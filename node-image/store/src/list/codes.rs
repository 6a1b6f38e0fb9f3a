//! How a list element is stored: a one-byte *code* and a *body*.
//!
//! ```text
//!   code       element                         body
//!   0-102      a text of that length           the text
//!   103-110    any number                      its 1 to 8 bytes
//!   111-126    0 to 4,095, by its top 4 bits   its low byte
//!   127-254    a number, by its top byte       as many low bytes as the block has chosen
//!   255        a text of 255 bytes or more     length, text, length
//! ```
//!
//! The numbers in a list tend to be equally wide, so a block chooses that width from its first
//! element. Such a number then takes only its own bytes, code included.
//!
//! A block with a text of 103 to 254 bytes needs those codes for lengths, and stores numbers as
//! text. Longer length fields would instead cost every such text 2 bytes.
//!
//! Invariant: no element is larger than it would be as text.

use crate::listpack::Element;
use crate::number::parse_i64;

const ANY_NUMBER: u8 = 103;
const TWELVE_BITS: u8 = 111;
const TOP_BYTE: u8 = 127;
const LONG: u8 = u8::MAX;

/// What the codes of a block mean: the width of the body that goes with a top byte, from 0 to 7,
/// or [`Codes::TEXTS`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Codes(pub(super) u8);

impl Codes {
    /// Every code is a length.
    pub(super) const TEXTS: Self = Self(8);

    /// The codes for a block that begins with this element.
    pub(super) fn for_first(text: &[u8]) -> Self {
        Self(parse_i64(text).map_or(0, |number| width_of(number) - 1))
    }

    /// Whether the element can be encoded. [`Codes::TEXTS`] can encode all.
    pub(super) fn can_encode(self, text: &[u8]) -> bool {
        self == Self::TEXTS || !(ANY_NUMBER.into()..LONG.into()).contains(&text.len())
    }

    /// Encodes an element for which [`Codes::can_encode`] holds.
    pub(super) fn encode(self, text: &[u8]) -> Encoded<'_> {
        let Some(number) = parse_i64(text).filter(|_| self != Self::TEXTS) else {
            return Encoded { code: u8::try_from(text.len()).unwrap_or(LONG), number: None, text };
        };
        let width = width_of(number);
        let (code, width) = match (number >> (8 * self.0), number >> 8) {
            (top @ 0..128, _) if self.0 < width => (TOP_BYTE + top as u8, self.0),
            (_, top @ 0..16) => (TWELVE_BITS + top as u8, 1),
            _ => (ANY_NUMBER + width - 1, width),
        };
        Encoded { code, number: Some((number, width.into())), text }
    }

    /// The size of a body without its length fields, and the size of each of those. `body` yields
    /// its bytes from either side.
    #[inline]
    pub(super) fn measure(
        self,
        code: u8,
        mut body: impl Iterator<Item = u8>,
    ) -> Option<(usize, usize)> {
        let length = match code {
            ..ANY_NUMBER => code,
            LONG => return Length::read(&mut body),
            _ if self == Self::TEXTS => code,
            ANY_NUMBER..TWELVE_BITS => code - ANY_NUMBER + 1,
            TWELVE_BITS..TOP_BYTE => 1,
            TOP_BYTE..LONG => self.0,
        };
        Some((length.into(), 0))
    }

    /// The element with this code and this body, which has no length fields.
    #[inline]
    pub(super) fn decode(self, code: u8, body: &[u8]) -> Element<'_> {
        let top = match code {
            ..ANY_NUMBER | LONG => return Element::Bytes(body),
            _ if self == Self::TEXTS => return Element::Bytes(body),
            ANY_NUMBER..TWELVE_BITS => -i64::from(body.last().is_some_and(|top| *top >= 0x80)),
            TWELVE_BITS..TOP_BYTE => i64::from(code - TWELVE_BITS),
            TOP_BYTE..LONG => i64::from(code - TOP_BYTE),
        };
        Element::Integer(body.iter().rfold(top, |number, byte| number << 8 | i64::from(*byte)))
    }

    /// The bytes by which a body is shorter than its element's text: at most 12.
    pub(super) fn saved_bytes(self, code: u8, body: &[u8]) -> u16 {
        let Element::Integer(number) = self.decode(code, body) else { return 0 };
        let digits = number.unsigned_abs().checked_ilog10().unwrap_or(0) + 1;
        digits as u16 + u16::from(number < 0) - body.len() as u16
    }
}

/// The bytes that a number needs, with its sign.
fn width_of(number: i64) -> u8 {
    let bits = (number ^ (number >> 63)).cast_unsigned().bit_width();
    (bits / 8 + 1) as u8
}

/// The size of a text's body, with its length fields.
pub(super) fn text_body_bytes(length: usize) -> usize {
    length + 2 * Length::of(length).len
}

/// An element ready to be written.
#[derive(Clone, Copy, Debug)]
pub(super) struct Encoded<'a> {
    pub(super) code: u8,
    /// The number, and how many of its low bytes are the body.
    number: Option<(i64, usize)>,
    text: &'a [u8],
}

impl Encoded<'_> {
    /// The size of the body, with its length fields.
    pub(super) fn body_bytes(&self) -> usize {
        self.number.map_or(text_body_bytes(self.text.len()), |(_, width)| width)
    }

    /// Whether the body is just the text.
    pub(super) fn is_verbatim(&self) -> bool {
        self.number.is_none() && self.code != LONG
    }

    /// See [`Codes::saved_bytes`].
    pub(super) fn saved_bytes(&self) -> u16 {
        self.number.map_or(0, |(_, width)| (self.text.len() - width) as u16)
    }

    /// Fills `body`, which must have [`Encoded::body_bytes`].
    pub(super) fn write(&self, body: &mut [u8]) {
        if let Some((number, _)) = self.number {
            return body.iter_mut().zip(number.to_le_bytes()).for_each(|(to, from)| *to = from);
        }
        let Length { bytes, len } = Length::of(self.text.len());
        let (front, rest) = body.split_at_mut(len);
        let (middle, back) = rest.split_at_mut(self.text.len());
        middle.copy_from_slice(self.text);
        front.iter_mut().zip(&bytes).for_each(|(to, from)| *to = *from);
        back.iter_mut().rev().zip(&bytes).for_each(|(to, from)| *to = *from);
    }
}

/// The length field of a long text, in the byte order used before it.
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

    /// Decodes a length from bytes read towards the text, from either side. Returns the length and
    /// the size of its field.
    fn read(bytes: &mut impl Iterator<Item = u8>) -> Option<(usize, usize)> {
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the size of the body.
    fn round_trip(codes: Codes, text: &[u8]) -> usize {
        let encoded = codes.encode(text);
        let mut bytes = vec![0; encoded.body_bytes()];
        encoded.write(&mut bytes);
        let (length, field) = codes.measure(encoded.code, bytes.iter().copied()).unwrap();
        assert_eq!(codes.measure(encoded.code, bytes.iter().rev().copied()), Some((length, field)));
        let body = &bytes[field..bytes.len() - field];
        assert_eq!(body.len(), length);
        assert_eq!(codes.decode(encoded.code, body).to_vec(), text, "{codes:?}");
        let saved = codes.saved_bytes(encoded.code, body);
        assert!(saved == encoded.saved_bytes() && saved <= 12);
        assert_eq!(bytes.len() + usize::from(saved), text_body_bytes(text.len()));
        bytes.len()
    }

    #[test]
    fn every_element_comes_back_with_all_codes() {
        let near_powers = (0..=64).flat_map(|bits| (-2..=2).map(move |by| (1_i128 << bits) + by));
        let numbers = near_powers.flat_map(|number| [number, -number]).chain(-5000..5000);
        let almost = ["", "-", "-0", "007", "00", "+1", " 1", "1 ", "1.0", "1e3", "1\0"];
        let texts = numbers.map(|number| number.to_string()).chain(almost.map(String::from));
        let lengths = (0..300).chain([16_383, 16_384, 70_000]);
        for text in texts.chain(lengths.map(|length| "1".repeat(length))) {
            let all = (0..=Codes::TEXTS.0).map(Codes);
            for codes in all.filter(|codes| codes.can_encode(text.as_bytes())) {
                round_trip(codes, text.as_bytes());
            }
        }
    }

    #[test]
    fn a_number_as_wide_as_the_first_keeps_its_top_byte_in_its_code() {
        for (text, body) in
            [("127", 0), ("32767", 1), ("1700000000", 3), ("1".repeat(19).as_str(), 7)]
        {
            assert_eq!(round_trip(Codes::for_first(text.as_bytes()), text.as_bytes()), body);
        }
    }
}
