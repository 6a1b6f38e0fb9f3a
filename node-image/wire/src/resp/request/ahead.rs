//! The fast path that parses a pipeline of complete requests in one pass.
//!
//! It accepts only complete multibulk requests. Anything else (a partial request, an inline
//! command, an error) is left untouched for [`super::Parser`], which implements the whole protocol.

use std::ops::Range;

use super::Limits;

/// Requests that were read and have not been run.
#[derive(Debug, Default)]
pub struct Ahead {
    /// Where the arguments of all of them lie.
    args: Vec<Range<usize>>,
    /// For each request how many places of `args` are used up to its end, and its end.
    ends: Vec<(usize, usize)>,
    /// Requests, and places of `args`, that have been given out.
    given: (usize, usize),
}

impl Ahead {
    /// Reads up to `most` requests that begin at `start`, in the place of what was read before.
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

    /// Gives out the next request: where its arguments lie, and the first byte behind it.
    pub fn give(&mut self) -> Option<(&[Range<usize>], usize)> {
        let (request, first) = self.given;
        let (last, end) = *self.ends.get(request)?;
        self.given = (request + 1, last);
        Some((self.args.get(first..last).unwrap_or_default(), end))
    }

    /// True when all that was read has been given out.
    pub fn is_empty(&self) -> bool {
        self.given.0 >= self.ends.len()
    }

    /// How many requests were read.
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// The arguments of every request, whether it was given out or not.
    pub fn requests(&self) -> impl Iterator<Item = &[Range<usize>]> {
        let mut first = 0;
        self.ends.iter().map(move |(last, _)| {
            let args = self.args.get(first..*last).unwrap_or_default();
            first = *last;
            args
        })
    }
}

/// Reads one request: the first byte behind it.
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
        if len > limits.bulk_bytes_max || buffer.len() < end + 2 {
            return None;
        }
        args.push(first..end);
        at = end + 2;
    }
    Some(at)
}

/// A line of a kind and a number: the number, and the first byte behind the line.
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

/// A number of more than two digits, and few enough to be no overflow.
fn long_header(digits: &[u8], at: usize) -> Option<(usize, usize)> {
    const DIGITS_MAX: usize = 9;
    let mut number = 0;
    for (place, byte) in digits.iter().take(DIGITS_MAX + 1).enumerate() {
        match byte {
            b'1'..=b'9' => number = number * 10 + usize::from(byte - b'0'),
            b'0' if place > 0 => number *= 10,
            b'\r' if place > 0 && digits.get(place + 1) == Some(&b'\n') => {
                return Some((number, at + place + 2));
            }
            _ => return None,
        }
    }
    None
}
