//! Reads and writes the values of `holdfast-types`, whose decoders see fields and no bytes.

use std::borrow::Cow;
use std::iter::once;

use holdfast_types::{DecodeError, Decoder, Field, Fields, Format, Input, Object, TYPES};

use super::chunks::{Bytes, Chunk};
use super::cursor::{Cursor, Length, Stop, damaged};
use super::modules::{self, tag};
use super::{Problem, kind};
use crate::string::Text;
use crate::value::Value;

/// A longer string is read in parts of this size, as it arrives.
const PART_BYTES: u64 = 64 << 10;
/// Parts that are kept until the value is complete have the size class of a filter's pages. Each
/// page then takes the place of a part.
const KEPT_PART_BYTES: u64 = 8 << 10;

const UNEXPECTED: &str = "a module's value has an unexpected field";

fn formats() -> impl Iterator<Item = &'static Format> {
    TYPES.iter().flat_map(|data_type| data_type.formats)
}

/// The RDB type that an object is written as.
pub(super) fn kind_of(object: &dyn Object) -> u8 {
    match object.data_type().formats.first() {
        Some(Format::Native { code, .. }) => *code,
        _ => kind::MODULE,
    }
}

/// All chunks of an object.
pub(super) fn chunks(object: &dyn Object) -> impl Iterator<Item = Chunk<'_>> {
    let module = object.data_type().formats.first().and_then(Format::module);
    let id = module.map(|(name, version)| modules::id_of(name, version));
    let bytes = |bytes| match bytes {
        Cow::Borrowed(bytes) => Bytes::Lent(Text::Bytes(bytes)),
        Cow::Owned(bytes) => Bytes::Made(bytes),
    };
    let fields = object.fields().flat_map(move |field| {
        let (tag, chunk) = match field {
            Field::Unsigned(number) => (Some(tag::UNSIGNED), Chunk::Length(number)),
            // Redis tags both kinds of integer as unsigned, and refuses the other tag.
            Field::Signed(number) if id.is_some() => {
                (Some(tag::UNSIGNED), Chunk::Length(number as u64))
            }
            Field::Signed(number) => (None, Chunk::PackedElement(number.to_le_bytes())),
            Field::Float(number) => {
                (Some(tag::FLOAT), Chunk::Raw(Bytes::Made(number.to_le_bytes().into())))
            }
            Field::Double(number) => {
                (Some(tag::DOUBLE), Chunk::PackedElement(number.to_le_bytes()))
            }
            Field::Text(text) => (Some(tag::TEXT), Chunk::Text(bytes(text))),
            Field::Long(len) => (Some(tag::TEXT), Chunk::Length(len)),
            Field::Part(part) => (None, Chunk::Raw(bytes(part))),
        };
        id.and(tag).map(Chunk::Length).into_iter().chain(once(chunk))
    });
    id.map(Chunk::Length).into_iter().chain(fields).chain(id.map(|_| Chunk::Length(tag::END)))
}

/// A partially read object.
#[derive(Debug)]
pub(crate) struct PartialObject {
    source: Source,
    whole: Option<Box<dyn Object>>,
}

#[derive(Debug)]
enum Source {
    /// `left` bytes of a long string have yet to be read.
    Module {
        format: &'static Format,
        version: u16,
        fields: Fields,
        left: u64,
    },
    /// A module's value that is decoded as it arrives. Its end tag follows the last record.
    Records(Box<dyn Decoder>),
    Native(Box<dyn Decoder>),
}

impl PartialObject {
    /// Starts to read a module's value, after its RDB type.
    pub(super) fn of_module(cursor: &mut Cursor<'_>) -> Result<Self, Stop> {
        let id = cursor.length()?;
        let (wanted, version) = (modules::name_of(id), modules::version_of(id));
        let format = formats()
            .find(|one| one.module().is_some_and(|(name, _)| name.as_bytes() == wanted))
            .ok_or(Stop::Bad(Problem::Type { name: "module value", code: kind::MODULE }))?;
        let source = match format {
            Format::Records { begin, .. } => Source::Records(begin(version).map_err(stop)?),
            _ => Source::Module { format, version, fields: Fields::default(), left: 0 },
        };
        Ok(Self { source, whole: None })
    }

    /// Starts to read a value of this RDB type of Redis, if it is an object's.
    pub(super) fn of_native(wanted: u8) -> Option<Self> {
        formats().find_map(|format| match format {
            Format::Native { code, begin } if *code == wanted => {
                Some(Self { source: Source::Native(begin()), whole: None })
            }
            _ => None,
        })
    }

    /// Reads one field or record. Returns true if it was the last.
    pub(super) fn step(&mut self, cursor: &mut Cursor<'_>) -> Result<bool, Stop> {
        match &mut self.source {
            Source::Native(decoder) => self.whole = decoder.step(cursor).map_err(stop)?,
            Source::Records(_) if self.whole.is_some() => {
                return if field(cursor)?.is_none() { Ok(true) } else { damaged(UNEXPECTED) };
            }
            Source::Records(decoder) => {
                self.whole = decoder.step(&mut Tagged(cursor)).map_err(stop)?;
                return Ok(false);
            }
            Source::Module { fields, left: left @ 1.., .. } => {
                let part = cursor.take(KEPT_PART_BYTES.min(*left))?;
                *left -= part.len() as u64;
                fields.push(Field::Part(part.to_vec().into()));
            }
            Source::Module { format, version, fields, left } => match field(cursor)? {
                Some(field) => {
                    *left = if let Field::Long(len) = field { len } else { 0 };
                    // Decoding copies it.
                    cursor.spend(if let Field::Text(text) = &field { text.len() } else { 0 })?;
                    fields.push(field);
                }
                None => {
                    let fields = std::mem::take(fields);
                    self.whole = Some(format.decode(*version, fields).map_err(stop)?);
                }
            },
        }
        Ok(self.whole.is_some())
    }

    /// Takes the value, once [`PartialObject::step`] has reported it complete.
    pub(super) fn take(&mut self) -> Option<Value> {
        self.whole.take().map(Value::Object)
    }
}

/// The next tagged field, or `None` after the last.
fn field(cursor: &mut Cursor<'_>) -> Result<Option<Field<'static>>, Stop> {
    Ok(Some(match cursor.length()? {
        tag::END => return Ok(None),
        tag::SIGNED => Field::Signed(cursor.length()? as i64),
        tag::UNSIGNED => Field::Unsigned(cursor.length()?),
        tag::FLOAT => Field::Float(f32::from_le_bytes(cursor.array()?)),
        tag::DOUBLE => Field::Double(f64::from_le_bytes(cursor.array()?)),
        tag::TEXT => match cursor.clone().length_or_special()? {
            Length::Plain(len) if len > PART_BYTES => Field::Long(cursor.length()?),
            _ => Field::Text(cursor.owned(0)?.into()),
        },
        _ => return damaged(modules::UNKNOWN_TAG),
    }))
}

fn stop(error: DecodeError) -> Stop {
    match error {
        DecodeError::Incomplete(bytes) => Stop::Need(bytes),
        DecodeError::Damaged(what) => Stop::Bad(Problem::Damaged(what)),
        DecodeError::Unsupported(name) => Stop::Bad(Problem::Type { name, code: kind::MODULE }),
    }
}

fn decode_error(stop: Stop) -> DecodeError {
    match stop {
        Stop::Need(bytes) => DecodeError::Incomplete(bytes),
        Stop::Bad(Problem::Damaged(what)) => DecodeError::Damaged(what),
        Stop::Bad(_) => DecodeError::Damaged("a field is corrupt"),
    }
}

impl Input for Cursor<'_> {
    fn unsigned(&mut self) -> Result<u64, DecodeError> {
        self.length().map_err(decode_error)
    }

    fn signed(&mut self) -> Result<i64, DecodeError> {
        self.array().map(i64::from_le_bytes).map_err(decode_error)
    }

    fn double(&mut self) -> Result<f64, DecodeError> {
        self.array().map(f64::from_le_bytes).map_err(decode_error)
    }

    fn text(&mut self) -> Result<Vec<u8>, DecodeError> {
        // The chunk of a time series is copied twice.
        self.owned(2).map_err(decode_error)
    }
}

/// The fields of a module's value, each after its tag.
struct Tagged<'a, 'b>(&'a mut Cursor<'b>);

impl Tagged<'_, '_> {
    fn take_tag(&mut self, tags: &[u64]) -> Result<(), DecodeError> {
        let is_expected = tags.contains(&self.0.unsigned()?);
        if is_expected { Ok(()) } else { Err(DecodeError::Damaged(UNEXPECTED)) }
    }
}

impl Input for Tagged<'_, '_> {
    fn unsigned(&mut self) -> Result<u64, DecodeError> {
        self.take_tag(&[tag::UNSIGNED, tag::SIGNED]).and_then(|()| self.0.unsigned())
    }

    fn signed(&mut self) -> Result<i64, DecodeError> {
        self.unsigned().map(|number| number as i64)
    }

    fn double(&mut self) -> Result<f64, DecodeError> {
        self.take_tag(&[tag::DOUBLE]).and_then(|()| self.0.double())
    }

    fn text(&mut self) -> Result<Vec<u8>, DecodeError> {
        self.take_tag(&[tag::TEXT]).and_then(|()| self.0.text())
    }

    fn part(&mut self, left: u64) -> Result<(Vec<u8>, u64), DecodeError> {
        let (part, left) = if left > 0 {
            let part = self.0.take(PART_BYTES.min(left)).map_err(decode_error)?;
            (part.to_vec(), left - part.len() as u64)
        } else {
            match field(self.0).map_err(decode_error)? {
                Some(Field::Long(len)) => (Vec::new(), len),
                Some(Field::Text(text)) => (text.into_owned(), 0),
                _ => return Err(DecodeError::Damaged(UNEXPECTED)),
            }
        };
        // What is decoded from it, and meanwhile a copy.
        self.charge(2 * part.len())?;
        Ok((part, left))
    }

    fn charge(&mut self, bytes: usize) -> Result<(), DecodeError> {
        self.0.spend(bytes).map_err(decode_error)
    }
}
