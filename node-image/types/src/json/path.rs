//! The syntax of paths.
//!
//! ```text
//!   $.a  $['a','b']  $[0,-1]  $[1:5:2]  $.*  $..a  $[?(@.n > 1 && (@.s =~ "^x" || $.all))]
//! ```
//!
//! A path that is not `$`, and does not start with `$.` or `$[`, is a legacy path. It has the same
//! steps after an implied `$` or `$.`, but commands reply with one result instead of an array.

use std::borrow::Cow;

use super::parse;
use super::value::Value;
use crate::command::Error;

const PATH_BYTES_MAX: usize = 64 << 10;

/// How deeply filters and parentheses may be nested.
const NESTING_MAX: usize = 32;

pub(super) const NOT_UTF8: Error = Error::new("Couldn't parse as UTF-8 string");

/// A parsed path.
#[derive(Debug)]
pub(crate) struct Path<'a> {
    pub(super) text: &'a [u8],
    pub(super) steps: Vec<Selector<'a>>,
    pub(crate) is_legacy: bool,
}

/// Selects children of a value.
#[derive(Debug)]
pub(super) enum Selector<'a> {
    Name(Cow<'a, [u8]>),
    Index(i64),
    /// Several names, or several indexes.
    Union(Vec<Selector<'a>>),
    Slice {
        start: i64,
        end: i64,
        stride: usize,
    },
    Wildcard,
    Filter(Box<Condition<'a>>),
    /// The steps that follow apply to the value and to everything inside it.
    Descent,
}

#[derive(Debug)]
pub(super) enum Condition<'a> {
    Any(Vec<Condition<'a>>),
    All(Vec<Condition<'a>>),
    Exists(Term<'a>),
    Compare(Term<'a>, Operator, Term<'a>),
}

#[derive(Debug)]
pub(super) enum Term<'a> {
    Literal(Value),
    Current(Vec<Selector<'a>>),
    Root(Vec<Selector<'a>>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Operator {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Matches,
}

impl<'a> Path<'a> {
    pub(crate) fn parse(text: &'a [u8]) -> Result<Self, Error> {
        if text.len() > PATH_BYTES_MAX {
            return Err(Error::new("ERR path is longer than the limit of 65536 bytes"));
        }
        if !text.is_ascii() && str::from_utf8(text).is_err() {
            return Err(NOT_UTF8);
        }
        let is_legacy = is_legacy(text);
        let mut parser = Parser { text, at: usize::from(!is_legacy), nesting: 0 };
        let mut steps = Vec::new();
        if text != b"." {
            let has_dot = !is_legacy || text.starts_with(b".");
            let first = if has_dot { Ok(()) } else { parser.child().map(|one| steps.push(one)) };
            let rest = first.and_then(|()| parser.steps(&mut steps));
            let end = rest.and_then(|()| parser.peek().map_or(Ok(()), |_| Err("'.' or '['")));
            end.map_err(|expected| parser.error(expected, is_legacy))?;
        }
        Ok(Self { text, steps, is_legacy })
    }

    pub(super) fn is_root(&self) -> bool {
        self.steps.is_empty()
    }

    /// Whether it can match at most one value.
    pub(super) fn is_static(&self) -> bool {
        self.steps.iter().all(|step| matches!(step, Selector::Name(_) | Selector::Index(_)))
    }
}

pub(super) fn is_legacy(text: &[u8]) -> bool {
    !matches!(text, [b'$'] | [b'$', b'.' | b'[', ..])
}

/// What should have come next.
type Expected = &'static str;

struct Parser<'a> {
    text: &'a [u8],
    at: usize,
    nesting: usize,
}

impl<'a> Parser<'a> {
    fn steps(&mut self, steps: &mut Vec<Selector<'a>>) -> Result<(), Expected> {
        while let Some(first @ (b'.' | b'[')) = self.peek() {
            if first == b'.' {
                self.at += 1;
                if self.rest().first() == Some(&b'.') {
                    self.at += 1;
                    steps.push(Selector::Descent);
                }
            }
            steps.push(self.child()?);
        }
        Ok(())
    }

    fn child(&mut self) -> Result<Selector<'a>, Expected> {
        if self.eat(b'*') {
            return Ok(Selector::Wildcard);
        }
        if self.eat(b'[') {
            let step = self.bracket()?;
            return if self.eat(b']') { Ok(step) } else { Err("']'") };
        }
        match self.take_while(is_in_name) {
            [] => Err("<string>, '*', '['"),
            name => Ok(Selector::Name(name.into())),
        }
    }

    fn bracket(&mut self) -> Result<Selector<'a>, Expected> {
        if self.eat(b'*') {
            return Ok(Selector::Wildcard);
        }
        if self.eat(b'?') {
            return Ok(Selector::Filter(Box::new(self.condition()?)));
        }
        if let Some(b'"' | b'\'') = self.peek() {
            let first = Selector::Name(self.string()?);
            return self.union(first, |parser| parser.string().map(Selector::Name));
        }
        let start = self.integer();
        if !self.eat(b':') {
            let first = start.ok_or("'<number>', <string>, '*', ':', '?'")?;
            let index =
                |parser: &mut Self| parser.integer().map(Selector::Index).ok_or("'<number>'");
            return self.union(Selector::Index(first), index);
        }
        let end = self.integer().unwrap_or(i64::MAX);
        let stride = if self.eat(b':') { self.integer().unwrap_or(1) } else { 1 };
        if stride < 1 {
            return Err("a positive step");
        }
        Ok(Selector::Slice { start: start.unwrap_or(0), end, stride: stride as usize })
    }

    fn union(
        &mut self,
        first: Selector<'a>,
        next: impl Fn(&mut Self) -> Result<Selector<'a>, Expected>,
    ) -> Result<Selector<'a>, Expected> {
        if self.peek() != Some(b',') {
            return Ok(first);
        }
        let mut all = vec![first];
        while self.eat(b',') {
            all.push(next(self)?);
        }
        Ok(Selector::Union(all))
    }

    fn condition(&mut self) -> Result<Condition<'a>, Expected> {
        self.nesting += 1;
        if self.nesting > NESTING_MAX {
            return Err("at most 32 levels of filters and parentheses");
        }
        let mut any = Vec::new();
        while any.is_empty() || self.eat_all(b"||") {
            let mut all = vec![self.operand()?];
            while self.eat_all(b"&&") {
                all.push(self.operand()?);
            }
            any.push(joined(all, Condition::All));
        }
        self.nesting -= 1;
        Ok(joined(any, Condition::Any))
    }

    fn operand(&mut self) -> Result<Condition<'a>, Expected> {
        const OPERATORS: [(&[u8], Operator); 7] = [
            (b"==", Operator::Equal),
            (b"!=", Operator::NotEqual),
            (b"<=", Operator::LessOrEqual),
            (b"<", Operator::Less),
            (b">=", Operator::GreaterOrEqual),
            (b">", Operator::Greater),
            (b"=~", Operator::Matches),
        ];
        if self.eat(b'(') {
            let inner = self.condition()?;
            return if self.eat(b')') { Ok(inner) } else { Err("')'") };
        }
        let left = self.term()?;
        Ok(match OPERATORS.into_iter().find(|(text, _)| self.eat_all(text)) {
            Some((_, operator)) => Condition::Compare(left, operator, self.term()?),
            None => Condition::Exists(left),
        })
    }

    fn term(&mut self) -> Result<Term<'a>, Expected> {
        match self.peek() {
            Some(origin @ (b'@' | b'$')) => {
                self.at += 1;
                let mut steps = Vec::new();
                if self.peek().is_some_and(|byte| byte == b'*' || is_in_name(byte)) {
                    steps.push(self.child()?);
                }
                self.steps(&mut steps)?;
                Ok(if origin == b'@' { Term::Current(steps) } else { Term::Root(steps) })
            }
            Some(b'"' | b'\'') => Ok(Term::Literal(Value::string(&self.string()?))),
            _ => {
                let text = self.take_while(|x| x.is_ascii_alphanumeric() || b"+-.".contains(&x));
                let literal = parse::parse(text, None).map(|parsed| Term::Literal(parsed.value));
                literal.map_err(|_| {
                    self.at -= text.len();
                    "'@', '$', '<number>', <string>, true, false, null"
                })
            }
        }
    }

    /// A backslash escapes the quote and itself. Any other stays, for regular expressions.
    fn string(&mut self) -> Result<Cow<'a, [u8]>, Expected> {
        let quote = self.peek().filter(|byte| matches!(byte, b'"' | b'\'')).ok_or("<string>")?;
        self.at += 1;
        let mut string = Cow::Borrowed(self.take_while(|byte| byte != quote && byte != b'\\'));
        loop {
            let (byte, len) = match *self.rest() {
                [] => return Err("a closing quote"),
                [byte, ..] if byte == quote => break,
                [b'\\', byte, ..] if byte == quote || byte == b'\\' => (byte, 2),
                [byte, ..] => (byte, 1),
            };
            string.to_mut().push(byte);
            self.at += len;
        }
        self.at += 1;
        Ok(string)
    }

    /// An integer that does not fit is beyond the end of every array, so it saturates.
    fn integer(&mut self) -> Option<i64> {
        let is_negative = self.peek() == Some(b'-');
        self.rest().get(usize::from(is_negative)).filter(|byte| byte.is_ascii_digit())?;
        self.at += usize::from(is_negative);
        let digits = self.take_while(|byte| byte.is_ascii_digit()).iter();
        let add =
            |sum: i64, digit: &u8| sum.saturating_mul(10).saturating_add((digit - b'0').into());
        Some(digits.fold(0, add) * if is_negative { -1 } else { 1 })
    }

    #[inline]
    fn rest(&self) -> &'a [u8] {
        self.text.get(self.at..).unwrap_or_default()
    }

    /// Skips spaces, and returns the next byte.
    #[inline]
    fn peek(&mut self) -> Option<u8> {
        while self.text.get(self.at) == Some(&b' ') {
            self.at += 1;
        }
        self.text.get(self.at).copied()
    }

    #[inline]
    fn eat(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.at += usize::from(is_next);
        is_next
    }

    fn eat_all(&mut self, token: &[u8]) -> bool {
        let is_next = self.peek().is_some() && self.rest().starts_with(token);
        self.at += if is_next { token.len() } else { 0 };
        is_next
    }

    #[inline]
    fn take_while(&mut self, accepts: impl Fn(u8) -> bool) -> &'a [u8] {
        let rest = self.rest();
        let len = rest.iter().position(|byte| !accepts(*byte)).unwrap_or(rest.len());
        self.at += len;
        rest.split_at(len).0
    }

    /// As in Redis, the position in a legacy path counts the implied `$` or `$.`.
    #[cold]
    fn error(&self, expected: Expected, is_legacy: bool) -> Error {
        let implied = if is_legacy { 2 - usize::from(self.text.starts_with(b".")) } else { 0 };
        let at = self.at + implied;
        Error::text(format!(
            "Error occurred on position {at}, expected one of the following: {expected}"
        ))
    }
}

fn joined<'a>(
    conditions: Vec<Condition<'a>>,
    join: fn(Vec<Condition<'a>>) -> Condition<'a>,
) -> Condition<'a> {
    <[_; 1]>::try_from(conditions).map_or_else(join, |[only]| only)
}

#[inline]
fn is_in_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric()
        || matches!(byte, b'#'..=b'%' | b'+' | b'-' | b'/' | b':' | b'^'..=b'`' | b'~' | 128..)
}
