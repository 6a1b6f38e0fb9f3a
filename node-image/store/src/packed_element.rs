//! The compact encoding of one element (also called a *word*) in a small collection.
//!
//! ```text
//!   00-7f c0-df f1-f4   a whole number   } as in a listpack,
//!   80-bf e0-ef f0      any other text   } without the length behind it
//!   f5-f8   a text that ends in a number, which is kept in 1 to 4 bytes:
//!             | mark | text's length, digits | number | text |
//! ```
//!
//! Names often end in a number (`user:10027`), which then takes at most half the bytes of its
//! digits. So does a number with leading zeros, which a listpack would store as text.
//!
//! Equal strings have equal encodings, so a search compares encoded bytes without decoding. Almost
//! all candidates differ in the first byte compared.

use crate::{
    listpack::{self, Element, head_of},
    number::{DIGITS_MAX, IntText, STACK_TEXT_MAX},
    string::Text,
};

/// The tag of a string with a numeric suffix is this plus the number's width in bytes.
const NUMBERED: u8 = 0xf4;

/// An element's encoded size by its first byte; 0 where that byte does not determine it.
const ELEMENT_BYTES: [u8; 256] = {
    let mut table = [0; 256];
    let mut first = 0;
    while first < table.len() {
        table[first] = match first {
            0..0x80 => 1,
            0x80..0xc0 => (first & 0x3f) as u8 + 1,
            0xc0..0xe0 => 2,
            0xf1 => 3,
            0xf2 => 4,
            0xf3 => 5,
            0xf4 => 9,
            _ => 0,
        };
        first += 1;
    }
    table
};

/// The encoded size of the element at the start of `bytes`; `None` at the end of the block.
pub(crate) fn element_bytes(bytes: &[u8]) -> Option<usize> {
    let first = *bytes.first()?;
    match ELEMENT_BYTES[usize::from(first)] {
        0 if matches!(first, 0xf5..=0xf8) => {
            Some(2 + usize::from(first - NUMBERED) + usize::from(bytes.get(1)? >> 3))
        }
        0 => read(bytes).map(|(_, length)| length),
        length => Some(usize::from(length)),
    }
}

/// An element in its stored form.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PackedElement<'a> {
    /// Encoded as in a listpack.
    Element(Element<'a>),
    /// A string with a numeric suffix: the prefix, the number of digits, and the number.
    Numbered(&'a [u8], usize, u32),
}

impl<'a> PackedElement<'a> {
    /// Its text.
    pub(crate) fn text(self) -> Text<'a> {
        match self {
            Self::Element(element) => element.text(),
            Self::Numbered(text, digits, number) => {
                Text::Int(IntText::behind(text, digits, number))
            }
        }
    }
}

/// The element at the start of `bytes`, and its encoded size.
pub(crate) fn read(bytes: &[u8]) -> Option<(PackedElement<'_>, usize)> {
    let first = *bytes.first()?;
    match first {
        0xf5..=0xf8 => {
            let behind_number = 2 + usize::from(first - NUMBERED);
            let lengths = *bytes.get(1)?;
            let number = bytes.get(2..behind_number)?;
            let number = number.iter().fold(0, |number, byte| number << 8 | u32::from(*byte));
            let end = behind_number + usize::from(lengths >> 3);
            let text = bytes.get(behind_number..end)?;
            Some((PackedElement::Numbered(text, usize::from(lengths & 7) + 1, number), end))
        }
        _ => listpack::decode(bytes)
            .map(|(element, length)| (PackedElement::Element(element), length)),
    }
}

/// An element ready to be written: a header with its type and its length or number, then its text.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EncodedElement<'a> {
    head: [u8; 9],
    head_bytes: usize,
    text: &'a [u8],
    /// The offset and value of the byte most likely to differ from similar elements.
    telling: (usize, u8),
}

impl<'a> EncodedElement<'a> {
    /// Encodes a string in its smallest form.
    pub(crate) fn of(text: &'a [u8]) -> Self {
        let element = Element::of(text);
        let (head, head_bytes) = head_of(element);
        match element {
            // The low byte comes first, and the higher bytes are often equal.
            Element::Integer(_) => Self::new(head, head_bytes, &[], 1.min(head_bytes - 1)),
            Element::Bytes(_) => Self::numbered(text).unwrap_or_else(|| {
                Self::new(head, head_bytes, text, (head_bytes + text.len()).saturating_sub(1))
            }),
        }
    }

    /// Encodes a string with a numeric suffix, if that saves space.
    fn numbered(text: &'a [u8]) -> Option<Self> {
        if text.len() > STACK_TEXT_MAX {
            return None;
        }
        let digits = text.iter().rev().take(DIGITS_MAX).take_while(|byte| byte.is_ascii_digit());
        let (text, digits) = text.split_at(text.len() - digits.count());
        let number = digits.iter().fold(0, |sum, digit| sum * 10 + u32::from(digit - b'0'));
        let [a, b, c, d] = number.to_be_bytes();
        let (bytes, width) = match number {
            0..0x100 => ([d, 0, 0, 0], 1),
            0x100..0x1_0000 => ([c, d, 0, 0], 2),
            0x1_0000..0x100_0000 => ([b, c, d, 0], 3),
            _ => ([a, b, c, d], 4),
        };
        if digits.len() < width + 2 {
            return None;
        }
        let lengths = (text.len() << 3 | (digits.len() - 1)) as u8;
        let [a, b, c, d] = bytes;
        let head = [NUMBERED + width as u8, lengths, a, b, c, d, 0, 0, 0];
        Some(Self::new(head, 2 + width, text, 1 + width))
    }

    fn new(head: [u8; 9], head_bytes: usize, text: &'a [u8], telling: usize) -> Self {
        let value = match telling.checked_sub(head_bytes) {
            Some(at) => text.get(at),
            None => head.get(telling),
        };
        Self { head, head_bytes, text, telling: (telling, value.copied().unwrap_or(0)) }
    }

    fn head(&self) -> &[u8] {
        self.head.get(..self.head_bytes).unwrap_or_default()
    }

    /// The encoded size.
    pub(crate) fn len(&self) -> usize {
        self.head_bytes + self.text.len()
    }

    /// Writes the element to the start of `to`, and returns the remainder.
    pub(crate) fn write<'b>(&self, to: &'b mut [u8]) -> &'b mut [u8] {
        let (head, rest) = to.split_at_mut(self.head_bytes);
        let (text, rest) = rest.split_at_mut(self.text.len());
        head.copy_from_slice(self.head());
        text.copy_from_slice(self.text);
        rest
    }

    /// Whether the encoded element at the start of `bytes` equals this one.
    pub(crate) fn is_at(&self, bytes: &[u8]) -> bool {
        let (offset, value) = self.telling;
        bytes.first() == self.head.first()
            && bytes.get(offset) == Some(&value)
            && bytes.strip_prefix(self.head()).is_some_and(|rest| rest.starts_with(self.text))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn bytes_of(text: &[u8]) -> Vec<u8> {
        let element = EncodedElement::of(text);
        let mut bytes = vec![0; element.len()];
        assert!(element.write(&mut bytes).is_empty());
        bytes
    }

    #[test]
    fn a_text_that_ends_in_a_number_takes_little_more_than_the_text() {
        for (text, length) in [
            ("user:10027", 2 + 5 + 2),
            ("member:000000127", 2 + 8 + 1),
            ("00042", 2 + 1),
            ("42", 1),
            ("field:07", 1 + 8),
            ("v99999999", 2 + 1 + 4),
            ("a name of more than it holds 000000", 1 + 35),
            ("", 1),
        ] {
            assert_eq!(bytes_of(text.as_bytes()).len(), length, "{text:?}");
        }
    }

    proptest! {
        #[test]
        fn every_text_comes_back_and_equals_only_itself(
            texts in prop::collection::vec(
                prop_oneof![
                    "[a-c:]{0,16}[0-9]{0,12}",
                    any::<i64>().prop_map(|number| number.to_string()),
                    "[a-c]{0,5000}",
                ],
                2..12,
            ),
        ) {
            for text in &texts {
                let bytes = bytes_of(text.as_bytes());
                prop_assert_eq!(element_bytes(&bytes), Some(bytes.len()));
                let (element, length) = read(&bytes).unwrap();
                prop_assert_eq!((&*element.text(), length), (text.as_bytes(), bytes.len()));
                for other in &texts {
                    let is_at = EncodedElement::of(other.as_bytes()).is_at(&bytes);
                    prop_assert_eq!(is_at, text == other);
                }
            }
        }
    }
}
