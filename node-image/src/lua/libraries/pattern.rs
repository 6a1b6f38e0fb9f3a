//! Lua pattern matching with a depth limit and time checks.
//!
//! ```text
//!   item:     .  a  %a %A  [a-z%d] [^x]     with  *  +  -  ?  behind it
//!   between:  %b()  %f[set]  %1  ( )  ()    at the ends:  ^  $
//! ```
//!
//! A pattern such as `a?a?a?...aaa` takes exponential time, and each ambiguous item adds a level of
//! recursion. Lua's own matcher limits neither, so one line of a script could hang the node or
//! overflow its stack. This one fails beyond [`DEPTH_MAX`], and calls [`Clock::tick`] periodically.
//! Rules and error texts are those of Lua 5.1: a pattern ends at its first zero byte.

/// The maximum recursion depth of a match.
const DEPTH_MAX: usize = 200;

/// The maximum number of captures in a pattern.
const CAPTURES_MAX: usize = 32;

/// Steps between two clock checks.
const STEPS_PER_CHECK: u32 = 20_000;

/// Why matching stopped without a result.
pub(crate) enum Stop<E> {
    /// The pattern is malformed or too complex.
    Wrong(String),
    /// The clock interrupted the match.
    Ended(E),
}

fn wrong<T, E>(text: &str) -> Result<T, Stop<E>> {
    Err(Stop::Wrong(text.to_owned()))
}

/// A check that can interrupt a match.
pub(crate) trait Clock {
    /// The reason for an interruption.
    type Error;
    /// Called now and then.
    fn tick(&mut self) -> Result<(), Self::Error>;
}

/// The part of the text that a capture has.
#[derive(Clone, Copy)]
enum Extent {
    /// Not closed yet.
    Open,
    /// `()`: a position capture.
    Position,
    /// A length in bytes.
    Bytes(usize),
}

/// A capture of a match.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Capture {
    /// A position, starting at 1.
    Position(usize),
    /// A part of the text.
    Part(std::ops::Range<usize>),
}

/// A text and a pattern.
pub(crate) struct Matcher<'a, C> {
    text: &'a [u8],
    pattern: &'a [u8],
    captures: Vec<(usize, Extent)>,
    depth: usize,
    steps: u32,
    clock: C,
}

type Found<C> = Result<Option<usize>, Stop<<C as Clock>::Error>>;

impl<'a, C: Clock> Matcher<'a, C> {
    /// A matcher. The pattern is without its `^`.
    pub(crate) fn new(text: &'a [u8], pattern: &'a [u8], clock: C) -> Self {
        let end = pattern.iter().position(|byte| *byte == 0).unwrap_or(pattern.len());
        let pattern = pattern.get(..end).unwrap_or_default();
        Matcher { text, pattern, captures: Vec::new(), depth: 0, steps: 0, clock }
    }

    /// The end of the match that begins at `from`, if there is one.
    pub(crate) fn at(&mut self, from: usize) -> Found<C> {
        self.captures.clear();
        self.depth = 0;
        self.matched(from, 0)
    }

    /// The captures of the last match, or the match itself (`whole`) if the pattern has none.
    pub(crate) fn captures(
        &self,
        whole: std::ops::Range<usize>,
    ) -> Result<Vec<Capture>, Stop<C::Error>> {
        if self.captures.is_empty() {
            return Ok(vec![Capture::Part(whole)]);
        }
        (0..self.captures.len()).map(|at| self.capture(at)).collect()
    }

    /// Capture `at` of the last match, from 0.
    pub(crate) fn capture(&self, at: usize) -> Result<Capture, Stop<C::Error>> {
        match self.captures.get(at) {
            Some((start, Extent::Position)) => Ok(Capture::Position(start + 1)),
            Some((start, Extent::Bytes(len))) => Ok(Capture::Part(*start..start + len)),
            Some((_, Extent::Open)) => wrong("unfinished capture"),
            None => wrong("invalid capture index"),
        }
    }

    /// True when the pattern has no captures.
    pub(crate) fn is_plain(&self) -> bool {
        self.captures.is_empty()
    }

    fn step(&mut self) -> Result<(), Stop<C::Error>> {
        self.steps += 1;
        if self.steps >= STEPS_PER_CHECK {
            self.steps = 0;
            self.clock.tick().map_err(Stop::Ended)?;
        }
        Ok(())
    }

    fn head(&self, p: usize) -> Option<u8> {
        self.pattern.get(p).copied()
    }

    /// Matches the pattern from `p` on at `s`, one level down.
    fn deeper(&mut self, s: usize, p: usize) -> Found<C> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return wrong("pattern too complex");
        }
        let found = self.matched(s, p);
        self.depth -= 1;
        found
    }

    fn matched(&mut self, mut s: usize, mut p: usize) -> Found<C> {
        loop {
            self.step()?;
            let Some(head) = self.head(p) else { return Ok(Some(s)) };
            match (head, self.head(p + 1)) {
                (b'(', Some(b')')) => return self.open(s, p + 2, Extent::Position),
                (b'(', _) => return self.open(s, p + 1, Extent::Open),
                (b')', _) => return self.close(s, p + 1),
                (b'$', None) => return Ok((s == self.text.len()).then_some(s)),
                (b'%', Some(b'b')) => match self.balanced(s, p + 2)? {
                    Some(end) => (s, p) = (end, p + 4),
                    None => return Ok(None),
                },
                (b'%', Some(b'f')) => match self.frontier(s, p + 2)? {
                    Some(end) => p = end,
                    None => return Ok(None),
                },
                (b'%', Some(digit @ b'0'..=b'9')) => match self.again(s, digit)? {
                    Some(end) => (s, p) = (end, p + 2),
                    None => return Ok(None),
                },
                _ => {
                    let end = self.item_end(p)?;
                    let fits = self.fits(s, p, end);
                    match self.head(end) {
                        Some(b'?') => {
                            if fits && let Some(found) = self.deeper(s + 1, end + 1)? {
                                return Ok(Some(found));
                            }
                            p = end + 1;
                        }
                        Some(b'*') => return self.most(s, p, end),
                        Some(b'+') if fits => return self.most(s + 1, p, end),
                        Some(b'+') => return Ok(None),
                        Some(b'-') => return self.least(s, p, end),
                        _ if fits => (s, p) = (s + 1, end),
                        _ => return Ok(None),
                    }
                }
            }
        }
    }

    /// Greedy repetition: tries the longest run of the item first.
    fn most(&mut self, s: usize, p: usize, end: usize) -> Found<C> {
        let mut count = 0;
        while self.fits(s + count, p, end) {
            self.step()?;
            count += 1;
        }
        loop {
            if let Some(found) = self.deeper(s + count, end + 1)? {
                return Ok(Some(found));
            }
            if count == 0 {
                return Ok(None);
            }
            count -= 1;
        }
    }

    /// Lazy repetition: tries the shortest run of the item first.
    fn least(&mut self, mut s: usize, p: usize, end: usize) -> Found<C> {
        loop {
            if let Some(found) = self.deeper(s, end + 1)? {
                return Ok(Some(found));
            }
            if !self.fits(s, p, end) {
                return Ok(None);
            }
            s += 1;
        }
    }

    fn open(&mut self, s: usize, p: usize, extent: Extent) -> Found<C> {
        if self.captures.len() >= CAPTURES_MAX {
            return wrong("too many captures");
        }
        self.captures.push((s, extent));
        let found = self.deeper(s, p)?;
        if found.is_none() {
            self.captures.pop();
        }
        Ok(found)
    }

    fn close(&mut self, s: usize, p: usize) -> Found<C> {
        let is_open = |capture: &(usize, Extent)| matches!(capture.1, Extent::Open);
        let Some(at) = self.captures.iter().rposition(is_open) else {
            return wrong("invalid pattern capture");
        };
        let start = self.captures.get(at).map_or(s, |capture| capture.0);
        if let Some(capture) = self.captures.get_mut(at) {
            capture.1 = Extent::Bytes(s - start);
        }
        let found = self.deeper(s, p)?;
        if found.is_none()
            && let Some(capture) = self.captures.get_mut(at)
        {
            capture.1 = Extent::Open;
        }
        Ok(found)
    }

    /// `%b()`: the end of a balanced run between the two delimiters.
    fn balanced(&mut self, s: usize, p: usize) -> Found<C> {
        let (Some(opens), Some(closes)) = (self.head(p), self.head(p + 1)) else {
            return wrong("unbalanced pattern");
        };
        if self.text.get(s) != Some(&opens) {
            return Ok(None);
        }
        let mut depth = 1;
        for at in s + 1..self.text.len() {
            self.step()?;
            match self.text.get(at) {
                Some(byte) if *byte == closes => {
                    depth -= 1;
                    if depth == 0 {
                        return Ok(Some(at + 1));
                    }
                }
                Some(byte) if *byte == opens => depth += 1,
                _ => {}
            }
        }
        Ok(None)
    }

    /// `%f[set]`: matches where the set begins. Returns the position of the rest of the pattern.
    fn frontier(&mut self, s: usize, p: usize) -> Found<C> {
        if self.head(p) != Some(b'[') {
            return wrong("missing '[' after '%f' in pattern");
        }
        let end = self.item_end(p)?;
        let before = s.checked_sub(1).and_then(|s| self.text.get(s)).copied().unwrap_or(0);
        let here = self.text.get(s).copied().unwrap_or(0);
        let begins = !self.in_set(before, p, end) && self.in_set(here, p, end);
        Ok(begins.then_some(end))
    }

    /// `%1`: a back-reference to a capture.
    fn again(&mut self, s: usize, digit: u8) -> Found<C> {
        let at = usize::from(digit).wrapping_sub(usize::from(b'1'));
        let part = match self.captures.get(at) {
            Some((start, Extent::Bytes(len))) => self.text.get(*start..start + len),
            Some((_, Extent::Position)) => None,
            _ => return wrong("invalid capture index"),
        };
        let rest = self.text.get(s..).unwrap_or_default();
        Ok(part.filter(|part| rest.starts_with(part)).map(|part| s + part.len()))
    }

    /// Where the item that begins at `p` ends.
    fn item_end(&self, p: usize) -> Result<usize, Stop<C::Error>> {
        match self.head(p) {
            Some(b'%') if self.head(p + 1).is_none() => wrong("malformed pattern (ends with '%')"),
            Some(b'%') => Ok(p + 2),
            Some(b'[') => {
                let mut at = p + 1 + usize::from(self.head(p + 1) == Some(b'^'));
                // The first byte belongs to the set, whatever it is.
                loop {
                    let Some(byte) = self.head(at) else {
                        return wrong("malformed pattern (missing ']')");
                    };
                    at += 1 + usize::from(byte == b'%' && self.head(at + 1).is_some());
                    if self.head(at) == Some(b']') {
                        return Ok(at + 1);
                    }
                }
            }
            _ => Ok(p + 1),
        }
    }

    /// Whether the byte at `s` fits the item from `p` to `end`.
    fn fits(&self, s: usize, p: usize, end: usize) -> bool {
        let Some(byte) = self.text.get(s).copied() else { return false };
        match self.head(p) {
            Some(b'.') => true,
            Some(b'%') => self.head(p + 1).is_some_and(|class| in_class(byte, class)),
            Some(b'[') => self.in_set(byte, p, end),
            other => other == Some(byte),
        }
    }

    /// Whether a byte is in the set `[...]` from `p` to `end`.
    fn in_set(&self, byte: u8, p: usize, end: usize) -> bool {
        let negated = self.head(p + 1) == Some(b'^');
        let set = self.pattern.get(p + 1 + usize::from(negated)..end - 1).unwrap_or_default();
        let mut rest = set;
        loop {
            let fits = match rest {
                [] => return negated,
                [b'%', class, after @ ..] => {
                    rest = after;
                    in_class(byte, *class)
                }
                [from, b'-', to, after @ ..] => {
                    rest = after;
                    (*from..=*to).contains(&byte)
                }
                [one, after @ ..] => {
                    rest = after;
                    *one == byte
                }
            };
            if fits {
                return !negated;
            }
        }
    }
}

fn in_class(byte: u8, class: u8) -> bool {
    let fits = match class.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => byte.is_ascii_whitespace() || byte == 0x0b,
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return class == byte,
    };
    fits != class.is_ascii_uppercase()
}
