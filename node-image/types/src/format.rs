//! The RDB form of a value, as a sequence of fields. The store encodes the fields themselves.
//!
//! ```text
//!   a module's value:  7  key  id (name and version)  (tag field)*  0
//!   a native value:    code  key  field*
//! ```
//!
//! A decoder gets untrusted input. It checks every invariant that the commands rely on, and
//! allocates only for bytes that it has seen.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::fmt::Debug;

use crate::object::Object;

/// One field of a value.
#[derive(Debug, Clone, PartialEq)]
pub enum Field<'a> {
    /// An RDB length.
    Unsigned(u64),
    /// In a native value, 8 bytes in little-endian order.
    Signed(i64),
    /// 4 bytes.
    Float(f32),
    /// 8 bytes.
    Double(f64),
    /// A string.
    Text(Cow<'a, [u8]>),
    /// A string of this many bytes, which follow as [`Field::Part`]s. It is never compressed.
    Long(u64),
    /// Some bytes of a [`Field::Long`].
    Part(Cow<'a, [u8]>),
}

impl Field<'_> {
    pub(crate) fn digest(&self, mix: &mut dyn FnMut(&[u8])) {
        match self {
            Self::Unsigned(number) | Self::Long(number) => mix(&number.to_le_bytes()),
            Self::Signed(number) => mix(&number.to_le_bytes()),
            Self::Float(number) => mix(&number.to_le_bytes()),
            Self::Double(number) => mix(&number.to_le_bytes()),
            Self::Text(bytes) | Self::Part(bytes) => mix(bytes),
        }
    }

    /// The same field without borrowed bytes.
    pub(crate) fn into_owned(self) -> Field<'static> {
        match self {
            Self::Unsigned(number) => Field::Unsigned(number),
            Self::Signed(number) => Field::Signed(number),
            Self::Float(number) => Field::Float(number),
            Self::Double(number) => Field::Double(number),
            Self::Text(bytes) => Field::Text(bytes.into_owned().into()),
            Self::Long(len) => Field::Long(len),
            Self::Part(bytes) => Field::Part(bytes.into_owned().into()),
        }
    }
}

/// Why a value cannot be decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DecodeError {
    /// At least this many more bytes are needed.
    Incomplete(u64),
    /// Malformed data.
    Damaged(&'static str),
    /// A well-formed value that the type cannot hold, such as one of a newer version.
    Unsupported(&'static str),
}

/// Decodes a module's value from its version and its fields, all of which it must consume.
pub(crate) type Decode = fn(u16, &mut Fields) -> Result<Box<dyn Object>, DecodeError>;

/// An RDB form of a type.
#[derive(Debug, Clone, Copy)]
pub enum Format {
    /// RDB type 7.
    Module {
        /// Nine characters.
        name: &'static str,
        /// The version that is written.
        version: u16,
        /// Reads any version.
        decode: Decode,
    },
    /// The same, for a value with too many fields to hold them all before it is decoded.
    Records {
        /// Nine characters.
        name: &'static str,
        /// The version that is written.
        version: u16,
        /// Starts to read a value of any version.
        begin: fn(u16) -> Result<Box<dyn Decoder>, DecodeError>,
    },
    /// An RDB type of Redis 8.8. Its fields have no tags, so only the type knows where it ends.
    Native {
        /// The RDB type.
        code: u8,
        /// Starts to read a value.
        begin: fn() -> Box<dyn Decoder>,
    },
}

impl Format {
    /// The name and the version of its module type, unless it is native.
    pub fn module(&self) -> Option<(&'static str, u16)> {
        match *self {
            Self::Module { name, version, .. } | Self::Records { name, version, .. } => {
                Some((name, version))
            }
            Self::Native { .. } => None,
        }
    }

    /// Decodes a value from all of its fields.
    pub fn decode(&self, version: u16, mut fields: Fields) -> Result<Box<dyn Object>, DecodeError> {
        let finish = |mut decoder: Box<dyn Decoder>, fields: &mut Fields| loop {
            if let Some(object) = decoder.step(fields).transpose() {
                break object;
            }
        };
        let object = match self {
            Self::Module { decode, .. } => decode(version, &mut fields)?,
            Self::Records { begin, .. } => finish(begin(version)?, &mut fields)?,
            Self::Native { begin, .. } => finish(begin(), &mut fields)?,
        };
        if fields.is_empty() { Ok(object) } else { Err(UNEXPECTED) }
    }
}

/// Reads a value as its bytes arrive.
pub trait Decoder: Debug + Send + Sync {
    /// Reads one record, and returns the value after the last. After
    /// [`DecodeError::Incomplete`] the record is read again from its start, so a step changes its
    /// state only once it has read all of its fields.
    fn step(&mut self, input: &mut dyn Input) -> Result<Option<Box<dyn Object>>, DecodeError>;
}

/// A source of fields.
pub trait Input {
    /// A [`Field::Unsigned`].
    fn unsigned(&mut self) -> Result<u64, DecodeError>;
    /// A [`Field::Signed`].
    fn signed(&mut self) -> Result<i64, DecodeError>;
    /// A [`Field::Double`].
    fn double(&mut self) -> Result<f64, DecodeError>;
    /// A string.
    fn text(&mut self) -> Result<Vec<u8>, DecodeError>;
    /// Some bytes of a string that may be long, and how many are left of it. `left` is that number
    /// from the previous call, or 0 at the start of the string.
    fn part(&mut self, _left: u64) -> Result<(Vec<u8>, u64), DecodeError> {
        Ok((self.text()?, 0))
    }
    /// Accounts for memory that a value takes beyond its fields. Fails if there is not that much.
    fn charge(&mut self, _bytes: usize) -> Result<(), DecodeError> {
        Ok(())
    }
}

const UNEXPECTED: DecodeError = DecodeError::Damaged("a module's value has an unexpected field");

/// The fields of a module's value that have not been read yet.
#[derive(Debug, Default)]
pub struct Fields(VecDeque<Field<'static>>);

impl Fields {
    /// Appends a field. The parts of a long string must add up to its length.
    pub fn push(&mut self, field: Field<'static>) {
        self.0.push_back(field);
    }

    /// Whether all fields have been read.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the next field is a string.
    pub(crate) fn is_at_text(&self) -> bool {
        matches!(self.0.front(), Some(Field::Text(_) | Field::Long(_)))
    }

    /// Passes a string to `take` part by part, so that it is never in memory twice.
    pub(crate) fn parts(&mut self, mut take: impl FnMut(Vec<u8>)) -> Result<(), DecodeError> {
        match self.0.pop_front() {
            Some(Field::Text(bytes)) => take(bytes.into_owned()),
            Some(Field::Long(_)) => {
                while let Some(Field::Part(bytes)) =
                    self.0.pop_front_if(|field| matches!(field, Field::Part(_)))
                {
                    take(bytes.into_owned());
                }
            }
            _ => return Err(UNEXPECTED),
        }
        Ok(())
    }
}

impl Input for Fields {
    fn unsigned(&mut self) -> Result<u64, DecodeError> {
        // Redis writes both kinds of integer with either tag, depending on its version.
        match self.0.pop_front() {
            Some(Field::Unsigned(number)) => Ok(number),
            Some(Field::Signed(number)) => Ok(number as u64),
            _ => Err(UNEXPECTED),
        }
    }

    fn signed(&mut self) -> Result<i64, DecodeError> {
        self.unsigned().map(|number| number as i64)
    }

    fn double(&mut self) -> Result<f64, DecodeError> {
        match self.0.pop_front() {
            Some(Field::Double(number)) => Ok(number),
            Some(Field::Float(number)) => Ok(number.into()),
            _ => Err(UNEXPECTED),
        }
    }

    fn text(&mut self) -> Result<Vec<u8>, DecodeError> {
        let mut text = Vec::new();
        self.parts(|part| if text.is_empty() { text = part } else { text.extend(part) })?;
        Ok(text)
    }

    fn part(&mut self, left: u64) -> Result<(Vec<u8>, u64), DecodeError> {
        match (self.0.pop_front(), left) {
            (Some(Field::Text(bytes)), 0) => Ok((bytes.into_owned(), 0)),
            (Some(Field::Long(len)), 0) => Ok((Vec::new(), len)),
            (Some(Field::Part(bytes)), 1..) => {
                let left = left.saturating_sub(bytes.len() as u64);
                Ok((bytes.into_owned(), left))
            }
            _ => Err(UNEXPECTED),
        }
    }
}
