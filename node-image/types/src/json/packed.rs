//! The encoding of a small value as one run of bytes.
//!
//! ```text
//!   | kind:3 length:5 | payload |      length 30: a u16 follows, 31: a u32
//!
//!   null, boolean, number   its text, as it is printed
//!   float in an array       that, or a shorter binary form
//!   string                  its UTF-8 bytes
//!   string with escapes     its UTF-8 bytes, the length of its text (u32)
//!   array                   value*, the length of its text (u16)
//!   object                  (string value)*, the length of its text (u16)
//! ```
//!
//! A node per value would take several times the text, and the text itself cannot be searched
//! without reading every byte. Here a value is skipped, and its text measured, in constant time.
//! Only this crate writes these bytes, so they are always well formed.

use std::ops::Range;

/// A larger array or object is a tree. A string has any size.
pub(super) const CONTAINER_BYTES_MAX: usize = 2048;

/// The bytes that [`open`] writes.
pub(super) const OPEN_BYTES: usize = 3;

/// Marks the first byte of a [`super::binary`] form, which also has the length of its text.
pub(super) const BINARY: u8 = 0x80;
pub(super) const TEXT_LEN_MASK: u8 = 31;

const LENGTH_MASK: u8 = 31;
const LENGTH_U16: u8 = 30;
const ESCAPED: u8 = 5;

/// The type of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Null = 0,
    Boolean = 1,
    Integer = 2,
    Float = 3,
    String = 4,
    Array = 6,
    Object = 7,
}

impl Kind {
    pub(super) fn is_container(self) -> bool {
        matches!(self, Self::Array | Self::Object)
    }
}

#[inline]
fn code(value: &[u8]) -> u8 {
    value.first().map_or(0, |tag| tag >> 5)
}

#[inline]
pub(super) fn kind(value: &[u8]) -> Kind {
    match code(value) {
        0 => Kind::Null,
        1 => Kind::Boolean,
        2 => Kind::Integer,
        3 => Kind::Float,
        4 | ESCAPED => Kind::String,
        6 => Kind::Array,
        _ => Kind::Object,
    }
}

/// Where the payload of the first value starts and ends.
#[inline]
fn extent(bytes: &[u8]) -> (usize, usize) {
    match *bytes {
        [tag, ..] if tag & LENGTH_MASK < LENGTH_U16 => (1, 1 + usize::from(tag & LENGTH_MASK)),
        [tag, a, b, ..] if tag & LENGTH_MASK == LENGTH_U16 => {
            (3, 3 + usize::from(u16::from_le_bytes([a, b])))
        }
        [_, a, b, c, d, ..] => (5, 5 + u32::from_le_bytes([a, b, c, d]) as usize),
        _ => (0, bytes.len()),
    }
}

/// The first value and the rest.
#[inline]
pub(super) fn split(bytes: &[u8]) -> (&[u8], &[u8]) {
    bytes.split_at_checked(extent(bytes).1).unwrap_or_default()
}

/// The key of the first entry, which is empty in an array, its value, and the rest.
#[inline]
pub(super) fn split_entry(entries: &[u8], container: Kind) -> (&[u8], &[u8], &[u8]) {
    let (key, rest) = if container == Kind::Object { split(entries) } else { (&[][..], entries) };
    let (value, rest) = split(rest);
    (key, value, rest)
}

/// The entries after the first `count`.
#[inline]
pub(super) fn skip(mut entries: &[u8], container: Kind, count: usize) -> &[u8] {
    for _ in 0..if container == Kind::Object { 2 * count } else { count } {
        if entries.is_empty() {
            break;
        }
        entries = split(entries).1;
    }
    entries
}

/// The entries before a range, those in it, and those after it.
pub(super) fn around(entries: &[u8], container: Kind, range: Range<usize>) -> [&[u8]; 3] {
    let tail = skip(entries, container, range.start);
    let after = skip(tail, container, range.len());
    let before = entries.split_at(entries.len() - tail.len()).0;
    [before, tail.split_at(tail.len() - after.len()).0, after]
}

/// The payload of a number or literal, the bytes of a string, or the entries of a container.
#[inline]
pub(super) fn contents(value: &[u8]) -> &[u8] {
    let (start, end) = extent(value);
    let trailer = match code(value) {
        0..ESCAPED => 0,
        ESCAPED => 4,
        _ => 2,
    };
    value.get(start..end - trailer).unwrap_or_default()
}

/// Whether a string has characters that its text escapes.
pub(super) fn has_escapes(value: &[u8]) -> bool {
    code(value) == ESCAPED
}

/// The length of a value's compact text.
#[inline]
pub(super) fn text_len(value: &[u8]) -> usize {
    match code(value) {
        0..4 => match contents(value) {
            [head @ BINARY..=u8::MAX, ..] => (head & TEXT_LEN_MASK).into(),
            text => text.len(),
        },
        4 => contents(value).len() + 2,
        ESCAPED => value.last_chunk().map_or(0, |len| u32::from_le_bytes(*len) as usize),
        _ => value.last_chunk().map_or(0, |len| u16::from_le_bytes(*len).into()),
    }
}

/// The length of the text of some entries, with the colon or comma after each key and value.
pub(super) fn entries_text_len(mut entries: &[u8]) -> usize {
    let mut len = 0;
    while !entries.is_empty() {
        let (value, rest) = split(entries);
        (len, entries) = (len + text_len(value) + 1, rest);
    }
    len
}

/// The length of a container's text, from [`entries_text_len`]. A bracket replaces the last comma.
pub(super) fn container_text_len(entries_text_len: usize) -> usize {
    1 + entries_text_len.max(1)
}

#[inline]
fn put_header(out: &mut Vec<u8>, code: u8, len: usize) {
    if len < LENGTH_U16.into() {
        out.push(code << 5 | len as u8);
    } else if let Ok(len) = u16::try_from(len) {
        out.push(code << 5 | LENGTH_U16);
        out.extend(len.to_le_bytes());
    } else {
        out.push(code << 5 | LENGTH_MASK);
        out.extend((len as u32).to_le_bytes());
    }
}

/// Appends a literal, a number in its printed form, or a string that needs no escapes.
#[inline]
pub(super) fn put_plain(out: &mut Vec<u8>, kind: Kind, contents: &[u8]) {
    put_header(out, kind as u8, contents.len());
    out.extend_from_slice(contents);
}

/// Appends any string.
pub(super) fn put_string(out: &mut Vec<u8>, string: &[u8]) {
    let escape_bytes = escape_bytes(string);
    open_string(out, string.len(), escape_bytes);
    out.extend_from_slice(string);
    close_string(out, string.len(), escape_bytes);
}

/// The bytes that escapes add to the text of a string.
pub(super) fn escape_bytes(string: &[u8]) -> usize {
    let extra_bytes = |byte: &u8| match byte {
        b'"' | b'\\' | 8 | 9 | 10 | 12 | 13 => 1,
        0..32 => 5,
        _ => 0,
    };
    string.iter().map(extra_bytes).sum()
}

/// Appends what comes before the bytes of a string.
pub(super) fn open_string(out: &mut Vec<u8>, len: usize, escape_bytes: usize) {
    match escape_bytes {
        0 => put_header(out, Kind::String as u8, len),
        _ => put_header(out, ESCAPED, len + 4),
    }
}

/// Appends what comes after them.
pub(super) fn close_string(out: &mut Vec<u8>, len: usize, escape_bytes: usize) {
    if escape_bytes > 0 {
        out.extend(u32::try_from(len + escape_bytes + 2).unwrap_or(u32::MAX).to_le_bytes());
    }
}

/// Starts a container, and returns its offset. Its entries follow, and then [`close`].
pub(super) fn open(out: &mut Vec<u8>, container: Kind) -> usize {
    out.extend([(container as u8) << 5 | LENGTH_U16, 0, 0]);
    out.len() - OPEN_BYTES
}

/// Ends the container at `start`, whose entries take at most [`CONTAINER_BYTES_MAX`].
pub(super) fn close(out: &mut Vec<u8>, start: usize, entries_text_len: usize) {
    out.extend((container_text_len(entries_text_len) as u16).to_le_bytes());
    let len = (out.len() - start - OPEN_BYTES) as u16;
    if let Some(header) = out.get_mut(start + 1..start + OPEN_BYTES) {
        header.copy_from_slice(&len.to_le_bytes());
    }
}
