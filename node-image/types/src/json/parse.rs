//! Reads JSON text straight into packed bytes and trees.
//!
//! The errors have the wording, the line and the column of Redis' errors, which clients match on.
//! The parser takes one step at a time, so that a [`Stream`] can stop at the end of each part.

mod scalars;

use std::mem::take;

use super::binary;
use super::number::{self, Number, Precision};
use super::packed::{self, CONTAINER_BYTES_MAX, Kind, OPEN_BYTES};
use super::tree::Leaves;
use super::value::{Json, Value};
use super::{DEPTH_MAX, STORED_DEPTH_MAX, TEXT_BYTES_MAX};

const EOF_IN_VALUE: &str = "EOF while parsing a value";
const EOF_IN_OBJECT: &str = "EOF while parsing an object";

/// Packed bytes have lengths of 32 bits.
const READ_BYTES_MAX: usize = i32::MAX as usize;

/// What an entry of a tree takes for the index of its object, or for its copy in another precision.
const ENTRY_BYTES: usize = 24;

/// A value, and how many containers deep it is.
#[derive(Debug, Clone)]
pub(super) struct Parsed {
    pub(super) value: Value,
    pub(super) depth: usize,
}

/// Why a text is refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Invalid {
    /// A message that ends with the line and the column.
    Syntax(String),
    /// The same for containers that are nested too deeply.
    Depth(String),
    NotUtf8,
    Size,
    /// The value would take more than the spare bytes.
    Memory,
}

/// Parses a text. With a precision, arrays of only numbers become arrays of such floats.
pub(super) fn parse(text: &[u8], precision: Option<Precision>) -> Result<Parsed, Invalid> {
    parse_within(text, precision, usize::MAX)
}

/// Like [`parse`], in about this much memory.
pub(super) fn parse_within(
    text: &[u8],
    precision: Option<Precision>,
    spare_bytes: usize,
) -> Result<Parsed, Invalid> {
    if text.len() > READ_BYTES_MAX {
        return Err(Invalid::Size);
    }
    str::from_utf8(text).map_err(|_| Invalid::NotUtf8)?;
    let out = Vec::with_capacity(text.len().min(CONTAINER_BYTES_MAX) + 16);
    Parser { text, out, depth_max: DEPTH_MAX, precision, spare_bytes, ..Parser::default() }.finish()
}

/// Parses a stored text as its parts arrive. It keeps only the token that a part ends in.
#[derive(Debug, Default)]
pub(super) struct Stream {
    text: Vec<u8>,
    received: usize,
    /// The length of `text` at which a long token is worth another attempt.
    retry_len: usize,
    out: Vec<u8>,
    open: Vec<Open>,
}

impl Stream {
    /// Returns the value after the last part.
    pub(super) fn push(&mut self, part: &[u8], is_last: bool) -> Result<Option<Value>, Invalid> {
        self.received += part.len();
        if self.received > READ_BYTES_MAX {
            return Err(Invalid::Size);
        }
        self.text.extend_from_slice(part);
        if !is_last && self.text.len() < self.retry_len {
            return Ok(None);
        }
        let mut parser = Parser {
            text: &self.text,
            out: take(&mut self.out),
            open: take(&mut self.open),
            depth_max: STORED_DEPTH_MAX,
            spare_bytes: usize::MAX,
            is_partial: !is_last,
            ..Parser::default()
        };
        let value = if is_last { Some(parser.finish()?.value) } else { None };
        let read = if is_last { self.text.len() } else { parser.advance()? };
        (self.out, self.open) = (parser.out, parser.open);
        str::from_utf8(self.text.drain(..read).as_slice()).map_err(|_| Invalid::NotUtf8)?;
        self.retry_len = self.text.len() + self.text.len() / 4;
        Ok(value)
    }
}

/// A container that has begun.
#[derive(Debug)]
struct Open {
    kind: Kind,
    /// Where its key, and then its own bytes, start in `out`.
    entry: usize,
    start: usize,
    len: usize,
    leaves: Option<Leaves>,
}

#[derive(Default)]
struct Parser<'a> {
    text: &'a [u8],
    at: usize,
    /// The open containers, each with the entries that it has not moved to a tree.
    out: Vec<u8>,
    open: Vec<Open>,
    unescaped: Vec<u8>,
    depth: usize,
    depth_max: usize,
    precision: Option<Precision>,
    spare_bytes: usize,
    /// Whether more text follows.
    is_partial: bool,
}

impl<'a> Parser<'a> {
    fn finish(&mut self) -> Result<Parsed, Invalid> {
        let value = loop {
            if let Some(value) = self.step()? {
                break value;
            }
        };
        if self.token().is_some() {
            return Err(self.unexpected("trailing characters"));
        }
        if value.json().text_len() > TEXT_BYTES_MAX {
            return Err(Invalid::Size);
        }
        Ok(Parsed { value, depth: self.depth })
    }

    /// Takes the steps that a partial text allows, and returns the bytes that they have read.
    fn advance(&mut self) -> Result<usize, Invalid> {
        loop {
            let (at, len) = (self.at, self.out.len());
            match self.step() {
                Ok(_) => {}
                Err(Invalid::Syntax(_)) => {
                    self.out.truncate(len);
                    return Ok(at);
                }
                Err(invalid) => return Err(invalid),
            }
        }
    }

    /// Reads a scalar or a bracket, with the comma and the key before it. Returns the root at its
    /// end. If a partial text ends too early, only `at` and the end of `out` have changed.
    #[inline]
    fn step(&mut self) -> Result<Option<Value>, Invalid> {
        let (mut entry, inside) = (self.out.len(), self.open.last().map(|it| (it.kind, it.len)));
        let large = if let Some((kind, len)) = inside
            && !self.has_entry(kind, len == 0)?
        {
            let is_early = self.is_partial && self.open.len() == 1;
            let open = self.open.pop_if(|_| !is_early).ok_or_else(|| self.error(EOF_IN_VALUE))?;
            entry = open.entry;
            self.close(open)?
        } else {
            if let Some((Kind::Object, _)) = inside {
                self.key()?;
            }
            match self.token() {
                Some(b'[') => return self.begin(Kind::Array, entry).map(|()| None),
                Some(b'{') => return self.begin(Kind::Object, entry).map(|()| None),
                _ if self.is_partial && inside.is_none() => return Err(self.error(EOF_IN_VALUE)),
                _ => self.scalar()?,
            }
        };
        if self.open.is_empty() {
            return Ok(Some(large.unwrap_or_else(|| Json::Packed(&self.out).to_value())));
        }
        self.add(entry, large).map(|()| None)
    }

    /// Packs a value into `out`, or returns it if it is large.
    #[inline]
    fn scalar(&mut self) -> Result<Option<Value>, Invalid> {
        match self.token() {
            Some(b'"') => return self.string(),
            Some(b'-' | b'0'..=b'9') => self.number()?,
            Some(b't') => self.literal(Kind::Boolean, b"true")?,
            Some(b'f') => self.literal(Kind::Boolean, b"false")?,
            Some(b'n') => self.literal(Kind::Null, b"null")?,
            _ => return Err(self.unexpected_or("expected value", EOF_IN_VALUE)),
        }
        Ok(None)
    }

    fn begin(&mut self, kind: Kind, entry: usize) -> Result<(), Invalid> {
        if self.open.len() == self.depth_max {
            return Err(Invalid::Depth(self.located("recursion limit exceeded", self.at + 1)));
        }
        let start = packed::open(&mut self.out, kind);
        self.open.push(Open { kind, entry, start, len: 0, leaves: None });
        (self.at, self.depth) = (self.at + 1, self.depth.max(self.open.len()));
        Ok(())
    }

    /// Gives the innermost container the entry that starts at `entry` in `out`.
    #[inline]
    fn add(&mut self, entry: usize, large: Option<Value>) -> Result<(), Invalid> {
        let Some(open) = self.open.last_mut() else { return Ok(()) };
        let first = open.start + OPEN_BYTES;
        open.len += 1;
        if open.kind == Kind::Array {
            binary::shorten(&mut self.out, entry);
        }
        let entries = self.out.get(first..).unwrap_or_default();
        if large.is_none() && entries.len() <= CONTAINER_BYTES_MAX {
            return Ok(());
        }
        let (leaves, bytes) = (open.leaves.get_or_insert_default(), entries.len());
        if let Some(value) = large {
            let (before, key) = entries.split_at(entry - first);
            leaves.extend(open.kind, before);
            leaves.push(key, &value);
        } else {
            leaves.extend(open.kind, entries);
        }
        self.out.truncate(first);
        self.spend(in_tree(bytes))
    }

    /// Completes a container in `out`, or returns it if it is a tree.
    fn close(&mut self, open: Open) -> Result<Option<Value>, Invalid> {
        let Open { kind, start, len, leaves, .. } = open;
        let first = start + OPEN_BYTES;
        let mut built = if let Some(mut leaves) = leaves {
            let entries = if kind == Kind::Object || self.precision.is_some() { len } else { 0 };
            self.spend(in_tree(self.out.len() - first) + entries * ENTRY_BYTES)?;
            leaves.extend(kind, self.since(first));
            Some(Value::from_leaves(kind, leaves))
        } else {
            let text_len = packed::entries_text_len(self.since(first));
            packed::close(&mut self.out, start, text_len);
            let json = Json::Packed(self.since(start));
            (kind == Kind::Object && has_duplicates(json))
                .then(|| Value::from_members(json.entries()))
        };
        if kind == Kind::Array {
            let array = built.as_ref().map_or(Json::Packed(self.since(start)), Value::json);
            built = self.narrowed(array)?.or(built);
        }
        let Some(built) = built else { return Ok(None) };
        self.out.truncate(start);
        let Value::Packed(bytes) = built else { return Ok(Some(built)) };
        self.out.extend_from_slice(&bytes);
        Ok(None)
    }

    fn spend(&mut self, bytes: usize) -> Result<(), Invalid> {
        self.spare_bytes = self.spare_bytes.checked_sub(bytes).ok_or(Invalid::Memory)?;
        Ok(())
    }

    /// Passes the comma before an entry, or the end of its container.
    #[inline]
    fn has_entry(&mut self, kind: Kind, is_first: bool) -> Result<bool, Invalid> {
        let (end, expected, eof) = match kind {
            Kind::Array => (b']', "expected `,` or `]`", "EOF while parsing a list"),
            _ => (b'}', "expected `,` or `}`", EOF_IN_OBJECT),
        };
        match self.token() {
            Some(byte) if byte == end => {
                self.at += 1;
                Ok(false)
            }
            Some(_) if is_first => Ok(true),
            Some(b',') => {
                self.at += 1;
                if self.token() == Some(end) {
                    return Err(self.unexpected("trailing comma"));
                }
                Ok(true)
            }
            _ => Err(self.unexpected_or(expected, eof)),
        }
    }

    fn key(&mut self) -> Result<(), Invalid> {
        if self.peek() != Some(b'"') {
            return Err(self.unexpected_or("key must be a string", EOF_IN_VALUE));
        }
        if let Some(Value::Packed(long)) = self.string()? {
            self.spend(long.len())?;
            self.out.extend_from_slice(&long);
        }
        if self.token() != Some(b':') {
            return Err(self.unexpected_or("expected `:`", EOF_IN_OBJECT));
        }
        self.at += 1;
        Ok(())
    }

    fn narrowed(&self, array: Json<'_>) -> Result<Option<Value>, Invalid> {
        let Some(precision) = self.precision else { return Ok(None) };
        if !array.entries().all(|one| matches!(one.value.kind(), Kind::Integer | Kind::Float)) {
            return Ok(None);
        }
        let (mut leaves, mut float) = (Leaves::default(), Vec::new());
        for number in array.entries().filter_map(|entry| Number::of(entry.value)) {
            let Some(narrow) = precision.narrow(number.to_f64()) else {
                return Err(self.error(&format!("value out of range for {}", precision.name)));
            };
            float.clear();
            number::put_float(&mut float, narrow);
            binary::shorten(&mut float, 0);
            leaves.extend(Kind::Array, &float);
        }
        Ok(Some(Value::from_leaves(Kind::Array, leaves)))
    }

    #[inline]
    fn peek(&self) -> Option<u8> {
        self.text.get(self.at).copied()
    }

    /// Skips white space, and returns the next byte.
    #[inline]
    fn token(&mut self) -> Option<u8> {
        while let Some(b' ' | b'\n' | b'\t' | b'\r') = self.peek() {
            self.at += 1;
        }
        self.peek()
    }

    #[inline]
    fn eat(&mut self, any_of: &[u8]) -> bool {
        let is_next = any_of.iter().any(|byte| self.peek() == Some(*byte));
        self.at += usize::from(is_next);
        is_next
    }

    #[inline]
    fn take_while(&mut self, accepts: impl Fn(u8) -> bool) -> &'a [u8] {
        let rest = self.text.get(self.at..).unwrap_or_default();
        let len = rest.iter().position(|byte| !accepts(*byte)).unwrap_or(rest.len());
        self.at += len;
        rest.split_at(len).0
    }

    fn since(&self, start: usize) -> &[u8] {
        self.out.get(start..).unwrap_or_default()
    }

    /// An error at the last byte that was read.
    #[cold]
    fn error(&self, message: &str) -> Invalid {
        Invalid::Syntax(self.located(message, self.at))
    }

    /// An error at the next byte.
    #[cold]
    fn unexpected(&self, message: &str) -> Invalid {
        Invalid::Syntax(self.located(message, self.at + 1))
    }

    #[cold]
    fn unexpected_or(&self, message: &str, at_the_end: &str) -> Invalid {
        self.unexpected(if self.peek().is_some() { message } else { at_the_end })
    }

    fn located(&self, message: &str, end: usize) -> String {
        let read = self.text.get(..end).unwrap_or(self.text);
        let lines = || read.rsplit(|byte| *byte == b'\n');
        let column = lines().next().map_or(0, <[u8]>::len);
        format!("{message} at line {} column {column}", lines().count())
    }
}

/// The memory of packed entries while their tree is built, with that of one more node.
fn in_tree(bytes: usize) -> usize {
    bytes + bytes / 2 + 256
}

/// Whether a packed object has a name twice. Only names with the same small hash are compared.
fn has_duplicates(object: Json<'_>) -> bool {
    let mut seen = [0_u64; 16];
    object.entries().any(|entry| {
        let name = entry.name();
        let hash = name
            .iter()
            .fold(0_u32, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x9e37_79b1));
        let bit = 1 << (hash >> 22 & 63);
        let bits = seen.get_mut((hash >> 28) as usize);
        bits.is_some_and(|bits| std::mem::replace(bits, *bits | bit) & bit != 0)
            && object.member(name).is_some_and(|first| first.position < entry.position)
    })
}
