//! Reads the tokens of a query, and says where a syntax error is.

use holdfast_types::Error;

use crate::schema::shown;
use crate::text::{self, is_separator};

/// Other punctuation separates terms like a space.
const OPERATORS: &[u8] = b"\"$%()*-:;@[]{|}~";

#[derive(Debug, Clone, Copy)]
pub(super) struct Scanner<'a> {
    text: &'a [u8],
    /// What has not been read.
    pub(super) rest: &'a [u8],
    /// The offset of the last token.
    last_offset: usize,
    last_term: &'a [u8],
    /// Dialect 1 has no single quotes.
    has_single_quotes: bool,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(text: &'a [u8], has_single_quotes: bool) -> Self {
        Self { text, rest: text, last_offset: 0, last_term: &[], has_single_quotes }
    }

    /// Skips to the next token, and returns its first byte.
    pub(super) fn peek(&mut self) -> Option<u8> {
        loop {
            match self.rest {
                [] => return None,
                [b'=', b'>', ..] => return Some(b'='),
                [b'\'', ..] if self.has_single_quotes && self.quoted_len().is_some() => {
                    return Some(b'\'');
                }
                [b'+', ..] if self.number_len() > 0 => return Some(b'+'),
                [byte, rest @ ..] if is_separator(*byte) && !OPERATORS.contains(byte) => {
                    self.rest = rest;
                }
                [byte, ..] => return Some(*byte),
            }
        }
    }

    /// Takes `token` if it is the next one.
    pub(super) fn eat(&mut self, token: &str) -> bool {
        self.peek();
        self.eat_adjacent(token)
    }

    /// Takes `token` if only spaces are before it.
    pub(super) fn eat_after_spaces(&mut self, token: &str) -> bool {
        self.rest = self.rest.trim_ascii_start();
        self.eat_adjacent(token)
    }

    pub(super) fn eat_adjacent(&mut self, token: &str) -> bool {
        self.rest.starts_with(token.as_bytes()) && !self.take(token.len()).is_empty()
    }

    /// Takes a term if it is `keyword` in any case.
    pub(super) fn eat_keyword(&mut self, keyword: &str) -> bool {
        self.attempt(|it| it.peek().and(it.name()).is_some_and(|name| is(name, keyword)))
    }

    /// Goes back if `read` returns false.
    pub(super) fn attempt(&mut self, read: impl FnOnce(&mut Self) -> bool) -> bool {
        self.peek();
        let before = *self;
        let is_read = read(self);
        if !is_read {
            *self = before;
        }
        is_read
    }

    pub(super) fn expect(&mut self, token: &str) -> Result<(), Error> {
        if self.eat(token) { Ok(()) } else { Err(self.syntax_error()) }
    }

    /// The adjacent name, with its backslashes.
    pub(super) fn name(&mut self) -> Option<&'a [u8]> {
        self.take_term(self.name_len())
    }

    /// The adjacent name or number, whichever is longer.
    pub(super) fn term(&mut self) -> Option<&'a [u8]> {
        self.take_term(self.name_len().max(self.number_len()))
    }

    /// All before the next `|` or `}` that is not escaped, without the spaces around it.
    pub(super) fn literal_tag(&mut self) -> &'a [u8] {
        let mut len = 0;
        while let Some(byte) = self.rest.get(len).filter(|byte| !b"|}".contains(byte)) {
            len += if *byte == b'\\' { 2 } else { 1 };
        }
        self.take(len.min(self.rest.len())).trim_ascii()
    }

    /// The text between the adjacent quote and its counterpart.
    pub(super) fn quoted(&mut self) -> Option<&'a [u8]> {
        let len = self.quoted_len()?;
        self.last_term = self.take(len).get(1..len - 1)?;
        Some(self.last_term)
    }

    /// The length of the adjacent number, or 0.
    pub(super) fn number_len(&self) -> usize {
        let is = |at: usize, bytes: &[u8]| self.rest.get(at).is_some_and(|it| bytes.contains(it));
        let digits =
            |at| at + self.rest.iter().skip(at).take_while(|it| it.is_ascii_digit()).count();
        let start = usize::from(is(0, b"+-"));
        let whole = digits(start);
        let has_fraction = is(whole, b".") && digits(whole + 1) > whole + 1;
        let end = if has_fraction { digits(whole + 1) } else { whole };
        if end == start {
            return 0;
        }
        let exponent = end + 1 + usize::from(is(end + 1, b"+-"));
        if is(end, b"eE") && digits(exponent) > exponent { digits(exponent) } else { end }
    }

    pub(super) fn syntax_error(&self) -> Error {
        self.error("Syntax error")
    }

    /// An error at the next token, or at the last one if there is none.
    pub(super) fn error(mut self, what: &str) -> Error {
        let offset = if self.peek().is_some() { self.offset() } else { self.last_offset };
        _ = self.eat_adjacent("@") || self.eat_adjacent("$");
        self.term();
        Error::text(format!("{what} at offset {offset} near {}", shown(self.last_term)))
    }

    fn offset(&self) -> usize {
        self.text.len() - self.rest.len()
    }

    fn take(&mut self, len: usize) -> &'a [u8] {
        self.last_offset = self.offset();
        self.rest.split_off(..len).unwrap_or_default()
    }

    fn take_term(&mut self, len: usize) -> Option<&'a [u8]> {
        (len > 0).then(|| {
            self.last_term = self.take(len);
            self.last_term
        })
    }

    fn name_len(&self) -> usize {
        let mut len = 0;
        while let Some(byte) = self.rest.get(len).filter(|byte| !is_separator(**byte)) {
            len += if *byte == b'\\' { 2 } else { 1 };
        }
        len.min(self.rest.len())
    }

    /// Includes both quotes. An escaped quote closes the text only if no other one does.
    fn quoted_len(&self) -> Option<usize> {
        let quote = self.rest.first().filter(|byte| matches!(byte, b'"' | b'\''))?;
        let (mut at, mut escaped) = (1, None);
        while let Some(byte) = self.rest.get(at) {
            at += 1;
            if byte == quote {
                return Some(at);
            }
            if *byte == b'\\' {
                at += 1;
                escaped = if self.rest.get(at - 1) == Some(quote) { Some(at) } else { escaped };
            }
        }
        escaped
    }
}

pub(super) fn is(text: &[u8], keyword: &str) -> bool {
    text.eq_ignore_ascii_case(keyword.as_bytes())
}

/// Removes the backslashes before punctuation and spaces.
pub(super) fn unescape(text: &[u8]) -> Vec<u8> {
    text::unescape(text, |byte| byte.is_ascii_punctuation() || byte.is_ascii_whitespace())
}
