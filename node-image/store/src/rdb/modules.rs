//! What modules write into a snapshot. It describes itself, so it can be skipped without them.
//!
//! ```text
//!   auxiliary data:  247  module id  (tag value)*  0
//!   key metadata:    243  count  (class (4 bytes)  (tag value)*  0)*  type  key  value
//! ```
//!
//! Auxiliary data belongs to no key, and a loaded module may write it without ever being used. The
//! definitions of search indexes are passed on undecoded, as a [`ModuleAux`], and the rest is
//! skipped. A key that has metadata, or a value that is not one of `objects.rs`, is refused.

use holdfast_types::Field;

use super::cursor::{Cursor, Stop, damaged};
use super::{AUX_MODULE, AUX_SKIPPED, Item};

const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// The module types whose auxiliary data is passed on.
const SEARCH_TYPES: [&[u8; 9]; 3] = [b"ft_index0", b"scdtype00", VALKEY_SEARCH];
const VALKEY_SEARCH: &[u8; 9] = b"Vk-Search";

/// A larger record is skipped.
const KEPT_BYTES_MAX: usize = 32 << 20;

pub(super) const UNKNOWN_TAG: &str = "a module's data has an unknown tag";

pub(super) mod tag {
    //! What precedes each value of a module.
    pub(crate) const END: u64 = 0;
    pub(crate) const SIGNED: u64 = 1;
    pub(crate) const UNSIGNED: u64 = 2;
    pub(crate) const FLOAT: u64 = 3;
    pub(crate) const DOUBLE: u64 = 4;
    pub(crate) const TEXT: u64 = 5;
}

/// A module's auxiliary data: the value of an [`Item::Aux`] with the key [`AUX_MODULE`].
#[derive(Debug, Clone, PartialEq)]
pub struct ModuleAux<'a> {
    /// The name of the module type.
    pub name: [u8; 9],
    /// Its encoding version.
    pub version: u16,
    /// The first says whether the record precedes the keys. Any integer is [`Field::Unsigned`], and
    /// any other number [`Field::Double`]. The graphs of valkey-search are left out.
    pub fields: Vec<Field<'a>>,
}

impl<'a> ModuleAux<'a> {
    /// Reads the id, and for each field a tag, 8 bytes that are a number or a length, and any text.
    pub fn decode(value: &'a [u8]) -> Option<Self> {
        let (mut cursor, mut fields) = (Cursor::new(value), Vec::new());
        let id = u64::from_le_bytes(cursor.array().ok()?);
        while let Ok(code) = cursor.byte() {
            let number = u64::from_le_bytes(cursor.array().ok()?);
            fields.push(match u64::from(code) {
                tag::UNSIGNED => Field::Unsigned(number),
                tag::DOUBLE => Field::Double(f64::from_bits(number)),
                tag::TEXT => Field::Text(cursor.take(number).ok()?.into()),
                _ => return None,
            });
        }
        Some(Self { name: name_of(id), version: version_of(id), fields })
    }
}

/// One tagged value.
#[derive(PartialEq)]
enum Tagged {
    Integer(u64),
    Real(f64),
    Text(Vec<u8>),
    End,
}

/// A record of auxiliary data that is being read.
#[derive(Debug)]
pub(super) struct Auxiliary {
    id: u64,
    /// An unused module writes only counters.
    has_text: bool,
    /// What [`ModuleAux::decode`] reads, unless the record is skipped.
    kept: Option<Vec<u8>>,
}

impl Auxiliary {
    pub(super) fn begin(cursor: &mut Cursor<'_>) -> Result<Self, Stop> {
        let id = cursor.length()?;
        let kept = SEARCH_TYPES.contains(&&name_of(id)).then(|| id.to_le_bytes().to_vec());
        Ok(Self { id, has_text: false, kept })
    }

    /// Reads one value. Returns true if the record has ended.
    pub(super) fn step(&mut self, cursor: &mut Cursor<'_>) -> Result<bool, Stop> {
        let (code, number, text) = match read_value(cursor)? {
            Tagged::End => return Ok(true),
            Tagged::Integer(number) => (tag::UNSIGNED, number, Vec::new()),
            Tagged::Real(number) => (tag::DOUBLE, number.to_bits(), Vec::new()),
            Tagged::Text(text) if self.is_graph(&text) => return Ok(false),
            Tagged::Text(text) => (tag::TEXT, text.len() as u64, text),
        };
        self.has_text |= code == tag::TEXT;
        self.kept.take_if(|kept| kept.len() + text.len() > KEPT_BYTES_MAX);
        if let Some(kept) = &mut self.kept {
            kept.push(code as u8);
            kept.extend(number.to_le_bytes().into_iter().chain(text));
        }
        Ok(false)
    }

    /// The record itself, or a notice.
    pub(super) fn finish(&mut self) -> Option<Item> {
        let kept = self.kept.take().filter(|_| self.has_text);
        kept.map(|value| Item::Aux { key: AUX_MODULE.to_vec(), value }).or_else(|| self.notice())
    }

    /// valkey-search writes protocol buffers. Only in a chunk of an index's contents is the first
    /// field a string, and an empty message follows the last chunk.
    fn is_graph(&self, text: &[u8]) -> bool {
        &name_of(self.id) == VALKEY_SEARCH && matches!(text, [] | [0x0a, ..])
    }

    /// Says what was skipped, if that may matter to the user.
    fn notice(&self) -> Option<Item> {
        let name = name_of(self.id);
        let what = match &name {
            b"ft_index0" | b"Vk-Search" => "the search indexes",
            _ => "the auxiliary data",
        };
        let name = name.escape_ascii();
        let text = format!("skipped {what} of the module type '{name}', which no key holds");
        self.has_text.then(|| Item::Aux { key: AUX_SKIPPED.to_vec(), value: text.into_bytes() })
    }
}

/// Skips the metadata that precedes a key, after its opcode.
pub(super) fn skip_key_metadata(cursor: &mut Cursor<'_>) -> Result<(), Stop> {
    for _ in 0..cursor.length()? {
        cursor.take(4)?;
        while read_value(cursor)? != Tagged::End {}
    }
    Ok(())
}

/// An id has nine characters of six bits, and a version of ten bits.
pub(super) fn name_of(id: u64) -> [u8; 9] {
    std::array::from_fn(|at| {
        ALPHABET.get((id >> (58 - 6 * at)) as usize & 63).copied().unwrap_or(0)
    })
}

pub(super) fn version_of(id: u64) -> u16 {
    (id & 1023) as u16
}

pub(super) fn id_of(name: &str, version: u16) -> u64 {
    let digit = |byte| ALPHABET.iter().position(|known| *known == byte).unwrap_or(0) as u64;
    name.bytes().fold(0, |id, byte| id << 6 | digit(byte)) << 10 | u64::from(version)
}

fn read_value(cursor: &mut Cursor<'_>) -> Result<Tagged, Stop> {
    Ok(match cursor.length()? {
        tag::END => Tagged::End,
        tag::SIGNED | tag::UNSIGNED => Tagged::Integer(cursor.length()?),
        tag::FLOAT => Tagged::Real(f32::from_le_bytes(cursor.array()?).into()),
        tag::DOUBLE => Tagged::Real(f64::from_le_bytes(cursor.array()?)),
        tag::TEXT => Tagged::Text(cursor.string()?),
        _ => return damaged(UNKNOWN_TAG),
    })
}
