//! The floats of an array in binary form, which is a quarter of their text in an embedding.
//!
//! ```text
//!   | 1 form:2 length of the text:5 | 4 or 8 bytes |      a text never has the first bit
//!
//!   single    -0.006929283            a 32-bit float with its own shortest digits
//!   widened   -0.006929283030331135   the same, printed as a 64-bit float
//!   double    any other
//! ```
//!
//! Each number chooses for itself, so an array stays an ordinary one whatever is written to it.
//! A form is used only if it prints exactly the text that it replaces.

use super::packed::{self, BINARY, Kind, TEXT_LEN_MASK};

const SINGLE: u8 = BINARY;
const WIDENED: u8 = BINARY | 1 << 5;
const DOUBLE: u8 = BINARY | 2 << 5;

/// The payload of a 32-bit form.
const SHORT_BYTES: usize = 5;

/// A number in one of the forms.
#[derive(Debug, Clone, Copy)]
pub(super) enum Binary {
    Single(f32),
    Widened(f32),
    Double(f64),
}

impl Binary {
    /// `None` if the contents of a number or a literal are its text.
    #[inline]
    pub(super) fn of(contents: &[u8]) -> Option<Self> {
        let (head, bytes) = contents.split_first()?;
        let single = || bytes.try_into().ok().map(f32::from_le_bytes);
        match head & !TEXT_LEN_MASK {
            SINGLE => single().map(Self::Single),
            WIDENED => single().map(Self::Widened),
            DOUBLE => bytes.try_into().ok().map(f64::from_le_bytes).map(Self::Double),
            _ => None,
        }
    }

    pub(super) fn text(self, buffer: &mut ryu::Buffer) -> &str {
        match self {
            Self::Single(number) => buffer.format(number),
            Self::Widened(number) => buffer.format(f64::from(number)),
            Self::Double(number) => buffer.format(number),
        }
    }

    /// The number that its text denotes.
    pub(super) fn to_f64(self) -> Option<f64> {
        match self {
            Self::Single(_) => self.text(&mut ryu::Buffer::new()).parse().ok(),
            Self::Widened(number) => Some(number.into()),
            Self::Double(number) => Some(number),
        }
    }

    fn shorter_than(text: &[u8]) -> Option<Self> {
        let number: f64 = str::from_utf8(text).ok()?.parse().ok()?;
        let single = number as f32;
        let short =
            if f64::from(single) == number { Self::Widened(single) } else { Self::Single(single) };
        let long = (text.len() > 1 + size_of::<f64>()).then_some(Self::Double(number));
        let mut forms = [short].into_iter().chain(long);
        forms.find(|form| form.text(&mut ryu::Buffer::new()).as_bytes() == text)
    }
}

/// Replaces the packed value from `start` to the end by a binary form, if it has a shorter one.
#[inline]
pub(super) fn shorten(out: &mut Vec<u8>, start: usize) {
    let value = out.get(start..).unwrap_or_default();
    if packed::kind(value) != Kind::Float || packed::text_len(value) <= SHORT_BYTES {
        return;
    }
    let text = packed::contents(value);
    let (form, bits, len) = match Binary::shorter_than(text) {
        Some(Binary::Single(number)) => (SINGLE, number.to_bits().into(), SHORT_BYTES),
        Some(Binary::Widened(number)) => (WIDENED, number.to_bits().into(), SHORT_BYTES),
        Some(Binary::Double(number)) => (DOUBLE, number.to_bits(), 1 + size_of::<f64>()),
        None => return,
    };
    let payload = (u128::from(bits) << 8 | u128::from(form | text.len() as u8)).to_le_bytes();
    out.truncate(start);
    packed::put_plain(out, Kind::Float, payload.split_at(len).0);
}
