//! The RDB form of a document.
//!
//! ```text
//!   version 4   CBOR, in one string
//!   version 3   text
//!   version 2   text  has-index  (index-name  field-name)?
//!   version 0   node: a type, then a scalar, or a count and that many nodes
//! ```

use std::iter::once;

use super::Document;
use super::cbor::Transcoder;
use super::packed::escape_bytes;
use super::parse::{Invalid, Stream};
use super::print::{self, Parts};
use super::value::{Json, Value};
use crate::format::{DecodeError, Decoder, Field, Input};
use crate::object::Object;

/// A longer text is written in parts, and so without compression.
const WHOLE_BYTES_MAX: usize = 1 << 20;

/// CBOR is read in chunks of this size, because its text can be 12 times as long.
const CBOR_CHUNK_BYTES: usize = 8 << 10;

pub(super) const NOT_JSON: DecodeError = DecodeError::Damaged("a JSON document is malformed");
pub(super) const TOO_DEEP: DecodeError =
    DecodeError::Unsupported("a JSON document is nested more than 384 levels deep");

/// The types of the nodes of version 0.
const NULL: u64 = 0x01;
const STRING: u64 = 0x02;
const FLOAT: u64 = 0x04;
const INTEGER: u64 = 0x08;
const BOOLEAN: u64 = 0x10;
const OBJECT: u64 = 0x20;
const ARRAY: u64 = 0x40;
const MEMBER: u64 = 0x80;

pub(super) fn fields(json: Json<'_>) -> Box<dyn Iterator<Item = Field<'_>> + '_> {
    if json.text_len() <= WHOLE_BYTES_MAX {
        return Box::new(once(Field::Text(print::text(json).into())));
    }
    let parts = Parts::new(json).map(|part| Field::Part(part.into()));
    Box::new(once(Field::Long(json.text_len() as u64)).chain(parts))
}

pub(super) fn begin(version: u16) -> Result<Box<dyn Decoder>, DecodeError> {
    match version {
        0 | 2..=4 => Ok(Box::new(Reading { version, ..Reading::default() })),
        _ => {
            Err(DecodeError::Unsupported("a JSON document has an encoding other than 0, 2, 3 or 4"))
        }
    }
}

/// Parses a document as it arrives, because its text can be several times its size.
#[derive(Debug, Default)]
struct Reading {
    version: u16,
    stream: Stream,
    /// The bytes of the text that have not been read.
    left: u64,
    /// In version 0, the open containers: the type of each, and the nodes that it still needs.
    open: Vec<(u64, u64)>,
    cbor: Transcoder,
    root: Option<Value>,
}

impl Decoder for Reading {
    fn step(&mut self, input: &mut dyn Input) -> Result<Option<Box<dyn Object>>, DecodeError> {
        if self.version == 4 {
            let part;
            (part, self.left) = input.part(self.left)?;
            for chunk in part.chunks(CBOR_CHUNK_BYTES) {
                let text = self.cbor.push(chunk)?;
                input.charge(2 * text.len().saturating_sub(chunk.len()))?;
                self.stream.push(&text, false).map_err(refusal)?;
            }
            self.root = self.stream.push(&[], self.left == 0).map_err(refusal)?;
        } else if self.root.is_none() {
            let text;
            (text, self.left) =
                if self.version == 0 { (self.node(input)?, 0) } else { input.part(self.left)? };
            let is_last = self.left == 0 && self.open.is_empty();
            self.root = self.stream.push(&text, is_last).map_err(refusal)?;
            if self.version == 2 {
                return Ok(None);
            }
        } else if input.unsigned()? > 0 {
            input.text()?;
            input.text()?;
        }
        Ok(self.root.take().map(|root| Box::new(Document(root)) as _))
    }
}

impl Reading {
    /// Turns a node of version 0 into text, which the parser then checks.
    fn node(&mut self, input: &mut dyn Input) -> Result<Vec<u8>, DecodeError> {
        let mut text = Vec::new();
        if let Some((OBJECT, _)) = self.open.last() {
            if input.unsigned()? != MEMBER {
                return Err(NOT_JSON);
            }
            put_string(&mut text, input)?;
            text.push(b':');
        }
        match input.unsigned()? {
            NULL => text.extend(b"null"),
            STRING => put_string(&mut text, input)?,
            FLOAT => text.extend(format!("{:e}", input.double()?).bytes()),
            INTEGER => text.extend(input.signed()?.to_string().bytes()),
            BOOLEAN => text.extend(input.text()?.starts_with(b"1").to_string().bytes()),
            container @ (OBJECT | ARRAY) => {
                let len = input.unsigned()?;
                text.push(if container == OBJECT { b'{' } else { b'[' });
                self.open.push((container, len.max(1)));
                if len > 0 {
                    return Ok(text);
                }
            }
            _ => return Err(NOT_JSON),
        }
        while let Some((container, _)) = self.open.pop_if(|(_, left)| *left == 1) {
            text.push(if container == OBJECT { b'}' } else { b']' });
        }
        if let Some((_, left)) = self.open.last_mut() {
            *left -= 1;
            text.push(b',');
        }
        Ok(text)
    }
}

fn refusal(invalid: Invalid) -> DecodeError {
    match invalid {
        Invalid::Syntax(_) | Invalid::NotUtf8 => NOT_JSON,
        Invalid::Depth(_) => TOO_DEEP,
        Invalid::Size | Invalid::Memory => {
            DecodeError::Unsupported("a JSON document exceeds 500 MB")
        }
    }
}

fn put_string(text: &mut Vec<u8>, input: &mut dyn Input) -> Result<(), DecodeError> {
    let string = input.text()?;
    // The parser copies the text, and the document has it too.
    input.charge(3 * escape_bytes(&string))?;
    text.push(b'"');
    print::put_escaped(text, &string);
    text.push(b'"');
    Ok(())
}
