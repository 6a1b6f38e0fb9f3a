//! Turns the CBOR (RFC 8949) in which Redis 8.8 saves a document into JSON text.
//!
//! ```text
//!   item:         major type (3 bits) | argument (5 bits, or 1 to 8 more bytes) | content
//!   typed array:  tag (RFC 8746) | byte string of little-endian numbers
//! ```
//!
//! The CBOR crates pull from a complete input, but a snapshot arrives in parts that end anywhere.
//! Only what Redis writes is read: every length is definite, and every key is a string.
//!
//! A narrow float keeps its exact value. Redis also uses such a type without `FPHA` if the numbers
//! fit, so the shortest decimal of that type would turn a client's 300.25 into 300.2.

use super::rdb::{NOT_JSON, TOO_DEEP};
use super::{STORED_DEPTH_MAX, print};
use crate::format::DecodeError;

const UNSIGNED: u8 = 0;
const NEGATIVE: u8 = 1;
const BYTES: u8 = 2;
const TEXT: u8 = 3;
const ARRAY: u8 = 4;
const MAP: u8 = 5;
const TAG: u8 = 6;
const SIMPLE: u8 = 7;

/// A document of which some parts have been read.
#[derive(Debug, Default)]
pub(super) struct Transcoder {
    /// The head or the number in which the last part has ended.
    unread: Vec<u8>,
    /// The open containers: the major type of each, and the keys and values that it still needs.
    open: Vec<(u8, u64)>,
    next: Next,
}

#[derive(Debug, Default, Clone, Copy)]
enum Next {
    #[default]
    Item,
    /// This many bytes of a string.
    Text(u64),
    /// The byte string after a tag.
    Bytes(Element),
    /// This many numbers of a typed array.
    Numbers(Element, u64),
    Nothing,
}

impl Transcoder {
    /// Returns the text for these bytes. The parser finds out if the document is incomplete.
    pub(super) fn push(&mut self, part: &[u8]) -> Result<Vec<u8>, DecodeError> {
        let (bytes, mut text) = ([&self.unread, part].concat(), Vec::new());
        let mut rest = &bytes[..];
        while let Some(after) = self.step(rest, &mut text)? {
            rest = after;
        }
        self.unread = rest.to_vec();
        Ok(text)
    }

    /// Returns the bytes after the step, or `None` if it needs more.
    fn step<'a>(
        &mut self,
        mut bytes: &'a [u8],
        text: &mut Vec<u8>,
    ) -> Result<Option<&'a [u8]>, DecodeError> {
        match self.next {
            Next::Text(0) => self.end_item(b"\"", text),
            Next::Numbers(_, 0) => self.end_item(b"]", text),
            _ if bytes.is_empty() => return Ok(None),
            Next::Nothing => return Err(NOT_JSON),
            Next::Text(left) => {
                let (part, rest) = bytes.split_at(left.min(bytes.len() as u64) as usize);
                print::put_escaped(text, part);
                (self.next, bytes) = (Next::Text(left - part.len() as u64), rest);
            }
            Next::Numbers(element, left) => {
                let Some(number) = bytes.split_off(..element.bytes()) else { return Ok(None) };
                text.extend(element.text(big_endian(number.iter().rev())).bytes());
                text.extend((left > 1).then_some(b','));
                self.next = Next::Numbers(element, left - 1);
            }
            Next::Item | Next::Bytes(_) => {
                let first = *bytes.split_off_first().ok_or(NOT_JSON)?;
                let width = match first & 31 {
                    0..24 => 0,
                    code @ 24..28 => 1 << (code - 24),
                    _ => return Err(NOT_JSON),
                };
                let Some(more) = bytes.split_off(..width) else { return Ok(None) };
                let argument = if width == 0 { (first & 31).into() } else { big_endian(more) };
                self.begin_item(first >> 5, width, argument, text)?;
            }
        }
        Ok(Some(bytes))
    }

    fn begin_item(
        &mut self,
        major: u8,
        width: usize,
        argument: u64,
        text: &mut Vec<u8>,
    ) -> Result<(), DecodeError> {
        if let Next::Bytes(element) = self.next {
            let size = element.bytes() as u64;
            self.next = Next::Numbers(element, argument / size);
            return (major == BYTES && argument.is_multiple_of(size)).then_some(()).ok_or(NOT_JSON);
        }
        match (major, argument) {
            (TEXT, _) => {
                text.push(b'"');
                self.next = Next::Text(argument);
            }
            _ if matches!(self.open.last(), Some((MAP, left)) if left % 2 == 0) => {
                return Err(NOT_JSON);
            }
            (UNSIGNED, _) => self.end_item(argument.to_string(), text),
            (NEGATIVE, _) => self.end_item((-1 - i128::from(argument)).to_string(), text),
            (ARRAY, 0) => self.end_item(b"[]", text),
            (MAP, 0) => self.end_item(b"{}", text),
            (ARRAY | MAP, _) if self.open.len() == STORED_DEPTH_MAX => return Err(TOO_DEEP),
            (ARRAY, _) => {
                text.push(b'[');
                self.open.push((ARRAY, argument));
            }
            (MAP, _) => {
                text.push(b'{');
                self.open.push((MAP, argument.checked_mul(2).ok_or(NOT_JSON)?));
            }
            (TAG, _) => {
                text.push(b'[');
                self.next = Next::Bytes(Element::of_tag(argument)?);
            }
            (SIMPLE, _) if width > 1 => self.end_item(Element::Float(width).text(argument), text),
            (SIMPLE, 20) => self.end_item(b"false", text),
            (SIMPLE, 21) => self.end_item(b"true", text),
            (SIMPLE, 22) => self.end_item(b"null", text),
            _ => return Err(NOT_JSON),
        }
        Ok(())
    }

    /// Writes the end of an item, and that of each container that it completes.
    fn end_item(&mut self, end: impl AsRef<[u8]>, text: &mut Vec<u8>) {
        text.extend_from_slice(end.as_ref());
        while let Some((major, _)) = self.open.pop_if(|(_, left)| *left == 1) {
            text.push(if major == MAP { b'}' } else { b']' });
        }
        self.next = Next::Nothing;
        if let Some((major, left)) = self.open.last_mut() {
            *left -= 1;
            text.push(if *major == MAP && *left % 2 == 1 { b':' } else { b',' });
            self.next = Next::Item;
        }
    }
}

/// The type of a number, with its bytes.
#[derive(Debug, Clone, Copy)]
enum Element {
    Unsigned(usize),
    Signed(usize),
    Float(usize),
    Bf16,
}

impl Element {
    fn of_tag(tag: u64) -> Result<Self, DecodeError> {
        match tag {
            64 | 69..=71 => Ok(Self::Unsigned(1 << (tag & 3))),
            72 | 77..=79 => Ok(Self::Signed(1 << (tag & 3))),
            84..=86 => Ok(Self::Float(2 << (tag & 3))),
            // Redis' own.
            0x10000 => Ok(Self::Bf16),
            _ => Err(DecodeError::Unsupported("a JSON document has an unknown CBOR tag")),
        }
    }

    fn bytes(self) -> usize {
        match self {
            Self::Unsigned(bytes) | Self::Signed(bytes) | Self::Float(bytes) => bytes,
            Self::Bf16 => 2,
        }
    }

    fn text(self, bits: u64) -> String {
        let unused = 64 - 8 * self.bytes();
        let float = match self {
            Self::Unsigned(_) => return bits.to_string(),
            Self::Signed(_) => return ((bits << unused) as i64 >> unused).to_string(),
            Self::Float(2) if bits & 0x7c00 == 0x7c00 => f64::NAN,
            // The fields move to those of a double, and the factor corrects the exponent's bias.
            Self::Float(2) => {
                f64::from_bits(bits >> 15 << 63 | (bits & 0x7fff) << 42)
                    * f64::from_bits((2 * 1023 - 15) << 52)
            }
            Self::Float(4) => f32::from_bits(bits as u32).into(),
            Self::Float(_) => f64::from_bits(bits),
            Self::Bf16 => f32::from_bits((bits as u32) << 16).into(),
        };
        // As in Redis.
        if float.is_finite() { format!("{float:?}") } else { "null".to_owned() }
    }
}

fn big_endian<'a>(bytes: impl IntoIterator<Item = &'a u8>) -> u64 {
    bytes.into_iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}
