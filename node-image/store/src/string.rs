//! The string type: an integer, a short text, or a growable buffer.
//!
//! OBJECT ENCODING exposes the three forms: `int` for a canonical integer, `embstr` for up to 44
//! bytes that were never modified in place, and `raw` otherwise. Commands enforce the length limit.

use std::cmp::Ordering;
use std::ops::Deref;
use std::sync::Arc;

use crate::{
    entry::allocated,
    number::{IntText, parse_i64},
    value::Encoding,
};

/// The longest string that is called `embstr`.
const EMBSTR_BYTES_MAX: usize = 44;

/// The overhead of an `Arc<Vec<u8>>`, excluding its bytes.
pub(crate) const SHARED_BYTES: usize = size_of::<Vec<u8>>() + 2 * size_of::<usize>();

/// A string.
#[derive(Clone, Debug)]
pub enum StringValue {
    /// An integer, kept as one.
    Int(i64),
    /// At most 44 bytes, not changed since they were set.
    Embstr(Box<[u8]>),
    /// Bytes that may be modified in place. Pending replies may share them, so that a large value
    /// is not copied for each slow client. A write then copies them first.
    Raw(Arc<Vec<u8>>),
}

/// The encoding that OBJECT ENCODING reports for a string that is not an integer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TextForm {
    /// Short, and not changed since it was set.
    Embstr,
    /// Any other.
    Raw,
}

impl TextForm {
    /// The form of a newly set string of this length.
    pub(crate) fn of(bytes: usize) -> Self {
        if bytes <= EMBSTR_BYTES_MAX { Self::Embstr } else { Self::Raw }
    }
}

/// A string's bytes, borrowed or formatted from an integer. Compared by the bytes only.
#[derive(Clone, Debug)]
pub enum Text<'a> {
    /// The stored bytes.
    Bytes(&'a [u8]),
    /// The stored bytes, which may be shared.
    Shared(&'a Arc<Vec<u8>>),
    /// An integer in decimal.
    Int(IntText),
}

impl Deref for Text<'_> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Bytes(bytes) => bytes,
            Self::Shared(bytes) => bytes,
            Self::Int(text) => text,
        }
    }
}

impl AsRef<[u8]> for Text<'_> {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl PartialEq for Text<'_> {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for Text<'_> {}

impl PartialOrd for Text<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Text<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        (**self).cmp(other)
    }
}

impl StringValue {
    /// A string in its most compact form: an integer if the text is one.
    pub fn new(bytes: &[u8]) -> Self {
        match parse_i64(bytes) {
            Some(number) => Self::Int(number),
            None => Self::verbatim(bytes),
        }
    }

    /// A string that stays text even where it could be a number, as results of APPEND do.
    pub fn verbatim(bytes: &[u8]) -> Self {
        if bytes.len() <= EMBSTR_BYTES_MAX {
            Self::Embstr(bytes.into())
        } else {
            Self::Raw(Arc::new(bytes.to_vec()))
        }
    }

    /// A string of these bytes that stays text, and counts as changed in place.
    pub fn raw(bytes: Vec<u8>) -> Self {
        Self::Raw(Arc::new(bytes))
    }

    /// Its bytes.
    pub fn text(&self) -> Text<'_> {
        match self {
            Self::Int(number) => Text::Int(IntText::new(*number)),
            Self::Embstr(bytes) => Text::Bytes(bytes),
            Self::Raw(bytes) => Text::Shared(bytes),
        }
    }

    /// Its length in bytes.
    pub fn len(&self) -> usize {
        self.text().len()
    }

    /// The length of its text; 0 for a number.
    pub(crate) fn stored_len(&self) -> usize {
        match self {
            Self::Int(_) => 0,
            Self::Embstr(bytes) => bytes.len(),
            Self::Raw(bytes) => bytes.len(),
        }
    }

    /// Its number, if it is one in the strict syntax.
    pub fn as_i64(&self) -> Option<i64> {
        match self {
            Self::Int(number) => Some(*number),
            Self::Embstr(bytes) => parse_i64(bytes),
            Self::Raw(bytes) => parse_i64(bytes),
        }
    }

    /// Its bytes for a change in place; the string is `raw` from now on.
    pub fn bytes_mut(&mut self) -> &mut Vec<u8> {
        if !matches!(self, Self::Raw(_)) {
            *self = Self::Raw(Arc::new(self.text().to_vec()));
        }
        match self {
            Self::Raw(bytes) => Arc::make_mut(bytes),
            Self::Int(_) | Self::Embstr(_) => unreachable!("made raw above"),
        }
    }

    /// The encoding that OBJECT ENCODING reports.
    pub(crate) fn encoding(&self) -> Encoding {
        match self {
            Self::Int(_) => Encoding::Int,
            Self::Embstr(_) => Encoding::Embstr,
            Self::Raw(_) => Encoding::Raw,
        }
    }

    /// An estimate of the heap size, excluding the `StringValue` itself.
    pub(crate) fn heap_bytes(&self) -> usize {
        match self {
            Self::Int(_) => 0,
            Self::Embstr(bytes) => bytes.len(),
            Self::Raw(bytes) => allocated(SHARED_BYTES) + allocated(bytes.capacity()),
        }
    }
}

/// Strings are equal when their bytes are, whatever their form.
impl PartialEq for StringValue {
    fn eq(&self, other: &Self) -> bool {
        *self.text() == *other.text()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_that_is_an_integer_is_kept_as_one_and_comes_back_unchanged() {
        let number = StringValue::new(b"-42");
        assert_eq!(number.encoding(), Encoding::Int);
        assert_eq!(&*number.text(), b"-42");
        assert_eq!(StringValue::new(b"042").encoding(), Encoding::Embstr);
    }

    #[test]
    fn forty_five_bytes_are_raw_and_a_change_in_place_makes_any_string_raw() {
        assert_eq!(StringValue::new(&[b'x'; 44]).encoding(), Encoding::Embstr);
        assert_eq!(StringValue::new(&[b'x'; 45]).encoding(), Encoding::Raw);
        let mut number = StringValue::new(b"7");
        number.bytes_mut().push(b'7');
        assert_eq!(number.encoding(), Encoding::Raw);
        assert_eq!(&*number.text(), b"77");
    }
}
