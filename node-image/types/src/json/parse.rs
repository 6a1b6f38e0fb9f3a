//! Reads JSON text straight into packed bytes and trees.
//!
//! The errors have the wording, the line and the column of Redis' errors, which clients match on.

use super::binary;
use super::number::{self, Number, Precision};
use super::packed::{self, CONTAINER_BYTES_MAX, Kind, OPEN_BYTES};
use super::tree::Leaves;
use super::value::{Json, Value};
use super::{DEPTH_MAX, TEXT_BYTES_MAX};

const EOF_IN_VALUE: &str = "EOF while parsing a value";
const EOF_IN_OBJECT: &str = "EOF while parsing an object";
const EOF_IN_STRING: &str = "EOF while parsing a string";
const INVALID_NUMBER: &str = "invalid number";
const LONE_SURROGATE: &str = "lone leading surrogate in hex escape";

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
}

/// Parses a text. With a precision, arrays of only numbers become arrays of such floats.
pub(super) fn parse(text: &[u8], precision: Option<Precision>) -> Result<Parsed, Invalid> {
    parse_within(text, precision, DEPTH_MAX)
}

/// Like [`parse`], with another limit for the depth.
pub(super) fn parse_within(
    text: &[u8],
    precision: Option<Precision>,
    depth_max: usize,
) -> Result<Parsed, Invalid> {
    // Packed bytes have lengths of 32 bits.
    if text.len() > i32::MAX as usize {
        return Err(Invalid::Size);
    }
    let text = str::from_utf8(text).map_err(|_| Invalid::NotUtf8)?;
    let out = Vec::with_capacity(text.len().min(CONTAINER_BYTES_MAX) + 16);
    let mut parser =
        Parser { text, at: 0, out, unescaped: Vec::new(), depth: 0, depth_max, precision };
    let large = parser.value(0)?;
    if parser.token().is_some() {
        return Err(parser.unexpected("trailing characters"));
    }
    let value = large.unwrap_or_else(|| Value::Packed(parser.out.into()));
    if value.json().text_len() > TEXT_BYTES_MAX {
        return Err(Invalid::Size);
    }
    Ok(Parsed { value, depth: parser.depth })
}

struct Parser<'a> {
    text: &'a str,
    at: usize,
    /// The open containers, each with the entries that it has not moved to a tree.
    out: Vec<u8>,
    unescaped: Vec<u8>,
    depth: usize,
    depth_max: usize,
    precision: Option<Precision>,
}

impl<'a> Parser<'a> {
    /// Packs a value into `out`, or returns it if it is a tree.
    fn value(&mut self, depth: usize) -> Result<Option<Value>, Invalid> {
        match self.token() {
            Some(b'"') => self.string()?,
            Some(b'-' | b'0'..=b'9') => self.number()?,
            Some(b'[') => return self.container(Kind::Array, depth + 1),
            Some(b'{') => return self.container(Kind::Object, depth + 1),
            Some(b't') => self.literal(Kind::Boolean, b"true")?,
            Some(b'f') => self.literal(Kind::Boolean, b"false")?,
            Some(b'n') => self.literal(Kind::Null, b"null")?,
            _ => return Err(self.unexpected_or("expected value", EOF_IN_VALUE)),
        }
        Ok(None)
    }

    fn container(&mut self, kind: Kind, depth: usize) -> Result<Option<Value>, Invalid> {
        if depth > self.depth_max {
            return Err(Invalid::Depth(self.located("recursion limit exceeded", self.at + 1)));
        }
        (self.at, self.depth) = (self.at + 1, self.depth.max(depth));
        let start = packed::open(&mut self.out, kind);
        let (first, mut leaves, mut is_first) = (start + OPEN_BYTES, None::<Leaves>, true);
        while self.has_entry(kind, std::mem::take(&mut is_first))? {
            let entry = self.out.len();
            if kind == Kind::Object {
                self.key()?;
            }
            let large = self.value(depth)?;
            if kind == Kind::Array {
                binary::shorten(&mut self.out, entry);
            }
            if large.is_some() || self.out.len() - first > CONTAINER_BYTES_MAX {
                let (leaves, entries) = (leaves.get_or_insert_default(), self.since(first));
                if let Some(value) = large {
                    let (before, key) = entries.split_at(entry - first);
                    leaves.extend(kind, before);
                    leaves.push(key, &value);
                } else {
                    leaves.extend(kind, entries);
                }
                self.out.truncate(first);
            }
        }
        let mut built = if let Some(mut leaves) = leaves {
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
        self.string()?;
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

    fn literal(&mut self, kind: Kind, text: &[u8]) -> Result<(), Invalid> {
        for byte in text {
            if self.peek() != Some(*byte) {
                return Err(self.unexpected_or("expected ident", EOF_IN_VALUE));
            }
            self.at += 1;
        }
        packed::put_plain(&mut self.out, kind, text);
        Ok(())
    }

    fn number(&mut self) -> Result<(), Invalid> {
        let start = self.at;
        self.eat(b"-");
        let whole = self.digits()?;
        if let [b'0', _, ..] = whole {
            self.at -= whole.len() - 1;
            return Err(self.unexpected(INVALID_NUMBER));
        }
        let fraction = if self.eat(b".") { self.digits()? } else { &[] };
        let has_exponent = self.eat(b"eE");
        if has_exponent {
            self.eat(b"+-");
            self.digits()?;
        }
        let text = self.text.get(start..self.at).unwrap_or_default();
        let fits = || text.parse::<i64>().is_ok() || text.parse::<u64>().is_ok();
        if !has_exponent && fraction.is_empty() && text != "-0" && (whole.len() < 19 || fits()) {
            packed::put_plain(&mut self.out, Kind::Integer, text.as_bytes());
        } else if !has_exponent && is_printed_form(whole, fraction) {
            packed::put_plain(&mut self.out, Kind::Float, text.as_bytes());
        } else {
            let float = text.parse().ok().filter(|float: &f64| float.is_finite());
            let float = float.ok_or_else(|| self.error("number out of range"))?;
            number::put_float(&mut self.out, float);
        }
        Ok(())
    }

    #[inline]
    fn digits(&mut self) -> Result<&'a [u8], Invalid> {
        match self.take_while(|byte| byte.is_ascii_digit()) {
            [] => Err(self.unexpected_or(INVALID_NUMBER, EOF_IN_VALUE)),
            digits => Ok(digits),
        }
    }

    fn string(&mut self) -> Result<(), Invalid> {
        self.at += 1;
        self.unescaped.clear();
        loop {
            let plain = self.take_while(|byte| !matches!(byte, 0..32 | b'"' | b'\\'));
            let byte = self.next_in_string()?;
            if byte == b'"' && self.unescaped.is_empty() {
                packed::put_plain(&mut self.out, Kind::String, plain);
                return Ok(());
            }
            self.unescaped.extend_from_slice(plain);
            match byte {
                b'"' => {
                    packed::put_string(&mut self.out, &self.unescaped);
                    return Ok(());
                }
                b'\\' => {
                    let character = self.escape()?;
                    self.unescaped.extend(character.encode_utf8(&mut [0; 4]).bytes());
                }
                _ => {
                    let text = r"control character (\u0000-\u001F) found while parsing a string";
                    return Err(self.error(text));
                }
            }
        }
    }

    fn escape(&mut self) -> Result<char, Invalid> {
        Ok(match self.next_in_string()? {
            byte @ (b'"' | b'\\' | b'/') => byte.into(),
            b'b' => '\x08',
            b'f' => '\x0c',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'u' => {
                let mut code = self.hex()?;
                if (0xd800..0xdc00).contains(&code) {
                    if self.next_in_string()? != b'\\' || self.next_in_string()? != b'u' {
                        return Err(self.error("unexpected end of hex escape"));
                    }
                    let low = self.hex()?.checked_sub(0xdc00).filter(|low| *low < 0x400);
                    let low = low.ok_or_else(|| self.error(LONE_SURROGATE))?;
                    code = 0x1_0000 + ((code - 0xd800) << 10) + low;
                }
                char::from_u32(code).ok_or_else(|| self.error(LONE_SURROGATE))?
            }
            _ => return Err(self.error("invalid escape")),
        })
    }

    fn hex(&mut self) -> Result<u32, Invalid> {
        let mut code = Some(0);
        for _ in 0..4 {
            let digit = char::from(self.next_in_string()?).to_digit(16);
            code = code.zip(digit).map(|(code, digit)| code * 16 + digit);
        }
        code.ok_or_else(|| self.error("invalid escape"))
    }

    #[inline]
    fn next_in_string(&mut self) -> Result<u8, Invalid> {
        let byte = self.peek().ok_or_else(|| self.error(EOF_IN_STRING))?;
        self.at += 1;
        Ok(byte)
    }

    #[inline]
    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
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
        let rest = self.text.as_bytes().get(self.at..).unwrap_or_default();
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
        let read = self.text.as_bytes().get(..end).unwrap_or(self.text.as_bytes());
        let lines = || read.rsplit(|byte| *byte == b'\n');
        let column = lines().next().map_or(0, <[u8]>::len);
        format!("{message} at line {} column {column}", lines().count())
    }
}

/// Whether a decimal prints as it was written. A double keeps any 15 digits apart.
fn is_printed_form(whole: &[u8], fraction: &[u8]) -> bool {
    whole.len() + fraction.len() <= 15
        && matches!(fraction, [_] | [.., b'1'..=b'9'])
        && !fraction.starts_with(b"00000")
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
