//! Writes replies in RESP2 or RESP3.
//!
//! A command states the type (a map, a double, null), and the buffer encodes it for the client's
//! protocol. In RESP2, maps, sets, doubles and booleans become arrays, bulk strings and integers.
//!
//! One command can request more than fits in memory (`SRANDMEMBER key -60000000` with a large
//! member), so a buffer may have a [`Bound`], which is checked only when it must grow. Exceeding it
//! discards the contents and all later writes. The command still runs to completion, and the caller
//! must then close the connection.

use std::ops::Range;
use std::sync::Arc;

use super::double;
use super::shared::Shared;

/// A value of at least this size is shared with the store where possible, instead of copied.
pub const SHARED_BYTES_MIN: usize = 16 * 1024;

/// Room for a value's header and terminator.
const FRAME_BYTES: usize = 32;

/// Up to this size, available memory is not checked: the check would take longer than the copy.
const FREE_BYTES: usize = 1024 * 1024;
/// The most room that is left behind a long reply.
const SPARE_BYTES_MAX: usize = 4096;

/// How far a [`ReplyBuf`] may grow.
#[derive(Debug, Clone, Copy)]
pub struct Bound {
    /// Bytes that it may hold, shared values included.
    pub bytes_max: usize,
    /// Whether there is memory for so many more bytes.
    pub has_memory: fn(usize) -> bool,
}

/// The protocol version that a client has chosen with `HELLO`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Protocol {
    /// The default for a new connection.
    #[default]
    Resp2,
    /// After `HELLO 3`.
    Resp3,
}

/// A large value, and the offset in the reply bytes at which it is inserted.
pub type LargeValue = (usize, Shared);

/// A position in a [`ReplyBuf`], for truncating to it or inserting a header there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Mark(usize);

/// Bytes of replies, written one after the other.
#[derive(Debug, Default)]
pub struct ReplyBuf {
    bytes: Vec<u8>,
    protocol: Protocol,
    shared: Vec<LargeValue>,
    shared_bytes: usize,
    shares: bool,
    bound: Option<Bound>,
    /// The size that was needed when the bound was exceeded; 0 until then.
    overflow: usize,
}

impl ReplyBuf {
    /// An empty buffer for a protocol version.
    pub fn new(protocol: Protocol) -> Self {
        ReplyBuf { protocol, ..ReplyBuf::default() }
    }

    /// Continues a buffer that was taken apart with [`ReplyBuf::into_bytes`].
    pub fn from_bytes(bytes: Vec<u8>, protocol: Protocol) -> Self {
        ReplyBuf { bytes, protocol, ..ReplyBuf::default() }
    }

    /// Makes the buffer share large values instead of copying them. [`ReplyBuf::take_parts`]
    /// returns them.
    pub fn sharing(mut self) -> Self {
        self.shares = true;
        self
    }

    /// Limits how far the buffer may grow.
    pub fn within(mut self, bound: Bound) -> Self {
        self.bound = Some(bound);
        self
    }

    /// True when the bound was exceeded, and the contents were discarded.
    pub fn is_over(&self) -> bool {
        self.overflow > 0
    }

    /// The size that was needed when the bound was exceeded, if it was.
    pub fn overflow(&self) -> Option<usize> {
        self.is_over().then_some(self.overflow)
    }

    /// Reserves `more` bytes. Nothing may be written if this returns false. A buffer that exceeded
    /// its bound has no capacity, so writes need no separate check for that.
    #[inline]
    fn has_room(&mut self, more: usize) -> bool {
        self.bytes.capacity() - self.bytes.len() >= more || self.grow(more)
    }

    #[cold]
    fn grow(&mut self, more: usize) -> bool {
        let Some(Bound { bytes_max, has_memory }) = self.bound else {
            self.bytes.reserve(more);
            return true;
        };
        let held = self.bytes.len();
        let needed = held.saturating_add(more);
        // Otherwise a short reply after a long one would double the buffer.
        let ample = needed.saturating_add((more / 64).min(SPARE_BYTES_MAX));
        let room = (2 * self.bytes.capacity()).max(ample).min(bytes_max).max(needed);
        let fits = !self.is_over()
            && needed.saturating_add(self.shared_bytes) <= bytes_max
            && (room <= FREE_BYTES || has_memory(room - held))
            && self.bytes.try_reserve_exact(room - held).is_ok();
        if !fits {
            self.give_up(more);
        }
        fits
    }

    fn give_up(&mut self, more: usize) {
        if !self.is_over() {
            self.overflow = self.len().saturating_add(more);
        }
        self.bytes = Vec::new();
        self.shared = Vec::new();
        self.shared_bytes = 0;
    }

    /// The bytes, for the output queue.
    pub fn into_bytes(mut self) -> Vec<u8> {
        for (at, value) in std::mem::take(&mut self.shared).into_iter().rev() {
            self.bytes.splice(at..at, value.iter().copied());
        }
        self.bytes
    }

    /// Takes the bytes, and the large values with the offsets at which they are inserted. The
    /// buffer is empty afterwards.
    pub fn take_parts(&mut self) -> (Vec<u8>, Vec<LargeValue>) {
        self.shared_bytes = 0;
        (std::mem::take(&mut self.bytes), std::mem::take(&mut self.shared))
    }

    /// The bytes written so far.
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Number of bytes written so far.
    pub fn len(&self) -> usize {
        self.bytes.len() + self.shared_bytes
    }

    /// True when nothing was written.
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// The current protocol version.
    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// True in RESP3.
    pub fn is_resp3(&self) -> bool {
        self.protocol == Protocol::Resp3
    }

    /// Changes the protocol version for later writes.
    pub fn set_protocol(&mut self, protocol: Protocol) {
        self.protocol = protocol;
    }

    /// Where the next reply will begin.
    pub fn mark(&self) -> Mark {
        Mark(self.bytes.len())
    }

    /// Forgets everything written after the mark.
    pub fn truncate(&mut self, mark: Mark) {
        self.bytes.truncate(mark.0);
        while let Some((_, value)) = self.shared.pop_if(|(at, _)| *at > mark.0) {
            self.shared_bytes -= value.len();
        }
    }

    /// What was written after the mark.
    pub fn since(&self, mark: Mark) -> &[u8] {
        self.bytes.get(mark.0..).unwrap_or_default()
    }

    /// Inserts an array header in front of what was written after the mark, for a length that is
    /// known only at the end.
    pub fn array_at(&mut self, mark: Mark, len: usize) {
        self.header_at(mark, b'*', len);
    }

    /// Like [`ReplyBuf::array_at`] for a map of `pairs` pairs.
    pub fn map_at(&mut self, mark: Mark, pairs: usize) {
        match self.protocol {
            Protocol::Resp2 => self.header_at(mark, b'*', pairs * 2),
            Protocol::Resp3 => self.header_at(mark, b'%', pairs),
        }
    }

    pub(crate) fn header_at(&mut self, mark: Mark, kind: u8, len: usize) {
        if !self.has_room(FRAME_BYTES) {
            return;
        }
        let mut header = Vec::with_capacity(FRAME_BYTES);
        write_header(&mut header, kind, len as i64);
        let at = mark.0.min(self.bytes.len());
        let behind = self.shared.iter_mut().filter(|(index, _)| *index > at);
        behind.for_each(|(index, _)| *index += header.len());
        self.bytes.splice(at..at, header);
    }

    /// Appends bytes that are already RESP.
    pub fn raw(&mut self, bytes: &[u8]) {
        if self.has_room(bytes.len()) {
            self.bytes.extend_from_slice(bytes);
        }
    }

    /// `+OK`.
    pub fn ok(&mut self) {
        self.raw(b"+OK\r\n");
    }

    /// A simple string. Line ends within it would break the framing and become spaces.
    pub fn simple(&mut self, text: &str) {
        self.line(b'+', text);
    }

    /// An error: `text` begins with its code, for instance `ERR syntax error`.
    pub fn error(&mut self, text: &str) {
        self.line(b'-', text);
    }

    fn line(&mut self, kind: u8, text: &str) {
        if !self.has_room(text.len() + FRAME_BYTES) {
            return;
        }
        self.bytes.push(kind);
        self.bytes.extend(text.bytes().map(|b| if b == b'\r' || b == b'\n' { b' ' } else { b }));
        self.bytes.extend_from_slice(b"\r\n");
    }

    /// Writes a type byte, a number and CRLF.
    fn header(&mut self, kind: u8, number: i64) {
        if self.has_room(FRAME_BYTES) {
            write_header(&mut self.bytes, kind, number);
        }
    }

    /// An integer.
    pub fn integer(&mut self, value: i64) {
        match value {
            0 => self.raw(b":0\r\n"),
            1 => self.raw(b":1\r\n"),
            _ => self.header(b':', value),
        }
    }

    /// A bulk string.
    pub fn bulk(&mut self, bytes: &[u8]) {
        if !self.has_room(bytes.len() + FRAME_BYTES) {
            return;
        }
        write_header(&mut self.bytes, b'$', bytes.len() as i64);
        self.bytes.extend_from_slice(bytes);
        self.bytes.extend_from_slice(b"\r\n");
    }

    /// A bulk string of a value that may be shared.
    pub fn bulk_shared(&mut self, value: &Arc<Vec<u8>>) {
        self.bulk_part(value, 0..value.len());
    }

    /// Like `bulk_shared`, for part of a value. A small part is copied, because while a reply
    /// shares it, a write must copy the whole value.
    pub fn bulk_part(&mut self, value: &Arc<Vec<u8>>, range: Range<usize>) {
        let part = value.get(range.clone()).unwrap_or_default();
        if part.len() < SHARED_BYTES_MIN || part.len() < value.len() / 2 {
            self.bulk(part);
        } else {
            self.bulk_lent(Shared::part(Arc::clone(value), range));
        }
    }

    /// A bulk string that is shared instead of copied, if the buffer allows sharing.
    pub fn bulk_lent(&mut self, value: Shared) {
        if !self.shares {
            return self.bulk(&value);
        }
        let bytes_max = self.bound.map_or(usize::MAX, |bound| bound.bytes_max);
        if self.len().saturating_add(value.len()) > bytes_max {
            self.give_up(value.len());
        }
        if !self.has_room(FRAME_BYTES) {
            return;
        }
        write_header(&mut self.bytes, b'$', value.len() as i64);
        self.shared_bytes += value.len();
        self.shared.push((self.bytes.len(), value));
        self.bytes.extend_from_slice(b"\r\n");
    }

    /// A bulk string of text.
    pub fn bulk_str(&mut self, text: &str) {
        self.bulk(text.as_bytes());
    }

    /// A bulk string with the decimal digits of an integer.
    pub fn bulk_integer(&mut self, value: i64) {
        let mut digits = [0; 20];
        let text = decimal(value, &mut digits);
        self.bulk(text);
    }

    /// A null bulk string.
    pub fn null(&mut self) {
        self.raw(if self.is_resp3() { b"_\r\n" } else { b"$-1\r\n" });
    }

    /// A null array.
    pub fn null_array(&mut self) {
        self.raw(if self.is_resp3() { b"_\r\n" } else { b"*-1\r\n" });
    }

    /// Header of an array of `len` replies that follow.
    pub fn array(&mut self, len: usize) {
        self.header(b'*', len as i64);
    }

    /// Header of a map: `pairs` times a key and a value follow.
    pub fn map(&mut self, pairs: usize) {
        match self.protocol {
            Protocol::Resp2 => self.header(b'*', pairs as i64 * 2),
            Protocol::Resp3 => self.header(b'%', pairs as i64),
        }
    }

    /// Header of a set of `len` replies that follow.
    pub fn set(&mut self, len: usize) {
        let kind = if self.is_resp3() { b'~' } else { b'*' };
        self.header(kind, len as i64);
    }

    /// Header of a push message of `len` replies that follow.
    pub fn push(&mut self, len: usize) {
        let kind = if self.is_resp3() { b'>' } else { b'*' };
        self.header(kind, len as i64);
    }

    /// A floating point number: its [shortest](double::shortest) text.
    pub fn double(&mut self, value: f64) {
        if let (Some(whole), Protocol::Resp2) = (double::whole(value), self.protocol) {
            return self.bulk_integer(whole);
        }
        let text = double::shortest(value);
        match self.protocol {
            Protocol::Resp2 => self.bulk(text.as_bytes()),
            Protocol::Resp3 => self.line(b',', &text),
        }
    }

    /// True or false; 1 or 0 in RESP2.
    pub fn boolean(&mut self, value: bool) {
        match (self.protocol, value) {
            (Protocol::Resp2, _) => self.integer(i64::from(value)),
            (Protocol::Resp3, true) => self.raw(b"#t\r\n"),
            (Protocol::Resp3, false) => self.raw(b"#f\r\n"),
        }
    }

    /// Text for people, with a format of three letters (`txt`, `mkd`); a bulk string in RESP2.
    pub fn verbatim(&mut self, format: [u8; 3], text: &[u8]) {
        if !self.is_resp3() {
            self.bulk(text);
            return;
        }
        if !self.has_room(text.len() + FRAME_BYTES) {
            return;
        }
        write_header(&mut self.bytes, b'=', text.len() as i64 + 4);
        self.bytes.extend_from_slice(&format);
        self.bytes.push(b':');
        self.bytes.extend_from_slice(text);
        self.bytes.extend_from_slice(b"\r\n");
    }

    /// A number of any size, given as its digits; a bulk string in RESP2.
    pub fn big_number(&mut self, digits: &str) {
        match self.protocol {
            Protocol::Resp2 => self.bulk(digits.as_bytes()),
            Protocol::Resp3 => self.line(b'(', digits),
        }
    }
}

pub(super) fn write_header(out: &mut Vec<u8>, kind: u8, len: i64) {
    // Most lengths are short, and an array is stored without a call to `memcpy`.
    let digit = |unit: i64| b'0' + (len / unit % 10) as u8;
    match len {
        0..10 => out.extend_from_slice(&[kind, digit(1), b'\r', b'\n']),
        10..100 => out.extend_from_slice(&[kind, digit(10), digit(1), b'\r', b'\n']),
        100..1000 => out.extend_from_slice(&[kind, digit(100), digit(10), digit(1), b'\r', b'\n']),
        _ => {
            out.push(kind);
            out.extend_from_slice(decimal(len, &mut [0; 20]));
            out.extend_from_slice(b"\r\n");
        }
    }
}

/// The decimal digits of a number, written from the end of the buffer.
fn decimal(value: i64, buffer: &mut [u8; 20]) -> &[u8] {
    let mut rest = value.unsigned_abs();
    let mut start = buffer.len();
    for index in buffer.iter_mut().rev() {
        *index = b'0' + (rest % 10) as u8;
        rest /= 10;
        start -= 1;
        if rest == 0 {
            break;
        }
    }
    if value < 0 {
        // The longest number, i64::MIN, has 19 digits, so that there is always room for the sign.
        start = start.saturating_sub(1);
        if let Some(sign) = buffer.get_mut(start) {
            *sign = b'-';
        }
    }
    buffer.get(start..).unwrap_or_default()
}

/// The value as an integer, if `%.17g` prints it as one; not -0, whose sign would be lost.
fn whole_number(value: f64) -> Option<i64> {
    let whole = value as i64;
    (value.abs() < 1e17 && (whole as f64).to_bits() == value.to_bits()).then_some(whole)
}

/// A double with up to 17 significant digits and no trailing zeros: C's `%.17g`.
pub fn format_double(value: f64) -> String {
    if value.is_nan() {
        return "nan".to_owned();
    }
    if value.is_infinite() {
        return if value > 0.0 { "inf".to_owned() } else { "-inf".to_owned() };
    }
    if let Some(whole) = whole_number(value) {
        return whole.to_string();
    }
    // Halves, quarters and so on with at most 15 digits: the shortest form is exact, and much
    // faster to find than 17 digits that end in zeros.
    if value.abs() < 1e7 && whole_number(value * 256.0).is_some() {
        return value.to_string();
    }
    let scientific = format!("{value:.16e}");
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or((&scientific, "0"));
    let exponent: i32 = exponent.parse().unwrap_or(0);
    if (-4..17).contains(&exponent) {
        let decimals = usize::try_from(16 - exponent).unwrap_or(0);
        return without_trailing_zeros(&format!("{value:.decimals$}")).to_owned();
    }
    let sign = if exponent < 0 { '-' } else { '+' };
    format!("{}e{sign}{:02}", without_trailing_zeros(mantissa), exponent.abs())
}

fn without_trailing_zeros(text: &str) -> &str {
    if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(protocol: Protocol, write: impl FnOnce(&mut ReplyBuf)) -> String {
        let mut reply = ReplyBuf::new(protocol);
        write(&mut reply);
        String::from_utf8(reply.into_bytes()).unwrap()
    }

    #[test]
    fn a_large_value_that_is_shared_stands_where_a_copy_would() {
        let value = Arc::new(vec![b'v'; SHARED_BYTES_MIN]);
        let write = |mut reply: ReplyBuf| {
            reply.ok();
            let mark = reply.mark();
            reply.bulk_shared(&value);
            reply.integer(7);
            reply.bulk_shared(&value);
            reply.array_at(mark, 3);
            let mark = reply.mark();
            reply.bulk_shared(&value);
            reply.truncate(mark);
            reply.bulk_shared(&Arc::new(b"small".to_vec()));
            reply
        };
        let copied = write(ReplyBuf::default());
        let shared = write(ReplyBuf::default().sharing());
        assert_eq!(shared.len(), copied.len());
        assert_eq!(Arc::strong_count(&value), 3);
        assert_eq!(shared.into_bytes(), copied.into_bytes());
    }

    #[test]
    fn a_part_is_shared_only_if_it_is_most_of_its_value() {
        let value = Arc::new((0..SHARED_BYTES_MIN * 3).map(|n| n as u8).collect::<Vec<u8>>());
        for (range, is_shared) in [(5..SHARED_BYTES_MIN * 2, true), (0..SHARED_BYTES_MIN, false)] {
            let mut reply = ReplyBuf::default().sharing();
            reply.bulk_part(&value, range.clone());
            assert_eq!(Arc::strong_count(&value) > 1, is_shared);
            let mut copied = ReplyBuf::default();
            copied.bulk(&value[range]);
            assert_eq!(reply.into_bytes(), copied.into_bytes());
        }
    }

    fn bounded(bytes_max: usize, has_memory: fn(usize) -> bool) -> ReplyBuf {
        ReplyBuf::default().sharing().within(Bound { bytes_max, has_memory })
    }

    #[test]
    fn what_outgrows_its_bound_takes_no_memory_and_nothing_is_written_any_more() {
        type Write = fn(&mut ReplyBuf, &Arc<Vec<u8>>);
        let value = Arc::new(vec![b'v'; SHARED_BYTES_MIN]);
        let write: [Write; 4] = [
            |reply, value| reply.bulk(value),
            |reply, value| reply.bulk_shared(value),
            |reply, _| reply.bulk_integer(1_234_567),
            |reply, _| reply.line(b'+', "text"),
        ];
        for write in write {
            let mut reply = bounded(100_000, |_| true);
            let mark = reply.mark();
            while !reply.is_over() {
                assert!(reply.len() <= 100_000 && reply.bytes.capacity() <= 100_000);
                write(&mut reply, &value);
            }
            assert!(reply.overflow().is_some_and(|bytes| bytes > 100_000 - SHARED_BYTES_MIN));
            reply.ok();
            write(&mut reply, &value);
            reply.array_at(mark, 5);
            reply.truncate(mark);
            reply.error("ERR no");
            assert_eq!((reply.len(), reply.bytes.capacity()), (0, 0));
            assert_eq!(Arc::strong_count(&value), 1);
            reply.take_parts();
            reply.ok();
            assert!(reply.is_over() && reply.is_empty());
        }
    }

    #[test]
    fn a_reply_that_the_host_has_no_memory_for_is_given_up_when_it_must_grow() {
        let mut reply = bounded(usize::MAX, |bytes| bytes <= 20_000_000);
        let megabyte = vec![b'v'; 1 << 20];
        let mut most = 0;
        while !reply.is_over() {
            most = reply.len();
            reply.bulk(&megabyte);
        }
        assert!(most > FREE_BYTES && most <= 40_000_000, "{most}");
    }

    #[test]
    fn integers_have_all_their_digits() {
        for value in [0, 1, -1, 10, 1234, i64::MAX, i64::MIN] {
            let text = written(Protocol::Resp2, |r| r.integer(value));
            assert_eq!(text, format!(":{value}\r\n"));
            let text = written(Protocol::Resp2, |r| r.bulk_integer(value));
            assert_eq!(text, format!("${}\r\n{value}\r\n", value.to_string().len()));
        }
    }

    #[test]
    fn resp2_gets_the_nearest_thing_that_it_can_read() {
        let both = |write: fn(&mut ReplyBuf)| {
            (written(Protocol::Resp2, write), written(Protocol::Resp3, write))
        };
        assert_eq!(both(|r| r.map(2)), ("*4\r\n".into(), "%2\r\n".into()));
        assert_eq!(both(|r| r.set(2)), ("*2\r\n".into(), "~2\r\n".into()));
        assert_eq!(both(|r| r.push(2)), ("*2\r\n".into(), ">2\r\n".into()));
        assert_eq!(both(ReplyBuf::null), ("$-1\r\n".into(), "_\r\n".into()));
        assert_eq!(both(ReplyBuf::null_array), ("*-1\r\n".into(), "_\r\n".into()));
        assert_eq!(both(|r| r.boolean(true)), (":1\r\n".into(), "#t\r\n".into()));
        assert_eq!(both(|r| r.double(1.5)), ("$3\r\n1.5\r\n".into(), ",1.5\r\n".into()));
        assert_eq!(
            both(|r| r.verbatim(*b"txt", b"hi")),
            ("$2\r\nhi\r\n".into(), "=6\r\ntxt:hi\r\n".into())
        );
    }

    #[test]
    fn an_error_with_a_line_end_stays_one_line() {
        assert_eq!(written(Protocol::Resp2, |r| r.error("ERR a\r\nb")), "-ERR a  b\r\n");
    }

    #[test]
    fn a_length_known_at_the_end_is_put_in_front() {
        let text = written(Protocol::Resp3, |r| {
            r.ok();
            let mark = r.mark();
            r.integer(7);
            r.integer(8);
            r.array_at(mark, 2);
        });
        assert_eq!(text, "+OK\r\n*2\r\n:7\r\n:8\r\n");
    }

    #[test]
    fn doubles_are_printed_as_c_prints_them_with_17_digits() {
        let cases = [
            (0.0, "0"),
            (3.0, "3"),
            (3.1, "3.1000000000000001"),
            (-0.5, "-0.5"),
            (-0.0, "-0"),
            (9_999_999.0 + 1.0 / 256.0, "9999999.00390625"),
            (9_999_999.0 + 1.0 / 1024.0, "9999999.0009765625"),
            (1e17, "1e+17"),
            (1e16, "10000000000000000"),
            (1e-5, "1.0000000000000001e-05"),
            (f64::INFINITY, "inf"),
            (f64::NEG_INFINITY, "-inf"),
        ];
        for (value, text) in cases {
            assert_eq!(format_double(value), text);
        }
    }

    #[test]
    fn headers_have_their_length_in_decimal() {
        for len in -2..1002 {
            let mut out = Vec::new();
            write_header(&mut out, b'$', len);
            assert_eq!(out, format!("${len}\r\n").as_bytes());
        }
    }
}
