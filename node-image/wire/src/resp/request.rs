//! An incremental request parser, for anything from a few bytes to a thousand commands at a time.
//!
//! The caller owns the input buffer. [`Parser::next`] reads from a cursor and returns the positions
//! of the next request's arguments *in that buffer*. Only inline commands are copied. The parser
//! remembers its progress, so a partial request is not parsed again from its start.
//!
//! Nothing is allocated based on a declared count: `*1000000` does not reserve a million entries.
//! The caller passes stricter limits for unauthenticated clients.

mod ahead;

use std::fmt::Write as _;
use std::ops::Range;

pub use ahead::Ahead;

/// The byte ranges of a request's arguments in the buffer.
pub(crate) type Args = Vec<Range<usize>>;

/// The longest line: the header of an argument, or an inline request.
pub const LINE_BYTES_MAX: usize = 64 * 1024;

/// What a peer may send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Arguments in one request.
    pub args_max: usize,
    /// Bytes in one argument.
    pub bulk_bytes_max: usize,
    /// True before authentication: the errors then say so.
    pub unauthenticated: bool,
}

impl Limits {
    /// Limits of an authenticated client; `bulk_bytes_max` is `proto-max-bulk-len`.
    pub fn authenticated(bulk_bytes_max: usize) -> Self {
        Limits { args_max: i32::MAX as usize, bulk_bytes_max, unauthenticated: false }
    }

    /// Before authentication: 10 arguments of 16 KiB.
    pub const UNAUTHENTICATED: Limits =
        Limits { args_max: 10, bulk_bytes_max: 16 * 1024, unauthenticated: true };
}

/// A malformed request, which closes the connection.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("Protocol error: {0}")]
pub struct ProtocolError(pub String);

fn protocol_error<T>(text: impl Into<String>) -> Result<T, ProtocolError> {
    Err(ProtocolError(text.into()))
}

/// The result of one parsing attempt.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// A complete request. [`Parser::args`] has the ranges of its arguments, possibly none (`*0`).
    /// The next request begins at `end`.
    Request {
        /// The offset just after the request.
        end: usize,
    },
    /// A complete inline request, possibly without arguments. The arguments are copies, because
    /// after unquoting and unescaping they are no longer ranges of the buffer.
    Inline {
        /// The arguments.
        words: Vec<Vec<u8>>,
        /// The offset just after the request.
        end: usize,
    },
    /// More bytes are needed.
    Incomplete,
}

/// The arguments of an inline request, and its length including the line terminator.
type Inline = (Vec<Vec<u8>>, usize);

/// The parsing state of one connection.
#[derive(Debug, Default)]
pub struct Parser {
    args: Args,
    /// The bytes of the request parsed so far. Relative to the request's start, so that the caller
    /// may move the buffer's content between calls.
    understood: usize,
    /// The number of arguments still to be read; `None` outside a multibulk request.
    missing: Option<usize>,
    /// The length of an argument whose header was parsed but whose bytes are incomplete.
    bulk_len: Option<usize>,
}

impl Parser {
    /// A parser at the start of a connection.
    pub fn new() -> Self {
        Parser::default()
    }

    /// Where the last request's arguments lie in the buffer that was given to [`Parser::next`].
    pub fn args(&self) -> &[Range<usize>] {
        &self.args
    }

    /// True when no request is partially parsed, so the next byte begins one.
    pub fn is_fresh(&self) -> bool {
        self.missing.is_none()
    }

    /// The offset, from the start of the request, at which the pending argument ends. The caller
    /// can use it to reserve the space in one allocation.
    pub fn wanted(&self) -> Option<usize> {
        self.bulk_len.map(|len| self.understood + len + 2)
    }

    /// The length of an incomplete request of many arguments, if the missing ones are like those
    /// that have come. It depends on a count that the peer wrote, so it can be arbitrarily large.
    pub fn estimated_len(&self) -> Option<usize> {
        const SAMPLE_MIN: usize = 64;
        let missing = self.missing.filter(|_| self.args.len() >= SAMPLE_MIN)?;
        let rest = self.understood.div_ceil(self.args.len()).checked_mul(missing)?;
        self.understood.checked_add(rest)
    }

    /// The heap size of the argument ranges.
    pub fn held_bytes(&self) -> usize {
        self.args.capacity() * size_of::<Range<usize>>()
    }

    /// Releases excess capacity for argument ranges. Does nothing in the middle of a request.
    pub fn give_back(&mut self) {
        const KEPT: usize = 64;
        if self.missing.is_none() && self.args.capacity() > KEPT {
            self.args.truncate(KEPT);
            self.args.shrink_to(KEPT);
        }
    }

    /// The bytes of the request before the pending argument, if that is large; otherwise 0.
    pub fn passed_bytes(&self) -> usize {
        const LARGE: usize = 32 * 1024;
        if self.bulk_len.is_some_and(|len| len >= LARGE) { self.understood } else { 0 }
    }

    /// Reads the request that begins at `start` in `buffer`.
    pub fn next(
        &mut self,
        buffer: &[u8],
        start: usize,
        limits: &Limits,
    ) -> Result<Step, ProtocolError> {
        let request = buffer.get(start..).unwrap_or_default();
        let done = match request.first() {
            None => None,
            Some(b'*') => self.multibulk(request, limits)?,
            Some(_) => {
                return Ok(match Self::inline(request)? {
                    Some((args, len)) => Step::Inline { words: args, end: start + len },
                    None => Step::Incomplete,
                });
            }
        };
        let Some(len) = done else { return Ok(Step::Incomplete) };
        for range in &mut self.args {
            range.start += start;
            range.end += start;
        }
        Ok(Step::Request { end: start + len })
    }

    /// Returns the length of the request once it is complete.
    fn multibulk(
        &mut self,
        request: &[u8],
        limits: &Limits,
    ) -> Result<Option<usize>, ProtocolError> {
        let mut missing = match self.missing {
            Some(missing) => missing,
            None => {
                let Some((line, next)) = line(request, 0, "too big mbulk count string")? else {
                    return Ok(None);
                };
                let Some(count) = number(line.get(1..).unwrap_or_default()) else {
                    return protocol_error("invalid multibulk length");
                };
                if count > i64::from(i32::MAX) {
                    return protocol_error("invalid multibulk length");
                }
                let count = usize::try_from(count).unwrap_or(0);
                if count > limits.args_max && limits.unauthenticated {
                    return protocol_error("unauthenticated multibulk length");
                }
                self.args.clear();
                self.understood = next;
                count
            }
        };
        while missing > 0 {
            self.missing = Some(missing);
            if !self.bulk(request, limits)? {
                return Ok(None);
            }
            missing -= 1;
        }
        self.missing = None;
        Ok(Some(self.understood))
    }

    /// Reads one argument of a multibulk request; false if it is incomplete.
    fn bulk(&mut self, request: &[u8], limits: &Limits) -> Result<bool, ProtocolError> {
        let len = match self.bulk_len {
            Some(len) => len,
            None => {
                let text = "too big bulk count string";
                let Some((line, next)) = line(request, self.understood, text)? else {
                    return Ok(false);
                };
                let (Some(b'$'), digits) = (line.first(), line.get(1..).unwrap_or_default()) else {
                    let got = line.first().copied().unwrap_or(b' ') as char;
                    return protocol_error(format!("expected '$', got '{got}'"));
                };
                let len = number(digits).and_then(|len| usize::try_from(len).ok());
                let Some(len) = len else { return protocol_error("invalid bulk length") };
                if len > limits.bulk_bytes_max {
                    return protocol_error(if limits.unauthenticated {
                        "unauthenticated bulk length"
                    } else {
                        "invalid bulk length"
                    });
                }
                self.understood = next;
                self.bulk_len = Some(len);
                len
            }
        };
        let end = self.understood + len;
        match request.get(end..end + 2) {
            None => return Ok(false),
            Some(b"\r\n") => {}
            Some(_) => return protocol_error("invalid CRLF in request"),
        }
        self.args.push(self.understood..end);
        self.understood = end + 2;
        self.bulk_len = None;
        Ok(true)
    }

    /// Parses an inline request: arguments on one line, optionally quoted.
    fn inline(request: &[u8]) -> Result<Option<Inline>, ProtocolError> {
        let Some(end) = request.iter().position(|&b| b == b'\n') else {
            if request.len() > LINE_BYTES_MAX {
                return protocol_error("too big inline request");
            }
            return Ok(None);
        };
        let text = request.get(..end).unwrap_or_default();
        let text = text.strip_suffix(b"\r").unwrap_or(text);
        if text.len() > LINE_BYTES_MAX {
            return protocol_error("too big inline request");
        }
        match split_words(text) {
            Some(args) => Ok(Some((args, end + 1))),
            None => protocol_error("unbalanced quotes in request"),
        }
    }
}

/// The next line from `from` on, without its end, and where the one after it begins.
fn line<'a>(
    request: &'a [u8],
    from: usize,
    too_long: &str,
) -> Result<Option<(&'a [u8], usize)>, ProtocolError> {
    let rest = request.get(from..).unwrap_or_default();
    let window = rest.get(..LINE_BYTES_MAX).unwrap_or(rest);
    match window.iter().position(|&b| b == b'\r') {
        // The byte after CR is assumed to be LF without checking, as other servers do.
        Some(at) if at + 1 < rest.len() => {
            Ok(Some((rest.get(..at).unwrap_or_default(), from + at + 2)))
        }
        Some(_) => Ok(None),
        None if rest.len() >= LINE_BYTES_MAX => protocol_error(too_long),
        None => Ok(None),
    }
}

/// A decimal number without leading zeros, plus sign or blanks.
pub(crate) fn number(digits: &[u8]) -> Option<i64> {
    if digits == b"0" {
        return Some(0);
    }
    let unsigned = digits.strip_prefix(b"-").unwrap_or(digits);
    if !matches!(unsigned.first(), Some(b'1'..=b'9')) || !unsigned.iter().all(u8::is_ascii_digit) {
        return None;
    }
    std::str::from_utf8(digits).ok()?.parse().ok()
}

/// Splits a line into arguments as a shell would. Whitespace separates them; double quotes allow
/// the escapes `\n \r \t \b \a \xHH`, and single quotes allow `\'`. `None` if a quote is not
/// closed, or a closing quote is followed by anything but whitespace.
pub fn split_words(text: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut args = Vec::new();
    let mut rest = text;
    loop {
        let blanks = rest.iter().take_while(|b| is_blank(**b)).count();
        rest = rest.get(blanks..).unwrap_or_default();
        if rest.is_empty() {
            return Some(args);
        }
        let (arg, after) = first_arg(rest)?;
        args.push(arg);
        rest = after;
    }
}

/// Appends a quoted argument with unprintable bytes escaped, as [`split_words`] reads it.
pub fn push_quoted(line: &mut String, arg: &[u8]) {
    line.push('"');
    for byte in arg {
        match byte {
            b'\\' => line.push_str("\\\\"),
            b'"' => line.push_str("\\\""),
            b'\n' => line.push_str("\\n"),
            b'\r' => line.push_str("\\r"),
            b'\t' => line.push_str("\\t"),
            0x07 => line.push_str("\\a"),
            0x08 => line.push_str("\\b"),
            b' '..=b'~' => line.push(char::from(*byte)),
            other => {
                let _ = write!(line, "\\x{other:02x}");
            }
        }
    }
    line.push('"');
}

fn first_arg(mut rest: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let mut arg = Vec::new();
    while let Some((&byte, after)) = rest.split_first() {
        match byte {
            b'"' | b'\'' => {
                rest = quoted(byte, after, &mut arg)?;
                let closed_well = rest.first().is_none_or(|b| is_blank(*b));
                return closed_well.then_some((arg, rest));
            }
            _ if is_blank(byte) => break,
            _ => arg.push(byte),
        }
        rest = after;
    }
    Some((arg, rest))
}

/// Reads up to the closing quote and returns the input after it.
fn quoted<'a>(quote: u8, mut rest: &'a [u8], arg: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        let (&byte, after) = rest.split_first()?;
        rest = after;
        if byte == quote {
            return Some(rest);
        }
        if byte != b'\\' {
            arg.push(byte);
            continue;
        }
        let (&escaped, after) = rest.split_first()?;
        if quote == b'\'' {
            if escaped == b'\'' {
                arg.push(escaped);
                rest = after;
            } else {
                arg.push(byte);
            }
            continue;
        }
        rest = after;
        if let (b'x', Some(value)) = (escaped, hex_pair(rest)) {
            arg.push(value);
            rest = rest.get(2..)?;
            continue;
        }
        arg.push(match escaped {
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            b'b' => 0x08,
            b'a' => 0x07,
            other => other,
        });
    }
}

fn hex_pair(rest: &[u8]) -> Option<u8> {
    let pair = rest.get(..2)?;
    if !pair.iter().all(u8::is_ascii_hexdigit) {
        return None;
    }
    u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok()
}

fn is_blank(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\r' | b'\n' | 0x0b | 0x0c | 0)
}

/// A request as a client sends it.
pub fn encode<A: AsRef<[u8]>>(args: &[A]) -> Vec<u8> {
    let mut out = Vec::new();
    encode_into(&mut out, args);
    out
}

/// Like [`encode`], at the end of a buffer.
pub fn encode_into<A: AsRef<[u8]>>(out: &mut Vec<u8>, args: &[A]) {
    super::reply::write_header(out, b'*', args.len() as i64);
    for arg in args {
        let arg = arg.as_ref();
        super::reply::write_header(out, b'$', arg.len() as i64);
        out.extend_from_slice(arg);
        out.extend_from_slice(b"\r\n");
    }
}

/// How many bytes [`encode`] gives.
pub fn encoded_len<A: AsRef<[u8]>>(args: &[A]) -> usize {
    let header = |number: usize| 4 + number.checked_ilog10().unwrap_or(0) as usize;
    let arg = |arg: &A| header(arg.as_ref().len()) + arg.as_ref().len() + 2;
    header(args.len()) + args.iter().map(arg).sum::<usize>()
}

#[cfg(test)]
mod tests;
