//! The fast path that parses a pipeline of complete requests in one pass.
//!
//! It accepts only complete multibulk requests. Anything else (a partial request, an inline
//! command, an error) is left untouched for [`super::Parser`], which implements the whole protocol.

use std::ops::Range;

use super::Limits;

/// Requests that were parsed but not yet executed.
#[derive(Debug, Default)]
pub struct Ahead {
    /// The argument ranges of all requests.
    args: Vec<Range<usize>>,
    /// For each request, its end index in `args` and its end offset in the buffer.
    ends: Vec<(usize, usize)>,
    /// The number of requests, and of `args` entries, already returned.
    given: (usize, usize),
}

impl Ahead {
    /// Parses up to `most` requests from `start`, replacing those parsed before.
    pub fn fill(&mut self, buffer: &[u8], start: usize, limits: &Limits, most: usize) {
        self.clear();
        let mut at = start;
        for _ in 0..most {
            let before = self.args.len();
            let Some(end) = whole(buffer, at, limits, &mut self.args) else {
                self.args.truncate(before);
                return;
            };
            self.ends.push((self.args.len(), end));
            at = end;
        }
    }

    /// Forgets what was read.
    pub fn clear(&mut self) {
        self.args.clear();
        self.ends.clear();
        self.given = (0, 0);
    }

    /// Returns the next request's argument ranges and its end offset.
    pub fn give(&mut self) -> Option<(&[Range<usize>], usize)> {
        let (request, first) = self.given;
        let (last, end) = *self.ends.get(request)?;
        self.given = (request + 1, last);
        Some((self.args.get(first..last).unwrap_or_default(), end))
    }

    /// True when all parsed requests have been returned.
    pub fn is_empty(&self) -> bool {
        self.given.0 >= self.ends.len()
    }

    /// How many requests were read.
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// The arguments of every request, including those already returned.
    pub fn requests(&self) -> impl Iterator<Item = &[Range<usize>]> {
        let mut first = 0;
        self.ends.iter().map(move |(last, _)| {
            let args = self.args.get(first..*last).unwrap_or_default();
            first = *last;
            args
        })
    }
}

/// Parses one complete request and returns its end offset.
fn whole(
    buffer: &[u8],
    start: usize,
    limits: &Limits,
    args: &mut Vec<Range<usize>>,
) -> Option<usize> {
    let (count, mut at) = header(buffer, start, b'*')?;
    if count == 0 || (limits.unauthenticated && count > limits.args_max) {
        return None;
    }
    for _ in 0..count {
        let (len, first) = header(buffer, at, b'$')?;
        let end = first + len;
        if len > limits.bulk_bytes_max || buffer.get(end..end + 2)? != b"\r\n" {
            return None;
        }
        args.push(first..end);
        at = end + 2;
    }
    Some(at)
}

/// Parses a header line of type `kind`. Returns its number and the offset after the line.
fn header(buffer: &[u8], at: usize, kind: u8) -> Option<(usize, usize)> {
    let value = |digit: &u8| usize::from(digit - b'0');
    match buffer.get(at..)? {
        [first, one @ b'0'..=b'9', b'\r', b'\n', ..] if *first == kind => {
            Some((value(one), at + 4))
        }
        [first, ten @ b'1'..=b'9', one @ b'0'..=b'9', b'\r', b'\n', ..] if *first == kind => {
            Some((value(ten) * 10 + value(one), at + 5))
        }
        [first, rest @ ..] if *first == kind => long_header(rest, at + 1),
        _ => None,
    }
}

/// Parses a number of more than two digits, but few enough that it cannot overflow.
fn long_header(digits: &[u8], at: usize) -> Option<(usize, usize)> {
    const DIGITS_MAX: usize = 9;
    let mut number = 0;
    for (index, byte) in digits.iter().take(DIGITS_MAX + 1).enumerate() {
        match byte {
            b'1'..=b'9' => number = number * 10 + usize::from(byte - b'0'),
            b'0' if index > 0 => number *= 10,
            b'\r' if index > 0 && digits.get(index + 1) == Some(&b'\n') => {
                return Some((number, at + index + 2));
            }
            _ => return None,
        }
    }
    None
}
